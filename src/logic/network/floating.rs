//! Floating addresses: which ones are valid, and which hosts may hold them. [`election`] chooses the holder.

pub mod election;

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::state::State;
use crate::view::ClusterView;
use muster_model::{
    Availability, FloatingAddress, FloatingLink, FloatingPriority, FloatingRole, FloatingStatus,
    HostId, Liveness, StoredKind, ipv6_range,
};

/// Maximum number of floating addresses. Every host reports on each of them.
pub const ADDRESSES_MAX: usize = 16;

/// Returns the floating addresses of the cluster.
pub fn addresses(state: &State) -> BTreeSet<IpAddr> {
    let stored = state.stored().filter(|(name, _)| name.kind == StoredKind::Address);
    stored.filter_map(|(name, _)| name.name.parse().ok()).collect()
}

/// Why an address cannot be added.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAddress {
    /// Loopback, multicast, link-local and similar addresses.
    #[error("it is not a routable unicast address")]
    Special,
    /// Containers or services may get the address.
    #[error("it is in the cluster's pool")]
    InPool,
    /// The address belongs to a host, which may be down.
    #[error("it is an address of host `{0}`")]
    OfHost(String),
    /// The list of hosts has an unknown name.
    #[error("the cluster has no host `{0}`")]
    UnknownHost(String),
    /// See [`ADDRESSES_MAX`].
    #[error("a cluster can have at most {ADDRESSES_MAX} floating addresses")]
    TooMany,
}

impl InvalidAddress {
    /// Returns a hint for users.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Special | Self::InPool | Self::OfHost(_) => ADDRESS_HINT,
            Self::UnknownHost(_) => "list the hosts with `muster host ls`",
            Self::TooMany => "remove one with `muster network address rm`",
        }
    }
}

/// The hint for an address that cannot be used.
pub const ADDRESS_HINT: &str =
    "choose an unused address in the hosts' subnet, outside the DHCP range";

/// Checks an address against the cluster's state.
///
/// # Errors
///
/// If it cannot be added.
pub fn validate(view: &ClusterView<'_>, wanted: &FloatingAddress) -> Result<(), InvalidAddress> {
    let address = wanted.address;
    let (is_special, is_in_pool) = match address {
        IpAddr::V4(ip) => {
            (ip.is_link_local() || matches!(ip.octets()[0], 0 | 240..), view.pool.contains(&ip))
        }
        IpAddr::V6(ip) => (
            ip.is_unicast_link_local() || ip.segments()[0] == 0,
            ipv6_range(view.pool).contains(&ip),
        ),
    };
    if is_special || address.is_loopback() || address.is_multicast() {
        return Err(InvalidAddress::Special);
    }
    if is_in_pool {
        return Err(InvalidAddress::InPool);
    }
    let hosts = || view.hosts.values().map(|host| host.facts);
    for facts in hosts() {
        let contacts = facts.location.contact.iter().flat_map(|contact| &contact.addresses);
        let own = facts.own_addresses.iter().flatten().map(|ip| IpAddr::from(*ip));
        if contacts.chain([&facts.address]).map(|at| at.ip()).chain(own).any(|ip| ip == address) {
            return Err(InvalidAddress::OfHost(facts.name.clone()));
        }
    }
    if let Some(name) = wanted.hosts.iter().find(|name| hosts().all(|host| host.name != **name)) {
        return Err(InvalidAddress::UnknownHost(name.clone()));
    }
    let known = addresses(view.state);
    if known.len() >= ADDRESSES_MAX && !known.contains(&address) {
        return Err(InvalidAddress::TooMany);
    }
    Ok(())
}

/// Returns true if the settings let a host hold the address.
pub fn is_allowed(settings: &FloatingAddress, host: &str) -> bool {
    settings.hosts.is_empty() || settings.hosts.contains(host)
}

/// Returns why a host with this link cannot hold the address.
pub fn link_problem(settings: &FloatingAddress, link: &FloatingLink) -> Option<String> {
    match link {
        FloatingLink::Reserved(reason) => Some(reason.clone()),
        FloatingLink::OffLink if settings.command.is_none() => {
            Some("no connected interface is in its subnet".to_owned())
        }
        FloatingLink::OnLink(_) | FloatingLink::OffLink => None,
    }
}

/// Returns true if a host holds the address according to these settings.
pub fn is_held(view: &ClusterView<'_>, settings: &FloatingAddress) -> bool {
    let live = view.hosts.values().filter(|host| host.liveness == Liveness::Alive);
    let allowed = live.filter(|host| is_allowed(settings, &host.facts.name));
    allowed.filter_map(|host| host.facts.floating.get(&settings.address)).any(|status| {
        status.role == FloatingRole::Holding
            && (settings.command.is_none() || status.command == settings.command)
    })
}

/// Another host that knows an address.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The peer's id.
    pub host: HostId,
    /// The peer's last report.
    pub status: FloatingStatus,
    /// Whether that report still applies.
    pub is_live: bool,
    /// Whether the peer has been silent for longer than an agent's restart takes.
    pub is_gone: bool,
}

impl Peer {
    fn is(&self, role: FloatingRole) -> bool {
        self.is_live && self.status.role == role
    }

    /// Orders holders: the highest wins.
    fn claim(&self) -> (u64, &HostId) {
        (self.status.term, &self.host)
    }
}

/// The part of the cluster's state that concerns one address.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// The address and its settings.
    pub settings: FloatingAddress,
    /// Id of this host.
    pub me: HostId,
    /// The priority of this host, if its interfaces allow it to hold the address.
    pub priority: FloatingPriority,
    /// The other hosts.
    pub peers: Vec<Peer>,
}

impl Snapshot {
    /// Reads the state. `is_serving` is false while the agent starts or stops.
    pub fn new(view: &ClusterView<'_>, settings: FloatingAddress, is_serving: bool) -> Self {
        let others = view.hosts.iter().filter(|(id, _)| **id != view.me);
        let peers = others.filter_map(|(id, host)| {
            let is_live = match host.liveness {
                Liveness::Alive => true,
                // Probes correct a false suspicion, but a program would take the address away.
                Liveness::Suspect => settings.command.is_some(),
                Liveness::Dead => false,
            };
            let status = host.facts.floating.get(&settings.address)?.clone();
            Some(Peer { host: (*id).clone(), status, is_live, is_gone: view.is_gone(id) })
        });
        let priority = match view.hosts.get(view.me) {
            _ if view.state.is_removed(view.me) => FloatingPriority::Ineligible,
            Some(me)
                if is_serving
                    && !me.facts.boot.shutting_down
                    && is_allowed(&settings, &me.facts.name) =>
            {
                match me.availability() == Availability::Active
                    && me.facts.ingress_problems.is_empty()
                {
                    true => FloatingPriority::Normal,
                    false => FloatingPriority::LastResort,
                }
            }
            Some(_) | None => FloatingPriority::Yielding,
        };
        Self { peers: peers.collect(), settings, me: view.me.clone(), priority }
    }

    /// Returns true if another host could take the address now.
    pub fn has_successor(&self) -> bool {
        self.peers.iter().any(|peer| peer.is_live && peer.status.priority.is_candidate())
    }
}

#[cfg(test)]
mod tests;
