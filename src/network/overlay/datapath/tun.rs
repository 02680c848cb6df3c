//! Reads and writes a queue of the TUN device. The kernel passes up to 64 KiB of a stream as one packet, in both
//! directions.

use std::io::{self, IoSlice};
use std::ops::{Deref, Range};
use std::os::fd::BorrowedFd;

use rustix::io::Errno;
use tun_rs::{
    VIRTIO_NET_HDR_GSO_UDP_L4, VIRTIO_NET_HDR_LEN, VirtioNetHdr, checksum, gso_split, handle_gro,
};

use super::gro::{Merged, NEEDS_CHECKSUM};

/// Largest packet that the kernel passes at once, including its header.
const GSO_SIZE_MAX: usize = VIRTIO_NET_HDR_LEN + 65_535;
/// A batch is complete with this many packets or bytes. It then still fits into the processor's cache.
const BATCH_PACKETS: usize = 64;
const BATCH_BYTES: usize = 48 << 10;
/// Room for the segments of one packet. Small segments are mostly headers.
const SEGMENTS_BYTES: usize = 3 * GSO_SIZE_MAX;
const UDP_HEADER_LEN: u16 = 8;
/// Shorter packets are not worth the copies that merging them takes.
const MERGE_MIN: usize = 1000;

/// Packets that were read together.
pub(super) struct Batch {
    whole: Vec<u8>,
    bytes: Vec<u8>,
    packets: Vec<Range<usize>>,
}

impl Batch {
    pub(super) fn new() -> Self {
        // The kernel only allocates memory for the part that is used.
        let bytes = vec![0; BATCH_BYTES + SEGMENTS_BYTES];
        Self { whole: vec![0; GSO_SIZE_MAX], bytes, packets: Vec::new() }
    }

    /// Returns the packets that are waiting in a queue.
    ///
    /// # Errors
    ///
    /// If the device was deleted.
    pub(super) fn read(&mut self, queue: BorrowedFd<'_>) -> io::Result<Vec<&[u8]>> {
        self.packets.clear();
        while self.packets.len() < BATCH_PACKETS && self.end() < BATCH_BYTES {
            match rustix::io::read(queue, &mut self.whole[..]) {
                Ok(length) => _ = self.split(length),
                Err(error @ (Errno::BADF | Errno::BADFD | Errno::IO)) => return Err(error.into()),
                Err(_) => break,
            }
        }
        Ok(self.packets.iter().map(|packet| &self.bytes[packet.clone()]).collect())
    }

    fn end(&self) -> usize {
        self.packets.last().map_or(0, |last| last.end)
    }

    /// Does what the kernel has left to the device: segmentation and checksums. Drops a malformed packet.
    fn split(&mut self, length: usize) -> Option<()> {
        let end = self.end();
        let (header, packet) =
            self.whole.get_mut(..length)?.split_at_mut_checked(VIRTIO_NET_HDR_LEN)?;
        let mut header = VirtioNetHdr::decode(header).ok()?;
        let start = usize::from(header.csum_start);
        if header.gso_type == 0 {
            if header.flags & NEEDS_CHECKSUM != 0 {
                let transport = packet.get_mut(start..)?;
                // The field holds the sum of the pseudo-header. To UDP, zero would mean that there is no checksum.
                let sum = Some(!checksum(transport, 0)).filter(|sum| *sum != 0).unwrap_or(u16::MAX);
                *transport.get_mut(header.csum_offset.into()..)?.first_chunk_mut()? =
                    sum.to_be_bytes();
            }
            self.bytes[end..end + packet.len()].copy_from_slice(packet);
            self.packets.push(end..end + packet.len());
            return Some(());
        }
        // The kernel's value may include the payload.
        header.hdr_len = header.csum_start.checked_add(match header.gso_type {
            VIRTIO_NET_HDR_GSO_UDP_L4 => UDP_HEADER_LEN,
            _ => u16::from(packet.get(start + 12)? >> 4) * 4,
        })?;
        let n = packet.len().checked_div(header.gso_size.into())? + 1;
        let stride = usize::from(header.hdr_len) + usize::from(header.gso_size);
        let mut slots: Vec<&mut [u8]> =
            self.bytes[end..].chunks_exact_mut(stride).take(n).collect();
        let (mut sizes, is_ipv6) = (vec![0; slots.len()], packet.first()? >> 4 == 6);
        let n = gso_split(packet, header, &mut slots, &mut sizes, 0, is_ipv6).ok()?;
        let starts = (end..).step_by(stride);
        self.packets.extend(starts.zip(&sizes[..n]).map(|(start, size)| start..start + size));
        Some(())
    }
}

/// Passes packets to the kernel.
#[derive(Default)]
pub(super) struct Writer {
    buffers: Vec<Vec<u8>>,
}

impl Writer {
    /// Writes packets in order, merged where possible.
    pub(super) fn write(&mut self, queue: BorrowedFd<'_>, packets: &[impl Deref<Target = [u8]>]) {
        let (mut written, mut at) = (0, 0);
        while at < packets.len() {
            let Some(merged) = Merged::coalesce(&packets[at..]) else {
                at += 1;
                continue;
            };
            self.write_others(queue, &packets[written..at]);
            write(queue, &merged.parts().map(IoSlice::new).collect::<Vec<_>>());
            at += merged.len();
            written = at;
        }
        self.write_others(queue, &packets[written..]);
    }

    /// Writes packets that [`Merged`] does not handle, such as those of a stream over IPv6.
    fn write_others(&mut self, queue: BorrowedFd<'_>, packets: &[impl Deref<Target = [u8]>]) {
        if !matches!(packets, [first, _, ..] if first.len() >= MERGE_MIN) {
            for packet in packets {
                write(queue, &[IoSlice::new(&[0; VIRTIO_NET_HDR_LEN]), IoSlice::new(packet)]);
            }
            return;
        }
        // The first of several packets is extended with the others, which requires preallocated space.
        let new_buffer = || Vec::with_capacity(GSO_SIZE_MAX + VIRTIO_NET_HDR_LEN);
        self.buffers.resize_with(packets.len().max(self.buffers.len()), new_buffer);
        let filled = &mut self.buffers[..packets.len()];
        for (buffer, packet) in filled.iter_mut().zip(packets) {
            buffer.clear();
            buffer.resize(VIRTIO_NET_HDR_LEN, 0);
            buffer.extend_from_slice(packet);
        }
        let (mut tcp, mut udp, mut left) = Default::default();
        // Kernels before 6.2 reject merged UDP packets.
        if handle_gro(filled, VIRTIO_NET_HDR_LEN, &mut tcp, &mut udp, false, &mut left).is_ok() {
            left.into_iter().for_each(|index| write(queue, &[IoSlice::new(&filled[index])]));
        }
    }
}

fn write(queue: BorrowedFd<'_>, parts: &[IoSlice<'_>]) {
    if let Err(error) = rustix::io::writev(queue, parts) {
        tracing::debug!(%error, "the kernel rejected a packet");
    }
}
