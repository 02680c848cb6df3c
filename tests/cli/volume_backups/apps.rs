//! `muster restore` for apps that the cluster does not run.

use std::io::Write;

use muster::api::fake::SavedApp;
use muster::model::{AWAITS_RESTORE_SUFFIX, Intent, Revision, SealedRevision};

use super::{cluster, rows, running};
use crate::exec::interactive::Terminal;
use crate::harness::Cluster;

/// Returns a cluster without apps, whose repository has these apps, each with its image.
fn lost(apps: &[(&str, &str)]) -> Cluster {
    let cluster = cluster();
    for (app, image) in apps {
        cluster.write("saved.yaml", &format!("services: {{db: {{image: {image}}}}}\n"));
        cluster.succeeds(&format!("-p {app} -f saved.yaml up -d"));
    }
    let mut state = cluster.agent.state();
    for (app, (revision, _)) in std::mem::take(&mut state.apps) {
        let saved = SavedApp { revision, problem: None, failure: None, replaces: false };
        state.recovery.saved.insert(app, saved);
    }
    drop(state);
    cluster
}

fn both() -> Cluster {
    lost(&[("blog", "ghost"), ("shop", "postgres")])
}

fn change(cluster: &Cluster, app: &str, change: impl FnOnce(&mut SavedApp)) {
    change(cluster.agent.state().recovery.saved.get_mut(&app.into()).unwrap());
}

fn n_restores(cluster: &Cluster) -> usize {
    cluster.agent.state().recovery.restored_apps.len()
}

/// Returns the summary without its header and the ages.
fn summary(stdout: &str) -> Vec<String> {
    let all = rows(stdout);
    assert_eq!(all[0], "APP STATE DATA AGE");
    all[1..].iter().map(|row| row.rsplit_once(' ').unwrap().0.to_owned()).collect()
}

#[test]
fn all_apps_are_restored_from_the_planned_backups_and_awaited() {
    let cluster = both();
    let plan = cluster.succeeds("restore --all --dry-run");
    assert_eq!(rows(&plan.stdout)[1], "blog blog_data [TIME] bbbb2222 5MB 120");
    assert!(plan.stderr.contains("settings to restore: 2 certificates"), "{plan:?}");
    assert_eq!(cluster.json("restore --all --dry-run --json")["apps"][0]["state"], "planned");
    assert_eq!(n_restores(&cluster), 0);

    let restored = cluster.succeeds("restore --all");
    assert_eq!(summary(&restored.stdout), ["blog restored 5MB", "shop restored 5MB"]);
    assert!(restored.stderr.ends_with("add hosts and people again\n"), "{restored:?}");
    let state = cluster.agent.state();
    let request = &state.recovery.restored_apps[0];
    assert_eq!((request.from.as_deref(), request.until), (Some("lost"), Some(1_790_000_000)));
    assert_eq!(request.at, None, "it would accept doubtful backups");
    // The fourth response is the first with running replicas.
    assert!(state.apps.values().all(|(_, n_queries)| *n_queries >= 4));
}

#[test]
fn time_of_the_user_is_kept() {
    let cluster = both();
    let restored = cluster.json("restore --all --at 2026-12-22T19:48:30Z --json");
    assert_eq!(restored["apps"][1]["state"], "restored");
    assert_eq!(cluster.agent.state().recovery.restored_apps[0].until, Some(1_797_968_910));
}

#[test]
fn app_with_a_problem_fails_the_command_but_not_the_other_apps() {
    let cluster = both();
    change(&cluster, "blog", |saved| saved.problem = Some("no host has a GPU".to_owned()));
    let why = "error: app `blog` is not restored: no host has a GPU";
    cluster.refuses("restore --all --dry-run", why);
    cluster.refuses("restore blog", why);
    assert_eq!(n_restores(&cluster), 0);
    let first = cluster.run("restore --all");
    first.assert_exit(1, why);
    assert_eq!(summary(&first.stdout), ["blog failed -", "shop restored 5MB"]);
    let second = cluster.succeeds("restore --all --force");
    assert_eq!(summary(&second.stdout), ["blog restored 5MB", "shop present -"]);
}

