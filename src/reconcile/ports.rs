//! Decides which TCP ports of a replica are probed, and what it means if one is closed.

use std::collections::{BTreeMap, BTreeSet};

use super::Desired;
use muster_model::{Container, Deployment, Health, Protocol, SealedRevision, ServiceName};

/// Maximum number of ports probed per replica. Most ports in a range are only opened on demand.
const PROBED_PORTS_MAX: usize = 8;

/// What a closed port means for its replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortNeed {
    /// Nothing. The result only matters to the replica's successor.
    Observed,
    /// The replica is ready, but commands do not report success while all such ports are closed.
    Public,
    /// The replica is not ready for a while. Compose files often list ports that a program does not use.
    Awaited,
    /// The replica is not ready, because its predecessor listened there.
    Required,
}

impl PortNeed {
    /// Returns true if the port can block readiness while it is closed.
    pub(crate) fn may_block(self) -> bool {
        match self {
            Self::Observed | Self::Public => false,
            Self::Awaited | Self::Required => true,
        }
    }
}

/// Returns the TCP ports on which a replica has to listen before it receives traffic: the published and exposed ports.
/// Returns none if `x-health` determines readiness, if the replica runs to completion, or if several containers of its
/// pod could be the one that listens.
pub fn awaited_ports(
    revision: &SealedRevision,
    service: &ServiceName,
    deployment: &Deployment,
) -> BTreeSet<u16> {
    let is_pod = !revision.companions(revision.main_of(service)).is_empty();
    if deployment.checks.ready.is_some() || is_pod || !can_be_probed(deployment) {
        return BTreeSet::new();
    }
    listed_ports(deployment).take(PROBED_PORTS_MAX).collect()
}

fn can_be_probed(deployment: &Deployment) -> bool {
    !deployment.is_one_shot() && !deployment.networks.is_empty()
}

/// Returns the TCP ports under `ports` and `expose`.
fn listed_ports(deployment: &Deployment) -> impl Iterator<Item = u16> {
    let published = deployment.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let exposed = deployment.container.expose.iter().filter_map(|port| port.strip_suffix("/tcp"));
    published.map(|port| port.target).chain(exposed.filter_map(|port| port.parse().ok()))
}

/// Returns the ports to probe: the ports that the Compose file names, or else the port that the image exposes.
pub(super) fn probed_ports(desired: &Desired<'_>, own: &Container) -> BTreeMap<u16, PortNeed> {
    let deployment = &*desired.deployment;
    let mut ports = desired.ports.clone();
    let mut public = BTreeSet::new();
    if can_be_probed(deployment) {
        let routes = deployment.routes.iter().filter(|route| route.server.is_none());
        let routed = routes.filter_map(|route| route.port.or(own.exposes));
        if deployment.checks.ready.is_none() {
            public.extend(deployment.ports.iter().map(|port| port.target).chain(routed.clone()));
        }
        ports.extend(listed_ports(deployment).take(PROBED_PORTS_MAX));
        ports.extend(routed.take(PROBED_PORTS_MAX));
        ports.extend(own.exposes.filter(|_| ports.is_empty()));
    }
    let need = |port: &u16| match desired.served_ports.contains(port) {
        true => PortNeed::Required,
        false if desired.ports.contains(port) && own.health == Health::None => PortNeed::Awaited,
        false if public.contains(port) => PortNeed::Public,
        false => PortNeed::Observed,
    };
    ports.iter().map(|port| (*port, need(port))).collect()
}
