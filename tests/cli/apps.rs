//! Commands against a fake agent.

use std::process::Command;

use muster::api::{Advice, ApiError, Refusal};
use muster::model::{Intent, Replicas, Revision, SealedRevision};

use crate::fixtures::log_line;
use crate::harness::{Cluster, check, wait_until};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    ports: [\"8080:80\"]
    deploy: {replicas: 2}
    depends_on: [db]
  db:
    image: postgres:17
  agent:
    image: node-exporter
    deploy: {mode: global}
";

#[test]
fn host_ls_prints_a_table_or_json() {
    let cluster = Cluster::new(SHOP);
    let table = "\
NAME      STATUS           ADDRESS          REPLICAS   RESERVED CPU   RESERVED MEMORY   PLATFORM      DOCKER     MUSTER
alpha *   alive            192.0.2.1:7400   0          0.5/4          512MiB/8GiB       linux/amd64   20.10.24   [VERSION]
beta      alive            192.0.2.2:7400   1          0.5/4          512MiB/8GiB       linux/amd64   20.10.24   [VERSION]
gamma     suspect, drain   192.0.2.3:7400   2          0.5/4          512MiB/8GiB       linux/amd64   20.10.24   [VERSION]
";
    check(&cluster.run("host ls"), 0, &table.replace("[VERSION]", env!("CARGO_PKG_VERSION")), "");
    check(&cluster.run("host ls -q"), 0, "alpha\nbeta\ngamma\n", "");
    let json = cluster.json("host ls --json");
    assert_eq!(json[2]["liveness"], "suspect");
}

#[test]
fn networks_are_listed_and_inspected_with_their_members() {
    let cluster = Cluster::new(SHOP);
    check(&cluster.run("network ls -q"), 0, "", "");
    cluster.succeeds("up -q");
    let table = "\
NAME           APP    HOSTS   SERVICES   REPLICAS   INTERNAL   PART OF   SUBNETS
shop_default   shop   1       3          3          -          -         10.208.0.64/26
";
    check(&cluster.run("network ls"), 0, table, "");
    let shown = "\
HOST    ADDRESSES
alpha   10.208.0.64/26

SERVICE     HOST    ADDRESS       STATUS
agent       -       10.223.0.1    -
  agent/1   alpha   10.208.0.66   ready
db          -       10.223.0.1    -
  db/1      alpha   10.208.0.66   ready
web         -       10.223.0.1    -
  web/1     alpha   10.208.0.66   ready
";
    check(&cluster.run("network inspect shop_default"), 0, shown, "");
    let json = cluster.json("network inspect shop_default --json");
    assert_eq!(json["services"][2]["replicas"][0]["host"], "alpha");
    let unknown = "\
error: no network `default` in this cluster
  hint: list the networks with `muster network ls`
";
    check(&cluster.run("network inspect default"), 1, "", unknown);
}

#[test]
fn shared_network_is_found_by_any_of_its_names() {
    let file = "\
services: {web: {image: a, networks: [front]}}
networks: {front: {external: true, name: edge}}
";
    let cluster = Cluster::new(file);
    for app in ["one", "two"] {
        cluster.succeeds(&format!("up -q -p {app}"));
    }
    let listed = "\
NAME        APP   HOSTS   SERVICES   REPLICAS   INTERNAL   PART OF   SUBNETS
one_front   one   1       1          1          -          edge      10.208.0.64/26
two_front   two   1       1          1          -          edge      10.208.0.64/26
";
    check(&cluster.run("network ls"), 0, listed, "");
    let shown = "\
HOST    ADDRESSES
alpha   10.208.0.64/26
alpha   10.208.0.64/26

SERVICE       HOST    ADDRESS       STATUS
one/web       -       10.223.0.1    -
  one/web/1   alpha   10.208.0.66   ready
two/web       -       10.223.0.1    -
  two/web/1   alpha   10.208.0.66   ready
";
    check(&cluster.run("network inspect edge"), 0, shown, "");
    let part = cluster.run("network inspect two_front").stdout;
    assert!(part.contains("\nweb  ") && !part.contains("one"), "{part}");
    assert_eq!(cluster.json("network inspect edge --json")[1]["app"], "two");
    assert_eq!(cluster.json("network inspect two_front --json")["app"], "two");
}

#[test]
fn host_removal_shows_its_plan_first() {
    let cluster = Cluster::new(SHOP);
    let plan = "\
ACTION   SUBJECT      HOST    REASON
move     shop/web/1   alpha   its host is gone or drained

";
    let preview = format!("{plan}host `gamma` would be removed; nothing was changed\n");
    check(&cluster.run("host forget gamma --dry-run"), 0, "", &preview);
    assert!(cluster.agent.state().removed.is_empty());
    let alive = "error: host `beta` is alive\n  hint: stop it\n";
    check(&cluster.run("host forget --yes beta"), 1, "", alive);
    let json = cluster.json("host forget gamma --json --yes");
    assert_eq!((&json["name"], &json["removed"]), (&"gamma".into(), &true.into()));
    check(&cluster.run("host ls -q"), 0, "alpha\nbeta\n", "");
    let unknown = "\
error: no host `gamma` in this cluster
  hint: run `muster host ls` to see all hosts
";
    check(&cluster.run("host forget --yes gamma"), 1, "", unknown);
    let removed = format!(
        "{plan}removed host `beta`\n\
         if someone may have copied its keys, run `muster cluster ca rotate` to invalidate them\n"
    );
    check(&cluster.run("host forget --yes beta --force"), 0, "", &removed);
}

#[test]
fn audit_log_is_shown_and_tampering_is_an_error() {
    let cluster = Cluster::new(SHOP);
    let table = "\
N   TIME                   WHO     FROM     WHAT   OLD   NEW    RESULT
1   2027-01-15T08:00:00Z   local   socket   init   -     fake   done
";
    check(&cluster.run("access audit"), 0, table, "the log is unaltered; last hash abc\n");
    assert_eq!(cluster.json("access audit --json")["entries"][0]["what"], "init");
    cluster.agent.state().altered = Some("line 3 of `audit.jsonl` is unreadable".to_owned());
    let broken = "\
error: the audit log was altered: line 3 of `audit.jsonl` is unreadable
  hint: compare it with a backup of the state folder
";
    check(&cluster.run("access audit"), 3, table, broken);
}

#[test]
fn plan_for_a_new_app_exits_with_2() {
    let cluster = Cluster::new(SHOP);
    let table = "\
ACTION   SUBJECT   HOST    REASON
create   agent/1   beta    new
create   agent/2   gamma   new
create   agent/3   alpha   new
create   db/1      beta    new
create   web/1     beta    new
create   web/2     gamma   new
";
    check(&cluster.run("plan"), 2, table, "app `shop`: 6 to create\n");
    let json = cluster.exits("plan --json db", 2).json();
    assert_eq!(json["changes"].as_array().unwrap().len(), 1);
    assert!(cluster.agent.state().submitted.is_empty());
}

#[test]
fn up_prints_plan_progress_and_summary() {
    let cluster = Cluster::new(SHOP);
    let output = cluster.run("up db");
    let talk = "\
ACTION   SUBJECT   HOST   REASON
create   db/1      beta   new

db/1 on beta: waiting
db/1 on beta: pulling postgres:17
db/1 on beta: starting
db/1 on beta: running

SERVICE   READY   PORTS
db        1/1     -

app `shop` is up after [TIME] s
";
    check(&output, 0, "", talk);
    check(&cluster.run("plan db"), 0, "", "app `shop`: nothing would change\n");
    let again = "db/1 on beta: running\napp `shop` is up; nothing changed\n";
    check(&cluster.run("up db"), 0, "", again);
    check(&cluster.run("up -q db"), 0, "", "");
}

#[test]
fn plan_notes_are_not_fatal() {
    let cluster = Cluster::new(SHOP);
    let note = |message: &str, hint: Option<&str>| Advice {
        message: message.to_owned(),
        hint: hint.map(str::to_owned),
    };
    cluster.agent.state().notes =
        vec![note("`old` is no longer used", None), note("`new` starts empty", Some("rename it"))];
    let table = "ACTION   SUBJECT   HOST   REASON\ncreate   db/1      beta   new\n";
    let notes = "note: `old` is no longer used\nnote: `new` starts empty\n  hint: rename it\n";
    check(&cluster.run("plan db"), 2, table, &format!("app `shop`: 1 to create\n{notes}"));
    let up = cluster.succeeds("up db");
    assert!(up.stderr.starts_with(&format!("{table}\n{notes}db/1 ")), "{}", up.stderr);
    let folder = cluster.agent.state().submitted[0].folder.clone();
    assert_eq!(folder.as_deref(), cluster.sandbox.project().to_str(), "whose files are meant");
}

#[test]
fn ps_and_ls_show_what_is_running() {
    let cluster = Cluster::running(SHOP);
    let table = "\
REPLICA   HOST    STATUS       IMAGE           ADDRESS      PORTS
agent/1   beta    running 1m   node-exporter   10.208.0.2   -
agent/2   gamma   running 1m   node-exporter   10.208.0.3   -
agent/3   alpha   running 1m   node-exporter   10.208.0.4   -
db/1      beta    running 1m   postgres:17     10.208.0.2   -
web/1     beta    running 1m   nginx:1.27      10.208.0.2   8080->80/tcp
web/2     gamma   running 1m   nginx:1.27      10.208.0.3   8080->80/tcp
";
    check(&cluster.run("ps"), 0, table, "");
    check(&cluster.run("ps -q web"), 0, "web/1\nweb/2\n", "");
    let services = "\
SERVICE   READY   ADDRESS      PORTS
db        1/1     10.223.0.1   -
";
    check(&cluster.run("ps -p shop --services db"), 0, services, "");
    let unknown = "\
error: app `shop` has no service `cache`
  hint: use one of: agent, db, web
";
    check(&cluster.run("ps cache"), 1, "", unknown);
    assert_eq!(cluster.json("ps --json")["replicas"].as_array().unwrap().len(), 6);
    let list = "NAME   STATUS    READY   REVISION\nshop   running   6/6     1\n";
    check(&cluster.run("ls"), 0, list, "");
    assert!(cluster.succeeds("ls --verbose").stdout.ends_with("1 ([ID])\n"));
    check(&cluster.run("ls -q"), 0, "shop\n", "");
    assert_eq!(cluster.json("ls --json")[0]["app"], "shop");
    let none = "\
error: no app `mall` in this cluster
  hint: run `muster ls` to see all apps, or `muster up` to start one
";
    check(&cluster.run("ps -p mall"), 1, "", none);
}

#[test]
fn failing_service_fails_up_with_the_reason() {
    let cluster = Cluster::new("services:\n  web:\n    image: broken:1\n");
    cluster.agent.state().logs = vec![
        log_line("web", 1, "alpha", "reading settings"),
        log_line("web", 1, "alpha", "no settings"),
    ];
    let ended = cluster.exits("up", 1);
    let end = "\
web/1 on beta: failed: exited with code 1
web-1 | reading settings
web-1 | no settings
error: replica `web/1` failed: exited with code 1
  hint: check its output with `muster logs -p shop web`
";
    assert!(ended.stderr.ends_with(end), "{}", ended.stderr);
}

#[test]
fn refused_plan_submits_nothing() {
    let cluster = Cluster::new(SHOP);
    let refusal = |message: &str, hint: Option<&str>| Refusal {
        message: message.to_owned(),
        hint: hint.map(str::to_owned),
        image: None,
    };
    cluster.agent.state().refusals = vec![
        refusal("port 8080/tcp is already in use on host `beta`", Some("publish another port")),
        refusal("no image `postgres:17`", None),
    ];
    let output = cluster.run("up");
    let end = "
error: port 8080/tcp is already in use on host `beta`
  hint: publish another port
error: no image `postgres:17`
";
    assert_eq!(output.code, 1);
    assert!(output.stderr.ends_with(end), "{}", output.stderr);
    assert!(cluster.agent.state().submitted.is_empty());
    assert_eq!(cluster.run("plan").code, 1);
}

#[test]
fn partial_up_leaves_other_services_unchanged() {
    let cluster = Cluster::running(SHOP);
    let changed = SHOP.replace("nginx:1.27", "nginx:1.28").replace("postgres:17", "postgres:18");
    cluster.sandbox.write("compose.yaml", &changed);
    cluster.succeeds("up --no-deps web");
    let images = |cluster: &Cluster| {
        let state = cluster.agent.state();
        let deployments = state.apps[&"shop".into()].0.deployments.values();
        deployments.map(|deployment| deployment.container.image.clone()).collect::<Vec<_>>()
    };
    assert_eq!(images(&cluster), ["node-exporter", "postgres:17", "nginx:1.28"]);
    cluster.succeeds("up web");
    assert_eq!(images(&cluster), ["node-exporter", "postgres:18", "nginx:1.28"]);
}

#[test]
fn detach_does_not_wait() {
    let cluster = Cluster::new(SHOP);
    let output = cluster.run("up -d db");
    let end = "\
the operation continues in the background; check with `muster ps -p shop`
";
    assert_eq!(output.code, 0);
    assert!(output.stderr.ends_with(end), "{}", output.stderr);
    assert_eq!(cluster.agent.state().apps[&"shop".into()].1, 0, "nobody looked");
}

#[test]
fn dry_run_changes_nothing() {
    let cluster = Cluster::new(SHOP);
    let output = cluster.run("up --dry-run db");
    let table = "ACTION   SUBJECT   HOST   REASON\ncreate   db/1      beta   new\n";
    check(&output, 0, table, "app `shop`: 1 to create\n");
    assert!(cluster.agent.state().submitted.is_empty());
}

#[test]
fn scale_changes_only_the_replica_count() {
    let cluster = Cluster::running(SHOP);
    let json = cluster.json("scale web=3 db=0 --json");
    assert_eq!(json["submitted"]["sequence"], 2);
    assert_eq!(json["app"]["summary"]["wanted"], 6);
    let state = cluster.agent.state();
    let request = state.submitted.last().unwrap();
    assert_eq!(request.command, "scale");
    let first = Revision { sequence: 1, ..(*state.submitted[0].revision).clone() };
    assert_eq!(request.expected.as_ref(), Some(SealedRevision::new(first).id()));
    let replicas = request.revision.deployments.values().map(|deployment| deployment.replicas);
    let wanted = [Replicas::Global, Replicas::Count(0), Replicas::Count(3)];
    assert_eq!(replicas.collect::<Vec<_>>(), wanted);
}

#[test]
fn invalid_scale_fails_with_the_reason() {
    let cluster = Cluster::running(SHOP);
    let global = "\
error: service `agent` cannot be scaled
  hint: remove `deploy.mode: global`, which runs it once on each host
";
    check(&cluster.run("scale agent=5"), 1, "", global);
    let unknown = "\
error: app `shop` has no service `cache`
  hint: use one of: agent, db, web
";
    check(&cluster.run("scale web=2 cache=5"), 1, "", unknown);
    assert_eq!(cluster.agent.state().submitted.len(), 1);
}

#[test]
fn down_keeps_volumes_by_default() {
    let file =
        "services:\n  db:\n    image: postgres\n    volumes: [data:/data]\nvolumes:\n  data: {}\n";
    let cluster = Cluster::running(file);
    let output = cluster.run("down");
    let talk = "\
ACTION   SUBJECT   HOST   REASON
remove   db/1      beta   no longer needed

keeping 1 volume; remove volumes with `muster down -v`
removed app `shop` after [TIME] s
";
    check(&output, 0, "", talk);
    assert_eq!(cluster.agent.state().submitted[1].revision.intent, Intent::Remove);
    let nothing = "warning: no app `shop` in this cluster; nothing to remove\n";
    check(&cluster.run("down"), 0, "", nothing);
    cluster.succeeds("up");
    cluster.succeeds("down -v --verbose");
    let intent = cluster.agent.state().submitted.last().unwrap().revision.intent;
    assert_eq!(intent, Intent::RemoveWithVolumes);
}

#[test]
fn logs_are_prefixed_and_go_to_stdout() {
    let cluster = Cluster::running(SHOP);
    cluster.agent.state().logs = vec![
        log_line("web", 1, "alpha", "hello"),
        log_line("agent", 3, "alpha", "hi \u{1b}[1mthere"),
    ];
    let lines = "web-1   | hello\nagent-3 | hi \u{1b}[1mthere\n";
    check(&cluster.run("logs"), 0, lines, "");
    check(&cluster.run("logs --no-log-prefix web"), 0, "hello\n", "");
    let json = cluster.run("logs --json web").stdout;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["line"], "hello");
    assert_eq!(cluster.run("logs -n many").code, 2);
}

