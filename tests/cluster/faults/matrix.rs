//! Rows of the fault matrix (`tests/FAULTS.md`) that only real kernels and engines can show: agents
//! and engines that hang or die, cuts and partitions, full disks, while `up` and `ps` are used.
//! A test is named after its rows.

use std::process::Command;
use std::time::Duration;

use crate::support::{
    Cluster, HOSTS, LONG_TIMEOUT, LoadGenerator, MUSTER, PAGE, PORT, SHORT_TIMEOUT,
    assert_no_duplicates, holds_for, wait_for,
};

/// Three hosts that run six replicas of a page.
fn page() -> Cluster {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &["--wait"]);
    let spread = cluster.spread(&HOSTS, "page");
    assert_eq!(spread.values().copied().collect::<Vec<_>>(), [2, 2, 2], "{spread:?}");
    cluster
}

/// Deploys `replicas` replicas from a host.
#[track_caller]
fn up(cluster: &Cluster, host: &str, replicas: usize) {
    let text = PAGE.replace("replicas: 6", &format!("replicas: {replicas}"));
    cluster.up(host, "page", &text, &["--detach"]);
}

/// Containers of the page by id, on every host.
fn ids(cluster: &Cluster) -> Vec<Vec<String>> {
    let ids = |host: &&str| {
        let mut ids = cluster.containers(host, "page");
        ids.sort();
        ids
    };
    HOSTS.iter().map(ids).collect()
}

/// Asserts that nothing changes for `time`, which is the fault's duration and not a timeout.
#[track_caller]
fn assert_stable_for(time: Duration, cluster: &Cluster, what: &str) {
    let before = ids(cluster);
    holds_for(time, || assert_eq!(ids(cluster), before, "during {what}"));
}

/// Waits until exactly the desired number of replicas run, on any hosts.
#[track_caller]
fn await_convergence(cluster: &Cluster, replicas: usize) {
    wait_for(&format!("{replicas} replicas run"), LONG_TIMEOUT, || {
        cluster.spread(&HOSTS, "page").values().sum::<usize>() == replicas
    });
    for host in HOSTS {
        cluster.await_settled(host, "page");
    }
}

/// Pauses a host's agent for `seconds`, without adding the overhead of the commands.
fn pause(cluster: &Cluster, host: &str, seconds: u64) {
    let pid = cluster.control(&["pid", host, "agent"]);
    let script = r#"kill -STOP "$0" && sleep "$1"; kill -CONT "$0""#;
    let paused = Command::new("sh").args(["-c", script, &pid, &seconds.to_string()]).status();
    assert!(paused.is_ok_and(|status| status.success()), "the agent could not be stopped");
}

#[test]
fn row_02_stopped_agent_keeps_its_replicas_for_a_while() {
    let cluster = page();
    // The simulator covers 8 s with exact timing. Here, a busy machine lengthens each pause.
    for seconds in [3, 6] {
        let before = ids(&cluster);
        pause(&cluster, "h2", seconds);
        cluster.await_alive("h1", 3);
        assert_eq!(ids(&cluster), before, "an agent was stopped for {seconds} s");
        assert_stable_for(Duration::from_secs(2), &cluster, "an agent that goes on");
    }
    cluster.control(&["stop", "h2", "agent", "STOP"]);
    wait_for("the others run all six", LONG_TIMEOUT, || {
        cluster.spread(&["h1", "h3"], "page").values().sum::<usize>() == 6
    });
    cluster.control(&["stop", "h2", "agent", "CONT"]);
    await_convergence(&cluster, 6);
    assert_no_duplicates(&cluster);
}

