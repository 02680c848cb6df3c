//! Collects the metrics for autoscaling rules and reports them to the core. Each host measures its own replicas and the
//! connections it creates; the host of a replica runs metric commands in it; the coordinator fetches pages. Makes no
//! scaling decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;

use super::ingress::Ingress;
use crate::containers::usage::UsageMonitor;
use crate::event_loop::core_handle::CoreHandle;
use muster_docker::dynamic::Engine;
use muster_logic::autoscale::vertical::with_sizes;
use muster_logic::autoscale::{Basis, aim, rounded, serving, with_rules};
use muster_logic::core::{Core, Event};
use muster_logic::view::ClusterView;
use muster_model::{
    AppName, Autoscale, Bounds, ContainerState, Fetched, Generation, HttpUrl, Intent, Measured,
    MeasuredReplica, Moment, Peak, Plan, ReplicaId, Resources, Revision, ScaleMetric, ServiceName,
    Size, Vertical,
};
use muster_monitoring::custom_metrics::{Source, fetch};
use muster_monitoring::trends::sample::ResourceUsage;
use muster_runtime::supervisor::Supervisor;

/// Reporting interval: a third of the decision interval, within these bounds.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(1);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The same while requests wait.
const BURST_INTERVAL: Duration = Duration::from_millis(300);
/// Interval between checks for rules while there are none.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// Number of consecutive failures after which an old value is no longer reported.
const FAILURES_MAX: u32 = 3;
/// Smallest reported `concurrency` of a service that gets requests.
const CONCURRENCY_MIN: f64 = 0.01;
/// Maximum number of metrics fetched in parallel.
const CONCURRENCY: usize = 8;

pub(super) fn start(
    engine: Arc<dyn Engine>,
    core: CoreHandle,
    usage: UsageMonitor,
    ingress: Ingress,
    supervisor: &Supervisor,
) {
    let collector = Collector { engine, core, usage, ingress };
    supervisor.spawn_essential("scaling", collector.run());
}

struct Collector {
    engine: Arc<dyn Engine>,
    core: CoreHandle,
    usage: UsageMonitor,
    ingress: Ingress,
}

/// The metrics to collect on this host.
#[derive(Debug, Default)]
struct CollectionPlan {
    /// Interval between measurements.
    interval: Duration,
    replicas: Vec<UsageTarget>,
    connections: Vec<(AppName, ServiceName, f64)>,
    /// With the targets of `requests` and `concurrency`.
    requests: Vec<(AppName, ServiceName, [Option<f64>; 2])>,
    custom_metrics: Vec<MetricTarget>,
    /// Autoscaled services with replicas on this host.
    local_services: Vec<(AppName, ServiceName)>,
}

/// A replica on this host whose resource usage is measured.
#[derive(Debug)]
struct UsageTarget {
    replica: ReplicaId,
    generation: Generation,
    container: String,
    /// The target values of its rules.
    cpus: Option<f64>,
    memory: Option<f64>,
}

#[derive(Debug)]
struct MetricTarget {
    app: AppName,
    service: ServiceName,
    metric: ScaleMetric,
    target: f64,
    source: Source,
}

impl Collector {
    async fn run(mut self) {
        // Other hosts may still have values reported by the previous agent.
        let mut has_reported = true;
        loop {
            // The core only stops with the agent.
            let Ok(wanted) = self.core.query(collection_plan).await else { return };
            if wanted.is_empty() {
                if std::mem::take(&mut has_reported) {
                    self.core.event(Event::Measured(BTreeMap::new())).await;
                }
                self.core.pause(IDLE_INTERVAL).await;
                continue;
            }
            let interval = wanted.interval;
            let measured = self.collect(wanted).await;
            // The coordinator acts on an old report until the next one ends the burst.
            let is_burst = measured.values().any(|app| !app.awaited.is_empty());
            let interval = if is_burst { BURST_INTERVAL } else { interval };
            has_reported = true;
            self.core.event(Event::Measured(measured)).await;
            tokio::select! {
                () = sleep(interval) => {}
                () = self.ingress.await_wakeup() => {}
            }
        }
    }

