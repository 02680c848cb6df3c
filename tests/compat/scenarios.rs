//! Runs commands against a fake agent and compares exit codes, JSON fields and API requests with those of each
//! release. This finds options that still exist but have another effect.
//!
//! Each folder in `scenarios` has a script (`commands`) and the files that it uses. In its own `scenarios` folder, each
//! release wrote `outcomes.tsv`, its API requests (`requests.jsonl`) and what came back (`responses.tsv`).

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::facts::{Facts, RELEASES, fields, missing, none_missing, path, recording, text, write};
use crate::harness::{Ended, Sandbox};
use crate::replay::{self, Recorder, replay};
use crate::script::{Kept, Step, first_release, read};

/// The script of a scenario.
const COMMANDS: &str = "commands";

/// The only scenario that needs no agent.
const ALONE: &str = "scenarios/files";

#[test]
fn commands_end_and_ask_as_they_did() {
    // The other test records requests and responses together.
    if recording().is_none() {
        run_all();
    }
}

fn run_all() {
    none_missing(&of_all(|scenario| {
        let (facts, steps) = play(scenario);
        if let Some(release) = recording() {
            let lines = steps.iter().map(|step| serde_json::to_string(step).unwrap());
            write(release, &format!("{scenario}/requests.jsonl"), lines);
        }
        missing(releases_of(scenario), &format!("{scenario}/outcomes.tsv"), &facts)
    }));
}

#[test]
fn an_older_command_line_is_understood() {
    if recording().is_some() {
        run_all();
    }
    none_missing(&of_all(|scenario| {
        let releases = releases_of(scenario).iter();
        let releases = releases.filter(|release| recording().is_none_or(|one| one == **release));
        releases.flat_map(|release| missing_responses(release, scenario)).collect()
    }));
}

/// Replays the requests of a release, and returns what the responses lack.
fn missing_responses(release: &str, scenario: &str) -> Vec<String> {
    let requests = text(release, &format!("{scenario}/requests.jsonl"));
    let steps: Vec<replay::Step> =
        requests.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(steps.is_empty(), scenario == ALONE, "only `{ALONE}` sends no requests");
    if steps.is_empty() {
        return Vec::new();
    }
    missing(&[release], &format!("{scenario}/responses.tsv"), &replay(&steps))
}

fn script_of(scenario: &str) -> String {
    std::fs::read_to_string(path(scenario).join(COMMANDS)).unwrap()
}

/// Returns the releases that have the commands of a scenario.
fn releases_of(scenario: &str) -> &'static [&'static str] {
    let script = script_of(scenario);
    let first = first_release(&script).unwrap_or(RELEASES[0]);
    &RELEASES[RELEASES.iter().position(|release| *release == first).unwrap()..]
}

/// Runs `check` for all scenarios in parallel and returns all that is missing.
fn of_all(check: impl Fn(&str) -> Vec<String> + Sync) -> Vec<String> {
    let folders = std::fs::read_dir(path("scenarios")).unwrap().map(|entry| entry.unwrap());
    let names = folders.map(|entry| format!("scenarios/{}", entry.file_name().to_str().unwrap()));
    let mut names: Vec<String> = names.collect();
    names.retain(|name| recording().is_none_or(|release| releases_of(name).contains(&release)));
    names.sort();
    assert!(!names.is_empty(), "there are no scenarios");
    let check = &check;
    std::thread::scope(|scope| {
        let running: Vec<_> = names.iter().map(|name| scope.spawn(move || check(name))).collect();
        running.into_iter().flat_map(|one| one.join().unwrap()).collect()
    })
}

/// Runs the commands of a scenario.
fn play(scenario: &str) -> (Facts, Vec<replay::Step>) {
    let sandbox = Sandbox::new();
    copy(&path(scenario), "", &sandbox);
    let agent = Recorder::on(&sandbox.socket());
    let script = script_of(scenario);
    let mut facts = Facts::new();
    // A command may occur twice and end differently.
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    for step in read(&script) {
        match step {
            Step::Agent(words) => agent.tell(words),
            Step::Command { words, kept } => {
                let ended = sandbox.run(words);
                let time = times.entry(words).or_default();
                *time += 1;
                let name = if *time == 1 { words.to_owned() } else { format!("{words} ({time})") };
                let outcome = outcome(&ended, kept).into_iter();
                facts.extend(outcome.map(|fact| format!("muster {name}\t{fact}")));
            }
        }
    }
    let steps = agent.steps();
    let folder = sandbox.project().parent().unwrap().to_str().unwrap().to_owned();
    let query = folder.replace('/', "%2F");
    for step in &steps {
        if let replay::Step::Request(recorded) = step {
            let sent = recorded.facts().into_iter();
            facts.extend(sent.map(|fact| fact.replace(&folder, "[DIR]").replace(&query, "[DIR]")));
        }
    }
    (facts, steps)
}

fn outcome(ended: &Ended, kept: Kept) -> Vec<String> {
    let values = serde_json::Deserializer::from_str(&ended.stdout).into_iter::<Value>();
    let values: Vec<Value> = values.collect::<Result<_, _>>().unwrap_or_default();
    let fields = values.iter().flat_map(fields);
    let exit = format!("exits with {}", ended.code);
    match kept {
        Kept::Form => [exit].into_iter().chain(fields).collect(),
        Kept::Lines => {
            let lines = ended.stdout.lines().map(|line| format!("prints `{line}`"));
            [exit].into_iter().chain(lines).collect()
        }
        Kept::Names => {
            let name = |field: String| field.split(' ').next().map(str::to_owned);
            fields.filter_map(name).collect()
        }
    }
}

/// Copies the files of a scenario into the folder where its commands run.
fn copy(from: &Path, below: &str, sandbox: &Sandbox) {
    for entry in std::fs::read_dir(from).unwrap().map(|entry| entry.unwrap()) {
        let name = format!("{below}{}", entry.file_name().to_str().unwrap());
        if entry.path().is_dir() {
            copy(&entry.path(), &format!("{name}/"), sandbox);
        } else if name != COMMANDS {
            sandbox.write(&name, &std::fs::read_to_string(entry.path()).unwrap());
        }
    }
}
