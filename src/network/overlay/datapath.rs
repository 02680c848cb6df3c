//! Moves packets between the device and the tunnels. Like a router, drops and counts packets that cannot be sent.
//!
//! Nearly all packets travel between the subnets of two hosts. Only packets of clients outside the cluster require a
//! lookup in [`Clients`].

use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use ipnet::Ipv4Net;
use tokio::sync::Mutex;
use tun_rs::{AsyncDevice, GROTable, VIRTIO_NET_HDR_LEN};

use super::clients::{Clients, Origin};
use super::gro::Merged;
use super::peers::{Peer, Peers, count};
use super::table::{
    ExternalPacket, admits, classify_external, is_client, packet_addresses, routing_address,
};
use muster_swarm::{Sent, Tunnel};

/// Largest segment that the kernel passes at once (with GSO), including its header.
const GSO_SEGMENT_MAX: usize = VIRTIO_NET_HDR_LEN + 65_535;
/// Maximum number of packets in such a segment.
const GSO_PACKETS_MAX: usize = 256;
/// Buffer size for one packet. The device's MTU is lower, as it depends on the tunnels.
const PACKET_BUFFER_SIZE: usize = 6656;
/// Batch size in packets, for reads and writes.
const BATCH_SIZE: usize = 128;

/// Connections of clients outside the cluster, for both directions.
#[derive(Debug, Clone)]
pub(super) struct Gateway {
    pool: Ipv4Net,
    clients: Arc<std::sync::Mutex<Clients>>,
}

impl Gateway {
    pub(super) fn new(pool: Ipv4Net) -> Self {
        Self { pool, clients: Arc::default() }
    }

    fn with_clients<T>(&self, work: impl FnOnce(&mut Clients) -> T) -> T {
        // A panic leaves no partial entries.
        work(&mut self.clients.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the packet to deliver for one that [`admits`] rejected, or `None` to drop it.
    fn admit(&self, theirs: Ipv4Net, ours: Ipv4Net, packet: Bytes) -> Option<Bytes> {
        match classify_external(self.pool, (theirs, ours), &packet)? {
            // The kernel drops it if it is not a reply to a connection through this host.
            ExternalPacket::Reply => Some(packet),
            ExternalPacket::Request => self.with_clients(|clients| clients.track(theirs, packet)),
        }
    }

    /// Sends a container's replies to a client back through the hosts that the client connected to.
    async fn reply(&self, peers: &Peers, client: IpAddr, packets: &[&[u8]], buffer: &mut Vec<u8>) {
        if !is_client(self.pool, client) {
            return;
        }
        let routed: Vec<(Option<Origin>, &[u8])> = self.with_clients(|clients| {
            packets.iter().map(|packet| (clients.origin(packet), *packet)).collect()
        });
        for same in routed.chunk_by(|a, b| a.0 == b.0) {
            let (Some(origin), _) = same[0] else {
                self.broadcast(peers, same[0].1, buffer).await;
                continue;
            };
            let Some(peer) = peers.table().get(origin.host).cloned() else { continue };
            let restored: Vec<Bytes> =
                same.iter().map(|(_, reply)| origin.restore(reply)).collect();
            let restored: Vec<&[u8]> = restored.iter().map(Bytes::as_ref).collect();
            send(&peer, &restored, buffer).await;
        }
    }

    /// Sends a reply to all hosts, because the agent has restarted and lost its entry. One packet is enough: the
    /// client's response reveals the host.
    async fn broadcast(&self, peers: &Peers, reply: &[u8], buffer: &mut Vec<u8>) {
        if self.with_clients(|clients| clients.may_broadcast(Instant::now())) {
            let table = peers.table();
            for peer in
                table.iter().filter(|peer| peer.preserves_client_ip() && peer.tunnel().is_some())
            {
                send(peer, &[reply], buffer).await;
            }
        }
    }
}

/// Forwards packets from the kernel to other hosts. Returns when the device is gone.
pub(super) async fn forward_outbound(
    device: Arc<AsyncDevice>,
    peers: Arc<Peers>,
    gateway: Gateway,
) -> io::Error {
    let mut whole = vec![0; GSO_SEGMENT_MAX];
    // The kernel only allocates memory for the part that is used.
    let mut space = vec![0; (BATCH_SIZE + GSO_PACKETS_MAX) * PACKET_BUFFER_SIZE];
    let mut pieces: Vec<&mut [u8]> = space.chunks_mut(PACKET_BUFFER_SIZE).collect();
    let mut buffer = Vec::new();
    let mut sizes = vec![0; pieces.len()];
    loop {
        let n = match read(&device, &mut whole, &mut pieces, &mut sizes).await {
            Ok(n) => n,
            Err(error) => return error,
        };
        let packets = pieces.iter().zip(&sizes).take(n).map(|(piece, size)| &piece[..*size]);
        let packets: Vec<&[u8]> = packets.collect();
        let destination = |packet: &[u8]| packet_addresses(packet).map(|(_, to)| to);
        for packets in packets.chunk_by(|a, b| destination(a) == destination(b)) {
            let Some(to) = destination(packets[0]) else { continue };
            match routing_address(to).and_then(|routed| peers.find(routed)) {
                Some(peer) => send(&peer, packets, &mut buffer).await,
                None => gateway.reply(&peers, to, packets, &mut buffer).await,
            }
        }
        // A container that floods the device must not keep this thread from reading the socket.
        if n >= BATCH_SIZE {
            tokio::task::yield_now().await;
        }
    }
}

/// Waits for a packet, then drains the queue to fill a batch. Returns the number of packets.
///
/// # Errors
///
/// If the device is gone or invalid.
async fn read(
    device: &AsyncDevice,
    whole: &mut [u8],
    pieces: &mut [&mut [u8]],
    sizes: &mut [usize],
) -> io::Result<usize> {
    let mut n = 0;
    while n < BATCH_SIZE {
        let (pieces, sizes) = (&mut pieces[n..], &mut sizes[n..]);
        let read = match n {
            0 => device.recv_multiple(whole, pieces, sizes, 0).await,
            _ => device.try_recv_multiple(whole, pieces, sizes, 0),
        };
        match read {
            Ok(more) => n += more,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) if is_fatal(&error) => return Err(error),
            Err(error) => tracing::debug!(%error, "cannot read a packet from the kernel"),
        }
    }
    Ok(n)
}

fn is_fatal(error: &io::Error) -> bool {
    // EBADF, EBADFD and EIO: the device was deleted.
    matches!(error.raw_os_error(), Some(9 | 77 | 5))
}

async fn send(peer: &Peer, packets: &[&[u8]], buffer: &mut Vec<u8>) {
    let Some(tunnel) = peer.tunnel() else { return count(&peer.counters.no_tunnel, packets.len()) };
    let Sent { packets, bytes, full, too_large, closed } = tunnel.send(packets, buffer).await;
    let counters = &peer.counters;
    count(&counters.sent, packets);
    count(&counters.sent_bytes, bytes);
    count(&counters.full, full);
    count(&counters.too_large, too_large);
    count(&counters.no_tunnel, closed);
}

/// Passes packets to the kernel. Shared by all tunnels, because it needs a large buffer to merge packets.
pub(super) struct Writer {
    device: Arc<AsyncDevice>,
    table: GROTable,
    buffers: Vec<Vec<u8>>,
}

impl Writer {
    pub(super) fn new(device: Arc<AsyncDevice>) -> Self {
        Self { device, table: GROTable::default(), buffers: Vec::new() }
    }

