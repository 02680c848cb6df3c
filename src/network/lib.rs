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
//! [`port_mapping`] talks to its router.
//!
//! Except for [`relay`], everything keeps working while the agent is stopped: rules and routes stay, so a restart does
//! not interrupt connections. Only [`remove_all`] deletes them.

mod client_ip;
mod connect_retry;
mod conntrack;
mod counters;
mod deprecated;
mod device;
mod firewall;
mod ipv6;
mod listeners;
mod local;
mod netlink;
mod nft;
pub mod overlay;
mod port_mapping;
mod probe;
mod published;
mod reconcile;
mod relay;
mod routes;
mod ruleset;
mod sockets;
mod subprocess;
mod sysctl;
mod table;

use self::firewall::{firewalld, iptables};
use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use ipnet::Ipv4Net;
use tokio::sync::watch;

use muster_model::{NetworkIntent, Overlay, Protocol, PublishedPort};
use muster_runtime::supervisor::Supervisor;

pub use self::counters::{ConnectionCount, connection_counts};
pub use self::firewall::iptables::has_docker_chains;
pub use self::ipv6::has_ipv6;
pub use self::local::{default_router, local_addresses};
pub use self::port_mapping::PortMapping;
pub use self::probe::{PathMeasurement, probe};
pub use crate::deprecated::*;

/// The device that carries this host's pool address.
pub const DEVICE: &str = "muster0";
/// The command line of the ingress. It never counts as the holder of a port, since it gives way to published ones.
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

/// Returns those of `ports` on which other programs listen. Ignores sockets of this agent and of the ingress.
pub fn conflicting_ports(ports: &BTreeSet<PublishedPort>) -> BTreeSet<(u16, Protocol)> {
    let taken = ports.iter().filter(|port| {
        let places = sockets::bind_addresses(port.host_ip, port.protocol, port.published);
        places.into_iter().any(|(protocol, at)| listeners::has_foreign_listener(protocol, at))
    });
    taken.map(|port| (port.published, port.protocol)).collect()
}

/// Returns those of `ports` that are unavailable here, each with a description of the program that uses it. Only for
/// new ports, as those reserved by this agent also count as taken.
pub fn ports_taken(ports: &[PublishedPort]) -> Vec<(PublishedPort, String)> {
    let holder = |port: &PublishedPort| {
        let places =
            sockets::bind_addresses(port.host_ip, port.protocol, port.published).into_iter();
        let mut holders =
            places.filter_map(|(protocol, at)| listeners::find_conflict(protocol, at));
        Some((port.clone(), holders.next()?))
    };
    ports.iter().filter_map(holder).collect()
}

/// Only notifies watchers if the value has changed.
fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let has_changed = *current != value;
        *current = value;
        has_changed
    });
}

/// Returns those of `addresses` that this host has.
pub fn addresses_held(addresses: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
    let is_held = |address: &IpAddr| UdpSocket::bind((*address, 0)).is_ok();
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
    let chains = iptables::remove(iptables::Family::Ipv4).await;
    let zone = firewalld::remove().await;
    let ipv6 = ipv6::remove().await;
    let table = nft::remove(nft::TABLE).await;
    let counters = nft::remove(nft::COUNTERS_TABLE).await;
    let clients = client_ip::remove().await;
    let links = device::remove().await;
    chains.and(zone).and(ipv6).and(table).and(counters).and(clients).and(links)
}

