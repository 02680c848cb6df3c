//! Projects of Docker Compose on this host.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;

use super::{PrincipalExt, SharedState, json, with_body};
use muster_model::AppName;

pub(super) async fn all(State(shared): SharedState) -> Response {
    json(shared.backend.compose_containers().await)
}

pub(super) async fn adopt(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.adopt(&asker, request).await).await
}

pub(super) async fn clean(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |app: AppName| shared.backend.remove_adopted(&asker, &app).await).await
}

pub(super) async fn stage(State(shared): SharedState, Path(app): Path<String>) -> Response {
    json(shared.backend.adoption(&AppName::new(app)).await)
}
