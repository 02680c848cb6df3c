//! Stored configs and secrets.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use serde::Deserialize;

use super::{PermissionsExt, PrincipalExt, SharedState, json, with_body};
use crate::secrets;
use muster_model::StoredKind;

#[derive(Deserialize)]
pub(super) struct Which {
    /// Whether to include logins, which older clients cannot read.
    #[serde(default)]
    all: bool,
}

pub(super) async fn all(
    State(shared): SharedState,
    Extension(me): PermissionsExt,
    Query(which): Query<Which>,
) -> Response {
    let stored = shared.backend.stored().await;
    json(stored.map(|mut stored| {
        stored.retain(|one| which.all || one.name.kind != StoredKind::Login);
        stored.iter_mut().for_each(|one| secrets::redact_stored(&me, one));
        stored
    }))
}

pub(super) async fn config(State(shared): SharedState, Path(name): Path<String>) -> Response {
    json(shared.backend.config_content(&name).await)
}

pub(super) async fn store(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.store(&asker, request).await).await
}

pub(super) async fn remove(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.unstore(&asker, request).await).await
}
