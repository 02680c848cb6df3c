//! Commands that operate hosts, against a fake agent.

use muster::api::{ClusterEvent, ClusterEventKind, ProviderStepView};
use muster::model::{Availability, FleetStage};

use crate::harness::{Cluster, Sandbox, check};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {replicas: 4}
  db:
    image: pinned:17
";

#[test]
fn drain_prints_plan_progress_and_pinned_replicas() {
    let cluster = Cluster::running(SHOP);
    let talk = "\
ACTION   SUBJECT      HOST    REASON
move     shop/web/1   gamma   drained
move     shop/web/4   gamma   drained
stay     shop/db/1    beta    its data is there

host `beta` is drained
shop/web/1 on beta: running
shop/web/4 on beta: running
2 replicas left `beta` after [TIME] s
warning: `shop/db/1` stays on `beta`: its data is there
  hint: let it run on
";
    check(&cluster.run("host drain beta"), 0, "", talk);
    let changes = cluster.agent.state().host_changes.clone();
    assert_eq!(changes.len(), 1);
    assert_eq!(changes[0].availability, Some(Availability::Drain));
    assert_eq!(changes[0].host, "beta");
}

#[test]
fn drain_dry_run_prints_to_stdout_and_changes_nothing() {
    let cluster = Cluster::running(SHOP);
    let table = "\
ACTION   SUBJECT      HOST    REASON
move     shop/web/1   gamma   drained
move     shop/web/4   gamma   drained
stay     shop/db/1    beta    its data is there
";
    let output = cluster.run("host drain beta --dry-run");
    check(&output, 0, table, "host `beta`: 2 to move, 1 to stay\n");
    assert!(cluster.agent.state().host_changes.is_empty());
    let json = cluster.json("host drain beta --dry-run --json");
    assert_eq!(json["leaving"].as_array().unwrap().len(), 2);
}

#[test]
fn drain_json_lists_moved_and_pinned_replicas() {
    let cluster = Cluster::running(SHOP);
    let json = cluster.json("host drain beta --json --yes");
    assert_eq!(json["changed"]["stored"], 2);
    assert_eq!(json["end"]["moved"].as_array().unwrap().len(), 2);
    assert_eq!(json["end"]["stays"][0]["reason"], "its data is there");
}

#[test]
fn no_op_is_reported_and_unknown_host_is_an_error() {
    let cluster = Cluster::running(SHOP);
    check(&cluster.run("host drain gamma"), 0, "", "host `gamma` is drained already\n");
    let unknown = "\
error: no host `delta` in this cluster
  hint: run `muster host ls` to see all hosts
";
    check(&cluster.run("host activate delta"), 1, "", unknown);
    assert_eq!(cluster.run("host drain").code, 2);
}

#[test]
fn drain_timeout_says_how_to_check_progress() {
    let cluster = Cluster::running(SHOP);
    let ended = cluster.exits("host drain beta --timeout 0", 3);
    let end = "\
error: 2 replicas on `beta` did not move within [TIME] s
  hint: the drain continues in the background; check with `muster host ls` how many replicas remain on `beta`
";
    assert!(ended.stderr.ends_with(end), "{}", ended.stderr);
    cluster.run("host drain beta --detach").assert_exit(0, "check with `muster host ls`");
}

#[test]
fn labels_are_set_and_removed() {
    let cluster = Cluster::running(SHOP);
    cluster.succeeds("host label alpha disk=ssd zone-");
    let changes = cluster.agent.state().host_changes.clone();
    let labels: Vec<_> = changes[0].labels.clone().into_iter().collect();
    let expected = [("disk".to_owned(), Some("ssd".to_owned())), ("zone".to_owned(), None)];
    assert_eq!(labels, expected);
    assert_eq!(changes[0].availability, None);
    let ended = cluster.exits("host label alpha disk", 2);
    let message = "invalid label `disk`: use `disk=ssd` to set one, or `disk-` to remove it";
    assert!(ended.stderr.contains(message), "{}", ended.stderr);
    assert_eq!(cluster.run("host ls -q").stdout, "alpha\nbeta\ngamma\n");
}

