//! Companions share the network of a leader service: they have the same host and generation, and are replaced together.
//! The planner only places leaders, based on the requirements of the whole pod; this module adds their companions.

use std::borrow::Cow;

use super::Planner;
use crate::view::ClusterView;
use muster_model::{Assignment, Phase, ServiceName, Waiting};

impl<'a> ClusterView<'a> {
    /// Returns the assignments of a leader's companions.
    pub fn companions(&self, leader: &Assignment) -> impl Iterator<Item = Assignment> + use<'a> {
        let revision = self.state.revision(&leader.replica.app, &leader.revision);
        let companions =
            revision.map(|r| r.companions(&leader.replica.service)).unwrap_or_default();
        let leader = (!companions.is_empty()).then(|| leader.clone());
        leader.into_iter().flat_map(move |leader| {
            companions.iter().map(move |service| companion(&leader, service))
        })
    }
}

/// Returns the assignment of a companion: that of its leader, under its own name.
fn companion(leader: &Assignment, service: &ServiceName) -> Assignment {
    let mut own = Assignment { done: false, failed: false, ..leader.clone() };
    own.replica.service = service.clone();
    own
}

impl Planner<'_> {
    /// Returns the assignments of all companions, except for those with unmet dependencies.
    pub(super) fn companions(&mut self) -> Vec<Assignment> {
        let leads = |assignment: &&Assignment| self.view.companions(assignment).next().is_some();
        let leaders = self.assignments.values().chain(&self.outgoing).filter(leads);
        let leaders: Vec<Assignment> = leaders.cloned().collect();
        let mut all = Vec::new();
        for leader in &leaders {
            for mut own in self.view.companions(leader) {
                let before = self.planned_before(&own);
                let last = self.view.last_status(&own).map(|status| status.phase);
                own.done =
                    before.is_some_and(|before| before.done) || last == Some(Phase::Completed);
                if before.is_none()
                    && let Some(waiting) = self.wait_reason(leader, &own)
                {
                    self.waiting.insert(own.replica.to_string(), waiting);
                    continue;
                }
                all.push(own);
            }
        }
        all
    }

    /// Returns former replicas on dead hosts, with their companions.
    pub(super) fn away_with_companions(&self) -> Vec<Assignment> {
        let mut all = Vec::new();
        for leader in &self.stranded {
            all.push(leader.clone());
            for mut own in self.view.companions(leader) {
                own.done = self.planned_before(&own).is_some_and(|before| before.done);
                all.push(own);
            }
        }
        all
    }

    /// Returns what the last plan, or one from another side of a partition, contains for this generation.
    fn planned_before(&self, own: &Assignment) -> Option<&Assignment> {
        let plans = self.previous.into_iter().chain(self.concurrent_plans.iter().copied());
        plans.flat_map(|plan| plan.of_replica(&own.replica).iter().chain(&plan.away)).find(
            |before| {
                before.replica == own.replica
                    && before.generation == own.generation
                    && before.host == own.host
            },
        )
    }

    /// Returns why a new companion has to wait. Dependencies within its pod are checked every time, because they are
    /// new as well, and others only the first time.
    fn wait_reason(&self, leader: &Assignment, own: &Assignment) -> Option<Waiting> {
        let revision = self.view.state.revision(self.app, &own.revision)?;
        let mut depends_on = revision.deployments.get(&own.replica.service)?.depends_on.clone();
        let ran_before = self.highest.contains_key(&own.replica);
        let is_in_pod = |service: &ServiceName| {
            *service == leader.replica.service
                || revision.leader(service) == &leader.replica.service
        };
        depends_on.retain(|service, _| is_in_pod(service) || !ran_before);
        self.unmet(&depends_on, Some(leader))
    }

    /// Returns the replicas of a service that matter for a dependency: those in the pod of `leader` if the service
    /// belongs to it, or else all.
    pub(super) fn copies<'s>(
        &'s self,
        service: &ServiceName,
        pod: Option<&'s Assignment>,
    ) -> Vec<Cow<'s, Assignment>> {
        if let Some(own) = pod.and_then(|leader| self.pod_replica(leader, service)) {
            return vec![own];
        }
        let leader = self.revision.leader(service);
        self.of_service(leader).filter_map(|leader| self.pod_replica(leader, service)).collect()
    }

    /// Returns the replica of a service in the pod of `leader`.
    fn pod_replica<'s>(
        &self,
        leader: &'s Assignment,
        service: &ServiceName,
    ) -> Option<Cow<'s, Assignment>> {
        if leader.replica.service == *service {
            return Some(Cow::Borrowed(leader));
        }
        let revision = self.view.state.revision(self.app, &leader.revision)?;
        let is_companion = *revision.leader(service) == leader.replica.service;
        let mut own = is_companion.then(|| companion(leader, service))?;
        own.done = self.planned_before(&own).is_some_and(|before| before.done);
        Some(Cow::Owned(own))
    }
}

#[cfg(test)]
mod tests;
