//! Images on all hosts.

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::{PermissionsExt, PrincipalExt, SharedState, json, with_body};
use crate::{ApiError, PullImage};

#[derive(Deserialize)]
pub(super) struct Which {
    reference: String,
}

pub(super) async fn known(
    State(shared): SharedState,
    query: Result<Query<Which>, QueryRejection>,
) -> Response {
    match query {
        Ok(Query(query)) => json(shared.backend.image_known(&query.reference).await),
        Err(_) => ApiError::user("the query parameter `reference` is missing").into_response(),
    }
}

pub(super) async fn all(State(shared): SharedState) -> Response {
    json(shared.backend.images().await)
}

pub(super) async fn remove(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.remove_images(&asker, request).await).await
}

pub(super) async fn pull(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    with_body(body, async |request: PullImage| {
        me.require_deployer()?;
        shared.backend.pull_image(&asker, request).await
    })
    .await
}

pub(super) async fn push(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.push_image(&asker, request).await).await
}
