//! Receives webhooks over HTTP. Anybody may connect, so connections, their duration and their bodies are bounded, and
//! no body is kept.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

use super::Webhook;
use super::signature::Verifier;

/// Maximum number of connections. Further ones wait in the kernel.
const CONNECTIONS_MAX: usize = 64;
/// Maximum duration of a connection. Git servers give up after about as long.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a body in bytes, as at GitHub and GitLab.
const BODY_MAX: usize = 25 << 20;
/// Maximum size of the headers in bytes.
const BUFFER_MAX: usize = 32 << 10;
/// Pause after a failed accept, which would fail again immediately if there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Calls `on_push` for each authentic request to one of the webhooks. Never returns.
pub async fn serve(listener: TcpListener, hooks: &[Webhook], on_push: &(impl Fn(&Webhook) + Sync)) {
    let mut connections = FuturesUnordered::new();
    loop {
        // Both branches are cancel-safe: the connections stay in their set.
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => Some(accepted),
            Some(()) = connections.next() => None,
        };
        match accepted {
            Some(Ok((stream, _))) => connections.push(serve_connection(stream, hooks, on_push)),
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot accept a webhook");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
            None => {}
        }
    }
}

async fn serve_connection(
    stream: TcpStream,
    hooks: &[Webhook],
    on_push: &(impl Fn(&Webhook) + Sync),
) {
    let service = service_fn(move |request| async move {
        let accepted = (StatusCode::ACCEPTED, "polling the repository\n");
        let (status, text) =
            authenticate(request, hooks).await.map(on_push).err().unwrap_or(accepted);
        let mut response = Response::new(Full::new(Bytes::from_static(text.as_bytes())));
        *response.status_mut() = status;
        Ok::<_, Infallible>(response)
    });
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).max_buf_size(BUFFER_MAX);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    if !matches!(tokio::time::timeout(CONNECTION_TIMEOUT, connection).await, Ok(Ok(()))) {
        tracing::debug!("a webhook was incomplete");
    }
}

/// Returns the webhook of an authentic request, or the response for another one.
async fn authenticate(
    request: Request<Incoming>,
    hooks: &[Webhook],
) -> Result<&Webhook, (StatusCode, &'static str)> {
    let too_large = (StatusCode::PAYLOAD_TOO_LARGE, "the body is larger than 25 MiB\n");
    let (head, mut body) = request.into_parts();
    if head.method != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "use POST\n"));
    }
    if body.size_hint().lower() > BODY_MAX as u64 {
        return Err(too_large);
    }
    let hook = hooks.iter().find(|hook| hook.path() == head.uri.path().trim_end_matches('/'));
    let mut verifier = hook.and_then(|hook| Verifier::new(&hook.secret, &head.headers));
    let mut size = 0;
    // Even for a refusal: the sender would otherwise report a reset connection instead of the reason.
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| (StatusCode::BAD_REQUEST, "the body is incomplete\n"))?;
        let Some(data) = frame.data_ref() else { continue };
        size += data.len();
        if size > BODY_MAX {
            return Err(too_large);
        }
        verifier.iter_mut().for_each(|verifier| verifier.update(data));
    }
    // The same response for both, since the path would tell which repositories are followed.
    let hook = hook.filter(|_| verifier.is_some_and(Verifier::verify));
    hook.ok_or((StatusCode::FORBIDDEN, "wrong path or secret\n"))
}
