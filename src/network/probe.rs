//! Tests whether container packets can reach another host, with ICMP echo requests between the hosts' pool addresses,
//! which the kernel answers. Sends a few dozen packets within seconds and changes nothing.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{
    Ipv4PathMtuDiscovery, Timeout, ip_mtu, set_ip_mtu_discover, set_socket_timeout,
};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, bind, connect, ipproto, recv,
    send, socket_with,
};

/// Number of packets for measuring round-trip time and loss.
const N_PACKETS: u16 = 10;
/// Interval between them. A burst would measure its own queueing delay.
const SEND_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout for their replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for replies when testing packet sizes.
const MTU_REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// Packets per size, as one may be lost.
const PACKETS_PER_SIZE: usize = 2;
/// Upper limit of common network cards.
const SIZE_MAX: u16 = 9_216;
/// Common MTUs of links and tunnels, and the minimum for IPv4.
const COMMON_MTUS: [u16; 16] = [
    9_000, 1_500, 1_492, 1_480, 1_472, 1_450, 1_420, 1_400, 1_380, 1_350, 1_320, 1_300, 1_280,
    1_200, 1_000, 576,
];
/// Rounds of the search between two sizes. Each narrows the range by a factor of sixteen.
const SEARCH_ROUNDS: usize = 4;
/// Length of an IPv4 header without options, and of an ICMP echo header, in bytes.
const IP_HEADER: usize = 20;
const ECHO_HEADER: usize = 8;
/// Types of ICMP messages.
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;

/// Result of the test for one host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PathMeasurement {
    /// Packets sent.
    pub sent: u16,
    /// Round-trip time of each packet that was answered.
    pub times: Vec<Duration>,
    /// Path MTU in bytes, including the IP header; `None` if no packet was answered.
    pub mtu: Option<u16>,
    /// Why a packet could not be sent.
    pub unsent: Option<String>,
}

/// Tests the path between two pool addresses. Blocks for at most four seconds.
///
/// # Errors
///
/// If this host does not have the address, or the agent lacks permissions.
pub fn probe(from: Ipv4Addr, to: Ipv4Addr) -> io::Result<PathMeasurement> {
    let mut echo = Pinger::new(from, to)?;
    let mut probed = PathMeasurement { sent: N_PACKETS, ..PathMeasurement::default() };
    let (mut waiting, mut replies) = (Vec::new(), Vec::<EchoReply>::new());
    for _ in 0..N_PACKETS {
        match echo.send((IP_HEADER + ECHO_HEADER) as u16) {
            Ok(sent) => waiting.push(sent),
            Err(error) => probed.unsent = Some(error.to_string()),
        }
        // Replies wait in the socket's queue, which must not count towards the round-trip time.
        replies.extend(echo.receive(&mut waiting, SEND_INTERVAL));
        if waiting.is_empty() {
            sleep(SEND_INTERVAL);
        }
    }
    replies.extend(echo.receive(&mut waiting, REPLY_TIMEOUT));
    probed.times = replies.iter().map(|reply| reply.rtt).collect();
    if !probed.times.is_empty() {
        probed.mtu = echo.mtu();
    }
    Ok(probed)
}

#[derive(Debug, Clone, Copy)]
struct SentPacket {
    sequence: u16,
    size: u16,
    at: Instant,
}

/// A packet that was answered.
#[derive(Debug, Clone, Copy)]
struct EchoReply {
    size: u16,
    rtt: Duration,
}

struct Pinger {
    socket: OwnedFd,
    /// Distinguishes our replies from those of others.
    identifier: u16,
    sequence: u16,
}

impl Pinger {
    fn new(from: Ipv4Addr, to: Ipv4Addr) -> io::Result<Self> {
        static PROBES: AtomicU16 = AtomicU16::new(0);
        let protocol = Some(ipproto::ICMP);
        let (family, kind) = (AddressFamily::INET, SocketType::RAW);
        let socket = socket_with(family, kind, SocketFlags::CLOEXEC, protocol)?;
        // Set the "don't fragment" flag, whatever path MTU the kernel has cached.
        set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?;
        bind(&socket, &SocketAddrV4::new(from, 0))?;
        connect(&socket, &SocketAddrV4::new(to, 0))?;
        let number = PROBES.fetch_add(1, Ordering::Relaxed);
        let identifier = (std::process::id() as u16).wrapping_mul(31).wrapping_add(number);
        Ok(Self { socket, identifier, sequence: 0 })
    }

    /// Sends a packet of this size, including the IP header.
    fn send(&mut self, size: u16) -> io::Result<SentPacket> {
        self.sequence = self.sequence.wrapping_add(1);
        let sent = SentPacket { sequence: self.sequence, size, at: Instant::now() };
        let packet = request(self.identifier, self.sequence, usize::from(size));
        send(&self.socket, &packet, SendFlags::empty())?;
        Ok(sent)
    }

