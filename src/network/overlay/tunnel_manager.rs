//! Keeps a tunnel to every other host open, and the datapath running and up to date.
//!
//! Of two hosts, the one with the lower id dials. The other one also dials after a while without a tunnel, because the
//! first may be unable to reach it through a NAT or firewall.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use tokio::net::UnixDatagram;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{sleep, sleep_until, timeout};

use super::datapath::protocol::{Command, Config, Response};
use super::frames;
use super::peers::{Peer, Peers, TunnelEntry};
use super::process::Datapath;
use super::queues::DEVICE;
use crate::netlink::set_mtu;
use muster_model::{HostId, NetworkIntent};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;
use muster_runtime::timers::next_tick;
use muster_swarm::{Cipher, Transport, Tunnel, TunnelKeys};

/// Interval between checks of all tunnels: while one is being set up or packets flow, and otherwise.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);
const IDLE_INTERVAL: Duration = Duration::from_secs(20);
/// See [`TunnelManager::send_heartbeat`].
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const KEY_EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum time between two starts of the datapath.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
/// How long the host with the higher id waits for the other one to dial.
const DIAL_DELAY: Duration = Duration::from_secs(3);
/// Age at which duplicate tunnels are closed. By then, both sides use the newest.
const DUPLICATE_TTL: Duration = Duration::from_secs(12);
/// Minimum MTU of the device. RFC 791 only requires 68 bytes, but nothing works with that in practice.
const PACKET_MIN: usize = 576;

/// What the manager waits for.
pub(super) struct Inputs {
    pub(super) intents: watch::Receiver<Option<NetworkIntent>>,
    /// Tunnels that other hosts have opened.
    pub(super) opened: mpsc::Receiver<Tunnel>,
    /// Requests to update the counters.
    pub(super) refreshes: mpsc::Receiver<oneshot::Sender<()>>,
}

/// A tunnel with its keys, and whether this host has dialled it.
type Established = (Tunnel, Option<TunnelKeys>, bool);

type Handshakes = (mpsc::Sender<Established>, mpsc::Receiver<Established>);

pub(super) struct TunnelManager {
    local_id: HostId,
    pool: Ipv4Net,
    transport: Transport,
    peers: Arc<Peers>,
    supervisor: Supervisor,
    datapath: Arc<Mutex<Datapath>>,
    /// What the datapath has last received.
    applied: Option<Config>,
    mtu: Option<usize>,
    local_subnet: Option<Ipv4Net>,
    /// Notified when packets flow or a tunnel closes.
    activity: Arc<Notify>,
}

impl TunnelManager {
    pub(super) fn new(
        (local_id, pool): (HostId, Ipv4Net),
        transport: Transport,
        datapath: Datapath,
        peers: Arc<Peers>,
        supervisor: Supervisor,
    ) -> Self {
        let datapath = Arc::new(Mutex::new(datapath));
        let (applied, mtu, local_subnet, activity) = Default::default();
        Self {
            local_id,
            pool,
            transport,
            peers,
            supervisor,
            datapath,
            applied,
            mtu,
            local_subnet,
            activity,
        }
    }

    pub(super) async fn run(mut self, mut inputs: Inputs) {
        let (mut reported, mut handshakes) = (None, mpsc::channel(64));
        loop {
            let restart = sleep(RESTART_INTERVAL);
            let Err(error) = self.run_datapath(&mut inputs, &mut handshakes).await else { return };
            if reported.replace(error.to_string()) != reported || self.applied.is_some() {
                tracing::warn!(%error, "no datapath for `{DEVICE}`: containers on other hosts are unreachable");
            }
            // The keys are lost with it.
            self.peers.table().iter().for_each(|peer| close_tunnels(peer));
            (self.applied, self.mtu) = (None, None);
            _ = self.with_datapath(Datapath::reset).await;
            restart.await;
        }
    }

    /// Runs until the agent stops, or the datapath fails.
    async fn run_datapath(
        &mut self,
        inputs: &mut Inputs,
        handshakes: &mut Handshakes,
    ) -> io::Result<()> {
        let socket = self.transport.paths().clone_socket()?;
        let socket = self.with_datapath(move |datapath| datapath.attach(&socket)).await??;
        let socket = Arc::new(UnixDatagram::from_std(socket.into())?);
        let (transport, peers, activity) =
            (self.transport.clone(), Arc::clone(&self.peers), Arc::clone(&self.activity));
        tokio::select! {
            () = frames::read(&socket, &transport, &peers, &activity) => Err(io::Error::other("it has exited")),
            result = self.maintain(inputs, handshakes, Arc::downgrade(&socket)) => result,
        }
    }

