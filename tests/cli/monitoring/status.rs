//! Monitoring commands, against a fake agent.

use std::io::Read;
use std::os::unix::net::UnixStream;

use muster::api::{Advice, ApiError, ClusterEvent, ClusterEventKind, HostNote, RolloutView};
use muster::model::Stage;

use crate::exec::interactive::Terminal;
use crate::harness::{Cluster, check, wait_until};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {replicas: 2}
  db:
    image: postgres:17
";

const SILENT: &str = "warning: no response from `gamma`: nothing answers\n";

#[test]
fn stats_print_once_without_a_terminal() {
    let cluster = Cluster::running(SHOP);
    let table = "\
REPLICA   HOST    CPU %    MEM USAGE / LIMIT   MEM %   NET I/O         CONNECTIONS   PIDS
db/1      beta    25.00%   96MiB / 1GiB        9.38%   1.5MB / 3.1MB   1             4
web/1     beta    25.00%   96MiB / 1GiB        9.38%   1.5MB / 3.1MB   1             4
web/2     gamma   25.00%   96MiB / 1GiB        9.38%   1.5MB / 3.1MB   1             4

SERVICE   READY   CPU %    MEMORY   CONN/S   CONNECTIONS   NET I/O PER SECOND
db        1/1     25.00%   96MiB    12.5     1             1kB / 2kB
web       2/2     50.00%   192MiB   12.5     2             2kB / 4.1kB
";
    check(&cluster.run("stats"), 0, table, SILENT);
    check(&cluster.run("stats db -q"), 0, "db/1\n", "");
}

#[test]
fn stats_filter_by_service_and_print_json() {
    let cluster = Cluster::running(SHOP);
    let json = cluster.json("stats --no-stream --json web");
    assert_eq!(json["services"].as_array().unwrap().len(), 1);
    assert_eq!(json["services"][0]["service"], "web");
    assert_eq!(json["services"][0]["connections"], 2);
    assert_eq!(json["replicas"].as_array().unwrap().len(), 2);
    assert_eq!(json["replicas"][1]["usage"]["memory"], 96 << 20);
    assert_eq!(json["silent"][0]["host"], "gamma");
    let message = "\
error: app `shop` has no service `cache`
  hint: use one of: db, web
";
    check(&cluster.run("stats cache"), 1, "", message);
    cluster.run("stats -p other").assert_exit(1, "no app `other`");
}

#[test]
fn metrics_are_served_on_the_socket() {
    let cluster = Cluster::new(SHOP);
    let mut stream = UnixStream::connect(cluster.sandbox.socket()).unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nhost: muster\r\nconnection: close\r\n\r\n";
    std::io::Write::write_all(&mut stream, request).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    assert!(answer.contains("text/plain; version=0.0.4"), "{answer}");
    assert!(answer.ends_with("muster_hosts 3\n"), "{answer}");
}

#[test]
fn network_doctor_prints_a_host_matrix_and_problems() {
    let cluster = Cluster::new(SHOP);
    let ended = cluster.exits("doctor --network", 1);
    let table = "\
FROM \\ TO   alpha                    beta                     gamma
alpha       -                        0.3/0.4/0.9 ms, 1434 B   dead
beta        0.3/0.4/0.9 ms, 1434 B   -                        dead
gamma       dead                     dead                     -

problem  hosts: `gamma` at 192.0.2.3:7400 is dead: it is considered dead and was not contacted
         hint: start the host or its agent; if it is gone for good, remove it with `muster host forget gamma`
warning  dns: the resolver of `beta` at 10.208.16.1 cannot resolve names outside the cluster: the query for `a.root-servers.net` failed: response code `Query Refused`
         hint: check that /etc/resolv.conf on the host names a working resolver; until then, containers cannot resolve external names
";
    let summary = "error: 6 checks: 1 problem, 1 warning\n";
    assert_eq!((ended.stdout.as_str(), ended.stderr.as_str()), (table, summary));
    let passed = "\
ok       paths: all 2 paths between hosts carry packets of at least 1434 bytes with at most 0.4 ms round-trip time
ok       dns: the resolver of `alpha` at 10.208.0.1 resolves cluster names
ok       dns: other names are forwarded to `a.root-servers.net`
ok       dns: the resolver of `beta` at 10.208.16.1 resolves cluster names
";
    assert_eq!(cluster.run("doctor --network --verbose").stdout, format!("{table}{passed}"));
    let json = cluster.run("doctor --network --json").json();
    assert_eq!(json["overlay"], "quic");
    assert_eq!(json["hosts"][0]["found"]["paths"][0]["packets"]["answered"], 10);
    assert_eq!(json["hosts"][2]["liveness"], "dead");
    assert_eq!(json["findings"].as_array().unwrap().len(), 6);
}

