//! The agent's per-peer state: subnets and tunnels.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;

use super::datapath::protocol::{Counts, PeerConfig};
use super::table::Table;
use muster_model::{HostId, NextHop};
use muster_swarm::Tunnel;
use muster_swarm::wire::{Session, Tag};

/// Minimum interval between probes. QUIC lowers the MTU after four large probes are lost.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Age at which a tunnel has discovered its maximum packet size.
const MTU_DISCOVERY_PERIOD: Duration = Duration::from_secs(2);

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
    /// Traffic since the datapath started.
    pub counts: Counts,
}

/// A tunnel with its start time, and whether this host opened it.
#[derive(Debug, Clone)]
pub(super) struct TunnelEntry {
    pub(super) tunnel: Tunnel,
    pub(super) since: Instant,
    pub(super) dialled: bool,
    /// Its incoming session; `None` with an older agent.
    pub(super) session: Option<Session>,
}

/// The tunnels to one host.
#[derive(Debug)]
pub(super) struct PeerTunnels {
    /// Tunnels in the order in which they were opened. The last open one is used for sending.
    pub(super) tunnels: Vec<TunnelEntry>,
    /// When there was last an open tunnel; initially, when the host became known.
    pub(super) last_open: Instant,
    /// When the next probes may be sent, for small and for large packets.
    next_probes: [Instant; 2],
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
    pub(super) counts: Mutex<Counts>,
}

impl Peer {
    pub(super) fn new(host: HostId, subnet: Ipv4Net, address: SocketAddr) -> Arc<Self> {
        Arc::new(Self {
            host,
            subnet,
            address: Mutex::new(address),
            preserves_client_ip: AtomicBool::new(false),
            tunnels: RwLock::new(PeerTunnels {
                tunnels: Vec::new(),
                last_open: Instant::now(),
                next_probes: [Instant::now(); 2],
            }),
            dialling: AtomicBool::new(false),
            counts: Mutex::default(),
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        *self.lock_address()
    }

    pub(super) fn update(&self, hop: &NextHop) {
        *self.lock_address() = hop.address;
        self.preserves_client_ip.store(hop.own_addresses.is_some(), Ordering::Relaxed);
    }

    /// Returns what the datapath has to know.
    pub(super) fn config(&self, now: Instant) -> PeerConfig {
        let (tunnel, packet_max) = (self.tunnel(), self.packet_max(now));
        PeerConfig {
            tag: Tag::from_host(&self.host),
            subnet: self.subnet,
            hop: tunnel.as_ref().and_then(Tunnel::hop),
            packet_max,
            preserves_client_ip: self.preserves_client_ip.load(Ordering::Relaxed),
            is_legacy: tunnel.is_some_and(|tunnel| !tunnel.has_key_exchange()),
            connected: self.tunnels().tunnels.iter().filter_map(|known| known.session).collect(),
        }
    }

    /// Returns true if it has a single tunnel, whose packet size is known.
    pub(super) fn is_settled(&self, now: Instant) -> bool {
        self.packet_max(now).is_some() && self.tunnels().tunnels.len() == 1
    }

    /// Sends a probe if one is due. It is sent alone, because QUIC only suspects the MTU if no small packet is lost
    /// along with it.
    pub(super) fn probe(&self, tunnel: &Tunnel, is_large: bool) {
        let now = Instant::now();
        self.update_tunnels(|tunnels| {
            let next = &mut tunnels.next_probes[usize::from(is_large)];
            if now >= *next {
                *next = now + PROBE_INTERVAL;
                tunnel.probe(is_large);
            }
        });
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
            counts: *self.counts.lock().unwrap_or_else(PoisonError::into_inner),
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

    pub(super) fn states(&self) -> Vec<PeerState> {
        self.table().iter().map(|peer| peer.state()).collect()
    }
}
