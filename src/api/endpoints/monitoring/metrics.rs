//! Metrics for Prometheus.

use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::Backend;
use crate::handler::RequestContext;

endpoints! {
    impl Backend {
        /// Returns the agent's metrics in the Prometheus format.
        fn metrics() -> String {
            GET "/metrics", Look, handler: async |cx: RequestContext| metrics(&*cx.backend).await, response: Text;
        }
    }
}

/// Returns the metrics, for all paths and listeners.
pub(crate) async fn metrics(backend: &dyn Backend) -> Response {
    match backend.metrics().await {
        Ok(text) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response(),
        Err(error) => error.into_response(),
    }
}