/// A problem with the network of this host.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// Found by [`preflight`]; nothing was changed.
    #[error("setting up the network of a host requires root")]
    NotRoot,
    /// A required program is missing; nothing was changed.
    #[error("the program `{program}` is not installed")]
    Missing {
        /// Its name.
        program: &'static str,
    },
    /// Found by [`preflight`]; nothing was changed.
    #[error("the pool `{pool}` overlaps this machine's route to `{route}`{device}", device = device_suffix(device))]
    Overlap {
        /// The cluster's pool.
        pool: Ipv4Net,
        /// The conflicting network.
        route: Ipv4Net,
        /// Its device.
        device: Option<String>,
    },
    /// Found by [`preflight`]; nothing was changed.
    #[error("this machine has no TUN device for the `quic` overlay")]
    NoTun {
        /// The kernel's error.
        #[source]
        cause: io::Error,
    },
    /// Routes to other hosts are added once it exists. Until then, no packet is sent unencrypted.
    #[error(
        "the device `{}` does not exist yet: containers on other hosts are unreachable",
        crate::overlay::DEVICE
    )]
    NoDevice,
    /// IPv4 keeps working.
    #[error("containers cannot use IPv6 between hosts: a tunnel's MTU is below 1280 bytes")]
    TooNarrow,
    /// A program failed. Its changes were not applied.
    #[error("`{program}` failed: {detail}")]
    Program {
        /// Its name.
        program: &'static str,
        /// Its error message.
        detail: String,
    },
    /// A kernel operation failed. Earlier steps of the same round remain applied.
    #[error("failed to {action}")]
    Kernel {
        /// The operation.
        action: String,
        /// The kernel's error.
        #[source]
        cause: io::Error,
    },
    /// The other host's subnet is unreachable from here until this is fixed.
    #[error("cannot reach containers on the host at `{host}`: {reason}")]
    NextHop {
        /// The host's address.
        host: IpAddr,
        /// Why it cannot be a next hop.
        reason: String,
    },
    /// The setting was not changed.
    #[error("failed to set `{setting}` to `{value}`")]
    Setting {
        /// The name as printed by `sysctl`.
        setting: String,
        /// The required value.
        value: &'static str,
        /// The kernel's error.
        #[source]
        cause: io::Error,
    },
    /// muster does not use the port here, so the other program keeps working.
    #[error("cannot publish {protocol} port {address} on this host: it is in use by {holder}")]
    Taken {
        /// `tcp`, `udp` or `sctp`.
        protocol: &'static str,
        /// Address and port.
        address: SocketAddr,
        /// Describes the program that uses it.
        holder: String,
    },
    /// The port is not published here.
    #[error("cannot publish port {address} on this host: the kernel has no IPv6 support")]
    NoIpv6 {
        /// Address and port.
        address: SocketAddr,
    },
    /// The port is not published here.
    #[error("cannot publish port {address}/sctp on this host: the kernel has no SCTP support")]
    NoSctp {
        /// Address and port.
        address: SocketAddr,
    },
    /// Nothing would keep containers closed if another program deleted muster's table.
    #[error("`iptables` is missing; muster needs it even with Docker's nftables backend")]
    DockerNftables,
}

impl NetworkError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::NotRoot => Some("run the agent as root"),
            Self::Missing { .. } => {
                Some("install your distribution's `nftables` (and `iproute2`) package")
            }
            Self::Overlap { .. } => Some(
                "choose another pool for the cluster with `muster init --pool`, or remove that \
                 route",
            ),
            Self::NoTun { .. } => Some(
                "load the kernel module `tun` (for a container: pass /dev/net/tun to it); if all \
                 hosts are on one trusted layer-2 network, you can also create the cluster with \
                 `muster init --overlay direct`",
            ),
            Self::NextHop { .. } => Some(
                "connect all hosts to one layer-2 network with IPv4 addresses, as the `direct` \
                 overlay requires",
            ),
            Self::Setting { .. } => {
                Some("allow the agent to write to /proc/sys, or set the value in /etc/sysctl.d")
            }
            Self::Taken { .. } => Some("stop that program, or publish another port"),
            Self::DockerNftables => Some("install it, for example with `apt-get install iptables`"),
            Self::NoIpv6 { .. } => Some(
                "remove `ipv6.disable` from the kernel command line, or publish the port on an \
                 IPv4 address",
            ),
            Self::NoSctp { .. } => {
                Some("load the kernel module `sctp` (`modprobe sctp`) and restart the agent")
            }
            Self::NoDevice => Some(
                "the agent keeps trying to create it; if that fails, load the kernel module `tun` \
                 (for a container: pass /dev/net/tun to it)",
            ),
            Self::TooNarrow => {
                Some("find the path with `muster doctor --network`, and raise its MTU")
            }
            Self::Program { .. } | Self::Kernel { .. } => None,
        }
    }

    /// Returns the error with its causes and the hint on one line.
    fn describe(&self) -> String {
        let mut message = self.to_string();
        let mut cause = self.source();
        while let Some(error) = cause {
            message.push_str(&format!(": {error}"));
            cause = error.source();
        }
        if let Some(hint) = self.hint() {
            message.push_str(&format!(" (hint: {hint})"));
        }
        message
    }
}

fn device_suffix(device: &Option<String>) -> String {
    device.as_ref().map(|device| format!(" on `{device}`")).unwrap_or_default()
}
