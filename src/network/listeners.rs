//! Determines whether a port is available, and which program uses it. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use super::INGRESS_COMMAND;
use super::sockets::{is_free, is_unsupported};
use muster_model::Protocol;

pub(super) const DNS_PORT: u16 = 53;
/// Addresses of systemd-resolved's stub resolver. Publishing port 53 on all addresses excludes these.
pub(super) const STUB_RESOLVERS: [Ipv4Addr; 2] =
    [Ipv4Addr::new(127, 0, 0, 53), Ipv4Addr::new(127, 0, 0, 54)];

/// Socket states in `/proc/net`: a listening TCP socket, and an unconnected UDP socket.
const LISTENING: &str = "0A";
const UNCONNECTED: &str = "07";

/// Whether a socket belongs to another program, by its inode. Finding out reads the open files of all processes, which
/// is too slow to repeat every few seconds.
static OWNER_CACHE: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());
/// Number of sockets after which [`OWNER_CACHE`] starts again.
const OWNER_CACHE_MAX: usize = 256;

/// Describes what uses the port, or returns `None` if it is available.
pub(super) fn find_conflict(protocol: Protocol, address: SocketAddr) -> Option<String> {
    match is_free((protocol, address)) {
        Ok(()) => None,
        // A host without IPv6 only listens on IPv4.
        Err(error) if address.is_ipv6() && is_unsupported(&error) => None,
        // The address belongs to another host of the cluster.
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => None,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => describe_owner(protocol, address),
        Err(error) => Some(format!("nothing, but it cannot be bound: {error}")),
    }
}

/// Returns true if another program listens there.
pub(super) fn has_foreign_listener(protocol: Protocol, address: SocketAddr) -> bool {
    let mut known = OWNER_CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if known.len() > OWNER_CACHE_MAX {
        known.clear();
    }
    sockets_at(protocol, address).into_iter().any(|(local, inode)| {
        let link = format!("socket:[{inode}]");
        if is_excluded_stub(local, address) || has_open(Path::new("/proc/self/fd"), &link) {
            return false;
        }
        if let Some(is_foreign) = known.get(&inode) {
            return *is_foreign;
        }
        let found = is_foreign(&link);
        known.extend(found.map(|is_foreign| (inode, is_foreign)));
        found == Some(true)
    })
}

/// Returns true if `local` is a stub resolver address that publishing on `address` excludes.
fn is_excluded_stub(local: IpAddr, address: SocketAddr) -> bool {
    is_wildcard_dns(address) && STUB_RESOLVERS.iter().any(|stub| local == *stub)
}

/// Returns true for port 53 on all IPv4 addresses.
pub(super) fn is_wildcard_dns(address: SocketAddr) -> bool {
    address == SocketAddr::from((Ipv4Addr::UNSPECIFIED, DNS_PORT))
}

/// Returns whether a socket belongs to another program than muster. `None` if no local process has the socket, which
/// then belongs to another network namespace, or was just closed.
fn is_foreign(link: &str) -> Option<bool> {
    let pid = process_with(link)?;
    // A child of the agent shares the agent's sockets until it executes its own program.
    let is_child = command_line(pid) == command_line(std::process::id());
    Some(!is_child && !is_ingress(pid))
}

fn is_ingress(pid: u32) -> bool {
    command_line(pid).split_terminator('\0').eq(INGRESS_COMMAND)
}

fn command_line(pid: u32) -> String {
    fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default()
}

/// Returns address and inode of every socket that conflicts with `address`.
fn sockets_at(protocol: Protocol, address: SocketAddr) -> Vec<(IpAddr, String)> {
    let state = match protocol {
        Protocol::Tcp | Protocol::Sctp => LISTENING,
        Protocol::Udp => UNCONNECTED,
    };
    // An IPv6 socket can also occupy IPv4, but not the reverse.
    let families: &[&str] = if address.is_ipv4() { &["", "6"] } else { &["6"] };
    let lines = families.iter().flat_map(|family| socket_lines(protocol, family));
    lines.filter_map(|line| parse_socket(&line, state, address)).collect()
}

