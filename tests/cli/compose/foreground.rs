//! `muster up` in the foreground, as `docker compose up`.

use std::io::{BufRead, BufReader};
use std::process::Child;

use muster::model::{Held, RestartPolicy, Revision};

use crate::fixtures::log_line;
use crate::harness::{Cluster, check};

const TESTS: &str = "\
services:
  tests:
    image: exits-3
    depends_on: [db]
  db:
    image: server:1
    restart: always
";

fn write(cluster: &Cluster, service: &str, text: &str) {
    cluster.agent.state().logs.push(log_line(service, 1, "alpha", text));
}

fn hold_states(cluster: &Cluster) -> Vec<Option<Held>> {
    cluster.hold_states().into_iter().map(|(_, state)| state).collect()
}

#[test]
fn pipeline_gets_the_exit_code_of_its_tests() {
    let cluster = Cluster::new(TESTS);
    write(&cluster, "tests", "1 test failed");
    write(&cluster, "db", "ready");
    let ended = cluster.exits("up --abort-on-container-exit --exit-code-from tests", 3);
    assert_eq!(ended.stdout, "tests-1 | 1 test failed\ndb-1    | ready\n");
    let expected = "tests-1 exited with code 3\nstopping the services; press Ctrl-C to kill them\n";
    assert!(ended.stderr.contains(expected), "{}", ended.stderr);
    assert_eq!(hold_states(&cluster), [Some(Held::Stopped); 2]);
    let first: Revision = cluster.agent.state().submitted[0].revision.open().unwrap();
    let policies = first.deployments.values().map(|deployment| deployment.restart);
    assert!(policies.into_iter().all(|policy| policy == RestartPolicy::Never), "{first:?}");
}

#[test]
fn up_exits_when_all_containers_have_exited() {
    let cluster = Cluster::new("services: {one: {image: a}, two: {image: exits-2}}");
    let output = cluster.run("up --no-log-prefix");
    output.assert_exit(0, "one-1 exited with code 0\n");
    assert!(output.stderr.contains("two-1 exited with code 2\n"), "{}", output.stderr);
    assert_eq!(hold_states(&cluster), [None; 2]);
    cluster.exits("up --abort-on-container-failure --force-recreate", 2);
}

/// Waits for a line on standard error.
fn wait_for(child: &mut Child, needle: &str) -> String {
    let mut errors = BufReader::new(child.stderr.take().unwrap());
    let mut output = String::new();
    while !output.contains(needle) {
        assert!(errors.read_line(&mut output).unwrap() > 0, "`{needle}` is not in: {output}");
    }
    std::thread::spawn(move || std::io::copy(&mut errors, &mut std::io::sink()));
    output
}

#[test]
fn interrupt_stops_the_services() {
    for signal in [rustix::process::Signal::INT, rustix::process::Signal::TERM] {
        let cluster = Cluster::new(TESTS);
        write(&cluster, "db", "ready");
        let mut child = cluster.sandbox.command("up --attach db -t 7 db").spawn().unwrap();
        wait_for(&mut child, "press Ctrl-C to stop it");
        rustix::process::kill_process(rustix::process::Pid::from_child(&child), signal).unwrap();
        let output = cluster.sandbox.end_of(child);
        assert_eq!((output.code, output.stdout.as_str()), (130, "db-1 | ready\n"));
        let held = cluster.last_revision().deployments[&"db".into()].held;
        assert_eq!(held.map(|hold| (hold.state, hold.timeout)), Some((Held::Stopped, Some(7))));
    }
}

#[test]
fn only_the_chosen_output_is_printed() {
    let file = "\
services:
  web: {image: web, depends_on: [db]}
  db: {image: db}
  noise: {image: noise, attach: false}
";
    for (message, expected) in [
        ("up --timestamps", "db web"),
        ("up --attach web --attach noise", "noise web"),
        ("up --no-attach db", "web"),
        ("up --menu web", "web"),
        ("up --attach-dependencies web", "db web"),
        ("up --menu=false", ""),
        ("up -d --no-log-prefix", ""),
        ("up --no-attach db --no-attach web", ""),
    ] {
        let cluster = Cluster::new(file);
        cluster.succeeds(message);
        let state = cluster.agent.state();
        let requested = state.logs_asked.first().map(|query| query.services.clone());
        let requested: Vec<String> =
            requested.unwrap_or_default().iter().map(ToString::to_string).collect();
        assert_eq!(requested.join(" "), expected, "{message}");
    }
}

#[test]
fn unknown_service_changes_nothing() {
    let cluster = Cluster::new(TESTS);
    for message in ["up --exit-code-from test", "up --attach test"] {
        cluster.run(message).assert_exit(1, "`test`");
    }
    for message in ["up -d --exit-code-from tests", "up --wait --attach db"] {
        assert_eq!(cluster.run(message).code, 2, "{message}");
    }
    assert!(cluster.agent.state().submitted.is_empty());
    check(&cluster.run("ls -q"), 0, "", "");
}