#[test]
fn doctor_queries_the_resolver() {
    let cluster = Cluster::new(SHOP);
    let output = cluster.run("doctor --verbose --docker unix:///nowhere/docker.sock");
    let message = "the resolver at 10.208.0.1 resolves cluster names";
    assert!(output.stdout.contains(message), "{}", output.stdout);
}

const SCALED: &str = "\
services:
  web:
    image: nginx:1.27
    scale: 2
    cpus: 1
    x-autoscale: {min: 1, max: 5, cpu: 70}
  db:
    image: postgres:17
";

const SIZED: &str = "
name: shop
services:
  web:
    image: nginx:1.27
    scale: 2
    cpus: 1
    x-autoscale:
      max: 5
      cpu: 70
      vertical: {apply: true, max: {memory: 512M}, window: 1m}
";

#[test]
fn autoscale_shows_replica_limits() {
    let cluster = Cluster::running(SIZED);
    let table = "\
SERVICE   READY   TARGET   MIN   MAX   RECOMMENDED
web       2       3        2     5     0.75 CPUs, 64MiB

SERVICE   METRIC   NOW    TARGET   REPLICAS   PROBLEM
web       cpu      91 %   70 %     3          -

SERVICE   WHEN                   FROM   TO   WHY
web       2027-01-15T08:00:00Z   2      3    `cpu` is 91 %, the target is 70 %

SERVICE   GIVEN    AT LEAST   AT MOST   WINDOW
web       256MiB   32MiB      512MiB    60 s

SERVICE   WHEN                   FROM     TO       WHY
web       2027-01-15T08:00:00Z   512MiB   256MiB   the busiest replica uses 80 MiB; recommended: 100 MiB
";
    let warnings = "\
warning: replicas of service `web` keep 256MiB: `web/1` has not been measured yet
warning: replica `web/2` on `beta` keeps its limits: it uses 300 MiB, which is too much for a limit of 256 MiB
";
    check(&cluster.run("autoscale"), 0, table, warnings);
    let json = cluster.json("autoscale --json web");
    assert_eq!(json[0]["vertical"]["problems"][0]["host"], "beta");
}

#[test]
fn autoscale_shows_scaling_status() {
    let cluster = Cluster::running(SCALED);
    let table = "\
SERVICE   READY   TARGET   MIN   MAX   RECOMMENDED
web       2       3        1     5     0.75 CPUs, 64MiB

SERVICE   METRIC   NOW    TARGET   REPLICAS   PROBLEM
web       cpu      91 %   70 %     3          -

SERVICE   WHEN                   FROM   TO   WHY
web       2027-01-15T08:00:00Z   2      3    `cpu` is 91 %, the target is 70 %
";
    check(&cluster.run("autoscale"), 0, table, "");
    check(&cluster.run("autoscale web -q"), 0, "web\n", "");
    let json = cluster.json("autoscale --json web");
    assert_eq!(json[0]["rules"][0]["wants"], 3);
    assert_eq!(json[0]["decisions"][0]["to"], 3);
    let message = "\
error: app `shop` has no service `db` with `x-autoscale`
  hint: use one of: web
";
    check(&cluster.run("autoscale db"), 1, "", message);
    let plain = Cluster::running(SHOP);
    check(&plain.run("autoscale"), 0, "", "no service of app `shop` has `x-autoscale`\n");
}

#[test]
fn manual_scale_stays_within_autoscale_bounds() {
    let cluster = Cluster::running(SCALED);
    let message = "\
error: service `web` can have 1 to 5 replicas
  hint: change `min` or `max` in its `x-autoscale`, then run `muster up`
";
    check(&cluster.run("scale web=6"), 1, "", message);
    let ended = cluster.succeeds("scale web=4");
    let message = "autoscaling of service `web` continues from 4 replicas; \
                 check it with `muster autoscale web`";
    assert!(ended.stderr.contains(message), "{}", ended.stderr);
    let state = cluster.agent.state();
    let request = state.submitted.last().unwrap();
    let web = &request.revision.deployments[&"web".into()];
    assert_eq!(web.replicas, muster::model::Replicas::Count(2), "the file's own stays");
    let manual = web.autoscale.as_ref().and_then(|rules| rules.asked).expect("it was asked for");
    assert_eq!(manual.replicas, 4);
}

