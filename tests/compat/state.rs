//! Opens the data directory of a host and the contexts of an operator that the released version wrote
//! (`state/`, made by `state.sh`), and compares API responses with those of the released version.
//!
//! The keys and tokens in `state/` exist only for this test.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::facts::path;
use crate::harness::{Sandbox, inside, wait_until};

/// Responses of the released version. A line has a path, a tab and JSON.
const SAID: &str = "state/said.tsv";
/// Address of the host in `state/`, which its tokens contain.
const ADDRESS: &str = "10.77.32.11/32";
/// Fields that depend on time, on the machine, on Docker or on other hosts, both of which are missing here.
const CHANGES: &[&str] = &[
    "agent_version",
    "blocks",
    "capacity",
    "completed",
    "decides",
    "disk_full",
    "engine_version",
    "failed",
    "home",
    "hosts_alive",
    "inventory",
    "lacking",
    "liveness",
    "next",
    "platform",
    "ready",
    "replicas",
    "reserved",
    "rollout",
    "scaling",
    "settled",
    "started",
    "version",
    "watched",
    "watched_ms",
];
/// Routes whose responses never change.
const IMMUTABLE: &str = "/v1/apps/shop/revision";
/// Lists that may grow with time.
const GROWS: [&str; 2] = ["decisions", "runs"];

/// An agent of this version.
struct Agent<'s> {
    sandbox: &'s Sandbox,
    process: Child,
}

impl<'s> Agent<'s> {
    fn start(sandbox: &'s Sandbox, port: u16, options: &str) -> Self {
        let mut command = sandbox.command(&format!("agent --listen 0.0.0.0:{port} {options}"));
        // Shown if the test fails.
        let process = command.stdout(Stdio::null()).stderr(Stdio::inherit()).spawn().unwrap();
        let agent = Self { sandbox, process };
        wait_until("the agent answers", || agent.ask("/v1/status").is_some());
        agent
    }

    /// Sends a GET request. Returns `None` unless the response is JSON without an error.
    fn ask(&self, path: &str) -> Option<Value> {
        let mut stream = UnixStream::connect(self.sandbox.socket()).ok()?;
        let head = format!("GET {path} HTTP/1.1\r\nhost: muster\r\nconnection: close\r\n\r\n");
        stream.write_all(head.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        head.starts_with("HTTP/1.1 200 ").then(|| serde_json::from_str(body).ok())?
    }
}

impl Drop for Agent<'_> {
    fn drop(&mut self) {
        // It may have ended already; then the test has failed before.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A machine without Docker.
fn machine() -> Sandbox {
    let mut sandbox = Sandbox::new();
    sandbox.set("MUSTER_DOCKER", "unix:///nowhere/docker.sock");
    sandbox.set("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    sandbox
}

/// Copies a folder. Only the owner can read the copy, as agents require for keys.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    std::fs::set_permissions(to, PermissionsExt::from_mode(0o700)).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(|entry| entry.unwrap()) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::write(&to, std::fs::read(entry.path()).unwrap()).unwrap();
            std::fs::set_permissions(&to, PermissionsExt::from_mode(0o600)).unwrap();
        }
    }
}

#[test]
fn the_state_of_the_released_version_opens_whole() {
    inside("state::the_state_of_the_released_version_opens_whole", || {
        let added = Command::new("ip").args(["address", "add", ADDRESS, "dev", "lo"]).status();
        assert!(added.unwrap().success());
        let sandbox = machine();
        let home = sandbox.project().parent().unwrap().to_owned();
        copy(&path("state/h1"), &home.join("data"));
        copy(&path("state/contexts"), &home.join(".config/muster/contexts"));
        let data = home.join("data");
        for (options, is_plaintext) in [("", false), ("--state-key none", true)] {
            let agent = Agent::start(&sandbox, 7400, options);
            all_is_said_again(&agent);
            assert_eq!(shows_a_secret(&data), is_plaintext, "`agent {options}`");
        }
        let agent = Agent::start(&sandbox, 7400, "");
        an_operator_has_the_contexts(&sandbox);
        a_host_joins_with_an_old_token(&agent);
    });
}

/// Returns true if a file contains the secret of the app, or the key of the host, as plaintext.
fn shows_a_secret(folder: &Path) -> bool {
    let words = ["YSBzZWNyZXQgb2Ygbm9ib2R5Cg", "MFECAQEwBQYDK2VwBCIEI"].map(str::as_bytes);
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return shows_a_secret(&path);
        }
        let bytes = std::fs::read(&path).unwrap();
        words.iter().any(|word| bytes.windows(word.len()).any(|found| found == *word))
    })
}

fn all_is_said_again(agent: &Agent<'_>) {
    let said = std::fs::read_to_string(path(SAID)).unwrap();
    assert!(said.lines().count() > 10, "`{SAID}` has only {} lines", said.lines().count());
    for line in said.lines() {
        let (path, json) = line.split_once('\t').unwrap();
        let said: Value = serde_json::from_str(json).unwrap();
        let now = agent.ask(path).unwrap_or_else(|| panic!("{path} has no answer any more"));
        let changes = if path.starts_with(IMMUTABLE) { &[] } else { CHANGES };
        let mut lost = Vec::new();
        compare(&said, &now, path, changes, &mut lost);
        assert!(
            lost.is_empty(),
            "responses differ from those of the released version:\n{}",
            lost.join("\n")
        );
    }
}

/// Adds all differences from `said` to `lost`, except for the fields in `changes`.
fn compare(said: &Value, now: &Value, place: &str, changes: &[&str], lost: &mut Vec<String>) {
    match (said, now) {
        (Value::Object(said), Value::Object(now)) => {
            for (key, said) in said.iter().filter(|(key, _)| !changes.contains(&key.as_str())) {
                let now = now.get(key).unwrap_or(&Value::Null);
                compare(said, now, &format!("{place} {key}"), changes, lost);
            }
        }
        (Value::Array(said), Value::Array(now)) => {
            let grows = GROWS.iter().any(|name| place.ends_with(name));
            if now.len() < said.len() || (now.len() > said.len() && !grows) {
                lost.push(format!("{place}: {} entries, now {}", said.len(), now.len()));
            }
            for (index, (said, now)) in said.iter().zip(now).enumerate() {
                compare(said, now, &format!("{place}[{index}]"), changes, lost);
            }
        }
        (said, now) if said == now => {}
        (said, now) => lost.push(format!("{place}: {said}, now {now}")),
    }
}

fn an_operator_has_the_contexts(sandbox: &Sandbox) {
    let all = sandbox.run("context ls -q");
    assert_eq!((all.code, all.stdout.as_str()), (0, "lab\n"), "{all:?}");
    let shown = sandbox.command("context show lab --json").output().unwrap();
    let shown = String::from_utf8(shown.stdout).unwrap();
    let said = std::fs::read_to_string(path("state/context.json")).unwrap();
    let [said, now] = [&said, &shown].map(|text| {
        serde_json::from_str::<Value>(text).unwrap_or_else(|error| panic!("{error}: {text}"))
    });
    assert_eq!(said, now);
}

fn a_host_joins_with_an_old_token(agent: &Agent<'_>) {
    let machine = machine();
    let other = Agent::start(&machine, 7401, "");
    let token = std::fs::read_to_string(path("state/token")).unwrap();
    let joined = other.sandbox.run(&format!("join {} --name new", token.trim()));
    assert_eq!(joined.code, 0, "{joined:?}");
    wait_until("the new host in the list", || {
        agent.sandbox.run("nodes -q").stdout.lines().any(|name| name == "new")
    });
}
