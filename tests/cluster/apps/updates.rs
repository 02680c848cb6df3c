//! Changing a running app: zero-downtime updates, scaling up and down, and an interrupted `up`.

use std::path::Path;

use muster::api::{AppDetail, RevisionView};
use muster::model::Stage;

use crate::support::{Cluster, LONG_TIMEOUT, LoadGenerator, MUSTER, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// A page that shows `version`, from a server that finishes in-flight requests.
pub(crate) fn pages(version: u32) -> String {
    let server = include_str!("../support/pages.py");
    let server = server.lines().map(|line| format!("      {line}\n")).collect::<String>();
    format!(
        r#"services:
  page:
    image: python:3.11-slim
    command: ["python3", "-u", "/server.py"]
    environment: {{ VERSION: "{version}" }}
    ports: ["8081:8081"]
    configs: [{{ source: server, target: /server.py }}]
    x-health: {{ http: {{ port: 8081 }}, interval: 1s, timeout: 5s, retries: 10 }}
    deploy:
      replicas: 3
      update_config: {{ order: start-first }}
configs:
  server:
    content: |
{server}"#
    )
}

#[test]
fn update_drops_no_requests() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.up("h1", "pages", &pages(1), &[]);
    wait_for("version 1 is served", SHORT_TIMEOUT, || {
        cluster.page("h2", 8081).as_deref() == Some("1\n")
    });

    let visitors = LoadGenerator::start(&cluster, &HOSTS, 8081);
    std::fs::write(folder.join("compose.yaml"), pages(2)).expect("the folder is ours");
    let planned = cluster.muster_in("h1", &folder, &["plan"]);
    assert_eq!(planned.code, 2, "changes are pending: {planned:?}");
    cluster.muster_in("h1", &folder, &["up"]).success();
    for host in HOSTS {
        wait_for("version 2 is served", SHORT_TIMEOUT, || {
            cluster.page(host, 8081).as_deref() == Some("2\n")
        });
    }
    let current =
        history(&cluster).into_iter().find(|revision| revision.counts).expect("one is current");
    for host in HOSTS {
        let (log, id) = (cluster.output_of(host, "agent"), current.revision.short());
        let is_start = |line: &str| line.contains(id) && line.contains("starting a container");
        assert!(log.lines().any(is_start), "{host} logs no start for rollout {id}: {log}");
    }
    cluster.muster_in("h2", &folder, &["scale", "page=5"]).success();
    wait_for("five replicas run", LONG_TIMEOUT, || {
        cluster.spread(&HOSTS, "page").values().sum::<usize>() == 5
    });
    cluster.await_settled("h3", "pages");
    cluster.muster_in("h2", &folder, &["scale", "page=2"]).success();
    wait_for("two replicas run", LONG_TIMEOUT, || {
        cluster.spread(&HOSTS, "page").values().sum::<usize>() == 2
    });
    let visits = visitors.finish();
    assert_eq!(visits.failed(), 0, "{visits:?}");
    assert!(visits.served > 50, "{visits:?}");

    let again = cluster.muster_in("h1", &folder, &["plan", "--json"]);
    // `scale` changed the replicas; the file still says three.
    assert_eq!(again.code, 2, "{again:?}");
}

/// The same page, from a version whose image lacks the program of its health check.
fn unhealthy_pages(version: u32) -> String {
    let text = pages(version);
    let check =
        text.lines().find(|line| line.contains("x-health:")).expect("it has a health check");
    text.replace(check, "    healthcheck: { test: [CMD, curl], interval: 1s, retries: 2 }")
}

