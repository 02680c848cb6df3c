//! Keeps members inside their project. They can add nothing from [`claims`](super::claims), but keep what an operator
//! has added. A service with [`escapes`] is locked: whoever changes it or runs a command in it controls the host, so
//! members can only scale, restart and remove it.

use std::collections::BTreeSet;

use super::claims::{Claim, Neighbors, has_image, may_equal};
use super::entries::roles_of;
use super::escapes;
use crate::agent::cluster::Cluster;
use crate::api::{ApiError, Asker, Refusal, forbidden};
use crate::docker::{BuildImage, KitOptions};
use crate::logic::core::Core;
use crate::logic::state::State;
use crate::model::{
    AppName, Deployment, Intent, Mount, MountSource, ProjectRole, Revision, RevisionId,
    ScaleMetric, ServiceName, Variant,
};

impl<E> Cluster<E> {
    /// Calls `check` with the member's name. Does nothing for other clients.
    pub(in crate::agent) async fn confine(
        &self,
        asker: &Asker,
        check: impl FnOnce(&State, &str) -> Result<(), ApiError> + Send + 'static,
    ) -> Result<(), ApiError> {
        let Some(name) = asker.member().map(str::to_owned) else { return Ok(()) };
        self.core.look(move |core: &Core| check(core.state(), &name)).await?
    }
}

/// Returns why a member may not replace the revision `from` with `asked`.
pub(in crate::agent) fn refused(
    state: &State,
    asked: &Revision,
    from: Option<&RevisionId>,
) -> Vec<Refusal> {
    let current = from.and_then(|id| state.revision(&asked.app, id)).map(|current| &**current);
    let current = current.filter(|current| current.intent == Intent::Run);
    let mut refusals = Vec::new();
    for (name, deployment) in asked.all_deployments() {
        let before = current.map(|current| escapes::of_service(current, name)).unwrap_or_default();
        let now = escapes::of_service(asked, name);
        let added: Vec<&String> = now.iter().filter(|one| !before.contains(one)).collect();
        for what in &added {
            let message = format!("members may not deploy service `{name}` with {what}");
            refusals.push(refusal(message, "remove it, or ask an operator to deploy the app"));
        }
        let old = current.and_then(|current| Some((current, current.deployment(name)?)));
        let is_changed = old.is_none_or(|old| !runs_the_same(old, (asked, deployment)));
        if let Some(what) = now.first().filter(|_| added.is_empty() && is_changed) {
            let message = format!("members may not change service `{name}`, because it has {what}");
            refusals.push(refusal(message, "leave it as it is, or ask an operator"));
        }
    }
    let neighbors = Neighbors::of(state, &asked.app);
    let claims = |revision: &Revision| {
        let mut claims = neighbors.claims(revision);
        claims.extend(commands_in_locked(revision));
        let open = revision.all_deployments().filter(|(name, _)| !is_locked(revision, name));
        let mounts = open.flat_map(|(_, deployment)| deployment.mounts());
        claims.extend(mounts.filter_map(|mount| volume_of_locked(revision, mount)));
        claims
    };
    let had = current.map(claims).unwrap_or_default();
    let new = claims(asked).into_iter().filter(|claim| !had.contains(claim));
    refusals.extend(new.map(|Claim { what, hint }| refusal(may_not_use(&what), &hint)));
    refusals
}

fn may_not_use(what: &str) -> String {
    format!("members may not use {what}")
}

fn refusal(message: String, hint: &str) -> Refusal {
    Refusal { message, hint: Some(hint.to_owned()), image: None }
}

/// Returns true if two deployments run the same programs, reachable in the same way and on the same kind of host.
fn runs_the_same(
    (current, old): (&Revision, &Deployment),
    (asked, new): (&Revision, &Deployment),
) -> bool {
    old.container == new.container
        && old.volumes().into_iter().all(|key| current.volumes.get(key) == asked.volumes.get(key))
        && old.checks == new.checks
        && old.backup == new.backup
        && old.joins == new.joins
        && old.networks == new.networks
        && old.name_servers == new.name_servers
        && old.placement.constraints == new.placement.constraints
}

fn is_locked(revision: &Revision, service: &ServiceName) -> bool {
    !escapes::of_service(revision, service).is_empty()
}

/// Describes a mount of a volume that a locked service also mounts. Its files may decide what that service runs.
fn volume_of_locked(revision: &Revision, mount: &Mount) -> Option<Claim> {
    let MountSource::Volume { name: key, .. } = &mount.source else { return None };
    let name_of = |key: &str| revision.volumes.get(key).map(|spec| &spec.name);
    let name = name_of(key)?;
    let mut users = revision.all_deployments().filter(|(_, deployment)| {
        deployment.volumes().into_iter().filter_map(name_of).any(|other| may_equal(name, other))
    });
    let (service, _) = users.find(|(service, _)| is_locked(revision, service))?;
    let access = if mount.read_only { "read" } else { "write" };
    let what = format!(
        "{access} access to the volume `{name}` of service `{service}`, which has access to its host"
    );
    Some(Claim { what, hint: "use another volume, or ask an operator".to_owned() })
}

