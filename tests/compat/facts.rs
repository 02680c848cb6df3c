//! Facts about a program, one per line, and the tables of facts that each release wrote. A later version may add facts
//! but must keep the old facts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// The folders in `releases`, oldest first.
pub(crate) const RELEASES: [&str; 3] = ["08e459d", "1daf47a", "3e3677f"];

/// If this names a release, tests write its tables instead of comparing with them. Set by `released.sh record`.
const RECORD: &str = "MUSTER_COMPAT_RECORD";

/// Lines of tab-separated columns.
pub(crate) type Facts = BTreeSet<String>;

/// Returns the release that is writing its tables, if any.
pub(crate) fn recording() -> Option<&'static str> {
    let name = std::env::var(RECORD).ok()?;
    let release = RELEASES.into_iter().find(|release| *release == name);
    Some(release.unwrap_or_else(|| panic!("add `{name}` to `RELEASES`")))
}

/// Returns the path of a file or folder in `tests/compat`.
pub(crate) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat").join(name)
}

/// Returns the path of a file or folder that a release wrote.
pub(crate) fn released(release: &str, name: &str) -> PathBuf {
    path("releases").join(release).join(name)
}

/// Returns the lines that `facts` lacks from a table of these releases, each after the name of its file.
///
/// The table of a release only has the lines that the releases before it in `releases` do not have.
pub(crate) fn missing(releases: &[&str], table: &str, facts: &Facts) -> Vec<String> {
    if let Some(recorded) = recording() {
        let earlier = releases.iter().take_while(|release| **release != recorded);
        let known: Facts = earlier.flat_map(|release| read(release, table)).collect();
        write(recorded, table, facts.difference(&known));
        return Vec::new();
    }
    assert!(!read(releases[0], table).is_empty(), "`{}/{table}` is empty", releases[0]);
    let lost = |release: &&str| -> Vec<String> {
        let lines = read(release, table);
        lines.difference(facts).map(|fact| format!("{release}/{table}: {fact}")).collect()
    };
    releases.iter().flat_map(lost).collect()
}

/// Returns the content of a file that a release wrote.
pub(crate) fn text(release: &str, name: &str) -> String {
    let text = std::fs::read_to_string(released(release, name));
    text.unwrap_or_else(|error| panic!("cannot read `{release}/{name}`: {error}"))
}

/// Returns the lines of a table.
pub(crate) fn read(release: &str, table: &str) -> Facts {
    text(release, table).lines().map(str::to_owned).collect()
}

/// Writes a file of the release that is recording.
pub(crate) fn write(release: &str, name: &str, lines: impl Iterator<Item = impl AsRef<str>>) {
    let file = released(release, name);
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    let text: String = lines.map(|line| format!("{}\n", line.as_ref())).collect();
    std::fs::write(file, text).unwrap();
}

/// Fails and lists the facts if any are missing.
#[track_caller]
pub(crate) fn none_missing(missing: &[String]) {
    let n = missing.len();
    assert!(n == 0, "{n} facts about a release are no longer true:\n{}", missing.join("\n"));
}

/// Returns the fields of a JSON value with their types, such as `replicas[].host string`.
pub(crate) fn fields(value: &Value) -> Vec<String> {
    let mut found = Vec::new();
    walk(value, "", "[]", &mut |path, value| {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        found.push(format!("{path} {kind}"));
    });
    found
}

/// Returns all scalars and empty collections in a JSON value, such as `revision.app="shop"`.
pub(crate) fn values(value: &Value) -> Vec<String> {
    let mut found = Vec::new();
    walk(value, "", "", &mut |path, value| match value {
        Value::Array(all) if !all.is_empty() => {}
        Value::Object(all) if !all.is_empty() => {}
        // Means the same as a missing field.
        Value::Null => {}
        Value::Number(number) if is_moment(number) => found.push(format!("{path}=[TIME]")),
        Value::String(text) if is_id(text) => found.push(format!("{path}=[ID]")),
        value => found.push(format!("{path}={value}")),
    });
    found
}

/// Returns true for a wall-clock time in seconds or milliseconds since 1970.
fn is_moment(number: &serde_json::Number) -> bool {
    let seconds = 1_700_000_000..4_000_000_000;
    number
        .as_u64()
        .is_some_and(|number| seconds.contains(&number) || seconds.contains(&(number / 1000)))
}

/// Returns true for a hash.
fn is_id(text: &str) -> bool {
    text.len() >= 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Calls `each` with the path of every part of a value. `item` replaces indices in paths, unless it is empty.
fn walk(value: &Value, path: &str, item: &str, each: &mut impl FnMut(&str, &Value)) {
    each(if path.is_empty() { "." } else { path }, value);
    match value {
        Value::Array(all) => {
            for (index, value) in all.iter().enumerate() {
                let place = if item.is_empty() { format!("[{index}]") } else { item.to_owned() };
                walk(value, &format!("{path}{place}"), item, each);
            }
        }
        Value::Object(all) => {
            for (key, value) in all {
                let dot = if path.is_empty() { "" } else { "." };
                walk(value, &format!("{path}{dot}{key}"), item, each);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[test]
fn fields_and_values_are_told_by_their_paths() {
    let value = serde_json::json!({"a": [{"b": 1}, {"b": null, "at": 1_800_000_000}], "c": {}});
    let all = [". object", "a array", "a[] object", "a[].b number", "a[] object", "a[].b null"];
    let all = [&all[..], &["a[].at number", "c object"]].concat();
    assert_eq!(fields(&value), all);
    assert_eq!(values(&value), ["a[0].b=1", "a[1].at=[TIME]", "c={}"]);
}

#[test]
fn every_release_folder_is_listed() {
    let folders = std::fs::read_dir(path("releases")).unwrap();
    let folders = folders.map(Result::unwrap).filter(|entry| entry.path().is_dir());
    let folders = folders.map(|entry| entry.file_name().into_string().unwrap());
    assert_eq!(folders.collect::<Facts>(), RELEASES.map(str::to_owned).into());
}

#[test]
fn a_lost_fact_is_reported_for_each_release() {
    let all: Facts = RELEASES.iter().flat_map(|release| read(release, "routes.tsv")).collect();
    for release in RELEASES {
        let mut facts = all.clone();
        let lost = facts.take(read(release, "routes.tsv").first().unwrap()).unwrap();
        let expected = [format!("{release}/routes.tsv: {lost}")];
        assert_eq!(missing(&RELEASES, "routes.tsv", &facts), expected);
    }
}