#[test]
fn broken_log_stream_reports_the_reason() {
    let cluster = Cluster::running(SHOP);
    let error = ApiError::cluster("host `beta` went away");
    cluster.agent.state().logs = vec![log_line("web", 1, "alpha", "hello"), Err(error)];
    let message = "\
error: host `beta` went away
  hint: the output is incomplete; run the command again
";
    check(&cluster.run("logs -f web"), 3, "web-1 | hello\n", message);
}

fn interrupt(pid: u32) {
    let sent = Command::new("kill").args(["-INT", &pid.to_string()]).status().unwrap();
    assert!(sent.success());
}

#[test]
fn interrupt_after_submit_says_the_rollout_continues() {
    let cluster = Cluster::new("services:\n  web:\n    image: stuck:1\n");
    let child = cluster.sandbox.command("up").spawn().unwrap();
    let polls = || cluster.agent.state().apps.get(&"shop".into()).map_or(0, |(_, polls)| *polls);
    wait_until("a look at the app", || polls() > 0);
    interrupt(child.id());
    let output = cluster.sandbox.end_of(child);
    assert_eq!(output.code, 130, "{}", output.stderr);
    let end = "\
error: interrupted
  hint: the operation continues in the background; check with `muster ps -p shop`
";
    assert!(output.stderr.ends_with(end), "{}", output.stderr);
}

