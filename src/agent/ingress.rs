//! The ingress of this host: a process of its own that serves the sites of all apps. The ingress outlives this agent.
//! `process` starts it and tells it what to serve.

pub(crate) mod certificates;
pub(crate) mod middlewares;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::process::Process;
pub(super) use self::process::{socket, web_port};
use crate::event_loop::core_handle::CoreHandle;
use muster_api::SiteView;
use muster_ingress::control::{ClusterHost, ControlCommand, frame};
use muster_ingress::report::{Report, SiteReport};
use muster_logic::core::Event;
use muster_logic::ingress::middlewares::older_hosts;
use muster_logic::ingress::proxies::{explanation, is_from_labels};
use muster_logic::view::ClusterView;
use muster_model::{
    AppName, Challenge, KeyPair, NetworkIntent, Protocol, Published, ServiceName, SiteRoute, Sites,
    WEB_PORTS,
};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::timers::tick;

/// Maximum time until the ingress has applied a change.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a failed change is tried again, and the size of the access log is checked.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Minimum time between two reports of waiting requests.
const WAKEUP_INTERVAL: Duration = Duration::from_millis(250);

/// What the ingress should serve. Always complete.
#[derive(Debug, Clone, Default)]
pub(super) struct DesiredConfig {
    /// Increases with every change.
    version: u64,
    /// Routes with their replicas. Until they are known, the process of a former agent goes on unchanged.
    sites: Option<Sites>,
    /// The hosts of the cluster, as clients.
    hosts: Vec<ClusterHost>,
    /// A port for HTTP or HTTPS that an app publishes. That app's own proxy serves all sites.
    occupied_port: Option<u16>,
    /// Certificates with their keys.
    certificates: Vec<KeyPair>,
    /// Challenges of CAs to answer.
    challenges: Vec<Challenge>,
}

/// The result of the last change.
#[derive(Debug, Clone, Default)]
struct ApplyResult {
    version: u64,
    problems: Vec<String>,
}

/// Requests to a service since the last look.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Traffic {
    /// Requests per second.
    pub(super) per_second: f64,
    /// Requests in progress.
    pub(super) concurrency: f64,
    /// Whether requests wait for a replica.
    pub(super) has_waiters: bool,
}

type ServiceKey = (AppName, ServiceName);

/// Number and total seconds of requests by service at the last look.
#[derive(Debug)]
struct TrafficSnapshot {
    at: Instant,
    totals: BTreeMap<ServiceKey, (u64, f64)>,
}

/// Access to the ingress of this host.
#[derive(Debug, Clone)]
pub(super) struct Ingress {
    desired: Arc<watch::Sender<DesiredConfig>>,
    applied: watch::Receiver<ApplyResult>,
    wakeups: watch::Receiver<u64>,
    folder: PathBuf,
    last_traffic: Arc<Mutex<Option<TrafficSnapshot>>>,
}

impl Ingress {
    /// Starts the task that passes changes on.
    pub(super) fn start(folder: &Path, supervisor: &Supervisor) -> Self {
        let (desired, changes) = watch::channel(DesiredConfig::default());
        let (done, applied) = watch::channel(ApplyResult::default());
        let (wake, wakeups) = watch::channel(0);
        let process = Process::new(folder.to_owned());
        supervisor.spawn_essential("ingress", reconcile(process, changes, done));
        let awaiting = listen_for_requests(folder.to_owned(), applied.clone(), wake);
        supervisor.spawn_essential("awaited services", awaiting);
        let (desired, folder) = (Arc::new(desired), folder.to_owned());
        Self { desired, applied, wakeups, folder, last_traffic: Arc::default() }
    }

