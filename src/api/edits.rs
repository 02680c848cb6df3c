//! Changes to the revision of a running app that the command line and the dashboard share. Pure.

pub mod one_off;
mod up;

use std::collections::{BTreeMap, BTreeSet};

pub use self::up::{ApplyOptions, OnExit, Recreate, dependency_closure, keep_services};
use super::{ApiError, AppDetail, one_of};
use muster_model::limits::{Limit, REPLICAS_MAX};
use muster_model::{
    Autoscale, Constraint, ContainerAction, ContainerRequest, Deployment, Held, Hold, Intent,
    ManualReplicas, Origin, Replicas, Revision, SealedRevision, ServiceName, WallSeconds,
};

/// Attributes that select a single host.
const HOST_ATTRIBUTES: [&str; 2] = ["node.hostname", "node.id"];

/// Returns an editable copy of a revision.
///
/// # Errors
///
/// If the revision was created by a newer version of muster, and this version would lose part of it.
pub fn open(sealed: &SealedRevision) -> Result<Revision, ApiError> {
    sealed.open().map_err(|error| {
        ApiError::user(format!("app `{}` cannot be changed from here: {error}", sealed.app))
            .hint("update muster on this host, then try again")
    })
}

/// Records the command that changed a revision, and when.
pub fn with_origin(revision: Revision, command: &str, at: WallSeconds) -> Revision {
    let (host, command) = (revision.origin.host.clone(), command.to_owned());
    Revision {
        origin: Origin { host, command, at, by: None, asked: None, snapshot: None },
        ..revision
    }
}

/// # Errors
///
/// If the app is down.
pub fn check_running(revision: &Revision) -> Result<(), ApiError> {
    if revision.intent == Intent::Run {
        return Ok(());
    }
    Err(ApiError::user(format!("app `{}` is down", revision.app))
        .hint("run it again with `muster up`"))
}

/// Returns the named services, or all if there are none.
///
/// # Errors
///
/// If the app is not running, or does not have one of the services.
pub fn select(revision: &Revision, services: &[String]) -> Result<BTreeSet<ServiceName>, ApiError> {
    check_running(revision)?;
    let names: BTreeSet<ServiceName> = match services {
        [] => revision.deployments.keys().cloned().collect(),
        some => some.iter().map(ServiceName::new).collect(),
    };
    for name in &names {
        if revision.jobs.contains_key(name) {
            return Err(ApiError::user(format!("`{name}` is a job, not a service"))
                .hint("manage its runs with `muster job`"));
        }
        if !revision.deployments.contains_key(name) {
            return Err(no_service(revision, name.as_str()));
        }
    }
    Ok(names)
}

/// Adds the running services that depend on `names` with `restart: true`, directly or not.
pub fn with_followers(revision: &Revision, names: BTreeSet<ServiceName>) -> BTreeSet<ServiceName> {
    let mut all = names;
    loop {
        let more = revision.deployments.iter().filter(|(name, deployment)| {
            let mut on = deployment.depends_on.iter();
            !all.contains(*name)
                && deployment.held.is_none()
                && on.any(|(on, dependency)| dependency.restart && all.contains(on))
        });
        let more: Vec<ServiceName> = more.map(|(name, _)| name.clone()).collect();
        if more.is_empty() {
            return all;
        }
        all.extend(more);
    }
}

/// Restarts services and their followers, except for stopped ones. Returns the services that restart.
pub fn restart(revision: &mut Revision, names: BTreeSet<ServiceName>) -> BTreeSet<ServiceName> {
    let mut names = with_followers(revision, names);
    for (name, deployment) in &mut revision.deployments {
        if deployment.held.is_some() {
            names.remove(name);
        } else if names.contains(name) {
            // The agent sets the number of the request.
            let action = ContainerAction::restart(None);
            deployment.request = Some(ContainerRequest { number: 0, action });
        }
    }
    names
}

/// Returns a revision without services. Hosts find volumes to remove by their labels.
pub fn removal(current: &Revision, volumes: bool, at: WallSeconds) -> Revision {
    Revision {
        data: Default::default(),
        intent: if volumes { Intent::RemoveWithVolumes } else { Intent::Remove },
        deployments: BTreeMap::new(),
        jobs: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        ..with_origin(current.clone(), "down", at)
    }
}

/// Returns the services with containers that a person has stopped with Docker.
pub fn manually_stopped(detail: &AppDetail) -> BTreeSet<ServiceName> {
    let stopped = detail.replicas.iter().filter(|replica| replica.past.stopped_by_hand);
    stopped.map(|replica| replica.replica.service.clone()).collect()
}

