//! Apps that follow a Git branch.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::{get, post};

use super::{Access, PermissionsExt, PrincipalExt, Route, SharedState, json, with_body};
use crate::{GitRequest, NameRequest, secrets};
use muster_model::AppName;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Access::Any, "/v1/git", get(all)),
        // Agents apply the Compose file of a repository with their own rights, so only operators may choose one.
        Route::new(Access::Change, "/v1/git/plan", post(plan)),
        Route::new(Access::Change, "/v1/git/set", post(set)),
        Route::new(Access::ManageNamed, "/v1/git/confined/plan", post(plan_confined)),
        Route::new(Access::ManageNamed, "/v1/git/confined/set", post(set_confined)),
        Route::new(Access::ManageNamed, "/v1/git/remove", post(remove)),
        Route::new(Access::LookApp, "/v1/apps/{app}/git", get(one)),
        Route::new(Access::ChangeApp, "/v1/apps/{app}/git/approve", post(approve)),
        Route::new(Access::ChangeApp, "/v1/apps/{app}/git/sync", post(sync)),
    ]
}

async fn all(State(s): SharedState, Extension(me): PermissionsExt) -> Response {
    json(s.backend.git_sources().await.map(|mut all| {
        all.retain(|one| me.sees(&one.app));
        all.iter_mut().for_each(|one| secrets::redact_git(&me, one));
        all
    }))
}

async fn one(
    State(s): SharedState,
    Extension(me): PermissionsExt,
    Path(app): Path<String>,
) -> Response {
    json(s.backend.git_source(&AppName::new(app)).await.map(|mut view| {
        secrets::redact_git(&me, &mut view);
        view
    }))
}

async fn plan(State(s): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |request| s.backend.plan_git(&asker, request).await).await
}

async fn set(State(s): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |request| s.backend.set_git(&asker, request).await).await
}

async fn plan_confined(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.plan_git(&asker, confined(request)).await).await
}

async fn set_confined(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.set_git(&asker, confined(request)).await).await
}

fn confined(request: GitRequest) -> GitRequest {
    GitRequest { confined: true, ..request }
}

async fn remove(State(s): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |NameRequest { name }| {
        s.backend.remove_git(&asker, &AppName::new(name)).await
    })
    .await
}

async fn approve(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    Path(app): Path<String>,
    body: Body,
) -> Response {
    let app = AppName::new(app);
    with_body(body, async |request| s.backend.approve_git(&asker, &app, request).await).await
}

async fn sync(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    Path(app): Path<String>,
) -> Response {
    json(s.backend.sync_git(&asker, &AppName::new(app)).await)
}
