//! Exit code 0 means that the requested state was reached. It is never returned after a timeout, after an agent error,
//! or for an unknown app.

use std::process::Child;
use std::time::Duration;

use muster::api::{ApiError, RolloutView};
use muster::docker::fake::{Behaviour, FakeExit, FakeImage};
use muster::model::{Intent, Revision, SealedRevision, Stage};

use crate::access::operators::Host;
use crate::exec::interactive::Terminal;
use crate::harness::{Cluster, Ended, isolated, wait_until};

/// Commands that wait until the replicas of a running app have started.
const START_COMMANDS: [&str; 13] = [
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
    cluster.succeeds("backup set /mnt/nas --password-file pass");
    cluster
}

/// Returns a cluster that has accepted the app.
fn deployed(image: &str) -> Cluster {
    let cluster = cluster(image);
    cluster.succeeds("up -d");
    cluster
}

/// Returns the number of queries for the current revision of the app.
fn n_queries(cluster: &Cluster) -> usize {
    cluster.agent.state().apps.values().map(|(_, n_queries)| *n_queries).sum()
}

/// Starts a command, and returns once it is waiting for the app. The fake has started all replicas by then.
fn spawn_waiting(cluster: &Cluster, args: &str) -> Child {
    let child = cluster.sandbox.command(args).spawn().unwrap();
    wait_until(&format!("the queries of `{args}`"), || n_queries(cluster) > 5);
    child
}

/// Adds the option that limits the time of a command.
fn with_timeout(args: &str) -> String {
    let is_lifecycle = ["start", "restart", "unpause"].contains(&args);
    format!("{args} --{} 300ms", if is_lifecycle { "wait-timeout" } else { "timeout" })
}

#[track_caller]
fn fails(args: &str, output: &Ended, code: i32, reason: &str) {
    assert!(output.code == code && output.stderr.contains(reason), "`{args}`: {output:?}");
}

#[test]
fn script_gets_the_verdict() {
    for message in ["up", "up -q", "up --no-monitor --wait", "apply .."] {
        let cluster = cluster("postgres");
        cluster.agent.state().watched = vec!["db".into()];
        let child = spawn_waiting(&cluster, message);
        let reason = Some("replica `db/1` keeps crashing".to_owned());
        let (stage, from) = (Stage::RolledBack, Some(1));
        let undone = RolloutView {
            stage,
            from,
            updated: 1,
            total: 3,
            failed: 1,
            reason,
            failed_container: None,
        };
        cluster.agent.state().rollouts.insert("db".into(), undone);
        fails(message, &cluster.sandbox.end_of(child), 1, "keeps crashing");
    }
}

#[test]
fn service_that_serves_and_then_crashes_fails_a_script() {
    isolated(|| {
        let host = Host::new();
        let exit = Some(FakeExit { after: Duration::from_secs(2), code: 9, oom_killed: false });
        let image = FakeImage::new(Behaviour { exit, ..Behaviour::default() });
        host.engine.with(|engine| engine.add_image("crashes", image));
        let file = "services: {web: {image: crashes, expose: [80], restart: 'no'}}\n";
        host.sandbox.write("compose.yaml", file);
        host.succeeds("cluster init --name one");
        fails("up", &host.run("up"), 1, "exited with code 9");
    });
}

#[test]
fn terminal_and_no_monitor_return_before_the_verdict() {
    let watched = || {
        let cluster = cluster("postgres");
        cluster.agent.state().watched = vec!["db".into()];
        cluster
    };
    for message in ["up --no-monitor", "apply .. --no-monitor"] {
        assert_eq!(watched().run(message).code, 0, "{message}");
    }
    let cluster = watched();
    let terminal = Terminal::run(&cluster, "MUSTER up >out");
    terminal.await_screen("still watching");
    terminal.expect_exit(0);
}

#[test]
fn up_waits_for_an_app_that_the_agent_does_not_know_yet() {
    for message in
        ["up", "up --wait", "up --no-monitor", "up --abort-on-container-exit", "apply .."]
    {
        let cluster = cluster("broken");
        cluster.agent.state().lag = 3;
        fails(message, &cluster.run(message), 1, "exited with code 1");
    }
}

