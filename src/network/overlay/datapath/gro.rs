//! Merges consecutive segments of a TCP stream over IPv4 into one packet for the kernel (GRO). Pure.
//!
//! Builds only the new header, so payloads are written without being copied. Other packets go through tun-rs, which
//! costs three copies.

use std::ops::Deref;

use tun_rs::{
    VIRTIO_NET_HDR_GSO_TCPV4, VIRTIO_NET_HDR_LEN, VirtioNetHdr, checksum, checksum_no_fold,
};

/// Lengths of an IPv4 header without options, and of the shortest and longest TCP header.
const IP_HEADER_LEN: usize = 20;
const TCP_HEADER_MIN: usize = 20;
const TCP_HEADER_MAX: usize = 60;
const PROTOCOL_TCP: u8 = 6;

/// Offsets of fields in the packet (RFC 791, 3.1; RFC 9293, 3.1).
const LENGTH: usize = 2;
const FRAGMENT: usize = 6;
const PROTOCOL: usize = 9;
const IP_CHECKSUM: usize = 10;
const ADDRESSES: usize = 12;
const SEQUENCE: usize = IP_HEADER_LEN + 4;
const DATA_OFFSET: usize = IP_HEADER_LEN + 12;
const FLAGS: usize = IP_HEADER_LEN + 13;
const TCP_CHECKSUM: usize = IP_HEADER_LEN + 16;

const DONT_FRAGMENT: u16 = 0x4000;
const ACK: u8 = 0x10;
const PSH: u8 = 0x08;
/// Flag of the virtio header: the TCP checksum only covers the pseudo-header so far.
pub(super) const NEEDS_CHECKSUM: u8 = 1;

/// Segments that the kernel can take as one packet.
#[derive(Debug)]
pub(crate) struct Merged<'p, P> {
    /// The virtio header, and those of IP and TCP.
    header: [u8; VIRTIO_NET_HDR_LEN + IP_HEADER_LEN + TCP_HEADER_MAX],
    /// Length of the IP and TCP headers.
    headers_len: usize,
    segments: &'p [P],
}

impl<'p, P: Deref<Target = [u8]>> Merged<'p, P> {
    /// Merges as many of the first packets as possible. Returns `None` unless there are at least two.
    pub(crate) fn coalesce(packets: &'p [P]) -> Option<Self> {
        let [first, _, ..] = packets else { return None };
        let headers = headers_len(first)?;
        let (mut n, mut length) = (1, first.len());
        while let [before, next, ..] = &packets[n - 1..]
            && before.len() == first.len()
            && length + next.len() <= usize::from(u16::MAX) + headers
            && follows(before, next, headers)
        {
            n += 1;
            length += next.len() - headers;
        }
        let (segments, length) = (&packets[..n], u16::try_from(length).ok()?);
        // The checksum is the expensive test, so it comes last.
        let merges = n > 1 && is_intact(first);
        merges.then(|| Self {
            header: header(segments, headers, length),
            headers_len: headers,
            segments,
        })
    }

    /// Returns the number of merged packets.
    pub(crate) fn len(&self) -> usize {
        self.segments.len()
    }

    /// Returns what to write to the device, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let payloads = self.segments.iter().map(|segment| &segment[self.headers_len..]);
        std::iter::once(&self.header[..VIRTIO_NET_HDR_LEN + self.headers_len]).chain(payloads)
    }
}

fn u16_at(packet: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([packet[at], packet[at + 1]])
}

fn sequence(packet: &[u8]) -> u32 {
    u32::from(u16_at(packet, SEQUENCE)) << 16 | u32::from(u16_at(packet, SEQUENCE + 2))
}

/// Returns the sum of the TCP pseudo-header for a packet of `length` bytes.
fn pseudo_header(packet: &[u8], length: usize) -> u64 {
    checksum_no_fold(
        &packet[ADDRESSES..IP_HEADER_LEN],
        u64::from(PROTOCOL_TCP) + (length - IP_HEADER_LEN) as u64,
    )
}

