//! Monitoring a three-host cluster under load: `stats`, `/metrics` and `doctor --network`. The reported counts must
//! match the generated load exactly.

use std::collections::BTreeMap;

use muster::api::{AppStats, NetworkReport};
use muster_swarm::wire::HEARTBEAT_LEN;

use crate::support::prometheus::{self, Samples};
use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// External requests through each host.
const N_REQUESTS: u64 = 40;
/// Connections to the service's address from a container.
const N_CONNECTIONS: u64 = 25;
/// DNS lookups from a container.
const N_LOOKUPS: u64 = 30;

/// A page of a few kilobytes on every host, and a client.
const FILE: &str = r#"services:
  page:
    image: python:3.11-slim
    command: ["python3", "-u", "-m", "http.server", "-d", "/usr/lib", "80"]
    stop_signal: SIGKILL
    ports: ["8080:80"]
    deploy: { replicas: 3 }
  marker:
    image: python:3.11-slim
    command: ["python3", "-u", "-m", "http.server", "-d", "/usr/lib", "80"]
    stop_signal: SIGKILL
    ports: ["8081:80"]
  client:
    image: python:3.11-slim
    command: sleep 100000
    stop_signal: SIGKILL
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
"#;

/// Requests `page` by name a given number of times, with one connection each.
const REQUEST_SCRIPT: &str = "import sys, urllib.request
for n in range(int(sys.argv[1])): urllib.request.urlopen('http://page/').read()";

/// Burns CPU until the test stops it.
const BUSY_LOOP: &str = "import time
end = time.time() + 60
while time.time() < end: pass";

/// Resolves a name a given number of times.
const LOOKUP_SCRIPT: &str = "import socket, sys
for n in range(int(sys.argv[1])): socket.gethostbyname('page.seeing.internal')";

fn stats(cluster: &Cluster, host: &str) -> AppStats {
    cluster.muster(host, &["stats", "-p", "seeing", "--no-stream", "--json"]).json()
}

