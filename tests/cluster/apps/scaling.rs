//! Autoscaling on three hosts, driven by queue lengths from HTTP endpoints and a command, and by the CPU usage of real
//! containers.

use std::time::{Duration, Instant};

use muster::api::AutoscaleView;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, example, holds_for, wait_for};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// Decision interval set in the Compose files.
const DECISION_INTERVAL: Duration = Duration::from_secs(3);

/// A queue on the third host that reports its length in three ways, and its workers.
const QUEUES: &str = r#"services:
  queue:
    image: python:3.11-slim
    command: ["python3", "-u", "-m", "http.server", "-d", "/srv", "8000"]
    stop_signal: SIGKILL
    deploy: { placement: { constraints: ["node.hostname==h3"] } }
  by-json:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    x-autoscale: &rules
      max: 12
      interval: 3s
      behavior: { down: { window: 9s } }
      metrics: [{ json: "http://queue:8000/stats.json", path: mail.length, per_replica: 10 }]
  by-command:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    x-autoscale:
      <<: *rules
      metrics: [{ exec: [cat, /srv/length], service: queue, per_replica: 10 }]
  at-rest:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    x-autoscale:
      <<: *rules
      min: 0
      metrics:
        - prometheus: http://queue.scaling.internal:8000/metrics
          name: jobs_waiting
          labels: { queue: mail }
          per_replica: 10
"#;

const WORKERS: [&str; 3] = ["by-json", "by-command", "at-rest"];

fn autoscale(cluster: &Cluster, host: &str, app: &str) -> Vec<AutoscaleView> {
    cluster.muster(host, &["autoscale", "-p", app, "--json"]).json()
}

fn running(cluster: &Cluster, service: &str) -> usize {
    cluster.spread(&HOSTS, service).values().sum()
}

/// Sets what the queue reports.
fn queue(cluster: &Cluster, script: &str) {
    let containers = cluster.containers("h3", "queue");
    let [container] = containers.as_slice() else { panic!("the queue runs as {containers:?}") };
    cluster.docker("h3", &["exec", container, "sh", "-c", script]);
}

fn set_length(cluster: &Cluster, length: u32) {
    let json = format!("{{\"mail\": {{\"length\": {length}}}}}");
    let page =
        format!("jobs_waiting{{queue=\"mail\"}} {length}\njobs_waiting{{queue=\"print\"}} 99");
    queue(
        cluster,
        &format!(
            "echo '{json}' > /srv/stats.json; echo '{page}' > /srv/metrics; echo {length} > /srv/length"
        ),
    );
}

#[test]
fn replicas_scale_with_queue_length_and_hold_without_metrics() {
    let cluster = Cluster::with_images(3, &["busybox:1", "python:3.11-slim"]);
    cluster.up("h1", "scaling", QUEUES, &[]);
    set_length(&cluster, 0);
    wait_for("one rests and the others do not", LONG_TIMEOUT, || {
        WORKERS.map(|service| running(&cluster, service)) == [1, 1, 0]
    });

    let start = Instant::now();
    set_length(&cluster, 42);
    for service in WORKERS {
        let all = || {
            let views = autoscale(&cluster, "h2", "scaling");
            views.iter().find(|view| view.service.as_str() == service).map(|view| view.target)
        };
        wait_for(&format!("`{service}` is to have five"), SHORT_TIMEOUT, || all() == Some(5));
    }
    let took = start.elapsed();
    println!("all three asked for five replicas {took:?} after the queue grew");
    for service in WORKERS {
        wait_for(&format!("five of `{service}` run"), LONG_TIMEOUT, || {
            running(&cluster, service) == 5
        });
    }
    let shown = cluster.muster("h3", &["autoscale", "-p", "scaling"]).success();
    assert!(shown.contains("`mail.length` is 42, the target is 10 per replica"), "{shown}");
    let events = cluster.muster("h2", &["events"]).success();
    let message = "service `by-json` of app `scaling` is scaling from 1 to 5 replicas";
    assert!(events.contains(message), "{events}");

    check_missing_metrics(&cluster);
    // Metrics were missing for longer than the window, which restarts when they return.
    set_length(&cluster, 12);
    for service in WORKERS {
        wait_for(&format!("two of `{service}` are left"), LONG_TIMEOUT, || {
            running(&cluster, service) == 2
        });
    }
    check_manual_scaling(&cluster);
    set_length(&cluster, 0);
    wait_for("it rests again", LONG_TIMEOUT, || running(&cluster, "at-rest") == 0);
    cluster.await_settled("h1", "scaling");
    let ps = cluster.muster("h1", &["ps", "-p", "scaling"]);
    assert!(
        ps.stderr.contains("service `at-rest` is autoscaled to 0 replicas (0 to 12)"),
        "{ps:?}"
    );
}