/// Returns the ports of all UDP sockets and TCP listeners, so that callers need not look for each port of a range.
pub(super) fn listening_ports() -> BTreeSet<u16> {
    let lists = Protocol::ALL
        .into_iter()
        .flat_map(|protocol| ["", "6"].map(|family| socket_lines(protocol, family)));
    lists
        .flatten()
        .filter_map(|line| Some(local_address(line.split_whitespace().nth(1)?)?.port()))
        .collect()
}

fn socket_lines(protocol: Protocol, family: &str) -> impl Iterator<Item = String> + use<> {
    // Use the thread's network namespace, which may differ from the process's. There is no such list for SCTP.
    let list = File::open(format!("/proc/thread-self/net/{}{family}", protocol.as_str()));
    let lines = list
        .into_iter()
        .flat_map(|list| BufReader::new(list).lines().map_while(Result::ok))
        .skip(1);
    // Listening sockets come first, and a busy host has many thousand other sockets.
    lines.take_while(move |line| {
        protocol == Protocol::Udp || line.split_whitespace().nth(3) == Some(LISTENING)
    })
}

/// Describes the program that listens on the address. Ignores sockets that do not conflict with a published port: our
/// resolver and systemd-resolved (separate addresses), our relay (IPv6 only), and the ingress (releases the port).
fn describe_owner(protocol: Protocol, address: SocketAddr) -> Option<String> {
    let mut message = "another program".to_owned();
    let mut is_harmless = false;
    for (local, inode) in sockets_at(protocol, address) {
        if is_excluded_stub(local, address) {
            is_harmless = true;
            continue;
        }
        let link = format!("socket:[{inode}]");
        let Some(pid) = process_with(&link) else { return Some(message) };
        // After a restart, the agent briefly shares sockets with the interim resolver.
        let is_ours = has_open(Path::new("/proc/self/fd"), &link);
        let everywhere = address.ip() == Ipv4Addr::UNSPECIFIED;
        let is_relay = address.is_ipv4() && local.is_ipv6();
        if is_ours && (everywhere && !local.is_unspecified() || is_relay) || is_ingress(pid) {
            is_harmless = true;
            continue;
        }
        if let Ok(name) = fs::read_to_string(format!("/proc/{pid}/comm")) {
            message = format!("`{}` (process {pid})", name.trim());
        }
        return Some(message);
    }
    (!is_harmless).then_some(message)
}

/// Parses a line of the kernel's socket list. Returns address and inode if the socket conflicts with `address`.
fn parse_socket(line: &str, state: &str, address: SocketAddr) -> Option<(IpAddr, String)> {
    let mut fields = line.split_whitespace();
    let local = local_address(fields.nth(1)?)?;
    let found_state = fields.nth(1)?;
    let inode = fields.nth(5)?;
    let clashes = local.ip().is_unspecified()
        || address.ip().is_unspecified()
        || local.ip().to_canonical() == address.ip();
    let is_it = found_state == state && local.port() == address.port() && clashes;
    is_it.then(|| (local.ip(), inode.to_owned()))
}

