//! History and rollout commands, against a fake agent.

use muster::api::RolloutView;
use muster::model::{RolloutOrder, Stage};

use crate::harness::{Cluster, check, wait_until};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
";

/// A cluster with two revisions of the app.
fn with_two_revisions() -> Cluster {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.sandbox.write("compose.yaml", &SHOP.replace("1.27", "1.28"));
    cluster.succeeds("up -q");
    cluster
}

#[test]
fn up_returns_once_serving_and_says_monitoring_continues() {
    let cluster = with_two_revisions();
    cluster.agent.state().watched = vec!["web".into()];
    let update = RolloutView { failed: 0, ..rolling(Stage::Rolling, None) };
    cluster.agent.state().rollouts.insert("web".into(), update);
    let order = "    deploy: { update_config: { order: start-first } }\n";
    cluster.sandbox.write("compose.yaml", &format!("{SHOP}{order}"));
    let output = cluster.run("up --no-monitor");
    let end = "app `shop` is up after [TIME] s\n\
               the cluster is still watching `web` for crashes; check with `muster ps -p shop`\n";
    assert!(output.code == 0 && output.stderr.ends_with(end), "{output:?}");
    assert!(!output.stderr.contains("is being updated"), "{output:?}");
}

#[test]
fn up_waits_for_the_verdict_on_request() {
    for (message, setting) in [
        ("up --wait", "deploy: {}"),
        ("up --json", "deploy: {}"),
        ("up", "deploy: { update_config: { monitor: 5s } }"),
        ("up", "deploy: { update_config: { failure_action: rollback } }"),
        ("up", "deploy: { update_config: { max_failure_ratio: 0.5 } }"),
        ("up", "deploy: { rollback_config: { parallelism: 2 } }"),
        ("up", "x-rollout: { drain: 20s }"),
    ] {
        let cluster = Cluster::new(&format!("{SHOP}    {setting}\n"));
        cluster.agent.state().watched = vec!["web".into()];
        let up = cluster.sandbox.command(message).arg("--no-monitor").spawn().unwrap();
        // The fake reports `web` as watched after a few queries.
        wait_until("`up` keeps asking", || {
            cluster.agent.state().apps.values().any(|(_, n_queries)| *n_queries > 8)
        });
        let undone = rolling(Stage::RolledBack, Some("replica `web/1` keeps crashing"));
        cluster.agent.state().rollouts.insert("web".into(), undone);
        let output = cluster.sandbox.end_of(up);
        assert_eq!(output.code, 1, "`{message}` with `{setting}`: {output:?}");
    }
}

#[test]
fn next_up_reports_an_update_that_failed_later() {
    let cluster = with_two_revisions();
    let undone = rolling(Stage::RolledBack, Some("replica `web/1` keeps crashing"));
    cluster.agent.state().rollouts.insert("web".into(), undone);
    let output = cluster.run("up --detach");
    let warning = "warning: since the last change, service `web` was rolled back to revision 1: \
                   replica `web/1` keeps crashing\n";
    assert!(output.code == 0 && output.stderr.starts_with(warning), "{output:?}");
}

fn rolling(stage: Stage, reason: Option<&str>) -> RolloutView {
    RolloutView {
        stage,
        from: Some(1),
        updated: 1,
        total: 4,
        failed: 1,
        reason: reason.map(str::to_owned),
        failed_container: None,
    }
}

#[test]
fn history_lists_revisions_and_diff_compares_two() {
    let cluster = with_two_revisions();
    let ended = cluster.succeeds("history");
    let lines: Vec<&str> = ended.stdout.lines().collect();
    assert!(lines[0].starts_with("REVISION"), "{ended:?}");
    assert!(lines[1].starts_with("2 *") && lines[2].starts_with("1 "), "{ended:?}");
    assert!(lines[1].contains("2027-01-15T08:00:00Z") && lines[1].contains("alpha"), "{ended:?}");
    check(&cluster.run("history shop -q"), 0, "2\n1\n", "");
    assert_eq!(cluster.json("history --json")[0]["counts"], true);
    let table = "\
SERVICE   KEY     BEFORE       AFTER
web       image   nginx:1.27   nginx:1.28
";
    check(&cluster.run("diff 1 2"), 0, table, "");
    check(&cluster.run("diff 2 2"), 0, "", "revisions 2 and 2 are identical\n");
}

#[test]
fn rollback_shows_its_plan_and_makes_an_older_revision_the_newest() {
    let cluster = with_two_revisions();
    let looked = cluster.succeeds("rollback --dry-run");
    assert!(looked.stdout.contains("replace   web/1"), "{looked:?}");
    assert_eq!(cluster.agent.state().submitted.len(), 2, "nothing was changed");
    let ended = cluster.succeeds("rollback");
    assert!(ended.stderr.starts_with("rolling back app `shop` to revision 1\n"), "{ended:?}");
    let submitted = cluster.agent.state().submitted.clone();
    let last = submitted.last().unwrap();
    assert_eq!((last.command.as_str(), last.retry), ("rollback to 1", true));
    assert_eq!(last.revision.deployments[&"web".into()].container.image, "nginx:1.27");
    assert!(last.expected.is_some(), "what was shown is what happens");
    assert_eq!(cluster.run("rollback 9").code, 1);
    let again = cluster.succeeds("rollback --dry-run");
    let warning = "warning: this returns to revision 2, which the last rollback replaced";
    assert!(again.stderr.starts_with(warning), "{again:?}");
}

#[test]
fn up_and_ps_report_a_rollback_with_its_reason() {
    let cluster = Cluster::running_quietly(SHOP);
    let reason = "replica `web/2` is not healthy: its health check is failing";
    let view = rolling(Stage::RolledBack, Some(reason));
    cluster.agent.state().rollouts.insert("web".into(), view);
    cluster.sandbox.write("compose.yaml", &SHOP.replace("1.27", "1.28"));
    let output = cluster.run("up");
    let message = format!("service `web` was rolled back to revision 1: {reason}");
    assert_eq!(output.code, 1, "{output:?}");
    assert!(output.stderr.contains(&format!("error: {message}\n")), "{output:?}");
    assert!(!output.stderr.contains("muster logs"), "no container has output: {output:?}");
    assert!(cluster.run("ps").stderr.contains(&message));
}

#[test]
fn rollout_can_be_inspected_and_controlled() {
    let cluster = Cluster::running_quietly(SHOP);
    check(
        &cluster.run("rollout status"),
        0,
        "SERVICE   STAGE   NEW   FAILED   REASON\n",
        "no service of app `shop` is being updated\n",
    );
    cluster.agent.state().rollouts.insert("web".into(), rolling(Stage::Canary, None));
    let table = "\
SERVICE   STAGE    NEW   FAILED   REASON
web       canary   1/4   1        -
";
    check(&cluster.run("rollout status"), 0, table, "");
    let output = cluster.run("ps");
    let hint = "update the others with `muster rollout promote web`";
    assert!(output.stderr.contains(hint), "{output:?}");
    cluster.succeeds("rollout promote web -d");
    let submitted = cluster.agent.state().submitted.clone();
    let last = submitted.last().unwrap();
    assert_eq!(last.command, "rollout promote web");
    assert_eq!(last.order.as_ref().map(|decided| decided.order), Some(RolloutOrder::Promote));
    cluster.succeeds("rollout abort web -d");
}
