//! Host ports that another program already uses (row 33).

use std::path::Path;
use std::time::Instant;

use crate::support::{Cluster, HOSTS, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const PORT: &str = "8033";

/// Each replica listens on its own host alone.
const HOST_PORT_APP: &str = "services:
  here:
    image: busybox:1
    command: sh -c \"hostname > index.html && exec httpd -f -p 80\"
    working_dir: /tmp
    stop_signal: SIGKILL
    deploy: { replicas: 2 }
    ports: [{ target: 80, published: 8033, mode: host }]
";

/// Listens on the port and reports that it does.
const SQUATTER: &str = "import socket, time
listener = socket.create_server((\"0.0.0.0\", 8033))
print(\"listens\", flush=True)
time.sleep(100000)
";

fn squat(cluster: &Cluster, host: &str, name: &str) {
    cluster.spawn_in(host, name, Path::new("/"), &["python3", "-c", SQUATTER]);
    wait_for("it listens", SHORT_TIMEOUT, || cluster.output_of(host, name).contains("listens"));
}

#[test]
fn row_33_port_conflict_places_replicas_on_other_hosts() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    squat(&cluster, "h1", "squatter");
    cluster.up("h2", "here", HOST_PORT_APP, &[]);
    let start = Instant::now();
    wait_for("both are where the port is free", LONG_TIMEOUT, || {
        let spread: Vec<_> = cluster.spread(&HOSTS, "here").into_iter().collect();
        spread == [("h2".to_owned(), 1), ("h3".to_owned(), 1)]
    });
    println!("both were where the port is free {:?} after `up`", start.elapsed());
    for host in ["h2", "h3"] {
        wait_for("it answers", SHORT_TIMEOUT, || cluster.page(host, 8033).is_some());
    }

    // No host can run a third replica, and the reason is reported.
    let start = Instant::now();
    cluster.muster("h3", &["scale", "-p", "here", "--detach", "here=3"]).success();
    let reasons = || {
        let replicas = cluster.ps("h2", "here").map(|detail| detail.replicas).unwrap_or_default();
        replicas.into_iter().filter_map(|replica| replica.reason).collect::<Vec<String>>()
    };
    // If it was placed before its host checked its ports, it runs but is unreachable.
    let expected =
        ["port taken (`h1`, `h2`, `h3`)", "port 8033/tcp on `h1` is in use by another program"];
    wait_for("it is said why", LONG_TIMEOUT, || {
        reasons().iter().any(|reason| expected.iter().any(|phrase| reason.contains(phrase)))
    });
    println!("that a third replica has no port was said after {:?}", start.elapsed());
    assert_eq!(reasons().len(), 1, "the others have no problem: {:?}", reasons());

    // The program ends, and the port is free.
    cluster.control(&["stop", "h1", "squatter", "TERM"]);
    let took = wait_for("it runs where the port is free", LONG_TIMEOUT, || {
        cluster.spread(&HOSTS, "here").get("h1") == Some(&1)
    });
    println!("a third replica ran {took:?} after port {PORT} was free");
    cluster.await_settled("h1", "here");
    wait_for("it answers", SHORT_TIMEOUT, || cluster.page("h1", 8033).is_some());
    row_33_everywhere(&cluster);
}

/// If the port is taken on every host, `up` reports that before changing anything.
fn row_33_everywhere(cluster: &Cluster) {
    cluster.muster("h1", &["down", "-p", "here"]).success();
    HOSTS.iter().for_each(|host| squat(cluster, host, "another"));
    let folder = cluster.compose("here", HOST_PORT_APP);
    let refused = cluster.muster_in("h1", &folder, &["up"]);
    assert_eq!(refused.code, 1, "{refused:?}");
    for host in HOSTS {
        let message = format!("port {PORT}/tcp is already in use on host `{host}`");
        assert!(refused.stderr.contains(&message), "{refused:?}");
    }
    assert_eq!(cluster.spread(&HOSTS, "here").len(), 0);
}
