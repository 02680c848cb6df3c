//! Checks the origin and the session of each request, and forwards it to the API.

use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Poll, ready};

use axum::body::Body;
use axum::extract::rejection::JsonRejection;
use axum::extract::{DefaultBodyLimit, FromRequest, Path, Request, State, WebSocketUpgrade};
use axum::http::header::{self, HeaderMap, HeaderName};
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Extension, Json, Router};
use futures_util::{StreamExt, stream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::session::{self, Sessions, api_error, no_session};
use super::{files, shell};
use muster_api::builds::BUILD_HEADER;
use muster_api::console::CONSOLE_HEADER;
use muster_api::router::browser_paths;
use muster_api::{ApiError, FinishLogin, RestoreFiles, SignIn, forbidden};

/// Maximum size of a request to sign in, in bytes. Some providers have long codes.
const SIGN_IN_MAX: usize = 8192;
/// This request responds only once a whole folder is restored, which can outlast the timeout of a relayed request.
const RESTORE_FILES_PATH: &str = "/v1/volumes/backups/restore/files";

/// Headers of every response. The terminal sets styles of its own.
const SECURITY_HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
];

/// The connection of a request. The server adds it to the extensions.
#[derive(Clone)]
pub(super) struct Browser {
    pub(super) address: SocketAddr,
    /// Counts the connection for as long as it is open, also after an upgrade.
    pub(super) _permits: Arc<[OwnedSemaphorePermit; 2]>,
}

#[derive(Clone)]
struct Shared {
    sessions: Arc<dyn Sessions>,
    stop: CancellationToken,
}

/// Returns all routes. Shells end when `stop` is cancelled.
pub(super) fn router(sessions: Arc<dyn Sessions>, stop: CancellationToken) -> Router {
    let session = post(sign_in).delete(sign_out).layer(DefaultBodyLimit::max(SIGN_IN_MAX));
    let login = get(provider).post(finish_login).layer(DefaultBodyLimit::max(SIGN_IN_MAX));
    let mut api = Router::new()
        .route("/v1/session", session)
        .route("/v1/session/oidc", login)
        .route("/v1/session/oidc/start", post(start_login))
        .route("/v1/shell", get(open_shell));
    for (path, is_allowed) in browser_paths() {
        let refuse = async || forbidden("this request is only available on the command line");
        api = api.route(path, if is_allowed { any(forward) } else { any(refuse) });
    }
    let file = async |Path(name): Path<String>, headers: HeaderMap| files::respond(&name, &headers);
    api.route_layer(middleware::from_fn(check_origin))
        .route("/", get(async |headers: HeaderMap| files::respond("index.html", &headers)))
        .route("/assets/{*name}", get(file))
        .layer(middleware::map_response(add_security_headers))
        .with_state(Shared { sessions, stop })
}

async fn add_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Refuses requests of other sites. Other sites have no token, so this is a second line of defense.
async fn check_origin(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let is_ours = match (text("sec-fetch-site"), text("origin")) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => {
            let own = own_host(headers, request.uri());
            origin.split_once("://").is_some_and(|(_, host)| Some(host) == own)
        }
        // Not a browser.
        (None, None) => true,
    };
    if !is_ours {
        return forbidden("requests from other sites are not allowed").into_response();
    }
    next.run(request).await
}

fn own_host<'r>(headers: &'r HeaderMap, uri: &'r Uri) -> Option<&'r str> {
    let host = headers.get(header::HOST).and_then(|value| value.to_str().ok());
    // HTTP/2 has the host in the URI.
    host.or(uri.authority().map(|host| host.as_str()))
}

/// Returns the address of the page. The provider only accepts registered addresses.
fn redirect_uri(headers: &HeaderMap, uri: &Uri) -> String {
    format!("https://{}/", own_host(headers, uri).unwrap_or_default())
}

fn token(headers: &HeaderMap) -> &str {
    let value = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default()
}

fn invalid_request(error: &JsonRejection) -> ApiError {
    ApiError::user(format!("invalid request: {error}"))
}

async fn sign_in(
    State(shared): State<Shared>,
    Extension(browser): Extension<Browser>,
    request: Result<Json<SignIn>, JsonRejection>,
) -> Result<Response, ApiError> {
    let Json(SignIn { code }) = request.map_err(|error| invalid_request(&error))?;
    Ok(Json(shared.sessions.sign_in(&code, browser.address).await?).into_response())
}

