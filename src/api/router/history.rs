//! An app and its revisions, as far as the client may see them.

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;

use super::{PermissionsExt, SharedState, json};
use crate::secrets;
use muster_model::AppName;

pub(super) async fn app(
    State(s): SharedState,
    Extension(me): PermissionsExt,
    Path(app): Path<String>,
) -> Response {
    json(s.backend.app(&AppName::new(app)).await.map(|mut detail| {
        secrets::redact_summary(&me, &mut detail.summary);
        detail
    }))
}

pub(super) async fn revision(
    State(s): SharedState,
    Extension(me): PermissionsExt,
    Path(app): Path<String>,
) -> Response {
    json(s.backend.revision(&AppName::new(app)).await.map(|revision| me.redact(revision)))
}

pub(super) async fn all(
    State(s): SharedState,
    Extension(me): PermissionsExt,
    Path(app): Path<String>,
) -> Response {
    let app = AppName::new(app);
    json(s.backend.history(&app).await.map(|mut history| {
        secrets::redact_history(&me, &app, &mut history);
        history
    }))
}

pub(super) async fn revision_at(
    State(s): SharedState,
    Extension(me): PermissionsExt,
    Path((app, which)): Path<(String, String)>,
) -> Response {
    let app = AppName::new(app);
    let revision = async {
        let which = secrets::resolve(&me, &*s.backend, &app, which).await?;
        Ok(me.redact(s.backend.revision_at(&app, &which).await?))
    };
    json(revision.await)
}

pub(super) async fn diff(
    State(s): SharedState,
    Extension(me): PermissionsExt,
    Path((app, from, to)): Path<(String, String, String)>,
) -> Response {
    let app = AppName::new(app);
    let differences = async {
        let from = secrets::resolve(&me, &*s.backend, &app, from).await?;
        let to = secrets::resolve(&me, &*s.backend, &app, to).await?;
        let mut differences = s.backend.diff(&app, &from, &to).await?;
        secrets::redact_differences(&me, &app, &mut differences);
        Ok(differences)
    };
    json(differences.await)
}
