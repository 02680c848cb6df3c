//! Sets the fields of a revision that members do not choose.

use std::collections::BTreeSet;

use crate::roles::entries;
use muster_logic::state::State;
use muster_model::{AppData, DockerSocket, Intent, ProjectEntry, Revision, is_path_name};

/// Limits the read-only Docker sockets of a project with members to that project. A service keeps the scope that it
/// has, unless that scope is wider and an operator deploys.
pub fn limit_sockets(state: &State, requested: &mut Revision, is_member: bool) {
    let app = requested.app.clone();
    let has_members = entries(state)
        .any(|entry| matches!(entry, ProjectEntry::Role { app: of, .. } if of == app));
    for (name, deployment) in requested.all_deployments_mut() {
        let before =
            state.winner(&app).and_then(|it| it.deployment(name)?.container.docker_socket(&app));
        let is_limited = match before {
            Some(DockerSocket::Project(_)) => true,
            // The service is locked, so a member cannot change it.
            Some(DockerSocket::ReadOnly) if is_member => false,
            Some(DockerSocket::ReadOnly | DockerSocket::Cluster) | None => is_member || has_members,
        };
        deployment.for_each_container(|container| {
            if is_limited && container.docker_socket(&app) == Some(DockerSocket::ReadOnly) {
                container.set_docker_socket(&DockerSocket::Project(app.clone()));
            }
        });
    }
}

/// Resets what muster copies for an app to the current choices, except for the app's own volumes.
pub fn keep_paths(state: &State, requested: &mut Revision) {
    let current = state.winner(&requested.app);
    let AppData { choices, folder: _, managed: _, anchors: _ } =
        std::mem::take(&mut requested.data);
    if requested.intent == Intent::Run {
        let own =
            requested.volumes.values().filter(|spec| !spec.external && !is_path_name(&spec.name));
        let own: BTreeSet<&String> = own.map(|spec| &spec.name).collect();
        let mut data = current.map(|current| current.data.clone()).unwrap_or_default();
        let declared = BTreeSet::from_iter(requested.volumes.values().map(|spec| &spec.name));
        data.choices
            .retain(|name, _| is_path_name(name) || declared.contains(name) && !own.contains(name));
        data.choices.extend(choices.into_iter().filter(|(name, _)| own.contains(name)));
        requested.data = data;
    }
    for (name, deployment) in requested.all_deployments_mut() {
        let before = current
            .and_then(|current| current.deployment(name))
            .map(|before| before.placement.clone())
            .unwrap_or_default();
        (deployment.placement.linked, deployment.placement.per_host) =
            (before.linked, before.per_host);
    }
}
