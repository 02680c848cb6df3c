//! Parses the `commands` files of the scenarios and sets up the fake agent as they say.

use muster::api::fake::FakeBackend;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// One line of a `commands` file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step<'text> {
    /// `agent: logs {…}` changes the state of the fake agent.
    Agent(&'text str),
    /// A command.
    Command {
        /// Without `muster`.
        words: &'text str,
        /// The part of its output that is compared.
        kept: Kept,
    },
}

/// The part of a command's output that is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kept {
    /// Exit code, and JSON fields with their types.
    Form,
    /// `lines: ls -q` compares the exit code and all lines, because scripts read them.
    Lines,
    /// `names: doctor --json` compares only the names of JSON fields: the rest depends on the machine.
    Names,
}

/// Returns the release in a line such as `since: 1daf47a`, for scripts with commands that earlier releases lack.
pub(crate) fn first_release(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line_of("since", line))
}

pub(crate) fn read(text: &str) -> Vec<Step<'_>> {
    let lines = text.lines().map(str::trim).filter(|line| line_of("since", line).is_none());
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let step = |line| {
        if let Some(words) = line_of("agent", line) {
            return Step::Agent(words);
        }
        let kinds = [("lines", Kept::Lines), ("names", Kept::Names)].into_iter();
        let mut told = kinds.filter_map(|(kind, kept)| Some((line_of(kind, line)?, kept)));
        let (words, kept) = told.next().unwrap_or((line, Kept::Form));
        Step::Command { words, kept }
    };
    lines.map(step).collect()
}

fn line_of<'text>(kind: &str, line: &'text str) -> Option<&'text str> {
    Some(line.strip_prefix(kind)?.strip_prefix(':')?.trim())
}

/// Applies an `agent:` line to the fake agent.
pub(crate) fn tell(agent: &FakeBackend, words: &str) {
    let (what, json) = words.split_once(' ').unwrap_or((words, "null"));
    let value: Value =
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{words}: {error}"));
    let mut state = agent.state();
    match what {
        "outside" => state.in_cluster = false,
        "unattended" => state.unattended = true,
        "altered" => state.altered = Some(typed(value)),
        "logs" => state.logs = typed::<Vec<_>>(value).into_iter().map(Ok).collect(),
        "events" => state.happenings = typed(value),
        "refusals" => state.refusals = typed(value),
        "operators" => state.operators = typed(value),
        "rollouts" => state.rollouts = typed(value),
        "file" => {
            let text: String = typed(value);
            let mut files = state.files.lock().unwrap();
            files.write("/tmp", &packed("page", text.as_bytes())[..]).unwrap();
        }
        _ => panic!("`{what}` is not a setting of the fake agent"),
    }
}

/// Parses JSON of a release as a type of this one, as a newer client does.
fn typed<T: DeserializeOwned>(value: Value) -> T {
    let text = value.to_string();
    serde_json::from_value(value).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Returns a tar archive with one file.
fn packed(name: &str, text: &[u8]) -> Vec<u8> {
    let mut header = tar::Header::new_ustar();
    header.set_size(text.len() as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_data(&mut header, name, text).unwrap();
    archive.into_inner().unwrap()
}

#[test]
fn a_script_has_steps_and_comments() {
    let steps = read("# a comment\n\nagent: outside\nlines: ls -q\nnames: doctor --json\nup -q\n");
    let command = |words, kept| Step::Command { words, kept };
    let all = [
        Step::Agent("outside"),
        command("ls -q", Kept::Lines),
        command("doctor --json", Kept::Names),
        command("up -q", Kept::Form),
    ];
    assert_eq!(steps, all);
}
