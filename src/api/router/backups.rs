//! Backup and restore. These requests allow larger bodies than others.

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};

use super::SharedState;
use super::bodies::{json, read_up_to};
use crate::BACKUP_MAX;

pub(super) async fn backup(State(shared): SharedState) -> Response {
    json(shared.backend.backup().await)
}

pub(super) async fn restore(State(shared): SharedState, body: Body) -> Response {
    match read_up_to(BACKUP_MAX, body).await {
        Ok(request) => json(shared.backend.restore(request).await),
        Err(error) => error.into_response(),
    }
}
