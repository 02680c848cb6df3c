//! Predicts the plans after a host's failure, by running the planner without that host.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::plan::plan;
use crate::view::ClusterView;
use crate::volumes::standby::TAKEOVER_DELAY;
use muster_model::{AppName, HostId, Plan};

/// Returns the new plans of the apps that have replicas or data on a host, once all automatic failovers have happened.
pub fn plans_without(view: &ClusterView<'_>, host: &HostId) -> BTreeMap<AppName, Plan> {
    let affected = view.plans.values().filter(|plan| {
        plan.assignments
            .iter()
            .map(|assignment| &assignment.host)
            .chain(plan.pins.values())
            .any(|other| other == host)
    });
    let revisions: Vec<_> = affected.filter_map(|plan| view.state.winner(&plan.app)).collect();
    let mut plans = BTreeMap::new();
    // Replicas without data move first, and may take the capacity that a later takeover needs.
    for silence in [Duration::ZERO, TAKEOVER_DELAY] {
        for revision in &revisions {
            let mut after = view.during_outage(host, silence);
            after.plans.extend(&plans);
            let next = plan(&after, &revision.app, revision);
            drop(after);
            plans.extend(next.map(|next| (revision.app.clone(), next)));
        }
    }
    plans
}
