//! Reserves published ports, so that no other program can listen on a port whose packets our rules redirect. The
//! sockets are bound but do not listen: if the rules are missing for a moment, clients are refused instead of hanging.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use super::sockets::{BindAddress, ReuseMode, bind, bind_addresses, is_unsupported};
use super::{DNS_FALLBACK_PORT, NetworkError, listeners};
use muster_model::{Protocol, Published};

/// A socket that reserves an address.
#[derive(Debug)]
struct Reservation {
    _socket: OwnedFd,
    reuse: ReuseMode,
}

impl Reservation {
    /// Returns true if the reservation does not need another attempt.
    fn is_settled(&self) -> bool {
        self.reuse == ReuseMode::Exclusive
    }
}

/// The reserved IPv4 ports. [`super::relay`] listens on the IPv6 ports.
#[derive(Debug, Default)]
pub(super) struct PortReservations {
    held: BTreeMap<BindAddress, Reservation>,
}

impl PortReservations {
    /// Reserves the ports in `published` and releases all others. Returns the ports that other programs use; the rules
    /// must not redirect their packets.
    pub(super) fn ensure(
        &mut self,
        published: &BTreeSet<Published>,
    ) -> (BTreeSet<BindAddress>, Vec<NetworkError>) {
        let wanted = desired_ports(published);
        self.held.retain(|bind_address, held| wanted.contains(bind_address) && held.is_settled());
        let (mut taken, mut problems) = (BTreeSet::new(), Vec::new());
        for bind_address in wanted {
            if self.held.contains_key(&bind_address) {
                continue;
            }
            let (protocol, address) = bind_address;
            // Binding 0.0.0.0:53 would prevent our resolver and systemd-resolved from listening.
            let is_dns = listeners::is_wildcard_dns(address)
                || address == (Ipv4Addr::UNSPECIFIED, DNS_FALLBACK_PORT).into();
            if is_dns && !listeners::has_foreign_listener(protocol, address) {
                continue;
            }
            match reserve(bind_address) {
                // The other program has just exited.
                Ok(_) if is_dns => {}
                Ok(held) => {
                    self.held.insert(bind_address, held);
                }
                // A port with `host_ip` is only meant for the host that has the address.
                Err(cause) if cause.kind() == io::ErrorKind::AddrNotAvailable => {
                    tracing::trace!(%address, "not an address of this host");
                }
                Err(cause) if is_unsupported(&cause) => {
                    problems.push(NetworkError::NoSctp { address })
                }
                Err(_) => {
                    // `None` if the port is used by our own resolver or ingress, or was released just now.
                    let Some(occupant) = listeners::find_conflict(protocol, address) else {
                        continue;
                    };
                    let protocol = protocol.as_str();
                    problems.push(NetworkError::Taken { protocol, address, occupant });
                    taken.insert(bind_address);
                }
            }
        }
        (taken, problems)
    }
}

/// Returns true if another program uses the IPv4 port of `item`.
pub(super) fn is_taken(taken: &BTreeSet<BindAddress>, item: &Published) -> bool {
    let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, item.port));
    let mut places = bind_addresses(item.host_ip, item.protocol, item.port).into_iter();
    let is_v4 = |(_, at): &BindAddress| at.is_ipv4();
    places.any(|bind_address| {
        is_v4(&bind_address)
            && (taken.contains(&bind_address) || taken.contains(&(item.protocol, everywhere)))
    })
}

/// Returns the ports to reserve. Omits ports on a specific address if they are also reserved on all addresses.
fn desired_ports(published: &BTreeSet<Published>) -> BTreeSet<BindAddress> {
    let all =
        published.iter().flat_map(|item| bind_addresses(item.host_ip, item.protocol, item.port));
    let mut wanted: BTreeSet<BindAddress> = all.filter(|(_, at)| at.is_ipv4()).collect();
    let all = wanted.clone();
    wanted.retain(|(protocol, address)| {
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        *address == everywhere || !all.contains(&(*protocol, everywhere))
    });
    wanted
}

