//! Volumes on all hosts.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;

use super::{PermissionsExt, PrincipalExt, SharedState, json, with_body};
use crate::{ApiError, Backend, Permissions, RemoveVolumes, VolumeView, forbidden};
use muster_model::ProjectRole;

pub(super) async fn all(State(shared): SharedState, Extension(me): PermissionsExt) -> Response {
    json(shared.backend.volumes().await.map(|mut all| {
        for host in all.hosts.iter_mut().filter(|_| me.is_member()) {
            host.volumes.retain_mut(|view| narrow(view, &me));
        }
        all
    }))
}

/// Removes other projects from the description of a volume. Returns false if none remains.
fn narrow(view: &mut VolumeView, me: &Permissions) -> bool {
    if !view.apps.iter().chain(&view.volume.app).all(|app| me.sees(app)) {
        view.volume.containers.clear();
    }
    view.apps.retain(|app| me.sees(app));
    view.volume.app.take_if(|app| !me.sees(app));
    view.volume.app.is_some() || !view.apps.is_empty()
}

/// Checks that a member is an admin of the project that created each volume, on every host that has it.
async fn check_removal(
    backend: &dyn Backend,
    me: &Permissions,
    request: &RemoveVolumes,
) -> Result<(), ApiError> {
    if request.unused {
        return Err(forbidden("permission denied: members may not remove all unused volumes")
            .hint("name the volumes in `muster volume rm`"));
    }
    let all = backend.volumes().await?;
    if let Some(silent) = all.silent.first() {
        let message =
            format!("host `{}` does not respond, so its volumes are unknown", silent.host);
        return Err(ApiError::cluster(message).hint("try again when it is back"));
    }
    for name in &request.names {
        let copies = all.hosts.iter().flat_map(|host| &host.volumes);
        let mut owners =
            copies.filter(|view| view.volume.name == *name).map(|view| &view.volume.app).peekable();
        let is_admin =
            |app: &Option<_>| app.as_ref().is_some_and(|app| me.has(app, ProjectRole::Admin));
        if owners.peek().is_none() || !owners.all(is_admin) {
            let message = format!(
                "permission denied: `{}` is not an admin of a project with a volume `{name}`",
                me.name
            );
            return Err(forbidden(message)
                .hint("run `muster volume ls` to see the volumes of your projects"));
        }
    }
    Ok(())
}

pub(super) async fn remove(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    with_body(body, async |request: RemoveVolumes| {
        if me.is_member() {
            check_removal(&*shared.backend, &me, &request).await?;
            // A request that names no volume passes that check.
            me.require_deployer()?;
        }
        shared.backend.remove_volumes(&asker, request).await
    })
    .await
}

pub(super) async fn promote(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.promote_volume(&asker, request).await).await
}

pub(super) async fn copy(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.copy_volume(&asker, request).await).await
}
