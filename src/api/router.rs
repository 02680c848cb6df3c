//! Combines the routes of all features, and protects each with its access check.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use axum::extract::{MatchedPath, Request};
use axum::middleware::{self, Next};
use axum::response::Response;
use tokio_util::sync::CancellationToken;
use tower::Service;
use tracing::Instrument;

use super::access::{Access, Route};
use super::admission::Admission;
use super::handler::ApiState;
use super::handler::bodies::rejection_as_error;
pub(crate) use super::routes;
use super::{ApiError, Backend};

/// Returns the API of `backend`. Streams end with an error when `stop` is cancelled. The listener has to add a
/// [`Principal`](crate::Principal) to the extensions of each request; clients cannot set it.
pub fn router(backend: Arc<dyn Backend>, stop: CancellationToken) -> Router {
    let shared = ApiState { backend, stop, admission: Arc::new(Admission::new()) };
    let mut router = Router::new();
    for route in routes() {
        let (path, handler) = route.into_guarded(&shared);
        router = router.route(path, handler);
    }
    let router = router.fallback(no_such_endpoint);
    let by_name =
        router.clone().method_not_allowed_fallback(no_such_endpoint).with_state(shared.clone());
    router
        .method_not_allowed_fallback(move |request| route_as_name(by_name.clone(), request))
        .layer(middleware::map_response(rejection_as_error))
        .layer(middleware::from_fn(trace))
        .with_state(shared)
}

/// Routes a request again, with its last segment as a name: `POST /v1/nodes/plan` must not hide the host `plan`.
async fn route_as_name(mut router: Router, mut request: Request) -> Response {
    let (parent, name) = request.uri().path().rsplit_once('/').unwrap_or_default();
    // An escaped segment only matches parameters.
    let escaped: String = name.bytes().map(|byte| format!("%{byte:02X}")).collect();
    if let Ok(uri) =
        format!("{parent}/{escaped}?{}", request.uri().query().unwrap_or_default()).parse()
    {
        *request.uri_mut() = uri;
    }
    request.extensions_mut().remove::<MatchedPath>();
    let Ok(response) = router.call(request).await;
    response
}

/// Runs a request in a span. The span names the route instead of the path, which may contain a token.
async fn trace(request: Request, next: Next) -> Response {
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let span = tracing::info_span!("api", id, route);
    next.run(request).instrument(span).await
}

/// Returns each path, and whether browsers may use it. Browser sessions have neither a certificate nor the socket.
pub fn browser_paths() -> BTreeMap<&'static str, bool> {
    let mut paths = BTreeMap::new();
    for Route { path, access, .. } in routes() {
        *paths.entry(path).or_insert(true) &= !matches!(access, Access::Here | Access::Own);
    }
    paths
}

pub(super) async fn no_such_endpoint() -> ApiError {
    ApiError::not_found("the agent does not support this request").hint(
        "check with `muster version` that the agent and the command line have the same version",
    )
}
