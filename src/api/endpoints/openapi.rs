//! Serves the OpenAPI description, which `make docs` generates.

use axum::http::header;
use axum::response::IntoResponse;

const DESCRIPTION: &str = include_str!("../../../docs/reference/openapi.json");

endpoints! {
    routes {
        /// Returns the OpenAPI description.
        GET "/v1/openapi.json", Any, handler: description, response: Json(serde_json::Map<String, serde_json::Value>);
    }
}

async fn description() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], DESCRIPTION)
}
