//! Settings and sessions of the dashboard, and the changes of apps that it requests.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::{get, post};

use super::{Access, PermissionsExt, PrincipalExt, Route, SharedState, json, with_body};
use crate::actions::Draft;
use crate::{
    ActionPreview, ApiError, AppAction, ApplyAction, ErrorKind, NameRequest, PlanQuery,
    SubmitRequest,
};
use muster_model::{AppName, Intent};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Access::Look, "/v1/dashboard", get(show)),
        Route::new(Access::Change, "/v1/dashboard/enable", post(enable)),
        Route::new(Access::Change, "/v1/dashboard/disable", post(disable)),
        // Everybody may sign in as themselves.
        Route::new(Access::Any, "/v1/dashboard/link", post(link)),
        Route::new(Access::Change, "/v1/dashboard/revoke", post(revoke)),
        Route::new(Access::ChangeApp, "/v1/apps/{app}/preview", post(preview)),
        Route::new(Access::ChangeApp, "/v1/apps/{app}/apply", post(apply)),
    ]
}

async fn show(State(s): SharedState) -> Response {
    json(s.backend.dashboard().await)
}

async fn enable(State(s): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |settings| s.backend.set_dashboard(&asker, Some(settings)).await).await
}

async fn disable(State(s): SharedState, Extension(asker): PrincipalExt) -> Response {
    json(s.backend.set_dashboard(&asker, None).await)
}

async fn link(State(s): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |request| s.backend.create_link(&asker, request).await).await
}

async fn revoke(State(s): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |NameRequest { name }| s.backend.revoke_sessions(&asker, &name).await)
        .await
}

async fn preview(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    Path(app): Path<String>,
    body: Body,
) -> Response {
    with_body(body, async |action: AppAction| {
        let draft = action.draft(&*s.backend, &AppName::new(app)).await?;
        let Draft { problems, request, restarts } = draft;
        let Some(SubmitRequest { revision, retry, .. }) = request else {
            return Ok(ActionPreview { problems, plan: None });
        };
        let mut plan = s.backend.plan(&asker, revision, PlanQuery { retry, folder: None }).await?;
        plan.changes.extend(restarts);
        Ok(ActionPreview { problems, plan: Some(plan) })
    })
    .await
}

async fn apply(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    Path(app): Path<String>,
    body: Body,
) -> Response {
    with_body(body, async |ApplyAction { action, expected }| {
        let app = AppName::new(app);
        let request = action.draft(&*s.backend, &app).await?.into_request()?;
        me.require_submit(&request.revision)?;
        // A submit without `expected` replaces any revision, but this plan was for a new app.
        let exists = async || s.backend.revision(&app).await.is_ok_and(|r| r.intent == Intent::Run);
        if expected.is_none() && exists().await {
            let message = format!("app `{app}` has changed since its plan was shown");
            let hint = Some("request a new plan, and pass its `from` as `expected`".to_owned());
            return Err(ApiError { kind: ErrorKind::Conflict, message, hint });
        }
        s.backend.submit(&asker, SubmitRequest { expected, ..request }).await
    })
    .await
}
