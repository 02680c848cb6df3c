//! Published ports over IPv6. Containers only have IPv4 addresses, and the kernel does not translate between the
//! families. So the agent accepts each connection and opens another one to an endpoint, as Docker's own proxy does.
//!
//! The container therefore sees this host's address instead of the client's. Unlike IPv4 connections, relayed ones end
//! when the agent stops. Their number is limited ([`CONNECTIONS_MAX`]). Connections continue when their port is no
//! longer published or has new endpoints. Does not inspect the data.
//!
//! A port range has one socket, which gets its packets from a `tproxy` rule. Unlike a redirect, that leaves the port
//! unchanged, so the host's firewall still sees the published one.

mod targets;
mod tcp;
mod udp;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::{fs, io};

use nix::sys::socket::{setsockopt, sockopt};
use rustix::net::sockopt::set_ipv6_freebind;
use tokio::sync::{Semaphore, watch};

use self::targets::Targets;
use super::ranges::{self, RangeKey};
use super::sockets::{BindAddress, ReuseMode, bind_addresses, bind_with, is_unsupported};
use super::table::{Ruleset, Table};
use super::{NetworkError, listeners, nft};
use muster_model::{Protocol, Published, PublishedRange};
use muster_runtime::supervisor::Supervisor;

/// Maximum number of relayed connections and UDP clients on this host. Each uses two of the agent's 65536 file
/// descriptors, and 16 KiB of memory.
const CONNECTIONS_MAX: usize = 4096;
/// Maximum number per port, so that one port cannot block the others.
const CONNECTIONS_PER_PORT_MAX: usize = 2048;

/// The relayed ports.
#[derive(Debug)]
pub(super) struct Relays {
    supervisor: Supervisor,
    permits: Arc<Semaphore>,
    by_address: BTreeMap<BindAddress, Relay>,
    /// The relays of ranges, with the addresses of their sockets.
    by_range: BTreeMap<RangeKey, (SocketAddr, Relay)>,
    floating: Vec<Ipv6Addr>,
}

impl Default for Relays {
    fn default() -> Self {
        Self::new(Supervisor::default())
    }
}

/// A port on one address.
#[derive(Debug)]
enum Relay {
    Tcp(tcp::Port),
    Udp(udp::Port),
}

/// State shared by a port's tasks.
#[derive(Debug, Clone)]
struct PortContext {
    supervisor: Supervisor,
    global_permits: Arc<Semaphore>,
    port_permits: Arc<Semaphore>,
}

impl Relays {
    pub(super) fn new(supervisor: Supervisor) -> Self {
        Self {
            supervisor,
            permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            by_address: BTreeMap::new(),
            by_range: BTreeMap::new(),
            floating: Vec::new(),
        }
    }

    /// Relays the IPv6 ports in `published` and stops all others. Returns the ports that could not be opened.
    pub(super) fn ensure(&mut self, published: &BTreeSet<Published>) -> Vec<NetworkError> {
        let (wanted, explicit) =
            desired_ports(published, || [host_addresses(), self.floating.clone()].concat());
        self.by_address.retain(|bind_address, _| wanted.contains_key(bind_address));
        let mut problems = Vec::new();
        for (bind_address, targets) in wanted {
            let result = match self.by_address.get_mut(&bind_address) {
                Some(relay) => relay.set(targets),
                None => self.open(bind_address, targets),
            };
            let Err(cause) = result else { continue };
            let (protocol, address) = bind_address;
            if is_unsupported(&cause) {
                // On a host without IPv6, only report ports with an explicit IPv6 address.
                if explicit.contains(&bind_address) {
                    problems.push(NetworkError::NoIpv6 { address });
                }
            } else if cause.kind() == io::ErrorKind::AddrNotAvailable {
                tracing::trace!(%address, "not an address of this host");
            } else if let Some(occupant) = listeners::find_conflict(protocol, address) {
                problems.push(NetworkError::Taken {
                    protocol: protocol.as_str(),
                    address,
                    occupant,
                });
            }
        }
        problems
    }

