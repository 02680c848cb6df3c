//! Runs the DNS resolver of this host: serves the core's names with `muster-dns` on the host's pool address.

pub(crate) mod interim;
pub(crate) mod records;
mod zone;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;
use muster_dns::{Config, Counts, Handle, ResolvConf, Server, Sockets, Zone};
use muster_runtime::timers::tick;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::interim::{InterimResolver, Snapshot};
use self::records::PORT;
use self::zone::{allowed, zone};
use muster_model::{NameTable, NetworkIntent};
use muster_network::{Applied, DNS_FALLBACK_PORT};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;

/// Maximum wait for passing the sockets from or to the interim resolver.
const SUCCESSION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to hold the queries of unknown containers. A busy Docker reports the address of a new container seconds
/// after its program has started. A refusal fails the lookup, so this is as long as glibc would keep trying.
const UNKNOWN_CLIENT_DELAY: Duration = Duration::from_secs(10);
/// Interval between attempts to listen while the address does not exist yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between reads of this host's resolver configuration. Reading it detects every kind of change: in place, by
/// replacement, or behind a symbolic link.
const CONF_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before a changed configuration is read again, because it may be incomplete.
const CONF_SETTLE_DELAY: Duration = Duration::from_millis(100);

/// Number of failed attempts after which to log a warning.
const WARN_AFTER_ATTEMPTS: u32 = 10;

/// The resolver of this host. Clones refer to the same one.
#[derive(Debug, Clone, Default)]
pub(super) struct Resolver {
    handle: watch::Sender<Option<Handle>>,
    stopping: CancellationToken,
    stopped: CancellationToken,
}

impl Resolver {
    /// Returns its statistics, or `None` while it is not listening.
    pub(super) fn counts(&self) -> Option<Counts> {
        self.handle.borrow().as_ref().map(Handle::counts)
    }

    /// Hands the sockets to an [`interim`] resolver and drains in-flight queries.
    pub(super) async fn pass_sockets(&self) {
        self.stopping.cancel();
        if timeout(SUCCESSION_TIMEOUT, self.stopped.cancelled()).await.is_err() {
            tracing::warn!("timed out passing on the resolver's sockets");
        }
    }
}

/// State of the resolver task.
pub(super) struct ResolverTask {
    pub(super) pool: Ipv4Net,
    pub(super) address: Ipv4Addr,
    pub(super) names: watch::Receiver<Arc<NameTable>>,
    pub(super) data_dir: PathBuf,
    /// Left running by the previous agent.
    pub(super) interim: Option<InterimResolver>,
}

pub(super) fn start(
    mut task: ResolverTask,
    intents: watch::Receiver<Option<NetworkIntent>>,
    applied: watch::Receiver<Option<Applied>>,
    supervisor: &Supervisor,
) -> Resolver {
    let resolver = Resolver::default();
    let (own, mut port) = (resolver.clone(), ListenPort { intents, applied });
    supervisor.spawn_essential("resolver", async move {
        if task.interim.is_some() {
            // Our zone is incomplete until we have synced with peers and listed the local containers.
            let caught_up = async {
                _ = port.applied.wait_for(Option::is_some).await;
                _ = task.names.wait_for(|names| !names.askers.is_empty()).await;
            };
            _ = timeout(SUCCESSION_TIMEOUT, caught_up).await;
        }
        loop {
            let current = port.get();
            tokio::select! {
                () = task.run(current, &own) => break,
                () = port.changed(current) => {}
            }
        }
        own.stopped.cancel();
        if own.stopping.is_cancelled() {
            // Returning would count as a failure.
            std::future::pending::<()>().await;
        }
    });
    resolver
}

/// Tracks which port the resolver should listen on.
struct ListenPort {
    /// Ahead of `applied`, so that port 53 is free before a container needs it.
    intents: watch::Receiver<Option<NetworkIntent>>,
    applied: watch::Receiver<Option<Applied>>,
}

impl ListenPort {
    fn get(&self) -> u16 {
        let yields = self.intents.borrow().as_ref().is_some_and(|it| it.yields_dns_port)
            || self.applied.borrow().as_ref().is_some_and(|it| it.yields_dns_port);
        if yields { DNS_FALLBACK_PORT } else { PORT }
    }

    async fn changed(&mut self, from: u16) {
        while self.get() == from {
            tokio::select! {
            Ok(()) = self.intents.changed() => {}
            Ok(()) = self.applied.changed() => {}
            else => std::future::pending().await,
            }
        }
    }
}