/// Returns the autoscaling rules that run a command in a locked service.
fn commands_in_locked(revision: &Revision) -> Vec<Claim> {
    let rules = revision.all_deployments().filter_map(|(_, one)| one.autoscale.as_ref());
    let claims = rules.flat_map(|autoscale| &autoscale.rules).filter_map(|rule| {
        let ScaleMetric::Exec { service, command } = &rule.metric else { return None };
        let escape = escapes::of_service(revision, service).into_iter().next()?;
        let what = format!("the command {command:?} in service `{service}`, which has {escape}");
        Some(Claim { what, hint: "run it in another service".to_owned() })
    });
    claims.collect()
}

fn locked(service: &ServiceName, what: &str) -> ApiError {
    forbidden(format!(
        "permission denied: members may not enter service `{service}`, because it has {what}"
    ))
    .hint("ask an operator")
}

/// Checks that a member may run commands in the containers with this name, copy their files, or connect to them.
///
/// # Errors
///
/// If one of them may be locked, also in a revision that is still being replaced.
pub(in crate::agent) fn check_console(
    state: &State,
    app: &AppName,
    name: &ServiceName,
) -> Result<(), ApiError> {
    let Some(plan) = state.plan(app) else { return Ok(()) };
    let runs = || plan.runs.get(name).into_iter().flat_map(|runs| runs.runs.values());
    let ids: BTreeSet<&RevisionId> = plan.revisions().collect();
    let revisions = ids.into_iter().filter_map(|id| state.revision(app, id));
    let mut found = revisions.chain(state.winner(app)).flat_map(|revision| {
        let services = runs().map(|run| &run.of).chain([name]);
        let of_services = services.flat_map(move |service| escapes::of_service(revision, service));
        of_services
            .chain(runs().flat_map(move |run| escapes::of_run(revision, &run.variant.extras)))
    });
    found.next().map_or(Ok(()), |what| Err(locked(name, &what)))
}

/// Checks that a member may start a run.
///
/// # Errors
///
/// If it changes a locked service or job, or its options reach outside of the project.
pub(in crate::agent) fn check_run(
    state: &State,
    app: &AppName,
    of: &ServiceName,
    variant: &Variant,
) -> Result<(), ApiError> {
    let Some(revision) = state.winner(app) else { return Ok(()) };
    if let Some(what) = escapes::of_service(revision, of).first().filter(|_| !variant.is_empty()) {
        return Err(locked(of, what));
    }
    let (extras, neighbors) = (&variant.extras, Neighbors::of(state, app));
    let escapes = escapes::of_run(revision, extras).into_iter();
    let escapes = escapes.map(|what| Claim { what, hint: "remove the option".to_owned() });
    let ports = extras.ports.iter().filter_map(|port| neighbors.of_port(port));
    let name = extras.name.as_deref().and_then(|name| neighbors.of_container_name(name));
    let volumes = extras.mounts.iter().filter_map(|mount| volume_of_locked(revision, mount));
    match escapes.chain(ports).chain(name).chain(volumes).next() {
        Some(Claim { what, hint }) => Err(forbidden(may_not_use(&what)).hint(hint)),
        None => Ok(()),
    }
}

/// Checks that a member may create a volume.
///
/// # Errors
///
/// If its name is outside of the project.
pub(in crate::agent) fn check_volume(
    state: &State,
    app: &AppName,
    name: &str,
) -> Result<(), ApiError> {
    if Neighbors::of(state, app).owns_volume(name) {
        return Ok(());
    }
    Err(forbidden(may_not_use(&format!("the volume `{name}`")))
        .hint(format!("use a name that starts with `{app}_`")))
}

/// Returns true if a member may replace an image: it is allowed for one of the projects in which the member deploys, and
/// no locked service of that project has it.
fn may_replace(
    state: &State,
    member: &str,
    reference: &str,
    is_allowed: impl Fn(&Neighbors<'_>) -> bool,
) -> bool {
    let locks_it = |app: &AppName| {
        state.revisions(app).any(|(_, revision)| {
            let mut users = revision.all_deployments().filter(|(_, one)| has_image(one, reference));
            users.any(|(name, _)| is_locked(revision, name))
        })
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
pub(in crate::agent) fn check_pull(
    state: &State,
    member: &str,
    reference: &str,
) -> Result<(), ApiError> {
    if may_replace(state, member, reference, |neighbors| !neighbors.use_image(reference)) {
        return Ok(());
    }
    Err(forbidden(format!(
        "members may not update the image `{reference}`: another project or a service with access \
         to its host uses it"
    ))
    .hint("name a version or a digest in `image`, without `pull_policy: always`"))
}

/// Checks that a member may build an image.
///
/// # Errors
///
/// If it would replace an image of others, or has options that reach the host or use the cluster's logins to push.
pub(in crate::agent) fn check_build(
    state: &State,
    member: &str,
    build: &BuildImage,
) -> Result<(), ApiError> {
    let KitOptions {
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