#[test]
fn events_print_time_and_host_or_json() {
    let cluster = Cluster::new(SHOP);
    let event = |at, kind, app: Option<&str>, message: &str| ClusterEvent {
        at,
        host: "beta".to_owned(),
        kind,
        subject: "shop/web/1".to_owned(),
        app: app.map(Into::into),
        message: message.to_owned(),
    };
    let revision = "app `wiki` has revision 1 (c0ffee): `up`";
    cluster.agent.state().happenings = vec![
        event(1_700_000_000, ClusterEventKind::HostDead, None, "host `gamma` is considered dead"),
        event(1_700_000_001, ClusterEventKind::ReplicaReady, Some("shop"), "`shop/web/1` is ready"),
        event(1_700_000_002, ClusterEventKind::RevisionTaken, Some("wiki"), revision),
        event(1_700_000_003, ClusterEventKind::PlanMade, Some("wiki"), "plan 1 of app `wiki`"),
    ];
    let lines = "\
2023-11-14T22:13:20Z beta: host `gamma` is considered dead
2023-11-14T22:13:21Z beta: `shop/web/1` is ready
2023-11-14T22:13:22Z beta: app `wiki` has revision 1: `up`
";
    check(&cluster.run("events"), 0, lines, "");
    let all = cluster.succeeds("events --verbose").stdout;
    assert!(all.contains(revision) && all.contains("plan 1 of app"), "{all}");
    let warning = "warning: no app `blog` in this cluster; `muster ls` lists the apps\n";
    check(&cluster.run("events --app blog"), 0, "", warning);
    let output = cluster.run("events --app shop --json");
    let line: serde_json::Value = serde_json::from_str(output.stdout.trim_end()).unwrap();
    assert_eq!((&line["kind"], &line["at"]), (&"replica_ready".into(), &1_700_000_001_u64.into()));
}

#[test]
fn doctor_without_an_agent_checks_locally_and_exits_with_1() {
    let sandbox = Sandbox::new();
    let output =
        sandbox.exits("doctor --json --docker unix:///nowhere/docker.sock --listen 127.0.0.1:0", 1);
    let findings = output.json();
    let finding_for = |check: &str| {
        let mut all = findings.as_array().unwrap().iter();
        all.find(|value| value["check"] == check).expect("it is looked at").clone()
    };
    assert_eq!(finding_for("docker")["verdict"], "problem");
    assert!(finding_for("docker")["remedy"].is_string());
    assert_eq!(finding_for("port")["verdict"], "ok");
    assert_eq!(finding_for("state")["verdict"], "ok");
    assert!(output.stderr.contains("no agent is running"), "{}", output.stderr);
    assert!(output.stderr.contains("1 problem"), "{}", output.stderr);
}

#[test]
fn doctor_queries_the_agent_for_other_hosts() {
    let cluster = Cluster::new(SHOP);
    let ended = cluster.exits("doctor --verbose --docker unix:///nowhere/docker.sock", 1);
    let lines = ended.stdout.lines().collect::<Vec<_>>();
    let says = |message: &str| lines.iter().any(|line| line.contains(message));
    assert!(says("`beta` at 192.0.2.2:7400 responds in 0.5 ms"), "{}", ended.stdout);
    assert!(says("`gamma` at 192.0.2.3:7400: nothing answers"), "{}", ended.stdout);
}

