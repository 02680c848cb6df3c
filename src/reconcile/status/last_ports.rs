//! Reports the last open ports of a stopping container. Many programs keep serving during their grace period, so hosts
//! route to such a container until it has a replacement.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::{Phase, ReplicaStatus};

/// The open ports of containers that are ready, or were until they began to stop, by id.
#[derive(Debug, Clone, Default)]
pub(crate) struct LastPorts(BTreeMap<String, BTreeSet<u16>>);

impl LastPorts {
    /// Records the ports of ready replicas, and adds them to the status of stopping replicas.
    pub(super) fn carry_over<'s>(&mut self, all: impl Iterator<Item = &'s mut ReplicaStatus>) {
        let mut before = std::mem::take(&mut self.0);
        for status in all.filter(|status| status.exit_code.is_none()) {
            let Some(id) = status.past.id.clone() else { continue };
            let ports = match status.phase {
                _ if status.ready => status.past.open_ports.clone(),
                // A restart begins in the phase `Starting`.
                Phase::Stopping | Phase::Starting => before.remove(&id).unwrap_or_default(),
                Phase::Pending
                | Phase::Pulling
                | Phase::Running
                | Phase::Backoff
                | Phase::Failed
                | Phase::Completed => continue,
            };
            if status.phase == Phase::Stopping {
                status.past.open_ports.clone_from(&ports);
            }
            self.0.insert(id, ports);
        }
    }
}
