//! Sends and receives batches of encrypted packets.

use std::io::{self, ErrorKind, IoSliceMut};
use std::os::fd::BorrowedFd;

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::bundle::{self, Bundle};
use super::cipher::{OVERHEAD, Sealer};
use muster_swarm::Sent;
use muster_swarm::wire::{self, HEADER_LEN, Hop, Kind};

/// Maximum number of bytes that the kernel accepts at once, even with GSO.
const SEND_MAX: usize = 65_507;
/// Maximum wait for space in the send buffer. One slow line must not stop the packets of all other hosts.
const SEND_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };
/// Number and size of the buffers for one read.
pub(super) const BUFFERS: usize = 8;
pub(super) const BUFFER_SIZE: usize = 1 << 16;

pub(super) struct Socket<'s> {
    pub(super) file: BorrowedFd<'s>,
    state: UdpSocketState,
    buffer: Vec<u8>,
}

impl<'s> Socket<'s> {
    pub(super) fn new(file: BorrowedFd<'s>) -> io::Result<Self> {
        Ok(Self { state: UdpSocketState::new((&file).into())?, file, buffer: Vec::new() })
    }

    /// Reads waiting packets into the chunks of `space`. Returns a description of each chunk that was filled.
    pub(super) fn receive(&self, space: &mut [u8]) -> impl Iterator<Item = RecvMeta> + use<> {
        let mut buffers: Vec<_> = space.chunks_mut(BUFFER_SIZE).map(IoSliceMut::new).collect();
        let mut metas = [RecvMeta::default(); BUFFERS];
        let n = self.state.recv((&self.file).into(), &mut buffers, &mut metas).unwrap_or_default();
        metas.into_iter().take(n)
    }

    /// Encrypts and sends the bundles that are no larger than `packet_max`.
    pub(super) fn send(
        &mut self,
        sealer: &mut Sealer,
        (hop, packet_max): (Hop, usize),
        mut bundles: &[Bundle<'_>],
    ) -> Sent {
        let overhead = OVERHEAD + hop.relayed_to.map_or(0, |_| HEADER_LEN);
        let n_packets = |bundles: &[Bundle<'_>]| bundles.iter().map(|one| one.len()).sum::<usize>();
        let mut sent = Sent::default();
        while let Some((first, others)) = bundles.split_first() {
            let size = bundle::size(first);
            if size > packet_max {
                (bundles, sent.too_large) = (others, sent.too_large + first.len());
                continue;
            }
            let stride = size + overhead;
            let n = n_segments(size, others).min(self.segments_max(stride));
            self.buffer.clear();
            for bundle in &bundles[..n] {
                if let Some(tag) = hop.relayed_to {
                    self.buffer.extend_from_slice(&wire::header(Kind::Forward, tag));
                }
                sealer.seal(bundle, &mut self.buffer);
            }
            if !self.transmit(hop, &self.buffer, stride) {
                sent.full = n_packets(bundles);
                break;
            }
            sent.packets += n_packets(&bundles[..n]);
            sent.bytes += self.buffer.len() - n * overhead;
            bundles = &bundles[n..];
        }
        sent
    }

    fn segments_max(&self, stride: usize) -> usize {
        self.state.max_gso_segments().min(SEND_MAX / stride).max(1)
    }

    /// Sends packets of `stride` bytes each. Returns false if the send buffer stays full.
    pub(super) fn transmit(&self, hop: Hop, packets: &[u8], stride: usize) -> bool {
        packets.chunks(stride * self.segments_max(stride)).all(|contents| {
            let segment_size = (contents.len() > stride).then_some(stride);
            let transmit = Transmit {
                destination: hop.to,
                ecn: None,
                contents,
                segment_size,
                src_ip: hop.from,
            };
            let is_taken = || {
                let result = self.state.try_send((&self.file).into(), &transmit);
                // Any other error is a lost packet.
                !result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            };
            is_taken() || {
                _ = poll(&mut [PollFd::new(&self.file, PollFlags::OUT)], Some(&SEND_TIMEOUT));
                is_taken()
            }
        })
    }
}

/// Returns the length of the GSO batch that starts with a bundle of `size` bytes, followed by `others`. All segments
/// must be the same size, except the last, which may be shorter.
fn n_segments(size: usize, others: &[Bundle<'_>]) -> usize {
    let n_equal = others.iter().take_while(|other| bundle::size(other) == size).count();
    1 + n_equal + usize::from(others.get(n_equal).is_some_and(|last| bundle::size(last) < size))
}
