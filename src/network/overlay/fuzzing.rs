//! Fuzz targets for packets from other hosts, which may be faulty or malicious even though they are members.

use std::net::Ipv4Addr;

use bytes::Bytes;
use ipnet::Ipv4Net;
use tun_rs::{VIRTIO_NET_HDR_LEN, handle_gro};

use super::datapath::clients::Clients;
use super::datapath::gro::Merged;
use super::table::{ExternalPacket, admits, classify_external, in_subnet, packet_addresses};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 1] = [("packets", packets_target)];

/// Filters and merges packets like those from a tunnel. The input contains packets prefixed with their length in two
/// bytes (big-endian). Accepted packets go from the sender's subnet to ours. Merging never panics and never adds
/// packets or bytes. Packets of clients outside the pool keep their length.
pub fn packets_target(bytes: &[u8]) {
    let theirs = Ipv4Net::new_assert(Ipv4Addr::new(10, 208, 16, 0), 20);
    let ours = Ipv4Net::new_assert(Ipv4Addr::new(10, 208, 0, 0), 20);
    let pool = Ipv4Net::new_assert(Ipv4Addr::new(10, 208, 0, 0), 12);
    let mut clients = Clients::default();
    let mut rest = bytes;
    let mut packets: Vec<Vec<u8>> = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk::<2>() {
        let length = usize::from(u16::from_be_bytes(*length)).min(after.len());
        let (packet, after) = after.split_at(length);
        rest = after;
        if admits(theirs, ours, packet) {
            let (source, destination) =
                packet_addresses(packet).expect("it was accepted by its addresses");
            assert!(in_subnet(theirs, source) && in_subnet(ours, destination));
            let mut buffer = Vec::with_capacity(VIRTIO_NET_HDR_LEN * 2 + 65_535);
            buffer.resize(VIRTIO_NET_HDR_LEN, 0);
            buffer.extend_from_slice(packet);
            packets.push(buffer);
        } else if classify_external(pool, (theirs, ours), packet) == Some(ExternalPacket::Request) {
            let seen = clients.track(theirs, Bytes::copy_from_slice(packet));
            assert!(seen.is_none_or(|seen| seen.len() == packet.len()));
        } else if let Some(origin) = clients.origin(packet) {
            assert_eq!(origin.restore(packet).len(), packet.len());
        }
    }
    check_merged(&packets);
    let before: usize = packets.iter().map(|packet| packet.len() - VIRTIO_NET_HDR_LEN).sum();
    let mut to_write = Vec::new();
    let (mut tcp, mut udp) = (Default::default(), Default::default());
    let joined =
        handle_gro(&mut packets, VIRTIO_NET_HDR_LEN, &mut tcp, &mut udp, true, &mut to_write);
    if joined.is_ok() {
        let written = to_write.iter().map(|index| packets[*index].len() - VIRTIO_NET_HDR_LEN);
        assert!(written.sum::<usize>() <= before, "merging added bytes");
        to_write.sort_unstable();
        to_write.dedup();
        assert!(to_write.len() <= packets.len());
    }
}

/// Merged TCP segments keep the addresses that were accepted, and gain no bytes.
fn check_merged(buffers: &[Vec<u8>]) {
    let packet = |buffer: &Vec<u8>| Bytes::copy_from_slice(&buffer[VIRTIO_NET_HDR_LEN..]);
    let packets: Vec<Bytes> = buffers.iter().map(packet).collect();
    for at in 0..packets.len() {
        let Some(merged) = Merged::coalesce(&packets[at..]) else { continue };
        let whole = merged.parts().collect::<Vec<_>>().concat();
        let (whole, segments) = (&whole[VIRTIO_NET_HDR_LEN..], &packets[at..at + merged.len()]);
        assert!(
            segments.iter().all(|segment| packet_addresses(segment) == packet_addresses(whole))
        );
        assert!(whole.len() <= segments.iter().map(Bytes::len).sum(), "merging added bytes");
    }
}
