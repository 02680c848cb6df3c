//! The history of resource usage on two hosts: sums, a host that is missing, and a restart of its agent.

use muster::api::{Series, TrendsView};

use crate::support::{Cluster, LONG_TIMEOUT, LoadGenerator, wait_for};

/// `idle` holds both ends of three connections on each host.
const FILE: &str = r#"services:
  idle:
    image: python:3.11-slim
    command:
      - python3
      - -c
      - |
        import signal, socket
        server = socket.create_server(("127.0.0.1", 7000))
        ends = [(socket.create_connection(("127.0.0.1", 7000)), server.accept()) for _ in range(3)]
        signal.pause()
    stop_signal: SIGKILL
    deploy: { mode: global }
  page:
    image: python:3.11-slim
    command: ["python3", "-m", "http.server", "-d", "/opt", "8000"]
    stop_signal: SIGKILL
    x-ingress: [{ host: "*", tls: false, port: 8000 }]
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
"#;

fn trends(cluster: &Cluster, path: &str) -> TrendsView {
    let url = format!("http://muster/v1/{path}");
    let text = cluster.exec("h1", &["curl", "-fsS", "--unix-socket", "/run/muster.sock", &url]);
    text.json()
}

fn is_positive(list: &[Option<f64>]) -> bool {
    list.iter().flatten().any(|value| *value > 0.0)
}

#[test]
fn usage_history_persists_and_any_host_aggregates_it() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    cluster.up("h1", "graphs", FILE, &[]);
    let visitors = LoadGenerator::start(&cluster, &["h2"], 80);
    wait_for("both services have all their values", LONG_TIMEOUT, || {
        let view = trends(&cluster, "apps/graphs/trends");
        let [idle, page] = &view.series[..] else { panic!("{view:?}") };
        assert_eq!((idle.memory[0], idle.memory.len()), (None, 240));
        assert_eq!(idle.requests, [None; 240], "it has no site");
        idle.connections.contains(&Some(12.0))
            && [&idle.memory, &page.cpu, &page.requests].iter().all(|list| is_positive(list))
    });
    visitors.finish();
    let hosts = trends(&cluster, "trends");
    let has_requests = |series: &Series| is_positive(&series.requests);
    assert_eq!(hosts.series.iter().map(has_requests).collect::<Vec<_>>(), [false, true]);

    cluster.control(&["stop", "h2", "agent", "TERM"]);
    let day = trends(&cluster, "trends?seconds=86400");
    assert_eq!((day.missing, day.series.len()), (vec!["h2".to_owned()], 1));
    cluster.start_agent("h2");
    wait_for("h2 still has the requests from before its restart", LONG_TIMEOUT, || {
        trends(&cluster, "trends").series.get(1).is_some_and(has_requests)
    });
}