#[test]
fn doctor_shows_the_problems_of_all_hosts_and_fixes_only_when_asked() {
    let cluster = Cluster::new(SHOP);
    let finding = |host: &str, check: &str, verdict: &str, found: &str| {
        let fixable = verdict == "warning";
        let json = serde_json::json!({
            "host": host, "check": check, "verdict": verdict, "found": found, "fixable": fixable,
        });
        serde_json::from_value(json).unwrap()
    };
    cluster.agent.state().findings = vec![
        finding("beta", "docker", "ok", "Docker 28 answers"),
        finding("gamma", "docker", "ok", "Docker 28 answers"),
        finding("gamma", "conntrack", "warning", "nearly full"),
    ];
    let doctor = "doctor --docker unix:///nowhere/docker.sock";
    let found = cluster.exits(doctor, 1);
    assert!(found.stdout.starts_with("problem  docker on alpha: no"), "{found:?}");
    assert!(found.stdout.contains("warning  conntrack on gamma: nearly full\n"), "{found:?}");
    assert!(!found.stdout.lines().any(|line| line.starts_with("ok")), "{found:?}");
    let untested = "; not checked: connections from containers, because no app is running\n";
    assert!(found.stderr.ends_with(untested) && found.stderr.lines().count() == 1, "{found:?}");
    let all = cluster.exits(&format!("{doctor} --verbose"), 1);
    assert!(all.stdout.contains("ok       docker on beta, gamma: Docker 28 answers\n"), "{all:?}");
    let fixed = cluster.run(&format!("{doctor} --fix"));
    assert!(fixed.stderr.contains("nearly full on `gamma`"), "{}", fixed.stderr);
    assert!(!fixed.stdout.contains("nearly full"), "{}", fixed.stdout);
}

#[test]
fn systemd_unit_includes_the_given_options() {
    let sandbox = Sandbox::new();
    let ended = sandbox.succeeds("agent install --print --listen 0.0.0.0:7411");
    for line in ["Type=notify", "WatchdogSec=60", "Restart=always", "KillMode=process"] {
        assert!(ended.stdout.lines().any(|one| one == line), "{line}: {}", ended.stdout);
    }
    let command = ended.stdout.lines().find(|line| line.starts_with("ExecStart=")).unwrap();
    assert!(command.contains("muster agent"), "{command}");
    let options = "--socket [DIR]/muster.sock --data-dir [DIR]/data --listen 0.0.0.0:7411";
    assert!(command.ends_with(options), "{command}");
    assert_eq!(sandbox.run("agent --listen 0.0.0.0:7411 install").code, 2);
}

#[test]
fn install_without_systemd_gives_a_hint() {
    let sandbox = Sandbox::new();
    sandbox.write("install.sh", "mount -t tmpfs tmpfs /run && exec \"$1\" agent install");
    let options = ["--user", "--map-root-user", "--mount", "sh", "install.sh"];
    let output = sandbox.end_of(sandbox.run_by("unshare", &options, "").spawn().unwrap());
    let message = "\
error: this machine does not use systemd
  hint: run `muster agent` as root with your service manager; \
`muster agent install --print` prints the unit as an example
";
    check(&output, 1, "", message);
}

/// Simulates a machine with systemd: its `systemctl` only records the arguments.
const INSTALL: &str = "\
mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /etc || exit 1
mkdir -p /run/systemd/system /etc/systemd/system
printf '#!/bin/sh\\necho \"$1\" >>asked\\n' >systemctl
chmod +x systemctl
PATH=$PWD:$PATH
\"$1\" up
\"$1\" agent install --data-dir /srv/other
echo \"--- $(cat asked)\" >&2
\"$1\" agent install
echo \"--- $(cat asked)\" >&2
\"$1\" ls
";

#[test]
fn install_replaces_an_agent_started_by_up() {
    let mut sandbox = Sandbox::with_file(SHOP);
    sandbox.write("install.sh", INSTALL);
    sandbox.set("MUSTER_DOCKER", "unix:///nowhere");
    let namespaces = ["--user", "--map-root-user", "--net", "--pid", "--mount", "--mount-proc"];
    let options = [&namespaces[..], &["--fork", "--kill-child", "sh", "install.sh"]].concat();
    let output = sandbox.end_of(sandbox.run_by("unshare", &options, "").spawn().unwrap());
    let parts: Vec<&str> = output.stderr.split("--- ").collect();
    let [first, second, last] = parts.as_slice() else { panic!("{}", output.stderr) };
    assert!(first.contains("started an agent, which created"), "{first}");
    assert!(first.contains("hint: add `--data-dir [DIR]/data`"), "{first}");
    let (asked, rest) = second.split_once('\n').unwrap();
    assert_eq!(asked, "show", "nothing was changed");
    assert!(rest.contains("stopped the agent that `muster up` had started"), "{rest}");
    assert!(rest.contains("the agent is running and will start at boot"), "{rest}");
    assert!(last.starts_with("show\nshow\ndaemon-reload\nenable\nrestart\n"), "{last}");
    assert!(last.contains("error: no agent is running on"), "{last}");
}