#[test]
fn row_31_unhealthy_version_rolls_back_without_dropping_requests() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.up("h1", "pages", &pages(1), &[]);
    wait_for("all hosts serve", SHORT_TIMEOUT, || {
        HOSTS.iter().all(|host| cluster.page(host, 8081).as_deref() == Some("1\n"))
    });
    let before: Vec<String> = all_containers(&cluster);
    let visitors = LoadGenerator::start(&cluster, &HOSTS, 8081);
    std::fs::write(folder.join("compose.yaml"), unhealthy_pages(2)).expect("the folder is ours");
    // h2 does not know about the image yet.
    let output = cluster.muster_in("h2", &folder, &["up"]);
    assert_eq!(output.code, 1, "yours to mend: {output:?}");
    let message = "service `page` was rolled back to revision 1: replica `page/1` is not healthy";
    assert!(output.stderr.contains(message), "{output:?}");

    let seen = cluster.muster_in("h3", &folder, &["ps"]);
    assert!(seen.stderr.contains(message), "{seen:?}");
    let detail = cluster.ps("h2", "pages").expect("it runs");
    assert!(detail.settled && !detail.failed, "{detail:?}");
    assert_eq!(stage(&detail), Some(Stage::RolledBack));
    let history = history(&cluster);
    assert_eq!(history.len(), 2, "{history:?}");
    assert!(history[0].counts && history[0].undone.is_some(), "{history:?}");
    assert!(history[1].previous && history[1].undone.is_none(), "{history:?}");
    let changed: Vec<&str> =
        history[0].changes.iter().map(|difference| difference.key.as_str()).collect();
    assert!(changed.contains(&"environment.VERSION"), "{changed:?}");
    let events = cluster.muster("h2", &["events"]).success();
    assert!(events.contains("service `page` of app `pages` was rolled back"), "{events}");
    let after = all_containers(&cluster);
    let untouched = before.iter().filter(|id| after.contains(id)).count();
    assert_eq!((untouched, after.len()), (2, 3), "two were never replaced");

    // Now manually: deploy a good version, then roll back.
    std::fs::write(folder.join("compose.yaml"), pages(3)).expect("the folder is ours");
    cluster.muster_in("h2", &folder, &["up"]).success();
    wait_for("version 3 is served", SHORT_TIMEOUT, || {
        cluster.page("h3", 8081).as_deref() == Some("3\n")
    });
    let preview = cluster.muster_in("h3", &folder, &["rollback", "--dry-run"]);
    assert!(preview.stdout.contains("page/1"), "{preview:?}");
    let back = cluster.muster_in("h3", &folder, &["rollback"]);
    assert!(back.stderr.contains("rolling back app `pages` to revision 1"), "{back:?}");
    back.success();
    for host in HOSTS {
        wait_for("version 1 is served", SHORT_TIMEOUT, || {
            cluster.page(host, 8081).as_deref() == Some("1\n")
        });
    }
    let diff = cluster.muster_in("h1", &folder, &["diff", "3", "4"]).success();
    assert!(diff.contains("environment.VERSION"), "{diff}");
    let visits = visitors.finish();
    assert_eq!(visits.failed(), 0, "{visits:?}");
    assert!(visits.served > 50, "{visits:?}");
    println!("rolled back twice under {} requests, none failed", visits.served);
}

#[test]
fn row_29_early_crash_fails_up_and_prints_the_last_logs() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    let text = |command: &str| {
        format!(
            "services:
  short:
    image: busybox:1
    command: sh -c '{command}'
    stop_signal: SIGKILL
"
        )
    };
    let folder = cluster.compose("short", &text("sleep 1; echo no settings >&2; exit 3"));
    // h2 does not know about the image yet.
    let output = cluster.muster_in("h2", &folder, &["up"]);
    assert_eq!(output.code, 1, "yours to mend: {output:?}");
    assert!(output.stderr.contains("short-1 | no settings"), "{output:?}");
    assert!(output.stderr.contains("exited with code 3"), "{output:?}");
    // An open port does not hide the crash.
    let early = text("httpd -p 80; sleep 2; exit 1")
        + "    restart: unless-stopped\n    ports: ['8099:80']\n";
    let output = cluster.muster_in("h1", &cluster.compose("early", &early), &["up"]);
    output.assert_exit(1, "exited with code 1");
    // A version that stays up is monitored, and then counts as stable.
    std::fs::write(folder.join("compose.yaml"), text("sleep 3600")).expect("the folder is ours");
    let output = cluster.muster_in("h1", &folder, &["up"]);
    assert!(output.stderr.contains("app `short` is up"), "{output:?}");
    output.success();
}