    /// Sets the floating addresses. Their ports are open before they move here.
    pub(super) fn set_floating<'a>(&mut self, addresses: impl Iterator<Item = &'a IpAddr>) {
        self.floating = addresses
            .filter_map(|address| if let IpAddr::V6(ip) = address { Some(*ip) } else { None })
            .collect();
    }

    /// Relays the ranges that have endpoints, and stops all others. Returns the rules that they need.
    pub(super) fn ensure_ranges(
        &mut self,
        wanted: &BTreeSet<PublishedRange>,
    ) -> Result<Ruleset, NetworkError> {
        let failed = |cause| NetworkError::Kernel {
            action: "relay a port range over IPv6".to_owned(),
            cause,
        };
        let (mut known, mut rules) = (std::mem::take(&mut self.by_range), Vec::new());
        for range in wanted.iter().filter(|range| !range.first.endpoints.is_empty()) {
            let key = ranges::key(range);
            let Some(matcher) =
                ranges::rules::matcher(range, "ip6").filter(|_| !self.by_range.contains_key(&key))
            else {
                continue;
            };
            let (address, mut relay) = match known
                .remove(&key)
                .map_or_else(|| self.open_range(range.first.protocol), Ok)
            {
                // This host has no IPv6.
                Err(cause)
                    if is_unsupported(&cause)
                        || cause.kind() == io::ErrorKind::AddrNotAvailable =>
                {
                    continue;
                }
                opened => opened.map_err(failed)?,
            };
            relay.set(Targets::of_range(range)).map_err(failed)?;
            self.by_range.insert(key, (address, relay));
            rules.push(format!(
                "{matcher} ct direction original fib daddr type local tproxy to {address}"
            ));
        }
        let mut table = Table::new(nft::RELAY_TABLE);
        // After the translation for endpoints with IPv6.
        table.chain("port_ranges", Some("type filter hook prerouting priority -90"), &rules);
        Ok(table.finish())
    }

    fn open_range(&self, protocol: Protocol) -> io::Result<(SocketAddr, Relay)> {
        let socket = bind_with(
            (protocol, (Ipv6Addr::LOCALHOST, 0).into()),
            ReuseMode::ReuseAddr,
            |socket| {
                setsockopt(socket, sockopt::IpTransparent, &true)?;
                Ok(setsockopt(socket, sockopt::Ipv6OrigDstAddr, &(protocol == Protocol::Udp))?)
            },
        )?;
        let address = rustix::net::getsockname(&socket)?.try_into()?;
        Ok((address, self.start(protocol, socket, CONNECTIONS_MAX)?))
    }

    fn open(&mut self, bind_address: BindAddress, targets: Targets) -> io::Result<()> {
        let is_floating = self.floating.iter().any(|address| *address == bind_address.1.ip());
        // Otherwise, TCP connections in TIME_WAIT from an earlier use would prevent binding.
        let reuse = ReuseMode::ReuseAddr;
        let socket =
            bind_with(bind_address, reuse, |socket| Ok(set_ipv6_freebind(socket, is_floating)?))?;
        let mut relay = self.start(bind_address.0, socket, CONNECTIONS_PER_PORT_MAX)?;
        relay.set(targets)?;
        self.by_address.insert(bind_address, relay);
        Ok(())
    }

    fn start(
        &self,
        protocol: Protocol,
        socket: OwnedFd,
        connections_max: usize,
    ) -> io::Result<Relay> {
        let context = PortContext {
            supervisor: self.supervisor.clone(),
            global_permits: Arc::clone(&self.permits),
            port_permits: Arc::new(Semaphore::new(connections_max)),
        };
        Ok(match protocol {
            Protocol::Udp => Relay::Udp(udp::Port::new(socket, context)?),
            // SCTP is not relayed.
            Protocol::Tcp | Protocol::Sctp => Relay::Tcp(tcp::Port::new(socket, context)),
        })
    }
}

impl Relay {
    fn set(&mut self, targets: Targets) -> io::Result<()> {
        match self {
            Self::Tcp(port) => port.set(targets),
            Self::Udp(port) => {
                port.set(targets);
                Ok(())
            }
        }
    }
}

/// Completes when the sender of targets is closed. Cancel-safe.
async fn wait_closed(targets: &mut watch::Receiver<Targets>) {
    while targets.changed().await.is_ok() {}
}

/// Returns the ports to relay, and whether their address is from the Compose file. UDP replies must come from the
/// requested address, so each of our addresses has its own socket.
fn desired_ports(
    published: &BTreeSet<Published>,
    own: impl Fn() -> Vec<Ipv6Addr>,
) -> (BTreeMap<BindAddress, Targets>, BTreeSet<BindAddress>) {
    let mut wanted = BTreeMap::new();
    let mut explicit = BTreeSet::new();
    for item in published {
        for (protocol, at) in bind_addresses(item.host_ip, item.protocol, item.port) {
            let IpAddr::V6(address) = at.ip() else { continue };
            let all = protocol == Protocol::Udp && address.is_unspecified();
            let addresses = if all { own() } else { vec![address] };
            for address in addresses {
                let bind_address = (protocol, SocketAddr::from((address, at.port())));
                if item.host_ip.is_some() && !all {
                    explicit.insert(bind_address);
                }
                // Ports with an explicit address come after those for all addresses.
                wanted.entry(bind_address).or_insert_with(|| Targets::new(item));
            }
        }
    }
    // A port that listens on all addresses needs no additional socket for a single one.
    let everywhere = |(protocol, at): &BindAddress| {
        (*protocol, SocketAddr::from((Ipv6Addr::UNSPECIFIED, at.port())))
    };
    let all: BTreeSet<BindAddress> = wanted.keys().copied().collect();
    wanted.retain(|bind_address, _| {
        everywhere(bind_address) == *bind_address || !all.contains(&everywhere(bind_address))
    });
    (wanted, explicit)
}

/// Returns this host's IPv6 addresses. Omits link-local ones, which exist on every bridge and are ambiguous without a
/// device.
fn host_addresses() -> Vec<Ipv6Addr> {
    // Use the thread's network namespace, which may differ from the process's.
    let list = fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    list.lines()
        .filter_map(parse_address)
        .filter(|address| !address.is_unicast_link_local())
        .collect()
}

/// Parses the address in a line such as `fe80…0001 02 40 20 80 eth0`.
fn parse_address(line: &str) -> Option<Ipv6Addr> {
    let digits = line.split_whitespace().next().filter(|digits| digits.len() == 32)?;
    u128::from_str_radix(digits, 16).ok().map(Ipv6Addr::from)
}

#[cfg(test)]
mod tests;
