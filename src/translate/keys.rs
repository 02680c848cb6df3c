//! Walks over the keys of a project, and notes the verdict on each one that is not fully supported.

use serde_json::Value;

use super::table::{self, join};
use super::verdict::{AppliedBy, Cell, Notes, Row, Verdict};
use crate::used_objects::UsedObjects;
use muster_compose::project::Project;

/// Adds a note for every key with a verdict other than "done".
pub(super) fn add_notes(project: &Project, notes: &mut Notes) {
    visit(project, &mut |path, row| add_note(path, &row.cluster, notes));
    crate::extensions::update::add_notes(project, notes);
    crate::extensions::typos::add_notes(project, notes);
}

fn add_note(path: &str, cell: &Cell, notes: &mut Notes) {
    if cell.verdict != Verdict::Done {
        notes.add(path.to_owned(), cell.verdict, cell.reason, cell.remedy);
    }
}

/// Adds notes from the Kubernetes column, except for the rows in `but_for`.
pub fn add_kubernetes_notes(project: &Project, but_for: &[&str], notes: &mut Notes) {
    visit(project, &mut |path, row| {
        if !but_for.contains(&row.key) {
            add_note(path, table::kubernetes(row.key).unwrap_or(&row.cluster), notes);
        }
    });
}

/// Adds notes for the keys of a `pre_start` step.
pub(super) fn add_step_notes(path: &str, step: &Value, notes: &mut Notes) {
    walk("services.*", path, step, &mut |path, row| add_note(path, &row.cluster, notes));
}

/// Calls `found` with the path and the row of every key that has an effect.
fn visit(project: &Project, found: &mut impl FnMut(&str, &'static Row)) {
    let value =
        serde_json::to_value(project).expect("a project holds only strings, numbers and maps");
    let Value::Object(mut top) = value else { return };
    // Objects that are not in use have no effect.
    let in_use = UsedObjects::of(project);
    for kind in ["networks", "volumes", "configs", "secrets"] {
        let Some(Value::Object(objects)) = top.get_mut(kind) else { continue };
        objects.retain(|key, _| in_use.contains(kind, key));
        let prefix = format!("{}_", project.name);
        for (key, object) in objects.iter_mut() {
            // Ignore default names, and the names of external files, which are used.
            let own = object.get("name").and_then(Value::as_str);
            let is_default = own == Some(&format!("{prefix}{key}"));
            let is_file = matches!(kind, "configs" | "secrets");
            if (is_default || is_file && object.get("external") == Some(&Value::Bool(true)))
                && let Value::Object(object) = object
            {
                object.remove("name");
            }
        }
    }
    walk("", "", &Value::Object(top), found);
}

/// Row for a key that the loader accepts but the table lacks.
static UNKNOWN: Row = Row {
    key: "",
    cluster: Cell {
        verdict: Verdict::Ignored,
        by: AppliedBy::Informative,
        reason: "muster does not recognize this key",
        remedy: "",
    },
};

/// Walks over a value. `pattern` is its path with `*` for names from the file, and `path` has the
/// names.
fn walk(pattern: &str, path: &str, value: &Value, found: &mut impl FnMut(&str, &'static Row)) {
    if is_empty(value) {
        return;
    }
    let row = table::row(pattern);
    if let Some(row) = row
        && row.cluster.by != AppliedBy::Parts
    {
        if !matches_default(pattern, value) {
            found(path, row);
        }
        return;
    }
    if row.is_none() && !pattern.is_empty() && !table::has_children(pattern) {
        found(path, &UNKNOWN);
        return;
    }
    match value {
        Value::Array(items) => {
            for item in items {
                walk(pattern, path, item, found);
            }
        }
        Value::Object(map) => {
            for (key, value) in map {
                if key.starts_with("x-") {
                    continue;
                }
                let chosen = join(pattern, "*");
                let named = join(pattern, key);
                let is_chosen = !pattern.is_empty() && table::has_children(&chosen);
                let below = if is_chosen { chosen } else { named };
                walk(&below, &join(path, key), value, found);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns true if an unsupported key has the value that applies anyway.
fn matches_default(pattern: &str, value: &Value) -> bool {
    let text = value.as_str();
    let of_service = pattern.strip_prefix("jobs.*.").map(|rest| format!("services.*.{rest}"));
    match of_service.as_deref().unwrap_or(pattern) {
        "services.*.isolation" | "services.*.build.isolation" => text == Some("default"),
        "services.*.build.provenance" | "services.*.build.sbom" => text == Some("false"),
        "volumes.*.driver" => text == Some("local"),
        "services.*.ports.host_ip" => matches!(text, Some("0.0.0.0" | "::")),
        "services.*.stop_signal" => matches!(text, Some("SIGTERM" | "TERM" | "15")),
        "networks.*.ipam" => *value == serde_json::json!({"driver": "default"}),
        _ => false,
    }
}

/// Returns true if the value is the same as a missing key.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Bool(true) | Value::Number(_) => false,
    }
}