/// Stops or pauses a service. A stopped service does not change, but a service that is still stopping can be killed.
pub fn hold(deployment: &mut Deployment, hold: Hold) {
    let is_changed = deployment.held.is_none_or(|before| match before.state {
        Held::Paused => true,
        Held::Stopped => hold.state == Held::Killed,
        Held::Killed | Held::Removed => false,
    });
    if is_changed {
        deployment.held = Some(hold);
    }
}

/// Starts a service that is held, or one of [`manually_stopped`]. Returns false if it is neither.
pub fn start(deployment: &mut Deployment, is_manually_stopped: bool) -> bool {
    let was_held = deployment.held.take().is_some();
    if !was_held && is_manually_stopped {
        let action = ContainerAction::Restart { timeout: None, only_stopped: true };
        deployment.request = Some(ContainerRequest { number: 0, action });
    }
    was_held || is_manually_stopped
}

/// Places all services and jobs on a host, except for those that the file places on another host.
pub fn pin_to(host: &str, revision: &mut Revision) {
    let jobs = revision.jobs.values_mut().map(|job| &mut job.deployment);
    for deployment in revision.deployments.values_mut().chain(jobs) {
        if !has_host(deployment) {
            let (attribute, value) = (HOST_ATTRIBUTES[0].to_owned(), host.to_owned());
            deployment.placement.constraints.push(Constraint { attribute, equal: true, value });
        }
    }
}

fn has_host(deployment: &Deployment) -> bool {
    let mut constraints = deployment.placement.constraints.iter();
    constraints.any(|constraint| {
        constraint.equal && HOST_ATTRIBUTES.contains(&constraint.attribute.as_str())
    })
}

/// Starts all services. A rollback needs this, because they may have been stopped in the older revision.
pub fn start_all(revision: &mut Revision) {
    revision.deployments.values_mut().for_each(|deployment| deployment.held = None);
}

/// # Errors
///
/// If no service can have this many replicas.
pub fn check_count(count: u32) -> Result<(), ApiError> {
    if count > REPLICAS_MAX {
        return Err(ApiError::user(Limit::Replicas.to_string()));
    }
    Ok(())
}

/// Sets the number of replicas of a service.
///
/// # Errors
///
/// If the service does not exist, runs once on each host, or has rules that do not allow the number.
pub fn scale(revision: &mut Revision, service: &str, count: u32) -> Result<(), ApiError> {
    check_count(count)?;
    let Some(deployment) = revision.deployments.get_mut(&ServiceName::new(service)) else {
        return Err(no_service(revision, service));
    };
    if let Some(main) = &deployment.joins {
        return Err(ApiError::user(format!("service `{service}` cannot be scaled by itself"))
            .hint(format!("scale `{main}`, whose network it shares")));
    }
    match deployment.replicas {
        Replicas::Global => Err(ApiError::user(format!("service `{service}` cannot be scaled"))
            .hint("remove `deploy.mode: global`, which runs it once on each host")),
        Replicas::Count(_) => {
            let is_autoscaled = deployment.autoscale.is_some();
            if let Some(rules) = &mut deployment.autoscale {
                continue_from(rules, service, count)?;
            }
            let own = ServiceName::new(service);
            let all = revision.deployments.iter_mut();
            for (_, deployment) in
                all.filter(|(name, d)| **name == own || d.joins.as_ref() == Some(&own))
            {
                if !is_autoscaled {
                    deployment.replicas = Replicas::Count(count);
                }
                // As in Docker Compose, scaling a stopped service starts it.
                deployment.held = None;
            }
            Ok(())
        }
    }
}

/// Makes the autoscaling rules continue from the given number.
fn continue_from(rules: &mut Autoscale, service: &str, count: u32) -> Result<(), ApiError> {
    let (min, max) = (rules.min, rules.max);
    if rules.clamp(count) != count {
        let message = format!("service `{service}` can have {min} to {max} replicas");
        return Err(ApiError::user(message)
            .hint("change `min` or `max` in its `x-autoscale`, then run `muster up`"));
    }
    // The agent sets the number of the request.
    rules.asked = Some(ManualReplicas { replicas: count, number: 0 });
    Ok(())
}

/// Returns the error for a service that the app does not have.
pub fn no_service(revision: &Revision, service: &str) -> ApiError {
    let known = revision.deployments.keys().map(ServiceName::as_str);
    ApiError::user(format!("app `{}` has no service `{service}`", revision.app))
        .hint(one_of(service, known))
}
