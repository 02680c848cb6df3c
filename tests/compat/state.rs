//! Opens the files that each release wrote on a host and for its operators (`state/`, made by `state.sh`), and compares
//! API responses with those of the release. `restore.sh` covers what needs Docker.
//!
//! The keys and tokens in `state/` exist only for these tests.

use std::path::Path;
use std::process::Command;

use muster::model::StandbyCopy;
use serde_json::{Value, json};

use crate::facts::{released, text};
use crate::harness::{Sandbox, wait_until};
use crate::machine::{
    ADDRESS, Agent, data_dir, empty_machine, isolated, old_machine, stdout, unpack,
};

/// The first release with members, sessions, sites, Git sources, backups and standby copies.
const SECOND: &str = "1daf47a";
const THIRD: &str = "3e3677f";

/// Fields that depend on time, on the machine, on Docker or on other hosts, both of which are missing here.
const CHANGES: &[&str] = &[
    "agent_commit",
    "agent_version",
    "blocks",
    "capacity",
    "checked",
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
    "route",
    "scaling",
    "settled",
    "started",
    "version",
    "watched",
    "watched_ms",
];
/// Part of the routes whose responses never change.
const IMMUTABLE: &str = "/revision";
/// A certificate that the agent issues again when it starts.
const REISSUED: &str = "/v1/ingress sites[0] expires";
/// The commit of the agent. Other fields with this name are those of Git sources.
const AGENT_COMMIT: &str = "/v1/status commit";
/// The address of a webhook. The releases named one host, although the cluster has a floating address.
const WEBHOOK: (&str, [&str; 2]) =
    ("deploy webhook ls --json[0] endpoint", ["//10.77.32.11:", "//10.77.32.100:"]);
/// Lists that may grow with time.
const GROWS: [&str; 2] = ["decisions", "runs"];

#[test]
fn the_state_of_08e459d_opens_whole() {
    isolated("state::the_state_of_08e459d_opens_whole", || opens_whole("08e459d"));
}

#[test]
fn the_state_of_1daf47a_opens_whole() {
    isolated("state::the_state_of_1daf47a_opens_whole", || opens_whole("1daf47a"));
}

#[test]
fn the_state_of_3e3677f_opens_whole() {
    isolated("state::the_state_of_3e3677f_opens_whole", || opens_whole(THIRD));
}

fn opens_whole(release: &str) {
    let sandbox = old_machine(release);
    for (options, is_plaintext) in [("", false), ("--state-key none", true)] {
        let agent = Agent::start(&sandbox, 7400, options);
        all_is_said_again(release, &agent);
        assert_eq!(shows_a_secret(&data_dir(&sandbox)), is_plaintext, "`agent {options}`");
    }
    let agent = Agent::start(&sandbox, 7400, "");
    let metrics = agent.get("/metrics").unwrap();
    assert!(metrics.contains("\nmuster_state_problems 0\n"), "{metrics}");
    an_operator_has_the_contexts(release, &sandbox);
    a_host_joins_with_an_old_token(release, &agent);
}

/// Returns true if a file contains the secret of the app, or the key of the host, as plaintext.
fn shows_a_secret(folder: &Path) -> bool {
    let words = ["YSBzZWNyZXQgb2Ygbm9ib2R5Cg", "MFECAQEwBQYDK2VwBCIEI"].map(str::as_bytes);
    // The agent is running, so there is a socket, and temporary files and folders may disappear.
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).any(
        |path| {
            if path.is_dir() {
                return shows_a_secret(&path);
            }
            let bytes = std::fs::read(&path).unwrap_or_default();
            words.iter().any(|word| bytes.windows(word.len()).any(|found| found == *word))
        },
    )
}

fn all_is_said_again(release: &str, agent: &Agent<'_>) {
    let said = text(release, "state/said.tsv");
    assert!(said.lines().count() > 10, "`said.tsv` has only {} lines", said.lines().count());
    none_differs(&said, |path| {
        agent.ask(path).unwrap_or_else(|| panic!("{path} has no answer any more"))
    });
}

/// Compares a table, whose lines have a question, a tab and JSON, with the answers of this version.
fn none_differs(table: &str, answer: impl Fn(&str) -> Value) {
    let mut lost = Vec::new();
    for line in table.lines() {
        let (question, said) = line.split_once('\t').unwrap();
        let changes = if question.contains(IMMUTABLE) { &[] } else { CHANGES };
        compare(&parse(said), &answer(question), question, changes, &mut lost);
    }
    assert!(lost.is_empty(), "answers differ from those of the release:\n{}", lost.join("\n"));
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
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
        (said, now) if said == now || [REISSUED, AGENT_COMMIT].contains(&place) => {}
        (Value::String(said), now)
            if place == WEBHOOK.0 && *now == said.replace(WEBHOOK.1[0], WEBHOOK.1[1]) => {}
        // The commit of a Git source does not run without Docker.
        (said, now) if said == "synced" && now == "progressing" => {}
        (said, now) => lost.push(format!("{place}: {said}, now {now}")),
    }
}

