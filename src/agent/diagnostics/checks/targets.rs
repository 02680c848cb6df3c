//! Chooses the connections that `muster doctor` tries from this host. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use muster_logic::plan::targets::deployments_of;
use muster_logic::view::{ClusterView, HostView};
use muster_model::{Liveness, PortMode, Protocol, ReplicaStatus, WEB_PORTS};

/// Number of containers to try. One may have a firewall of its own, as VPN clients do.
const ATTEMPTS: usize = 3;
/// Maximum number of published ports to try for each service, which may publish a range.
const PORTS_MAX: usize = 4;
/// Port for containers that expose none. A refusal also shows that packets arrive.
const DISCARD_PORT: u16 = 9;

/// A container on this host.
#[derive(Debug, Clone)]
pub(super) struct Source {
    /// Full id.
    pub(super) container: String,
    pub(super) replica: String,
    pub(super) address: Ipv4Addr,
}

/// The host whose ports this one tests.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) name: String,
    /// Address of its agent.
    pub(super) address: SocketAddr,
    pub(super) published: BTreeSet<u16>,
    /// Ingress ports; empty if it serves no sites.
    pub(super) ingress: BTreeSet<u16>,
}

#[derive(Debug, Default)]
pub(super) struct Targets {
    /// Containers to send the DNS query from.
    pub(super) sources: Vec<Source>,
    /// Connections to replicas on the same network, by the name of their host.
    pub(super) replicas: BTreeMap<String, Vec<(Source, SocketAddr)>>,
    pub(super) peer: Option<Peer>,
    /// Name and error of a local replica in backoff.
    pub(super) failing: Option<(String, String)>,
}

impl Targets {
    pub(super) fn of(view: &ClusterView<'_>, has_ingress: bool) -> Self {
        let mut retrying = view.statuses_of(view.me).filter(|status| status.again.is_some());
        let failing = retrying.find_map(|own| Some((own.replica.to_string(), own.reason.clone()?)));
        let mut targets = Self { peer: peer(view, has_ingress), failing, ..Self::default() };
        for own in view.statuses_of(view.me).filter(|status| status.ready) {
            let (Some(id), Some((network, address))) =
                (&own.past.id, own.addresses.first_key_value())
            else {
                continue;
            };
            let source = Source {
                container: id.clone(),
                replica: own.replica.to_string(),
                address: *address,
            };
            let destination = |other: &ReplicaStatus| {
                let address = other.addresses.get(network)?;
                (other.ready && other.replica.app == own.replica.app).then(|| {
                    SocketAddr::from((*address, other.past.exposes.unwrap_or(DISCARD_PORT)))
                })
            };
            for (id, host) in view.hosts.iter().filter(|(id, _)| **id != view.me) {
                for to in view.statuses_of(id).filter_map(destination).take(ATTEMPTS - 1) {
                    let attempts = targets.replicas.entry(host.facts.name.clone()).or_default();
                    attempts.extend((attempts.len() < ATTEMPTS).then(|| (source.clone(), to)));
                }
            }
            targets.sources.push(source);
        }
        targets.sources.truncate(ATTEMPTS);
        targets
    }
}

/// Returns the next live host in this zone, in ring order, so each is probed once. Other zones may be behind NAT.
fn peer(view: &ClusterView<'_>, has_ingress: bool) -> Option<Peer> {
    let zone = view.hosts.get(view.me)?.zone;
    let near = view.hosts.iter().filter(|(id, host)| {
        **id != view.me
            && host.liveness == Liveness::Alive
            && host.zone == zone
            && !is_behind_nat(host)
    });
    let facts = near.min_by_key(|(id, _)| (**id < view.me, **id))?.1.facts;
    let mut published = BTreeSet::new();
    for plan in view.plans.values() {
        for (service, deployment) in deployments_of(view.state, plan) {
            let ports = deployment.ports.iter().filter(|port| {
                (port.protocol, port.mode, port.host_ip) == (Protocol::Tcp, PortMode::Ingress, None)
            });
            let mut statuses = plan.copies_of(service).filter_map(|copy| view.status(copy));
            if statuses.any(|status| status.ready) {
                published.extend(ports.map(|port| port.published).take(PORTS_MAX));
            }
        }
    }
    let serves = has_ingress && facts.ingress && facts.ingress_problems.is_empty();
    let ingress = WEB_PORTS.into_iter().filter(|_| serves).collect();
    Some(Peer { name: facts.name.clone(), address: facts.address, published, ingress })
}

fn is_behind_nat(host: &HostView<'_>) -> bool {
    match (host.facts.address.ip(), &host.facts.own_addresses) {
        (IpAddr::V4(address), Some(own)) => !own.contains(&address),
        (IpAddr::V6(_), _) | (_, None) => false,
    }
}