/// Returns all metrics of a host's agent, and validates their format.
fn metrics(cluster: &Cluster, host: &str) -> Samples {
    let command = ["curl", "-fsS", "--unix-socket", "/run/muster.sock", "http://muster/metrics"];
    let text = cluster.exec(host, &command).success() + "\n";
    prometheus::read(&text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// The sum of a metric's samples with these labels, over all hosts.
fn sum(cluster: &Cluster, name: &str, labels: &[(&str, &str)]) -> u64 {
    let of_host = |host: &&str| -> f64 { select(&metrics(cluster, host), name, labels) };
    HOSTS.iter().map(of_host).sum::<f64>() as u64
}

fn select(samples: &Samples, name: &str, labels: &[(&str, &str)]) -> f64 {
    let has = |found: &BTreeMap<String, String>| {
        labels.iter().all(|(label, value)| found.get(*label).is_some_and(|found| found == value))
    };
    let found = samples.iter().filter(|((of, found), _)| of == name && has(found));
    found.map(|(_, value)| value).sum()
}

fn connections(cluster: &Cluster, kind: &str) -> u64 {
    let labels = [("app", "seeing"), ("service", "page"), ("way", kind)];
    sum(cluster, "muster_service_connections_total", &labels)
}

/// Waits until every host has counted all earlier connections. A measurement that includes a connection to `marker`
/// includes those before it.
fn await_count(cluster: &Cluster) {
    let labels = [("app", "seeing"), ("service", "marker"), ("way", "port")];
    for host in HOSTS {
        let marks = || select(&metrics(cluster, host), "muster_service_connections_total", &labels);
        let before = marks();
        wait_for("the marker answers", SHORT_TIMEOUT, || cluster.page(host, 8081).is_some());
        wait_for("the marker is counted", SHORT_TIMEOUT, || marks() > before);
    }
}

/// Runs Python in the client's container.
fn client(cluster: &Cluster, script: &str, argument: u64) {
    let containers = cluster.containers("h1", "client");
    let [container] = containers.as_slice() else { panic!("the client runs as {containers:?}") };
    let argument = argument.to_string();
    cluster.docker("h1", &["exec", container, "python3", "-c", script, &argument]);
}

#[test]
fn metrics_match_the_generated_load() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    cluster.up("h1", "seeing", FILE, &[]);
    for host in HOSTS {
        wait_for(&format!("the page answers through {host}"), SHORT_TIMEOUT, || {
            cluster.page(host, 8080).is_some()
        });
    }
    check_connection_counts(&cluster);
    check_counts_survive_rule_changes(&cluster);
    check_resource_usage(&cluster);
    check_dns_counts(&cluster);
    check_heartbeats(&cluster);
    check_agent_metrics(&cluster);
    check_network_doctor(&cluster);
    check_dead_host(&cluster);
}

/// From outside through every host, and from a container by the service's name.
fn load(cluster: &Cluster) {
    for host in HOSTS {
        let url = format!("http://{}:8080/?[1-{N_REQUESTS}]", cluster.address(host));
        // One connection per request, like a client without keep-alive.
        let command = ["curl", "-fsS", "-H", "connection: close", "-o", "/dev/null", &url];
        cluster.exec("outside", &command).success();
    }
    client(cluster, REQUEST_SCRIPT, N_CONNECTIONS);
}

fn check_connection_counts(cluster: &Cluster) {
    let counts = || (connections(cluster, "port"), connections(cluster, "address"));
    let total = |stats: &AppStats| {
        let page = stats.services.iter().find(|service| service.service.as_str() == "page");
        page.expect("it is there").connections
    };
    let each = |stats: &AppStats| -> u64 {
        let pages =
            stats.replicas.iter().filter(|replica| replica.replica.service.as_str() == "page");
        pages.map(|replica| replica.connections).sum()
    };
    await_count(cluster);
    let (before, shown) = (counts(), stats(cluster, "h2"));
    load(cluster);
    let expected = (before.0 + 3 * N_REQUESTS, before.1 + N_CONNECTIONS);
    await_count(cluster);
    assert_eq!(counts(), expected);
    let after = stats(cluster, "h3");
    assert_eq!(after.silent, []);
    assert_eq!(total(&after) - total(&shown), 3 * N_REQUESTS + N_CONNECTIONS);
    assert_eq!(each(&after) - each(&shown), 3 * N_REQUESTS + N_CONNECTIONS);
    let labels = [("app", "seeing"), ("service", "page")];
    let by_replica = sum(cluster, "muster_replica_connections_total", &labels);
    assert_eq!(by_replica, expected.0 + expected.1);
}

/// Changing the replica count replaces every rule on every host.
fn check_counts_survive_rule_changes(cluster: &Cluster) {
    let counts = || (connections(cluster, "port"), connections(cluster, "address"));
    let before = counts();
    cluster.muster("h2", &["scale", "-p", "seeing", "page=4"]).success();
    cluster.await_settled("h3", "seeing");
    assert_eq!(counts(), before);
    for host in HOSTS {
        cluster.exec(host, &["nft", "delete", "table", "ip", "muster"]).success();
        wait_for("the rules are back", SHORT_TIMEOUT, || cluster.page(host, 8080).is_some());
    }
    // Attempts before the rules were restored may or may not have been routed. All later ones are.
    await_count(cluster);
    let again = counts();
    load(cluster);
    let expected = (again.0 + 3 * N_REQUESTS, again.1 + N_CONNECTIONS);
    await_count(cluster);
    assert_eq!(counts(), expected);
    assert!(again >= (before.0 + 3, before.1), "{again:?} after {before:?}");
}

fn check_resource_usage(cluster: &Cluster) {
    let shown = stats(cluster, "h1");
    let running = cluster.spread(&HOSTS, "page").values().sum::<usize>() + 2;
    assert_eq!(shown.replicas.len(), running, "{shown:?}");
    for one in &shown.replicas {
        let containers = cluster.containers(&one.host, one.replica.service.as_str());
        assert!(!containers.is_empty(), "{one:?}");
        assert!(one.usage.memory > 100_000 && one.usage.memory < one.usage.memory_limit, "{one:?}");
        assert!(one.usage.cpu_nanos > 1_000_000 && one.usage.pids > 0, "{one:?}");
        assert!(one.usage.received > 0 && one.usage.sent > 0, "{one:?}");
    }
    // A busy loop shows up as one CPU, or as much of one as is available.
    let container = cluster.containers("h1", "client")[0].clone();
    cluster.docker("h1", &["exec", "-d", &container, "python3", "-c", BUSY_LOOP]);
    wait_for("the client is seen to be busy", LONG_TIMEOUT, || {
        let shown = stats(cluster, "h2");
        let client = shown.services.iter().find(|one| one.service.as_str() == "client");
        client.is_some_and(|client| client.cpus > 0.2)
    });
    let table = cluster.muster("h3", &["stats", "-p", "seeing", "client"]).success();
    assert!(table.starts_with("REPLICA") && table.contains("client/1"), "{table}");
}

fn check_dns_counts(cluster: &Cluster) {
    let read = || {
        let samples = metrics(cluster, "h1");
        let records = select(&samples, "muster_dns_answers_total", &[("kind", "records")]);
        (select(&samples, "muster_dns_questions_total", &[]) as u64, records as u64)
    };
    let before = read();
    client(cluster, LOOKUP_SCRIPT, N_LOOKUPS);
    let after = read();
    // The C library sends one query per lookup, for IPv4 only.
    assert_eq!(after.1 - before.1, N_LOOKUPS, "questions: {}", after.0 - before.0);
}

/// Probes over QUIC are longer, so the counters show whether all recent ones were heartbeats.
fn check_heartbeats(cluster: &Cluster) {
    let read = || {
        let samples = metrics(cluster, "h1");
        ["muster_gossip_sent_messages_total", "muster_gossip_sent_bytes_total"]
            .map(|name| select(&samples, name, &[("kind", "probe")]) as usize)
    };
    let mut start = read();
    wait_for("eight heartbeats in a row", LONG_TIMEOUT, || {
        let now = read();
        if now[1] - start[1] != (now[0] - start[0]) * HEARTBEAT_LEN {
            start = now;
        }
        now[0] - start[0] >= 8
    });
}

fn check_agent_metrics(cluster: &Cluster) {
    for host in HOSTS {
        let samples = metrics(cluster, host);
        let metric = |name: &str, labels: &[(&str, &str)]| select(&samples, name, labels);
        assert_eq!(metric("muster_hosts", &[("liveness", "alive")]), 3.0, "{host}");
        assert_eq!(metric("muster_hosts", &[("liveness", "dead")]), 0.0, "{host}");
        assert_eq!(metric("muster_build_info", &[("version", env!("CARGO_PKG_VERSION"))]), 1.0);
        assert!(metric("muster_gossip_sent_messages_total", &[("kind", "probe")]) > 0.0, "{host}");
        assert!(metric("muster_gossip_received_messages_total", &[]) > 0.0, "{host}");
        assert!(metric("muster_store_writes_total", &[]) > 0.0, "{host}");
        assert!(metric("process_resident_memory_bytes", &[]) > 1e6, "{host}");
        assert_eq!(metric("muster_service_replicas_ready", &[("service", "page")]), 4.0, "{host}");
        assert_eq!(metric("muster_tunnel_up", &[]), 2.0, "{host}");
        assert!(metric("muster_tunnel_sent_packets_total", &[]) > 0.0, "{host}");
    }
    // Metrics are not served over TCP unless configured.
    let closed = cluster.exec("h1", &["curl", "-s", "-m", "2", "http://127.0.0.1:7401/metrics"]);
    assert_eq!(closed.code, 7, "{closed:?}");
    cluster.control(&["stop", "h1", "agent", "TERM"]);
    let command = [MUSTER, "agent", "--metrics", "7402"];
    cluster.spawn_in("h1", "agent", std::path::Path::new("/"), &command);
    let url = "http://127.0.0.1:7402/metrics";
    wait_for("the metrics are told on a port", SHORT_TIMEOUT, || {
        cluster.exec("h1", &["curl", "-fsS", url]).stdout.contains("muster_hosts{")
    });
    let text = cluster.exec("h1", &["curl", "-fsS", url]).stdout;
    prometheus::read(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let from_outside = format!("http://{}:7402/metrics", cluster.address("h1"));
    let refused = cluster.exec("outside", &["curl", "-s", "-m", "2", &from_outside]);
    assert_eq!(refused.code, 7, "only this machine is told: {refused:?}");
    cluster.await_alive("h2", 3);
    cluster.await_alive("h1", 3);
}

fn report(cluster: &Cluster, host: &str) -> NetworkReport {
    let text = cluster.muster(host, &["doctor", "--network", "--json"]).stdout;
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn check_network_doctor(cluster: &Cluster) {
    wait_for("tunnels are there, as wide as the way", SHORT_TIMEOUT, || {
        let found = report(cluster, "h2");
        let paths = found.hosts.iter().filter_map(|host| host.found.as_ref());
        let paths: Vec<_> = paths.flat_map(|found| &found.paths).collect();
        paths.len() == 6 && paths.iter().all(|path| path.mtu.is_some_and(|mtu| mtu > 1_280))
    });
    let found = report(cluster, "h2");
    for host in &found.hosts {
        let told = host.found.as_ref().unwrap_or_else(|| panic!("{host:?}"));
        for path in &told.paths {
            assert_eq!(path.packets.answered, path.packets.sent, "{path:?}");
            assert!(path.agent.answered > 0 && path.packets.min_us.is_some(), "{path:?}");
            assert!(path.tunnel.as_ref().is_some_and(|tunnel| tunnel.open), "{path:?}");
        }
        assert_eq!(told.resolver.cluster.error, None, "{host:?}");
    }
    let shown = cluster.muster("h3", &["doctor", "--network", "--verbose"]);
    assert!(shown.stdout.contains("6 paths between hosts"), "{shown:?}");
    let doctor = cluster.muster("h1", &["doctor", "--verbose"]).stdout;
    assert!(doctor.contains("resolves cluster names"), "{doctor}");
    // A firewall that drops what the tunnels carry, and leaves the agents alone.
    cluster.exec("h3", &["nft", "add", "table", "ip", "broken"]).success();
    let chain = "{ type filter hook input priority -200; }";
    cluster.exec("h3", &["nft", "add", "chain", "ip", "broken", "in", chain]).success();
    let rule = ["nft", "add", "rule", "ip", "broken", "in", "iifname", "muster1", "drop"];
    cluster.exec("h3", &rule).success();
    let shown = cluster.muster("h2", &["doctor", "--network"]);
    assert_eq!(shown.code, 1, "{shown:?}");
    for direction in ["from `h1` to `h3`", "from `h2` to `h3`", "from `h3` to `h1`"] {
        let message = format!("the tunnel {direction} is up but carries no packets");
        assert!(shown.stdout.contains(&message), "{message}: {shown:?}");
    }
    assert!(!shown.stdout.contains("from `h1` to `h2`"), "{shown:?}");
    cluster.exec("h3", &["nft", "delete", "table", "ip", "broken"]).success();
}

fn check_dead_host(cluster: &Cluster) {
    cluster.control(&["kill", "h3"]);
    cluster.await_alive("h1", 2);
    wait_for("h3 is considered dead", SHORT_TIMEOUT, || {
        select(&metrics(cluster, "h1"), "muster_hosts", &[("liveness", "dead")]) == 1.0
    });
    let start = std::time::Instant::now();
    let shown = cluster.muster("h1", &["doctor", "--network", "--verbose"]);
    let took = start.elapsed();
    assert_eq!(shown.code, 1, "{shown:?}");
    let message = format!("`h3` at {}:7400 is dead", cluster.address("h3"));
    assert!(shown.stdout.contains(&message), "{shown:?}");
    assert!(shown.stdout.contains("2 paths between hosts"), "{shown:?}");
    println!("doctor --network with a dead host took {took:?}:\n{}", shown.stdout);
    let stats = stats(cluster, "h1");
    println!("stats with a dead host: {} replicas, {:?}", stats.replicas.len(), stats.silent);
}
