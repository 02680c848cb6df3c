//! Backups of volumes.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;

use super::{PrincipalExt, SharedState, json, with_body};

pub(super) async fn all(State(shared): SharedState) -> Response {
    json(shared.backend.volume_backups().await)
}

pub(super) async fn snapshots(State(shared): SharedState) -> Response {
    json(shared.backend.snapshots().await)
}

pub(super) async fn set(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.set_backups(&asker, request).await).await
}

pub(super) async fn unset(State(shared): SharedState, Extension(asker): PrincipalExt) -> Response {
    json(shared.backend.unset_backups(&asker).await)
}

pub(super) async fn run(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.back_up(&asker, request).await).await
}

pub(super) async fn check(State(shared): SharedState, Extension(asker): PrincipalExt) -> Response {
    json(shared.backend.check_backups(&asker).await)
}

pub(super) async fn restore(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.restore_volumes(&asker, request).await).await
}
