//! Determines when a new replica takes over the connections of its predecessor. [`crate::plan`] decides when that one
//! stops.

use super::targets::deployment_of;
use crate::host::health::awaited_ports;
use crate::view::ClusterView;
use muster_model::{Assignment, Health, Liveness, Phase, Plan, ReplicaId, ReplicaStatus};

impl ClusterView<'_> {
    /// Returns true if a replica has passed a check or opened its ports, and has never been restarted. For a replica
    /// with no check or ports, "ready" only means that the process is running.
    pub fn has_answered(&self, assignment: &Assignment) -> bool {
        let ReplicaId { app, service, index: _ } = &assignment.replica;
        let has_ports = || {
            let revision = self.state.revision(app, &assignment.revision)?;
            Some(!awaited_ports(revision, service, revision.deployment(service)?).is_empty())
        };
        let status = self.status(assignment).filter(|status| status.restarts == 0);
        self.serves(assignment)
            && status
                .is_some_and(|status| status.health == Health::Healthy || has_ports() == Some(true))
    }

    /// Returns true if new connections may go to a replica.
    pub(crate) fn accepts_connections(&self, assignment: &Assignment) -> bool {
        self.serves(assignment) && !self.is_superseded(assignment)
    }

    /// Returns the status of a container that served for this replica on its host, and has not exited yet. With a
    /// `drain`, the container must get no new connections.
    pub(crate) fn stopping_predecessor(
        &self,
        plan: &Plan,
        next: &Assignment,
    ) -> Option<&ReplicaStatus> {
        let drains = deployment_of(self.state, plan, next)?.update.drain_ms.is_some();
        if drains || self.liveness(&next.host) != Liveness::Alive || !self.reaches(&next.host) {
            return None;
        }
        self.statuses_of(&next.host).find(|old| {
            // The old replica's host may not have seen the new plan yet.
            let is_leaving =
                old.phase == Phase::Stopping || old.ready && old.generation < next.generation;
            old.replica == next.replica && is_leaving && !old.past.open_ports.is_empty()
        })
    }

    /// Returns true if an old replica only remains as a fallback: its updated successor is serving and reachable.
    pub(crate) fn is_superseded(&self, old: &Assignment) -> bool {
        let takes_over = |new: &Assignment| {
            new.generation > old.generation
                && new.spec_hash != old.spec_hash
                && self.reaches(&new.host)
                && self.has_answered(new)
        };
        let copies = |plan: &&Plan| plan.of_replica(&old.replica).iter().any(takes_over);
        old.outgoing && self.plans.get(&old.replica.app).is_some_and(copies)
    }
}
