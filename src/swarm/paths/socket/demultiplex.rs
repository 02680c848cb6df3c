//! Dispatches received packets to QUIC, path discovery, the relay or the datapath.

use std::net::SocketAddr;
use std::sync::PoisonError;
use std::time::Instant;

use quinn::udp::RecvMeta;

use super::{Paths, canonical, is_alias};
use crate::paths::peer::PathAddress;
use crate::paths::table::Outbox;
use crate::paths::wire::{self, HEADER_LEN, Kind, Session, Tag};

/// Set in the first byte of QUIC's handshake packets (RFC 8999, 5.1).
const LONG_HEADER: u8 = 0x80;

/// Returns the header of a packet, and its session if it is a container packet for this host.
fn classify(packet: &[u8]) -> (Option<(Kind, Tag)>, Option<Session>) {
    let header = wire::parse(packet);
    let is_relayed = matches!(header, Some((Kind::Forwarded, _)));
    (header, wire::session(if is_relayed { &packet[HEADER_LEN..] } else { packet }))
}

impl Paths {
    /// Handles non-QUIC packets, and compacts the QUIC packets at the start of the buffer. GRO coalesces packets by
    /// source address, so a buffer can contain both.
    pub(super) fn demultiplex(&self, buffer: &mut [u8], meta: &mut RecvMeta) {
        let (from, stride) = (canonical(meta.addr), meta.stride.max(1));
        let received = *meta;
        meta.len = 0;
        if is_alias(from) {
            return;
        }
        let (mut out, mut start) = (Outbox::new(), 0);
        while start < received.len {
            let class = classify(&buffer[start..received.len.min(start + stride)]);
            let same = buffer[start..received.len].chunks(stride);
            let length: usize = same.take_while(|p| classify(p) == class).map(<[u8]>::len).sum();
            let run = start..start + length;
            start = run.end;
            match class {
                (_, Some(_)) => self.divert(&buffer[run], stride),
                (None, None) => {
                    let addr = self.to_socket_family(self.with_table(|table| table.incoming(from)));
                    // The sender may have been given its alias during a handshake, when QUIC does not allow migration.
                    // So deliver handshake packets from both addresses; QUIC drops the copy that does not match.
                    let packets = buffer[run.clone()].chunks(stride);
                    let copies: Vec<_> = packets
                        .filter(|packet| packet[0] & LONG_HEADER != 0 && is_alias(addr))
                        .map(|packet| (RecvMeta { len: packet.len(), ..received }, packet.to_vec()))
                        .collect();
                    let aliased = RecvMeta { addr, len: length, ..received };
                    self.append_packets(buffer, meta, aliased, run.start);
                    copies.into_iter().for_each(|(meta, packet)| self.defer(meta, packet));
                }
                (Some((Kind::Probe, _)), None) => {
                    let path = (PathAddress::Direct(from), received.dst_ip);
                    for packet in buffer[run].chunks(stride) {
                        self.with_table(|table| {
                            table.handle_probe(Instant::now(), path, packet, &mut out)
                        });
                    }
                }
                (Some((Kind::Forward, target)), None) => {
                    self.relay(&mut buffer[run], stride, from, target)
                }
                (Some((Kind::Forwarded, source)), None) => {
                    for at in run.clone().step_by(stride) {
                        let inner = at + HEADER_LEN..run.end.min(at + stride);
                        let (len, packet) = (inner.len(), &buffer[inner]);
                        let alias = self.with_table(|table| {
                            table.handle_relayed(Instant::now(), (from, source), packet, &mut out)
                        });
                        let Some(addr) = alias.map(|alias| self.to_socket_family(alias)) else {
                            continue;
                        };
                        let packet = RecvMeta { addr, len, stride: len.max(1), ..received };
                        self.append_packets(buffer, meta, packet, at + HEADER_LEN);
                    }
                }
            }
        }
        self.send_probes(out);
    }

    /// Appends the packets at `start` to the batch `kept`. Defers them if their source or segment size does not match.
    fn append_packets(&self, buffer: &mut [u8], kept: &mut RecvMeta, more: RecvMeta, start: usize) {
        let bytes = start..start + more.len;
        if kept.len == 0 {
            *kept = RecvMeta { len: 0, ..more };
        }
        // Only the last packet of a buffer may be shorter than the others.
        let fits = more.stride == kept.stride || more.len <= kept.stride.min(more.stride);
        if kept.addr != more.addr || !fits || !kept.len.is_multiple_of(kept.stride.max(1)) {
            return self.defer(more, buffer[bytes].to_vec());
        }
        if start != kept.len {
            buffer.copy_within(bytes, kept.len);
        }
        kept.len += more.len;
    }

    fn defer(&self, meta: RecvMeta, packets: Vec<u8>) {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner).push_back((meta, packets));
    }

    /// Relays packets of `stride` bytes each. Drops them if the send buffer is full.
    fn relay(&self, packets: &mut [u8], stride: usize, from: SocketAddr, target: Tag) {
        let found = self.with_table(|table| table.forward(Instant::now(), from, target));
        let Some((hop, sender)) = found else { return };
        for packet in packets.chunks_mut(stride) {
            packet[..HEADER_LEN].copy_from_slice(&wire::header(Kind::Forwarded, sender));
        }
        for batch in packets.chunks(stride * self.socket.max_transmit_segments()) {
            let _ = self.send(hop, batch, (batch.len() > stride).then_some(stride));
        }
    }
}
