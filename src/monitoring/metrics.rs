//! Prometheus metrics of this agent. Names follow Prometheus' conventions: base units, and `_total` for counters.
//! Cluster metrics show this agent's view; container and connection metrics cover its own host only.

mod autoscaling;
mod backups;
mod certificates;
mod network;
mod requests;
mod text;

use std::collections::BTreeMap;

use self::autoscaling::write_scalings;
use self::backups::write_backups;
use self::certificates::write_certificates;
use self::network::{write_resolver, write_tunnels};
use self::requests::write_requests;
use self::text::{Kind, TextEncoder, Value};
use muster_api::{HostBackupsView, HostStats, ReplicaStats, ReplicaView, ServiceView};
use muster_ingress::report::Report;
use muster_model::{AppName, Liveness, ReplicaId, Usage};
use muster_network::overlay::PeerState;

type Labels<'a> = [(&'a str, &'a str)];

/// Input for all metrics.
#[derive(Debug, Default)]
pub struct Snapshot {
    /// Start time in seconds since 1970.
    pub started: f64,
    /// Memory usage of the agent in bytes.
    pub memory: Option<u64>,
    /// Number of open file descriptors.
    pub open_fds: Option<usize>,
    /// Data that is available once the host belongs to a cluster.
    pub member: Option<MemberSnapshot>,
}

/// Input for the metrics of a cluster member.
#[derive(Debug, Default)]
pub struct MemberSnapshot {
    /// Id of the cluster.
    pub cluster: String,
    /// Name of this host.
    pub host: String,
    /// Id of this host.
    pub id: String,
    /// The core's view.
    pub core: CoreSnapshot,
    /// Usage and connections of the containers on this host.
    pub stats: HostStats,
    /// Interactive sessions with programs on this host, and from here with those on other hosts.
    pub exec_sessions: [usize; 2],
    /// Messages and bytes: probes sent, other messages sent, received.
    pub gossip: [(u64, u64); 3],
    /// Number of writes, number of syncs, and whether the last write failed.
    pub store: (u64, u64, bool),
    /// Counters of the DNS resolver, if it runs.
    pub resolver: Option<muster_dns::Counts>,
    /// By name of the other host.
    pub tunnels: BTreeMap<String, PeerState>,
    /// Requests to sites, if there are any.
    pub requests: Option<Report>,
    /// When the certificate of each site expires, in seconds since 1970.
    pub certificates: BTreeMap<String, u64>,
}

/// The core's view.
#[derive(Debug, Default)]
pub struct CoreSnapshot {
    /// Name and liveness of each host.
    pub hosts: Vec<(String, Liveness)>,
    /// Services of each app.
    pub services: Vec<(AppName, Vec<ServiceView>)>,
    /// Replicas on this host.
    pub replicas: Vec<ReplicaView>,
    /// Volume backups of each host.
    pub backups: Vec<HostBackupsView>,
    /// Number of parts of the state that cannot be read or processed.
    pub n_state_problems: usize,
    /// Records and revisions from other hosts, and how many of them were new.
    pub received_changes: (u64, u64),
}

/// Returns the resource usage of the agent itself.
pub fn process_usage() -> (Option<u64>, Option<usize>) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().trim_end_matches("kB").trim().parse::<u64>().ok());
    let files = std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    (kib.map(|kib| kib * 1024), files)
}

/// Returns the metrics in the Prometheus text format.
pub fn render(facts: &Snapshot) -> String {
    let Snapshot { started, memory, open_fds, member } = facts;
    let mut text = TextEncoder::default();
    let version = env!("CARGO_PKG_VERSION");
    text.gauge("muster_build_info", "Version of the agent; always 1.")
        .sample(&[("version", version)], true);
    let help = "Start time of the agent in seconds since 1970.";
    text.gauge("process_start_time_seconds", help).sample(&[], *started);
    if let Some(memory) = memory {
        let help = "Memory usage of the agent in bytes.";
        text.gauge("process_resident_memory_bytes", help).sample(&[], *memory);
    }
    if let Some(open_fds) = open_fds {
        let help = "Number of open file descriptors of the agent.";
        text.gauge("process_open_fds", help).sample(&[], *open_fds);
    }
    if let Some(member) = member {
        member.write(&mut text);
    }
    text.finish()
}

