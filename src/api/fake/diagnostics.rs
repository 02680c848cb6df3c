//! Network tests and resource usage of the fake agent. Pure.

use futures_util::{StreamExt, stream};

use super::views::host_at;
use super::{FakeState, HOSTS};
use crate::{
    ApiError, AppDetail, AppStats, AutoscaleView, ClusterEvent, EventsQuery, FollowItem, HostPaths,
    HostSummary, LogLine, LogsQuery, NameReport, NetworkReport, PathReport, PathResults,
    PeerReport, RecommendedView, ReplicaStats, ReplicaView, ResolverReport, RoundTrips,
    ScaleDecisionView, ScaleRuleView, ServiceStats, SilentHost, SizeDecisionView, SizeProblem,
    SizeView, TunnelReport, VerticalView,
};
use muster_docker::BoxStream;
use muster_model::{
    Liveness, Overlay, ReplicaId, Revision, ScaleRule, ServiceName, Usage, Vertical,
};

pub(super) fn peers() -> Vec<PeerReport> {
    let report = |index| {
        let HostSummary { name, address, liveness, .. } = host_at(index);
        let alive = liveness == Liveness::Alive;
        PeerReport {
            name,
            address,
            liveness,
            round_trip_us: alive.then_some(500),
            skew_ms: alive.then_some(2),
            mtu: alive.then_some(1452),
            error: (!alive).then(|| "nothing answers".to_owned()),
            tunnel: Some(tunnel(alive)),
        }
    };
    (1..HOSTS.len()).map(report).collect()
}

/// The last host is dead; the first two can reach each other.
pub(super) fn network() -> NetworkReport {
    let last = HOSTS.len() - 1;
    let host = |index: usize| {
        let HostSummary { name, address, .. } = host_at(index);
        let paths = (0..HOSTS.len()).filter(|other| *other != index);
        let found = PathResults {
            paths: paths.map(|other| path(other, other != last)).collect(),
            resolver: resolver(index),
            router: None,
        };
        let dead = index == last;
        HostPaths {
            host: name,
            address,
            liveness: if dead { Liveness::Dead } else { Liveness::Alive },
            found: (!dead).then_some(found),
            error: dead.then(|| "it is considered dead and was not contacted".to_owned()),
        }
    };
    NetworkReport { overlay: Overlay::Quic, hosts: (0..HOSTS.len()).map(host).collect() }
}

fn path(to: usize, answers: bool) -> PathReport {
    let trips = |sent: u16| RoundTrips {
        sent,
        answered: if answers { sent } else { 0 },
        min_us: answers.then_some(300),
        avg_us: answers.then_some(400),
        max_us: answers.then_some(900),
    };
    PathReport {
        to: HOSTS[to].to_owned(),
        agent: trips(3),
        agent_error: (!answers).then(|| "nothing answers".to_owned()),
        packets: trips(10),
        packets_error: None,
        mtu: answers.then_some(1_434),
        tunnel: Some(tunnel(answers)),
        route: None,
    }
}

/// The second host has no upstream resolver.
pub(super) fn resolver(index: usize) -> ResolverReport {
    let good = |name: &str| NameReport { name: name.to_owned(), took_us: Some(200), error: None };
    let bad = |name: &str| NameReport {
        name: name.to_owned(),
        took_us: None,
        error: Some("response code `Query Refused`".to_owned()),
    };
    let outside = "a.root-servers.net";
    ResolverReport {
        address: [10, 208, 16 * index as u8, 1].into(),
        cluster: good("version.muster.internal"),
        outside: if index == 1 { bad(outside) } else { good(outside) },
    }
}

/// The last host is missing until the script reports it as back.
pub(super) fn silent_hosts(state: &FakeState) -> Vec<SilentHost> {
    let is_back =
        state.host_notes.iter().any(|note| note.host == HOSTS[2] && note.missing.is_none());
    let reason = "nothing answers".to_owned();
    let silent = (!is_back).then(|| SilentHost { host: HOSTS[2].to_owned(), reason });
    silent.into_iter().collect()
}

/// Each running replica uses a quarter of a CPU. Each query counts another connection.
pub(super) fn stats(detail: &AppDetail, polls: u64, silent: Vec<SilentHost>) -> AppStats {
    let measured = |replica: &ReplicaView| ReplicaStats {
        replica: replica.replica.clone(),
        host: replica.host.clone(),
        container: replica.container.clone().unwrap_or_default(),
        usage: Usage {
            cpu_nanos: 5_000_000_000,
            memory: 96 << 20,
            memory_limit: 1 << 30,
            received: 1_500_000,
            sent: 3 << 20,
            pids: 4,
        },
        cpus: Some(0.25),
        received_per_second: Some(1_000.0),
        sent_per_second: Some(2_048.0),
        connections: polls,
    };
    let replicas: Vec<ReplicaStats> =
        detail.replicas.iter().filter(|replica| replica.ready).map(measured).collect();
    let services = detail.services.iter().map(|service| {
        let matching = replicas.iter().filter(|replica| replica.replica.service == service.service);
        let n = matching.count() as u32;
        ServiceStats {
            service: service.service.clone(),
            ready: service.ready,
            wanted: service.wanted,
            measured: n,
            cpus: 0.25 * f64::from(n),
            memory: (96 << 20) * u64::from(n),
            received_per_second: 1_000.0 * f64::from(n),
            sent_per_second: 2_048.0 * f64::from(n),
            connections: polls * u64::from(n),
            connections_per_second: 12.5,
        }
    });
    let services = services.collect();
    AppStats { app: detail.summary.app.clone(), services, replicas, silent }
}

