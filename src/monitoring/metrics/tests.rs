//! Checks the whole text with a strict parser.

use std::collections::BTreeSet;
use std::time::Duration;

use super::*;
use muster_api::fake::samples;
use muster_api::{ServiceConnections, VolumeBackupView};
use muster_model::HostId;
use muster_network::overlay;

/// Names that have to be escaped.
const HOST: &str = "pi \"4\"";
const APP: &str = "sh\\op";

fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: APP.into(), service: "web".into(), index }
}

fn view(index: u32, current: bool, restarts: u32) -> ReplicaView {
    ReplicaView {
        replica: replica(index),
        host: HOST.to_owned(),
        ready: current,
        current,
        restarts,
        ..samples::replica("web", index)
    }
}

fn stats(container: &str) -> ReplicaStats {
    ReplicaStats {
        replica: replica(1),
        host: HOST.to_owned(),
        container: container.to_owned(),
        usage: Usage { cpu_nanos: 1_500_000_000, memory: 4096, pids: 3, ..Usage::default() },
        cpus: None,
        received_per_second: None,
        sent_per_second: None,
        connections: 0,
    }
}

fn facts() -> Snapshot {
    let service = ServiceView { ready: 1, ..samples::service("web", 2) };
    let connections_to = |by_port, connections| ServiceConnections {
        app: APP.into(),
        service: "web".into(),
        by_port,
        connections,
        per_second: None,
    };
    let state = PeerState {
        host: HostId::new("b"),
        subnet: "10.208.16.0/20".parse().unwrap(),
        open: true,
        packet_max: 1_400,
        round_trip: Some(Duration::from_millis(1)),
        sent_and_lost: (0, 0),
        counts: overlay::Counts { sent: 5, full: 2, too_large: 1, ..overlay::Counts::default() },
    };
    let member = MemberSnapshot {
        cluster: "c".to_owned(),
        host: HOST.to_owned(),
        id: "a".to_owned(),
        core: CoreSnapshot {
            hosts: vec![(HOST.to_owned(), Liveness::Alive), ("b\n".to_owned(), Liveness::Dead)],
            services: vec![(APP.into(), vec![service])],
            // The first one is being replaced.
            replicas: vec![view(1, false, 7), view(1, true, 0), view(2, true, 1)],
            backups: vec![HostBackupsView {
                host: HOST.to_owned(),
                volumes: vec![VolumeBackupView {
                    volume: "shop_data".to_owned(),
                    last: Some(1_790_000_000),
                    ..VolumeBackupView::default()
                }],
                ..HostBackupsView::default()
            }],
            n_state_problems: 3,
            received_changes: (9, 8),
        },
        stats: HostStats {
            replicas: vec![stats("old"), stats("new")],
            services: vec![connections_to(false, 5), connections_to(true, 7)],
            endpoints: vec![(replica(1), 12)],
        },
        exec_sessions: [2, 1],
        gossip: [(1, 2), (3, 4), (5, 6)],
        store: (8, 9, false),
        resolver: Some(muster_dns::Counts::default()),
        tunnels: [("b\n".to_owned(), state)].into(),
        requests: None,
        certificates: [("example.org".to_owned(), 1_800_000_000)].into(),
    };
    Snapshot { started: 1.8e9, memory: Some(1), open_fds: Some(2), member: Some(member) }
}

#[track_caller]
fn check(samples: &prometheus::Samples, name: &str, labels: &[(&str, &str)], value: f64) {
    let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let found = samples.get(&(name.to_owned(), labels.collect()));
    assert_eq!(found, Some(&value), "{name} in {samples:#?}");
}