/// Covers missing pages, non-numeric or absurd values, and a failing command.
fn check_missing_metrics(cluster: &Cluster) {
    queue(
        cluster,
        "rm /srv/stats.json /srv/length; echo 'jobs_waiting{queue=\"mail\"} NaN' > /srv/metrics",
    );
    wait_for("nothing is known", SHORT_TIMEOUT, || {
        autoscale(cluster, "h1", "scaling").iter().all(|view| view.hold.is_some())
    });
    holds_for(5 * DECISION_INTERVAL, || {
        assert_eq!(WORKERS.map(|service| running(cluster, service)), [5, 5, 5], "without numbers");
    });
    let views = autoscale(cluster, "h2", "scaling");
    let reasons: Vec<&str> = views.iter().filter_map(|view| view.hold.as_deref()).collect();
    let message = ["invalid value", "`cat` exited with code 1", "HTTP status 404"];
    for (reason, message) in reasons.iter().zip(message) {
        assert!(reason.contains(message), "{message}: {reasons:?}");
    }
    let shown = cluster.muster("h3", &["ps", "-p", "scaling"]);
    assert!(shown.stderr.contains("and stays there: `mail.length` is missing"), "{shown:?}");
}

fn check_manual_scaling(cluster: &Cluster) {
    let refused = cluster.muster("h2", &["scale", "-p", "scaling", "by-json=13"]);
    refused.assert_exit(1, "can have 1 to 12 replicas");
    // Without its metric, the autoscaler cannot scale down before the replicas are counted.
    queue(cluster, "rm /srv/stats.json");
    wait_for("the metric is missing", SHORT_TIMEOUT, || {
        autoscale(cluster, "h2", "scaling").iter().any(|view| view.hold.is_some())
    });
    cluster.muster("h2", &["scale", "-p", "scaling", "by-json=4"]).success();
    assert_eq!(running(cluster, "by-json"), 4);
    set_length(cluster, 12);
    wait_for("autoscaling resumes", LONG_TIMEOUT, || running(cluster, "by-json") == 2);
}

/// Each replica has a limit of 0.2 CPUs and a target of 0.1.
const BUSY: &str = r#"services:
  busy:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    cpus: 0.2
    x-autoscale:
      max: 6
      cpu: 50
      interval: 3s
      behavior: { down: { window: 9s } }
"#;

#[test]
fn replicas_scale_with_cpu_usage() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    cluster.up("h1", "busy", BUSY, &[]);
    let host = cluster.host_of("busy");
    let container = cluster.containers(&host, "busy")[0].clone();
    let compute = "touch /busy; while [ -e /busy ]; do :; done";
    cluster.docker(&host, &["exec", "-d", &container, "sh", "-c", compute]);
    let start = Instant::now();
    // One replica runs at its limit, so the mean of two matches the target.
    wait_for("there is a second one", LONG_TIMEOUT, || running(&cluster, "busy") == 2);
    println!("a second replica ran {:?} after the first began to compute", start.elapsed());
    let shown = cluster.muster("h2", &["autoscale", "-p", "busy"]).success();
    assert!(shown.contains("`cpu` is ") && shown.contains("the target is 50 %"), "{shown}");
    // Ten seconds of measurements, six times.
    wait_for("it is known what would do", LONG_TIMEOUT, || {
        autoscale(&cluster, "h3", "busy")[0].recommended.is_some_and(|one| one.cpus > 0.1)
    });
    let metrics = ["curl", "-fsS", "--unix-socket", "/run/muster.sock", "http://muster/metrics"];
    let text = cluster.exec("h3", &metrics).success();
    let sample = "muster_autoscale_max_replicas{app=\"busy\",service=\"busy\"} 6";
    assert!(text.contains(sample), "{text}");
    cluster.docker(&host, &["exec", &container, "rm", "/busy"]);
    wait_for("one is left", LONG_TIMEOUT, || running(&cluster, "busy") == 1);
    cluster.await_settled("h3", "busy");
}

/// Replicas whose limits are far above their usage.
const SIZED: &str = r#"services:
  sized:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    scale: 2
    cpus: 1
    mem_limit: 256M
    x-autoscale:
      vertical:
        apply: true
        min: { cpus: 0.05, memory: 16M }
        max: { cpus: 1, memory: 256M }
        window: 10s
"#;

/// Returns each container's host, id, start time, and limits for CPU, memory and memory plus swap.
fn inspect_limits(cluster: &Cluster) -> Vec<[String; 5]> {
    let format = "{{.Id}} {{.State.StartedAt}} {{.HostConfig.NanoCpus}} {{.HostConfig.Memory}} {{.HostConfig.MemorySwap}}";
    let inspect = |host: &str| {
        let containers = cluster.containers(host, "sized");
        let lines =
            containers.iter().map(|id| cluster.docker(host, &["inspect", "-f", format, id]));
        lines.collect::<Vec<_>>()
    };
    let lines = HOSTS.iter().flat_map(|host| inspect(host));
    let parts = lines.map(|line| {
        let parts: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        parts.try_into().unwrap_or_else(|parts| panic!("docker inspect said {parts:?}"))
    });
    let mut all: Vec<[String; 5]> = parts.collect();
    all.sort();
    all
}

/// Returns the ids and start times.
fn starts(held: &[[String; 5]]) -> Vec<(String, String)> {
    held.iter().map(|[id, started, ..]| (id.clone(), started.clone())).collect()
}

