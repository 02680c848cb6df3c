//! Determines which replicas will leave a drained host, where they will probably go, and which ones have to stay and
//! why. Predicts the following plans without making them.

use super::peers::are_peers;
use super::schedule::{self, Request};
pub use crate::deprecated::drain::*;
use crate::plan::load_of_others;
use crate::plan::replica_data::data_of_replica;
use crate::plan::targets::targets_of;
use crate::view::ClusterView;
use muster_model::{HostId, ReplicaId, Replicas, Waiting};

/// What happens to a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainOutcome {
    /// The replica starts on that host, and stops here once its replacement is healthy.
    Moves(HostId),
    /// The service runs once on each suitable host, and this host is no longer suitable.
    Ends,
    /// The replica stays with its data.
    HasData {
        /// The name of a volume, or the path of a bind mount.
        data: String,
        /// A host that is suitable for the replica, apart from the data.
        fits: Option<HostId>,
    },
    /// The replica stays because no other host is suitable, for these reasons.
    NoHostFits(Waiting),
}

impl DrainOutcome {
    /// Returns true if the replica will leave the host.
    pub fn leaves(&self) -> bool {
        match self {
            Self::Moves(_) | Self::Ends => true,
            Self::HasData { .. } | Self::NoHostFits(_) => false,
        }
    }
}

/// Returns what happens to each replica that `host` should no longer have, sorted by name.
pub fn drain_outcomes(view: &ClusterView<'_>, host: &HostId) -> Vec<(ReplicaId, DrainOutcome)> {
    let Some(host_view) = view.hosts.get(host) else { return Vec::new() };
    let mut load = load_of_others(view, None);
    let mut leavers = Vec::new();
    for (app, plan) in &view.plans {
        let Some(revision) = view.state.winner(app) else { continue };
        let targets = targets_of(view.state, revision, plan);
        // The data of an app stays on one host where it fits.
        let mut data_target = None;
        for assignment in plan.assignments.iter().filter(|a| a.host == *host && !a.outgoing) {
            let replica = &assignment.replica;
            let Some(target) = targets.get(&replica.service) else { continue };
            let deployment = &*target.deployment;
            // A completed replica is not running.
            if assignment.is_over() || schedule::unfit(deployment, host, host_view).is_none() {
                continue;
            }
            if deployment.replicas == Replicas::Global {
                leavers.push((replica.clone(), DrainOutcome::Ends));
                continue;
            }
            load.remove(host, replica, deployment, &assignment.devices);
            let request = Request { replica, deployment, pinned: None, current: Some(host) };
            let mut placed = schedule::place(request, view, &load);
            let data = data_of_replica(target.revision, &plan.pins, deployment, replica.index);
            let data = data.into_iter().next();
            let mut services = revision.deployments.keys();
            if data.is_some()
                && !revision.has_replica_data(deployment)
                && !services.any(|other| are_peers(revision, &replica.service, other))
            {
                let fits = |to: &&HostId| schedule::fits(request, to, &view.hosts[to], &load);
                placed = data_target.filter(fits).map_or(placed, Ok);
                data_target = data_target.or(placed.as_ref().ok().copied());
            }
            let to = match &placed {
                Ok(to) if data.is_none() => *to,
                Ok(_) | Err(_) => host,
            };
            let devices = view.hosts.get(to).and_then(|view| load.grant(to, deployment, view));
            load.add(to, replica, deployment, &devices.unwrap_or_default());
            let fate = match (data, placed) {
                (Some((data, _)), placed) => {
                    DrainOutcome::HasData { data, fits: placed.ok().cloned() }
                }
                (None, Ok(to)) => DrainOutcome::Moves(to.clone()),
                (None, Err(rejections)) => DrainOutcome::NoHostFits(rejections.into()),
            };
            leavers.push((replica.clone(), fate));
        }
    }
    leavers
}

#[cfg(test)]
mod tests;