/// Returns the combined IP and TCP header length if the packet is a plain TCP data segment.
fn headers_len(packet: &[u8]) -> Option<usize> {
    let headers = IP_HEADER_LEN + usize::from(packet.get(DATA_OFFSET)? >> 4) * 4;
    let is_plain = (IP_HEADER_LEN + TCP_HEADER_MIN..packet.len()).contains(&headers)
        && (packet[0], packet[PROTOCOL], packet[FLAGS] & !PSH) == (0x45, PROTOCOL_TCP, ACK)
        && usize::from(u16_at(packet, LENGTH)) == packet.len()
        && u16_at(packet, FRAGMENT) == DONT_FRAGMENT;
    is_plain.then_some(headers)
}

/// Returns true if both checksums of a segment are valid. The kernel does not verify those of a merged packet.
fn is_intact(segment: &[u8]) -> bool {
    checksum(&segment[..IP_HEADER_LEN], 0) == u16::MAX
        && checksum(&segment[IP_HEADER_LEN..], pseudo_header(segment, segment.len())) == u16::MAX
}

/// Returns true if `next` continues the stream of `before`, with the same headers and a payload that is no larger.
fn follows(before: &[u8], next: &[u8], headers: usize) -> bool {
    // Everything but the lengths, id, sequence number, flags and checksums.
    let same = [
        0..LENGTH,
        FRAGMENT..IP_CHECKSUM,
        ADDRESSES..SEQUENCE,
        SEQUENCE + 4..FLAGS,
        FLAGS + 1..TCP_CHECKSUM,
        TCP_CHECKSUM + 2..headers,
    ];
    (headers..=before.len()).contains(&next.len())
        && before[FLAGS] == ACK
        && sequence(next) == sequence(before).wrapping_add((before.len() - headers) as u32)
        && same.into_iter().all(|field| before[field.clone()] == next[field])
        && headers_len(next) == Some(headers)
        && is_intact(next)
}