/// Parses an address such as `0100007F:1F90` (127.0.0.1:8080), which consists of four-byte words in host byte order.
fn local_address(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let port = u16::from_str_radix(port, 16).ok()?;
    let mut bytes = Vec::with_capacity(16);
    for start in (0..address.len()).step_by(8) {
        let word = u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let v4 = || <[u8; 4]>::try_from(bytes.as_slice()).ok().map(Ipv4Addr::from);
    let v6 = || <[u8; 16]>::try_from(bytes.as_slice()).ok().map(Ipv6Addr::from);
    let ip = v4().map(IpAddr::V4).or_else(|| v6().map(IpAddr::V6))?;
    Some(SocketAddr::new(ip, port))
}

/// Returns the first process that has a file with that name open.
fn process_with(link: &str) -> Option<u32> {
    let processes = fs::read_dir("/proc").ok()?.flatten();
    let mut pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.find(|pid| has_open(Path::new(&format!("/proc/{pid}/fd")), link))
}

fn has_open(files: &Path, link: &str) -> bool {
    let files = fs::read_dir(files).into_iter().flatten().flatten();
    files.filter_map(|file| fs::read_link(file.path()).ok()).any(|to| to.to_str() == Some(link))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::sockets::{ReuseMode, bind};
    use crate::test_ports::free_port;

    #[test]
    fn ipv4_and_ipv6_ports_do_not_conflict() {
        let v4 = TcpListener::bind((Ipv4Addr::UNSPECIFIED, free_port())).unwrap();
        let port = v4.local_addr().unwrap().port();
        let everywhere = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        assert_eq!(find_conflict(Protocol::Tcp, everywhere), None);
        let v6 = TcpListener::bind((Ipv6Addr::LOCALHOST, port)).unwrap();
        let message = find_conflict(Protocol::Tcp, everywhere).unwrap();
        assert!(message.ends_with(&format!("(process {})", std::process::id())), "{message}");
        drop(v6);
    }

    #[test]
    fn our_resolver_and_relay_are_not_conflicts() {
        let resolver = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
        let port = resolver.local_addr().unwrap().port();
        let relay = (Protocol::Tcp, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)));
        let relay = bind(relay, ReuseMode::Exclusive).unwrap();
        rustix::net::listen(&relay, 1).unwrap();
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
        assert_eq!(find_conflict(Protocol::Tcp, everywhere), None);
        let own = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        assert!(find_conflict(Protocol::Tcp, own).is_some(), "this one is asked for");
    }

    #[test]
    fn port_conflict_names_the_process() {
        let me = format!("(process {})", std::process::id());
        let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
        let message = find_conflict(Protocol::Tcp, tcp.local_addr().unwrap()).unwrap();
        assert!(message.ends_with(&me), "{message}");
        let udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
        let message = find_conflict(Protocol::Udp, udp.local_addr().unwrap()).unwrap();
        assert!(message.ends_with(&me), "{message}");
    }

    #[test]
    fn our_resolver_does_not_block_its_port_on_other_addresses() {
        let resolver = UdpSocket::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
        let everywhere =
            SocketAddr::from((Ipv4Addr::UNSPECIFIED, resolver.local_addr().unwrap().port()));
        assert_eq!(find_conflict(Protocol::Udp, everywhere), None);
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, free_port()));
        let other = UdpSocket::bind(everywhere).unwrap();
        assert!(find_conflict(Protocol::Udp, everywhere).is_some());
        drop(other);
    }

    #[test]
    fn our_own_listener_is_not_foreign() {
        let ours = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
        let address = ours.local_addr().unwrap();
        assert!(!has_foreign_listener(Protocol::Tcp, address));
        // A child process with an inherited socket also listens on it.
        let mut child = {
            let mut command = std::process::Command::new("sleep");
            command.arg("60").stdin(std::os::fd::OwnedFd::from(ours)).spawn().unwrap()
        };
        let found = has_foreign_listener(Protocol::Tcp, address);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(found);
    }

    #[test]
    fn free_and_non_local_ports_are_not_conflicts() {
        let free = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        assert_eq!(find_conflict(Protocol::Tcp, free), None);
        // An unassigned address from the documentation range.
        assert_eq!(find_conflict(Protocol::Tcp, "192.0.2.77:80".parse().unwrap()), None);
    }

    #[test]
    fn proc_net_addresses_are_parsed() {
        let loopback = u32::from_ne_bytes([127, 0, 0, 1]);
        let line = format!(
            "   1: {loopback:08X}:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000 \
             0        0 4711 1 0 100 0 0 10 0"
        );
        let at = |text: &str| Some(parse_socket(&line, LISTENING, text.parse().unwrap())?.1);
        assert_eq!(at("127.0.0.1:8080").as_deref(), Some("4711"));
        assert_eq!(at("0.0.0.0:8080").as_deref(), Some("4711"));
        assert_eq!(at("127.0.0.2:8080"), None);
        assert_eq!(at("127.0.0.1:8081"), None);
        assert_eq!(local_address("not:an address"), None);
    }
}