    /// Serves the routes of this network configuration from now on. `own` are the addresses of this host.
    ///
    /// # Errors
    ///
    /// If the ingress does not respond.
    pub(super) async fn set_routes(
        &self,
        intent: &NetworkIntent,
        own: BTreeSet<IpAddr>,
    ) -> Result<(), String> {
        let is_web =
            |port: &&Published| port.protocol == Protocol::Tcp && WEB_PORTS.contains(&port.port);
        let taken = intent.published.iter().find(is_web).map(|port| port.port);
        let sites = intent.served_sites();
        let others = intent.routes.iter().map(|(subnet, hop)| ClusterHost {
            subnet: *subnet,
            addresses: source_addresses(Some(hop.address), hop.own_addresses.as_ref()),
        });
        let own = ClusterHost { subnet: intent.subnet, addresses: own };
        let hosts = Vec::from_iter([own].into_iter().chain(others));
        let is_same = |wanted: &DesiredConfig| {
            (wanted.sites.as_ref(), wanted.occupied_port, &wanted.hosts)
                == (Some(&sites), taken, &hosts)
        };
        if is_same(&self.desired.borrow()) {
            return Ok(());
        }
        self.update(|wanted| {
            (wanted.sites, wanted.occupied_port, wanted.hosts) = (Some(sites), taken, hosts)
        })
        .await
    }

    /// Uses these certificates from now on, and no others.
    ///
    /// # Errors
    ///
    /// If the ingress does not respond.
    pub(super) async fn set_certificates(&self, certificates: Vec<KeyPair>) -> Result<(), String> {
        self.update(|wanted| wanted.certificates = certificates).await
    }

    /// Answers these challenges from now on, and no others.
    ///
    /// # Errors
    ///
    /// If the ingress does not respond.
    pub(super) async fn set_challenges(&self, challenges: Vec<Challenge>) -> Result<(), String> {
        self.update(|wanted| wanted.challenges = challenges).await
    }

    /// Changes what the ingress serves, and waits until the change is in effect.
    async fn update(&self, change: impl FnOnce(&mut DesiredConfig)) -> Result<(), String> {
        let mut number = 0;
        self.desired.send_modify(|wanted| {
            change(wanted);
            wanted.version += 1;
            number = wanted.version;
        });
        let mut applied = self.applied.clone();
        let done =
            timeout(APPLY_TIMEOUT, applied.wait_for(|applied| applied.version >= number)).await;
        match done {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err("the ingress is not responding".to_owned()),
        }
    }

    /// Reports to the core what does not work.
    pub(super) async fn report_problems(mut self, core: CoreHandle) {
        while self.applied.changed().await.is_ok() {
            let problems = self.applied.borrow_and_update().problems.clone();
            core.event(Event::Ingress(problems)).await;
        }
    }

    /// Returns the files of the previous and the current access log.
    pub(super) fn logs(&self) -> [PathBuf; 2] {
        process::logs(&self.folder)
    }

    /// Returns the counters of the process, or `None` if it does not run.
    pub(super) async fn report(&self) -> Option<Report> {
        let folder = self.folder.clone();
        tokio::task::spawn_blocking(move || process::report(&folder)).await.ok()?
    }

    /// Returns the requests to each service since the last call.
    pub(super) async fn traffic(&self) -> BTreeMap<ServiceKey, Traffic> {
        let sites = self.report().await.map(|report| report.sites).unwrap_or_default();
        let key_of = |site: &SiteReport| (site.app.clone(), site.service.clone());
        let totals =
            sites.iter().map(|site| (key_of(site), (site.requests(), site.busy_seconds))).collect();
        let mut before = self.last_traffic.lock().unwrap_or_else(PoisonError::into_inner);
        let before = before.replace(TrafficSnapshot { at: Instant::now(), totals });
        let rates = |site: &SiteReport| {
            let TrafficSnapshot { at, totals } = before.as_ref()?;
            let ((requests, busy), seconds) =
                (totals.get(&key_of(site))?, at.elapsed().as_secs_f64().max(0.1));
            // The process may have been replaced.
            let new = site.requests().checked_sub(*requests)?;
            Some((new as f64 / seconds, (site.busy_seconds - busy).max(0.0) / seconds))
        };
        let all = sites.iter().map(|site| {
            let ((per_second, average), has_waiters) =
                (rates(site).unwrap_or_default(), site.waiting > 0);
            // The average lags behind a burst.
            let concurrency = if has_waiters { site.open as f64 } else { average };
            (key_of(site), Traffic { per_second, concurrency, has_waiters })
        });
        all.collect()
    }

    /// Waits for a request that needs another replica. Requests since the last call count.
    pub(super) async fn await_wakeup(&mut self) {
        if self.wakeups.changed().await.is_err() {
            // The agent is stopping.
            std::future::pending::<()>().await;
        }
    }
}