    /// Passes packets to the kernel in order, merged where possible.
    async fn write(&mut self, packets: &[Bytes]) {
        let (mut written, mut at) = (0, 0);
        while at < packets.len() {
            let Some(merged) = Merged::coalesce(&packets[at..]) else {
                at += 1;
                continue;
            };
            self.write_unmerged(&packets[written..at]).await;
            let parts: Vec<IoSlice<'_>> = merged.parts().map(IoSlice::new).collect();
            log_rejection(self.device.send_vectored(&parts).await);
            at += merged.len();
            written = at;
        }
        self.write_unmerged(&packets[written..]).await;
    }

    /// Writes packets that [`Merged`] does not handle.
    async fn write_unmerged(&mut self, packets: &[Bytes]) {
        if let [packet] = packets {
            let parts = [IoSlice::new(&[0; VIRTIO_NET_HDR_LEN]), IoSlice::new(packet)];
            return log_rejection(self.device.send_vectored(&parts).await);
        }
        if self.buffers.len() < packets.len() {
            // The first of several packets is extended with the others, which requires preallocated space. The kernel
            // only allocates memory for the part that is used.
            let new_buffer = || Vec::with_capacity(GSO_SEGMENT_MAX + VIRTIO_NET_HDR_LEN);
            self.buffers.resize_with(packets.len(), new_buffer);
        }
        let filled = &mut self.buffers[..packets.len()];
        for (buffer, packet) in filled.iter_mut().zip(packets) {
            buffer.clear();
            buffer.resize(VIRTIO_NET_HDR_LEN, 0);
            buffer.extend_from_slice(packet);
        }
        log_rejection(self.device.send_multiple(&mut self.table, filled, VIRTIO_NET_HDR_LEN).await);
    }
}

fn log_rejection(written: io::Result<usize>) {
    if let Err(error) = written {
        tracing::debug!(%error, "the kernel rejected a packet");
    }
}

/// Closes a tunnel when its reader ends for any reason, including a panic, so that a new one is opened.
struct CloseGuard(Tunnel);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Forwards packets from a host to the kernel until the tunnel is closed.
pub(super) async fn forward_inbound(
    tunnel: Tunnel,
    peer: Arc<Peer>,
    ours: Ipv4Net,
    gateway: Gateway,
    writer: Arc<Mutex<Writer>>,
) {
    let _closes = CloseGuard(tunnel.clone());
    let (mut received, mut admitted) = (Vec::new(), Vec::new());
    while tunnel.receive(&mut received).await {
        let n = received.len();
        admitted.extend(received.drain(..).filter_map(|packet| {
            match admits(peer.subnet, ours, &packet) {
                true => Some(packet),
                false => gateway.admit(peer.subnet, ours, packet),
            }
        }));
        count(&peer.counters.received, admitted.len());
        count(&peer.counters.received_bytes, admitted.iter().map(Bytes::len).sum());
        count(&peer.counters.foreign, n - admitted.len());
        for together in admitted.chunks(BATCH_SIZE) {
            writer.lock().await.write(together).await;
        }
        admitted.clear();
    }
}
