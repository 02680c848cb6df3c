//! Recovers the choices of an export that has no record. Reads lines, because the templates of a chart are not YAML.

use serde_json::Value;

use super::{
    AccessMode, Addressing, Choices, Claim, ClaimTemplate, FILE_SUB_PATH, TEMPLATE_SUB_PATH,
    WorkloadKind,
};
use crate::{File, Options, names};
use muster_compose::print;

pub(super) fn from_objects(files: &[File]) -> Result<Choices, String> {
    let values = files.iter().find(|file| file.path == "values.yaml");
    let values =
        values.and_then(|file| print::yaml_documents(&file.text).ok()?.pop()).unwrap_or_default();
    let mut choices = Choices::default();
    for file in files {
        let text = file.text.replace("\r\n", "\n");
        let ambiguous = || {
            format!(
                "cannot tell from `{}` which claim has the data; delete the overlays and objects that you have not applied, and merge the patches that you have applied into their objects",
                file.path
            )
        };
        if file.path.ends_with("-statefulset-patch.yaml") && text.contains("volumeClaimTemplates") {
            return Err(ambiguous());
        }
        let Some((name, kind)) = object_of(&file.path) else { continue };
        let mut claims = Vec::new();
        match kind {
            "service" => {
                let is_headless = field(&text, "clusterIP") == Some("None");
                let addressing =
                    if is_headless { Addressing::Headless } else { Addressing::ClusterIp };
                choices.services.insert(name.to_owned(), addressing);
                choices.ports.extend((!is_headless).then(|| (name.to_owned(), ports(&text))));
            }
            "deployment" => {
                choices.workloads.insert(name.to_owned(), WorkloadKind::Deployment);
            }
            "statefulset" => {
                choices.workloads.insert(name.to_owned(), WorkloadKind::StatefulSet);
                claims = templates(name, &text, &values);
            }
            "persistentvolumeclaim" => {
                let (kind, source) = between(&text, "# Was the ", ". It is empty")
                    .and_then(|origin| origin.split_once(' '))
                    .or_else(|| Some(("volume", between(&text, "# From `volumes.", "`")?)))
                    .ok_or_else(ambiguous)?;
                let sub_path = (kind == "file").then(|| FILE_SUB_PATH.to_owned());
                claims.push((source.to_owned(), Claim { sub_path, ..claim(name, &text, &values) }));
            }
            _ => {}
        }
        for (source, claim) in claims {
            let conflicts = |(key, other): (&String, &Claim)| {
                (*key == source || other.name == claim.name)
                    && other.object_name(0) != claim.object_name(0)
            };
            if choices.claims.iter().any(conflicts) {
                return Err(ambiguous());
            }
            choices.claims.insert(source, claim);
        }
    }
    Ok(choices)
}

/// The name and kind in the path of an object's file. Mounted files lie deeper.
fn object_of(path: &str) -> Option<(&str, &str)> {
    let parts: Vec<&str> = path.split('/').collect();
    let ([file] | ["base" | "templates", file] | ["overlays", _, file]) = parts[..] else {
        return None;
    };
    file.strip_suffix(".yaml")?.rsplit_once('-').filter(|(name, _)| names::is_domain(name))
}

/// The ports of a Service, as in `expose`.
fn ports(text: &str) -> Vec<String> {
    let port = |item: &str| {
        Some(format!("{}/{}", field(item, "port")?, field(item, "protocol").unwrap_or("TCP")))
    };
    text.split(" - ").filter_map(port).collect()
}

/// The claim templates of a StatefulSet, by their names: the keys of their volumes are unknown.
fn templates(stateful_set: &str, text: &str, values: &Value) -> Vec<(String, Claim)> {
    let Some((pod, templates)) = text.split_once("\n  volumeClaimTemplates:") else {
        return Vec::new();
    };
    let first_ordinal = u32::from(pod.contains("\n  ordinals:"));
    let lines: Vec<&str> = pod.lines().collect();
    let template = |(position, text): (usize, &str)| {
        let name = field(text, "name")?;
        let has_sub_path = lines.windows(3).any(|mount| {
            field(mount[0], "- name") == Some(name)
                && field(mount[2], "subPath") == Some(TEMPLATE_SUB_PATH)
        });
        let claim = Claim {
            sub_path: has_sub_path.then(|| TEMPLATE_SUB_PATH.to_owned()),
            template: Some(ClaimTemplate {
                stateful_set: stateful_set.to_owned(),
                first_ordinal,
                position,
            }),
            ..claim(name, text, values)
        };
        Some((name.to_owned(), claim))
    };
    templates.split("- metadata:").enumerate().filter_map(template).collect()
}

fn claim(name: &str, text: &str, values: &Value) -> Claim {
    let settings =
        between(text, ".Values.persistence.", ".").map(|key| &values["persistence"][key]);
    let (is_shared, size, class) = match settings {
        Some(values) => (
            values["accessModes"][0] == "ReadWriteMany",
            values["size"].as_str(),
            values["storageClass"].as_str(),
        ),
        None => (
            text.contains("- ReadWriteMany"),
            field(text, "storage"),
            field(text, "storageClassName"),
        ),
    };
    Claim {
        name: name.to_owned(),
        access_mode: if is_shared { AccessMode::ReadWriteMany } else { AccessMode::ReadWriteOnce },
        size: size.map_or_else(|| Options::default().volume_size, str::to_owned),
        storage_class: class.filter(|class| !class.is_empty()).map(str::to_owned),
        ..Claim::default()
    }
}

/// The value in the first line with a key.
fn field<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let value = text.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix(": "))?;
    Some(value.trim_matches(['"', '\'']))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}