/// Returns the addresses from which a host connects. The IPv4 address of its agent may be a router's, which other
/// machines share, so it only counts if the host reports no others.
pub(super) fn source_addresses(
    agent: Option<SocketAddr>,
    own: Option<&BTreeSet<Ipv4Addr>>,
) -> BTreeSet<IpAddr> {
    let agent = agent.map(|at| at.ip().to_canonical()).filter(|at| at.is_ipv6() || own.is_none());
    own.into_iter().flatten().copied().map(IpAddr::V4).chain(agent).collect()
}

/// Adds to each site why the ingress does not serve it as configured.
pub(super) fn with_reasons(
    mut views: Vec<SiteView>,
    sites: &Sites,
    cluster: &ClusterView<'_>,
) -> Vec<SiteView> {
    let labelled = sites.routes.iter().filter(|site| is_from_labels(&site.route));
    let labelled: BTreeSet<_> = labelled.map(|site| (&site.app, &site.service)).collect();
    for view in views.iter_mut().filter(|view| labelled.contains(&(&view.app, &view.service))) {
        view.withheld = explanation(cluster, &view.app);
    }
    let older = older_hosts(cluster.state);
    for SiteRoute { app, service, route, .. } in &sites.routes {
        let Some(reason) = muster_views::ingress::explanation(&older, route, &route.filters) else {
            continue;
        };
        let own = views.iter_mut().filter(|view| (&view.app, &view.service) == (app, service));
        for view in own.filter(|view| route.hosts.contains(&view.host)) {
            view.withheld.get_or_insert_with(|| reason.clone());
        }
    }
    views
}

/// Ends the process of the ingress, for a host that leaves its cluster.
pub(crate) async fn stop(folder: &Path) {
    let mut process = Process::new(folder.to_owned());
    // Fails only if the agent is stopping.
    _ = tokio::task::spawn_blocking(move || process.stop()).await;
}

/// Passes every change on to the process. Tries again what has failed.
async fn reconcile(
    mut process: Process,
    mut changes: watch::Receiver<DesiredConfig>,
    done: watch::Sender<ApplyResult>,
) {
    loop {
        let has_failed = !done.borrow().problems.is_empty();
        let has_sites =
            changes.borrow().sites.as_ref().is_some_and(|sites| !sites.routes.is_empty());
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tick(RETRY_INTERVAL), if has_sites || has_failed => {}
        }
        let wanted = changes.borrow_and_update().clone();
        let is_new = wanted.version != done.borrow().version;
        let work = move || {
            let has_ended = !process.is_alive();
            let result = if is_new || has_failed || has_ended {
                process.apply(&wanted)
            } else {
                process.rotate_log().map(|()| Vec::new())
            };
            (process, result, wanted.version)
        };
        let Ok((returned, result, version)) = tokio::task::spawn_blocking(work).await else {
            return;
        };
        process = returned;
        let problems =
            result.unwrap_or_else(|error| vec![format!("the process is not responding: {error}")]);
        if !problems.is_empty() && problems != done.borrow().problems {
            tracing::warn!(?problems, "sites are not being fully served");
        }
        done.send_replace(ApplyResult { version, problems });
    }
}

/// Listens for requests that need another replica.
async fn listen_for_requests(
    folder: PathBuf,
    mut applied: watch::Receiver<ApplyResult>,
    wake: watch::Sender<u64>,
) {
    let wait = async || -> std::io::Result<()> {
        let mut stream = UnixStream::connect(process::control_socket(&folder)).await?;
        loop {
            stream.write_all(&frame(&ControlCommand::Await)?).await?;
            let length = stream.read_u32().await?;
            (&mut stream).take(length.into()).read_to_end(&mut Vec::new()).await?;
            wake.send_modify(|number| *number += 1);
            sleep(WAKEUP_INTERVAL).await;
        }
    };
    loop {
        if let Err(error) = wait().await {
            tracing::trace!(%error, "no ingress runs");
        }
        // The ingress starts with the next change at the earliest.
        if applied.changed().await.is_err() {
            return;
        }
    }
}
