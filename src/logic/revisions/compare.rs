//! Compares revisions by service and key, without revealing secrets.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use muster_model::{
    ContainerSpec, DOCKER_API_LABEL, Deployment, Difference, IMAGE_PIN_LABEL, IMAGE_SOURCE_LABEL,
    Intent, Job, PULL_INTERVAL_LABEL, PortMode, PortRange, Revision, Route, SealedRevision,
    ServiceName, sha256_hex,
};

/// Returns the differences by service and key. For secrets, only shows that they differ.
pub fn differences(from: Option<&SealedRevision>, to: &SealedRevision) -> Vec<Difference> {
    compare(from.map(|from| &**from), to)
}

/// Like [`differences`], for revisions that are not sealed.
pub fn compare(from: Option<&Revision>, to: &Revision) -> Vec<Difference> {
    let mut all =
        from.map(|from| diff_keys(None, &properties(from), &properties(to))).unwrap_or_default();
    let before = from.into_iter().flat_map(Revision::all_deployments).map(|(name, _)| name);
    let names: BTreeSet<&ServiceName> =
        before.chain(to.all_deployments().map(|(name, _)| name)).collect();
    for name in names {
        let (old, new) = (from.and_then(|from| from.deployment(name)), to.deployment(name));
        if let (Some(old), Some(new)) = (old, new) {
            all.extend(diff_keys(Some(name), &with_port_ranges(old), &with_port_ranges(new)));
        } else {
            // The service was added or removed.
            let [before, after] = [old, new].map(|side| Some(side?.container.image.clone()));
            all.push(Difference { service: Some(name.clone()), key: String::new(), before, after });
        }
    }
    all
}

/// Returns the keys and values that belong to no service.
pub fn properties(revision: &Revision) -> KeyValues {
    let intent = match revision.intent {
        Intent::Run => "run",
        Intent::Remove => "remove",
        Intent::RemoveWithVolumes => "remove with volumes",
    };
    let mut properties = objects(revision);
    properties.insert("intent".to_owned(), intent.to_owned());
    properties
}

/// Returns the networks, volumes and triggers of jobs as keys and values.
fn objects(revision: &Revision) -> KeyValues {
    let mut flat = BTreeMap::new();
    let parts = serde_json::json!({
        "networks": revision.networks,
        "volumes": revision.volumes,
        "x-standby": revision.data.choices,
        "jobs": revision.jobs.iter().map(|(name, job)| (name, triggers(job))).collect::<BTreeMap<_, _>>(),
    });
    flatten(String::new(), &parts, &mut flat);
    flat
}

/// Hashes a revision's content. Two revisions have the same hash if [`differences`] finds none, apart from automatic
/// image updates.
pub fn fingerprint(revision: &Revision) -> String {
    let as_deployed = |deployment: &Deployment| {
        let mut deployment = deployment.clone();
        deployment.for_each_container(ContainerSpec::undo_auto_updates);
        flatten_deployment(&deployment)
    };
    let services: BTreeMap<_, _> = revision
        .all_deployments()
        .map(|(name, deployment)| (name, as_deployed(deployment)))
        .collect();
    let all = serde_json::json!([revision.intent, objects(revision), services]);
    sha256_hex(all.to_string().as_bytes())
}

/// Returns when a job runs. Its container is compared like a service.
fn triggers(job: &Job) -> Value {
    let times: Vec<String> = job.schedule.iter().map(ToString::to_string).collect();
    serde_json::json!({"triggers": {
        "manual": job.manual,
        "schedule": times.join(", "),
        "rules": job.schedule.iter().map(|schedule| {
            serde_json::json!([schedule.concurrency, schedule.missed_fires]).to_string()
        }).collect::<Vec<_>>().join(" "),
    }})
}

/// Key for the images that the tags of a service are pinned to.
const IMAGE_VERSION_KEY: &str = "image version";

/// Settings by their keys.
pub type KeyValues = BTreeMap<String, String>;

fn diff_keys(service: Option<&ServiceName>, old: &KeyValues, new: &KeyValues) -> Vec<Difference> {
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let differing = keys.into_iter().filter(|key| old.get(*key) != new.get(*key));
    // Another tag implies another version.
    let differing =
        differing.filter(|key| *key != IMAGE_VERSION_KEY || old.get("image") == new.get("image"));
    let shown = |value: Option<&String>| value.map(|value| redact(value).to_owned());
    let difference = |key: &String| Difference {
        service: service.cloned(),
        key: key.clone(),
        before: shown(old.get(key)),
        after: shown(new.get(key)),
    };
    differing.map(difference).collect()
}

/// Marks values that must not be shown.
const SECRET_MARKER: &str = "\u{0}secret ";

/// Hides the value of a secret.
pub fn redact(value: &str) -> &str {
    if value.starts_with(SECRET_MARKER) { "(secret)" } else { value }
}

/// Like [`flatten_deployment`], with one key per range of ports. Fingerprints are stored, so they cannot use this form.
pub fn with_port_ranges(deployment: &Deployment) -> KeyValues {
    let (singles, ranges): (Vec<_>, Vec<_>) = PortRange::group(&deployment.ports)
        .into_iter()
        .partition(|range| range.first.published == range.last);
    let ports = singles.into_iter().map(|single| single.first).collect();
    let mut flat = flatten_deployment(&Deployment { ports, ..deployment.clone() });
    for range in ranges {
        let address = range.first.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
        let key = format!("ports.{address}{}/{}", range.published(), range.first.protocol.as_str());
        let mode = match range.first.mode {
            PortMode::Ingress => "",
            PortMode::Host => " (mode: host)",
        };
        flat.insert(key, range.targets() + mode);
    }
    flat
}