#[test]
fn strict_parser_accepts_all_metrics() {
    let samples = prometheus::read(&render(&facts())).unwrap();
    let labels_of = |index| [("app", APP), ("service", "web"), ("replica", index)];
    let to = |kind| [("app", APP), ("service", "web"), ("way", kind)];
    check(&samples, "process_start_time_seconds", &[], 1.8e9);
    check(&samples, "muster_hosts", &[("liveness", "dead")], 1.0);
    check(&samples, "muster_state_problems", &[], 3.0);
    check(&samples, "muster_host_up", &[("host", HOST)], 1.0);
    check(&samples, "muster_host_up", &[("host", "b\n")], 0.0);
    check(&samples, "muster_service_connections_total", &to("port"), 7.0);
    check(&samples, "muster_service_connections_total", &to("address"), 5.0);
    check(&samples, "muster_replica_connections_total", &labels_of("1"), 12.0);
    check(&samples, "muster_replica_restarts_total", &labels_of("1"), 0.0);
    check(&samples, "muster_replica_restarts_total", &labels_of("2"), 1.0);
    let container = [&labels_of("1")[..], &[("container", "new")]].concat();
    check(&samples, "muster_replica_cpu_seconds_total", &container, 1.5);
    check(&samples, "muster_tunnel_dropped_packets_total", &[("host", "b\n")], 3.0);
    check(&samples, "muster_consoles", &[("programs", "away")], 1.0);
    check(&samples, "muster_gossip_sent_bytes_total", &[("kind", "state")], 4.0);
    check(&samples, "muster_gossip_new_changes_total", &[], 8.0);
    let volume = [("host", HOST), ("volume", "shop_data")];
    check(&samples, "muster_backup_last_success_timestamp_seconds", &volume, 1.79e9);
    check(&samples, "muster_backup_failed", &volume, 0.0);
    let site = [("host", "example.org")];
    check(&samples, "muster_certificate_expiry_seconds", &site, 1.8e9);
}

#[test]
fn metrics_of_all_releases_keep_their_types_and_labels() {
    let mut facts = facts();
    let services = &mut facts.member.as_mut().unwrap().core.services;
    let scaling = muster_api::ScalingView { min: 1, max: 3, hold: None, last: None };
    services[0].1[0].scaling = Some(scaling);
    let site = muster_ingress::report::SiteReport {
        app: APP.into(),
        service: "web".into(),
        statuses: <_>::default(),
        durations: <_>::default(),
        total_ms: 0,
        waiting: 0,
        open: 0,
        busy_seconds: 0.0,
    };
    let report = Report { sites: vec![site], ..Report::default() };
    facts.member.as_mut().unwrap().requests = Some(report);
    let text = render(&facts);
    // Lines such as `name{app,service} 1`.
    let value = regex_lite::Regex::new(r#"="(\\.|[^"\\])*""#).unwrap();
    let samples = value.replace_all(&text, "");
    let tables = [
        include_str!("../../../tests/compat/releases/08e459d/metrics.tsv"),
        include_str!("../../../tests/compat/releases/1daf47a/metrics.tsv"),
        include_str!("../../../tests/compat/releases/3e3677f/metrics.tsv"),
    ];
    assert!(tables.iter().all(|table| table.lines().count() > 30), "the tables are whole");
    for line in tables.iter().flat_map(|table| table.lines()) {
        let [name, kind, labels] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let labels: BTreeSet<&str> = labels.split(',').filter(|label| !label.is_empty()).collect();
        let is_exported =
            samples.lines().filter_map(|line| line.split_once(' ')).any(|(sample, _)| {
                let mut words = sample.split(['{', ',', '}']).filter(|word| !word.is_empty());
                words.next() == Some(name) && words.collect::<BTreeSet<_>>() == labels
            });
        assert!(is_exported, "`{name}` with {labels:?} is no longer exported");
        // The samples of a histogram have suffixes such as `_bucket`.
        let family = if kind == "histogram" { name.rsplit_once('_').unwrap().0 } else { name };
        assert!(
            text.contains(&format!("# TYPE {family} {kind}\n")),
            "`{name}` is no longer a {kind}"
        );
    }
}

#[test]
fn host_without_cluster_exports_agent_metrics() {
    let samples = prometheus::read(&render(&Snapshot { member: None, ..facts() })).unwrap();
    assert_eq!(samples.len(), 4, "{samples:?}");
    check(&samples, "muster_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1.0);
}

#[test]
fn agent_reports_its_memory_and_open_files() {
    let (memory, files) = process_usage();
    assert!(memory.is_some_and(|bytes| bytes > 1 << 20), "{memory:?}");
    assert!(files.is_some_and(|n| n > 2), "{files:?}");
}
