//! `muster watch` and `muster forward` against a fake agent, whose containers all have the same files.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use muster::api::{ApiError, CopyStep};
use muster::docker::fake::FakeNode;
use muster::model::ContainerAction;

use crate::fixtures::RunningCommand;
use crate::harness::{Cluster, check, wait_until};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {replicas: 2}
    develop:
      watch:
        - {path: src, action: sync, target: /app, ignore: [cache]}
        - {path: conf, action: sync+restart, target: /etc/conf}
        - {path: hook, action: sync+exec, target: /hook, exec: {command: both, user: www}}
  db:
    image: postgres:17
    develop:
      watch:
        - {path: schema, action: restart}
  plain:
    image: nginx:1.27
";

fn shop() -> Cluster {
    let cluster = Cluster::new(SHOP);
    cluster.sandbox.write("src/old", "old");
    cluster.sandbox.write("conf", "1");
    cluster.sandbox.write("hook/a", "1");
    cluster.sandbox.write("schema/a", "1");
    cluster.succeeds("up -q");
    cluster
}

/// Returns the content of a file in the containers.
fn container_file(cluster: &Cluster, path: &str) -> Option<String> {
    let files = cluster.agent.state().files.clone();
    let files = files.lock().unwrap();
    match &files.get(path)?.node {
        FakeNode::File(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        FakeNode::Folder => Some("folder".to_owned()),
        FakeNode::Link(target) => Some(format!("link to {target}")),
    }
}

#[track_caller]
fn await_file(cluster: &Cluster, path: &str, content: &str) {
    wait_until(&format!("{path} with {content}"), || {
        container_file(cluster, path).as_deref() == Some(content)
    });
}

/// Returns the commands that ran in containers, with their replicas.
fn executed(cluster: &Cluster) -> Vec<(u32, String)> {
    let state = cluster.agent.state();
    let all = state.executed.iter();
    all.map(|request| (request.index.unwrap_or_default(), request.hook.command.join(" "))).collect()
}

#[test]
fn saved_files_are_copied_into_every_replica() {
    let cluster = shop();
    let watch = RunningCommand::new(&cluster, "watch --no-up web");
    watch.await_message("watching 3 files for `web`");
    cluster.sandbox.write("src/new", "1");
    cluster.sandbox.write("src/deep/er/file", "2");
    cluster.sandbox.write("src/cache/x", "x");
    await_file(&cluster, "/app/new", "1");
    await_file(&cluster, "/app/deep/er/file", "2");
    // Replace the file, as many editors do.
    cluster.sandbox.write("src/.new.swp", "2");
    let folder = cluster.sandbox.project().join("src");
    fs::rename(folder.join(".new.swp"), folder.join("new")).unwrap();
    await_file(&cluster, "/app/new", "2");
    watch.await_message("synced to `web` in ");
    let state = cluster.agent.state();
    let written = |index| {
        let steps = state.copied.iter().filter(|request| request.index == Some(index));
        steps.filter(|request| matches!(request.step, CopyStep::Write { .. })).count()
    };
    assert!(written(1) >= 1 && written(2) >= 1);
    drop(state);
    assert_eq!(
        (container_file(&cluster, "/app/cache/x"), container_file(&cluster, "/app/old")),
        (None, None)
    );
    assert_eq!(container_file(&cluster, "/app/.new.swp"), None);
}

#[test]
fn deletions_are_synced_before_commands_run() {
    let cluster = shop();
    let watch = RunningCommand::new(&cluster, "watch --no-up");
    watch.await_message("watching 4 files for `db`, `web`");
    fs::remove_file(cluster.sandbox.project().join("src/old")).unwrap();
    wait_until("both replicas delete it", || {
        [1, 2].iter().all(|n| executed(&cluster).contains(&(*n, "rm -rf -- /app/old".to_owned())))
    });
    cluster.sandbox.write("hook/a", "2");
    await_file(&cluster, "/hook/a", "2");
    watch.await_message("web/1: out");
    watch.await_message("web/2: err");
    watch.await_message("error: `both` in `web/1` exited with code 3");
    let state = cluster.agent.state();
    let hook = state.executed.iter().find(|request| request.hook.command == ["both"]).unwrap();
    assert_eq!(hook.hook.user.as_deref(), Some("www"));
}

/// Returns the number of restarts that were requested for a service.
fn restarts(cluster: &Cluster, service: &str) -> usize {
    let state = cluster.agent.state();
    let requests = state.submitted.iter().filter_map(|request| {
        let deployment = request.revision.deployments.get(&service.into())?;
        deployment.request.as_ref().map(|request| &request.action)
    });
    requests.filter(|action| matches!(action, ContainerAction::Restart { .. })).count()
}

#[test]
fn watch_restarts_services() {
    let cluster = shop();
    let watch = RunningCommand::new(&cluster, "watch --no-up");
    watch.await_message("watching 4 files");
    cluster.sandbox.write("schema/a", "2");
    wait_until("a restart of `db`", || restarts(&cluster, "db") == 1);
    cluster.sandbox.write("conf", "2");
    wait_until("a restart of `web`", || restarts(&cluster, "web") == 1);
    assert_eq!(container_file(&cluster, "/etc/conf").as_deref(), Some("2"));
    watch.await_message("restarting web\n");
    watch.await_message("app `shop` is up after ");
}

#[test]
fn watch_rebuilds_the_image() {
    let file = "\
services:
  web:
    build: .
    develop:
      watch:
        - {path: code, action: rebuild}
";
    let cluster = Cluster::new(file);
    cluster.sandbox.write("Dockerfile", "FROM scratch\n");
    cluster.sandbox.write("code", "1");
    let builds = || cluster.agent.state().builds.len();
    let watch = RunningCommand::new(&cluster, "up --watch");
    watch.await_message("app `shop` is up");
    assert_eq!(builds(), 1);
    cluster.sandbox.write("code", "2");
    wait_until("another build", || builds() == 2);
    let image = || {
        let state = cluster.agent.state();
        state.history.last().unwrap().deployments[&"web".into()].container.image.clone()
    };
    let before = image();
    cluster.sandbox.write("code", "3");
    wait_until("another image", || image() != before);
}

#[test]
fn error_does_not_end_the_watch() {
    let cluster = shop();
    // A folder in the container has the name of the new file.
    let files = cluster.agent.state().files.clone();
    files.lock().unwrap().put("/app/bad", FakeNode::Folder, 0o755);
    let watch = RunningCommand::new(&cluster, "watch --no-up web");
    watch.await_message("watching 3 files");
    for name in ["a", "bad", "c"] {
        cluster.sandbox.write(&format!("src/{name}"), name);
    }
    await_file(&cluster, "/app/a", "a");
    await_file(&cluster, "/app/c", "c");
    watch.await_message("src/bad`: cannot overwrite directory /app/bad with non-directory");
    cluster.agent.state().next_error = Some(ApiError::cluster("busy"));
    cluster.sandbox.write("src/a", "again");
    await_file(&cluster, "/app/a", "again");
}

#[test]
fn initial_sync_copies_all_files() {
    let file = SHOP.replace("ignore: [cache]", "initial_sync: true");
    let cluster = Cluster::new(&file);
    cluster.sandbox.write("src/a/b", "1");
    cluster.succeeds("up -q");
    let _watch = RunningCommand::new(&cluster, "watch --no-up");
    await_file(&cluster, "/app/a/b", "1");
}

#[test]
fn invalid_watch_is_an_error() {
    let cluster = shop();
    let message = "\
error: no service has watch rules
  hint: add `develop.watch` to a service
";
    check(&cluster.run("watch plain"), 1, "", message);
    assert_eq!(cluster.run("watch nothing").code, 1);
    assert_eq!(cluster.run("up --watch --detach").code, 2);
    cluster.sandbox.write("compose.yaml", &SHOP.replace("exec: {command: both, user: www}", ""));
    let invalid = cluster.run("watch");
    assert!(invalid.stderr.contains("`sync+exec` has no command"), "{}", invalid.stderr);
}

#[test]
fn forward_connects_ports_to_a_service() {
    let cluster = shop();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    // Reads everything that the client sends, then sends it back.
    std::thread::spawn(move || {
        for tcp in server.incoming() {
            std::thread::spawn(move || {
                let (mut tcp, mut all) = (tcp.unwrap(), Vec::new());
                tcp.read_to_end(&mut all).unwrap();
                tcp.write_all(&all).unwrap();
            });
        }
    });
    let forward = RunningCommand::new(&cluster, &format!("forward db :{port}"));
    forward.await_message(&format!("to port {port} of `db`\n"));
    let output = forward.err.text();
    let address = output.split_whitespace().nth(1).unwrap().to_owned();
    let much = vec![7; 3 << 20];
    let round_trip = || {
        let mut tcp = TcpStream::connect(&address).unwrap();
        tcp.write_all(&much).unwrap();
        tcp.shutdown(Shutdown::Write).unwrap();
        let mut all = Vec::new();
        tcp.read_to_end(&mut all).unwrap();
        assert!(all == much, "{} bytes came back", all.len());
    };
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(round_trip);
        }
    });
    let state = cluster.agent.state();
    assert_eq!((state.forwarded.len(), state.forwarded[0].index), (1, None));
}

#[test]
fn forward_fails_if_a_port_cannot_be_opened() {
    let cluster = shop();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let message = format!(
        "error: port {port} on this machine is in use\n  \
         hint: use another one: `muster forward db :80`\n"
    );
    check(&cluster.run(&format!("forward db {port}:80")), 1, "", &message);
    let message = "error: app `shop` has no service `nothing`\n";
    check(&cluster.run("forward nothing :80"), 1, "", message);
    assert_eq!(cluster.run("forward db http").code, 2);
    let old = ApiError {
        kind: muster::api::ErrorKind::NotFound,
        message: "the agent does not support this request".to_owned(),
        hint: None,
    };
    cluster.agent.state().next_error = Some(old);
    let message = "error: the agent does not support this request\n";
    check(&cluster.run("forward db :80"), 1, "", message);
}
