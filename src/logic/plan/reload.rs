//! Decides which replicas keep their containers when only their secrets or configs change (`x-reload`), and when such a
//! replica counts as updated. `host` implements it.

use std::time::Duration;

use super::Planner;
use super::rollout::MONITOR_PERIOD;
use super::targets::Target;
use crate::view::ClusterView;
use muster_model::{
    Assignment, Check, ContainerSpec, Deployment, Health, HealthSpec, Reload, ReplicaStatus,
    SealedRevision, ServiceName,
};

/// Docker's default interval and retries of health checks.
const INTERVAL_MS: u64 = 30_000;
const RETRIES: u32 = 3;
/// Maximum time for which a reloaded replica is observed. A slow health check must not delay an update for hours.
const MONITOR_PERIOD_MAX: Duration = Duration::from_secs(120);

impl<'a> Planner<'a> {
    /// Assigns another spec to a replica and keeps its container. Returns false if it has to be replaced.
    pub(super) fn reload(&mut self, old: &Assignment, target: &Target<'a>) -> bool {
        let Some(reload) = reload_of(self.view, self.revision, old) else { return false };
        let service = &old.replica.service;
        let key = (service.clone(), old.revision.clone(), target.revision.id().clone());
        let is_same = *self.reloadable.entry(key).or_insert_with(|| {
            let from = self.view.state.revision(self.app, &old.revision);
            from.is_some_and(|from| differs_in_files(from, target.revision, service))
        });
        if !is_same {
            return false;
        }
        // Replicas that are replaced together with this service see the same containers as before.
        for other in self.assignments.values_mut() {
            if let Some(known) = other.follows.get_mut(service)
                && *known == old.spec_hash
            {
                target.spec_hash.clone_into(known);
            }
        }
        let new = Assignment {
            revision: target.revision.id().clone(),
            spec_hash: target.spec_hash.to_owned(),
            reload: Some(reload),
            ..old.clone()
        };
        self.assignments.insert(old.replica.clone(), new);
        true
    }
}

/// Returns how a replica can get new files, or `None` if it has to be replaced: its service has no `x-reload`, its host
/// has an older version, or it is not ready.
pub fn reload_of(
    view: &ClusterView<'_>,
    wanted: &SealedRevision,
    old: &Assignment,
) -> Option<Reload> {
    let service = &old.replica.service;
    let deployment = wanted.deployments.get(service)?;
    let signal = deployment.reload.clone()?;
    let host = view.hosts.get(&old.host)?;
    let is_alone = deployment.joins.is_none() && wanted.companions(service).is_empty();
    let runs_on = is_alone && !deployment.is_one_shot() && deployment.gang.is_none();
    if !host.facts.reloads || !runs_on || old.is_over() || !view.is_up(old) {
        return None;
    }
    let made_from = old.reload.as_ref().map_or(&old.spec_hash, |reload| &reload.made_from).clone();
    Some(Reload { made_from, signal })
}

/// Returns true if the containers of a service are the same in both revisions except for the content of their files.
pub fn differs_in_files(from: &SealedRevision, to: &SealedRevision, service: &ServiceName) -> bool {
    // A newer version may have written differences that this one cannot see.
    let is_known = from.is_known() && to.is_known();
    let old = from.deployments.get(service).filter(|_| is_known);
    old.zip(to.deployments.get(service)).is_some_and(|(old, new)| {
        old.networks == new.networks && without_content(old) == without_content(new)
    })
}

fn without_content(deployment: &Deployment) -> ContainerSpec {
    let mut copy = deployment.clone();
    for (_, file) in copy.files_mut() {
        file.content.clear();
        file.external = None;
    }
    copy.container
}

/// Returns false while a reloaded replica still has its old files.
pub(super) fn has_current_files(assignment: &Assignment, status: &ReplicaStatus) -> bool {
    assignment.reload.is_none() || status.spec_hash == assignment.spec_hash
}

/// Returns how long a replica has to stay ready after a reload: until its health check would have detected a failure.
/// Unlike a new container, it starts as healthy. Zero for a replica that was not reloaded.
pub(super) fn reload_monitor_period(
    view: &ClusterView<'_>,
    assignment: &Assignment,
    status: &ReplicaStatus,
) -> Duration {
    if assignment.reload.is_none() {
        return Duration::ZERO;
    }
    let revision = view.state.revision(&assignment.replica.app, &assignment.revision);
    let deployment = revision.and_then(|all| all.deployments.get(&assignment.replica.service));
    let checks =
        deployment.filter(|_| status.health != Health::None).map_or(MONITOR_PERIOD, detection_time);
    checks.clamp(MONITOR_PERIOD, MONITOR_PERIOD_MAX)
}

/// Returns the time after which the checks of a deployment have detected a failure.
fn detection_time(deployment: &Deployment) -> Duration {
    let Deployment { checks, container, .. } = deployment;
    let probes = checks.ready.iter().chain(&checks.live);
    let probes = probes.map(|Check { interval_ms, retries, .. }| (*interval_ms, *retries));
    let of_docker = |health: &HealthSpec| {
        (health.interval_ms.unwrap_or(INTERVAL_MS), health.retries.unwrap_or(RETRIES))
    };
    let own = match &container.health {
        Some(health) => Some(of_docker(health)),
        // The health check of the image.
        None => checks.is_empty().then_some((INTERVAL_MS, RETRIES)),
    };
    let all = probes.chain(own).map(|(interval, retries)| interval.saturating_mul(retries.into()));
    Duration::from_millis(all.max().unwrap_or_default())
}

#[cfg(test)]
mod tests;