    /// Collects replies to `waiting` until `limit`, and removes the answered packets from it.
    fn receive(&self, waiting: &mut Vec<SentPacket>, limit: Duration) -> Vec<EchoReply> {
        let deadline = Instant::now() + limit;
        let mut answered = Vec::new();
        let mut buffer = vec![0; usize::from(SIZE_MAX) + 64];
        while !waiting.is_empty() {
            let left = deadline.saturating_duration_since(Instant::now());
            // A zero timeout would mean none.
            if left.is_zero()
                || set_socket_timeout(&self.socket, Timeout::Recv, Some(left)).is_err()
            {
                break;
            }
            // Either a timeout or an ICMP error from a router, neither of which is a reply.
            let Ok((length, _)) = recv(&self.socket, &mut buffer[..], RecvFlags::empty()) else {
                continue;
            };
            let Some(sequence) = reply(&buffer[..length], self.identifier) else { continue };
            let found = waiting.iter().position(|sent| sent.sequence == sequence);
            if let Some(sent) = found.map(|index| waiting.swap_remove(index)) {
                answered.push(EchoReply { size: sent.size, rtt: sent.at.elapsed() });
            }
        }
        answered
    }

    /// Returns the largest of these sizes that is answered.
    fn largest(&mut self, sizes: &[u16]) -> Option<u16> {
        let mut waiting = Vec::new();
        for size in sizes {
            // The network card itself rejects packets that are too large for it.
            waiting.extend((0..PACKETS_PER_SIZE).filter_map(|_| self.send(*size).ok()));
        }
        let answered = self.receive(&mut waiting, MTU_REPLY_TIMEOUT);
        answered.into_iter().map(|reply| reply.size).max()
    }

    fn mtu(&mut self) -> Option<u16> {
        let known = ip_mtu(&self.socket).ok().and_then(|mtu| u16::try_from(mtu).ok());
        let max = known.unwrap_or(SIZE_MAX).min(SIZE_MAX);
        // The kernel's path MTU is nearly always correct.
        if let Some(size) = self.largest(&[max]) {
            return Some(size);
        }
        let sizes: Vec<u16> = COMMON_MTUS.into_iter().filter(|size| *size < max).collect();
        let mut low = self.largest(&sizes)?;
        let mut high = sizes.iter().copied().filter(|size| *size > low).min().unwrap_or(max);
        for _ in 0..SEARCH_ROUNDS {
            let between = sizes_between(low, high);
            if between.is_empty() {
                break;
            }
            low = self.largest(&between).unwrap_or(low);
            high = between.into_iter().filter(|size| *size > low).min().unwrap_or(high);
        }
        Some(low)
    }
}

/// Returns up to sixteen evenly spaced sizes between two others, excluding them.
fn sizes_between(low: u16, high: u16) -> Vec<u16> {
    let step = (high.saturating_sub(low) / 16).max(1);
    (1..=16).map(|n| low + n * step).take_while(|size| *size < high).collect()
}

/// Returns an echo request for a packet of `size` bytes.
fn request(identifier: u16, sequence: u16, size: usize) -> Vec<u8> {
    let mut packet = vec![0; size.saturating_sub(IP_HEADER).max(ECHO_HEADER)];
    packet[0] = ECHO_REQUEST;
    packet[4..6].copy_from_slice(&identifier.to_be_bytes());
    packet[6..8].copy_from_slice(&sequence.to_be_bytes());
    let sum = checksum(&packet);
    packet[2..4].copy_from_slice(&sum.to_be_bytes());
    packet
}

/// Returns the sequence number if the packet, including its IP header, is an echo reply to us.
fn reply(packet: &[u8], identifier: u16) -> Option<u16> {
    let header = usize::from(packet.first()? & 0x0f) * 4;
    let message = packet.get(header..)?;
    let number = |at: usize| Some(u16::from_be_bytes(message.get(at..at + 2)?.try_into().ok()?));
    (*message.first()? == ECHO_REPLY && number(4)? == identifier).then(|| number(6)).flatten()
}

/// Computes the Internet checksum (RFC 1071).
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.chunks(2).map(|pair| {
        u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or_default()]))
    });
    let mut sum: u32 = words.fold(0, u32::wrapping_add);
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn echo_request_has_a_valid_checksum() {
        for size in [28, 29, 1_500] {
            let packet = request(0x1234, 7, size);
            assert_eq!(packet.len(), size - 20);
            assert_eq!(checksum(&packet), 0, "{size}");
        }
    }

    #[test]
    fn unrelated_replies_are_ignored() {
        let mut packet = vec![0; 20];
        packet[0] = 0x45;
        packet.extend(request(0x1234, 7, 28));
        assert_eq!(reply(&packet, 0x1234), None, "it is a request");
        packet[20] = ECHO_REPLY;
        assert_eq!(reply(&packet, 0x1234), Some(7));
        assert_eq!(reply(&packet, 0x1235), None);
        for end in 0..packet.len() {
            assert_eq!(reply(&packet[..end], 0x1234), None, "{end}");
        }
    }

    #[test]
    fn mtu_search_converges_between_any_two_sizes() {
        for truth in 576..1_499 {
            let (mut low, mut high) = (576, 1_500);
            for _ in 0..SEARCH_ROUNDS {
                let sizes = sizes_between(low, high);
                low = sizes.iter().copied().filter(|size| *size <= truth).max().unwrap_or(low);
                high = sizes.into_iter().filter(|size| *size > truth).min().unwrap_or(high);
            }
            assert_eq!(low, truth);
        }
    }
}
