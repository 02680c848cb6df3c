//! Combines the routes of all features, and protects each with its access check.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use axum::extract::{MatchedPath, Request};
use axum::middleware::{self, Next};
use axum::response::Response;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::access::{Access, Route};
use super::handler::ApiState;
use super::handler::bodies::rejection_as_error;
pub(crate) use super::routes;
use super::{ApiError, Backend};

/// Returns the API of `backend`. Streams end with an error when `stop` is cancelled. The listener has to add a
/// [`Principal`](crate::Principal) to the extensions of each request; clients cannot set it.
pub fn router(backend: Arc<dyn Backend>, stop: CancellationToken) -> Router {
    let shared = ApiState { backend, stop };
    let mut router = Router::new();
    for route in routes() {
        let (path, handler) = route.into_guarded(&shared);
        router = router.route(path, handler);
    }
    router
        .fallback(no_such_endpoint)
        .method_not_allowed_fallback(no_such_endpoint)
        .layer(middleware::map_response(rejection_as_error))
        .layer(middleware::from_fn(trace))
        .with_state(shared)
}

/// Runs a request in a span. It names the route instead of the path, which may contain a token.
async fn trace(request: Request, next: Next) -> Response {
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let span = tracing::info_span!("api", id, route);
    next.run(request).instrument(span).await
}

/// Returns each path, and whether browsers may use it. Their sessions have neither a certificate nor the socket.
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
