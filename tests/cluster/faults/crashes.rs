//! Host and agent failures. Other replicas keep running, lost ones are replaced, and no duplicates remain.

use crate::support::{
    Cluster, HOSTS, LONG_TIMEOUT, LoadGenerator, PAGE, PORT, SHORT_TIMEOUT, assert_no_duplicates,
    start_times, wait_for,
};

/// Requests to a dead host fail for the second or two until it is detected, including those in flight. A higher overall
/// failure ratio means that the host was never excluded.
const FAILURE_RATIO_MAX: f64 = 0.2;

#[test]
fn row_06_07_replicas_of_a_dead_host_are_rescheduled() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &["--wait"]);
    let before = cluster.spread(&HOSTS, "page");
    assert_eq!(before.values().copied().collect::<Vec<_>>(), [2, 2, 2], "{before:?}");

    let visitors = LoadGenerator::start(&cluster, &["h2", "h3"], PORT);
    cluster.control(&["kill", "h1"]);
    let took = wait_for("six replicas run on two hosts", LONG_TIMEOUT, || {
        cluster.spread(&["h2", "h3"], "page").values().sum::<usize>() == 6
    });
    cluster.await_settled("h2", "page");
    let at_failover = visitors.stats();
    cluster.await_alive("h2", 2);

    cluster.boot("h1");
    cluster.await_alive("h2", 3);
    wait_for("no replica runs twice", LONG_TIMEOUT, || {
        let spread = cluster.spread(&HOSTS, "page");
        spread.values().sum::<usize>() == 6
    });
    cluster.await_settled("h1", "page");
    assert_no_duplicates(&cluster);
    wait_for("the host that came back serves", SHORT_TIMEOUT, || {
        cluster.page("h1", PORT).is_some()
    });
    let visits = visitors.finish();
    println!("six replicas again after {took:?}; then {at_failover:?}, in the end {visits:?}");
    let n_all = visits.served + visits.failed();
    assert!(visits.failed() as f64 <= n_all as f64 * FAILURE_RATIO_MAX, "{visits:?}");
}

#[test]
fn row_03_only_replicas_that_die_with_docker_are_rescheduled() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &["--wait"]);
    // Containers of h2 run on without Docker, those of h3 do not.
    let set = "sed -i 's/^{/{ \"live-restore\": true,/' /etc/docker/daemon.json";
    assert_eq!(cluster.exec("h2", &["sh", "-c", set]).code, 0);
    cluster.control(&["stop", "h2", "dockerd", "HUP"]);
    wait_for("Docker has `live-restore`", SHORT_TIMEOUT, || {
        cluster.docker("h2", &["info", "-f", "{{.LiveRestoreEnabled}}"]) == "true"
    });
    let before = start_times(&cluster, "h2", &["page"]);

    let visitors = LoadGenerator::start(&cluster, &HOSTS, PORT);
    cluster.control(&["stop", "h2", "dockerd"]);
    cluster.control(&["stop", "h3", "dockerd"]);
    let took = wait_for("the replicas of h3 run on h1", LONG_TIMEOUT, || {
        cluster.containers("h1", "page").len() == 4
    });
    let during = visitors.finish();
    println!("Docker stopped: its replicas ran elsewhere after {took:?}, {during:?}");
    let n_all = during.served + during.failed();
    assert!(during.failed() as f64 <= n_all as f64 * FAILURE_RATIO_MAX, "{during:?}");

    let visitors = LoadGenerator::start(&cluster, &HOSTS, PORT);
    visitors.await_served(100);
    let after = visitors.finish();
    assert_eq!(after.failed(), 0, "{after:?}");

    for host in ["h2", "h3"] {
        cluster.control(&["boot", host]);
    }
    wait_for("all hosts have Docker", SHORT_TIMEOUT, || {
        cluster.nodes("h1").iter().all(|node| !node.engine_version.is_empty())
    });
    wait_for("no replica runs twice", LONG_TIMEOUT, || {
        cluster.spread(&HOSTS, "page").values().sum::<usize>() == 6
    });
    cluster.await_settled("h1", "page");
    assert_no_duplicates(&cluster);
    assert_eq!(start_times(&cluster, "h2", &["page"]), before);
}

#[test]
fn last_of_three_hosts_still_accepts_up() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let folder = cluster.up("h1", "page", PAGE, &["--wait"]);
    // Kill h1 first, to show that the founding host is not special.
    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h3", 2);
    cluster.control(&["kill", "h2"]);
    cluster.await_alive("h3", 1);

    std::fs::write(folder.join("compose.yaml"), PAGE.replace("replicas: 6", "replicas: 2"))
        .expect("the folder is ours");
    cluster.muster_in("h3", &folder, &["up"]).success();
    wait_for("two replicas run on the last host", LONG_TIMEOUT, || {
        cluster.containers("h3", "page").len() == 2
    });
    assert!(cluster.page("h3", PORT).is_some(), "the page answers");

    for host in ["h1", "h2"] {
        cluster.boot(host);
    }
    cluster.await_alive("h1", 3);
    wait_for("the hosts that were away follow", LONG_TIMEOUT, || {
        cluster.spread(&HOSTS, "page").values().sum::<usize>() == 2
    });
    let detail = cluster.ps("h1", "page").expect("the app runs");
    assert_eq!(detail.summary.wanted, 2, "{detail:?}");
}

#[test]
fn row_01_killed_agent_restarts_no_container() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &["--wait"]);
    let started = |host: &&str| start_times(&cluster, host, &["page"]);
    let before: Vec<Vec<String>> = HOSTS[..2].iter().map(started).collect();
    assert_eq!(before.iter().map(Vec::len).sum::<usize>(), 6);

    cluster.restart_agent("h1", "KILL");
    cluster.await_alive("h2", 2);
    cluster.await_settled("h1", "page");
    let after: Vec<Vec<String>> = HOSTS[..2].iter().map(started).collect();
    assert_eq!(before, after);
    let detail = cluster.ps("h2", "page").expect("the app runs");
    assert!(detail.replicas.iter().all(|replica| replica.restarts == 0), "{detail:?}");

    // Half the replicas are behind a tunnel, which dies with the agent. The local ones keep serving.
    cluster.control(&["stop", "h1", "agent", "KILL"]);
    wait_for("twenty pages in a row", SHORT_TIMEOUT, || {
        (0..20).all(|_| cluster.page("h1", PORT).is_some())
    });
}
