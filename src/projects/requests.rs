//! Checks the requests of members that contain no revision: consoles, runs, volumes, pulls and builds.

use std::collections::BTreeSet;

use crate::claims::{Claim, Claims, claim, locked_volume, registry_claim};
use crate::escapes;
use crate::locked_volumes::locked_volumes;
use crate::locks::Locks;
use crate::names::{is_valid_name, may_equal};
use crate::owners::{Owner, Owners};
use crate::review::may_not_use;
use crate::roles::roles_of;
use muster_api::{ApiError, forbidden};
use muster_docker::{BuildImage, BuildKitOptions};
use muster_logic::state::State;
use muster_model::{
    AppName, Extras, Intent, ProjectRole, Revision, RevisionId, ServiceName, Variant,
};

/// Maximum number of images that a build names besides those in its Dockerfile.
const IMAGES_MAX: usize = 32;

fn current<'s>(state: &'s State, app: &AppName) -> Option<&'s Revision> {
    state.winner(app).map(|winner| &**winner).filter(|winner| winner.intent == Intent::Run)
}

fn refuse(Claim { description, hint, detail: _ }: Claim) -> ApiError {
    forbidden(may_not_use(&description)).hint(hint)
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
/// If one of the containers may be locked, also in a revision that is still being replaced.
pub fn check_console(state: &State, app: &AppName, name: &ServiceName) -> Result<(), ApiError> {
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
/// If the run changes a locked service or job, or its options reach outside of the project.
pub fn check_run(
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
    let Variant {
        extras,
        command: _,
        entrypoint: _,
        environment: _,
        user: _,
        working_dir: _,
        attended: _,
    } = variant;
    let Extras {
        image,
        mounts,
        name,
        ports,
        // See `escapes`.
        cap_add: _,
        labels: _,
        // These options give the run nothing that its service lacks.
        cap_drop: _,
        service_ports: _,
        use_aliases: _,
    } = &**extras;
    let (owners, locked) = (Owners::of(state), locked_volumes(state, app));
    let claims = Claims { owners: &owners, app };
    let escapes = escapes::in_run(revision, extras).into_iter();
    let mut all = (escapes.map(|description| claim(description, "remove the option")))
        .chain(ports.iter().filter_map(|port| claims.port(port)))
        .chain(name.as_deref().and_then(|name| claims.container_name(name)))
        .chain(mounts.iter().filter_map(|mount| locked_volume(revision, mount, &locked)))
        .chain(image.as_deref().and_then(|image| new_image(state, &claims, image)));
    all.next().map_or(Ok(()), |claim| Err(refuse(claim)))
}

/// Returns the claim for an image or its registry, unless the app already has it.
fn new_image(state: &State, claims: &Claims<'_>, image: &str) -> Option<Claim> {
    let deployments = current(state, claims.app).into_iter().flat_map(Revision::all_deployments);
    let mut had = deployments.flat_map(|(_, deployment)| deployment.containers());
    claims
        .image(image)
        .filter(|new| had.all(|spec| claims.image(&spec.image).as_ref() != Some(new)))
}

/// Returns the claim for an image, unless one of the projects in which a member deploys may use it.
fn foreign_image(state: &State, member: &str, image: &str) -> Option<Claim> {
    let (owners, roles) = (Owners::of(state), roles_of(state, member));
    let apps = roles.iter().filter(|(_, role)| **role >= ProjectRole::Deployer);
    let claims = apps.map(|(app, _)| new_image(state, &Claims { owners: &owners, app }, image));
    claims.collect::<Option<Vec<Claim>>>()?.pop().or_else(|| registry_claim(image))
}

/// Checks that a member may create a volume.
///
/// # Errors
///
/// If its name is outside of the project, or belongs to a locked service's volume.
pub fn check_volume(state: &State, app: &AppName, name: &str) -> Result<(), ApiError> {
    let is_locked = locked_volumes(state, app).iter().any(|locked| may_equal(locked, name));
    if is_valid_name(name) && !is_locked && Owners::of(state).volume(app, name) == Owner::Project {
        return Ok(());
    }
    Err(forbidden(may_not_use(&format!("the volume `{name}`")))
        .hint(format!("use a name that starts with `{app}_`")))
}

/// Checks that a member may read the files of a volume.
///
/// # Errors
///
/// Unless the volume belongs to a project in which the member deploys, and the member may enter all services that mount
/// it.
pub fn check_files(state: &State, member: &str, volume: &str) -> Result<(), ApiError> {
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

/// Returns true if a member may replace an image: the image is allowed for one of the projects in which the member
/// deploys, and no locked service of that project uses it.
fn may_replace(
    state: &State,
    member: &str,
    reference: &str,
    is_allowed: impl Fn(&Owners<'_>, &AppName) -> bool,
) -> bool {
    let locks_it = |app: &AppName| {
        state.revisions(app).any(|(_, revision)| Locks::of(revision).uses_image(reference))
    };
    let (owners, roles) = (Owners::of(state), roles_of(state, member));
    let mut apps = roles.iter().filter(|(_, role)| **role >= ProjectRole::Deployer);
    apps.any(|(app, _)| is_allowed(&owners, app) && !locks_it(app))
}

/// Checks that a member may move a tag to its newest version.
///
/// # Errors
///
/// If that would change what another project or a locked service deploys next.
pub fn check_pull(state: &State, member: &str, reference: &str) -> Result<(), ApiError> {
    foreign_image(state, member, reference).map_or(Ok(()), |claim| Err(refuse(claim)))?;
    if may_replace(state, member, reference, |owners, app| !owners.shares_tag(app, reference)) {
        return Ok(());
    }
    Err(forbidden(format!(
        "members may not update the image `{reference}`: another app or a service with access \
         to its host uses it"
    ))
    .hint("specify a version or digest in `image`, without `pull_policy: always`"))
}

/// Checks that a member may build an image.
///
/// # Errors
///
/// If the build would replace another project's image, or has options that reach the host or use the cluster's logins
/// to push.
pub fn check_build(state: &State, member: &str, build: &BuildImage) -> Result<(), ApiError> {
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
    let named = contexts.values().flatten().filter_map(|it| it.strip_prefix("docker-image://"));
    let mut images =
        named.chain(cache_from.iter().map(String::as_str)).take(IMAGES_MAX + 1).enumerate();
    images.try_for_each(|(index, image)| match foreign_image(state, member, image) {
        _ if index == IMAGES_MAX => Err(forbidden(format!(
            "members may not build with more than {IMAGES_MAX} images as contexts or caches"
        ))),
        claim => claim.map_or(Ok(()), |claim| Err(refuse(claim))),
    })?;
    let reference = &build.reference;
    if may_replace(state, member, reference, |owners, app| owners.may_build(app, reference)) {
        return Ok(());
    }
    Err(forbidden(format!(
        "members may not build `{reference}`: the name is outside of their apps, or a service \
         with access to its host uses it"
    ))
    .hint("remove `image` from the service, so that it is named `APP-SERVICE`"))
}