#[test]
fn up_times_out_if_the_agent_never_gets_the_app() {
    for message in ["up", "up --wait", "up --abort-on-container-exit", "create", "apply .."] {
        let cluster = cluster("postgres");
        cluster.agent.state().lag = usize::MAX;
        fails(message, &cluster.run(&with_timeout(message)), 3, "is not ready after");
    }
}

#[test]
fn command_after_a_detached_up_finds_the_app() {
    let cluster = cluster("postgres");
    cluster.agent.state().lag = 3;
    cluster.succeeds("up -d");
    cluster.succeeds("ps");
}

#[test]
fn commands_succeed_only_once_the_replicas_run() {
    for message in START_COMMANDS {
        let cluster = deployed("postgres");
        let output = cluster.run(message);
        assert_eq!(output.code, 0, "`{message}`: {output:?}");
        // The fourth response is the first with running replicas.
        assert!(n_queries(&cluster) >= 4, "`{message}`: {output:?}");
    }
}

#[test]
fn failed_replica_exits_with_1() {
    for message in START_COMMANDS.into_iter().chain(["volume mv shop_data beta"]) {
        fails(message, &deployed("broken").run(message), 1, "exited with code 1");
    }
}

#[test]
fn timeout_exits_with_3() {
    for message in START_COMMANDS {
        fails(message, &deployed("stuck").run(&with_timeout(message)), 3, "is not ready after");
    }
}

#[test]
fn detached_commands_do_not_wait_for_restored_data() {
    for message in ["restore -y -d", "volume promote -y -d shop_data"] {
        assert_eq!(deployed("stuck").run(message).code, 0, "{message}");
    }
}

#[test]
fn vanished_app_exits_with_1() {
    for message in START_COMMANDS.into_iter().chain(["wait db"]) {
        let cluster = deployed("stuck");
        let child = spawn_waiting(&cluster, message);
        cluster.agent.state().apps.clear();
        fails(message, &cluster.sandbox.end_of(child), 1, "app `shop`");
    }
}

#[test]
fn removed_app_has_no_exit_code_to_return() {
    let message = "up --exit-code-from db";
    let cluster = cluster("server");
    let child = spawn_waiting(&cluster, message);
    for (revision, _) in cluster.agent.state().apps.values_mut() {
        let (intent, deployments) = (Intent::Remove, Default::default());
        *revision =
            SealedRevision::new(Revision { intent, deployments, ..revision.open().unwrap() });
    }
    fails(message, &cluster.sandbox.end_of(child), 1, "app `shop` was removed in the meantime");
}

#[test]
fn agent_failure_while_waiting_exits_with_3() {
    for message in START_COMMANDS.into_iter().chain(["wait db"]) {
        let cluster = deployed("stuck");
        let child = spawn_waiting(&cluster, message);
        cluster.agent.state().next_error = Some(ApiError::cluster("the agent is stopping"));
        fails(message, &cluster.sandbox.end_of(child), 3, "the agent is stopping");
    }
}

#[test]
fn commands_that_need_containers_fail_for_an_unknown_app() {
    let cluster = cluster("postgres");
    let others = ["pause", "wait db", "job run db", "rollout abort db"];
    let deploys = |message: &&str| message.starts_with("up") || message.starts_with("apply");
    for message in START_COMMANDS.into_iter().filter(|message| !deploys(message)).chain(others) {
        fails(message, &cluster.run(message), 1, "no app `shop`");
    }
}

#[test]
fn no_command_succeeds_without_an_agent() {
    let cluster = deployed("postgres");
    cluster.sandbox.write("secret", "new");
    cluster.stop();
    for message in [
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
        "host drain beta",
        "host forget --yes beta",
        "secret rotate key secret",
        "git sync shop",
        "cluster join good-token",
        "cluster leave",
        "cluster upgrade",
    ] {
        fails(message, &cluster.run(message), 1, "no agent is running");
    }
}

#[test]
fn drain_with_volumes_fails_if_data_stays() {
    let cluster = deployed("pinned");
    cluster.succeeds("host drain beta");
    let message = "host drain beta --with-volumes";
    fails(message, &cluster.run(message), 1, "error: `shop/db/1` stays on `beta`");
}

#[test]
fn wait_returns_the_exit_code_even_if_nobody_reads_its_output() {
    let cluster = deployed("exits-7");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let child = cluster.sandbox.command("wait db").stdout(writer).spawn().unwrap();
    assert_eq!(cluster.sandbox.end_of(child).code, 7);
}
