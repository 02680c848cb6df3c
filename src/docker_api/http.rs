//! HTTP/1 on sockets, with errors in Docker's format. Each request to an engine has its own connection.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;

/// Timeout for answers that are not streams.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of such an answer in bytes.
const JSON_MAX: usize = 64 << 20;

pub(crate) type Body = UnsyncBoxBody<Bytes, hyper::Error>;
pub(crate) type Request = hyper::Request<Body>;
pub(crate) type Response = hyper::Response<Body>;

#[derive(Debug)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn unreachable(cause: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::BAD_GATEWAY, format!("muster cannot reach the engine: {cause}"))
    }
}

pub(crate) fn full(text: impl Into<Bytes>) -> Body {
    Full::new(text.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Returns a response with a JSON body.
pub(crate) fn respond(body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Answers the requests on a connection until it closes.
pub(crate) async fn serve<F: Future<Output = Result<Response, Error>>>(
    io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    handle: impl Fn(Request) -> F,
) {
    let service =
        hyper::service::service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
            let response = handle(request.map(BodyExt::boxed_unsync));
            async {
                Ok::<_, Infallible>(response.await.unwrap_or_else(|Error { status, message }| {
                    let mut response = respond(full(json!({"message": message}).to_string()));
                    *response.status_mut() = status;
                    response
                }))
            }
        });
    let connection = hyper::server::conn::http1::Builder::new()
        .title_case_headers(true)
        .serve_connection(TokioIo::new(io), service);
    if let Err(error) = connection.with_upgrades().await {
        tracing::debug!(%error, "a connection ended early");
    }
}

pub(crate) fn request(method: Method, target: &str) -> Result<Request, Error> {
    let request =
        hyper::Request::builder().method(method).uri(target).header(HOST, "docker").body(full(""));
    request.map_err(|error| Error::new(StatusCode::BAD_REQUEST, error.to_string()))
}

pub(crate) async fn send(stream: UnixStream, request: Request) -> Result<Response, Error> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(Error::unreachable)?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender.send_request(request).await.map_err(Error::unreachable)?.map(BodyExt::boxed_unsync))
}

/// Passes a request to an engine, including upgrades such as that of `docker exec`.
pub(crate) async fn call(engine: &Path, mut request: Request) -> Result<Response, Error> {
    let client = hyper::upgrade::on(&mut request);
    let mut response =
        send(UnixStream::connect(engine).await.map_err(Error::unreachable)?, request).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let server = hyper::upgrade::on(&mut response);
        tokio::spawn(async move {
            if let Ok((client, server)) = tokio::try_join!(client, server) {
                // Both sides see the connection close.
                _ = tokio::io::copy_bidirectional(
                    &mut TokioIo::new(client),
                    &mut TokioIo::new(server),
                )
                .await;
            }
        });
    }
    Ok(response)
}

/// Splits `/v1.41/info` into `/v1.41` and `/info`.
pub(crate) fn split_version(target: &str) -> (&str, &str) {
    let length = target.strip_prefix("/v1.").and_then(|rest| {
        let (minor, _) = rest.split_once('/')?;
        minor.parse::<u16>().ok().map(|_| "/v1.".len() + minor.len())
    });
    target.split_at(length.unwrap_or_default())
}

/// Reads from an engine, in its own API version if it rejects the requested one.
pub(crate) async fn get(engine: &Path, target: &str) -> Result<Response, Error> {
    let response = call(engine, request(Method::GET, target)?).await?;
    match split_version(target) {
        (version, rest) if !version.is_empty() && response.status() == StatusCode::BAD_REQUEST => {
            call(engine, request(Method::GET, rest)?).await
        }
        _ => Ok(response),
    }
}

/// Returns the JSON of a successful response.
pub(crate) async fn json(
    response: impl Future<Output = Result<Response, Error>>,
) -> Result<Value, Error> {
    let read = async {
        let (head, body) = response.await?.into_parts();
        let bytes =
            Limited::new(body, JSON_MAX).collect().await.map_err(Error::unreachable)?.to_bytes();
        let value: Value = serde_json::from_slice(&bytes).map_err(Error::unreachable)?;
        match head.status.is_success() {
            true => Ok(value),
            false => Err(Error::new(head.status, value["message"].as_str().unwrap_or_default())),
        }
    };
    tokio::time::timeout(QUERY_TIMEOUT, read).await.map_err(Error::unreachable)?
}