#[test]
fn conflict_is_a_user_error_and_cluster_failure_exits_with_3() {
    let cluster = Cluster::new(SHOP);
    cluster.agent.state().next_error = Some(ApiError::cluster("disk full").hint("make room"));
    check(&cluster.run("ls"), 3, "", "error: disk full\n  hint: make room\n");
    cluster.agent.state().in_cluster = false;
    let message = "\
error: this host does not belong to a cluster
  hint: create a cluster with `muster cluster init`, or join one with `muster cluster join TOKEN`
";
    check(&cluster.run("up"), 1, "", message);
}

#[test]
fn init_and_join_form_a_cluster() {
    let cluster = Cluster::new(SHOP);
    cluster.agent.state().in_cluster = false;
    let expected = "\
created a cluster with this machine as host `alpha` at 192.0.2.1:7400
to add a host, run `muster access token create` here and `muster cluster join TOKEN` there
";
    check(&cluster.run("cluster init --label disk=ssd"), 0, "", expected);
    let again = "error: this host already belongs to cluster `fake`\n";
    check(&cluster.run("cluster init"), 1, "", again);
    let token = "\
valid for one host, for 1h; on that host, run `muster agent install`, then `muster cluster join TOKEN`
";
    check(&cluster.run("access token create --ttl 1h"), 0, "good-token\n", token);
    assert_eq!(cluster.json("access token create --json")["ttl_seconds"], 900);
    let many = cluster.json("access token create --json --reusable 3 --ttl 2h");
    assert_eq!((&many["uses"], &many["ttl_seconds"]), (&3.into(), &7200.into()));
    assert_eq!(cluster.run("access token create --reusable 0").code, 2);
    assert_eq!(cluster.run("access token create --ttl soon").code, 2);
    cluster.agent.state().in_cluster = false;
    let refused = "\
error: the token is unknown or was used
  hint: make another one with `muster access token create`
";
    check(&cluster.run("cluster join bad-token"), 1, "", refused);
    let joined = "joined the cluster as host `alpha` at 192.0.2.1:7400\n";
    check(&cluster.run("cluster join good-token"), 0, "", joined);
}

#[test]
fn following_logs_reports_agent_shutdown() {
    let cluster = Cluster::running(SHOP);
    cluster.agent.state().logs = vec![log_line("web", 1, "alpha", "hello")];
    let mut child = cluster.sandbox.command("logs -f").spawn().unwrap();
    let mut first = String::new();
    let mut out = std::io::BufReader::new(child.stdout.take().unwrap());
    std::io::BufRead::read_line(&mut out, &mut first).unwrap();
    assert_eq!(first, "web-1   | hello\n");
    cluster.stop();
    let output = cluster.sandbox.end_of(child);
    let message = "\
warning: the agent is stopping; waiting up to 10 s for the agent
error: the agent is stopping
  hint: the output is incomplete; run the command again
";
    check(&output, 3, "", message);
}
