//! State of the other hosts, shared by both directions: their subnets, tunnels, and traffic counters.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;

use super::table::Table;
use muster_model::{HostId, NextHop};
use muster_swarm::Tunnel;

/// Age at which a tunnel has discovered its maximum packet size.
const MTU_DISCOVERY_PERIOD: Duration = Duration::from_secs(2);

/// Traffic counters of one host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Packets sent.
    pub sent: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Packets received.
    pub received: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// Packets dropped because there was no tunnel.
    pub no_tunnel: u64,
    /// Packets dropped because the send buffer was full.
    pub full: u64,
    /// Packets dropped because they were too large for the tunnel.
    pub too_large: u64,
    /// Received packets that were dropped because they were not from its subnet to ours.
    pub foreign: u64,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) sent: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
    pub(super) received: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    pub(super) no_tunnel: AtomicU64,
    pub(super) full: AtomicU64,
    pub(super) too_large: AtomicU64,
    pub(super) foreign: AtomicU64,
}

pub(super) fn count(counter: &AtomicU64, n: usize) {
    counter.fetch_add(n as u64, Ordering::Relaxed);
}

impl Counters {
    fn read(&self) -> Counts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counts {
            sent: read(&self.sent),
            sent_bytes: read(&self.sent_bytes),
            received: read(&self.received),
            received_bytes: read(&self.received_bytes),
            no_tunnel: read(&self.no_tunnel),
            full: read(&self.full),
            too_large: read(&self.too_large),
            foreign: read(&self.foreign),
        }
    }
}

/// Current state of another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerState {
    /// Id of the host.
    pub host: HostId,
    /// Its subnet of the pool.
    pub subnet: Ipv4Net,
    /// Whether there is an open tunnel.
    pub open: bool,
    /// Maximum packet size in bytes; 0 without a tunnel.
    pub packet_max: usize,
    /// Smoothed round-trip time of the tunnel.
    pub round_trip: Option<Duration>,
    /// Number of QUIC packets sent and lost in the current tunnel.
    pub sent_and_lost: (u64, u64),
    /// Traffic since the agent started.
    pub counts: Counts,
}

/// A tunnel with its start time, and whether this host opened it.
#[derive(Debug, Clone)]
pub(super) struct TunnelEntry {
    pub(super) tunnel: Tunnel,
    pub(super) since: Instant,
    pub(super) dialled: bool,
}

/// The tunnels to one host.
#[derive(Debug)]
pub(super) struct PeerTunnels {
    /// Tunnels in the order in which they were opened. The last open one is used for sending.
    pub(super) tunnels: Vec<TunnelEntry>,
    /// When there was last an open tunnel; initially, when the host became known.
    pub(super) last_open: Instant,
}

/// Another host.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) host: HostId,
    pub(super) subnet: Ipv4Net,
    address: Mutex<SocketAddr>,
    preserves_client_ip: AtomicBool,
    tunnels: RwLock<PeerTunnels>,
    /// A connection attempt is in progress.
    pub(super) dialling: AtomicBool,
    pub(super) counters: Counters,
}

impl Peer {
    pub(super) fn new(host: HostId, subnet: Ipv4Net, address: SocketAddr) -> Arc<Self> {
        Arc::new(Self {
            host,
            subnet,
            address: Mutex::new(address),
            preserves_client_ip: AtomicBool::new(false),
            tunnels: RwLock::new(PeerTunnels { tunnels: Vec::new(), last_open: Instant::now() }),
            dialling: AtomicBool::new(false),
            counters: Counters::default(),
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        *self.lock_address()
    }

    pub(super) fn update(&self, hop: &NextHop) {
        *self.lock_address() = hop.address;
        self.preserves_client_ip.store(hop.own_addresses.is_some(), Ordering::Relaxed);
    }

    /// Returns true if clients that connect through it may keep their address, because it accepts replies to them.
    pub(super) fn preserves_client_ip(&self) -> bool {
        self.preserves_client_ip.load(Ordering::Relaxed)
    }

    fn lock_address(&self) -> MutexGuard<'_, SocketAddr> {
        // A panic leaves no partial value.
        self.address.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the tunnel to use for sending.
    pub(super) fn tunnel(&self) -> Option<Tunnel> {
        let tunnels = self.tunnels();
        let open = tunnels.tunnels.iter().rev().find(|known| known.tunnel.is_open());
        open.map(|known| known.tunnel.clone())
    }

    fn tunnels(&self) -> RwLockReadGuard<'_, PeerTunnels> {
        self.tunnels.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn update_tunnels<T>(&self, change: impl FnOnce(&mut PeerTunnels) -> T) -> T {
        // A panic leaves no partial entries.
        change(&mut self.tunnels.write().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the maximum packet size of its tunnel once it is known.
    pub(super) fn packet_max(&self, now: Instant) -> Option<usize> {
        let tunnels = self.tunnels();
        let settled = tunnels.tunnels.iter().filter(|known| {
            known.tunnel.is_open() && now.duration_since(known.since) >= MTU_DISCOVERY_PERIOD
        });
        settled.map(|known| known.tunnel.packet_max()).min()
    }

    fn state(&self) -> PeerState {
        let tunnel = self.tunnel();
        PeerState {
            host: self.host.clone(),
            subnet: self.subnet,
            open: tunnel.is_some(),
            packet_max: tunnel.as_ref().map_or(0, Tunnel::packet_max),
            round_trip: tunnel.as_ref().map(Tunnel::round_trip),
            sent_and_lost: tunnel.as_ref().map(Tunnel::sent_and_lost).unwrap_or_default(),
            counts: self.counters.read(),
        }
    }
}

/// All other hosts.
#[derive(Debug, Default)]
pub(super) struct Peers(RwLock<Arc<Table<Arc<Peer>>>>);

impl Peers {
    pub(super) fn table(&self) -> Arc<Table<Arc<Peer>>> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn set(&self, table: Table<Arc<Peer>>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(table);
    }

    /// Returns the host to which an address belongs.
    pub(super) fn find(&self, address: Ipv4Addr) -> Option<Arc<Peer>> {
        self.table().find(address).cloned()
    }

    pub(super) fn states(&self) -> Vec<PeerState> {
        self.table().iter().map(|peer| peer.state()).collect()
    }
}
