//! Brief outages of hosts and engines. Containers that keep running are left alone.

use crate::support::{Cluster, HOSTS, LONG_TIMEOUT, start_times, wait_for};

const SERVICES: [&str; 2] = ["everywhere", "spread"];

/// One on each host, and some spread over all.
const SPREAD: &str = "services:
  everywhere:
    image: busybox:1
    command: sleep infinity
    stop_signal: SIGKILL
    deploy: { mode: global }
  spread:
    image: busybox:1
    command: sleep infinity
    stop_signal: SIGKILL
    deploy: { replicas: 4 }
";

#[test]
fn row_08_brief_partition_restarts_nothing() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    cluster.up("h1", "spread", SPREAD, &[]);
    let before = HOSTS.map(|host| start_times(&cluster, host, &SERVICES));
    assert_eq!(before.iter().map(Vec::len).sum::<usize>(), 7, "{before:?}");

    let count = |hosts: &[&str]| cluster.spread(hosts, "spread").values().sum::<usize>();
    cluster.control(&["cut", "h3"]);
    let took = wait_for("both sides replace what they cannot see", LONG_TIMEOUT, || {
        count(&["h1", "h2"]) == 4 && count(&["h3"]) > 1
    });
    cluster.control(&["heal", "h3"]);
    cluster.await_alive("h1", 3);
    wait_for("the replacements are gone", LONG_TIMEOUT, || count(&HOSTS) == 4);
    cluster.await_settled("h1", "spread");
    println!("both sides had replacements {took:?} after the cut");
    assert_eq!(HOSTS.map(|host| start_times(&cluster, host, &SERVICES)), before);
}
