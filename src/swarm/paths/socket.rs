//! The UDP socket as QUIC sees it: translates between aliases and real paths, answers probes, relays packets for
//! other members, and diverts container packets to the datapath. [`Table`] makes the decisions.

mod demultiplex;
mod heartbeats;
mod shared_port;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::sync::{Notify, broadcast, watch};

use self::shared_port::SharedPort;
use super::heartbeat::HeartbeatReply;
use super::table::{Outbox, Path, Table, index_of};
use super::wire::{self, HEADER_LEN, Hop, Kind, LocalKey};
use crate::random::random_bytes;
use muster_model::{Contact, HostId};
use muster_runtime::timers::next_tick;

/// Tick intervals: during path checks and searches, while a path is down or in doubt, and otherwise.
const BUSY_TICK_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_TICK_INTERVAL: Duration = Duration::from_millis(250);
const QUIET_TICK_INTERVAL: Duration = Duration::from_secs(5);
/// Largest QUIC packet that other hosts may send, for paths with jumbo frames. quinn passes ten packets to the kernel
/// at once (GSO), which accepts at most 65507 bytes. Above that, all ten would be lost silently.
pub(crate) const PACKET_MAX: u16 = 6550;
/// Maximum size of a datagram coalesced by GRO.
const GRO_BYTES_MAX: usize = 1 << 16;

/// The paths to the other members.
pub struct Paths {
    socket: Arc<dyn AsyncUdpSocket>,
    /// An IPv6 socket uses IPv4-mapped addresses for IPv4.
    is_ipv6: bool,
    table: Mutex<Table>,
    changes: watch::Sender<u64>,
    replies: broadcast::Sender<HeartbeatReply>,
    wake: Notify,
    port: SharedPort,
    /// Packets deferred to a later batch. Drained before the next socket read.
    backlog: Mutex<VecDeque<(RecvMeta, Vec<u8>)>>,
}

impl fmt::Debug for Paths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Paths").finish_non_exhaustive()
    }
}

/// Removes the IPv4 mapping from an address.
fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

/// Returns true if an address is the alias of a member.
pub(crate) fn is_alias(address: SocketAddr) -> bool {
    index_of(canonical(address)).is_some()
}

impl Paths {
    /// Wraps a socket. `secret` is this host's private key for probes.
    pub(crate) fn new(
        socket: UdpSocket,
        runtime: &dyn quinn::Runtime,
        me: &HostId,
        secret: [u8; 32],
    ) -> io::Result<Self> {
        let port = SharedPort::new(socket.try_clone()?);
        let socket = runtime.wrap_udp_socket(socket)?;
        let table = Table::new(me, LocalKey::new(secret), u64::from_ne_bytes(random_bytes()));
        Ok(Self {
            is_ipv6: socket.local_addr()?.is_ipv6(),
            socket,
            table: Mutex::new(table),
            changes: watch::channel(0).0,
            replies: broadcast::Sender::new(heartbeats::REPLIES_MAX),
            wake: Notify::new(),
            port,
            backlog: Mutex::default(),
        })
    }

    /// Returns the public key that other members need; see [`Contact::key`].
    pub fn key(&self) -> String {
        self.with_table(|table| table.public_key())
    }

    /// Sets the members to maintain paths to.
    pub fn set_contacts(&self, contacts: &BTreeMap<HostId, Contact>) {
        self.with_table(|table| table.set_contacts(Instant::now(), contacts));
        self.wake.notify_one();
    }

    /// Adds a candidate address for a member.
    pub fn learn(&self, host: &HostId, address: SocketAddr) {
        self.with_table(|table| table.learn(Instant::now(), host, canonical(address)));
    }

    /// Searches all paths again, after an address of this host has changed.
    pub fn search_again(&self) {
        self.with_table(|table| table.restart_search(Instant::now()));
        self.wake.notify_one();
    }

    /// Returns the paths to all members that have announced a key.
    pub fn all(&self) -> BTreeMap<HostId, Path> {
        self.with_table(|table| table.paths())
    }

    /// Returns true if a member is reached over IPv6.
    pub fn uses_ipv6(&self) -> bool {
        self.with_table(|table| table.uses_ipv6())
    }

    /// Returns a receiver that is notified whenever a path changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// See [`Table::is_searching`].
    pub(crate) fn is_searching(&self, host: &HostId) -> bool {
        self.with_table(|table| table.is_searching(host))
    }

    /// See [`Table::working_alias`].
    pub(crate) fn working_alias(&self, host: &HostId) -> Option<SocketAddr> {
        self.with_table(|table| table.working_alias(host))
    }

    /// See [`Table::target`].
    pub(crate) fn target(&self, host: &HostId, hint: SocketAddr) -> Option<SocketAddr> {
        self.with_table(|table| table.target(host, canonical(hint)))
    }

    /// See [`Table::is_owned`].
    pub(crate) fn is_owned(&self, address: SocketAddr) -> bool {
        self.with_table(|table| table.is_owned(canonical(address)))
    }

    /// Returns true if the address is a member's alias or one of its candidate addresses.
    pub(crate) fn is_monitored(&self, address: SocketAddr) -> bool {
        is_alias(address) || self.with_table(|table| table.is_candidate(canonical(address)))
    }

    /// For an alias, returns how long its packets have been without a response.
    pub(crate) fn unanswered_for(&self, address: SocketAddr) -> Duration {
        let silence = |index| self.with_table(|table| table.unanswered_for(Instant::now(), index));
        index_of(canonical(address)).map(silence).unwrap_or_default()
    }