#[test]
fn invalid_rules_are_reported_with_their_location() {
    let text = SCALED.replace("{min: 1, max: 5, cpu: 70}", "{min: 7, max: 5, cpu: 70}");
    let cluster = Cluster::new(&text);
    let ended = cluster.exits("up", 1);
    let location = "at compose.yaml:6";
    for message in [location, "`min` is 7, but `max` is only 5", "increase `max`"] {
        assert!(ended.stderr.contains(message), "{message}: {}", ended.stderr);
    }
    assert!(!cluster.run("ls").stdout.contains("shop"), "nothing was changed");
}

#[test]
fn host_outage_and_recovery_are_reported_on_stderr() {
    let cluster = Cluster::running(SHOP);
    let note = |missing: Option<&str>| HostNote {
        host: "gamma".to_owned(),
        missing: missing.map(str::to_owned),
    };
    cluster.agent.state().host_notes = vec![note(Some("it is considered dead")), note(None)];
    let expected = "warning: no response from `gamma`: it is considered dead\n`gamma` is back\n";
    check(&cluster.run("logs"), 0, "", expected);
    check(&cluster.run("events"), 0, "", expected);
    let queries = cluster.agent.state().logs_asked.clone();
    assert!(queries.iter().all(|query| query.notes && !query.timestamps), "{queries:?}");
}

#[test]
fn stats_report_host_outage_and_recovery_once() {
    let cluster = Cluster::running(SHOP);
    let terminal = Terminal::run(&cluster, "MUSTER stats 2> said");
    let read_output = || std::fs::read_to_string(cluster.sandbox.project().join("said"));
    let polls = || cluster.agent.state().measured;
    wait_until("some looks", || polls() > 2);
    cluster.agent.state().host_notes = vec![HostNote { host: "gamma".to_owned(), missing: None }];
    let expected = format!("{SILENT}`gamma` is back\n");
    wait_until("that it is back", || read_output().is_ok_and(|output| output == expected));
    terminal.await_screen("no response from `gamma`: nothing answers");
    let before = polls();
    wait_until("another look", || polls() > before + 1);
    assert_eq!(read_output().unwrap(), expected);
    terminal.close();
}

/// Hostile program output or name: clears the screen, rings the bell, and starts a new line.
const HOSTILE: &str = "bad\u{1b}[2J\u{9b}31m\u{7}\nerror: forged";
const ESCAPED: &str = "bad\\x1b[2J\\x9b31m\\x07\\nerror: forged";

#[test]
fn untrusted_control_characters_are_escaped() {
    let cluster = Cluster::running(SHOP);
    let check = |message: &str| {
        let output = cluster.run(message);
        let all = output.stdout + &output.stderr;
        assert!(all.contains(ESCAPED), "{message}: {all:?}");
        assert!(all.chars().all(|c| c == '\n' || !c.is_control()), "{message}: {all:?}");
        assert!(!all.lines().any(|line| line.starts_with("error: forged")), "{message}: {all}");
    };
    let hostile = || HOSTILE.to_owned();
    cluster.agent.state().happenings = vec![ClusterEvent {
        at: 0,
        host: hostile(),
        kind: ClusterEventKind::ReplicaFailed,
        subject: hostile(),
        app: None,
        message: hostile(),
    }];
    check("events");
    cluster.agent.state().happenings.clear();
    cluster.agent.state().host_notes = vec![HostNote { host: hostile(), missing: Some(hostile()) }];
    check("events");
    let rollout = RolloutView {
        stage: Stage::Paused,
        from: None,
        updated: 1,
        total: 2,
        failed: 1,
        reason: Some(hostile()),
        failed_container: None,
    };
    cluster.agent.state().rollouts.insert("web".into(), rollout);
    check("ps");
    check("up");
    cluster.agent.state().rollouts.clear();
    cluster.agent.state().notes = vec![Advice { message: hostile(), hint: Some(hostile()) }];
    check("up");
    cluster.agent.state().altered = Some(hostile());
    check("access audit");
    cluster.agent.state().next_error = Some(ApiError::cluster(HOSTILE).hint(HOSTILE));
    check("ls");
    let missing = cluster.run("up -f a\u{1b}[2J.yaml").stderr;
    assert!(missing.contains("a\\x1b[2J.yaml") && !missing.contains('\u{1b}'), "{missing:?}");
}
