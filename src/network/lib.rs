//! Network setup of a host: addresses, routes, nftables, and published ports. Applies a [`NetworkIntent`] and reports
//! the result. Makes no decisions and knows nothing about apps.
//!
//! Reading order: [`reconcile`] is the main loop. [`ruleset`] generates rules from an intent (pure, with
//! [`ruleset::load_balancing`] for load balancing, [`ruleset::multihomed`] for containers on several networks and
//! [`ruleset::source_filter`] for packets from the wrong place), and [`nft`] applies them. [`client_ip`] preserves the
//! address of clients outside the cluster. [`firewall::iptables`] and [`firewall::firewalld`] handle other firewalls.
//! [`device`], [`routes`] and [`sysctl`] set up the kernel. [`published`] reserves published ports, and [`listeners`]
//! finds out which program uses one (both use [`sockets`]). [`ipv6`] sets up IPv6 for containers, and [`relay`] handles
//! the other IPv6 connections. [`conntrack`] deletes entries for removed endpoints, and [`connect_retry`] lets clients
//! retry another endpoint. [`counters`] counts connections. [`mod@probe`] tests whether packets reach another host.
//! [`netlink`] and [`subprocess`] are the interfaces to the kernel. [`local`] reads this host's addresses, and
//! [`port_mapping`] talks to its router. [`floating`] holds floating addresses, and [`ranges`] handles port ranges.
//!
//! Except for [`relay`] and [`floating`], everything keeps working while the agent is stopped: rules and routes stay,
//! so a restart does not interrupt connections. Only [`remove_all`] deletes them.

mod client_ip;
mod connect_retry;
mod conntrack;
mod counters;
mod deprecated;
mod device;
mod error;
mod events;
mod firewall;
pub mod floating;
mod ipv6;
pub mod lan;
mod listeners;
mod local;
mod netlink;
mod nft;
pub mod overlay;
mod port_mapping;
mod probe;
mod published;
mod ranges;
mod reconcile;
mod relay;
mod routes;
mod ruleset;
mod sockets;
mod subprocess;
mod sysctl;
mod table;
#[cfg(test)]
mod test_ports;

use self::firewall::{firewalld, iptables};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use ipnet::Ipv4Net;
use tokio::sync::watch;

use muster_model::{NetworkIntent, Overlay, Protocol, PublishedPort};
use muster_runtime::supervisor::Supervisor;

pub use self::counters::{ConnectionCount, connection_counts};
pub use self::error::NetworkError;
pub use self::events::KernelEvents;
pub use self::firewall::iptables::has_docker_chains;
pub use self::ipv6::has_ipv6;
pub use self::local::{default_router, local_addresses};
pub use self::port_mapping::PortMapping;
pub use self::probe::{PathMeasurement, probe};
pub use self::ruleset::dns_redirect::DNS_FALLBACK_PORT;
pub use crate::deprecated::*;

/// The device that carries this host's pool address.
pub const DEVICE: &str = "muster0";
/// The command line of the ingress. It never counts as the occupant of a port, since it gives way to published ones.
pub const INGRESS_COMMAND: [&str; 2] = ["muster", "ingress-proxy"];
/// Prefix of the names of muster's Docker bridges (see [`muster_model::addresses::bridge_name`]).
const BRIDGE_PREFIX: &str = "mst";

/// Returns true for the name of a device for containers or virtual machines.
fn is_internal(device: &str) -> bool {
    let prefixes = [BRIDGE_PREFIX, "muster", "virbr", "veth"];
    prefixes.iter().any(|prefix| device.starts_with(prefix)) || is_docker_bridge(device)
}

/// Returns true for the name of a bridge for containers that muster does not manage.
fn is_docker_bridge(device: &str) -> bool {
    // Docker's bridge names end in the network id; hand-made ones such as `br-lan` do not.
    let is_id = |id: &str| id.len() == 12 && id.chars().all(|c| c.is_ascii_hexdigit());
    device.starts_with("docker") || device.strip_prefix("br-").is_some_and(is_id)
}

/// The configuration that is currently applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The intent that the rules implement.
    pub intent: NetworkIntent,
    /// See [`HostFacts::own_addresses`](muster_model::HostFacts::own_addresses).
    pub own_addresses: Option<BTreeSet<Ipv4Addr>>,
    /// Whether DNS queries are redirected to [`DNS_FALLBACK_PORT`].
    pub yields_dns_port: bool,
}

/// Keeps the kernel configured according to the latest intent, and repairs changes by other programs within two
/// seconds. Does nothing while the intent is `None`. `tunnels` is the UDP source port of the tunnels to other hosts, or
/// `None` if routes are used instead. Published ports in `lent` are left to other programs. Returns the applied
/// configuration, which is `None` at first.
pub fn start(
    intent: watch::Receiver<Option<NetworkIntent>>,
    lent: watch::Receiver<BTreeSet<(u16, Protocol)>>,
    tunnels: Option<u16>,
    supervisor: &Supervisor,
) -> watch::Receiver<Option<Applied>> {
    let (applied, applied_rx) = watch::channel(None);
    let run = reconcile::run(intent, lent, applied, tunnels, supervisor.clone());
    supervisor.spawn_essential("network", run);
    supervisor.keep_running("bridges", reconcile::watch_bridges);
    applied_rx
}

