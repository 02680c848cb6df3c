//! Exit code 0 means that the requested state was reached. It is never returned after a timeout, after an agent error,
//! or for an unknown app.

use std::process::Child;
use std::time::Duration;

use muster::api::{ApiError, RolloutView};
use muster::docker::fake::{Behaviour, FakeExit, FakeImage};
use muster::model::{Intent, Revision, SealedRevision, Stage};

use crate::consoles::Terminal;
use crate::harness::{Cluster, Ended, inside, wait_until};
use crate::people::{Host, well};

/// Commands that wait until the replicas of a running app have started.
const STARTING: [&str; 13] = [
    "up",
    "up --wait",
    "up --no-monitor",
    "apply ..",
    "apply .. --no-monitor",
    "start",
    "restart",
    "unpause",
    "scale db=4",
    "rollback 1",
    "rollout promote db",
    "restore -y",
    "volume promote -y shop_data",
];

/// Returns a cluster without apps. The file has a replica with a volume on each host.
fn cluster(image: &str) -> Cluster {
    let cluster = Cluster::new(&format!(
        "services:\n  db: {{image: {image}, restart: always, volumes: ['data:/data'], scale: 3}}\n\
         volumes: {{data: {{}}}}\n"
    ));
    cluster.sandbox.write("pass", "a b c\n");
    assert_eq!(cluster.run("backup set /mnt/nas --password-file pass").code, 0);
    cluster
}

/// Returns a cluster that has accepted the app.
fn deployed(image: &str) -> Cluster {
    let cluster = cluster(image);
    assert_eq!(cluster.run("up -d").code, 0);
    cluster
}

/// Returns the number of queries for the current revision of the app.
fn n_queries(cluster: &Cluster) -> usize {
    cluster.agent.state().apps.values().map(|(_, n_queries)| *n_queries).sum()
}

/// Starts a command, and returns once it is waiting for the app. The fake has started all replicas by then.
fn waiting(cluster: &Cluster, words: &str) -> Child {
    let child = cluster.sandbox.command(words).spawn().unwrap();
    wait_until(&format!("the queries of `{words}`"), || n_queries(cluster) > 5);
    child
}

/// Adds the option that limits the time of a command.
fn with_limit(words: &str) -> String {
    let is_lifecycle = ["start", "restart", "unpause"].contains(&words);
    format!("{words} --{} 300ms", if is_lifecycle { "wait-timeout" } else { "timeout" })
}

#[track_caller]
fn fails(words: &str, ended: &Ended, code: i32, reason: &str) {
    assert!(ended.code == code && ended.stderr.contains(reason), "`{words}`: {ended:?}");
}

#[test]
fn a_script_gets_the_verdict() {
    for words in ["up", "up -q", "up --no-monitor --wait", "apply .."] {
        let cluster = cluster("postgres");
        cluster.agent.state().watched = vec!["db".into()];
        let child = waiting(&cluster, words);
        let reason = Some("replica `db/1` keeps crashing".to_owned());
        let (stage, from) = (Stage::RolledBack, Some(1));
        let undone = RolloutView { stage, from, updated: 1, total: 3, failed: 1, reason };
        cluster.agent.state().rollouts.insert("db".into(), undone);
        fails(words, &cluster.sandbox.end_of(child), 1, "keeps crashing");
    }
}

#[test]
fn a_service_that_serves_and_then_crashes_fails_a_script() {
    inside("exit_codes::a_service_that_serves_and_then_crashes_fails_a_script", || {
        let host = Host::new();
        let exit = Some(FakeExit { after: Duration::from_secs(2), code: 9, oom_killed: false });
        let image = FakeImage::new(Behaviour { exit, ..Behaviour::default() });
        host.engine.with(|engine| engine.add_image("crashes", image));
        let file = "services: {web: {image: crashes, expose: [80], restart: 'no'}}\n";
        host.sandbox.write("compose.yaml", file);
        well(&host.run("init --name one"));
        fails("up", &host.run("up"), 1, "exited with code 9");
    });
}

#[test]
fn a_terminal_and_no_monitor_return_before_the_verdict() {
    let watched = || {
        let cluster = cluster("postgres");
        cluster.agent.state().watched = vec!["db".into()];
        cluster
    };
    for words in ["up --no-monitor", "apply .. --no-monitor"] {
        assert_eq!(watched().run(words).code, 0, "{words}");
    }
    let cluster = watched();
    let terminal = Terminal::run(&cluster, "MUSTER up >out");
    terminal.await_shown("still watching");
    terminal.ends(0);
}

#[test]
fn up_waits_for_an_app_that_the_agent_does_not_know_yet() {
    for words in ["up", "up --wait", "up --no-monitor", "up --abort-on-container-exit", "apply .."]
    {
        let cluster = cluster("broken");
        cluster.agent.state().lag = 3;
        fails(words, &cluster.run(words), 1, "exited with code 1");
    }
}

