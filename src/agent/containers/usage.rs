//! Measures the resource usage of this host's containers, and the connections created by this host: periodically and on
//! request. Keeps a short history. Makes no decisions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use crate::event_loop::core_handle::CoreHandle;
use muster_api::{HostStats, ReplicaStats, ServiceConnections};
use muster_docker::dynamic::Engine;
use muster_logic::autoscale::recommender::Observed;
use muster_logic::autoscale::usage::{AddressKind, AddressOwners, History, Tally};
use muster_logic::core::Core;
use muster_model::addresses::service_range;
use muster_model::{
    AppName, Container, ContainerState, Moment, Peak, ReplicaId, ServiceName, Usage,
};
use muster_monitoring::trends::history::STEP_SECONDS;
use muster_monitoring::trends::sample::ResourceUsage;
use muster_runtime::supervisor::Supervisor;
use muster_runtime::timers::next_tick;

/// Sampling interval, equal to the resolution of the usage history. Rates are averaged since the previous sample.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(STEP_SECONDS as u64);
/// Minimum averaging window for CPU recommendations.
const PEAK_WINDOW: Duration = Duration::from_secs(10);
/// Maximum age of a measurement for a request.
const SAMPLE_TTL: Duration = Duration::from_secs(1);
/// Maximum time that a request waits for a new measurement.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout per container, so that one hanging request does not delay the others.
const CONTAINER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of containers measured in parallel.
const CONCURRENCY: usize = 8;
/// Number of requests that can wait for a measurement. One measurement answers all of them.
const QUEUE_SIZE: usize = 64;

/// The measurements. Clones share the same data.
#[derive(Debug, Clone)]
pub(crate) struct UsageMonitor {
    state: Arc<Mutex<UsageState>>,
    requests: mpsc::Sender<oneshot::Sender<()>>,
}

#[derive(Debug, Default)]
struct UsageState {
    /// Time of the last complete measurement.
    measured_at: Option<Instant>,
    /// By container id.
    containers: BTreeMap<String, TrackedContainer>,
    tally: Tally,
    /// Usage of replicas over time, by service.
    observed: BTreeMap<(AppName, ServiceName), Observed>,
    /// Time of the last connection count.
    counted_at: Option<Moment>,
}

#[derive(Debug)]
struct TrackedContainer {
    replica: ReplicaId,
    name: String,
    history: History<Usage>,
}

impl UsageMonitor {
    pub(crate) fn start(
        engine: Arc<dyn Engine>,
        core: CoreHandle,
        supervisor: &Supervisor,
    ) -> Self {
        let (requests, inbox) = mpsc::channel(QUEUE_SIZE);
        let monitor = Self { state: Arc::default(), requests };
        let sampler = Sampler { engine, core, state: Arc::clone(&monitor.state) };
        supervisor.spawn_essential("measures", sampler.run(inbox));
        monitor
    }

    /// Waits for a new measurement, but not longer than [`REFRESH_TIMEOUT`].
    pub(crate) async fn refresh(&self) {
        if lock(&self.state).measured_at.is_some_and(|last| last.elapsed() < SAMPLE_TTL) {
            return;
        }
        let (reply, done) = oneshot::channel();
        if self.requests.try_send(reply).is_ok() {
            // Use the existing data.
            let _ = timeout(REFRESH_TIMEOUT, done).await;
        }
    }

    /// Returns the data of one app, or of all. `host` is the name of this host.
    pub(crate) fn stats(&self, app: Option<&AppName>, host: &str) -> HostStats {
        let state = lock(&self.state);
        let is_wanted = |name: &AppName| app.is_none_or(|app| app == name);
        let containers =
            state.containers.values().filter(|container| is_wanted(&container.replica.app));
        let services = state.tally.services().filter(|((app, ..), ..)| is_wanted(app));
        let endpoints = state.tally.replicas().filter(|(replica, _)| is_wanted(&replica.app));
        HostStats {
            replicas: containers.filter_map(|container| container.stats(host)).collect(),
            services: services
                .map(|((app, service, way), connections, per_second)| ServiceConnections {
                    app: app.clone(),
                    service: service.clone(),
                    by_port: *way == AddressKind::Port,
                    connections,
                    per_second,
                })
                .collect(),
            endpoints: endpoints.map(|(replica, total)| (replica.clone(), total)).collect(),
        }
    }

    /// Returns the usage of containers over at least the last `least`, by container id. Ignores measurements before
    /// `since`.
    pub(crate) fn usage(&self, container: &str, least: Duration, since: Moment) -> ResourceUsage {
        let state = lock(&self.state);
        let history = state.containers.get(container).map(|container| &container.history);
        let history = history.filter(|h| h.latest().is_some_and(|(at, _)| at >= since));
        ResourceUsage {
            cpus: history.and_then(|h| h.rates_over(least)).map(|rates| rates.cpus),
            memory: history.and_then(History::latest).map(|(_, usage)| usage.memory as f64),
        }
    }

    /// Returns the resources that were sufficient for a replica of a service on this host, or `None` without enough
    /// data.
    pub(crate) fn peak(&self, app: &AppName, service: &ServiceName) -> Option<Peak> {
        lock(&self.state).observed.get(&(app.clone(), service.clone())).and_then(Observed::peak)
    }

    /// Returns the rate of new connections that this host created to a service, over at least the last `least`.
    pub(crate) fn connection_rate(
        &self,
        (app, service): (&AppName, &ServiceName),
        least: Duration,
        since: Moment,
    ) -> Option<f64> {
        let state = lock(&self.state);
        state.counted_at.filter(|at| *at >= since)?;
        state.tally.rate_of(app, service, least)
    }
}

