//! Formats of the packets that share the UDP port with QUIC. Pure.
//!
//! Each starts like a long QUIC header with an unassigned version, so it cannot be mistaken for QUIC: one byte for its
//! kind, [`MAGIC`], and the [`Tag`] of a host. Probes end with a MAC that only the two hosts can compute.
//!
//! Container packets have a different header of the same length: [`DATA_MAGIC`] (2 bytes), the [`Session`] (4 bytes)
//! and the packet number (7 bytes).

use std::net::{IpAddr, SocketAddr};

use ring::hmac;
use serde::{Deserialize, Serialize};
use x25519_dalek::{PublicKey, StaticSecret};

use muster_model::{HostId, stable_hash};

const MAGIC: [u8; 4] = *b"mstP";
/// Length of the header in bytes. A relayed packet of QUIC's minimum size still fits into an MTU of 1280.
pub const HEADER_LEN: usize = 1 + MAGIC.len() + 8;
/// Length of the truncated HMAC-SHA-256 in bytes.
const MAC_LEN: usize = 16;
/// The first byte of a probe after its header.
const PING: u8 = 0;
pub(super) const PONG: u8 = 1;
const HEARTBEAT_ACK: u8 = 2;
/// Trailing byte that marks a ping as a heartbeat.
const HEARTBEAT_FLAG: u8 = 1;
/// Length of a heartbeat in bytes. Its ack lacks the flag.
pub const HEARTBEAT_LEN: usize = HEADER_LEN + 1 + 8 + 1 + MAC_LEN;

/// First bytes of a container packet. No version of QUIC starts with the second one.
pub const DATA_MAGIC: [u8; 2] = [0xc4, b'd'];

/// Identifies one direction of a tunnel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Session(pub u32);

/// Returns the header of a container packet. `number` must fit into 56 bits.
pub fn data_header(session: Session, number: u64) -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[..2].copy_from_slice(&DATA_MAGIC);
    header[2..6].copy_from_slice(&session.0.to_be_bytes());
    header[6..].copy_from_slice(&number.to_be_bytes()[1..]);
    header
}

/// Returns the session of a container packet, or `None` for any other packet.
pub fn session(packet: &[u8]) -> Option<Session> {
    let session = packet.strip_prefix(&DATA_MAGIC)?.first_chunk()?;
    Some(Session(u32::from_be_bytes(*session)))
}

/// Returns the number in the header of a container packet.
pub fn packet_number(packet: &[u8]) -> Option<u64> {
    let mut number = [0; 8];
    number[1..].copy_from_slice(packet.get(6..HEADER_LEN)?);
    Some(u64::from_be_bytes(number))
}

/// Short form of a host id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tag(u64);

impl Tag {
    /// Returns the tag of a host.
    pub fn from_host(host: &HostId) -> Self {
        Self(stable_hash(&[host.as_str()]))
    }
}

/// The first byte of a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A [`Probe`] from the tagged host.
    Probe = 0xc1,
    /// Asks the receiver to relay the rest of the packet to the tagged host.
    Forward = 0xc2,
    /// The rest of the packet was relayed from the tagged host.
    Forwarded = 0xc3,
}

/// Returns the header of a probe or a relayed packet.
pub fn header(kind: Kind, tag: Tag) -> [u8; HEADER_LEN] {
    let mut header = [kind as u8; HEADER_LEN];
    header[1..5].copy_from_slice(&MAGIC);
    header[5..].copy_from_slice(&tag.0.to_be_bytes());
    header
}

/// Parses the header of a packet. Returns `None` for QUIC and anything else.
pub fn parse(packet: &[u8]) -> Option<(Kind, Tag)> {
    let [kind, m0, m1, m2, m3, tag @ ..] = *packet.first_chunk::<HEADER_LEN>()?;
    if [m0, m1, m2, m3] != MAGIC {
        return None;
    }
    let kind = [Kind::Probe, Kind::Forward, Kind::Forwarded].into_iter().find(|k| *k as u8 == kind);
    Some((kind?, Tag(u64::from_be_bytes(tag))))
}

/// Where to send a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The member, or a relay.
    pub to: SocketAddr,
    /// Source address; `None` lets the kernel choose.
    pub from: Option<IpAddr>,
    /// The final recipient, if `to` is a relay.
    pub relayed_to: Option<Tag>,
}

/// Tests a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    Ping {
        number: u64,
    },
    /// Returns on the path that the ping took.
    Pong {
        number: u64,
        /// Source address of the ping, unless it was relayed.
        observed_address: Option<SocketAddr>,
    },
    /// See [`super::heartbeat`]. Older versions read it as a ping.
    Heartbeat {
        number: u64,
    },
    HeartbeatAck {
        number: u64,
    },
}

/// This host's X25519 key.
pub(super) struct LocalKey(StaticSecret);

impl LocalKey {
    pub(super) fn new(secret: [u8; 32]) -> Self {
        Self(secret.into())
    }

    pub(super) fn public(&self) -> [u8; 32] {
        PublicKey::from(&self.0).to_bytes()
    }

    /// Returns the key that this host shares with the owner of `public`, or `None` if that is a weak key.
    pub(super) fn shared_key(&self, public: [u8; 32]) -> Option<SharedKey> {
        let shared = self.0.diffie_hellman(&public.into());
        let key = || hmac::Key::new(hmac::HMAC_SHA256, shared.as_bytes());
        shared.was_contributory().then(|| SharedKey(key()))
    }
}

