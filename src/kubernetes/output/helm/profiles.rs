//! Profiles within a pod: conditions for containers of services that may be disabled, and for their volumes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::template::Placeholders;
use super::values::Values;
use crate::draft::Entry;

/// Makes containers depend on the profiles of the services that need them, and volumes on those of the containers
/// that mount them.
pub(super) fn set(spec: &mut Value, entry: &Entry, values: &Values, marks: &mut Placeholders) {
    let Some(template) = entry.object.body.template() else { return };
    // Conditions of the whole workload need not be repeated.
    let whole = values.enabled_condition(&entry.owners);
    let mut owners: BTreeMap<(&str, &str), BTreeSet<&String>> = BTreeMap::new();
    for container in template.spec.init_containers.iter().chain(&template.spec.containers) {
        let of_container = entry.container_owners.get(&container.name).into_iter().flatten();
        owners.entry(("", &container.name)).or_default().extend(of_container.clone());
        for mount in &container.volume_mounts {
            owners.entry(("volumes", &mount.name)).or_default().extend(of_container.clone());
        }
    }
    for list in ["initContainers", "containers", "volumes"] {
        let Some(items) = spec.get_mut(list).and_then(Value::as_array_mut) else { continue };
        let section = if list == "volumes" { list } else { "" };
        let condition = |item: &Value| {
            let owners = owners.get(&(section, item["name"].as_str()?))?;
            let owners: Vec<String> = owners.iter().map(|owner| (*owner).clone()).collect();
            values.enabled_condition(&owners).filter(|other| whole.as_ref() != Some(other))
        };
        let mut conditions = Vec::new();
        for item in std::mem::take(items) {
            let condition = condition(&item);
            items
                .extend(condition.as_ref().map(|text| marks.item(format!("{{{{- if {text} }}}}"))));
            items.push(item);
            items.extend(condition.is_some().then(|| marks.item("{{- end }}")));
            conditions.push(condition);
        }
        let conditions: Option<Vec<String>> = conditions.into_iter().collect();
        if let Some(conditions) = conditions.filter(|all| !all.is_empty()) {
            guard(spec, list, &conditions, marks);
        }
    }
}

/// Omits a list while all its items are disabled.
fn guard(spec: &mut Value, list: &str, conditions: &[String], marks: &mut Placeholders) {
    let any: Vec<String> = conditions.iter().map(|condition| format!("({condition})")).collect();
    let mut guarded = json!({});
    for (key, value) in spec.as_object().into_iter().flatten() {
        if key == list {
            guarded[format!("if-{list}")] =
                marks.line(format!("{{{{- if or {} }}}}", any.join(" ")));
        }
        guarded[key] = value.clone();
        if key == list {
            guarded[format!("end-{list}")] = marks.line("{{- end }}");
        }
    }
    *spec = guarded;
}
