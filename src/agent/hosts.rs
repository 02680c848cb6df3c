//! The hosts of a cluster. This file applies drains and label changes; the submodules handle
//! joining, removal, reboots, certificates and cluster backups.

pub(crate) mod admission;
pub(crate) mod backup;
pub(crate) mod boot;
pub(crate) mod ca_rotation;
pub(crate) mod lifecycle;
pub(crate) mod location;
mod missing_state;
pub(crate) mod provider;
pub(crate) mod reboot;
pub(crate) mod removal;
pub(crate) mod renewal;
pub(crate) mod renumber;
pub(crate) mod setup;
pub(crate) mod shutdown;
pub(crate) mod witness;

use super::cluster::Cluster;
use super::handle::Agent;
use crate::access::audit::AuditChange;
use muster_api::{ApiError, HostChange, HostChanged};
use muster_logic::core::Event;
use muster_model::Availability;
use muster_swarm::Actor;
use muster_views::hosts::{find, next_desired};
pub use muster_views::hosts::{host_detail, host_plan};

impl Agent {
    /// Writes the desired state of a host to the disk of this host and another one.
    pub(super) async fn handle_host_change(
        &self,
        cluster: &Cluster,
        by: &Actor,
        change: HostChange,
    ) -> Result<HostChanged, ApiError> {
        let what = audit_command(&change);
        let result = self.apply_host_change(cluster, change).await;
        // Without an effect, it is not a mutation.
        if !result.as_ref().is_ok_and(|result| !result.changed) {
            self.audit_change(by, AuditChange::of(what), &result).await;
        }
        result
    }

    async fn apply_host_change(
        &self,
        cluster: &Cluster,
        change: HostChange,
    ) -> Result<HostChanged, ApiError> {
        let requested = change.clone();
        let written = cluster.changes.apply_with(move |core| {
            let next = next_desired(core, &change)?;
            let changed = next.is_some();
            Ok((next.map(|(host, wanted)| Event::Wanted(host, wanted)), changed))
        });
        let (changed, delta) = written.await?;
        let name = cluster.core.query(move |core| {
            let view = core.view();
            find(&view, &requested.host).map(|(_, host)| host.facts.name.clone())
        });
        let host = name.await??;
        let (stored, alive) = if changed { cluster.replicate(delta).await? } else { (0, 0) };
        Ok(HostChanged { host, changed, stored, alive })
    }
}

/// Returns the command for the audit log.
fn audit_command(change: &HostChange) -> String {
    let HostChange { host, availability, labels } = change;
    let verb = match availability {
        Some(Availability::Drain) => "drain",
        Some(Availability::Active) => "activate",
        None => "label",
    };
    let labels = labels.iter().map(|(key, value)| match value {
        Some(value) => format!(" {key}={value}"),
        None => format!(" {key}-"),
    });
    format!("node {verb} {host}{}", labels.collect::<String>())
}