async fn provider(State(shared): State<Shared>) -> Result<Response, ApiError> {
    Ok(Json(shared.sessions.provider().await?).into_response())
}

async fn start_login(
    State(shared): State<Shared>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, ApiError> {
    Ok(Json(shared.sessions.start_login(&redirect_uri(&headers, &uri)).await?).into_response())
}

async fn finish_login(
    State(shared): State<Shared>,
    Extension(browser): Extension<Browser>,
    headers: HeaderMap,
    uri: Uri,
    request: Result<Json<FinishLogin>, JsonRejection>,
) -> Result<Response, ApiError> {
    let Json(request) = request.map_err(|error| invalid_request(&error))?;
    let redirect = redirect_uri(&headers, &uri);
    Ok(Json(shared.sessions.finish_login(request, &redirect, browser.address).await?)
        .into_response())
}

async fn sign_out(
    State(shared): State<Shared>,
    Extension(browser): Extension<Browser>,
    headers: HeaderMap,
) -> Result<Json<()>, ApiError> {
    shared.sessions.sign_out(token(&headers), browser.address).await.map(Json)
}

async fn open_shell(
    State(Shared { sessions, stop }): State<Shared>,
    Extension(browser): Extension<Browser>,
    upgrade: WebSocketUpgrade,
) -> Response {
    let upgrade = upgrade.max_message_size(shell::MESSAGE_MAX).max_frame_size(shell::MESSAGE_MAX);
    upgrade.on_upgrade(async move |socket| {
        stop.run_until_cancelled(shell::serve(socket, sessions, browser.address)).await;
        drop(browser);
    })
}

async fn forward(
    State(shared): State<Shared>,
    Extension(browser): Extension<Browser>,
    request: Request,
) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let token = token(&head.headers);
    let Some(client) = shared.sessions.client(token, browser.address).await? else {
        let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
        return Ok((StatusCode::UNAUTHORIZED, challenge, Json(no_session())).into_response());
    };
    if head.method == Method::POST && head.uri.path() == RESTORE_FILES_PATH {
        let request = Json::<RestoreFiles>::from_request(Request::from_parts(head, body), &());
        let Json(request) = request.await.map_err(|error| invalid_request(&error))?;
        return Ok(Json(client.restore_files(&request).await.map_err(api_error)?).into_response());
    }
    let mut request = Request::new(body);
    // The client needs the body of an error. This server leaves it out again.
    let method = if head.method == Method::HEAD { Method::GET } else { head.method };
    (*request.method_mut(), *request.uri_mut()) = (method, head.uri);
    for name in [CONSOLE_HEADER, BUILD_HEADER] {
        if let Some(value) = head.headers.get(name) {
            request.headers_mut().insert(name, value.clone());
        }
    }
    let response = client.relay(request).await.map_err(api_error)?;
    let session_end = session::ended(shared.sessions, token.to_owned(), browser.address);
    Ok(response.map(|body| abort_on(session_end, body)))
}

/// Returns a body that fails if `end` completes first. A normal end would make a partial download look complete.
fn abort_on(end: impl Future<Output = ()> + Send + 'static, body: Body) -> Body {
    let mut chunks = body.into_data_stream().take_until(Box::pin(end));
    Body::from_stream(stream::poll_fn(move |context| {
        let next = ready!(chunks.poll_next_unpin(context));
        let ended = chunks.take_result();
        Poll::Ready(next.or(ended.map(|()| Err(axum::Error::new("the session has ended")))))
    }))
}

#[cfg(test)]
mod tests {
    use std::future;

    use axum::body::{Bytes, to_bytes};

    use super::*;

    #[tokio::test]
    async fn response_fails_only_if_its_session_ends_first() {
        let whole = abort_on(future::pending(), Body::from("all"));
        assert_eq!(to_bytes(whole, usize::MAX).await.unwrap(), "all");
        let unfinished = Body::from_stream(stream::pending::<Result<Bytes, axum::Error>>());
        assert!(to_bytes(abort_on(future::ready(()), unfinished), usize::MAX).await.is_err());
    }
}