impl MemberSnapshot {
    fn write(&self, text: &mut TextEncoder) {
        let Self {
            cluster,
            host,
            id,
            core,
            stats,
            exec_sessions,
            gossip,
            store,
            resolver,
            tunnels,
            certificates,
            requests,
        } = self;
        let help = "The cluster and this host; always 1.";
        text.gauge("muster_host_info", help)
            .sample(&[("cluster", cluster), ("host", host), ("id", id)], true);
        write_hosts(text, &core.hosts);
        let help = "Interactive sessions with programs on this host, and from this host with \
                    programs on others.";
        let mut metric = text.gauge("muster_consoles", help);
        for (location, n) in ["here", "away"].into_iter().zip(exec_sessions) {
            metric.sample(&[("programs", location)], *n);
        }
        write_gossip(text, gossip, core.received_changes);
        let (writes, syncs, is_failing) = *store;
        text.counter("muster_store_writes_total", "Number of writes to the store.")
            .sample(&[], writes);
        let help = "Number of writes to the store that waited for the disk.";
        text.counter("muster_store_syncs_total", help).sample(&[], syncs);
        let help = "1 while the agent cannot write to its disk.";
        text.gauge("muster_store_failing", help).sample(&[], is_failing);
        let help = "Number of parts of the cluster's state that the agent cannot read or process.";
        text.gauge("muster_state_problems", help).sample(&[], core.n_state_problems);
        write_services(text, &core.services);
        write_scalings(text, &core.services);
        write_backups(text, &core.backups);
        write_connections(text, stats);
        write_replicas(text, &core.replicas);
        write_usage(text, &stats.replicas);
        if let Some(counts) = resolver {
            write_resolver(text, counts);
        }
        if !tunnels.is_empty() {
            write_tunnels(text, tunnels);
        }
        if let Some(report) = requests {
            write_requests(text, report);
        }
        write_certificates(text, certificates);
    }
}

fn write_hosts(text: &mut TextEncoder, hosts: &[(String, Liveness)]) {
    let all = [Liveness::Alive, Liveness::Suspect, Liveness::Dead];
    let mut metric = text.gauge("muster_hosts", "Hosts of the cluster, as seen by this one.");
    for wanted in all {
        let n = hosts.iter().filter(|(_, liveness)| *liveness == wanted).count();
        let word = match wanted {
            Liveness::Alive => "alive",
            Liveness::Suspect => "suspect",
            Liveness::Dead => "dead",
        };
        metric.sample(&[("liveness", word)], n);
    }
    let help = "Whether a host is responding, as seen by this one.";
    let mut metric = text.gauge("muster_host_up", help);
    for (host, liveness) in hosts {
        metric.sample(&[("host", host)], *liveness == Liveness::Alive);
    }
}

fn write_gossip(text: &mut TextEncoder, gossip: &[(u64, u64); 3], (all, new): (u64, u64)) {
    let [probes, messages, received] = gossip;
    let kinds = [("probe", probes), ("state", messages)];
    let help = "Messages sent to other agents, by type.";
    let mut metric = text.counter("muster_gossip_sent_messages_total", help);
    for (kind, (n, _)) in kinds {
        metric.sample(&[("kind", kind)], *n);
    }
    let help = "Bytes sent to other agents in messages.";
    let mut metric = text.counter("muster_gossip_sent_bytes_total", help);
    for (kind, (_, bytes)) in kinds {
        metric.sample(&[("kind", kind)], *bytes);
    }
    let help = "Messages received from other agents.";
    text.counter("muster_gossip_received_messages_total", help).sample(&[], received.0);
    let help = "Bytes received from other agents in messages.";
    text.counter("muster_gossip_received_bytes_total", help).sample(&[], received.1);
    let help = "Records and revisions received from other agents.";
    text.counter("muster_gossip_received_changes_total", help).sample(&[], all);
    let help = "Received records and revisions that this host did not have yet.";
    text.counter("muster_gossip_new_changes_total", help).sample(&[], new);
}

fn labeled_services(
    services: &[(AppName, Vec<ServiceView>)],
) -> impl Iterator<Item = ([(&str, &str); 2], &ServiceView)> {
    let all = services.iter().flat_map(|(app, all)| all.iter().map(move |view| (app, view)));
    all.map(|(app, view)| ([("app", app.as_str()), ("service", view.service.as_str())], view))
}