/// Autoscaled services whose load requires one more replica.
pub(super) fn autoscale(revision: &Revision, detail: &AppDetail) -> Vec<AutoscaleView> {
    let all = revision.deployments.iter().filter_map(|(service, deployment)| {
        let vertical =
            deployment.vertical.as_ref().map(|vertical| vertical_view(service, vertical));
        let rules = deployment.autoscale.as_ref()?;
        let shown = detail.services.iter().find(|one| one.service == *service)?;
        let rule = |rule: &ScaleRule| ScaleRuleView {
            metric: rule.metric.to_string(),
            value: Some(91.0),
            aim: 70.0,
            shown: "91 %".to_owned(),
            target: "70 %".to_owned(),
            wants: Some(shown.wanted + 1),
            problem: None,
        };
        let decision = ScaleDecisionView {
            at: 1_800_000_000,
            from: shown.wanted,
            to: shown.wanted + 1,
            reason: "`cpu` is 91 %, the target is 70 %".to_owned(),
        };
        Some(AutoscaleView {
            service: service.clone(),
            ready: shown.ready,
            target: shown.wanted + 1,
            min: rules.min,
            max: rules.max,
            interval_seconds: rules.interval().as_secs_f64(),
            rules: rules.rules.iter().map(rule).collect(),
            recommended: Some(RecommendedView { cpus: 0.75, memory: 64 << 20 }),
            hold: None,
            decisions: vec![decision],
            vertical,
        })
    });
    all.collect()
}

/// Limits that were halved, with one replica for which this failed.
fn vertical_view(service: &ServiceName, vertical: &Vertical) -> VerticalView {
    let view = |cpu_millis: Option<u64>, memory: Option<u64>| SizeView {
        cpus: cpu_millis.map(|millis| millis as f64 / 1_000.0),
        memory,
    };
    let (cpu, memory) = (vertical.cpu_millis, vertical.memory);
    let max = view(cpu.map(|b| b.max), memory.map(|b| b.max));
    let half = SizeView { memory: max.memory.map(|bytes| bytes / 2), ..max };
    VerticalView {
        size: half,
        min: view(cpu.map(|b| b.min), memory.map(|b| b.min)),
        max,
        window_seconds: vertical.window().as_secs_f64(),
        hold: Some(format!("`{service}/1` has not been measured yet")),
        problems: vec![SizeProblem {
            replica: ReplicaId { app: "shop".into(), service: service.clone(), index: 2 },
            host: HOSTS[1].to_owned(),
            reason: "it uses 300 MiB, which is too much for a limit of 256 MiB".to_owned(),
        }],
        decisions: vec![SizeDecisionView {
            at: 1_800_000_000,
            from: max,
            to: half,
            reason: "the busiest replica uses 80 MiB; recommended: 100 MiB".to_owned(),
        }],
    }
}

/// Returns the scripted lines. With `follow`, the stream stays open.
pub(super) fn logs(
    state: &FakeState,
    query: &LogsQuery,
) -> BoxStream<Result<FollowItem<LogLine>, ApiError>> {
    let is_wanted = |line: &Result<LogLine, ApiError>| {
        line.as_ref().map_or(true, |line| {
            let services = &query.services;
            query.index.is_none_or(|index| index == line.replica.index)
                && (services.is_empty() || services.contains(&line.replica.service))
        })
    };
    let lines = state.logs.iter().filter(|line| is_wanted(line)).cloned();
    to_stream(state, lines, (query.notes, query.follow))
}

/// Returns the scripted events. With `follow`, the stream stays open.
pub(super) fn events(
    state: &FakeState,
    query: &EventsQuery,
) -> BoxStream<Result<FollowItem<ClusterEvent>, ApiError>> {
    let is_wanted = |event: &&ClusterEvent| query.app.is_none() || event.app == query.app;
    let events = state.happenings.iter().filter(is_wanted).cloned().map(Ok);
    to_stream(state, events, (query.notes, query.follow))
}

fn to_stream<T: Send + 'static>(
    state: &FakeState,
    lines: impl Iterator<Item = Result<T, ApiError>>,
    (notes, follow): (bool, bool),
) -> BoxStream<Result<FollowItem<T>, ApiError>> {
    let notes = state.host_notes.iter().filter(|_| notes).cloned().map(FollowItem::Host);
    let all: Vec<_> = lines.map(|line| line.map(FollowItem::Line)).chain(notes.map(Ok)).collect();
    let all = stream::iter(all);
    if follow { Box::pin(all.chain(stream::pending())) } else { Box::pin(all) }
}

pub(super) fn metrics() -> String {
    "# HELP muster_hosts Hosts.\n# TYPE muster_hosts gauge\nmuster_hosts 3\n".to_owned()
}

fn tunnel(open: bool) -> TunnelReport {
    TunnelReport {
        open,
        packet_max: if open { 1_434 } else { 0 },
        round_trip_us: open.then_some(400),
        sent: 1_000,
        lost: 0,
        carried_out: (10, 1_000),
        carried_in: (10, 1_000),
        dropped: 0,
        refused: 0,
    }
}
