//! Places missing replicas in the order of their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use super::failover_limit::mass_failure;
use super::gang::gang_of;
use super::one_time_init::{self, OneTimeInit};
use super::targets::Target;
use crate::placement::schedule::{self, Request};
use muster_model::{HostId, Liveness, ReplicaId, Replicas, RevisionId, ServiceName, Waiting};

/// Cache by revision of the first unmet condition for a spec.
type Unmet = BTreeMap<RevisionId, Option<Waiting>>;

impl<'a> Planner<'a> {
    /// Places missing replicas.
    pub(super) fn fill(&mut self) {
        for (service, target) in self.targets {
            if let Some((_, size)) = gang_of(&target.deployment) {
                self.fill_gang(service, target, size);
                continue;
            }
            match target.deployment.replicas {
                Replicas::Count(count) => {
                    let existing: BTreeSet<u32> =
                        self.of_service(service).map(|a| a.replica.index).collect();
                    let missing = (1..=count).filter(|index| !existing.contains(index));
                    let mut unmet = Unmet::default();
                    for index in missing {
                        let replica = self.replica(service, index);
                        let target = self.target_for(&replica).unwrap_or(target);
                        self.place_when_allowed(&replica, target, &mut unmet);
                    }
                }
                Replicas::Global => self.fill_global(service),
            }
        }
    }

    fn place_when_allowed(
        &mut self,
        replica: &ReplicaId,
        target: &'a Target<'a>,
        unmet: &mut Unmet,
    ) {
        // Replicas that ran before do not wait again: their dependency may have died with its host.
        let ran_before = self.highest.contains_key(replica);
        // A stopped service waits for its dependencies when it is started.
        let is_held = self.revision.deployments[&replica.service].held.is_some();
        if !ran_before && !is_held {
            // The result is the same for all replicas of a spec, of which there may be thousands.
            let unmet = unmet.entry(target.revision.id().clone());
            if let Some(waiting) =
                unmet.or_insert_with(|| self.unmet(&target.deployment.depends_on, None))
            {
                self.waiting.insert(replica.to_string(), waiting.clone());
                return;
            }
        }
        if let Some(left) = self.failover_budget {
            let braked = self.previous.and_then(|plan| plan.waiting.get(&replica.to_string()));
            let braked = matches!(braked, Some(Waiting::MassFailure { .. }));
            if left == 0 && (ran_before || braked) {
                self.waiting.insert(replica.to_string(), mass_failure(self.view));
                return;
            }
            self.failover_budget = Some(left.saturating_sub(1));
        }
        self.assign(replica, target, None);
    }

    fn fill_global(&mut self, service: &ServiceName) {
        let covered: BTreeSet<HostId> =
            self.of_service(service).map(|assignment| assignment.host.clone()).collect();
        let away = self.stranded.iter().filter(|away| away.replica.service == *service);
        let mut taken: BTreeSet<u32> =
            self.of_service(service).chain(away).map(|a| a.replica.index).collect();
        let (mut indices, mut unmet) = (1.., Unmet::default());
        let hosts: Vec<HostId> = self.view.hosts.keys().map(|host| (*host).clone()).collect();
        for host in hosts.iter().filter(|host| !covered.contains(*host)) {
            if self.view.liveness(host) != Liveness::Alive {
                continue;
            }
            let index = indices.find(|index| !taken.contains(index)).unwrap_or(1);
            let replica = self.replica(service, index);
            let Some(target) = self.target_for(&replica) else { return };
            let deployment = &target.deployment;
            let view = &self.view.hosts[host];
            let request =
                Request { replica: &replica, deployment, pinned: None, current: Some(host) };
            if !schedule::fits(request, host, view, &self.load) {
                indices = index..;
                continue;
            }
            let unmet = unmet.entry(target.revision.id().clone());
            let unmet = unmet.or_insert_with(|| self.unmet(&deployment.depends_on, None)).clone();
            let over_limit = || self.over_limit(std::slice::from_ref(&replica), target);
            if let Some(waiting) = unmet.or_else(over_limit) {
                self.waiting.insert(replica.to_string(), waiting);
                return;
            }
            if self.one_time_init(&replica, target) == OneTimeInit::Wait {
                self.waiting.insert(replica.to_string(), one_time_init::waiting(service));
                return;
            }
            taken.insert(index);
            self.assign_to(&replica, target, host.clone());
        }
    }
}
