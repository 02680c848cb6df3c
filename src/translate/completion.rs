//! The keys and values that an editor can suggest for a Compose file.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::extensions::schema::schema;
use crate::{Verdict, table};

/// Values by key path. `*` stands for a name from the file, and items of a list have the path of the list.
pub type Completions = BTreeMap<String, Vec<String>>;

/// Returns the keys that muster does not refuse, including its own. Keys that only allow a few values have those.
pub fn completions() -> Completions {
    let keys = muster_compose::key_choices().into_iter();
    let keys = keys.filter(|(key, _)| {
        table::row(key).is_none_or(|row| row.cluster.verdict != Verdict::Refused)
    });
    let mut all =
        keys.map(|(key, values)| (key, values.iter().map(|&it| it.to_owned()).collect())).collect();
    let root = schema();
    add_keys("", &root, &root, &mut all);
    all
}

fn add_keys(path: &str, schema: &Value, root: &Value, all: &mut Completions) {
    let target = schema["$ref"].as_str().and_then(|link| root.pointer(link.strip_prefix('#')?));
    let schema = target.unwrap_or(schema);
    if let Some(values) = all.get_mut(path) {
        let choices = schema["enum"].as_array().into_iter().flatten();
        values.extend(choices.filter_map(Value::as_str).map(str::to_owned));
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        all.entry(table::join(path, name)).or_default();
        add_keys(&table::join(path, name), field, root, all);
    }
    if let Some(named) = schema.get("additionalProperties") {
        add_keys(&table::join(path, "*"), named, root, all);
    }
    let variants = ["anyOf", "oneOf"].into_iter().filter_map(|key| schema[key].as_array());
    for variant in variants.flatten().chain(schema.get("items")) {
        add_keys(path, variant, root, all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completions_cover_compose_keys_extensions_and_choices() {
        let all = completions();
        assert_eq!(all["services.*.read_only"], ["true", "false"]);
        assert!(all["services.*.depends_on.*.condition"].contains(&"service_healthy".to_owned()));
        assert!(all.contains_key("services.*.x-ingress.host"), "{:?}", all.keys());
        assert!(all.contains_key("volumes.*.x-standby"));
    }
}
