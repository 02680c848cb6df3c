//! Sockets bound to one address of one family, for reserving ports and checking whether they are free. They never
//! transfer data.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, sockopt};

use muster_model::Protocol;

/// A port on an address.
pub(super) type BindAddress = (Protocol, SocketAddr);

/// Whether a socket allows others to bind the same address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReuseMode {
    /// No other socket may bind.
    Exclusive,
    /// Sockets with the same option may bind while neither listens (`SO_REUSEADDR`). Needed after another program has
    /// used the port, because its last connections would otherwise prevent binding for a minute.
    ReuseAddr,
}

/// Returns the addresses on which a published port listens: all addresses of both families if it has none. IPv6 is
/// relayed, except for SCTP.
pub(super) fn bind_addresses(
    host_ip: Option<IpAddr>,
    protocol: Protocol,
    port: u16,
) -> Vec<BindAddress> {
    let everywhere: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let addresses = host_ip.map_or(everywhere.to_vec(), |address| vec![address.to_canonical()]);
    let addresses = addresses.into_iter();
    let carried = addresses.filter(|at| at.is_ipv4() || protocol != Protocol::Sctp);
    carried.map(|address| (protocol, SocketAddr::new(address, port))).collect()
}

/// Returns a socket that is bound to the address but does not listen. An IPv6 socket leaves IPv4 to others.
pub(super) fn bind(address: BindAddress, reuse: ReuseMode) -> io::Result<OwnedFd> {
    bind_with(address, reuse, |_| Ok(()))
}

/// Like [`bind`], but lets `prepare` set options first.
pub(super) fn bind_with(
    (protocol, address): BindAddress,
    reuse: ReuseMode,
    prepare: impl FnOnce(&OwnedFd) -> io::Result<()>,
) -> io::Result<OwnedFd> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let (kind, transport) = match protocol {
        Protocol::Tcp => (SocketType::STREAM, ipproto::TCP),
        Protocol::Udp => (SocketType::DGRAM, ipproto::UDP),
        Protocol::Sctp => (SocketType::STREAM, ipproto::SCTP),
    };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(family, kind, flags, Some(transport))?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    // For UDP, the option would allow two programs to use the port at the same time.
    if protocol != Protocol::Udp {
        sockopt::set_socket_reuseaddr(&socket, reuse == ReuseMode::ReuseAddr)?;
    }
    prepare(&socket)?;
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

/// Returns true if another program could listen there now.
pub(super) fn is_free(bind_address: BindAddress) -> io::Result<()> {
    let socket = bind(bind_address, ReuseMode::ReuseAddr)?;
    match bind_address.0 {
        Protocol::Tcp | Protocol::Sctp => Ok(rustix::net::listen(&socket, 1)?),
        Protocol::Udp => Ok(()),
    }
}

/// Returns true if this host does not support the address family or protocol.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::AFNOSUPPORT | Errno::PROTONOSUPPORT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(host_ip: Option<&str>, protocol: Protocol, expected: &[&str]) {
        let host_ip = host_ip.map(|text| text.parse().unwrap());
        let places = bind_addresses(host_ip, protocol, 80).into_iter();
        let places: Vec<String> = places.map(|(_, at)| at.to_string()).collect();
        assert_eq!(places, expected, "{host_ip:?} {protocol:?}");
    }

    #[test]
    fn port_without_an_address_binds_both_families() {
        check(None, Protocol::Tcp, &["0.0.0.0:80", "[::]:80"]);
        check(None, Protocol::Sctp, &["0.0.0.0:80"]);
        check(Some("0.0.0.0"), Protocol::Udp, &["0.0.0.0:80"]);
        check(Some("::"), Protocol::Tcp, &["[::]:80"]);
        check(Some("::1"), Protocol::Tcp, &["[::1]:80"]);
        check(Some("::ffff:127.0.0.1"), Protocol::Tcp, &["127.0.0.1:80"]);
        check(Some("::1"), Protocol::Sctp, &[]);
    }
}