/// Checks whether this host can join a cluster with that pool. Changes nothing.
///
/// # Errors
/// [`NetworkError::NotRoot`], [`NetworkError::Missing`], [`NetworkError::NoTun`] or [`NetworkError::Overlap`], each
/// with a solution in [`NetworkError::hint`]; [`NetworkError::Kernel`] if the routes cannot be read.
pub fn preflight(pool: Ipv4Net, overlay: Overlay) -> Result<(), NetworkError> {
    preflight_host()?;
    if overlay == Overlay::Quic {
        crate::overlay::preflight().map_err(|cause| NetworkError::NoTun { cause })?;
    }
    match routes::overlap(pool)? {
        Some((route, device)) => Err(NetworkError::Overlap { pool, route, device }),
        None => Ok(()),
    }
}

/// Checks the requirements that do not depend on the cluster.
///
/// # Errors
/// [`NetworkError::NotRoot`] or [`NetworkError::Missing`].
pub fn preflight_host() -> Result<(), NetworkError> {
    if !rustix::process::geteuid().is_root() {
        return Err(NetworkError::NotRoot);
    }
    if !subprocess::is_installed(nft::PROGRAM) {
        return Err(NetworkError::Missing { program: nft::PROGRAM });
    }
    Ok(())
}

/// Returns true if `nft` is installed.
pub fn has_nft() -> bool {
    subprocess::is_installed(nft::PROGRAM)
}

/// Returns true if the kernel supports SCTP. Loads the kernel module if there is one.
pub fn has_sctp() -> bool {
    use rustix::net::{AddressFamily, SocketType, ipproto, socket};
    socket(AddressFamily::INET, SocketType::STREAM, Some(ipproto::SCTP)).is_ok()
}

/// Returns the `ports` on which other programs listen. Ignores sockets of this agent and of the ingress.
pub fn conflicting_ports(ports: &BTreeSet<PublishedPort>) -> BTreeSet<(u16, Protocol)> {
    let listening = listeners::listening_ports();
    let taken = ports.iter().filter(|port| listening.contains(&port.published)).filter(|port| {
        let places = sockets::bind_addresses(port.host_ip, port.protocol, port.published);
        places.into_iter().any(|(protocol, at)| listeners::has_foreign_listener(protocol, at))
    });
    taken.map(|port| (port.published, port.protocol)).collect()
}

/// Returns the `ports` that are unavailable here, each with a description of the program that uses it. Only for new
/// ports, as ports reserved by this agent also count as taken.
pub fn ports_taken(ports: &[PublishedPort]) -> Vec<(PublishedPort, String)> {
    let occupant = |port: &PublishedPort| {
        let places =
            sockets::bind_addresses(port.host_ip, port.protocol, port.published).into_iter();
        let mut occupants =
            places.filter_map(|(protocol, at)| listeners::find_conflict(protocol, at));
        Some((port.clone(), occupants.next()?))
    };
    ports.iter().filter_map(occupant).collect()
}

/// Only notifies watchers if the value has changed.
fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let has_changed = *current != value;
        *current = value;
        has_changed
    });
}

/// Returns the `addresses` that this host has.
pub fn addresses_held(addresses: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
    let is_held = |address: &IpAddr| {
        // Binding also works for broadcast addresses, but connecting does not. Neither sends a packet.
        let socket = UdpSocket::bind((*address, 0));
        !address.is_multicast()
            && socket.and_then(|socket| socket.connect(socket.local_addr()?)).is_ok()
    };
    addresses.iter().copied().filter(is_held).collect()
}

/// Returns true if a container is attached to one of muster's bridges.
///
/// # Errors
/// If the devices cannot be listed.
pub fn has_containers() -> io::Result<bool> {
    for device in std::fs::read_dir("/sys/class/net")? {
        let device = device?;
        let is_ours = device.file_name().to_string_lossy().starts_with(BRIDGE_PREFIX);
        if is_ours && std::fs::read_dir(device.path().join("brif"))?.next().is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes all rules, routes and devices of muster. For a host that leaves the cluster; stop the tasks of [`start`]
/// first, as they would restore everything. Safe to call if nothing exists.
///
/// # Errors
/// The first failure. The remaining steps are tried anyway.
pub async fn remove_all() -> Result<(), NetworkError> {
    let floating = floating::remove_all().await;
    let chains = iptables::remove(iptables::Family::Ipv4).await;
    let zone = firewalld::remove().await;
    let ipv6 = ipv6::remove().await;
    let table = nft::remove(nft::TABLE).await;
    // The kernel may lack IPv6.
    _ = nft::remove(nft::RELAY_TABLE).await;
    _ = nft::remove(nft::EGRESS_TABLE).await;
    let counters = nft::remove(nft::COUNTERS_TABLE).await;
    let clients = client_ip::remove().await;
    let links = device::remove().await;
    chains.and(zone).and(ipv6).and(table).and(counters).and(clients).and(links).and(floating)
}