/// Returns a deployment as keys and values, with keys similar to a Compose file.
fn flatten_deployment(deployment: &Deployment) -> KeyValues {
    let mut value = serde_json::to_value(deployment).unwrap_or_default();
    if let Value::Object(all) = &mut value {
        // Rollout state is not part of the user's configuration.
        all.remove("attempt");
        all.remove("order");
        // Nor are `stop`, `restart` and similar requests, so `rollback` skips revisions that only differ in them.
        all.remove("held");
        all.remove("request");
        // The labels already show them.
        all.remove("middlewares");
        if let Some(routes) = all.get_mut("routes") {
            *routes = deployment.routes.iter().map(configured).collect();
        }
        if let Some(Value::Object(placement)) = all.get_mut("placement") {
            placement.remove("data_host");
            placement.remove("data_from");
            placement.remove("replica_data");
            placement.remove("shared");
            placement.remove("lan");
            placement.remove("linked");
            placement.remove("per_host");
        }
        if let Some(Value::Object(asked)) =
            all.get_mut("autoscale").map(|rules| &mut rules["asked"])
        {
            asked.remove("number");
        }
        if let Some(Value::Object(container)) = all.remove("container") {
            all.extend(container);
        }
        for (ours, theirs) in [
            ("update", "update_config"),
            ("rollback", "rollback_config"),
            ("health", "healthcheck"),
            ("checks", "x-health"),
            ("reload", "x-reload"),
            ("backup", "x-backup"),
            ("auto_update", "x-update"),
        ] {
            if let Some(part) = all.remove(ours) {
                all.insert(theirs.to_owned(), part);
            }
        }
        if let Some(Value::Array(files)) = all.get_mut("files") {
            files.iter_mut().for_each(shorten);
        }
        if let Some(Value::Object(hooks)) = all.remove("hooks") {
            all.extend(hooks);
        }
        for step in all.get_mut("pre_start").and_then(Value::as_array_mut).into_iter().flatten() {
            let files = step["container"]["files"].as_array_mut();
            files.into_iter().flatten().for_each(shorten);
        }
    }
    let mut flat = BTreeMap::new();
    flatten(String::new(), &value, &mut flat);
    for (_, value) in flat.iter_mut().filter(|(key, _)| key.contains("secret_variables.")) {
        value.insert_str(0, SECRET_MARKER);
    }
    flat.retain(|key, _| !key.ends_with(IMAGE_PIN_LABEL) && !key.ends_with(IMAGE_SOURCE_LABEL));
    if let Some(seconds) = flat.remove(&format!("labels.{PULL_INTERVAL_LABEL}")) {
        flat.insert("pull_policy".to_owned(), format!("every_{seconds}s"));
    }
    let pins = deployment.containers().filter_map(|it| it.image_pin()?.references().next());
    let pins: Vec<String> = pins.collect();
    flat.extend((!pins.is_empty()).then(|| (IMAGE_VERSION_KEY.to_owned(), pins.join(", "))));
    if let Some(socket) = flat.remove(&format!("labels.{DOCKER_API_LABEL}")) {
        flat.insert("x-docker-api".to_owned(), socket);
    }
    flat
}

/// Returns a short hash instead of a file's content, which may be long.
fn shorten(file: &mut Value) {
    let is_secret = file["secret"] == Value::Bool(true);
    let content = file["content"].as_str().unwrap_or_default();
    let hash = sha256_hex(content.as_bytes());
    // Stored files are never empty, unless they are withheld from a member.
    let is_withheld = content.is_empty() && file["external"].is_string();
    let message = match is_secret || is_withheld {
        true => format!("{SECRET_MARKER}{hash}"),
        false => format!("(content {})", &hash[..12]),
    };
    file["content"] = Value::String(message);
}

fn flatten(path: String, value: &Value, into: &mut KeyValues) {
    let below =
        |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    match value {
        Value::Null => {}
        Value::Object(all) => {
            for (name, value) in all {
                flatten(below(name), value, into);
            }
        }
        Value::Array(all) if all.iter().any(Value::is_object) => {
            for (index, value) in all.iter().enumerate() {
                let name = ["target", "published"].iter().find_map(|key| match &value[*key] {
                    Value::String(text) => Some(text.clone()),
                    Value::Number(number) => Some(number.to_string()),
                    _ => None,
                });
                flatten(below(&name.unwrap_or_else(|| index.to_string())), value, into);
            }
        }
        Value::Array(all) if all.is_empty() => {}
        Value::String(text) if text.is_empty() => {}
        Value::String(text) => {
            into.insert(path, text.clone());
        }
        Value::Array(_) | Value::Bool(_) | Value::Number(_) => {
            into.insert(path, value.to_string());
        }
    }
}

/// Returns a route as the user has configured it, without the mark and the fallback for older hosts.
pub fn configured(route: &Route) -> Value {
    let mut route = route.clone();
    route.filters.has_default = false;
    let mut value = json!(route);
    value.get_mut("guarded").map(Value::take).unwrap_or(value)
}

#[cfg(test)]
mod tests;
