//! Fuzz targets: one function each, which panics if a property does not hold. They take any bytes
//! and read no files. `tests/fuzz` runs them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::project::{format_duration, parse_bytes, parse_duration};
use super::schema::{Merge, PROJECT};
use super::source::{Report, Span};
use super::{LoadOptions, Loaded, load_sealed, print, read};
use crate::load::canonical::canonical;
use crate::load::merge::{merge, strip};
use crate::syntax::interpolate::{Interpolator, VALUE_BYTES_MAX, substitute};
use crate::syntax::parse::parse;
use crate::syntax::tree::{KeyPath, Node, Value};
use crate::syntax::{dotenv, mounts, ports};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 5] = [
    ("dotenv", dotenv_target),
    ("interpolate", interpolate_target),
    ("load", load_target),
    ("merge", merge_target),
    ("short", short_target),
];

fn environment() -> BTreeMap<String, String> {
    let large = "x".repeat(4096);
    let pairs = [("A", "1"), ("EMPTY", ""), ("HOME", "/home/user"), ("L", &large), ("T", "true")];
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

fn loaded(bytes: &[u8]) -> Option<Loaded> {
    let options = LoadOptions {
        files: vec![PathBuf::from("-")],
        project_name: Some("fuzz".to_owned()),
        environment: environment(),
        working_directory: PathBuf::from("/nowhere"),
        stdin: Some(bytes.to_vec()),
        ..LoadOptions::default()
    };
    load_sealed(&options).ok()
}

/// A project that loads can be printed and loaded again, with the same result.
pub fn load_target(bytes: &[u8]) {
    let Some(first) = loaded(bytes) else { return };
    // Services without an active profile are not printed, although others can refer to them.
    if !first.project.disabled_services.is_empty() {
        return;
    }
    let model = |one: &Loaded| print::json_model(&one.project).expect("it can be printed");
    if has_significant_zero(&model(&first)) {
        return;
    }
    let yaml = print::to_yaml(&first.project).expect("what was loaded can be printed");
    let Some(second) = loaded(yaml.as_bytes()) else { panic!("does not load again:\n{yaml}") };
    assert_eq!(model(&first), model(&second), "{yaml}");
}

/// Returns true if a zero or empty text has a different meaning than a missing key: `count: 0` of a
/// device request (a missing one means all), or `dockerfile_inline: ""` (a missing one means
/// `Dockerfile`). Like Docker Compose, we print neither.
fn has_significant_zero(value: &serde_json::Value) -> bool {
    use serde_json::Value;
    let lacks = |value: &Value, keys: &[&str]| keys.iter().all(|key| value.get(key).is_none());
    match value {
        Value::Object(entries) => entries.iter().any(|(key, value)| match (key.as_str(), value) {
            ("gpus" | "devices", Value::Array(requests)) => {
                requests.iter().any(|value| lacks(value, &["count", "device_ids", "source"]))
            }
            ("build", Value::Object(_)) => lacks(value, &["dockerfile", "dockerfile_inline"]),
            _ => has_significant_zero(value),
        }),
        Value::Array(items) => items.iter().any(has_significant_zero),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// A value stays within its limit, and doubled dollars are restored.
pub fn interpolate_target(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let environment = environment();
    let lookup = |name: &str| environment.get(name).cloned();
    if let Ok(value) = substitute(text, &lookup, &mut |_| {}) {
        assert!(value.len() <= VALUE_BYTES_MAX, "{} bytes", value.len());
        assert!(text.contains('$') || text == value);
    }
    if text.len() <= VALUE_BYTES_MAX {
        let doubled = substitute(&text.replace('$', "$$"), &lookup, &mut |_| {});
        assert_eq!(doubled.as_deref(), Ok(text));
    }
}

/// Merging nothing changes nothing, and merging is deterministic.
pub fn merge_target(bytes: &[u8]) {
    let mut documents = long_documents(bytes);
    if documents.len() < 2 {
        return;
    }
    let (over, base) = (documents.remove(1), documents.remove(0));
    let at = Span::default();
    let mut same = base.clone();
    merge(&mut same, Node::null(at), &PROJECT, Merge::Deep);
    merge(&mut same, Node::map([], at), &PROJECT, Merge::Deep);
    assert_eq!(same.to_json(), base.to_json());
    let merged = |mut base: Node| {
        merge(&mut base, over.clone(), &PROJECT, Merge::Deep);
        strip(&mut base);
        base.to_json()
    };
    let once = merged(base.clone());
    assert_eq!(once, merged(base.clone()));
    let keys = |node: &Node| node.as_map().map_or(0, |map| map.len());
    assert!(once.as_object().is_none_or(|map| map.len() <= keys(&base) + keys(&over)));
}

/// Returns the documents of a file in long form, or none if one is invalid.
fn long_documents(bytes: &[u8]) -> Vec<Node> {
    let mut report = Report::default();
    let Some((file, text)) = report.add_source("fuzz", bytes.to_vec()) else { return Vec::new() };
    let mut documents = parse(file, &text, &mut report);
    let environment = environment();
    let mut interpolator = Interpolator::new(&environment);
    for document in &mut documents {
        interpolator.apply(document, &mut report);
        canonical(document, &PROJECT, &mut KeyPath::default(), &mut report);
    }
    let mappings = documents.iter().all(|node| node.as_map().is_some());
    if mappings && !report.has_errors() { documents } else { Vec::new() }
}

/// Parsed variables can be written with quotes, and parse to the same values.
pub fn dotenv_target(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let environment = environment();
    let lookup = |name: &str| environment.get(name).cloned();
    let mut raw = BTreeMap::new();
    let _ = dotenv::read_raw(text, &mut raw, &lookup);
    let mut variables = BTreeMap::new();
    if dotenv::read(text, &mut variables, &lookup, &mut Vec::new()).is_err() {
        return;
    }
    // Such a name cannot be written, because `export` is taken for the keyword.
    let exported = |name: &String| {
        name.strip_prefix("export").is_some_and(|rest| rest.starts_with(char::is_whitespace))
    };
    variables.retain(|name, _| !exported(name));
    let mut written = String::new();
    for (name, value) in &variables {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$");
        written.push_str(&format!("{name}=\"{value}\"\n"));
    }
    let mut again = BTreeMap::new();
    let result = dotenv::read(&written, &mut again, &lookup, &mut Vec::new());
    assert_eq!(result, Ok(()), "{written}");
    assert_eq!(variables, again, "{written}");
}

/// Keys with a short form, and whether it is an item of a list.
const SHORT_FORMS: [(&str, &str, bool); 16] = [
    ("services", "build", false),
    ("services", "command", false),
    ("services", "depends_on", true),
    ("services", "devices", true),
    ("services", "dns", false),
    ("services", "env_file", false),
    ("services", "environment", true),
    ("services", "extra_hosts", true),
    ("services", "gpus", false),
    ("services", "labels", true),
    ("services", "networks", true),
    ("services", "ports", true),
    ("services", "secrets", true),
    ("services", "ulimits", true),
    ("services", "volumes", true),
    ("jobs", "configs", true),
];

/// Expanding a long form changes nothing, and sizes and durations survive a round trip.
pub fn short_target(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let _ = (ports::parse(text), mounts::parse(text));
    if let Some(duration) = parse_duration(text) {
        assert_eq!(parse_duration(&format_duration(duration)), Some(duration), "{text}");
    }
    if let Some(size) = parse_bytes(text) {
        assert_eq!(parse_bytes(&size.to_string()), Some(size), "{text}");
    }
    if let Some(words) = read::split(text) {
        assert!(words.iter().map(String::len).sum::<usize>() <= text.len(), "{words:?}");
    }
    for (section, key, in_list) in SHORT_FORMS {
        let at = Span::default();
        let item = Node::text(text, at);
        let value = if in_list { Node::new(Value::List(vec![item]), at) } else { item };
        let mut node =
            Node::map([(section, Node::map([("a", Node::map([(key, value)], at))], at))], at);
        let Some(once) = long_form(&mut node) else { continue };
        assert_eq!(long_form(&mut node), Some(once), "{key}: {text}");
    }
}

/// Returns the long form, or `None` if it is invalid.
fn long_form(node: &mut Node) -> Option<serde_json::Value> {
    let mut report = Report::default();
    canonical(node, &PROJECT, &mut KeyPath::default(), &mut report);
    (!report.has_errors()).then(|| node.to_json())
}