impl ResolverTask {
    /// Serves until the core stops or the sockets are passed on.
    async fn run(&mut self, port: u16, resolver: &Resolver) {
        let listen = SocketAddr::from((self.address, port));
        let mut config = Config::new(vec![listen], vec![allowed(self.pool)]);
        config.limits.newcomer = UNKNOWN_CLIENT_DELAY;
        let mut conf = ResolvConf::of_host().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot resolve names outside the cluster");
            ResolvConf::default()
        });
        config.upstreams = upstreams(&conf, self.address);
        let server = tokio::select! {
            biased;
            server = self.listen(config) => server,
            () = resolver.stopping.cancelled() => return,
        };
        tracing::info!(%listen, "resolver listens");
        let (handle, sockets) = (server.handle(), server.clone_sockets());
        resolver.handle.send_replace(Some(handle.clone()));
        let stop = async {
            tokio::select! {
                () = sync_upstreams(&mut conf, self.address, handle.clone()) => return,
                () = self.sync_zone(&handle) => return,
                () = resolver.stopping.cancelled() => {}
            }
            if let Err(error) = self.start_interim(sockets, &conf).await {
                tracing::warn!(%error, "cannot start the interim resolver: DNS lookups will wait for the next agent");
            }
        };
        server.run(stop).await;
    }

    async fn listen(&mut self, config: Config) -> Server {
        let inherited = self.interim.take().map(InterimResolver::stop).filter(|sockets| {
            sockets.udp.local_addr().is_ok_and(|address| config.listen == [address])
        });
        if let Some(sockets) = inherited {
            match Server::from_sockets(config.clone(), self.zone(), sockets) {
                Ok(server) => return server,
                Err(error) => tracing::warn!(%error, "cannot take over the interim resolver"),
            }
        }
        let mut tries = 0;
        loop {
            let error = match Server::bind(config.clone(), self.zone()).await {
                Ok(server) => return server,
                Err(error) => error,
            };
            // The address exists once the network is set up. Only warn if this takes longer.
            tries += 1;
            if tries == WARN_AFTER_ATTEMPTS {
                tracing::warn!(error = chain(&error), "the resolver cannot listen");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn zone(&mut self) -> Zone {
        let table = self.names.borrow_and_update().clone();
        zone(&table, self.pool, self.address)
    }

    /// Returns when the core stops.
    async fn sync_zone(&mut self, handle: &Handle) {
        while self.names.changed().await.is_ok() {
            handle.swap(self.zone());
        }
    }

    async fn start_interim(
        &self,
        sockets: io::Result<Sockets>,
        conf: &ResolvConf,
    ) -> io::Result<()> {
        let names = NameTable::clone(&self.names.borrow());
        if names.askers.is_empty() {
            return Ok(());
        }
        let upstreams = upstreams(conf, self.address);
        let snapshot = Snapshot { pool: self.pool, address: self.address, upstreams, names };
        let data_dir = self.data_dir.clone();
        tokio::task::spawn_blocking(move || interim::start(&data_dir, &snapshot, &sockets?)).await?
    }
}

/// Keeps the resolver's upstreams in sync with this host's configuration. Never returns.
async fn sync_upstreams(known: &mut ResolvConf, own: Ipv4Addr, handle: Handle) {
    loop {
        tick(CONF_INTERVAL).await;
        let Ok(found) = ResolvConf::of_host() else { continue };
        // A file without servers is incomplete, or the host is offline.
        if found.servers == known.servers || found.servers.is_empty() {
            continue;
        }
        tokio::time::sleep(CONF_SETTLE_DELAY).await;
        if !ResolvConf::of_host().is_ok_and(|again| again == found) {
            continue;
        }
        match handle.set_upstreams(&upstreams(&found, own)) {
            Ok(()) => tracing::info!(
                servers = ?found.servers,
                "the upstream DNS servers of this host changed"
            ),
            Err(error) => tracing::warn!(%error, "cannot use an upstream DNS server of this host"),
        }
        *known = found;
    }
}

/// Omits the resolver itself, which does not recognize its address while it is on another port.
fn upstreams(conf: &ResolvConf, own: Ipv4Addr) -> Vec<SocketAddr> {
    conf.servers.iter().copied().filter(|server| server.ip() != own).collect()
}
