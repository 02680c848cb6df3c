//! Moves packets between the device and the tunnels. Like a router, drops and counts packets that cannot be sent.
//!
//! Nearly all packets travel between the subnets of two hosts. Only packets of clients outside the cluster require a
//! lookup in [`Clients`].

use std::io;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ipnet::Ipv4Net;
use tokio::sync::Mutex;
use tun_rs::{AsyncDevice, GROTable, VIRTIO_NET_HDR_LEN};

use super::clients::Clients;
use super::peers::{Peer, Peers, count};
use super::table::{Outside, admits, ends, is_client, outside, place};
use muster_swarm::{Tunnel, Unsent};

/// Largest segment that the kernel passes at once (with GSO), including its header.
const WHOLE: usize = VIRTIO_NET_HDR_LEN + 65_535;
/// Maximum number of packets in such a segment.
const PIECES: usize = 256;
/// Buffer size for one packet. The device's MTU is lower, as it depends on the tunnels.
const PIECE: usize = 6656;
/// Maximum number of received packets that are passed to the kernel together, merged with GRO where possible.
const TOGETHER: usize = 128;
/// Maximum time a packet waits for space in a tunnel. While the device is not read, the kernel holds back senders,
/// which is better than dropping packets, but one host must not delay packets for all others.
const PATIENCE: Duration = Duration::from_millis(2);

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
        match outside(self.pool, (theirs, ours), &packet)? {
            // The kernel drops it if it is not a reply to a connection through this host.
            Outside::Reply => Some(packet),
            Outside::Request => self.with_clients(|clients| clients.arrived(theirs, packet)),
        }
    }

    /// Sends a container's replies to a client back through the host that the client connected to.
    async fn reply<'p>(
        &self,
        peers: &Peers,
        client: IpAddr,
        mut packets: impl Iterator<Item = &'p [u8]>,
    ) {
        let Some(first) = packets.next().filter(|_| is_client(self.pool, client)) else { return };
        if let Some(origin) = self.with_clients(|clients| clients.origin(first)) {
            let Some(peer) = peers.table().get(origin.host).cloned() else { return };
            let Some(tunnel) = peer.tunnel() else { return count(&peer.counters.no_tunnel, 1) };
            for packet in std::iter::once(first).chain(packets) {
                send(&peer, &tunnel, origin.restore(packet)).await;
            }
        } else if self.with_clients(|clients| clients.may_broadcast(Instant::now())) {
            // The agent has restarted and lost the entry. One packet is enough: the client's response reveals the host.
            for peer in peers.table().iter().filter(|peer| peer.keeps_clients()) {
                if let Some(tunnel) = peer.tunnel() {
                    send(peer, &tunnel, Bytes::copy_from_slice(first)).await;
                }
            }
        }
    }
}

/// Forwards packets from the kernel to other hosts. Returns when the device is gone.
pub(super) async fn outwards(
    device: Arc<AsyncDevice>,
    peers: Arc<Peers>,
    gateway: Gateway,
) -> io::Error {
    let mut whole = vec![0; WHOLE];
    // The kernel only allocates memory for the part that is used.
    let mut pieces: Vec<Vec<u8>> = std::iter::repeat_with(|| vec![0; PIECE]).take(PIECES).collect();
    let mut sizes = vec![0; PIECES];
    loop {
        let read = device.recv_multiple(&mut whole, &mut pieces, &mut sizes, 0).await;
        let n = match read {
            Ok(n) => n,
            // The device is gone or invalid. Other errors concern a single packet.
            Err(error) if is_fatal(&error) => return error,
            Err(error) => {
                tracing::debug!(%error, "cannot read a packet from the kernel");
                continue;
            }
        };
        let packets = pieces.iter().zip(&sizes).take(n).map(|(piece, size)| &piece[..*size]);
        // The packets of one read were segmented from one, so all have the same destination.
        let Some((_, to)) = packets.clone().next().and_then(ends) else { continue };
        let Some(peer) = place(to).and_then(|place| peers.find(place)) else {
            gateway.reply(&peers, to, packets).await;
            continue;
        };
        let Some(tunnel) = peer.tunnel() else {
            count(&peer.counters.no_tunnel, n);
            continue;
        };
        for packet in packets {
            send(&peer, &tunnel, Bytes::copy_from_slice(packet)).await;
        }
    }
}

