//! Handles `depends_on`: which conditions must be met before a replica starts, which replicas restart with their
//! dependency, and in which order removed services stop.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use muster_model::{
    Assignment, Condition, Dependency, Deployment, Health, Liveness, Phase, ReplicaStatus,
    SealedRevision, ServiceName, Waiting,
};

impl<'a> Planner<'a> {
    /// Returns the first unmet dependency. For services in the same pod, only the copies in that pod matter.
    pub(super) fn unmet(
        &self,
        depends_on: &BTreeMap<ServiceName, Dependency>,
        pod: Option<&Assignment>,
    ) -> Option<Waiting> {
        depends_on.iter().find_map(|(service, dependency)| {
            if !self.revision.deployments.contains_key(service) {
                return None;
            }
            let (met, until) = self.is_met(service, *dependency, pod);
            (!met).then(|| Waiting::Dependency {
                service: service.clone(),
                until,
                over_limit: false,
            })
        })
    }

    fn is_met(
        &self,
        service: &ServiceName,
        dependency: Dependency,
        pod: Option<&Assignment>,
    ) -> (bool, String) {
        let copies = self.copies(service, pod);
        let replicas = || copies.iter().map(|copy| &**copy);
        let status = |a: &Assignment| self.view.last_status(a);
        let phase = |a: &Assignment| status(a).map(|status| status.phase);
        let completed = |a: &Assignment| {
            (a.done || phase(a) == Some(Phase::Completed)) && !self.has_pending_rerun(service, a)
        };
        let is_current =
            |a: &Assignment| self.targets.get(service).is_none_or(|to| to.spec_hash == a.spec_hash);
        let none = replicas().next().is_none();
        let failed = |a: &Assignment| phase(a) == Some(Phase::Failed);
        let unhealthy = |a: &Assignment| status(a).is_some_and(|s| s.health == Health::Unhealthy);
        let (met, until) = match dependency.condition {
            Condition::Started => (
                replicas().any(|a| completed(a) || phase(a) == Some(Phase::Running)),
                "has started",
            ),
            Condition::Healthy => (
                replicas().any(|a| self.view.status(a).is_some_and(|status| status.ready)),
                "is healthy",
            ),
            Condition::CompletedSuccessfully => {
                (!none && replicas().all(|a| completed(a) && is_current(a)), "has completed")
            }
        };
        let has_failed = !none && replicas().all(failed);
        let is_unhealthy = !none && replicas().all(|a| failed(a) || unhealthy(a));
        // An optional dependency may have failed, be unhealthy, or be unschedulable.
        let excused = has_failed || is_unhealthy || none && self.is_unschedulable(service);
        let until = match dependency.condition {
            _ if has_failed => format!("{until}; it failed"),
            Condition::Healthy if is_unhealthy => format!("{until}; its health check is failing"),
            Condition::Healthy | Condition::Started | Condition::CompletedSuccessfully => {
                until.to_owned()
            }
        };
        (met || excused && !dependency.required, until)
    }

    /// Returns true if the replicas of a service need action by a user.
    fn is_unschedulable(&self, service: &ServiceName) -> bool {
        let prefix = format!("{}/{service}/", self.app);
        let mut all = self.previous.iter().map(|plan| &plan.waiting).chain([&self.waiting]);
        all.any(|waiting| {
            let mut own =
                waiting.range(prefix.clone()..).take_while(|it| it.0.starts_with(&prefix));
            own.any(|(_, waiting)| waiting.needs_somebody())
        })
    }

    /// Returns the specs of dependencies with `restart: true` whose replicas all have the current spec.
    pub(super) fn dependency_specs(
        &self,
        deployment: &Deployment,
    ) -> BTreeMap<ServiceName, String> {
        let followed = deployment.depends_on.iter().filter(|(_, dependency)| dependency.restart);
        let specs =
            followed.filter_map(|(service, _)| Some((service.clone(), self.spec_of(service)?)));
        specs.collect()
    }

    /// Returns the spec of all replicas of a service, or `None` during an update.
    fn spec_of(&self, service: &ServiceName) -> Option<String> {
        let target = self.targets.get(service)?;
        let is_new = |a: &Assignment| {
            a.spec_hash == target.spec_hash
                && !self.stale.contains(&a.replica)
                && self.view.is_up(a)
        };
        let leaving = self.outgoing.iter().any(|a| a.replica.service == *service);
        let settled = !leaving && self.of_service(service).all(is_new);
        (settled && !self.is_updating(service)).then(|| target.spec_hash.to_owned())
    }

    fn is_updating(&self, service: &ServiceName) -> bool {
        self.rollouts.get(service).is_some_and(|rollout| rollout.stage.is_moving())
    }

    /// Returns the first dependency that the update of a deployment waits for: one that has to complete, such as a new
    /// migration; one that has to be healthy, and whose update has no ready replica yet; or one with `restart: true` that
    /// is being updated, so that the deployment is only replaced once.
    pub(super) fn blocking_dependency(&self, deployment: &Deployment) -> Option<Waiting> {
        let mut completing = deployment.depends_on.clone();
        completing.retain(|service, dependency| {
            dependency.condition == Condition::CompletedSuccessfully
                && self.targets.contains_key(service)
        });
        if let Some(waiting) = self.unmet(&completing, None) {
            return Some(waiting);
        }
        let is_back = |service: &ServiceName| {
            let target = self.targets.get(service).map(|target| target.spec_hash);
            self.of_service(service).any(|a| target == Some(&a.spec_hash) && self.view.is_up(a))
        };
        let (service, _) = deployment.depends_on.iter().find(|(service, dependency)| {
            let needs_health = dependency.condition == Condition::Healthy && dependency.required;
            self.is_updating(service) && (dependency.restart || needs_health && !is_back(service))
        })?;
        let until = "has been updated".to_owned();
        Some(Waiting::Dependency { service: service.clone(), until, over_limit: false })
    }

