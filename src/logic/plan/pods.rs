//! Companions share the network of a main service: they have the same host and generation, and are replaced together.
//! The planner only places main services, based on the requirements of the whole pod; this module adds their
//! companions.

use std::borrow::Cow;

use super::Planner;
use crate::view::ClusterView;
use muster_model::{Assignment, Phase, ServiceName, Waiting};

impl<'a> ClusterView<'a> {
    /// Returns the assignments of a main service's companions.
    pub fn companions(&self, main: &Assignment) -> impl Iterator<Item = Assignment> + use<'a> {
        let revision = self.state.revision(&main.replica.app, &main.revision);
        let companions = revision.map(|r| r.companions(&main.replica.service)).unwrap_or_default();
        let main = (!companions.is_empty()).then(|| main.clone());
        main.into_iter()
            .flat_map(move |main| companions.iter().map(move |service| companion(&main, service)))
    }
}

/// Returns the assignment of a companion: that of its main service, under its own name.
fn companion(main: &Assignment, service: &ServiceName) -> Assignment {
    let mut own = Assignment { done: false, failed: false, ..main.clone() };
    own.replica.service = service.clone();
    own
}

impl Planner<'_> {
    /// Returns the assignments of all companions, except for those with unmet dependencies.
    pub(super) fn companions(&mut self) -> Vec<Assignment> {
        let leads = |assignment: &&Assignment| self.view.companions(assignment).next().is_some();
        let mains = self.assignments.values().chain(&self.outgoing).filter(leads);
        let mains: Vec<Assignment> = mains.cloned().collect();
        let mut all = Vec::new();
        for main in &mains {
            for mut own in self.view.companions(main) {
                let before = self.planned_before(&own);
                let last = self.view.last_status(&own).map(|status| status.phase);
                own.done =
                    before.is_some_and(|before| before.done) || last == Some(Phase::Completed);
                if before.is_none()
                    && let Some(waiting) = self.wait_reason(main, &own)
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
        for main in &self.stranded {
            all.push(main.clone());
            for mut own in self.view.companions(main) {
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
    fn wait_reason(&self, main: &Assignment, own: &Assignment) -> Option<Waiting> {
        let revision = self.view.state.revision(self.app, &own.revision)?;
        let mut depends_on = revision.deployments.get(&own.replica.service)?.depends_on.clone();
        let ran_before = self.highest.contains_key(&own.replica);
        let is_in_pod = |service: &ServiceName| {
            *service == main.replica.service || revision.main_of(service) == &main.replica.service
        };
        depends_on.retain(|service, _| is_in_pod(service) || !ran_before);
        self.unmet(&depends_on, Some(main))
    }

    /// Returns the replicas of a service that matter for a dependency: those in the pod of `main` if the service
    /// belongs to it, or else all.
    pub(super) fn copies<'s>(
        &'s self,
        service: &ServiceName,
        pod: Option<&'s Assignment>,
    ) -> Vec<Cow<'s, Assignment>> {
        if let Some(own) = pod.and_then(|main| self.pod_replica(main, service)) {
            return vec![own];
        }
        let main = self.revision.main_of(service);
        self.of_service(main).filter_map(|main| self.pod_replica(main, service)).collect()
    }

    /// Returns the replica of a service in the pod of `main`.
    fn pod_replica<'s>(
        &self,
        main: &'s Assignment,
        service: &ServiceName,
    ) -> Option<Cow<'s, Assignment>> {
        if main.replica.service == *service {
            return Some(Cow::Borrowed(main));
        }
        let revision = self.view.state.revision(self.app, &main.revision)?;
        let is_companion = *revision.main_of(service) == main.replica.service;
        let mut own = is_companion.then(|| companion(main, service))?;
        own.done = self.planned_before(&own).is_some_and(|before| before.done);
        Some(Cow::Owned(own))
    }
}

#[cfg(test)]
mod tests;
