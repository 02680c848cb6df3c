//! Hosts that join at the same moment through different members, and the addresses they get.

use std::collections::BTreeSet;
use std::thread;

use ipnet::Ipv4Net;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

/// One replica on each host.
const PAGE: &str = r#"services:
  page:
    image: busybox:1
    command: sh -c 'hostname > /index.html; exec httpd -f -p 8000 -h /'
    stop_signal: SIGKILL
    ports: ["8000:8000"]
    deploy: {mode: global}
"#;

/// A pool of four subnets for hosts.
const POOL: &str = "10.96.0.0/17";

#[track_caller]
fn join(cluster: &Cluster, host: &str, name: &str, issuer: &str) {
    let token = cluster.muster(issuer, &["access", "token", "create"]).success();
    cluster.muster(host, &["cluster", "join", &token, "--name", name]).success();
}

/// The subnet of each host that `seen_by` knows, by name.
fn subnets(cluster: &Cluster, seen_by: &str) -> Vec<(String, Ipv4Net)> {
    let nodes = cluster.nodes(seen_by).into_iter();
    nodes.map(|node| (node.name, node.subnet.expect("this version says so"))).collect()
}

fn differ(subnets: &[(String, Ipv4Net)]) -> bool {
    subnets.iter().map(|(_, subnet)| subnet).collect::<BTreeSet<_>>().len() == subnets.len()
}

#[test]
fn concurrent_joins_get_distinct_subnets() {
    let cluster = Cluster::agents(4);
    cluster.muster("h1", &["cluster", "init"]).success();
    join(&cluster, "h2", "h2", "h1");
    thread::scope(|scope| {
        for (host, issuer) in [("h3", "h1"), ("h4", "h2")] {
            let cluster = &cluster;
            scope.spawn(move || join(cluster, host, host, issuer));
        }
    });
    cluster.await_alive("h1", 4);
    let subnets = subnets(&cluster, "h1");
    assert!(subnets.len() == 4 && differ(&subnets), "{subnets:?}");
}

#[test]
fn subnet_conflict_renumbers_one_host_and_its_containers() {
    let cluster = Cluster::agents(4);
    cluster.muster("h1", &["cluster", "init", "--pool", POOL]).success();
    join(&cluster, "h2", "h2", "h1");
    join(&cluster, "h3", "lost", "h1");
    cluster.load("h1", &["busybox:1"]);
    cluster.load("h2", &["busybox:1"]);
    // The machine of a lost host gets a new key. Its old subnet stays reserved, so only one is left.
    cluster.control(&["stop", "h3", "agent", "KILL"]);
    cluster.exec("h3", &["find", "/var/lib/muster", "-mindepth", "1", "-delete"]).success();
    cluster.start_agent("h3");
    cluster.up("h1", "page", PAGE, &["--detach"]);
    let sides = [("h1", "h4"), ("h2", "h3")];
    for one in [sides[0].0, sides[0].1] {
        for other in [sides[1].0, sides[1].1] {
            cluster.control(&["partition", one, other]);
        }
    }
    cluster.await_alive("h1", 1);
    cluster.await_alive("h2", 1);
    for (issuer, host) in sides {
        join(&cluster, host, host, issuer);
    }
    for host in ["h3", "h4"] {
        wait_for(&format!("a replica runs on {host}"), LONG_TIMEOUT, || {
            cluster.containers(host, "page").len() == 1
        });
    }

    for one in [sides[0].0, sides[0].1] {
        for other in [sides[1].0, sides[1].1] {
            cluster.control(&["rejoin", one, other]);
        }
    }
    cluster.await_alive("h1", 4);
    assert!(!differ(&subnets(&cluster, "h1")), "the test made no conflict");
    cluster.await_settled("h1", "page");
    let before = ["h3", "h4"].map(|host| cluster.containers(host, "page"));
    // Now a subnet is free.
    cluster.muster("h1", &["host", "forget", "--yes", "lost", "--force"]).success();
    wait_for("each host has its own subnet", LONG_TIMEOUT, || {
        ["h1", "h2", "h3", "h4"].iter().all(|host| {
            cluster.await_alive(host, 4);
            let subnets = subnets(&cluster, host);
            subnets.len() == 4 && differ(&subnets)
        })
    });
    cluster.await_settled("h1", "page");
    let after = ["h3", "h4"].map(|host| cluster.containers(host, "page"));
    assert_eq!(after, before, "the containers stay");
    for (name, subnet) in subnets(&cluster, "h1") {
        let id = cluster.containers(&name, "page").remove(0);
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let address = cluster.docker(&name, &["inspect", "--format", format, &id]);
        assert!(
            subnet.contains(&address.parse::<std::net::Ipv4Addr>().unwrap()),
            "{name} {address}"
        );
        // A container finds names, and reaches all replicas.
        let all =
            "for n in $(seq 40); do wget -qO- http://page:8000/ || exit 1; done | sort -u | wc -l";
        wait_for(&format!("the container on {name} reaches all four"), SHORT_TIMEOUT, || {
            let found = cluster.exec(&name, &["docker", "exec", &id, "sh", "-c", all]);
            let reaches_all = found.code == 0 && found.stdout.trim() == "4";
            if !reaches_all {
                let nodes = cluster.muster(&name, &["host", "ls"]).stdout;
                let replicas = cluster.muster(&name, &["ps", "-p", "page"]).stdout;
                eprintln!("{}{}{nodes}{replicas}", found.stdout, found.stderr);
            }
            reaches_all
        });
    }
}
