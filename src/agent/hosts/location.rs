//! Tracks this host's addresses and reports them to the core. Passes the addresses of other hosts to the transport.
//! [`advertised`] handles `--advertise`, and [`port_mapping`] asks for a port mapping.

pub(crate) mod advertised;
mod port_mapping;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::cluster::{Cluster, Settings};
use crate::event_loop::core_handle::BUSY_PERIOD;
use muster_logic::core::{Core, Event};
use muster_logic::membership::location::{Addresses, anchor};
use muster_model::{
    Contact, HostFacts, HostId, Liveness, Location, NetworkIntent, Overlay, Record,
};
use muster_network::KernelEvents;
use muster_runtime::config::AgentConfig;
use muster_runtime::timers::next_tick;
use muster_swarm::{Path, Transport};

/// Interval between checks of this host's addresses.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The same in an idle cluster. Other hosts report the address that they see at this interval.
const IDLE_INTERVAL: Duration = Duration::from_secs(20);
/// Minimum time between two checks, so that changes of many paths are handled together.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(100);
/// Time after which a live host that cannot be reached is reported. Shorter outages are normal when agents restart.
const UNREACHABLE_GRACE_PERIOD: Duration = Duration::from_secs(6);
/// Arbitrary external addresses for finding the default route. No packet is sent.
const EXTERNAL_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns the local address for connections to `remote`, with the agent's port.
fn address_towards(listen: SocketAddr, remote: IpAddr) -> Option<SocketAddr> {
    if !listen.ip().is_unspecified() {
        return Some(listen);
    }
    let any: IpAddr = match remote {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    // Only queries the kernel's routing table.
    socket.connect((remote, 9)).ok()?;
    Some(SocketAddr::new(socket.local_addr().ok()?.ip(), listen.port()))
}

/// Returns the address that the default route uses, preferring IPv4.
pub(crate) fn default_address(listen: SocketAddr) -> Option<SocketAddr> {
    EXTERNAL_ADDRESSES.into_iter().find_map(|remote| address_towards(listen, remote))
}

/// Restores locations from the stored records, so that path discovery starts before the first connection. Returns
/// the facts of this host with its last address and location.
pub(crate) fn restore(
    transport: &Transport,
    settings: &Settings,
    records: &[Record],
    mut facts: HostFacts,
) -> HostFacts {
    let me = transport.identity().host().clone();
    let hosts =
        records.iter().filter_map(|record| Some((&record.owner, record.fact()?.as_host()?)));
    let mut hosts: BTreeMap<&HostId, &HostFacts> = hosts.collect();
    if let Some(last) = hosts.remove(&me) {
        facts.address = last.address;
        facts.location = Location { unreachable: BTreeSet::new(), ..last.location.clone() };
    }
    if settings.overlay == Overlay::Quic {
        let (key, addresses) = (transport.paths().key(), vec![facts.address]);
        facts.location.contact.get_or_insert(Contact { key, addresses, names: Vec::new() });
        let contact =
            |(id, host): (&HostId, &HostFacts)| Some((id.clone(), host.location.contact.clone()?));
        transport.paths().set_contacts(&hosts.into_iter().filter_map(contact).collect());
    }
    facts
}

/// Returns what is known about this host's addresses before they are checked.
pub(crate) fn unchecked(settings: &Settings, facts: &HostFacts) -> Addresses {
    Addresses {
        original: settings.advertise,
        advertised: if settings.advertised.is_empty() { Vec::new() } else { vec![facts.address] },
        local: BTreeSet::new(),
        default: None,
        seen: BTreeSet::new(),
        mapped: None,
    }
}

/// Starts the tasks. `facts` are those that the core started with.
pub(crate) fn start(
    cluster: &Arc<Cluster>,
    config: &AgentConfig,
    intents: watch::Receiver<Option<NetworkIntent>>,
    facts: &HostFacts,
) {
    let listen = cluster
        .transport
        .local_address()
        .map_or(config.listen, |bound| SocketAddr::new(config.listen.ip(), bound.port()));
    let supervisor = &cluster.supervisor;
    let (own, followed) = (Arc::clone(cluster), intents.clone());
    supervisor
        .keep_running("names", move || advertised::follow(Arc::clone(&own), followed.clone()));
    if config.port_mapping {
        let own = Arc::clone(cluster);
        supervisor
            .keep_running("port mapping", move || port_mapping::run(Arc::clone(&own), listen));
    }
    let locator = Locator {
        cluster: Arc::clone(cluster),
        listen,
        reported: (facts.address, facts.location.clone()),
        contacts: None,
        unreachable_since: BTreeMap::new(),
        local: None,
    };
    supervisor.spawn_essential("location", locator.run(intents));
}

struct Locator {
    cluster: Arc<Cluster>,
    listen: SocketAddr,
    /// What the core knows.
    reported: (SocketAddr, Location),
    /// What the transport knows.
    contacts: Option<BTreeMap<HostId, Contact>>,
    /// When each live host became unreachable.
    unreachable_since: BTreeMap<HostId, Instant>,
    /// This host's addresses. An idle host caches them until the kernel reports a change.
    local: Option<BTreeSet<IpAddr>>,
}

impl Locator {
    async fn run(mut self, mut intents: watch::Receiver<Option<NetworkIntent>>) {
        let mut paths = self.cluster.transport.paths().changes();
        let mut addresses = self.cluster.addresses.subscribe();
        let (mut next, mut kernel) = (Instant::now(), KernelEvents::addresses());
        let mut activity = self.cluster.core.changed_at.subscribe();
        loop {
            // All branches are cancel-safe.
            tokio::select! {
                Ok(()) = intents.changed() => {
                    let contacts = intents.borrow_and_update().as_ref().map(contacts);
                    self.set_contacts(contacts);
                }
                Ok(()) = paths.changed() => next = next.min(Instant::now() + DEBOUNCE_DELAY),
                Ok(()) = addresses.changed() => next = next.min(Instant::now() + DEBOUNCE_DELAY),
                () = kernel.changed() => {
                    self.local = None;
                    next = next.min(Instant::now() + CHECK_INTERVAL);
                }
                Ok(()) = activity.changed() => next = next.min(Instant::now() + CHECK_INTERVAL),
                () = tokio::time::sleep_until(next.into()) => {
                    self.check().await;
                    let is_idle = activity.borrow().elapsed() >= BUSY_PERIOD && self.unreachable_since.is_empty();
                    self.local.take_if(|_| !is_idle);
                    next = next_tick(if is_idle { IDLE_INTERVAL } else { CHECK_INTERVAL }).into();
                }
            }
        }
    }

    fn set_contacts(&mut self, contacts: Option<BTreeMap<HostId, Contact>>) {
        if let Some(new) = contacts.filter(|new| self.contacts.as_ref() != Some(new)) {
            self.cluster.transport.paths().set_contacts(self.contacts.insert(new));
        }
    }

    async fn check(&mut self) {
        let paths = self.cluster.transport.paths().all();
        let addresses = self.check_addresses(&paths).await;
        let (last, before) = self.reported.clone();
        // Until a member has responded, a host cannot tell a router's address from an outdated one.
        let has_joined = before.contact.is_some() && !self.cluster.settings.members.is_empty();
        let is_blind = addresses.seen.is_empty() && (has_joined || !paths.is_empty());
        let is_known = !is_blind || !addresses.advertised.is_empty();
        let main = if is_known { addresses.main() } else { last };
        let distances = paths.into_iter().map(|(host, path)| (host, path.distance)).collect();
        let anchor = anchor(&self.cluster.host, before.anchor.as_ref(), &distances);
        let contact = before.contact.as_ref().map(|contact| Contact {
            key: contact.key.clone(),
            addresses: addresses.all(),
            names: advertised::names(&self.cluster.settings.advertised),
        });
        if contact != before.contact {
            self.cluster.transport.paths().search_again();
        }
        if main != last {
            tracing::info!(from = %last, to = %main, "the address of this host has changed");
        }
        // A host without measurements must not claim a zone of its own.
        let anchor = anchor.filter(|_| !distances.is_empty());
        let location = Location { contact, anchor, unreachable: self.unreachable().await };
        if (main, &location) != (last, &before) {
            self.reported = (main, location.clone());
            self.cluster.core.event(Event::Located(main, Box::new(location))).await;
        }
    }

    async fn check_addresses(&mut self, paths: &BTreeMap<HostId, Path>) -> Addresses {
        let listen = self.listen;
        let local = match self.local.take() {
            Some(cached) => Ok(cached),
            None if listen.ip().is_unspecified() => {
                muster_network::local_addresses(self.cluster.settings.pool).await
            }
            None => Ok([listen.ip()].into()),
        };
        let local = local.inspect_err(|error| tracing::debug!(%error, "no addresses")).ok();
        self.local.clone_from(&local);
        let seen: BTreeSet<SocketAddr> = paths.values().filter_map(|path| path.seen).collect();
        let default = default_address(listen);
        self.cluster.addresses.send_if_modified(|known| {
            let before = known.clone();
            known.default = default;
            if let Some(local) = local {
                known.local = local.into_iter().map(|ip| (ip, listen.port()).into()).collect();
            }
            // Do not mistake a former local address for a router's.
            let lost: BTreeSet<&SocketAddr> = before.local.difference(&known.local).collect();
            // The last addresses remain the best guess while no member responds.
            let seen = if seen.is_empty() { &before.seen } else { &seen };
            known.seen = seen.iter().filter(|at| !lost.contains(at)).copied().collect();
            *known != before
        });
        self.cluster.addresses.borrow().clone()
    }

    /// Returns the live hosts that have been unreachable for some time.
    async fn unreachable(&mut self) -> BTreeSet<HostId> {
        let members = |core: &Core| {
            let all = core.membership().members().iter();
            let live = all.filter(|(_, member)| member.liveness != Liveness::Dead);
            live.map(|(id, _)| (id.clone(), core.membership().reaches(id))).collect::<Vec<_>>()
        };
        let members = self.cluster.core.query(members).await.unwrap_or_default();
        let tunnels = self.cluster.tunnels.iter().flat_map(|tunnels| tunnels.states());
        let closed: BTreeSet<HostId> =
            tunnels.filter(|peer| !peer.open).map(|peer| peer.host).collect();
        let silent = members.into_iter().filter(|(id, reaches)| !reaches || closed.contains(id));
        let since =
            |id: &HostId| self.unreachable_since.get(id).copied().unwrap_or_else(Instant::now);
        self.unreachable_since = silent.map(|(id, _)| (id.clone(), since(&id))).collect();
        let long = self
            .unreachable_since
            .iter()
            .filter(|(_, since)| since.elapsed() >= UNREACHABLE_GRACE_PERIOD);
        long.map(|(id, _)| id.clone()).collect()
    }
}

/// Returns the other hosts to which paths can be searched.
fn contacts(intent: &NetworkIntent) -> BTreeMap<HostId, Contact> {
    let hops = intent.routes.values();
    hops.filter_map(|hop| Some((hop.host.clone(), hop.contact.clone()?))).collect()
}
