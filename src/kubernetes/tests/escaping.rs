//! Texts of a file in the manifests: whatever they are, a reader of YAML gets them back.

use proptest::prelude::*;

use super::rules::object;
use super::*;
use crate::workloads::escape::literal;
use muster_compose::print::yaml_documents;

/// The objects of the files of an export, by kind.
fn read(export: Export) -> BTreeMap<String, Value> {
    let documents =
        manifests(export).into_iter().flat_map(|(_, text)| yaml_documents(&text).unwrap());
    documents.map(|document| (document["kind"].as_str().unwrap().to_owned(), document)).collect()
}

proptest! {
    #[test]
    fn arbitrary_text_survives_export(
        awkward in "[ \t\n\r:#'\"\\\\|>{}$=a0-]{1,12}",
        any in "[^\0]{1,20}",
    ) {
        for text in [awkward, any] {
            let project = project(json!({
                "services": {"web": {
                    "image": "x",
                    "command": [text],
                    "environment": {"A": text},
                    "configs": [{"source": "c"}],
                }},
                "configs": {"c": {"content": text}},
            }));
            let objects = read(export(&loaded(&project), &FakeDisk::default(), &Options::default()));
            let container = &object(&objects, "Deployment")["spec"]["template"]["spec"]["containers"][0];
            prop_assert_eq!(&container["args"], &json!([literal(&text)]));
            if let Some(value) = container["env"][0].get("value") {
                prop_assert_eq!(value, &json!(literal(&text)));
            }
            let config = object(&objects, "ConfigMap");
            let bytes = data_encoding::BASE64.encode(text.as_bytes());
            let is_there = config["data"]["c"] == json!(text) || config["binaryData"]["c"] == json!(bytes);
            prop_assert!(is_there, "{}", config);
        }
    }
}

#[test]
fn sidecar_is_toggled_with_its_profile() {
    let project = project(json!({
        "services": {
            "web": {"image": "nginx"},
            "agent": {"image": "a", "network_mode": "service:web", "profiles": ["monitoring"],
                "configs": [{"source": "c"}]},
        },
        "configs": {"c": {"content": "a"}},
    }));
    let text = &chart(&project, &Options::default())["templates/web-deployment.yaml"];
    let on = "{{- if .Values.profiles.monitoring }}\n      - name:";
    assert_eq!(text.matches(on).count(), 2, "its container and its volume: {text}");
}