    async fn maintain(
        &mut self,
        inputs: &mut Inputs,
        (done, established): &mut Handshakes,
        frames: Weak<UnixDatagram>,
    ) -> io::Result<()> {
        let mut paths = self.transport.paths().changes();
        let mut next = tokio::time::Instant::now();
        loop {
            // All branches are cancel-safe.
            tokio::select! {
                changed = inputs.intents.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    if let Some(intent) = &*inputs.intents.borrow_and_update() {
                        self.update_peers(intent);
                    }
                }
                Some(tunnel) = inputs.opened.recv() => {
                    self.supervisor.spawn_until_stop("tunnel keys", establish(tunnel, false, done.clone()));
                }
                Some(tunnel) = established.recv(), if self.local_subnet.is_some() => self.add_tunnel(tunnel, frames.clone()).await?,
                Some(_reply) = inputs.refreshes.recv() => self.read_counters().await?,
                Ok(()) = paths.changed() => {}
                () = self.activity.notified() => {
                    next = next.min(next_tick(RECONCILE_INTERVAL));
                    continue;
                }
                // Also notices a datapath that hangs.
                () = sleep_until(next) => self.read_counters().await?,
            }
            next = next_tick(self.reconcile(done).await?);
        }
    }

    async fn with_datapath<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Datapath) -> T + Send + 'static,
    ) -> io::Result<T> {
        let datapath = Arc::clone(&self.datapath);
        let work = move || work(&mut datapath.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(tokio::task::spawn_blocking(work).await?)
    }

    async fn request(&self, command: Command) -> io::Result<Response> {
        Ok(self.with_datapath(move |datapath| datapath.request(&command, &[])).await??.0)
    }

    async fn read_counters(&self) -> io::Result<()> {
        let Response::Report(all) = self.request(Command::Report).await? else { return Ok(()) };
        let table = self.peers.table();
        for (peer, counts) in
            all.into_iter().filter_map(|(subnet, counts)| Some((table.get(subnet)?, counts)))
        {
            *peer.counts.lock().unwrap_or_else(PoisonError::into_inner) = counts;
        }
        Ok(())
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
    async fn add_tunnel(
        &mut self,
        (tunnel, keys, dialled): Established,
        frames: Weak<UnixDatagram>,
    ) -> io::Result<()> {
        let table = self.peers.table();
        let Some(peer) = table.iter().find(|peer| peer.host == *tunnel.peer()) else {
            // The tunnel is opened again once the host is known.
            tunnel.close();
            return Ok(());
        };
        let (since, session) = (Instant::now(), keys.as_ref().map(|keys| keys.incoming.session));
        let entry = TunnelEntry { tunnel: tunnel.clone(), since, dialled, session };
        peer.update_tunnels(|tunnels| tunnels.tunnels.push(entry));
        self.configure(since).await?;
        if let Some(keys) = keys
            && let Response::Refused = self.request(Command::AddSession(peer.subnet, keys)).await?
        {
            tunnel.close();
        }
        let (subnet, activity) = (peer.subnet, Arc::clone(&self.activity));
        self.supervisor.spawn_until_stop("tunnel", async move {
            frames::forward(&tunnel, subnet, &frames).await;
            activity.notify_one();
        });
        Ok(())
    }

    /// Until the hosts are known, the datapath keeps those of the previous agent.
    async fn configure(&mut self, now: Instant) -> io::Result<()> {
        let Some(subnet) = self.local_subnet else { return Ok(()) };
        let peers = self.peers.table().iter().map(|peer| peer.config(now)).collect();
        let config = Config { pool: self.pool, subnet, peers };
        if self.applied.as_ref() != Some(&config) {
            self.request(Command::Configure(config.clone())).await?;
            self.applied = Some(config);
        }
        Ok(())
    }

    /// Dials missing tunnels, and updates the datapath and the device. Returns the time until the next check.
    async fn reconcile(&mut self, done: &mpsc::Sender<Established>) -> io::Result<Duration> {
        let (now, table) = (Instant::now(), self.peers.table());
        for peer in table.iter() {
            self.reconcile_peer(peer, now, done);
        }
        self.send_heartbeat();
        self.configure(now).await?;
        let found = table.iter().filter_map(|peer| peer.packet_max(now)).min();
        if let Some(mtu) = found.filter(|_| found != self.mtu) {
            match set_mtu(DEVICE, mtu.max(PACKET_MIN) as u32).await {
                Ok(()) => self.mtu = found,
                Err(error) => tracing::warn!(error = error.describe(), "cannot set the MTU"),
            }
        }
        Ok(match table.iter().all(|peer| peer.is_settled(now)) {
            false => RECONCILE_INTERVAL,
            true if self.transport.paths().uses_ipv6() => HEARTBEAT_INTERVAL,
            true => IDLE_INTERVAL,
        })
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

    fn reconcile_peer(&self, peer: &Arc<Peer>, now: Instant, dialled: &mpsc::Sender<Established>) {
        let lower_dials = self.local_id < peer.host;
        let downtime = peer.update_tunnels(|tunnels| {
            if !tunnels.tunnels.is_empty() {
                tunnels.last_open = now;
            }
            tunnels.tunnels.retain(|known| known.tunnel.is_open());
            close_duplicates(&mut tunnels.tunnels, now, lower_dials);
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
                Ok(tunnel) => establish(tunnel, true, dialled).await,
                Err(error) => {
                    tracing::debug!(host = %peer.host, error = chain(&error), "no tunnel");
                }
            }
            sleep(RECONCILE_INTERVAL).await;
            peer.dialling.store(false, Ordering::Relaxed);
        });
    }
}

/// Agrees on the keys for a new tunnel.
async fn establish(tunnel: Tunnel, dialled: bool, done: mpsc::Sender<Established>) {
    let mut keys = None;
    if tunnel.has_key_exchange() {
        keys = timeout(KEY_EXCHANGE_TIMEOUT, tunnel.exchange_keys(Cipher::fastest()))
            .await
            .ok()
            .flatten();
    }
    let has_failed = tunnel.has_key_exchange() && keys.is_none();
    if has_failed || done.send((tunnel.clone(), keys, dialled)).await.is_err() {
        tunnel.close();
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
