//! Keeps a tunnel to every other host open, and the TUN device in place.
//!
//! Of two hosts, the one with the lower id dials. The other one also dials after a while without a tunnel, because the
//! first may be unable to reach it through a NAT or firewall.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use tokio::sync::{Mutex, mpsc, watch};
use tun_rs::{AsyncDevice, DeviceBuilder};

use super::datapath::Gateway;
use super::peers::{Peer, Peers, TunnelEntry};
use super::{DEVICE, datapath};
use muster_model::{HostId, NetworkIntent};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;
use muster_swarm::{Transport, Tunnel};

/// Interval between checks of all tunnels.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);
/// How long the host with the higher id waits for the other one to dial.
const DIAL_DELAY: Duration = Duration::from_secs(3);
/// Age at which duplicate tunnels are closed. By then, both sides use the newest.
const DUPLICATE_TTL: Duration = Duration::from_secs(12);
/// Initial maximum packet size, suitable for a path MTU of 1500 bytes.
const PACKET_MAX: u16 = 1420;
/// Minimum MTU of the device. RFC 791 only requires 68 bytes, but nothing works with that in practice.
const PACKET_MIN: u16 = 576;
/// Queue length of the device in packets of up to 64 KiB.
const TX_QUEUE_LEN: u32 = 500;

pub(super) struct TunnelManager {
    local_id: HostId,
    transport: Transport,
    peers: Arc<Peers>,
    gateway: Gateway,
    supervisor: Supervisor,
    device: Option<Device>,
    /// Time and error of the last failed attempt to create the device.
    failed: Option<(Instant, String)>,
    local_subnet: Option<Ipv4Net>,
}

struct Device {
    device: Arc<AsyncDevice>,
    writer: Arc<Mutex<datapath::Writer>>,
    packet_max: u16,
    /// Set when another program has deleted it.
    deleted: Arc<AtomicBool>,
}

impl TunnelManager {
    pub(super) fn new(
        local_id: HostId,
        pool: Ipv4Net,
        transport: Transport,
        peers: Arc<Peers>,
        supervisor: Supervisor,
    ) -> Self {
        let gateway = Gateway::new(pool);
        Self {
            local_id,
            transport,
            peers,
            gateway,
            supervisor,
            device: None,
            failed: None,
            local_subnet: None,
        }
    }

