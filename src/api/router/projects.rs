//! Roles and limits of projects.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::{get, post};

use super::{Access, PermissionsExt, PrincipalExt, Route, SharedState, json, with_body};
use crate::{GrantRole, NameRequest};
use muster_model::AppName;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Access::Any, "/v1/me", get(async |Extension(me): PermissionsExt| json(Ok(me)))),
        Route::new(Access::Any, "/v1/projects", get(all)),
        Route::new(Access::LookApp, "/v1/projects/{app}", get(one)),
        Route::new(Access::ManageApp, "/v1/projects/{app}/grant", post(grant)),
        Route::new(Access::ManageApp, "/v1/projects/{app}/revoke", post(revoke)),
        Route::new(Access::Change, "/v1/projects/{app}/limits", post(limit)),
    ]
}

async fn all(State(shared): SharedState, Extension(me): PermissionsExt) -> Response {
    json(shared.backend.projects().await.map(|mut all| {
        all.retain(|project| me.sees(&project.app));
        all
    }))
}

async fn one(State(shared): SharedState, Path(app): Path<AppName>) -> Response {
    json(shared.backend.project(&app).await)
}

async fn grant(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Path(app): Path<AppName>,
    body: Body,
) -> Response {
    with_body(body, async |GrantRole { name, role }| {
        shared.backend.set_role(&asker, &app, &name, Some(role)).await
    })
    .await
}

async fn revoke(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Path(app): Path<AppName>,
    body: Body,
) -> Response {
    with_body(body, async |NameRequest { name }| {
        shared.backend.set_role(&asker, &app, &name, None).await
    })
    .await
}

async fn limit(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Path(app): Path<AppName>,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.set_limits(&asker, &app, request).await).await
}