fn reserve(bind_address: BindAddress) -> io::Result<Reservation> {
    let bound = |reuse| Ok(Reservation { _socket: bind(bind_address, reuse)?, reuse });
    match bind_address.0 {
        Protocol::Tcp | Protocol::Sctp => {
            bound(ReuseMode::Exclusive).or_else(|_: io::Error| bound(ReuseMode::ReuseAddr))
        }
        Protocol::Udp => bound(ReuseMode::Exclusive),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::test_ports::free_port;
    use muster_model::Affinity;

    fn published(port: u16, protocol: Protocol) -> BTreeSet<Published> {
        let host_ip = Some(Ipv4Addr::LOCALHOST.into());
        let (endpoints, affinity) = (BTreeSet::new(), Affinity::None);
        BTreeSet::from([Published { host_ip, port, protocol, endpoints, affinity }])
    }

    #[tokio::test]
    async fn reserved_port_blocks_listeners_until_released() {
        let port = free_port();
        let mut occupant = PortReservations::default();
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            assert!(occupant.ensure(&published(port, protocol)).1.is_empty());
            let bound = match protocol {
                Protocol::Tcp => TcpListener::bind(("127.0.0.1", port)).map(|_| ()),
                Protocol::Udp => UdpSocket::bind(("127.0.0.1", port)).map(|_| ()),
                Protocol::Sctp => unreachable!("not every kernel has it"),
            };
            assert_eq!(bound.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        }
        assert!(occupant.ensure(&BTreeSet::new()).1.is_empty());
        TcpListener::bind(("127.0.0.1", port)).unwrap();
    }

    #[tokio::test]
    async fn reserved_port_refuses_connections_immediately() {
        let port = free_port();
        let mut occupant = PortReservations::default();
        assert!(occupant.ensure(&published(port, Protocol::Tcp)).1.is_empty());
        let error = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn port_in_use_is_reported() {
        let other = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
        let port = other.local_addr().unwrap().port();
        let items = published(port, Protocol::Tcp);
        let (taken, problems) = PortReservations::default().ensure(&items);
        let [NetworkError::Taken { occupant, .. }] = problems.as_slice() else {
            panic!("{problems:?}")
        };
        assert!(occupant.ends_with(&format!("(process {})", std::process::id())), "{occupant}");
        assert!(items.iter().all(|item| is_taken(&taken, item)));
    }

    #[tokio::test]
    async fn closed_connections_do_not_block_a_reservation() {
        let other = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
        let address = other.local_addr().unwrap();
        let mut client = std::net::TcpStream::connect(address).unwrap();
        // The side that closes first enters TIME_WAIT: here the server.
        drop(other.accept().unwrap());
        assert_eq!(std::io::Read::read(&mut client, &mut [0]).unwrap(), 0);
        drop((client, other));
        let mut occupant = PortReservations::default();
        for _ in 0..2 {
            let (taken, problems) = occupant.ensure(&published(address.port(), Protocol::Tcp));
            assert!(taken.is_empty() && problems.is_empty(), "{problems:?}");
        }
        assert!(occupant.held.values().all(|held| !held.is_settled()), "it is tried again");
    }

    #[test]
    fn wildcard_reservation_covers_specific_addresses() {
        let mut items = published(8080, Protocol::Tcp);
        let all = Published { host_ip: None, ..items.first().unwrap().clone() };
        items.insert(all);
        let everywhere = (Protocol::Tcp, "0.0.0.0:8080".parse().unwrap());
        assert_eq!(desired_ports(&items), BTreeSet::from([everywhere]));
    }
    #[test]
    fn ipv4_listener_does_not_block_an_ipv6_port() {
        let items = published(8080, Protocol::Tcp);
        let item = items.first().unwrap();
        let taken = BTreeSet::from([(Protocol::Tcp, "0.0.0.0:8080".parse().unwrap())]);
        assert!(is_taken(&taken, item));
        let v6 = Published { host_ip: Some("::1".parse().unwrap()), ..item.clone() };
        assert!(!is_taken(&taken, &v6));
    }
}
