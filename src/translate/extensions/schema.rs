//! The list of all `x-` keys, and their JSON Schema.

use serde_json::{Value, json};

use super::*;

/// Returns each key with its schema.
pub(crate) fn keys() -> [(&'static str, &'static Value); 15] {
    [
        (affinity::KEY, &affinity::FORMAT.schema),
        (autoscale::KEY, &autoscale::FORMAT.schema),
        (backup::KEY, &backup::FORMAT.schema),
        (docker_api::KEY, &docker_api::FORMAT.schema),
        (egress::KEY, &egress::FORMAT.schema),
        (gang::KEY, &gang::FORMAT.schema),
        (health::KEY, &health::FORMAT.schema),
        (ingress::KEY, &ingress::extension::FORMAT.schema),
        (preferred_host::KEY, &preferred_host::FORMAT.schema),
        (reload::KEY, &reload::FORMAT.schema),
        (rollout::KEY, &rollout::FORMAT.schema),
        (sops::KEY, &sops::FORMAT.schema),
        (standby::KEY, &standby::FORMAT.schema),
        (update::KEY, &update::FORMAT.schema),
        (workload::KEY, &workload::FORMAT.schema),
    ]
}

/// Returns the schema of a whole Compose file, which only describes the `x-` keys.
pub(crate) fn schema() -> Value {
    let section = |names: &[&str]| {
        let link =
            |key: &&str| ((*key).to_owned(), json!({"$ref": format!("#/definitions/{key}")}));
        json!({"additionalProperties": {"properties": names.iter().map(link).collect::<Value>()}})
    };
    let mut of_service = keys().map(|(key, _)| key).to_vec();
    of_service.retain(|key| ![egress::KEY, standby::KEY].contains(key));
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "muster's extension keys in a Compose file",
        "properties": {
            "services": section(&of_service),
            "jobs": section(&of_service),
            "networks": section(&[egress::KEY]),
            "volumes": section(&[backup::KEY, standby::KEY]),
            update::KEY: {"$ref": format!("#/definitions/{}", update::KEY)},
        },
        "definitions": Value::from_iter(keys().map(|(key, schema)| (key, schema.clone()))),
    })
}
