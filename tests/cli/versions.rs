//! Versions and commits in `muster version`, `muster host ls` and `muster doctor`.

use std::process::Command;

use muster::version::Version;
use serde_json::json;

use crate::harness::{Cluster, Sandbox, check};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const DOCTOR: &str = "doctor --json --docker unix:///nowhere/docker.sock";

/// Returns the commit of the binary. It has none if the source is not in Git.
fn commit() -> Option<String> {
    let json = Sandbox::new().run("version --json").stdout;
    serde_json::from_str::<serde_json::Value>(&json).unwrap()["commit"].as_str().map(str::to_owned)
}

/// Returns the version of the binary as it prints it.
fn cli_version() -> String {
    commit().map_or(VERSION.to_owned(), |commit| format!("{VERSION} ({commit})"))
}

/// Returns a cluster whose hosts have these versions and commits.
fn cluster(builds: [(&str, Option<&str>); 3]) -> Cluster {
    let cluster = Cluster::new("services: {}\n");
    for (host, (version, commit)) in muster::api::fake::HOSTS.into_iter().zip(builds) {
        let build = Version { version: version.to_owned(), commit: commit.map(str::to_owned) };
        cluster.agent.state().builds_of_hosts.insert(host.to_owned(), build);
    }
    cluster
}

fn mixed() -> Cluster {
    cluster([("7.0.0", Some("aaaa1111")), ("7.0.0", Some("bbbb2222")), ("0.1.0", None)])
}

/// Returns what `doctor` finds with a check, as `verdict: text`.
fn doctor_findings(cluster: &Cluster, check: &str) -> Vec<String> {
    let all: Vec<serde_json::Value> = serde_json::from_str(&cluster.run(DOCTOR).stdout).unwrap();
    let text = |value: &serde_json::Value, key: &str| value[key].as_str().unwrap().to_owned();
    let all = all.iter().filter(|value| value["check"] == check && value["host"] != "alpha");
    all.map(|value| format!("{}: {}", text(value, "verdict"), text(value, "found"))).collect()
}

#[test]
fn binary_has_a_commit_if_its_source_is_in_git() {
    let exists = |commit: &str| {
        let mut git = Command::new("git");
        git.args(["-C", env!("CARGO_MANIFEST_DIR"), "cat-file", "commit", commit]);
        git.output().is_ok_and(|output| output.status.success())
    };
    let commit = commit();
    let is_known = commit.as_ref().map(|commit| exists(commit.trim_end_matches("-dirty")));
    assert_eq!(is_known, exists("HEAD").then_some(true), "{commit:?}");
}

#[test]
fn version_needs_no_agent() {
    let sandbox = Sandbox::new();
    check(&sandbox.run("version"), 0, &format!("muster {}\n", cli_version()), "");
    check(&sandbox.run("--version"), 0, &format!("muster {VERSION}\n"), "");
    let json = sandbox.run("version --json").json();
    assert_eq!(json, json!({"version": VERSION, "commit": commit(), "agents": []}));
}

#[test]
fn version_succeeds_if_the_agent_hangs() {
    let sandbox = Sandbox::new();
    let _socket = std::os::unix::net::UnixListener::bind(sandbox.socket()).unwrap();
    let warning = "warning: cannot list the agents: no response within 3 s\n";
    check(&sandbox.run("version"), 0, &format!("muster {}\n", cli_version()), warning);
}

#[test]
fn version_lists_each_agent() {
    let cluster = mixed();
    let agents = "agent on alpha: 7.0.0 (aaaa1111)\nagent on beta: 7.0.0 (bbbb2222)\n\
                  agent on gamma: 0.1.0\n";
    check(&cluster.run("version"), 0, &format!("muster {}\n{agents}", cli_version()), "");
    check(&cluster.run("version --short"), 0, &format!("{VERSION}\n"), "");
    let agents = &cluster.json("version --json")["agents"];
    assert_eq!(agents[1], json!({"host": "beta", "version": "7.0.0", "commit": "bbbb2222"}));
    assert_eq!(agents[2], json!({"host": "gamma", "version": "0.1.0", "commit": null}));

    cluster.agent.state().in_cluster = false;
    let expected = format!("muster {}\nagent on alpha: {VERSION}\n", cli_version());
    check(&cluster.run("version"), 0, &expected, "");
}

#[test]
fn host_ls_shows_commits_and_cli_version_mismatch() {
    let cluster = mixed();
    let output = cluster.run("host ls");
    let last = output.stdout.lines().map(|line| line.rsplit("   ").next().unwrap().trim());
    assert_eq!(Vec::from_iter(last), ["MUSTER", "7.0.0 (aaaa1111)", "7.0.0 (bbbb2222)", "0.1.0"]);
    assert_eq!(output.stderr, format!("this command line is muster {}\n", cli_version()));
    let json = cluster.json("host ls --json");
    assert_eq!(
        (&json[0]["agent_version"], &json[0]["agent_commit"]),
        (&json!("7.0.0"), &json!("aaaa1111"))
    );
}

#[test]
fn doctor_detects_mixed_versions() {
    let (a, b, old) = (("7.0.0", Some("a")), ("7.0.0", Some("b")), ("0.1.0", None));
    let differ = "warning: the muster versions differ:";
    for (builds, expected) in [
        ([a, a, a], "ok: all hosts run muster 7.0.0 (a)".to_owned()),
        ([a, a, b], format!("{differ} 7.0.0 (a) on alpha, beta; 7.0.0 (b) on gamma")),
        ([a, old, a], format!("{differ} 0.1.0 on beta; 7.0.0 (a) on alpha, gamma")),
    ] {
        assert_eq!(doctor_findings(&cluster(builds), "versions"), [expected]);
    }
}

#[test]
fn doctor_compares_cli_and_agent_versions() {
    let (commit, old) = (commit(), ("0.1.0", None));
    let is = format!("this command line is muster {}", cli_version());
    let upgrading = cluster([old, (VERSION, commit.as_deref()), old]);
    assert_eq!(doctor_findings(&upgrading, "client"), [format!("ok: {is}")]);
    let expected = format!("warning: {is}, but the agents run 0.1.0");
    assert_eq!(doctor_findings(&cluster([old; 3]), "client"), [expected]);
}

#[test]
fn doctor_tolerates_old_agents_not_recognizing_their_socket() {
    let cluster = mixed();
    let finding = |host: &str, verdict: &str, found: &str| {
        let json = json!({"host": host, "check": "port", "verdict": verdict, "found": found});
        serde_json::from_value(json).unwrap()
    };
    cluster.agent.state().findings = vec![
        finding("beta", "ok", "the agent is listening on 7400/udp"),
        finding("gamma", "warning", "the agent is not listening on 7400/udp"),
    ];
    assert_eq!(doctor_findings(&cluster, "port"), ["ok: the agent is listening on 7400/udp"]);
}
