//! Services that join another service's network namespace (`network_mode: service:x`).

use crate::support::{Cluster, LONG_TIMEOUT, LoadGenerator, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const PORT: u16 = 8090;

/// `gate` has the port and does nothing; `page` listens there.
fn pods(text: &str) -> String {
    format!(
        "services:
  gate:
    image: python:3.11-slim
    command: [sleep, infinity]
    init: true
    stop_grace_period: 1s
    ports: [\"{PORT}:8081\"]
    deploy: {{replicas: 2}}
  page:
    image: python:3.11-slim
    network_mode: service:gate
    init: true
    depends_on: [gate]
    deploy: {{replicas: 2}}
    command: [sh, -c, \"mkdir /www; echo {text} > /www/index.html; exec python3 -m http.server -d /www 8081\"]
    healthcheck:
      test: [CMD, bash, -c, '</dev/tcp/127.0.0.1/8081']
      interval: 1s
      retries: 10
"
    )
}

/// Returns true if each `page` shares a host and a network with a `gate`.
fn are_colocated(cluster: &Cluster) -> bool {
    let (gates, pages) = (cluster.spread(&HOSTS, "gate"), cluster.spread(&HOSTS, "page"));
    gates == pages && gates.values().sum::<usize>() == 2
}

fn is_served(cluster: &Cluster, hosts: &[&str], text: &str) -> bool {
    let page = format!("{text}\n");
    hosts.iter().all(|host| cluster.page(host, PORT).as_deref() == Some(page.as_str()))
}

#[test]
fn pod_members_stay_on_the_same_host() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.up("h1", "pods", &pods("one"), &[]);
    assert!(are_colocated(&cluster));
    wait_for("all hosts serve", SHORT_TIMEOUT, || is_served(&cluster, &HOSTS, "one"));
    let refused = cluster.muster_in("h2", &folder, &["scale", "page=3"]);
    refused.assert_exit(1, "whose network it shares");

    check_pod_restart(&cluster);

    // Clients always reach either the old or the new replicas.
    let visitors = LoadGenerator::start(&cluster, &HOSTS, PORT);
    std::fs::write(folder.join("compose.yaml"), pods("two")).expect("the folder is ours");
    cluster.muster_in("h1", &folder, &["up"]).success();
    wait_for("the new pages are served", SHORT_TIMEOUT, || is_served(&cluster, &HOSTS, "two"));
    cluster.await_settled("h2", "pods");
    let visits = visitors.finish();
    assert_eq!(visits.failed(), 0, "{visits:?}");
    assert!(are_colocated(&cluster));

    let spread = cluster.spread(&HOSTS, "gate");
    let lost = ["h2", "h3"].into_iter().find(|host| spread.contains_key(*host));
    let lost = lost.expect("two replicas are on two hosts");
    cluster.control(&["kill", lost]);
    let left: Vec<&str> = HOSTS.into_iter().filter(|host| *host != lost).collect();
    wait_for("both pods run on the hosts that are left", LONG_TIMEOUT, || {
        let counts = |service| cluster.spread(&left, service);
        counts("gate").values().sum::<usize>() == 2 && counts("gate") == counts("page")
    });
    wait_for("they serve", SHORT_TIMEOUT, || is_served(&cluster, &left, "two"));
}

/// A restarted container has a new network namespace, so those that joined the old one must follow.
fn check_pod_restart(cluster: &Cluster) {
    let spread = cluster.spread(&HOSTS, "gate");
    let host =
        HOSTS.into_iter().find(|host| spread.contains_key(*host)).expect("they are on two hosts");
    let (gate, page) = (&cluster.containers(host, "gate")[0], &cluster.containers(host, "page")[0]);
    cluster.docker(host, &["kill", gate]);
    wait_for("both are one again", SHORT_TIMEOUT, || {
        let state = "{{.State.Running}} {{.State.StartedAt}}";
        let inspect = |id: &str| cluster.docker(host, &["inspect", "-f", state, id]);
        let (gate, page) = (inspect(gate), inspect(page));
        let started = |text: &str| text.strip_prefix("true ").map(str::to_owned);
        matches!((started(&gate), started(&page)), (Some(gate), Some(page)) if page > gate)
    });
    wait_for("the page has a way out", SHORT_TIMEOUT, || {
        cluster.exec(host, &["docker", "exec", page, "grep", "-q", "eth0", "/proc/net/dev"]).code
            == 0
    });
    cluster.await_settled(host, "pods");
    wait_for("all hosts serve", SHORT_TIMEOUT, || is_served(cluster, &HOSTS, "one"));
}