/// Authenticates the probes between two hosts.
#[derive(Debug)]
pub(super) struct SharedKey(hmac::Key);

impl SharedKey {
    /// Encodes a probe of the host `from`.
    pub(super) fn seal(&self, from: Tag, probe: Probe) -> Vec<u8> {
        let mut packet = header(Kind::Probe, from).to_vec();
        let (kind, number, observed_address) = match probe {
            Probe::Ping { number } | Probe::Heartbeat { number } => (PING, number, None),
            Probe::Pong { number, observed_address } => (PONG, number, observed_address),
            Probe::HeartbeatAck { number } => (HEARTBEAT_ACK, number, None),
        };
        packet.push(kind);
        packet.extend(number.to_be_bytes());
        if matches!(probe, Probe::Heartbeat { .. }) {
            packet.push(HEARTBEAT_FLAG);
        }
        if let Some(observed_address) = observed_address {
            packet.extend(observed_address.port().to_be_bytes());
            match observed_address.ip() {
                IpAddr::V4(ip) => packet.extend(ip.octets()),
                IpAddr::V6(ip) => packet.extend(ip.octets()),
            }
        }
        let mac = hmac::sign(&self.0, &packet);
        packet.extend(&mac.as_ref()[..MAC_LEN]);
        packet
    }

    /// Decodes a probe. Returns `None` if it is forged or malformed.
    pub(super) fn open(&self, packet: &[u8]) -> Option<Probe> {
        let (signed, mac) = packet.split_last_chunk::<MAC_LEN>()?;
        let expected = hmac::sign(&self.0, signed);
        // A single integer comparison does not leak which byte differs.
        if u128::from_ne_bytes(*mac) != u128::from_ne_bytes(*expected.as_ref().first_chunk()?) {
            return None;
        }
        let (kind, rest) = signed.get(HEADER_LEN..)?.split_first()?;
        let (number, rest) = rest.split_first_chunk()?;
        let number = u64::from_be_bytes(*number);
        match *kind {
            PING if rest == [HEARTBEAT_FLAG] => Some(Probe::Heartbeat { number }),
            PING => Some(Probe::Ping { number }),
            HEARTBEAT_ACK => Some(Probe::HeartbeatAck { number }),
            PONG => Some(Probe::Pong { number, observed_address: address(rest) }),
            _ => None,
        }
    }
}

fn address(bytes: &[u8]) -> Option<SocketAddr> {
    let (port, ip) = bytes.split_first_chunk()?;
    let v4 = <[u8; 4]>::try_from(ip).map(IpAddr::from);
    let ip = v4.or_else(|_| <[u8; 16]>::try_from(ip).map(IpAddr::from)).ok()?;
    Some(SocketAddr::new(ip, u16::from_be_bytes(*port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_are_authenticated_per_host_pair() {
        let [a, b, c] = [1, 2, 3].map(|n| LocalKey::new([n; 32]));
        let shared = |own: &LocalKey, other: &LocalKey| own.shared_key(other.public()).unwrap();
        let pong = |seen: &str| Probe::Pong { number: 7, observed_address: seen.parse().ok() };
        let ping = Probe::Ping { number: u64::MAX };
        let (heartbeat, ack) = (Probe::Heartbeat { number: 8 }, Probe::HeartbeatAck { number: 8 });
        assert_eq!(shared(&a, &b).seal(Tag(5), heartbeat).len(), HEARTBEAT_LEN);
        for probe in
            [ping, heartbeat, ack, pong(""), pong("192.0.2.1:7400"), pong("[2001:db8::1]:9")]
        {
            let packet = shared(&a, &b).seal(Tag(5), probe);
            assert_eq!(parse(&packet), Some((Kind::Probe, Tag(5))));
            assert_eq!(shared(&b, &a).open(&packet), Some(probe));
            assert_eq!(shared(&c, &a).open(&packet), None);
            for at in 0..packet.len() {
                let mut changed = packet.clone();
                changed[at] ^= 1;
                assert_eq!(shared(&b, &a).open(&changed), None, "byte {at} was changed");
                assert_eq!(shared(&b, &a).open(&packet[..at]), None, "only {at} bytes");
            }
        }
        assert!(a.shared_key([0; 32]).is_none(), "everybody could compute that key");
    }

    #[test]
    fn quic_packets_have_no_header() {
        let long = [0xc1, 0, 0, 0, 1, 8, 1, 2, 3, 4, 5, 6, 7, 8];
        let short = [0x41, b'm', b's', b't', b'P', 1, 2, 3, 4, 5, 6, 7, 8];
        assert_eq!((parse(&long), parse(&short), parse(&[])), (None, None, None));
        assert_eq!((session(&long), session(&short), session(&[])), (None, None, None));
    }

    #[test]
    fn data_header_carries_session_and_number_and_is_not_a_probe() {
        let header = data_header(Session(0x0102_0304), 0x05_0607_0809_0a0b);
        assert_eq!(header, [0xc4, b'd', 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
        assert_eq!(session(&header), Some(Session(0x0102_0304)));
        assert_eq!(packet_number(&header), Some(0x05_0607_0809_0a0b));
        assert_eq!(parse(&header), None);
    }
}