fn an_operator_has_the_contexts(release: &str, sandbox: &Sandbox) {
    let shown = stdout(sandbox.command("context show lab --json"));
    assert_eq!(parse(&shown), parse(&text(release, "state/context.json")));
    assert_eq!(stdout(sandbox.command("--context lab nodes -q")), "h1\nh2\n");
}

fn a_host_joins_with_an_old_token(release: &str, agent: &Agent<'_>) {
    // As in 3e3677f, a restarted host accepts these tokens only if it can reach a peer or is the only member.
    if release == THIRD {
        stdout(agent.sandbox.command("node rm h2 --force --yes"));
    }
    let machine = empty_machine(release);
    let other = Agent::start(&machine, 7401, "");
    let token = text(release, "state/token");
    let joined = other.sandbox.run(&format!("join {} --name new", token.trim()));
    assert_eq!(joined.code, 0, "{joined:?}");
    wait_until("the new host in the list", || {
        agent.sandbox.run("nodes -q").stdout.lines().any(|name| name == "new")
    });
}

#[test]
fn members_sessions_and_links_of_1daf47a_keep_their_rights() {
    let name = "state::members_sessions_and_links_of_1daf47a_keep_their_rights";
    isolated(name, || people_keep_their_rights(SECOND));
}

#[test]
fn members_sessions_and_links_of_3e3677f_keep_their_rights() {
    let name = "state::members_sessions_and_links_of_3e3677f_keep_their_rights";
    isolated(name, || people_keep_their_rights(THIRD));
}

fn people_keep_their_rights(release: &str) {
    let sandbox = old_machine(release);
    let _agent = Agent::start(&sandbox, 7400, "");
    let printed = text(release, "state/printed.tsv");
    none_differs(&printed, |words| parse(&stdout(sandbox.command(words))));
    assert_eq!(stdout(sandbox.command("--context anna ls -q")), "notes\n");

    let curl = |path| curl(release, &sandbox, path);
    wait_until("the dashboard", || curl("/").output().unwrap().status.success());
    let apps_of = |session: &Value| {
        let mut request = curl("/v1/apps");
        request.args(["--oauth2-bearer", session["token"].as_str().unwrap()]);
        let apps = parse(&stdout(request));
        apps.as_array().unwrap().iter().map(|app| app["app"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(apps_of(&parse(&text(release, "state/session.json"))), ["notes"]);

    let mut sign_in = curl("/v1/session");
    let link = json!({"code": text(release, "state/link").trim()});
    sign_in.args(["--header", "content-type: application/json", "--data", &link.to_string()]);
    assert_eq!(apps_of(&parse(&stdout(sign_in))), ["docs", "notes", "shop"]);
}

/// Returns a request to the dashboard from a browser that trusts the old authority.
fn curl(release: &str, sandbox: &Sandbox, path: &str) -> Command {
    let machine = sandbox.command("");
    let mut command = Command::new("curl");
    command.env_clear().envs(machine.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.args(["-fsS", "--max-time", "60", "--cacert"]).arg(released(release, "state/ca.pem"));
    command.arg(format!("https://{ADDRESS}:7443{path}"));
    command
}

#[test]
fn a_cluster_backup_of_1daf47a_is_restored() {
    isolated("state::a_cluster_backup_of_1daf47a_is_restored", || backup_is_restored(SECOND));
}

#[test]
fn a_cluster_backup_of_3e3677f_is_restored() {
    isolated("state::a_cluster_backup_of_3e3677f_is_restored", || backup_is_restored(THIRD));
}

fn backup_is_restored(release: &str) {
    let sandbox = empty_machine(release);
    let agent = Agent::start(&sandbox, 7400, "");
    sandbox.write("passphrase", "a secret of nobody\n");
    let options = "--yes --passphrase-file passphrase --advertise 127.0.0.1:7400";
    let mut restore = sandbox.command(&format!("cluster restore {options}"));
    restore.arg(released(release, "state/cluster.age"));
    stdout(restore);
    let said = text(release, "state/said.tsv");
    let routes = ["/v1/apps/notes/revision\t", "/v1/stored\t", "/v1/projects\t", "/v1/alerts\t"];
    for route in routes {
        let line = said.lines().find(|line| line.starts_with(route)).unwrap();
        none_differs(line, |path| agent.ask(path).unwrap());
    }
}

#[test]
fn standby_copies_are_complete() {
    // 3e3677f recorded the size from before the last write.
    for (release, size) in [(SECOND, 8), (THIRD, 7)] {
        let folder = tempfile::tempdir().unwrap();
        unpack(&released(release, "state/standby.tar.gz"), folder.path());
        let (root, journal) = (folder.path().join("_data"), folder.path().join("muster-journal"));
        let note = muster_sync::apply(&root, &journal).unwrap().expect("the copy is complete");
        let copy: StandbyCopy = serde_json::from_str(&note).unwrap();
        assert_eq!(
            (copy.volumes, copy.size),
            (["notes_data".to_owned()].into(), size),
            "{release}"
        );
        let content = std::fs::read_to_string(root.join("notes_data/index.html")).unwrap();
        assert_eq!(content, "standby\n", "{release}");
    }
}