    async fn collect(&self, wanted: CollectionPlan) -> BTreeMap<AppName, Measured> {
        let CollectionPlan {
            interval,
            replicas,
            connections,
            requests,
            custom_metrics,
            local_services,
        } = wanted;
        let mut all: BTreeMap<AppName, Measured> = BTreeMap::new();
        if !(replicas.is_empty() && connections.is_empty()) {
            self.usage.refresh().await;
        }
        let now = self.core.now().moment;
        let age = u64::try_from((interval * FAILURES_MAX).as_millis()).unwrap_or(u64::MAX);
        let since = Moment(now.0.saturating_sub(age));
        for target in replicas {
            let taken = self.usage.usage(&target.container, interval, since);
            let replica = measured(&target, taken);
            all.entry(target.replica.app).or_default().replicas.push(replica);
        }
        for (app, service, aim) in connections {
            let rate = self.usage.connection_rate((&app, &service), interval, since);
            if let Some(rate) = rate {
                all.entry(app).or_default().connections.insert(service, rounded(rate, aim));
            }
        }
        if !requests.is_empty() {
            let traffic = self.ingress.traffic().await;
            for (app, service, [rate, concurrency]) in requests {
                let own = traffic.get(&(app.clone(), service.clone())).copied().unwrap_or_default();
                let measured = all.entry(app).or_default();
                if own.has_waiters {
                    measured.awaited.insert(service.clone());
                }
                measured
                    .requests
                    .extend(rate.map(|aim| (service.clone(), rounded(own.per_second, aim))));
                // Rounded to zero, a few short requests would let the service fall asleep.
                let least = if own.concurrency > 0.0 { CONCURRENCY_MIN } else { 0.0 };
                measured.concurrency.extend(
                    concurrency.map(|aim| (service, rounded(own.concurrency, aim).max(least))),
                );
            }
        }
        for (app, service) in local_services {
            if let Some(Peak { cpus, memory }) = self.usage.peak(&app, &service) {
                let peak = Peak { cpus: rounded(cpus, cpus), memory: rounded(memory, memory) };
                all.entry(app).or_default().peaks.insert(service, peak);
            }
        }
        let fetched = stream::iter(custom_metrics).map(async |wanted| {
            let fetched = fetch(&*self.engine, &wanted.metric, &wanted.source).await;
            (wanted, fetched)
        });
        let fetched: Vec<_> = fetched.buffer_unordered(CONCURRENCY).collect().await;
        for (MetricTarget { app, service, metric, target: aim, source: _ }, fetched) in fetched {
            let fetched = match fetched {
                Fetched::Number(number) => Fetched::of(rounded(number, aim)),
                Fetched::Failed(reason) => Fetched::Failed(reason),
            };
            let custom_metrics = &mut all.entry(app).or_default().numbers;
            custom_metrics.entry(service).or_default().insert(metric.key(), fetched);
        }
        all
    }
}

impl CollectionPlan {
    fn is_empty(&self) -> bool {
        let Self { interval: _, replicas, connections, requests, custom_metrics, local_services } =
            self;
        replicas.is_empty()
            && connections.is_empty()
            && requests.is_empty()
            && custom_metrics.is_empty()
            && local_services.is_empty()
    }
}

fn measured(target: &UsageTarget, taken: ResourceUsage) -> MeasuredReplica {
    let part = |taken: Option<f64>, aim: Option<f64>| Some(rounded(taken?, aim?));
    MeasuredReplica {
        replica: target.replica.clone(),
        generation: target.generation,
        cpus: part(taken.cpus, target.cpus),
        memory: part(taken.memory, target.memory),
    }
}