    /// Marks the replicas of a service that were started with another spec of a dependency that has `restart: true`.
    pub(super) fn mark_outdated(&mut self, service: &ServiceName) {
        let Some(target) = self.targets.get(service) else { return };
        let specs = self.dependency_specs(&target.deployment);
        if specs.is_empty() {
            return;
        }
        let own = self.replica(service, 0)..=self.replica(service, u32::MAX);
        let assignments = self.assignments.range_mut(own).map(|(_, assignment)| assignment);
        // A replica with an outdated spec is replaced anyway.
        for assignment in assignments.filter(|a| !a.done && a.spec_hash == target.spec_hash) {
            for (followed, spec) in &specs {
                let known = assignment.follows.entry(followed.clone());
                if known.or_insert_with(|| spec.clone()) != spec {
                    self.stale.insert(assignment.replica.clone());
                }
            }
        }
    }

    /// Keeps replicas of removed services while other services that depend on them still exist. Pods are removed as a
    /// whole.
    pub(super) fn wind_down(&mut self) {
        let before = self.previous.map(|plan| plan.assignments.as_slice()).unwrap_or_default();
        let going = before.iter().filter(|a| self.is_removed(&a.replica.service) && !a.outgoing);
        let going: Vec<&Assignment> = going.collect();
        if going.is_empty() {
            return;
        }
        let left = self.leftover_services();
        let mut needed = BTreeMap::new();
        for assignment in going {
            let service = &assignment.replica.service;
            let status = self.view.status(assignment);
            let is_there = status.is_some_and(|status| status.container.is_some())
                && self.view.liveness(&assignment.host) != Liveness::Dead;
            let Some(revision) = self.view.state.revision(self.app, &assignment.revision) else {
                continue;
            };
            let Some(deployment) = revision.deployments.get(service) else { continue };
            if !is_there || revision.main_of(service) != service {
                continue;
            }
            let needed =
                needed.entry(revision.id()).or_insert_with(|| needed_pods(revision, &left));
            if needed.contains(service) {
                let Assignment { host, replica, devices, .. } = &assignment;
                self.load.add(host, replica, deployment, devices);
                self.assignments.insert(assignment.replica.clone(), assignment.clone());
            }
        }
    }

    /// Returns true if an existing service is no longer wanted.
    pub(super) fn is_removed(&self, service: &ServiceName) -> bool {
        !self.revision.deployments.contains_key(service)
    }

    /// Returns removed services that still have containers on a host.
    fn leftover_services(&self) -> BTreeSet<&'a ServiceName> {
        let is_left = |status: &ReplicaStatus| {
            status.replica.app == *self.app
                && status.container.is_some()
                && self.is_removed(&status.replica.service)
        };
        let statuses = self.view.statuses().filter(|(host, status)| {
            // Ignore hosts without a working Docker, where containers cannot be removed at the moment.
            let host = self.view.hosts.get(*host);
            is_left(status) && host.is_some_and(|host| !host.facts.engine_version.is_empty())
        });
        statuses.map(|(_, status)| &status.replica.service).collect()
    }
}

/// Returns the main services of the pods that a service in `left` from another pod depends on, directly or not. Returns
/// none if all of them wait for one another in a cycle.
fn needed_pods<'r>(
    revision: &'r SealedRevision,
    left: &BTreeSet<&ServiceName>,
) -> BTreeSet<&'r ServiceName> {
    let left = revision.deployments.keys().filter(|name| left.contains(name));
    let mut pending: Vec<_> = left.clone().map(|name| (name, revision.main_of(name))).collect();
    // The pods from which each service is reached. Two are enough, because one of them is not its own.
    let mut reached: BTreeMap<&ServiceName, BTreeSet<&ServiceName>> = BTreeMap::new();
    let mut needed = BTreeSet::new();
    while let Some((service, from)) = pending.pop() {
        let origins = reached.entry(service).or_default();
        if origins.len() >= 2 || !origins.insert(from) {
            continue;
        }
        needed.extend(Some(revision.main_of(service)).filter(|own| *own != from));
        let deployment = revision.deployments.get(service).into_iter();
        pending.extend(deployment.flat_map(|it| it.depends_on.keys()).map(|on| (on, from)));
    }
    if left.into_iter().all(|name| needed.contains(revision.main_of(name))) {
        needed.clear();
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::testing::{deployment, revision};

    #[test]
    fn dependencies_of_leftover_services_are_needed_unless_they_form_a_cycle() {
        for (edges, left, expected) in [
            ("ab bc", "abc", "bc"),
            ("ab bc", "ac", "bc"),
            ("ab bc", "c", ""),
            ("ab ba", "ab", ""),
            ("ab ba ca", "abc", "ab"),
        ] {
            let mut app = revision(1, &["a", "b", "c"].map(|name| (name, deployment(name, 1))));
            for (from, to) in edges.split(' ').map(|edge| edge.split_at(1)) {
                let how =
                    Dependency { condition: Condition::Started, required: true, restart: false };
                let from = app.deployments.get_mut(&ServiceName::from(from)).unwrap();
                from.depends_on.insert(to.into(), how);
            }
            let app = SealedRevision::new(app);
            let left = app.deployments.keys().filter(|name| left.contains(name.as_str())).collect();
            let needed: String = needed_pods(&app, &left).iter().map(|it| it.as_str()).collect();
            assert_eq!(needed, expected, "{edges}");
        }
    }
}