fn lock(state: &Mutex<UsageState>) -> MutexGuard<'_, UsageState> {
    // A panic can only leave partial data, which is measured again.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl TrackedContainer {
    fn stats(&self, host: &str) -> Option<ReplicaStats> {
        let (_, usage) = self.history.latest()?;
        let rates = self.history.rates();
        Some(ReplicaStats {
            replica: self.replica.clone(),
            host: host.to_owned(),
            container: self.name.clone(),
            usage,
            cpus: rates.map(|rates| rates.cpus),
            received_per_second: rates.map(|rates| rates.received),
            sent_per_second: rates.map(|rates| rates.sent),
            connections: 0,
        })
    }
}

struct Sampler {
    engine: Arc<dyn Engine>,
    core: CoreHandle,
    state: Arc<Mutex<UsageState>>,
}

impl Sampler {
    async fn run(self, mut inbox: mpsc::Receiver<oneshot::Sender<()>>) {
        let mut next = Instant::now();
        loop {
            // Both branches are cancel-safe.
            let request = tokio::select! {
                asked = inbox.recv() => match asked {
                    Some(reply) => Some(reply),
                    None => return,
                },
                () = sleep_until(next) => None,
            };
            let mut requests: Vec<_> = request.into_iter().collect();
            while let Ok(reply) = inbox.try_recv() {
                requests.push(reply);
            }
            self.sample_all().await;
            next = next_tick(SAMPLE_INTERVAL);
            for reply in requests {
                // The requester may be gone.
                let _ = reply.send(());
            }
        }
    }

    async fn sample_all(&self) {
        // The core only stops with the agent.
        let Ok(SampleContext { running, oom_killed, owners }) =
            self.core.query(sample_context).await
        else {
            return;
        };
        // Count connections first, as new ones arrive while containers are measured.
        let counted = tokio::task::spawn_blocking(muster_network::connection_counts).await;
        let counted_at = self.core.now().moment;
        let measured: Vec<(Container, Moment, Usage)> = stream::iter(running.iter().cloned())
            .map(|container| self.measure(container))
            .buffer_unordered(CONCURRENCY)
            .filter_map(std::future::ready)
            .collect()
            .await;
        let mut state = lock(&self.state);
        match counted {
            Ok(Ok(counted)) => {
                let counted: Vec<_> = counted
                    .into_iter()
                    .map(|count| (count.asked, count.endpoint, count.connections))
                    .collect();
                state.tally.add(counted_at, &counted, &owners);
                state.counted_at = Some(counted_at);
            }
            Ok(Err(error)) => tracing::debug!(%error, "cannot count connections at the moment"),
            Err(error) => tracing::debug!(%error, "cannot count connections"),
        }
        state.containers.retain(|id, _| running.iter().any(|container| container.id == *id));
        for (container, at, usage) in measured {
            let Container { id, name, replica, .. } = container;
            let history = History::default();
            let tracked =
                state.containers.entry(id).or_insert(TrackedContainer { replica, name, history });
            tracked.history.add(at, usage);
            if let Some(rates) = tracked.history.rates_over(PEAK_WINDOW) {
                let key = (tracked.replica.app.clone(), tracked.replica.service.clone());
                let observed = state.observed.entry(key).or_default();
                observed.add(at, rates.cpus, usage.memory as f64);
            }
        }
        for (app, service, limit) in oom_killed {
            state.observed.entry((app, service)).or_default().add_killed(limit as f64);
        }
        state.observed.retain(|(app, _), _| owners.apps.contains(app));
        state.measured_at = Some(Instant::now());
    }

    async fn measure(&self, container: Container) -> Option<(Container, Moment, Usage)> {
        let measured = timeout(CONTAINER_TIMEOUT, self.engine.usage(&container.id)).await;
        match measured {
            Ok(Ok(usage)) => usage.map(|usage| (container, self.core.now().moment, usage)),
            Ok(Err(error)) => {
                tracing::debug!(replica = %container.replica, %error, "cannot measure a container");
                None
            }
            Err(_) => {
                tracing::debug!(replica = %container.replica, "timed out measuring a container");
                None
            }
        }
    }
}

/// Data collected before a measurement.
struct SampleContext {
    running: Vec<Container>,
    /// Services with a replica that was killed because it ran out of memory, and its memory limit.
    oom_killed: Vec<(AppName, ServiceName, u64)>,
    /// The owner of each address in the cluster.
    owners: AddressOwners,
}

fn sample_context(core: &Core) -> SampleContext {
    let containers = core.machine().seen().containers.iter();
    let oom_killed = containers.clone().filter_map(|container| {
        let was_killed = matches!(container.state, ContainerState::Exited { oom_killed: true, .. });
        let ReplicaId { app, service, .. } = &container.replica;
        Some((app.clone(), service.clone(), container.limits.memory.filter(|_| was_killed)?))
    });
    let oom_killed = oom_killed.collect();
    let running = containers.filter(|container| container.state == ContainerState::Running);
    let view = core.view();
    let mut owners =
        AddressOwners { range: Some(service_range(view.pool)), ..AddressOwners::default() };
    owners.apps.extend(core.state().apps().cloned());
    for (app, plan) in &view.plans {
        let of_app = plan.addresses.iter();
        let of_app =
            of_app.map(|address| (address.address, ((*app).clone(), address.service.clone())));
        owners.services.extend(of_app);
    }
    for (_, status) in view.statuses() {
        let addresses = status.addresses.values();
        owners.replicas.extend(addresses.map(|address| (*address, status.replica.clone())));
    }
    SampleContext { running: running.cloned().collect(), oom_killed, owners }
}