fn is_autoscaled(revision: &Revision) -> bool {
    with_rules(revision).next().is_some() || with_sizes(revision).next().is_some()
}

/// Returns the metrics that this host has to collect for all rules.
fn collection_plan(core: &Core) -> CollectionPlan {
    let mut wanted = CollectionPlan { interval: REPORT_INTERVAL_MAX, ..CollectionPlan::default() };
    let state = core.state();
    // Most clusters have no rules, so return early.
    let apps: Vec<_> = state
        .apps()
        .filter_map(|app| Some((app, state.winner(app)?)))
        .filter(|(_, revision)| revision.intent == Intent::Run && is_autoscaled(revision))
        .collect();
    if apps.is_empty() {
        return wanted;
    }
    let view = core.view();
    for (app, revision) in apps {
        let plan = view.plans.get(app).copied();
        let context = AppContext { core, view: &view, app, revision, plan };
        let sized = with_sizes(revision).map(|(service, ..)| service);
        let all: BTreeSet<_> = with_rules(revision).map(|(s, ..)| s).chain(sized).collect();
        for service in all {
            context.add(service, &mut wanted);
        }
    }
    wanted
}

struct AppContext<'a> {
    core: &'a Core,
    view: &'a ClusterView<'a>,
    app: &'a AppName,
    revision: &'a Revision,
    plan: Option<&'a Plan>,
}