#[test]
fn row_03_killed_engine_recovers_its_containers() {
    let cluster = page();
    cluster.control(&["stop", "h2", "dockerd", "KILL"]);
    wait_for("`nodes` says that h2 has no Docker", SHORT_TIMEOUT, || {
        let nodes = cluster.nodes("h1");
        nodes.iter().any(|node| node.name == "h2" && node.engine_version.is_empty())
    });
    assert!(cluster.is_running("h2", "agent"), "the agent does without");
    let logs = cluster.muster("h1", &["-p", "page", "logs"]);
    assert!(logs.stderr.contains("`h2`: its Docker is unavailable"), "{}", logs.stderr);
    up(&cluster, "h2", 4);
    cluster.control(&["boot", "h2"]);
    await_convergence(&cluster, 4);
    each_replica_is_served(&cluster);
}

#[test]
fn row_04_hung_engine_blocks_nothing() {
    let cluster = page();
    cluster.control(&["stop", "h2", "dockerd", "STOP"]);
    wait_for("`nodes` says that h2 has no Docker", LONG_TIMEOUT, || {
        let nodes = cluster.nodes("h2");
        nodes.iter().any(|node| node.name == "h2" && node.engine_version.is_empty())
    });
    // The host's agent still responds, counts as alive, and accepts changes.
    cluster.await_alive("h1", 3);
    up(&cluster, "h2", 8);
    wait_for("the others run what is new", LONG_TIMEOUT, || {
        cluster.spread(&["h1", "h3"], "page").values().sum::<usize>() >= 6
    });
    cluster.control(&["stop", "h2", "dockerd", "CONT"]);
    await_convergence(&cluster, 8);
}

#[test]
fn row_05_killed_container_restarts() {
    let cluster = page();
    let visitors = LoadGenerator::start(&cluster, &["h1"], PORT);
    let victim = cluster.containers("h2", "page").remove(0);
    cluster.docker("h2", &["kill", &victim]);
    wait_for("it runs again", SHORT_TIMEOUT, || cluster.containers("h2", "page").contains(&victim));
    cluster.await_settled("h1", "page");
    let restarts = cluster.ps("h3", "page").expect("it runs").replicas;
    assert_eq!(restarts.iter().map(|replica| replica.restarts).sum::<u32>(), 1, "{restarts:?}");
    let visits = visitors.finish();
    println!("a container was killed: {visits:?}");
    // Only the in-flight request may fail. Refused connections went to another replica.
    assert!(visits.failed() <= 1, "{visits:?}");
}

#[test]
fn row_09_12_43_both_sides_of_a_partition_work_and_converge() {
    let cluster = page();
    let side = |verb: &str| {
        for host in ["h1", "h2"] {
            cluster.control(&[verb, "h3", host]);
        }
    };
    side("partition");
    cluster.await_alive("h1", 2);
    cluster.await_alive("h3", 1);
    up(&cluster, "h1", 4);
    up(&cluster, "h3", 5);
    wait_for("both sides run what they were asked for", LONG_TIMEOUT, || {
        let n_running = cluster.spread(&["h1", "h2"], "page").values().sum::<usize>();
        (n_running, cluster.spread(&["h3"], "page").values().sum::<usize>()) == (4, 5)
    });
    assert!(cluster.page("h2", PORT).is_some() && cluster.page("h3", PORT).is_some());
    side("rejoin");
    let conflicts = |host: &str| {
        let detail = cluster.ps(host, "page").expect("it runs");
        (detail.summary.revision, detail.summary.conflicts)
    };
    wait_for("all hosts show the same conflict", SHORT_TIMEOUT, || {
        let all = HOSTS.map(conflicts);
        all[0].1.len() == 1 && all.iter().all(|one| *one == all[0])
    });
    up(&cluster, "h2", 3);
    await_convergence(&cluster, 3);
    each_replica_is_served(&cluster);
    assert_eq!(conflicts("h3").1, [], "the next `up` ends the conflict");
}