/// Returns true if both containers have these limits, in millicores and MiB.
fn all_have_limits(held: &[[String; 5]], millis: u64, mib: u64) -> bool {
    let (nanos, bytes) = ((millis * 1_000_000).to_string(), (mib << 20).to_string());
    held.len() == 2 && held.iter().all(|[_, _, cpu, memory, _]| *cpu == nanos && *memory == bytes)
}

#[test]
fn replicas_are_resized_without_a_restart() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let folder = cluster.compose("sized", SIZED);
    // Do not wait until they have proven stable, which takes half of the window.
    cluster.muster_in("h1", &folder, &["up", "--detach"]).success();
    let start = Instant::now();
    let mut first = Vec::new();
    wait_for("both run as the file says", SHORT_TIMEOUT, || {
        first = inspect_limits(&cluster);
        all_have_limits(&first, 1_000, 256)
    });
    wait_for("they have the least", LONG_TIMEOUT, || {
        all_have_limits(&inspect_limits(&cluster), 50, 16)
    });
    println!("limits were other ones {:?} after `up`", start.elapsed());
    let now = inspect_limits(&cluster);
    assert_eq!(starts(&now), starts(&first), "the same containers, started when they were");
    let swaps: Vec<&String> = now.iter().map(|[.., swap]| swap).collect();
    assert_eq!(swaps, [&(32 << 20).to_string(); 2], "as much swap again as memory");
    let shown = cluster.muster("h2", &["autoscale", "-p", "sized"]).success();
    assert!(
        shown.contains("0.05 CPUs, 16MiB") && shown.contains("the busiest replica uses"),
        "{shown}"
    );
    let events = cluster.muster("h3", &["events"]).success();
    let message = "the limits of service `sized` of app `sized` change from 1 CPUs, 256 MiB to 0.05 \
                 CPUs, 16 MiB per replica";
    assert!(events.contains(message), "{events}");
    let nodes = cluster.nodes("h1");
    let reserved: u64 = nodes.iter().map(|node| node.reserved.memory).sum();
    assert_eq!(reserved, 32 << 20, "what is given counts");

    // A killed container restarts with its assigned limits.
    let spread = cluster.spread(&HOSTS, "sized");
    let host = spread.keys().next().expect("it runs somewhere").clone();
    let container = cluster.containers(&host, "sized")[0].clone();
    cluster.docker(&host, &["kill", &container]);
    wait_for("it runs again", SHORT_TIMEOUT, || {
        let now = starts(&inspect_limits(&cluster));
        now.len() == 2 && now != starts(&first)
    });
    cluster.await_settled("h1", "sized");
    let now = inspect_limits(&cluster);
    assert!(all_have_limits(&now, 50, 16), "{now:?}");

    // One replica hits its limit, so the limits of both are raised.
    let compute = "touch /busy; while [ -e /busy ]; do :; done";
    cluster.docker(&host, &["exec", "-d", &container, "sh", "-c", compute]);
    wait_for("they have more", LONG_TIMEOUT, || {
        inspect_limits(&cluster)
            .iter()
            .all(|[_, _, cpu, ..]| cpu.parse::<u64>().is_ok_and(|n| n > 50_000_000))
    });
    assert_eq!(starts(&inspect_limits(&cluster)), starts(&now), "nobody is started again");
    cluster.docker(&host, &["exec", &container, "rm", "/busy"]);

    // Removing the rules from the file restores the original limits.
    let text = SIZED.split("    x-autoscale").next().expect("it has some");
    cluster.up("h2", "sized", text, &[]);
    wait_for("they have what the file says", SHORT_TIMEOUT, || {
        all_have_limits(&inspect_limits(&cluster), 1_000, 256)
    });
    assert_eq!(starts(&inspect_limits(&cluster)), starts(&now), "nobody is started again");
    cluster.await_settled("h3", "sized");
}

#[test]
fn burst_adds_replicas_before_the_next_decision_and_fails_no_request() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["python:3.11-slim"]);
    let folder = example("burst");
    let rules = "services: {api: {x-autoscale: {max: 3, concurrency: 1, interval: 1h}}}";
    let rules = cluster.compose("rules", rules).join("compose.yaml");
    let up = ["-f", "compose.yaml", "-f", rules.to_str().unwrap(), "up", "--wait"];
    cluster.muster_in("h1", &folder, &up).success();
    wait_for("the image on the other host", LONG_TIMEOUT, || {
        cluster.docker("h2", &["images"]).contains("python")
    });
    let load =
        ["python3", "-B", "load.py", &cluster.address("h2"), "--rate", "120", "--seconds", "2"];
    let table = cluster.exec_in("outside", &folder, &load).success();
    let failures: Vec<_> = table.lines().skip(1).map(|row| row.split(',').nth(3)).collect();
    assert!(!failures.is_empty() && failures.iter().all(|n| *n == Some("0")), "{table}");
    wait_for("three replicas", LONG_TIMEOUT, || {
        cluster.spread(&["h1", "h2"], "api").values().sum::<usize>() == 3
    });
}