fn is_fatal(error: &io::Error) -> bool {
    // EBADF, EBADFD and EIO: the device was deleted.
    matches!(error.raw_os_error(), Some(9 | 77 | 5))
}

async fn send(peer: &Peer, tunnel: &Tunnel, packet: Bytes) {
    let counters = &peer.counters;
    let length = packet.len();
    let sent = match tunnel.send(packet) {
        Err(Unsent::Full(packet)) if !peer.stuck.load(Ordering::Relaxed) => {
            let sent = tokio::time::timeout(PATIENCE, tunnel.send_when_room(packet)).await;
            sent.unwrap_or_else(|_| Err(Unsent::Full(Bytes::new())))
        }
        sent => sent,
    };
    let stuck = matches!(sent, Err(Unsent::Full(_)));
    peer.stuck.store(stuck, Ordering::Relaxed);
    match sent {
        Ok(()) => {
            count(&counters.sent, 1);
            count(&counters.sent_bytes, length);
        }
        Err(Unsent::Full(_)) => count(&counters.full, 1),
        Err(Unsent::TooLarge) => count(&counters.too_large, 1),
        Err(Unsent::Ended) => count(&counters.no_tunnel, 1),
    }
}

/// Passes packets to the kernel. Shared by all tunnels, because it needs a large buffer to merge packets.
pub(super) struct Writer {
    device: Arc<AsyncDevice>,
    table: GROTable,
    rooms: Vec<Vec<u8>>,
}

impl Writer {
    pub(super) fn new(device: Arc<AsyncDevice>) -> Self {
        // The first of several packets is extended with the others, which requires preallocated space. The kernel only
        // allocates memory for the part that is used.
        let room = || Vec::with_capacity(WHOLE + VIRTIO_NET_HDR_LEN);
        let rooms = std::iter::repeat_with(room).take(TOGETHER).collect();
        Self { device, table: GROTable::default(), rooms }
    }

    /// Passes at most [`TOGETHER`] packets to the kernel.
    async fn write(&mut self, packets: &[Bytes]) {
        for (room, packet) in self.rooms.iter_mut().zip(packets) {
            room.clear();
            room.resize(VIRTIO_NET_HDR_LEN, 0);
            room.extend_from_slice(packet);
        }
        let n = packets.len().min(self.rooms.len());
        let filled = &mut self.rooms[..n];
        let sent = self.device.send_multiple(&mut self.table, filled, VIRTIO_NET_HDR_LEN).await;
        if let Err(error) = sent {
            tracing::debug!(%error, "the kernel rejected a packet");
        }
    }
}

/// Closes a tunnel when its reader ends for any reason, including a panic, so that a new one is opened.
struct Closes(Tunnel);

impl Drop for Closes {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Forwards packets from a host to the kernel until the tunnel is closed.
pub(super) async fn inwards(
    tunnel: Tunnel,
    peer: Arc<Peer>,
    ours: Ipv4Net,
    gateway: Gateway,
    writer: Arc<Mutex<Writer>>,
) {
    let _closes = Closes(tunnel.clone());
    let mut packets = Vec::with_capacity(TOGETHER);
    while let Some(first) = tunnel.receive().await {
        packets.clear();
        let mut next = Some(first);
        while let Some(packet) = next {
            // An empty packet only tests the tunnel.
            let is_test = packet.is_empty();
            let admitted = match admits(peer.subnet, ours, &packet) {
                true => Some(packet),
                false => gateway.admit(peer.subnet, ours, packet),
            };
            match admitted {
                Some(packet) => {
                    count(&peer.counters.received, 1);
                    count(&peer.counters.received_bytes, packet.len());
                    packets.push(packet);
                }
                None if is_test => {}
                None => count(&peer.counters.foreign, 1),
            }
            next = if packets.len() < TOGETHER { tunnel.receive_now() } else { None };
        }
        writer.lock().await.write(&packets).await;
    }
}