    pub(super) async fn run(
        mut self,
        mut intents: watch::Receiver<Option<NetworkIntent>>,
        mut opened: mpsc::Receiver<Tunnel>,
    ) {
        let (dialled, mut answers) = mpsc::channel(64);
        // Routes use this device and are added once its index is known.
        self.ensure_device();
        let mut ticker = tokio::time::interval(RECONCILE_INTERVAL);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            // All branches are cancel-safe.
            tokio::select! {
                changed = intents.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let intent = intents.borrow_and_update().clone();
                    if let Some(intent) = intent {
                        self.update_peers(&intent);
                    }
                }
                Some(tunnel) = opened.recv() => self.add_tunnel(tunnel, false),
                Some(tunnel) = answers.recv() => self.add_tunnel(tunnel, true),
                _ = ticker.tick() => self.reconcile(&dialled),
            }
        }
    }

    fn update_peers(&mut self, intent: &NetworkIntent) {
        self.local_subnet = Some(intent.subnet);
        let before = self.peers.table();
        let peers = intent.routes.iter().map(|(subnet, hop)| {
            let known = before.get(*subnet).filter(|peer| peer.host == hop.host);
            let peer =
                known.cloned().unwrap_or_else(|| Peer::new(hop.host.clone(), *subnet, hop.address));
            peer.update(hop);
            (*subnet, peer)
        });
        self.peers.set(peers.collect());
        let now = self.peers.table();
        for gone in before.iter() {
            let keep = now.get(gone.subnet).is_some_and(|peer| Arc::ptr_eq(peer, gone));
            if !keep {
                close_tunnels(gone);
            }
        }
    }

    /// Starts to use a tunnel.
    fn add_tunnel(&mut self, tunnel: Tunnel, dialled: bool) {
        let table = self.peers.table();
        let peer = table.iter().find(|peer| peer.host == *tunnel.peer()).cloned();
        let (Some(peer), Some(ours), Some(device)) = (peer, self.local_subnet, &self.device) else {
            // The tunnel is opened again once the host is known and the device exists.
            tunnel.close();
            return;
        };
        let since = Instant::now();
        peer.update_tunnels(|tunnels| {
            tunnels.tunnels.push(TunnelEntry { tunnel: tunnel.clone(), since, dialled })
        });
        let (gateway, writer) = (self.gateway.clone(), Arc::clone(&device.writer));
        let task = datapath::forward_inbound(tunnel, peer, ours, gateway, writer);
        self.supervisor.spawn_until_stop("packets-in", task);
    }

    /// Creates whatever is missing: the device, and tunnels to other hosts.
    fn reconcile(&mut self, dialled: &mpsc::Sender<Tunnel>) {
        if self.local_subnet.is_none() {
            return;
        }
        self.ensure_device();
        if self.device.is_none() {
            return;
        }
        let (now, table) = (Instant::now(), self.peers.table());
        for peer in table.iter() {
            self.reconcile_peer(peer, now, dialled);
        }
        self.send_heartbeat();
        let found = table.iter().filter_map(|peer| peer.packet_max(now)).min();
        if let (Some(found), Some(device)) = (found, &mut self.device) {
            let found = u16::try_from(found).unwrap_or(u16::MAX).max(PACKET_MIN);
            if found != device.packet_max {
                match device.device.set_mtu(found) {
                    Ok(()) => device.packet_max = found,
                    Err(error) => tracing::warn!(%error, "cannot set the MTU of `{DEVICE}`"),
                }
            }
        }
    }

    /// The rules recognize a running agent by its IPv4 datagrams (see `ruleset`). With IPv6 paths, there may be none.
    fn send_heartbeat(&self) {
        if self.transport.paths().uses_ipv6()
            && let Ok(agent) = self.transport.local_address()
            && let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))
        {
            // Ignore errors: the next tick sends another one.
            let _ = socket.send_to(&[], (Ipv4Addr::LOCALHOST, agent.port()));
        }
    }

    fn reconcile_peer(&self, peer: &Arc<Peer>, now: Instant, dialled: &mpsc::Sender<Tunnel>) {
        let lower_dials = self.local_id < peer.host;
        let downtime = peer.update_tunnels(|tunnels| {
            tunnels.tunnels.retain(|known| known.tunnel.is_open());
            close_duplicates(&mut tunnels.tunnels, now, lower_dials);
            if !tunnels.tunnels.is_empty() {
                tunnels.last_open = now;
            }
            tunnels.tunnels.is_empty().then(|| now.duration_since(tunnels.last_open))
        });
        let Some(downtime) = downtime else { return };
        if !lower_dials && downtime < DIAL_DELAY || peer.dialling.swap(true, Ordering::Relaxed) {
            return;
        }
        let (peer, transport, dialled) =
            (Arc::clone(peer), self.transport.clone(), dialled.clone());
        self.supervisor.spawn_until_stop("dial-tunnel", async move {
            match transport.tunnel(&peer.host, peer.address()).await {
                // This only fails when the agent is stopping.
                Ok(tunnel) => drop(dialled.send(tunnel).await),
                Err(error) => {
                    tracing::debug!(host = %peer.host, error = chain(&error), "no tunnel");
                    tokio::time::sleep(RECONCILE_INTERVAL).await;
                }
            }
            peer.dialling.store(false, Ordering::Relaxed);
        });
    }

    /// Creates the device if there is none.
    fn ensure_device(&mut self) {
        if self.device.as_ref().is_some_and(|device| device.deleted.load(Ordering::Relaxed)) {
            self.device = None;
            // Open tunnels would keep writing to the deleted device.
            self.peers.table().iter().for_each(|peer| close_tunnels(peer));
        }
        let again = self.failed.as_ref().is_none_or(|(when, _)| when.elapsed() >= DIAL_DELAY);
        if self.device.is_some() || !again {
            return;
        }
        match create_device() {
            Ok(device) => {
                let device = Arc::new(device);
                let (peers, gateway) = (Arc::clone(&self.peers), self.gateway.clone());
                let reading = datapath::forward_outbound(Arc::clone(&device), peers, gateway);
                let deleted = Arc::new(AtomicBool::new(false));
                let is_gone = Arc::clone(&deleted);
                self.supervisor.spawn_until_stop("packets-out", async move {
                    let error = reading.await;
                    tracing::warn!(%error, "the device `{DEVICE}` was deleted");
                    is_gone.store(true, Ordering::Relaxed);
                });
                let writer = Arc::new(Mutex::new(datapath::Writer::new(Arc::clone(&device))));
                self.device = Some(Device { device, writer, packet_max: PACKET_MAX, deleted });
                self.failed = None;
            }
            Err(error) => {
                let why = error.to_string();
                if self.failed.as_ref().is_none_or(|(_, before)| *before != why) {
                    tracing::warn!(
                        %error,
                        "cannot create the device `{DEVICE}`: containers on other hosts are \
                         unreachable"
                    );
                }
                self.failed = Some((Instant::now(), why));
            }
        }
    }
}

fn close_tunnels(peer: &Peer) {
    peer.update_tunnels(|tunnels| tunnels.tunnels.drain(..).for_each(|known| known.tunnel.close()));
}

/// Closes all but one of the old tunnels. Keeps the newest one opened by the host with the lower id, or else the
/// newest.
fn close_duplicates(tunnels: &mut Vec<TunnelEntry>, now: Instant, lower_dials: bool) {
    let old = |known: &TunnelEntry| now.duration_since(known.since) >= DUPLICATE_TTL;
    if tunnels.len() < 2 || !tunnels.iter().all(old) {
        return;
    }
    let best = tunnels.iter().rposition(|known| known.dialled == lower_dials);
    let best = best.unwrap_or(tunnels.len() - 1);
    let best = tunnels.swap_remove(best);
    tunnels.drain(..).for_each(|known| known.tunnel.close());
    tunnels.push(best);
}

fn create_device() -> std::io::Result<AsyncDevice> {
    let builder =
        DeviceBuilder::new().name(DEVICE).mtu(PACKET_MAX).tx_queue_len(TX_QUEUE_LEN).offload(true);
    let device = builder.build_async()?;
    device.persist()?;
    Ok(device)
}