#[test]
fn volume_that_cannot_be_restored_exits_with_3() {
    let cluster = both();
    change(&cluster, "shop", |saved| saved.failure = Some("the disk is full".to_owned()));
    for line in ["restore --all", "restore --all --json -d", "restore shop"] {
        let why = "cannot restore volume `shop_data` on host `alpha`: the disk is full";
        cluster.run(line).assert_exit(3, why);
    }
}

#[test]
fn app_that_does_not_become_ready_fails_the_command() {
    let broken = lost(&[("blog", "broken"), ("shop", "postgres")]).run("restore --all");
    broken.assert_exit(1, "exited with code 1");
    assert_eq!(summary(&broken.stdout), ["blog not ready 5MB", "shop restored 5MB"]);
    let stuck = || lost(&[("shop", "stuck")]);
    stuck().run("restore --timeout 300ms").assert_exit(3, "is not ready after");
    stuck().run("restore --all -d").assert_exit(0, "the services start in the background");
}

#[test]
fn script_must_confirm_only_if_data_is_replaced() {
    let cluster = both();
    change(&cluster, "shop", |saved| saved.replaces = true);
    cluster.refuses("restore --all", "the current data of 1 volume will be replaced");
    assert_eq!(n_restores(&cluster), 0);
    cluster.succeeds("restore --all -y");
}

#[test]
fn terminal_shows_the_plan_and_asks() {
    for (answer, code, expected) in [("n\n", 1, 0), ("y\n", 0, 1)] {
        let cluster = both();
        let mut terminal = Terminal::run(&cluster, "MUSTER restore --all");
        terminal.await_screen("continue?");
        assert!(terminal.screen().contains("blog_data"), "{}", terminal.screen());
        terminal.stdin.write_all(answer.as_bytes()).unwrap();
        terminal.expect_exit(code);
        assert_eq!(n_restores(&cluster), expected);
    }
}

#[test]
fn unknown_removed_and_waiting_apps_are_restored_as_a_whole() {
    let removed = |revision: &mut Revision| revision.intent = Intent::Remove;
    let waiting = |revision: &mut Revision| {
        revision.origin.command = format!("restore shop{AWAITS_RESTORE_SUFFIX}");
    };
    let edits: [Option<fn(&mut Revision)>; 3] = [None, Some(removed), Some(waiting)];
    for edit in edits {
        let cluster = both();
        if let Some(edit) = edit {
            let mut state = cluster.agent.state();
            let mut revision = state.recovery.saved[&"shop".into()].revision.open().unwrap();
            edit(&mut revision);
            state.apps.insert("shop".into(), (SealedRevision::new(revision), 0));
        }
        for option in ["--volume data", "--host alpha"] {
            cluster.refuses(&format!("restore shop {option}"), "only restored as a whole");
        }
        assert_eq!(summary(&cluster.succeeds("restore shop").stdout), ["shop restored 5MB"]);
        assert_eq!(cluster.agent.state().restored_volumes, []);
    }
}

#[test]
fn copy_is_restored_beside_the_running_app_unless_its_name_is_taken() {
    let cluster = both();
    cluster.succeeds("up -d");
    assert_eq!(summary(&cluster.succeeds("restore shop --as old").stdout), ["old restored 5MB"]);
    cluster.refuses("restore shop --as old", "app `old` already exists");
    assert_eq!(n_restores(&cluster), 1);
    assert_eq!(cluster.agent.state().restored_volumes, []);
}

#[test]
fn options_that_do_not_apply_are_refused() {
    let cluster = running();
    for options in
        ["--all shop", "--all --as old", "--all --volume data", "--as old --host a", "-o x"]
    {
        cluster.exits(&format!("restore {options}"), 2);
    }
    cluster.refuses("restore -y --from lost", "does not apply to the running app");
}

#[test]
fn older_agent_reports_an_unknown_app_as_before() {
    let cluster = both();
    cluster.agent.state().recovery.is_old = true;
    cluster.refuses("restore shop", "no app `shop` in this cluster");
    for line in ["restore --all", "restore shop --as old"] {
        cluster.run(line).assert_exit(1, "the agent does not support this request");
    }
}