/// Returns the headers for the merged packet of `length` bytes.
fn header(
    segments: &[impl Deref<Target = [u8]>],
    headers: usize,
    length: u16,
) -> [u8; VIRTIO_NET_HDR_LEN + IP_HEADER_LEN + TCP_HEADER_MAX] {
    let (first, last) = (&segments[0], &segments[segments.len() - 1]);
    let mut header = [0; _];
    let (virtio, packet) = header.split_at_mut(VIRTIO_NET_HDR_LEN);
    let offload = VirtioNetHdr {
        flags: NEEDS_CHECKSUM,
        gso_type: VIRTIO_NET_HDR_GSO_TCPV4,
        hdr_len: headers as u16,
        gso_size: (first.len() - headers) as u16,
        csum_start: IP_HEADER_LEN as u16,
        csum_offset: (TCP_CHECKSUM - IP_HEADER_LEN) as u16,
    };
    offload.encode(virtio).expect("the buffer has the length of that header");
    let set = |packet: &mut [u8], at: usize, value: u16| {
        packet[at..at + 2].copy_from_slice(&value.to_be_bytes());
    };
    packet[..headers].copy_from_slice(&first[..headers]);
    packet[FLAGS] = last[FLAGS];
    set(packet, LENGTH, length);
    set(packet, IP_CHECKSUM, 0);
    set(packet, IP_CHECKSUM, !checksum(&packet[..IP_HEADER_LEN], 0));
    set(packet, TCP_CHECKSUM, checksum(&[], pseudo_header(packet, length.into())));
    header
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use tun_rs::gso_split;

    use super::*;

    /// With 12 bytes of TCP options.
    const HEADERS: usize = IP_HEADER_LEN + 32;
    const SIZE: usize = 1000;

    /// Builds segment `n` of a test stream that crosses the sequence number wraparound. Applies `change` before
    /// computing the checksums.
    fn segment(n: u16, size: usize, change: impl Fn(&mut [u8])) -> Bytes {
        let mut packet = vec![n as u8; HEADERS + size];
        packet[..HEADERS].fill(0);
        packet[0] = 0x45;
        packet[LENGTH..][..2].copy_from_slice(&((HEADERS + size) as u16).to_be_bytes());
        packet[LENGTH + 2..][..2].copy_from_slice(&n.to_be_bytes());
        packet[FRAGMENT..IP_CHECKSUM].copy_from_slice(&[0x40, 0, 64, PROTOCOL_TCP]);
        packet[ADDRESSES..SEQUENCE].copy_from_slice(&[10, 0, 0, 1, 10, 0, 1, 1, 9, 9, 0, 80]);
        let sequence = (u32::MAX - 1500).wrapping_add(u32::from(n) * SIZE as u32);
        packet[SEQUENCE..][..4].copy_from_slice(&sequence.to_be_bytes());
        packet[DATA_OFFSET..=FLAGS].copy_from_slice(&[8 << 4, ACK]);
        change(&mut packet);
        let ip = !checksum(&packet[..IP_HEADER_LEN], 0);
        packet[IP_CHECKSUM..][..2].copy_from_slice(&ip.to_be_bytes());
        let tcp = !checksum(&packet[IP_HEADER_LEN..], pseudo_header(&packet, packet.len()));
        packet[TCP_CHECKSUM..][..2].copy_from_slice(&tcp.to_be_bytes());
        packet.into()
    }

    fn full(n: u16) -> Bytes {
        segment(n, SIZE, |_| ())
    }

    /// Checks how many packets are merged, and that splitting the result restores them.
    #[track_caller]
    fn check(packets: &[Bytes], n: usize) {
        let merged = Merged::coalesce(packets);
        assert_eq!(merged.as_ref().map_or(0, Merged::len), n);
        let Some(merged) = merged else { return };
        let mut written = merged.parts().collect::<Vec<_>>().concat();
        let (virtio, whole) = written.split_at_mut(VIRTIO_NET_HDR_LEN);
        assert_eq!(usize::from(u16_at(whole, LENGTH)), whole.len());
        assert_eq!(checksum(&whole[..IP_HEADER_LEN], 0), u16::MAX);
        let (mut pieces, mut sizes) = (vec![vec![0; 2 * SIZE]; n], vec![0; n]);
        let virtio = VirtioNetHdr::decode(virtio).unwrap();
        assert_eq!(gso_split(whole, virtio, &mut pieces, &mut sizes, 0, false).unwrap(), n);
        assert!(
            pieces.iter().zip(sizes).zip(packets).all(|((piece, n), sent)| piece[..n] == *sent)
        );
    }

    #[test]
    fn consecutive_segments_are_merged_up_to_64_kib() {
        check(&[full(0)], 0);
        check(&[full(0), full(1), full(2)], 3);
        check(&(0..70).map(full).collect::<Vec<_>>(), 65);
    }

    #[test]
    fn short_or_psh_segment_ends_the_merge() {
        check(&[full(0), segment(1, 7, |_| ()), full(2)], 2);
        check(&[full(0), segment(1, SIZE, |packet| packet[FLAGS] |= PSH), full(2)], 2);
    }

    #[test]
    fn gaps_and_empty_or_larger_segments_are_not_merged() {
        for next in [full(0), full(2), segment(1, 0, |_| ()), segment(1, SIZE + 1, |_| ())] {
            check(&[full(0), next], 0);
        }
    }

    #[test]
    fn only_the_id_may_differ_in_the_headers() {
        let checksums = [IP_CHECKSUM, IP_CHECKSUM + 1, TCP_CHECKSUM, TCP_CHECKSUM + 1];
        for at in (0..HEADERS).filter(|at| !checksums.contains(at)) {
            let is_id = (LENGTH + 2..FRAGMENT).contains(&at);
            let packets = [full(0), segment(1, SIZE, |packet| packet[at] ^= 1)];
            assert_eq!(Merged::coalesce(&packets).is_some(), is_id, "byte {at} differs");
        }
    }

    #[test]
    fn damaged_and_truncated_segments_are_left_to_the_kernel() {
        for at in 0..HEADERS + SIZE {
            for which in 0..2 {
                let mut packets = [full(0), full(1)];
                let mut damaged = packets[which].to_vec();
                damaged[at] ^= 0x40;
                packets[which] = damaged.into();
                check(&packets, 0);
                packets[which].truncate(at);
                check(&packets, 0);
            }
        }
    }
}
