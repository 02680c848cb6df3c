//! Commands that reach an agent after it has restarted, but before it has heard from Docker or from other hosts.

use std::time::Duration;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, holds_for, wait_for};

const FILE: &str = "services:
  db:
    image: busybox:1
    command: sh -c 'echo logged; echo stored >/file; exec sleep 1d'
    stop_signal: SIGKILL
";

#[test]
fn exec_cp_and_logs_wait_until_a_restarted_agent_knows_its_containers() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let folder = cluster.up("h1", "shop", FILE, &[]);
    let commands = [
        ("exec", &["-T", "db", "cat", "/file"][..], "stored"),
        ("cp", &["db:/file", "-"], "stored"),
        ("logs", &["db"], "logged"),
    ];

    cluster.control(&["stop", "h1", "agent", "TERM"]);
    cluster.control(&["stop", "h1", "dockerd", "STOP"]);
    cluster.start_agent("h1");
    for (name, arguments, _) in commands {
        cluster.spawn_in("h1", name, &folder, &[&[MUSTER, name], arguments].concat());
    }
    holds_for(Duration::from_secs(2), || {
        for (name, ..) in commands {
            let is_waiting = cluster.is_running("h1", name);
            assert!(is_waiting, "`{name}` has ended: {}", cluster.output_of("h1", name));
        }
    });

    cluster.control(&["stop", "h1", "dockerd", "CONT"]);
    for (name, _, expected) in commands {
        wait_for(&format!("`{name}` ends"), LONG_TIMEOUT, || !cluster.is_running("h1", name));
        let output = cluster.output_of("h1", name);
        assert!(output.contains(expected), "`{name}` printed: {output}");
    }
}

#[test]
fn first_command_after_a_restart_finds_a_replica_on_another_host() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.up("h1", "shop", FILE, &[]);
    let [_, other] = cluster.host_and_other("db");
    cluster.control(&["stop", &other, "agent", "TERM"]);
    let exec = format!(
        "until [ -S /run/muster.sock ]; do sleep 0.01; done; {MUSTER} exec -T db cat /file"
    );
    cluster.spawn_in(&other, "exec", &folder, &["sh", "-c", &exec]);
    cluster.start_agent(&other);
    wait_for("`exec` ends", LONG_TIMEOUT, || !cluster.is_running(&other, "exec"));
    assert_eq!(cluster.output_of(&other, "exec").trim(), "stored");
}