impl AppContext<'_> {
    fn add(&self, service: &ServiceName, wanted: &mut CollectionPlan) {
        let deployment = &self.revision.deployments[service];
        let (rules, vertical) = (deployment.autoscale.as_ref(), deployment.vertical);
        let intervals =
            [rules.map(Autoscale::interval), vertical.map(|vertical| vertical.interval())];
        for interval in intervals.into_iter().flatten() {
            wanted.interval = wanted.interval.min((interval / 3).max(REPORT_INTERVAL_MIN));
        }
        let resources = &deployment.container.resources;
        let basis = Basis::of(resources);
        let metric_target = |metric: &ScaleMetric| {
            let rule = rules?.rules.iter().find(|rule| rule.metric == *metric)?;
            basis.aim(rule)
        };
        let limits = vertical.map(|vertical| self.limits(service, resources, vertical));
        let cpus = metric_target(&ScaleMetric::Cpu).or(limits.map(|limits| limits.cpus));
        let memory = metric_target(&ScaleMetric::Memory).or(limits.map(|limits| limits.memory));
        let local = self.core.machine().seen().containers.iter().filter(|container| {
            let replica = &container.replica;
            replica.app == *self.app
                && replica.service == *service
                && container.state == ContainerState::Running
        });
        if local.clone().next().is_some() {
            wanted.local_services.push((self.app.clone(), service.clone()));
        }
        if cpus.is_some() || memory.is_some() {
            wanted.replicas.extend(local.map(|container| UsageTarget {
                replica: container.replica.clone(),
                generation: container.generation,
                container: container.id.clone(),
                cpus,
                memory,
            }));
        }
        if let Some(aim) = metric_target(&ScaleMetric::Connections) {
            wanted.connections.push((self.app.clone(), service.clone(), aim));
        }
        let aims = [&ScaleMetric::Requests, &ScaleMetric::Concurrency].map(metric_target);
        if aims != [None; 2] {
            wanted.requests.push((self.app.clone(), service.clone(), aims));
        }
        for rule in rules.iter().flat_map(|rules| &rules.rules) {
            if let Some(source) = self.source(service, &rule.metric) {
                wanted.custom_metrics.push(MetricTarget {
                    app: self.app.clone(),
                    service: service.clone(),
                    metric: rule.metric.clone(),
                    target: aim(rule),
                    source,
                });
            }
        }
    }

    /// Returns the limits of the replicas, to which their usage is compared.
    fn limits(&self, service: &ServiceName, file: &Resources, vertical: Vertical) -> Peak {
        let current = self.plan.map(|plan| plan.size(service)).unwrap_or_default();
        let current = current.or(Size::of(file));
        let most = |given: Option<u64>, bounds: Option<Bounds>, fallback: u64| {
            given.or(bounds.map(|bounds| bounds.max)).unwrap_or(fallback) as f64
        };
        Peak {
            cpus: most(current.cpu_millis, vertical.cpu_millis, 1_000) / 1_000.0,
            memory: most(current.memory, vertical.memory, 256 << 20),
        }
    }

    /// Returns from where this host gets a metric, or `None` if another host collects it.
    fn source(&self, service: &ServiceName, metric: &ScaleMetric) -> Option<Source> {
        match metric {
            ScaleMetric::Cpu
            | ScaleMetric::Memory
            | ScaleMetric::Connections
            | ScaleMetric::Requests
            | ScaleMetric::Concurrency => None,
            ScaleMetric::Prometheus { url, .. } | ScaleMetric::Json { url, .. } => {
                let is_mine = self.core.coordinator(self.app) == self.core.me();
                is_mine.then(|| self.pages(service, url))
            }
            ScaleMetric::Exec { service: of, command } => self.command(of, command),
        }
    }

    /// A service name in the URL refers to its replicas. For the autoscaled service itself, all are queried, as each
    /// may report its own share. For another service, only the first one is, as its replicas may all report the same
    /// value.
    fn pages(&self, service: &ServiceName, url: &str) -> Source {
        let url = match HttpUrl::parse(url) {
            Ok(url) => url,
            Err(reason) => return Source::Unavailable(reason.to_owned()),
        };
        let Some(named) = self.resolve_service(&url.host) else {
            return Source::Http { url, addresses: Vec::new() };
        };
        let mut addresses: Vec<IpAddr> = self.addresses(named);
        if addresses.is_empty() {
            return Source::Unavailable(format!("no replica of `{named}` is ready"));
        }
        if named != service {
            addresses.truncate(1);
        }
        Source::Http { url, addresses }
    }

    /// Returns the service to which a host name refers: by its name, with or without the app's name, or by a network
    /// alias.
    fn resolve_service(&self, host: &str) -> Option<&ServiceName> {
        let bare = host.strip_suffix(".internal").unwrap_or(host);
        let bare = bare.strip_suffix(&format!(".{}", self.app)).unwrap_or(bare);
        let matches = |(name, deployment): &(&ServiceName, &muster_model::Deployment)| {
            let mut aliases = deployment.networks.values().flat_map(|network| &network.aliases);
            [host, bare].contains(&name.as_str()) || aliases.any(|alias| alias == host)
        };
        self.revision.deployments.iter().find(matches).map(|(name, _)| name)
    }

    fn addresses(&self, service: &ServiceName) -> Vec<IpAddr> {
        let serving = self.plan.map(|plan| serving(self.view, plan, service)).unwrap_or_default();
        let address = |assignment| self.view.status(assignment)?.addresses.values().next().copied();
        serving.into_iter().filter_map(address).map(IpAddr::V4).collect()
    }

    /// The host of the first replica runs the command.
    fn command(&self, service: &ServiceName, command: &[String]) -> Option<Source> {
        let serving = self.plan.map(|plan| serving(self.view, plan, service)).unwrap_or_default();
        let Some(first) = serving.first() else {
            let is_mine = self.core.coordinator(self.app) == self.core.me();
            return is_mine
                .then(|| Source::Unavailable(format!("no replica of `{service}` is ready")));
        };
        if first.host != *self.core.me() {
            return None;
        }
        let seen = &self.core.machine().seen().containers;
        let container = seen.iter().find(|container| {
            container.replica == first.replica
                && container.generation == first.generation
                && container.state == ContainerState::Running
        })?;
        Some(Source::Command { container: container.id.clone(), command: command.to_vec() })
    }
}

#[cfg(test)]
mod tests;