    /// For an alias, returns where its packets go next, and whether they might use IPv6 later.
    pub(crate) fn next_hop(&self, address: SocketAddr) -> Option<(SocketAddr, bool)> {
        let index = index_of(canonical(address))?;
        let (hop, has_ipv6) = self.with_table(|table| table.describe(index))?;
        Some((hop.to, has_ipv6 && self.is_ipv6))
    }

    /// Returns the real address of a member, given the address of its connection. A real address is remembered as a
    /// path to try.
    pub(crate) fn source(&self, host: &HostId, address: SocketAddr) -> SocketAddr {
        let address = canonical(address);
        if !is_alias(address) {
            self.learn(host, address);
        }
        self.next_hop(address).map_or(address, |(hop, _)| hop)
    }

    /// Returns where the packets of a connection go, with addresses in the family of the socket.
    pub(crate) fn hop(&self, address: SocketAddr, from: Option<IpAddr>) -> Option<Hop> {
        let hop = match index_of(canonical(address)) {
            Some(index) => self.with_table(|table| table.describe(index))?.0,
            None => Hop { to: address, from, relayed_to: None },
        };
        Some(Hop { to: self.to_socket_family(hop.to), ..hop })
    }

    /// Records packets to an alias that another socket has sent, and that got no response.
    pub(crate) fn record_sent(&self, address: SocketAddr, n: u8) {
        let Some(index) = index_of(canonical(address)) else { return };
        let now = Instant::now();
        self.with_table(|table| (0..n).for_each(|_| _ = table.outgoing(now, index)));
    }

    /// Sends probes until dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut poller = Arc::clone(&self.socket).create_io_poller();
        loop {
            // Ignore errors: QUIC uses the same socket and reports them.
            let _ = std::future::poll_fn(|cx| poller.as_mut().poll_writable(cx)).await;
            let mut out = Outbox::new();
            let is_busy = self.with_table(|table| table.tick(Instant::now(), &mut out));
            self.send_probes(out);
            let period = match (is_busy, self.is_quiet()) {
                (true, _) => BUSY_TICK_INTERVAL,
                (false, false) => IDLE_TICK_INTERVAL,
                (false, true) => QUIET_TICK_INTERVAL,
            };
            let _ = tokio::time::timeout_at(next_tick(period), self.wake.notified()).await;
        }
    }

    /// Returns true if all paths work.
    pub(crate) fn is_quiet(&self) -> bool {
        self.with_table(|table| table.is_quiet())
    }

    fn with_table<T>(&self, work: impl FnOnce(&mut Table) -> T) -> T {
        // A panic leaves no partial entries.
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        let (before, was_quiet) = (table.changes(), table.is_quiet());
        let result = work(&mut table);
        let after = table.changes();
        if was_quiet && !table.is_quiet() {
            self.wake.notify_one();
        }
        let replies = std::mem::take(&mut table.replies);
        drop(table);
        // This only fails when the agent is stopping.
        replies.into_iter().for_each(|reply| _ = self.replies.send(reply));
        if after != before {
            self.changes.send_replace(after);
        }
        result
    }

    /// Converts an address to the family of the socket.
    fn to_socket_family(&self, address: SocketAddr) -> SocketAddr {
        match address {
            SocketAddr::V4(v4) if self.is_ipv6 => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            SocketAddr::V4(_) | SocketAddr::V6(_) => address,
        }
    }

    fn send_probes(&self, probes: Outbox) {
        for (hop, packet) in probes {
            // Probes are repeated if they are lost.
            let _ = self.send(hop, &packet, None);
        }
    }

    /// Sends `packets` as one datagram, or as segments of `size` bytes (GSO).
    fn send(&self, hop: Hop, packets: &[u8], size: Option<usize>) -> io::Result<()> {
        if hop.to.is_ipv6() && !self.is_ipv6 {
            return Ok(());
        }
        let mut framed = Vec::new();
        let (contents, segment_size) = match hop.relayed_to {
            None => (packets, size),
            Some(tag) => {
                let each = packets.chunks(size.unwrap_or(packets.len()).max(1));
                framed.reserve(packets.len() + each.len() * HEADER_LEN);
                for packet in each {
                    framed.extend_from_slice(&wire::header(Kind::Forward, tag));
                    framed.extend_from_slice(packet);
                }
                (framed.as_slice(), size.map(|size| size + HEADER_LEN))
            }
        };
        let (destination, src_ip) = (self.to_socket_family(hop.to), hop.from);
        self.socket.try_send(&Transmit { destination, ecn: None, contents, segment_size, src_ip })
    }
}

impl AsyncUdpSocket for Paths {
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Some(index) = index_of(canonical(transmit.destination)) else {
            return self.socket.try_send(transmit);
        };
        match self.with_table(|table| table.outgoing(Instant::now(), index)) {
            Some(hop) => self.send(hop, transmit.contents, transmit.segment_size),
            // To QUIC, this is a lost packet.
            None => Ok(()),
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.port.reader.register(cx.waker());
        let waiting = self.backlog.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        if let Some((meta, bytes)) = waiting {
            buffers[0][..bytes.len()].copy_from_slice(&bytes);
            metas[0] = meta;
            return Poll::Ready(Ok(1));
        }
        let n = ready!(self.socket.poll_recv(cx, buffers, metas))?;
        for (buffer, meta) in buffers.iter_mut().zip(metas).take(n) {
            self.demultiplex(buffer, meta);
        }
        Poll::Ready(Ok(n))
    }

    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.socket).create_io_poller()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.socket.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        // quinn only uses this to size its buffers, so it does not limit the number of smaller segments.
        self.socket.max_receive_segments().min(GRO_BYTES_MAX.div_ceil(PACKET_MAX.into()))
    }

    fn may_fragment(&self) -> bool {
        self.socket.may_fragment()
    }
}