#[test]
fn row_09_both_hosts_of_a_split_pair_keep_working() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &["--wait"]);
    cluster.control(&["partition", "h1", "h2"]);
    cluster.await_alive("h1", 1);
    cluster.await_alive("h2", 1);
    for host in ["h1", "h2"] {
        wait_for(&format!("all replicas run on {host}"), LONG_TIMEOUT, || {
            cluster.containers(host, "page").len() == 6
        });
    }
    up(&cluster, "h2", 4);
    cluster.control(&["rejoin", "h1", "h2"]);
    wait_for("four replicas run", LONG_TIMEOUT, || {
        cluster.spread(&["h1", "h2"], "page").values().sum::<usize>() == 4
    });
    cluster.await_settled("h1", "page");
}

#[test]
fn row_10_11_partial_partition_marks_no_host_dead() {
    let cluster = page();
    for verb in ["oneway", "partition"] {
        cluster.control(&[verb, "h1", "h2"]);
        assert_stable_for(Duration::from_secs(12), &cluster, verb);
        for host in HOSTS {
            cluster.await_alive(host, 3);
            // Packets to replicas on the other side would be lost.
            assert!((0..20).all(|_| cluster.page(host, PORT).is_some()), "{verb}: {host} serves");
        }
        cluster.control(&["rejoin", "h1", "h2"]);
    }
    up(&cluster, "h2", 4);
    await_convergence(&cluster, 4);
}

#[test]
fn row_20_full_disk_rejects_changes_but_keeps_serving() {
    let cluster = Cluster::bare(1);
    cluster.load("h1", &["busybox:1"]);
    let disk = "/var/lib/muster";
    cluster.exec("h1", &["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", disk]).success();
    cluster.start_agent("h1");
    cluster.muster("h1", &["cluster", "init"]).success();
    let folder = cluster.up("h1", "page", PAGE, &["--wait"]);
    let before = cluster.containers("h1", "page");
    let fill = ["sh", "-c", "yes | dd of=/var/lib/muster/ballast bs=64k status=none; sync"];
    cluster.exec("h1", &fill);
    // The reserved space absorbs small changes for a while, and then they are rejected. This app runs no containers:
    // the test observes the page.
    let mut n = 0;
    let refused = loop {
        n += 1;
        let message = "x".repeat(100_000 + n);
        let text = format!(
            "services:\n  large:\n    image: busybox:1\n    command: echo {message}\n    \
             deploy: {{ replicas: 0 }}\n"
        );
        let large = cluster.compose("large", &text);
        let output = cluster.muster_in("h1", &large, &["up", "--detach"]);
        if output.code != 0 {
            break output;
        }
        assert!(n < 150, "a full disk takes everything");
    };
    assert!(refused.stderr.contains("cannot store the change"), "{refused:?}");
    assert!(refused.stderr.contains("hint:"), "{refused:?}");
    wait_for("`nodes` says so", SHORT_TIMEOUT, || cluster.nodes("h1")[0].state_disk_failing);
    let doctor = cluster.muster("h1", &["doctor"]);
    let problem = "the agent on `h1` cannot write its state";
    assert!(doctor.stdout.contains(problem), "{}", doctor.stdout);
    assert_eq!(cluster.containers("h1", "page"), before, "what runs goes on");
    assert!(cluster.page("h1", PORT).is_some(), "the page answers");
    // An agent can start on a full disk.
    cluster.restart_agent("h1", "KILL");
    cluster.await_settled("h1", "page");
    assert_eq!(cluster.containers("h1", "page"), before, "what runs goes on");
    cluster.exec("h1", &["rm", "/var/lib/muster/ballast"]).success();
    cluster.muster_in("h1", &folder, &["scale", "page=2", "--detach"]).success();
    wait_for("two replicas run", LONG_TIMEOUT, || cluster.containers("h1", "page").len() == 2);
    wait_for("`nodes` says that it can write", SHORT_TIMEOUT, || {
        !cluster.nodes("h1")[0].state_disk_failing
    });
}

