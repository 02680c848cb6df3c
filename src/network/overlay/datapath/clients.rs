//! Tracks which host each client outside the cluster connected through, so that a container's reply goes
//! back to that host: only its connection tracking can undo the translation of the published port.
//!
//! Pure: takes packets and the time, sends nothing. Missing entries, after a restart or because the table was full, are
//! restored by the client's next packet.
//!
//! A client may use one source port for connections through two hosts. The container could not distinguish them, so the
//! second one gets another source port here.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ipnet::Ipv4Net;

/// Capacity of the connection table (LRU eviction). An entry takes about 60 bytes.
const FLOWS_MAX: usize = 128 * 1024;
/// Number of source ports to try if the original one is in use.
const PORT_ATTEMPTS_MAX: u32 = 16;
/// Number of datagrams for which later fragments may still follow.
const FRAGMENTED_MAX: usize = 64;
/// Maximum number of replies per second that are sent to every host because the right one is unknown.
const BROADCASTS_MAX: u32 = 1000;

/// Length of an IPv4 header without options (RFC 791, 3.1) and of an IPv6 header (RFC 8200, 3), in bytes.
const IPV4_HEADER_LEN: usize = 20;
const IPV6_HEADER_LEN: usize = 40;

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const IPV6_FRAGMENT: u8 = 44;
const ICMPV6: u8 = 58;

/// A connection as the container sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Flow {
    protocol: u8,
    client: (IpAddr, u16),
    container: (IpAddr, u16),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The subnet of the host that the client connected to.
    pub(crate) host: Ipv4Net,
    /// The client's real source port.
    port: u16,
}

/// Connections of clients to containers of this host.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// Connections used since `older` was filled.
    recent: HashMap<Flow, Origin>,
    older: HashMap<Flow, Origin>,
    /// Replies whose first fragment was sent: source, destination and id.
    fragmented: VecDeque<((IpAddr, IpAddr, u32), Origin)>,
    /// Start of the current second, and number of broadcasts in it.
    broadcasts: Option<(Instant, u32)>,
}

impl Clients {
    /// Tracks a packet that a client sent through `host`. Returns the packet to deliver, with another source port if
    /// the client's is in use, or `None` if no port is free.
    pub(crate) fn track(&mut self, host: Ipv4Net, packet: Bytes) -> Option<Bytes> {
        let header = Header::parse(&packet)?;
        if !header.is_first() || header.is_icmp() {
            // Nothing to track: the kernel assigns it to a connection.
            return Some(packet);
        }
        let (source, destination) = header.ports(&packet)?;
        let origin = Origin { host, port: source };
        let flow = |port| Flow {
            protocol: header.protocol,
            client: (header.source, port),
            container: (header.destination, destination),
        };
        let port = self.port_for(origin, flow)?;
        if port == source {
            return Some(packet);
        }
        let mut changed = packet.to_vec();
        header.set_port(&mut changed, Side::Source, port);
        Some(changed.into())
    }

    /// Returns the source port that the container sees. Each lookup refreshes the entry, so that an active connection
    /// keeps its port.
    fn port_for(&mut self, origin: Origin, flow: impl Fn(u16) -> Flow) -> Option<u16> {
        let mut ports = std::iter::once(origin.port).chain(fallback_ports(origin));
        ports.find(|port| match self.find(&flow(*port)) {
            Some(known) => known == origin,
            None => {
                self.insert(flow(*port), origin);
                true
            }
        })
    }

    /// Returns the host to which a container's reply to a client has to go, or `None` if it is unknown.
    pub(crate) fn origin(&mut self, reply: &[u8]) -> Option<Origin> {
        let header = Header::parse(reply)?;
        let datagram = (header.source, header.destination, header.id);
        if !header.is_first() {
            let sent = self.fragmented.iter().rev().find(|(known, _)| *known == datagram);
            return sent.map(|(_, origin)| *origin);
        }
        if header.is_icmp() {
            return self.error_origin(&header, reply);
        }
        let (source, destination) = header.ports(reply)?;
        let origin = self.find(&Flow {
            protocol: header.protocol,
            client: (header.destination, destination),
            container: (header.source, source),
        })?;
        if header.more_fragments {
            self.fragmented.truncate(FRAGMENTED_MAX - 1);
            self.fragmented.push_front((datagram, origin));
        }
        Some(origin)
    }

    /// An ICMP error contains the start of the client's packet that caused it.
    fn error_origin(&mut self, header: &Header, reply: &[u8]) -> Option<Origin> {
        /// Length of the ICMP header (RFC 792).
        const ICMP_HEADER_LEN: usize = 8;
        let cause = reply.get(header.length + ICMP_HEADER_LEN..)?;
        let inner = Header::parse(cause)?;
        let (source, destination) = inner.ports(cause)?;
        let origin = self.find(&Flow {
            protocol: inner.protocol,
            client: (inner.source, source),
            container: (inner.destination, destination),
        })?;
        // With a different port in it, the client's host could not assign the error to a connection.
        (origin.port == source).then_some(origin)
    }

    fn find(&mut self, flow: &Flow) -> Option<Origin> {
        if let Some(origin) = self.recent.get(flow) {
            return Some(*origin);
        }
        let origin = self.older.remove(flow)?;
        self.insert(*flow, origin);
        Some(origin)
    }

    fn insert(&mut self, flow: Flow, origin: Origin) {
        if self.recent.len() >= FLOWS_MAX / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(flow, origin);
    }

