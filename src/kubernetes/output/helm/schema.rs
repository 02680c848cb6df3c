//! The schema of a chart's values, so that Helm reports misspelt keys.

use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use serde_json::{Map, Value, json};

/// Maps with arbitrary keys.
const FREE_FORM_MAPS: [&str; 11] = [
    "env",
    "annotations",
    "podAnnotations",
    "nodeSelector",
    "affinity",
    "resources",
    "securityContext",
    "podSecurityContext",
    "values",
    "bytes",
    "config",
];

/// The schema as text.
pub(super) fn generate(values: &Map<String, Value>) -> String {
    let schema = Section {
        schema: Some("http://json-schema.org/draft-07/schema#"),
        kind: "object",
        properties: Properties { values, is_root: true },
        additional_properties: false,
    };
    let text = serde_json::to_string_pretty(&schema);
    format!("{}\n", text.expect("values hold only strings, numbers, lists and maps"))
}

/// The schema of an object with known keys. Written without a copy in memory, as it is the largest file of a chart.
#[derive(Serialize)]
struct Section<'a> {
    #[serde(rename = "$schema", skip_serializing_if = "Option::is_none")]
    schema: Option<&'static str>,
    #[serde(rename = "type")]
    kind: &'static str,
    properties: Properties<'a>,
    #[serde(rename = "additionalProperties")]
    additional_properties: bool,
}

struct Properties<'a> {
    values: &'a Map<String, Value>,
    is_root: bool,
}

impl Serialize for Properties<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (key, value) in self.values {
            map.serialize_entry(key, &ValueSchema { key, value })?;
        }
        if self.is_root {
            // Helm adds its own.
            map.serialize_entry("global", &json!({"type": "object"}))?;
        }
        map.end()
    }
}

/// The schema of a value.
struct ValueSchema<'a> {
    key: &'a str,
    value: &'a Value,
}

impl Serialize for ValueSchema<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let key = self.key;
        match self.value {
            Value::Object(_) if FREE_FORM_MAPS.contains(&key) => {
                serializer.collect_map([("type", "object")])
            }
            Value::Object(values) => {
                let section = Section {
                    schema: None,
                    kind: "object",
                    properties: Properties { values, is_root: false },
                    // Templates also read keys without a default.
                    additional_properties: matches!(key, "variables" | "autoscaling" | "service"),
                };
                section.serialize(serializer)
            }
            Value::Array(_) => serializer.collect_map([("type", "array")]),
            Value::Bool(_) => serializer.collect_map([("type", "boolean")]),
            Value::Number(_) => json!({"type": "integer", "minimum": 0}).serialize(serializer),
            Value::String(_) if key == "pullPolicy" => {
                serializer.collect_map([("enum", ["", "Always", "IfNotPresent", "Never"])])
            }
            Value::String(_) if key == "type" => {
                serializer.collect_map([("enum", ["ClusterIP", "NodePort", "LoadBalancer"])])
            }
            Value::String(_) if matches!(key, "repository" | "host" | "path" | "className") => {
                serializer.collect_map([("type", "string")])
            }
            // A tag that looks like a number is one in YAML.
            Value::String(_) => serializer.collect_map([("type", ["string", "number"])]),
            Value::Null => json!({}).serialize(serializer),
        }
    }
}