fn write_services(text: &mut TextEncoder, services: &[(AppName, Vec<ServiceView>)]) {
    let help = "Desired number of replicas of a service.";
    let mut metric = text.gauge("muster_service_replicas_wanted", help);
    for (labels, service) in labeled_services(services) {
        metric.sample(&labels, service.wanted);
    }
    let help = "Number of replicas of a service that receive traffic.";
    let mut metric = text.gauge("muster_service_replicas_ready", help);
    for (labels, service) in labeled_services(services) {
        metric.sample(&labels, service.ready);
    }
}

fn write_connections(text: &mut TextEncoder, stats: &HostStats) {
    let help = "Connections from this host to a service, through its address or a published port.";
    let mut metric = text.counter("muster_service_connections_total", help);
    for one in &stats.services {
        let kind = if one.by_port { "port" } else { "address" };
        let labels = [("app", one.app.as_str()), ("service", one.service.as_str()), ("way", kind)];
        metric.sample(&labels, one.connections);
    }
    let help = "Connections from this host to a replica on any host.";
    let mut metric = text.counter("muster_replica_connections_total", help);
    for (replica, connections) in &stats.endpoints {
        with_labels(replica, |labels| metric.sample(labels, *connections));
    }
}

fn with_labels(replica: &ReplicaId, write: impl FnOnce(&Labels<'_>)) {
    let ReplicaId { app, service, index } = replica;
    let index = index.to_string();
    write(&[("app", app.as_str()), ("service", service.as_str()), ("replica", &index)]);
}

fn write_replicas(text: &mut TextEncoder, replicas: &[ReplicaView]) {
    // During a replacement there are two; report the current one first.
    let mut newest: BTreeMap<&ReplicaId, &ReplicaView> = BTreeMap::new();
    for one in replicas.iter().filter(|replica| replica.phase.is_some()) {
        let known = newest.entry(&one.replica).or_insert(one);
        if one.current {
            *known = one;
        }
    }
    let help = "Whether a replica on this host is receiving traffic.";
    let mut metric = text.gauge("muster_replica_ready", help);
    for (replica, one) in &newest {
        with_labels(replica, |labels| metric.sample(labels, one.ready));
    }
    let help = "Number of restarts of a replica on this host.";
    let mut metric = text.counter("muster_replica_restarts_total", help);
    for (replica, one) in &newest {
        with_labels(replica, |labels| metric.sample(labels, one.restarts));
    }
}

fn write_usage(text: &mut TextEncoder, replicas: &[ReplicaStats]) {
    let mut write = |name, kind, help, value: fn(&Usage) -> Value| {
        let mut metric = text.metric(name, kind, help);
        for replica in replicas {
            with_labels(&replica.replica, |labels| {
                let container = ("container", replica.container.as_str());
                metric.sample(&[labels, &[container]].concat(), value(&replica.usage));
            });
        }
    };
    let help = "CPU time used by a container on this host.";
    write("muster_replica_cpu_seconds_total", Kind::Counter, help, |usage| {
        (usage.cpu_nanos as f64 / 1e9).into()
    });
    let help = "Memory usage of a container on this host, excluding inactive file cache.";
    write("muster_replica_memory_bytes", Kind::Gauge, help, |usage| usage.memory.into());
    let help = "Memory limit of a container on this host.";
    write("muster_replica_memory_limit_bytes", Kind::Gauge, help, |usage| {
        usage.memory_limit.into()
    });
    let help = "Bytes received by a container on this host.";
    write("muster_replica_received_bytes_total", Kind::Counter, help, |usage| {
        usage.received.into()
    });
    let help = "Bytes sent by a container on this host.";
    write("muster_replica_sent_bytes_total", Kind::Counter, help, |usage| usage.sent.into());
    let help = "Number of processes and threads in a container on this host.";
    write("muster_replica_processes", Kind::Gauge, help, |usage| usage.pids.into());
}

#[cfg(test)]
#[path = "../../tests/cluster/support/prometheus.rs"]
mod prometheus;
#[cfg(test)]
mod tests;