#[test]
fn row_29_late_crash_is_rolled_back_and_reported() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let up = |version: u32, then: &str, options: &[&str]| {
        let text = format!(
            "services:
  page:
    image: busybox:1
    command: sh -c 'echo {version} >/tmp/index.html; httpd -p 80 -h /tmp; {then}'
    stop_signal: SIGKILL
    ports: ['8082:80']
"
        );
        cluster.muster_in("h1", &cluster.compose("late", &text), &[&["up"], options].concat())
    };
    up(1, "sleep 1d", &[]).success();
    up(2, "sleep 2; exit 3", &[]).assert_exit(1, "was rolled back");
    // A slow `up` may see the crash itself.
    let output = up(2, "sleep 2; exit 4", &["--no-monitor"]);
    let expected = if output.code == 0 { "is still watching `page`" } else { "was rolled back" };
    assert!(output.stderr.contains(expected), "{output:?}");
    wait_for("the update is rolled back", LONG_TIMEOUT, || {
        cluster.ps("h1", "late").is_some_and(|detail| stage(&detail) == Some(Stage::RolledBack))
    });
    wait_for("version 1 is served", SHORT_TIMEOUT, || {
        cluster.page("h1", 8082).as_deref() == Some("1\n")
    });
    let events = cluster.muster("h1", &["events"]).success();
    assert!(events.contains("service `page` of app `late` was rolled back"), "{events}");

    let output = up(3, "sleep 1d", &[]);
    let warning = "warning: since the last change, service `page` was rolled back to revision 1";
    output.assert_exit(0, warning);
    wait_for("version 3 is served", SHORT_TIMEOUT, || {
        cluster.page("h1", 8082).as_deref() == Some("3\n")
    });
}

fn all_containers(cluster: &Cluster) -> Vec<String> {
    HOSTS.iter().flat_map(|host| cluster.containers(host, "page")).collect()
}

fn stage(detail: &AppDetail) -> Option<Stage> {
    let service = detail.services.iter().find(|service| service.service.as_str() == "page")?;
    Some(service.rollout.as_ref()?.stage)
}

fn history(cluster: &Cluster) -> Vec<RevisionView> {
    cluster.muster("h2", &["history", "pages", "--json"]).json()
}

#[test]
fn drain_drops_no_requests_and_keeps_the_host_empty() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.up("h1", "pages", &pages(1), &[]);
    wait_for("all hosts serve", SHORT_TIMEOUT, || {
        HOSTS.iter().all(|host| cluster.page(host, 8081).as_deref() == Some("1\n"))
    });
    let visitors = LoadGenerator::start(&cluster, &HOSTS, 8081);
    let on_h2 = || cluster.spread(&["h2"], "page").values().sum::<usize>();
    assert!(on_h2() > 0, "three replicas are spread over three hosts");
    // Run the command on a host other than the drained one.
    let output = cluster.muster_in("h3", Path::new("/"), &["host", "drain", "h2"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(on_h2(), 0, "{output:?}");
    cluster.muster_in("h1", &folder, &["scale", "page=6"]).success();
    assert_eq!(on_h2(), 0, "nothing new is placed there");
    cluster.muster_in("h2", Path::new("/"), &["host", "activate", "h2"]).success();
    cluster.muster_in("h1", &folder, &["scale", "page=9"]).success();
    assert!(on_h2() > 0, "an active host is used again");
    let visits = visitors.finish();
    assert_eq!(visits.failed(), 0, "{visits:?}");
    assert!(visits.served > 50, "{visits:?}");
}

#[test]
fn row_46_next_up_resumes_an_interrupted_one() {
    let cluster = Cluster::form(3);
    cluster.load("h1", &["busybox:1"]);
    let text = "services:
  idle:
    image: busybox:1
    command: sleep 3600
    stop_signal: SIGKILL
    deploy: { replicas: 24 }
";
    let folder = cluster.compose("interrupted", text);
    let running = || cluster.spread(&HOSTS, "idle").values().sum::<usize>();
    cluster.spawn_in("h1", "up", &folder, &[MUSTER, "up"]);
    wait_for("the first replica runs", LONG_TIMEOUT, || running() > 0);
    // `up` may have ended in the meantime, on a fast machine.
    if cluster.is_running("h1", "up") {
        cluster.control(&["stop", "h1", "up", "KILL"]);
    }
    for host in HOSTS {
        let known = cluster.ps(host, "interrupted").expect("the app was stored before it was run");
        assert_eq!(known.summary.conflicts, [], "{known:?}");
    }

    cluster.muster_in("h2", &folder, &["up"]).success();
    assert_eq!(running(), 24);
    let planned = cluster.muster_in("h3", &folder, &["plan"]);
    assert_eq!(planned.code, 0, "nothing is left to do: {planned:?}");
    cluster.muster_in("h1", Path::new("/"), &["down", "-p", "interrupted"]).success();
    assert_eq!(running(), 0);
}