    /// Returns true if another reply may be sent to every host.
    pub(crate) fn may_broadcast(&mut self, now: Instant) -> bool {
        let current = self.broadcasts.filter(|(start, _)| now - *start < Duration::from_secs(1));
        let (start, n) = current.unwrap_or((now, 0));
        self.broadcasts = Some((start, n.saturating_add(1)));
        n < BROADCASTS_MAX
    }
}

/// Returns alternative source ports for a connection, always in the same order. None is below 1024, because some
/// servers trust these ports.
fn fallback_ports(Origin { host, port }: Origin) -> impl Iterator<Item = u16> {
    const PORT_MIN: u32 = 1024;
    let start = u32::from(port) + (u32::from(host.network()) >> 12);
    (1..=PORT_ATTEMPTS_MAX).map(move |attempt| {
        let port = PORT_MIN + start.wrapping_add(attempt * 7919) % (65_536 - PORT_MIN);
        u16::try_from(port).unwrap_or(u16::MAX)
    })
}

impl Origin {
    /// Returns a reply with the client's original port.
    pub(crate) fn restore(&self, reply: &[u8]) -> Bytes {
        let mut restored = reply.to_vec();
        let header = Header::parse(reply).filter(Header::is_first);
        if let Some(header) = header
            && header.ports(reply).is_some_and(|(_, port)| port != self.port)
        {
            header.set_port(&mut restored, Side::Destination, self.port);
        }
        restored.into()
    }
}

#[derive(Clone, Copy)]
enum Side {
    Source,
    Destination,
}

/// The required fields of an IP header.
struct Header {
    length: usize,
    source: IpAddr,
    destination: IpAddr,
    protocol: u8,
    id: u32,
    /// Fragment offset in units of 8 bytes.
    offset: u16,
    more_fragments: bool,
}

impl Header {
    fn parse(packet: &[u8]) -> Option<Self> {
        let fixed: &[u8; IPV4_HEADER_LEN] = packet.first_chunk()?;
        let (source, destination) = crate::overlay::table::packet_addresses(packet)?;
        if source.is_ipv6() {
            let (length, protocol) = (IPV6_HEADER_LEN, fixed[6]);
            let whole = Self {
                length,
                source,
                destination,
                protocol,
                id: 0,
                offset: 0,
                more_fragments: false,
            };
            return if protocol == IPV6_FRAGMENT { whole.fragment(packet) } else { Some(whole) };
        }
        let length = usize::from(fixed[0] & 0xf) * 4;
        let fragment = u16::from_be_bytes([fixed[6], fixed[7]]);
        (length >= IPV4_HEADER_LEN).then_some(Self {
            length,
            source,
            destination,
            protocol: fixed[9],
            id: u16::from_be_bytes([fixed[4], fixed[5]]).into(),
            offset: fragment & 0x1fff,
            more_fragments: fragment & 0x2000 != 0,
        })
    }

    /// Adds the fragment header that follows an IPv6 header (RFC 8200, 4.5).
    fn fragment(self, packet: &[u8]) -> Option<Self> {
        let [protocol, _, high, low, id @ ..] = *packet.get(self.length..)?.first_chunk::<8>()?;
        let (length, id) = (self.length + 8, u32::from_be_bytes(id));
        let offset = u16::from_be_bytes([high, low]) >> 3;
        Some(Self { length, protocol, id, offset, more_fragments: low & 1 != 0, ..self })
    }

    fn is_icmp(&self) -> bool {
        matches!(self.protocol, ICMP | ICMPV6)
    }

    /// Returns true for unfragmented packets and first fragments.
    fn is_first(&self) -> bool {
        self.offset == 0
    }

    /// Returns source and destination port of a TCP or UDP packet.
    fn ports(&self, packet: &[u8]) -> Option<(u16, u16)> {
        let ports: &[u8; 4] = packet.get(self.length..)?.first_chunk()?;
        let port = |at: usize| u16::from_be_bytes([ports[at], ports[at + 1]]);
        matches!(self.protocol, TCP | UDP).then(|| (port(0), port(2)))
    }

    /// Changes a port and updates the checksum.
    fn set_port(&self, packet: &mut [u8], side: Side, port: u16) {
        let at = self.length
            + match side {
                Side::Source => 0,
                Side::Destination => 2,
            };
        let checksum_at = self.length + if self.protocol == TCP { 16 } else { 6 };
        let read = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));
        let (Some(before), Some(checksum)) = (read(at), read(checksum_at)) else { return };
        packet[at..at + 2].copy_from_slice(&port.to_be_bytes());
        // 0 means that a UDP datagram has no checksum (RFC 768).
        if self.protocol == TCP || checksum != 0 {
            let mut adjusted = adjust_checksum(checksum, before, port);
            if self.protocol == UDP && adjusted == 0 {
                adjusted = 0xffff;
            }
            packet[checksum_at..checksum_at + 2].copy_from_slice(&adjusted.to_be_bytes());
        }
    }
}

/// Returns the checksum after one of the covered words has changed (RFC 1624, equation 3).
fn adjust_checksum(checksum: u16, before: u16, after: u16) -> u16 {
    let sum = u32::from(!checksum) + u32::from(!before) + u32::from(after);
    let folded = (sum & 0xffff) + (sum >> 16);
    !u16::try_from((folded & 0xffff) + (folded >> 16)).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests;
