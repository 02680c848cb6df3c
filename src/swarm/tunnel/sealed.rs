//! Sends a tunnel's packets beside its QUIC connection: on the same socket and path, with keys exported from its TLS
//! session.
//!
//! QUIC tracks and acknowledges every packet, and passes each through several tasks. Container traffic needs none of
//! that. The connection still authenticates the peer, finds the path MTU and notices a restarted agent. For this, it
//! gets probes while packets flow.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use quinn::udp::Transmit;
use quinn::{AsyncUdpSocket, Connection, Side};
use tokio::sync::mpsc;

use super::cipher::{OVERHEAD, Opener, Sealer};
use super::{BATCH_SIZE, Sent};
use crate::paths::{Batch, Paths, Session};

/// Label for exporting keys from TLS (RFC 5705, 4).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-muster-tunnel";
/// Minimum interval between probes. QUIC lowers the MTU after four large ones were lost.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Packets up to this size fit through every path that QUIC works on.
const SAFE_PACKET_SIZE: usize = 1200 - OVERHEAD;

/// Both directions of a tunnel.
pub(super) struct SealedChannel {
    paths: Arc<Paths>,
    outgoing: Mutex<Outgoing>,
    incoming: tokio::sync::Mutex<(Opener, mpsc::Receiver<Batch>)>,
}

struct Outgoing {
    sealer: Sealer,
    /// When the next probes may be sent, for small and for large packets.
    next_probes: [Instant; 2],
}

/// Returns the session and the secret for the packets that `sender` sends.
fn export(connection: &Connection, sender: Side) -> Option<(Session, [u8; 32])> {
    let context = if sender.is_client() { b"client" } else { b"server" };
    let mut material = [0; 4 + 32];
    connection.export_keying_material(&mut material, EXPORTER_LABEL, context).ok()?;
    let [s0, s1, s2, s3, secret @ ..] = material;
    Some((Session(u32::from_be_bytes([s0, s1, s2, s3])), secret))
}

/// Returns the length of the GSO batch that starts with a packet of `size` bytes, followed by `others`. All segments
/// must be the same size, except the last, which may be shorter.
fn n_segments(size: usize, others: &[&[u8]]) -> usize {
    let n_equal = others.iter().take_while(|packet| packet.len() == size).count();
    1 + n_equal + usize::from(others.get(n_equal).is_some_and(|last| last.len() < size))
}

impl SealedChannel {
    /// Starts receiving packets. Call it only once per connection; see [`Sealer::new`]. Returns `None` in the rare
    /// case that another tunnel has the same session.
    pub(super) fn new(connection: &Connection, paths: &Arc<Paths>) -> Option<Self> {
        let (theirs, secret) = export(connection, !connection.side())?;
        let incoming = (Opener::new(&secret), paths.sessions().add(theirs)?);
        let (ours, secret) = export(connection, connection.side())?;
        let outgoing =
            Outgoing { sealer: Sealer::new(ours, &secret), next_probes: [Instant::now(); 2] };
        Some(Self {
            paths: Arc::clone(paths),
            outgoing: Mutex::new(outgoing),
            incoming: tokio::sync::Mutex::new(incoming),
        })
    }

    fn outgoing(&self) -> MutexGuard<'_, Outgoing> {
        // The counter is incremented before use, so a panic cannot cause nonce reuse.
        self.outgoing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`super::Tunnel::send`].
    pub(super) async fn send(
        &self,
        connection: &Connection,
        mut packets: &[&[u8]],
        buffer: &mut Vec<u8>,
    ) -> Sent {
        let packet_max = connection.max_datagram_size().unwrap_or_default();
        let (mut sent, mut largest) = (Sent::default(), 0);
        while let Some((first, others)) = packets.split_first() {
            let size = first.len();
            if size > packet_max {
                packets = others;
                sent.too_large += 1;
                continue;
            }
            largest = largest.max(size);
            let n = n_segments(size, others).min(self.paths.segments_max(size + OVERHEAD));
            self.seal(&packets[..n], buffer);
            packets = &packets[n..];
            match self.transmit(connection, buffer, (n > 1).then_some(size + OVERHEAD)).await {
                Ok(()) => {
                    sent.packets += n;
                    sent.bytes += buffer.len() - n * OVERHEAD;
                }
                Err(_) => sent.closed += n,
            }
        }
        self.probe(connection, (largest > SAFE_PACKET_SIZE).then_some(packet_max));
        sent
    }

    /// Replaces the content of `buffer` with the encrypted packets.
    fn seal(&self, packets: &[&[u8]], buffer: &mut Vec<u8>) {
        buffer.clear();
        let sealer = &mut self.outgoing().sealer;
        packets.iter().for_each(|packet| sealer.seal(packet, buffer));
    }

    /// Passes segments to the socket. Waits while its buffer is full, as all other senders have to.
    async fn transmit(
        &self,
        connection: &Connection,
        contents: &[u8],
        segment_size: Option<usize>,
    ) -> io::Result<()> {
        let (destination, src_ip) = (connection.remote_address(), connection.local_ip());
        let transmit = Transmit { destination, ecn: None, contents, segment_size, src_ip };
        loop {
            match self.paths.try_send(&transmit) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
            let mut poller = Arc::clone(&self.paths).create_io_poller();
            std::future::poll_fn(|cx| poller.as_mut().poll_writable(cx)).await?;
            // Messages between the agents wait for the same space, and go first.
            tokio::task::yield_now().await;
        }
    }

    /// Sends a probe if one is due: a large one after large packets, or else an empty one. It is sent alone, because
    /// QUIC only suspects the MTU if no small packet is lost along with it.
    fn probe(&self, connection: &Connection, large: Option<usize>) {
        let now = Instant::now();
        let next = &mut self.outgoing().next_probes[usize::from(large.is_some())];
        if now >= *next {
            *next = now + PROBE_INTERVAL;
            // The tunnel may have closed, or its MTU may have changed.
            let _ = connection.send_datagram(vec![0; large.unwrap_or_default()].into());
        }
    }

    /// See [`super::Tunnel::receive`].
    pub(super) async fn receive(&self, connection: &Connection, packets: &mut Vec<Bytes>) -> bool {
        let (opener, batches) = &mut *self.incoming.lock().await;
        while packets.is_empty() {
            // Both branches are cancel-safe.
            let batch = tokio::select! {
                biased;
                batch = batches.recv() => batch,
                probe = connection.read_datagram() => match probe {
                    Ok(_) => continue,
                    Err(_) => None,
                },
            };
            // A removed host may go on sending.
            let Some(batch) = batch.filter(|_| connection.close_reason().is_none()) else {
                return false;
            };
            let mut next = Some(batch);
            while let Some(batch) = next {
                packets.extend(batch.filter_map(|mut packet| {
                    let content = opener.open(&mut packet)?;
                    packet.truncate(content.end);
                    packet.advance(content.start);
                    Some(packet.freeze())
                }));
                next = (packets.len() < BATCH_SIZE).then(|| batches.try_recv().ok()).flatten();
            }
        }
        true
    }
}
