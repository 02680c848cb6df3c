//! Keeps members inside their project. They can add nothing from [`claims`](super::claims), but keep what an operator
//! has added. They can only scale, restart and remove services that have [`locks`].

use std::collections::BTreeSet;

use super::claims::{Claim, Neighbors, claim, is_valid_name, may_equal, registry_claim};
use super::entries::{entries, roles_of};
use super::escapes;
use super::limits::current;
use super::locks::{self, Locks};
use crate::cluster::Cluster;
use muster_api::{ApiError, Principal, Refusal, forbidden};
use muster_docker::{BuildImage, BuildKitOptions};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{
    AppName, DockerSocket, Intent, ProjectEntry, ProjectRole, Revision, RevisionId, ServiceName,
    Variant, is_path_name,
};

impl Cluster {
    /// Calls `check` with the member's name. Does nothing for other clients.
    pub(crate) async fn confine(
        &self,
        principal: &Principal,
        check: impl FnOnce(&State, &str) -> Result<(), ApiError> + Send + 'static,
    ) -> Result<(), ApiError> {
        let Some(name) = principal.member().map(str::to_owned) else { return Ok(()) };
        self.core.on_snapshot(move |core: &Core| check(core.state(), &name)).await?
    }
}

/// Returns why a member may not replace the revision `from` with `requested`.
pub(crate) fn violations(
    state: &State,
    requested: &Revision,
    from: Option<&RevisionId>,
) -> Vec<Refusal> {
    let current = from.and_then(|id| state.revision(&requested.app, id)).map(|current| &**current);
    let current = current.filter(|current| current.intent == Intent::Run);
    let (locks, before) = (Locks::of(requested), current.map(Locks::of));
    let mut refusals = Vec::new();
    for (name, _) in requested.all_deployments() {
        let had = before.as_ref().map(|before| before.reasons(name)).unwrap_or_default();
        let now = locks.reasons(name);
        let added: Vec<&String> = now.iter().filter(|one| !had.contains(one)).collect();
        let is_unchanged = || current.is_some_and(|old| locks::is_unchanged(name, old, requested));
        // An unchanged service may be locked for another reason, once the first one is removed.
        if now.is_empty() || !had.is_empty() && is_unchanged() {
            continue;
        }
        for reason in &added {
            let message = format!("members may not deploy service `{name}` with {reason}");
            refusals.push(refusal(message, "remove it, or ask an operator to deploy the app"));
        }
        if let Some(reason) = now.first().filter(|_| added.is_empty()) {
            let message =
                format!("members may not change service `{name}`, because it has {reason}");
            refusals.push(refusal(message, "leave it as it is, or ask an operator"));
        }
    }
    if let Some(before) = before.as_ref().filter(|_| refusals.is_empty()) {
        for (name, host) in locks.outside_servers().difference(&before.outside_servers()) {
            let message =
                format!("members may not remove `{host}`, the `forward_auth` of service `{name}`");
            refusals.push(refusal(message, "leave it as it is, or ask an operator"));
        }
    }
    let neighbors = Neighbors::of(state, &requested.app);
    let mut had = current.map(|current| neighbors.claims(current)).unwrap_or_default();
    let mut claims = neighbors.claims(requested);
    // What a refused lock shares with other services would only distract.
    if refusals.is_empty() {
        had.extend(before.iter().flat_map(Locks::claims));
        claims.extend(locks.claims());
    }
    let new = claims.difference(&had);
    refusals.extend(new.map(|claim| refusal(may_not_use(&claim.description), &claim.hint)));
    refusals.dedup();
    refusals
}