#[test]
fn up_times_out_if_the_agent_never_gets_the_app() {
    for words in ["up", "up --wait", "up --abort-on-container-exit", "create", "apply .."] {
        let cluster = cluster("postgres");
        cluster.agent.state().lag = usize::MAX;
        fails(words, &cluster.run(&with_limit(words)), 3, "is not ready after");
    }
}

#[test]
fn the_command_after_a_detached_up_finds_the_app() {
    let cluster = cluster("postgres");
    cluster.agent.state().lag = 3;
    assert_eq!(cluster.run("up -d").code, 0);
    assert_eq!(cluster.run("ps").code, 0);
}

#[test]
fn commands_succeed_only_once_the_replicas_run() {
    for words in STARTING {
        let cluster = deployed("postgres");
        let ended = cluster.run(words);
        assert_eq!(ended.code, 0, "`{words}`: {ended:?}");
        // The fourth response is the first with running replicas.
        assert!(n_queries(&cluster) >= 4, "`{words}`: {ended:?}");
    }
}

#[test]
fn a_replica_that_fails_is_exit_code_1() {
    for words in STARTING.into_iter().chain(["volume mv shop_data beta"]) {
        fails(words, &deployed("broken").run(words), 1, "exited with code 1");
    }
}

#[test]
fn a_timeout_is_exit_code_3() {
    for words in STARTING {
        fails(words, &deployed("stuck").run(&with_limit(words)), 3, "is not ready after");
    }
}

#[test]
fn detached_commands_do_not_wait_for_restored_data() {
    for words in ["restore -y -d", "volume promote -y -d shop_data"] {
        assert_eq!(deployed("stuck").run(words).code, 0, "{words}");
    }
}

#[test]
fn an_app_that_disappears_is_exit_code_1() {
    for words in STARTING.into_iter().chain(["wait db"]) {
        let cluster = deployed("stuck");
        let child = waiting(&cluster, words);
        cluster.agent.state().apps.clear();
        fails(words, &cluster.sandbox.end_of(child), 1, "app `shop`");
    }
}

#[test]
fn a_removed_app_has_no_exit_code_to_return() {
    let words = "up --exit-code-from db";
    let cluster = cluster("server");
    let child = waiting(&cluster, words);
    for (revision, _) in cluster.agent.state().apps.values_mut() {
        let (intent, deployments) = (Intent::Remove, Default::default());
        *revision =
            SealedRevision::new(Revision { intent, deployments, ..revision.open().unwrap() });
    }
    fails(words, &cluster.sandbox.end_of(child), 1, "app `shop` was removed in the meantime");
}

#[test]
fn an_agent_that_fails_while_a_command_waits_is_exit_code_3() {
    for words in STARTING.into_iter().chain(["wait db"]) {
        let cluster = deployed("stuck");
        let child = waiting(&cluster, words);
        cluster.agent.state().next_error = Some(ApiError::cluster("the agent is stopping"));
        fails(words, &cluster.sandbox.end_of(child), 3, "the agent is stopping");
    }
}

#[test]
fn commands_that_need_containers_fail_for_an_unknown_app() {
    let cluster = cluster("postgres");
    let others = ["pause", "wait db", "run db", "job run db", "rollout abort db"];
    let deploys = |words: &&str| words.starts_with("up") || words.starts_with("apply");
    for words in STARTING.into_iter().filter(|words| !deploys(words)).chain(others) {
        fails(words, &cluster.run(words), 1, "no app `shop`");
    }
}

#[test]
fn no_command_succeeds_without_an_agent() {
    let cluster = deployed("postgres");
    cluster.sandbox.write("secret", "new");
    cluster.stop();
    for words in [
        "start",
        "stop",
        "restart",
        "kill",
        "pause",
        "rm -fs",
        "down",
        "down -t 1",
        "scale db=1",
        "rollback",
        "rollout abort db",
        "run db",
        "wait db",
        "restore -y",
        "volume mv shop_data beta",
        "volume promote -y shop_data",
        "volume rm -y shop_old",
        "node drain beta",
        "node rm beta",
        "secret rotate key secret",
        "deploy sync shop",
        "join good-token",
        "leave",
        "upgrade",
    ] {
        fails(words, &cluster.run(words), 1, "no agent is running");
    }
}

#[test]
fn a_drain_with_volumes_fails_if_data_stays() {
    let cluster = deployed("pinned");
    assert_eq!(cluster.run("node drain beta").code, 0);
    let words = "node drain beta --with-volumes";
    fails(words, &cluster.run(words), 1, "error: `shop/db/1` stays on `beta`");
}

#[test]
fn wait_returns_the_exit_code_even_if_nobody_reads_its_output() {
    let cluster = deployed("exits-7");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let child = cluster.sandbox.command("wait db").stdout(writer).spawn().unwrap();
    assert_eq!(cluster.sandbox.end_of(child).code, 7);
}