#[test]
fn ca_is_shown_and_rotated_and_lagging_hosts_are_listed() {
    let cluster = Cluster::new(SHOP);
    let table = "\
HOST    STATUS    AUTHORITY
alpha   alive     has it
beta    alive     has it
gamma   suspect   has it
";
    let talk = "\
CA 1 is in use, from 2027-01-15T08:00:00Z to 2065-01-24T05:20:00Z: [ID]
";
    check(&cluster.run("cluster ca"), 0, table, talk);
    let ended = cluster.succeeds("cluster ca rotate --yes");
    assert!(ended.stdout.contains("gamma   suspect   has an older one"), "{}", ended.stdout);
    assert!(ended.stderr.contains("CA 2 is new"), "{}", ended.stderr);
    assert!(ended.stderr.contains("1 host without it"), "{}", ended.stderr);
    let json = cluster.json("cluster ca --json");
    assert_eq!((&json["number"], &json["hosts"][2]["has_it"]), (&2.into(), &false.into()));
    assert_eq!(cluster.agent.state().rotations, 1);
}

#[test]
fn provider_is_set_changed_shown_and_removed() {
    let cluster = Cluster::running(SHOP);
    let none = "no host provider is configured; set one with `muster host provider set PROGRAM`\n";
    check(&cluster.run("host provider"), 0, "", none);
    let message = "`/etc/muster/provider` adds hosts, 1 to 8 of them\n";
    check(&cluster.run("host provider set /etc/muster/provider --min 1 --max 8"), 0, "", message);
    let set = "host provider set --empty 1h --any-host --json";
    let json = cluster.json(set);
    let found = (&json["command"], &json["empty_seconds"], &json["any_host"], &json["hosts_max"]);
    assert_eq!(found.0, "/etc/muster/provider");
    assert_eq!(
        (found.1.as_u64(), found.2.as_bool(), found.3.as_u64()),
        (Some(3600), Some(true), Some(8))
    );
    check(&cluster.run("host provider --quiet"), 0, "/etc/muster/provider\n", "");
    let problem = "the provider refused: no machines left";
    cluster.agent.state().provider.problem = Some(problem.to_owned());
    cluster.agent.state().provider.step = Some(ProviderStepView {
        stage: FleetStage::Join,
        machine: Some(3),
        host: None,
        reason: "`shop/web/4` has no room".to_owned(),
    });
    let ended = cluster.succeeds("host provider show");
    assert!(ended.stdout.contains("waiting for machine 3: `shop/web/4` has no room"), "{ended:?}");
    assert_eq!(ended.stderr, format!("warning: {problem}\n"));
    cluster.agent.state().provider.problem = None;
    let message = "hosts are no longer added or removed; existing ones are kept\n";
    check(&cluster.run("host provider off"), 0, "", message);
    assert_eq!(cluster.agent.state().provider.command, None);
    assert_eq!(cluster.run("host provider set --max many").code, 2);
    assert_eq!(cluster.run("host provider set --empty soon").code, 2);
}

#[test]
fn token_is_read_from_standard_input() {
    let cluster = Cluster::new(SHOP);
    cluster.agent.state().in_cluster = false;
    let join = |input: &str| cluster.run_with_input("cluster join -", input);
    join("\n").assert_exit(1, "there is no token on standard input");
    let output = join("good-token\n");
    assert_eq!(
        (output.code, output.stderr.contains("joined the cluster as host")),
        (0, true),
        "{output:?}"
    );
}