/// Limits the read-only Docker sockets of a project with members to that project. A service keeps the scope that it
/// has, unless it is wider and an operator deploys.
pub(crate) fn limit_sockets(state: &State, requested: &mut Revision, is_member: bool) {
    let app = requested.app.clone();
    let has_members = entries(state)
        .any(|entry| matches!(entry, ProjectEntry::Role { app: of, .. } if of == app));
    for (name, deployment) in requested.all_deployments_mut() {
        let before =
            state.winner(&app).and_then(|it| it.deployment(name)?.container.docker_socket(&app));
        let is_limited = match before {
            Some(DockerSocket::Project(_)) => true,
            // It is locked, so a member cannot change it.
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

/// Resets the paths that muster copies for an app to the current ones. Only operators choose them.
pub(crate) fn keep_paths(state: &State, requested: &mut Revision) {
    let current = state.winner(&requested.app);
    let mut data = current.map(|current| current.data.clone()).unwrap_or_default();
    data.choices.retain(|name, _| is_path_name(name));
    data.choices.extend(
        std::mem::take(&mut requested.data.choices)
            .into_iter()
            .filter(|(name, _)| !is_path_name(name)),
    );
    requested.data = data;
    for (name, deployment) in requested.all_deployments_mut() {
        let before = current
            .and_then(|current| current.deployment(name))
            .map(|before| before.placement.clone())
            .unwrap_or_default();
        (deployment.placement.linked, deployment.placement.per_host) =
            (before.linked, before.per_host);
    }
}

fn may_not_use(what: &str) -> String {
    format!("members may not use {what}")
}

fn refusal(message: String, hint: &str) -> Refusal {
    Refusal { message, hint: Some(hint.to_owned()), image: None }
}

fn locked(service: &ServiceName, reason: &str) -> ApiError {
    forbidden(format!(
        "permission denied: members may not enter service `{service}`, because it has {reason}"
    ))
    .hint("ask an operator")
}

/// Checks that a member may run commands in the containers with this name, copy their files, or connect to them.
///
/// # Errors
///
/// If one of them may be locked, also in a revision that is still being replaced.
pub(crate) fn check_console(
    state: &State,
    app: &AppName,
    name: &ServiceName,
) -> Result<(), ApiError> {
    let Some(plan) = state.plan(app) else { return Ok(()) };
    let runs = || plan.runs.get(name).into_iter().flat_map(|runs| runs.runs.values());
    let ids: BTreeSet<&RevisionId> = plan.revisions().collect();
    let revisions = ids.into_iter().filter_map(|id| state.revision(app, id));
    let mut found = revisions.chain(state.winner(app)).flat_map(|revision| {
        let (services, locks) = (runs().map(|run| &run.of).chain([name]), Locks::of(revision));
        let of_services = services.flat_map(move |service| locks.reasons(service).to_vec());
        of_services
            .chain(runs().flat_map(move |run| escapes::in_run(revision, &run.variant.extras)))
    });
    found.next().map_or(Ok(()), |reason| Err(locked(name, &reason)))
}

/// Checks that a member may start a run.
///
/// # Errors
///
/// If it changes a locked service or job, or its options reach outside of the project.
pub(crate) fn check_run(
    state: &State,
    app: &AppName,
    service: &ServiceName,
    variant: &Variant,
) -> Result<(), ApiError> {
    let Some(revision) = state.winner(app) else { return Ok(()) };
    let locks = Locks::of(revision);
    if let Some(description) = locks.reasons(service).first().filter(|_| !variant.is_empty()) {
        return Err(locked(service, description));
    }
    let (extras, neighbors) = (&variant.extras, Neighbors::of(state, app));
    let escapes = escapes::in_run(revision, extras).into_iter();
    let escapes = escapes.map(|description| claim(description, "remove the option"));
    let ports = extras.ports.iter().filter_map(|port| neighbors.port_claim(port));
    let name = extras.name.as_deref().and_then(|name| neighbors.container_name_claim(name));
    let volumes = extras.mounts.iter().filter_map(|mount| locks.volume(mount));
    let registry = extras.image.as_deref().and_then(|image| new_registry(state, app, image));
    match escapes.chain(ports).chain(name).chain(volumes).chain(registry).next() {
        Some(Claim { description, hint, detail: _ }) => {
            Err(forbidden(may_not_use(&description)).hint(hint))
        }
        None => Ok(()),
    }
}

/// Returns the claim for the registry of an image, unless the app already has it.
fn new_registry(state: &State, app: &AppName, image: &str) -> Option<Claim> {
    let deployments = current(state, app).into_iter().flat_map(Revision::all_deployments);
    let mut had = deployments.flat_map(|(_, deployment)| deployment.containers());
    registry_claim(image)
        .filter(|new| had.all(|spec| registry_claim(&spec.image).as_ref() != Some(new)))
}

/// Checks that a member may create a volume.
///
/// # Errors
///
/// If its name is outside of the project.
pub(crate) fn check_volume(state: &State, app: &AppName, name: &str) -> Result<(), ApiError> {
    if is_valid_name(name) && Neighbors::of(state, app).owns_volume(name) {
        return Ok(());
    }
    Err(forbidden(may_not_use(&format!("the volume `{name}`")))
        .hint(format!("use a name that starts with `{app}_`")))
}

/// Checks that a member may read the files of a volume.
///
/// # Errors
///
/// Unless it belongs to a project in which the member deploys, and the member may enter all services that mount it.
pub(crate) fn check_files(state: &State, member: &str, volume: &str) -> Result<(), ApiError> {
    let mounts_it = |revision: &Revision| {
        revision.volumes.keys().any(|key| revision.volume_names(key, 0, None).contains(volume))
    };
    let owner = roles_of(state, member).into_iter().find(|(app, role)| {
        *role >= ProjectRole::Deployer
            && check_volume(state, app, volume).is_ok()
            && current(state, app).is_some_and(mounts_it)
    });
    let Some((app, _)) = owner else {
        return Err(forbidden(format!("permission denied: `{member}` may not read `{volume}`"))
            .hint("ask an operator; deployers can only read the named volumes of their own apps"));
    };
    for (_, revision) in state.revisions(&app) {
        for (service, deployment) in revision.all_deployments() {
            let mut specs =
                deployment.volumes().into_iter().filter_map(|key| revision.volumes.get(key));
            if specs.any(|spec| spec.name.starts_with("{{") || may_equal(&spec.name, volume)) {
                check_console(state, &app, service)?;
            }
        }
    }
    Ok(())
}

/// Returns true if a member may replace an image: it is allowed for one of the projects in which the member deploys,
/// and no locked service of that project has it.
fn may_replace(
    state: &State,
    member: &str,
    reference: &str,
    is_allowed: impl Fn(&Neighbors<'_>) -> bool,
) -> bool {
    let locks_it = |app: &AppName| {
        state.revisions(app).any(|(_, revision)| Locks::of(revision).uses_image(reference))
    };
    let roles = roles_of(state, member);
    let mut apps = roles.iter().filter(|(_, role)| **role >= ProjectRole::Deployer);
    apps.any(|(app, _)| is_allowed(&Neighbors::of(state, app)) && !locks_it(app))
}

/// Checks that a member may move a tag to its newest version.
///
/// # Errors
///
/// If that would change what another project or a locked service deploys next.
pub(crate) fn check_pull(state: &State, member: &str, reference: &str) -> Result<(), ApiError> {
    let is_granted = |app: &AppName| new_registry(state, app, reference).is_none();
    if let Some(Claim { description, hint, .. }) = registry_claim(reference)
        && !roles_of(state, member).keys().any(is_granted)
    {
        return Err(forbidden(may_not_use(&description)).hint(hint));
    }
    if may_replace(state, member, reference, |neighbors| !neighbors.uses_image(reference)) {
        return Ok(());
    }
    Err(forbidden(format!(
        "members may not update the image `{reference}`: another project or a service with access \
         to its host uses it"
    ))
    .hint("specify a version or digest in `image`, without `pull_policy: always`"))
}

/// Checks that a member may build an image.
///
/// # Errors
///
/// If it would replace an image of others, or has options that reach the host or use the cluster's logins to push.
pub(crate) fn check_build(state: &State, member: &str, build: &BuildImage) -> Result<(), ApiError> {
    let BuildKitOptions {
        remote,
        contexts,
        cache_from,
        cache_to,
        entitlements,
        tags,
        no_cache_stages: _,
        extra_hosts: _,
        platform: _,
        ulimits: _,
        secrets: _,
        ssh: _,
    } = &build.kit;
    let is_address = |context: &String| !context.starts_with("docker-image://");
    let network = build.network.as_deref();
    let options = [
        ("a URL as `context`", remote.is_some() || contexts.values().flatten().any(is_address)),
        ("`network`", network.is_some_and(|name| !matches!(name, "" | "default" | "none"))),
        ("`entitlements` or `privileged`", !entitlements.is_empty()),
        ("`cache_from` with a type", cache_from.iter().any(|cache| cache.contains('='))),
        ("`cache_to`", !cache_to.is_empty()),
        ("`tags`", !tags.is_empty()),
    ];
    if let Some((what, _)) = options.iter().find(|(_, is_set)| *is_set) {
        return Err(forbidden(format!("members may not build with {what}"))
            .hint("remove it, or build the image elsewhere and push it to a registry"));
    }
    let reference = &build.reference;
    if may_replace(state, member, reference, |neighbors| neighbors.owns_image(reference)) {
        return Ok(());
    }
    Err(forbidden(format!(
        "members may not build `{reference}`: the name is outside of their projects, or a service \
         with access to its host uses it"
    ))
    .hint("remove `image` from the service, so that it is named `PROJECT-SERVICE`"))
}

#[cfg(test)]
mod tests;