#[test]
fn row_21_host_with_a_full_docker_disk_gets_no_new_replicas() {
    let cluster = Cluster::bare(3);
    cluster.control(&["stop", "h2", "dockerd", "TERM"]);
    let disk = "/var/lib/docker";
    cluster.exec("h2", &["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", disk]).success();
    cluster.control(&["boot", "h2"]);
    for host in HOSTS {
        cluster.start_agent(host);
    }
    cluster.init_and_join(&[]);
    cluster.load("h1", &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &["--wait"]);
    assert_eq!(cluster.spread(&HOSTS, "page").len(), 3, "a small image fits on all three");
    let before = cluster.containers("h2", "page");
    // An image that does not fit on h2: 100 MB that do not compress.
    let context = cluster.folder("image");
    let build = "dd if=/dev/urandom of=large bs=1M count=100 status=none && \
                 printf 'FROM busybox:1\\nCOPY large /\\n' > Dockerfile && docker build -q -t large:1 .";
    cluster.shell("h1", &context, build).success();
    let text = PAGE.replace("page:", "large:").replace("busybox:1", "large:1");
    cluster.up("h1", "large", &text.replace("8000:8000", "8001:8000"), &[]);
    let spread = cluster.spread(&HOSTS, "large");
    assert_eq!(spread.keys().collect::<Vec<_>>(), ["h1", "h3"], "{spread:?}");
    assert_eq!(cluster.containers("h2", "page"), before, "what runs there goes on");
    let nodes = cluster.nodes("h3");
    let full: Vec<&str> =
        nodes.iter().filter(|node| node.disk_full).map(|node| node.name.as_str()).collect();
    assert_eq!(full, ["h2"]);
}

#[test]
fn row_27_cold_start_in_any_order_recovers_automatically() {
    let cluster = page();
    for host in HOSTS {
        cluster.control(&["kill", host]);
    }
    // h1, which made the cluster, stays away.
    for host in ["h3", "h2"] {
        cluster.boot(host);
    }
    let took = wait_for("six replicas run on two hosts", LONG_TIMEOUT, || {
        cluster.spread(&["h2", "h3"], "page").values().sum::<usize>() == 6
            && cluster.page("h2", PORT).is_some()
    });
    println!("after a cold start of two of three hosts all is healthy in {took:?}");
}

#[test]
fn row_44_agents_are_replaced_one_by_one_during_an_update() {
    let cluster = page();
    let visitors = LoadGenerator::start(&cluster, &HOSTS, PORT);
    let text = PAGE.replace("httpd -f", "httpd -f -v");
    cluster.up("h1", "page", &text, &["--detach"]);
    for host in HOSTS {
        cluster.restart_agent(host, "KILL");
        cluster.await_alive(host, 3);
    }
    await_convergence(&cluster, 6);
    assert_no_duplicates(&cluster);
    let visits = visitors.finish();
    assert_eq!(visits.failures, [""; 0]);
}

#[test]
fn row_46_killed_command_is_atomic() {
    let cluster = page();
    for seconds in ["0.02", "0.06", "0.12", "0.25"] {
        let kill = ["timeout", "--foreground", "--preserve-status", "--signal=KILL", seconds];
        let output = cluster.exec("h2", &[&kill[..], &[MUSTER, "down", "-p", "page"]].concat());
        assert!(matches!(output.code, 0 | 137), "it finishes or is killed: {output:?}");
        // The change was either submitted and is fully applied, or never submitted.
        wait_for("all six run, or none", LONG_TIMEOUT, || {
            let detail = cluster.ps("h1", "page");
            let settled = detail.is_none_or(|detail| detail.settled || detail.replicas.is_empty());
            let running = cluster.spread(&HOSTS, "page").values().sum::<usize>();
            settled && (running == 6 || running == 0)
        });
        up(&cluster, "h3", 6);
        await_convergence(&cluster, 6);
    }
}

#[track_caller]
fn each_replica_is_served(cluster: &Cluster) {
    for host in HOSTS {
        wait_for(&format!("the page answers through {host}"), SHORT_TIMEOUT, || {
            cluster.page(host, PORT).is_some()
        });
    }
}
