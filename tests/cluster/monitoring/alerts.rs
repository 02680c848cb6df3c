//! Cluster operations on real hosts: retained logs, log forwarding, alerts and `muster doctor`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use muster::api::{Finding, Verdict};

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

/// Lines per replica: many, so that saving them can outlast the container.
const LINES: usize = 50_000;

/// One replica on each host, which is healthy until `/tmp/ill` exists.
fn chatty(version: u32) -> String {
    format!(
        "services:
  talk:
    image: busybox:1
    command: sh -c 'seq -w {n} | sed s/^/v{version}-/; touch /tmp/done; exec sleep 1d'
    stop_signal: SIGKILL
    healthcheck: {{test: 'test -e /tmp/done -a ! -e /tmp/ill', interval: 1s, retries: 2, start_period: 1m}}
    deploy: {{mode: global}}
",
        n = if version == 1 { LINES } else { 1 }
    )
}

#[test]
fn logs_of_all_hosts_outlive_an_update_and_problems_are_reported() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let out = cluster.folder("out");
    let (sink, script) = (out.join("all.jsonl"), out.join("tell"));
    fs::write(&script, "#!/bin/sh\ncat >>\"$0.json\"\n").expect("the folder is ours");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("the file is ours");
    let folder = cluster.compose("shop", &chatty(1));
    let muster = |line: &str| cluster.shell("h1", &folder, &format!("MUSTER {line}")).success();
    muster("up");
    muster(&format!("alert add own --after 2s --command {}", script.display()));
    muster(&format!("cluster log-sink add disk file://{}", sink.display()));
    cluster.compose("shop", &chatty(2));
    muster("up --wait");

    wait_for("all old lines are saved", LONG_TIMEOUT, || {
        muster("logs --previous --no-log-prefix").lines().count() == 2 * LINES
    });
    let found = muster(&format!("logs --json --grep 'v1-{LINES}|v2'"));
    for host in ["h1", "h2"] {
        let own = found.lines().filter(|line| line.contains(&format!("\"host\":\"{host}\"")));
        assert_eq!(own.count(), 2, "{found}");
    }
    assert_eq!(muster("logs --no-log-prefix"), "v2-1\nv2-1");
    let count =
        |file, text: &str| fs::read_to_string(file).unwrap_or_default().matches(text).count();
    wait_for("the new lines are forwarded", LONG_TIMEOUT, || {
        count(&sink, "\"line\":\"v2-1\"") == 2
    });

    let alerts = script.with_extension("json");
    let unhealthy =
        |status| count(&alerts, &format!("\"{status}\",\"kind\":\"service_unhealthy\""));
    assert_eq!(unhealthy("firing"), 0, "an update is no problem");
    muster("exec -T talk touch /tmp/ill");
    wait_for("the alert", LONG_TIMEOUT, || unhealthy("firing") > 0);
    muster("down");
    wait_for("its end", LONG_TIMEOUT, || unhealthy("resolved") > 0);
    assert_eq!((unhealthy("firing"), unhealthy("resolved")), (1, 1));

    check_doctor_fixes_remote_limits(&cluster);
}

fn check_doctor_fixes_remote_limits(cluster: &Cluster) {
    // These limits belong to the whole machine, so each host gets files in their place.
    let folder = cluster.folder("limits");
    for (host, instances) in [("h1", 100_000), ("h2", 1)] {
        let line = format!(
            "set -e; echo {instances} >/run/instances; echo 100000000 >/run/watches; \
             for one in instances watches; do mount --bind /run/$one /proc/sys/fs/inotify/max_user_$one; done"
        );
        cluster.shell(host, &folder, &line).success();
    }
    cluster.spawn_in("h2", "watcher", &folder, &["tail", "-f", "/run/watches"]);
    let problems = |options: &[&str]| {
        let text = cluster.muster("h1", &[&["doctor", "--json"], options].concat()).stdout;
        let all: Vec<Finding> = serde_json::from_str(&text).expect("it is a list of findings");
        let hosts = all
            .iter()
            .filter(|finding| finding.check == "docker")
            .map(|finding| finding.host.as_deref());
        assert!(hosts.eq([Some("h1"), Some("h2")]), "{text}");
        let problems = all.into_iter().filter(|finding| finding.verdict == Verdict::Problem);
        problems
            .map(|finding| (finding.host.unwrap_or_default(), finding.check))
            .collect::<Vec<_>>()
    };
    wait_for("the limit is found", SHORT_TIMEOUT, || {
        problems(&[]) == [("h2".into(), "inotify".into())]
    });
    assert_eq!(problems(&["--fix"]), []);
    let stored = cluster.exec("h2", &["cat", "/etc/sysctl.d/90-muster.conf"]).success();
    let raised = cluster.exec("h2", &["cat", "/run/instances"]).success();
    assert_eq!(stored, format!("fs.inotify.max_user_instances = {raised}"));
}

#[test]
fn doctor_warns_when_containers_cannot_start() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let disk = ["mount", "-t", "tmpfs", "-o", "ro", "disk", "/var/lib/docker/containers"];
    cluster.exec("h1", &disk).success();
    cluster.up(
        "h1",
        "shop",
        "services: { web: { image: 'busybox:1', command: sleep 600 } }",
        &["--detach"],
    );
    // In some Docker versions, the first failure leaks the container's name, which changes the error of the retries.
    let failures = || cluster.output_of("h1", "agent").matches("failed to create").count();
    wait_for("the agent retries", SHORT_TIMEOUT, || failures() > 2);
    wait_for("doctor points to the disk", SHORT_TIMEOUT, || {
        let findings = cluster.muster("h1", &["doctor", "--json"]).stdout;
        let causes = ["read-only file system", "check Docker's disk and restart Docker"];
        findings.contains("no replica is ready") && causes.iter().any(|one| findings.contains(one))
    });

    cluster.control(&["stop", "h1", "dockerd"]);
    cluster.exec("h1", &["umount", "/var/lib/docker/containers"]).success();
    cluster.control(&["boot", "h1"]);
    wait_for("the remedy works", LONG_TIMEOUT, || {
        !cluster.docker("h1", &["ps", "--quiet"]).is_empty()
    });
}
