//! Keeps an app within the limits of its project: a replica that would exceed them waits. Never removes a replica, and
//! lets existing ones move or be replaced at the same size.

use std::collections::BTreeMap;

use super::Planner;
use super::targets::{Target, spec_of};
use crate::placement::quota::{Cost, Excess, Quota};
use muster_model::{ReplicaId, SealedRevision, ServiceName, Size, Sizing, Waiting};

/// Tracks each replica's usage of the project's limits.
#[derive(Debug, Clone)]
pub(super) struct QuotaUsage {
    quota: Quota,
    sizes: BTreeMap<ServiceName, Size>,
    /// Cost of each replica with its companions. During an update, the higher of the old and new cost.
    costs: BTreeMap<ReplicaId, Cost>,
    total: Cost,
}

impl QuotaUsage {
    /// Returns the cost of a replica of a service with its companions, or `None` if there is no such service.
    fn pod(&self, revision: &SealedRevision, service: &ServiceName) -> Option<Cost> {
        let pod_services = revision.companions(service).iter().chain([service]);
        let costs = pod_services.map(|pod_service| {
            let size = self.sizes.get(pod_service).copied().unwrap_or_default();
            Some(Cost::of(revision.deployments.get(pod_service)?, size))
        });
        costs.sum()
    }

    fn cost(&self, replica: &ReplicaId, target: &Target<'_>) -> Cost {
        let run = || Cost::of(&target.deployment, Size::default());
        self.pod(target.revision, &replica.service).unwrap_or_else(run)
    }

    /// Returns how much the total grows if `replica` is started or replaced with the given `cost`.
    fn growth(&self, replica: &ReplicaId, cost: Cost) -> Cost {
        cost.zip_with(self.costs.get(replica).copied().unwrap_or_default(), u64::saturating_sub)
    }

    fn add(&mut self, replica: &ReplicaId, cost: Cost) {
        self.total = self.total.zip_with(self.growth(replica, cost), u64::saturating_add);
        let known = self.costs.entry(replica.clone()).or_default();
        *known = known.zip_with(cost, u64::max);
    }

    /// Counts a replica that was placed.
    pub(super) fn count(&mut self, replica: &ReplicaId, target: &Target<'_>) {
        self.add(replica, self.cost(replica, target));
    }
}

impl Planner<'_> {
    /// Counts the replicas that stay, those that were lost with their host, and unfinished runs.
    pub(super) fn init_quota_usage(&mut self, sizes: &BTreeMap<ServiceName, Sizing>) {
        let state = self.view.state;
        let Some(quota) = Quota::of(state, self.app) else { return };
        let sizes = sizes.iter().map(|(service, sizing)| (service.clone(), sizing.size)).collect();
        let mut quota_usage =
            QuotaUsage { quota, sizes, costs: BTreeMap::new(), total: Cost::default() };
        for copy in self.assignments.values().chain(&self.outgoing).chain(&self.stranded) {
            let service = &copy.replica.service;
            let revision = state.revision(self.app, &copy.revision);
            let revision = revision.filter(|revision| revision.main_of(service) == service);
            if let Some(cost) = revision.and_then(|revision| quota_usage.pod(revision, service)) {
                quota_usage.add(&copy.replica, cost);
            }
        }
        if let Some(plan) = self.previous {
            for (run, _) in plan.open_runs() {
                if let Some(spec) = spec_of(state, plan, run) {
                    quota_usage.add(&run.replica, Cost::of(&spec, Size::default()));
                }
            }
        }
        self.quota = Some(quota_usage);
    }

    /// Returns why these replicas of one service have to wait, if they would exceed a limit together.
    pub(super) fn over_limit(
        &self,
        replicas: &[ReplicaId],
        target: &Target<'_>,
    ) -> Option<Waiting> {
        let (quota_usage, first) = (self.quota.as_ref()?, replicas.first()?);
        let cost = quota_usage.cost(first, target);
        let growth = replicas.iter().map(|replica| quota_usage.growth(replica, cost));
        let after = growth.chain([quota_usage.total]).sum();
        // The text has no current amounts, which would cause a new plan whenever they change.
        let until = match quota_usage.quota.excesses(quota_usage.total, after).next()? {
            Excess::Above { resource, limit, needed: _ } => {
                format!("fits within the app's limit of {}", resource.amount(limit))
            }
            Excess::Unlimited(resource) => {
                format!("has a {resource} limit, as the app requires")
            }
        };
        Some(Waiting::Dependency { service: first.service.clone(), until, over_limit: true })
    }
}

#[cfg(test)]
mod tests;
