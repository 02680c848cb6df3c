//! Validates manifests: names, labels, ports, mounts, references, amounts and restart policies. Finds what schemas
//! cannot, such as fields that contradict each other, and mistakes that the API accepts. Pure; independent of
//! Compose.

mod pods;
mod references;

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::names;
use muster_compose::print;

/// Kinds whose name becomes a DNS label.
const DNS_LABEL_KINDS: [&str; 2] = ["Service", "Namespace"];
/// Workloads, with the path of their pod template.
pub(super) const WORKLOADS: [(&str, &str); 7] = [
    ("Deployment", "/spec/template"),
    ("StatefulSet", "/spec/template"),
    ("DaemonSet", "/spec/template"),
    ("ReplicaSet", "/spec/template"),
    ("Job", "/spec/template"),
    ("CronJob", "/spec/jobTemplate/spec/template"),
    ("Pod", ""),
];
/// Annotation of a workload with objects that exist in the cluster, as `kind/name`.
pub(super) const EXPECTS_ANNOTATION: &str = "muster.dev/expects";
/// Label that Kubernetes adds to the pods of a StatefulSet.
pub(super) const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

/// A problem in a manifest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// The file.
    pub file: String,
    /// The object, as `Deployment/web`.
    pub object: String,
    /// The problem.
    pub message: String,
}

/// An object of some file.
pub(super) struct Manifest {
    file: String,
    kind: String,
    name: String,
    namespace: String,
    value: Value,
}

impl Manifest {
    fn at(&self, pointer: &str) -> Option<&Value> {
        self.value.pointer(pointer)
    }

    fn text(&self, pointer: &str) -> Option<&str> {
        self.at(pointer)?.as_str()
    }

    fn number(&self, pointer: &str) -> Option<u64> {
        self.at(pointer)?.as_u64()
    }

    /// The template of its pods.
    fn template(&self) -> Option<&Value> {
        let (_, path) = WORKLOADS.iter().find(|(kind, _)| *kind == self.kind)?;
        self.value.pointer(path)
    }
}

/// Collects the problems of one manifest.
pub(super) struct Findings(Vec<String>);

impl Findings {
    fn add(&mut self, message: impl Into<String>) {
        self.0.push(message.into());
    }
}

/// Validates files, given as names and texts. Skips files without objects, such as the values of a chart.
pub fn validate(files: &[(String, String)]) -> Vec<Finding> {
    let mut all = Vec::new();
    let mut manifests = Vec::new();
    for (file, text) in files {
        let values = match print::yaml_documents(text) {
            Ok(values) => values,
            Err(message) => {
                let (file, object) = (file.clone(), String::new());
                all.push(Finding { file, object, message });
                continue;
            }
        };
        for value in values {
            read(file, value, &mut manifests);
        }
    }
    let known = references::ManifestIndex::new(&manifests);
    let mut seen = BTreeMap::new();
    for manifest in &manifests {
        let Manifest { file, kind, name, namespace, value } = manifest;
        let mut findings = Findings(Vec::new());
        check_metadata(manifest, &mut findings);
        check_quantities(value, &mut findings);
        pods::check(manifest, &mut findings);
        check_kind(manifest, &mut findings);
        references::check(manifest, &known, &mut findings);
        if let Some(other) = seen.insert((kind, namespace, name), file) {
            findings.add(format!("`{other}` has the same object"));
        }
        for message in findings.0 {
            all.push(Finding { file: file.clone(), object: format!("{kind}/{name}"), message });
        }
    }
    all.sort();
    all.dedup();
    all
}

fn read(file: &str, value: Value, manifests: &mut Vec<Manifest>) {
    let text = |pointer: &str| value.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
    let Some(kind) = text("/kind").filter(|_| value.get("apiVersion").is_some()) else { return };
    if kind == "List" {
        let items = value.get("items").and_then(Value::as_array).cloned().unwrap_or_default();
        items.into_iter().for_each(|item| read(file, item, manifests));
        return;
    }
    if kind == "Kustomization" {
        return;
    }
    let name = text("/metadata/name").unwrap_or_default();
    let namespace = text("/metadata/namespace").unwrap_or_default();
    manifests.push(Manifest { file: file.to_owned(), kind, name, namespace, value });
}

fn check_metadata(manifest: &Manifest, findings: &mut Findings) {
    let name = &manifest.name;
    let is_label = names::is_domain_label(name);
    let fits = match manifest.kind.as_str() {
        kind if DNS_LABEL_KINDS.contains(&kind) => {
            is_label && name.starts_with(|c: char| c.is_ascii_lowercase())
        }
        "CronJob" | "StatefulSet" => is_label && name.len() <= 52,
        "Job" | "Pod" => is_label,
        _ => names::is_domain(name),
    };
    if !fits {
        findings.add(format!("`{name}` is not a valid name for this kind"));
    }
    check_labels(manifest.at("/metadata"), findings);
    if let Some(template) = manifest.template().filter(|_| manifest.kind != "Pod") {
        check_labels(template.get("metadata"), findings);
    }
}

fn check_labels(metadata: Option<&Value>, findings: &mut Findings) {
    let pairs = |key: &str| object(metadata.and_then(|metadata| metadata.get(key)));
    for (key, value) in pairs("labels") {
        if !names::is_label_key(key) {
            findings.add(format!("`{key}` is not a valid label key"));
        }
        match value.as_str() {
            Some(text) if names::is_label_value(text) => {}
            Some(text) => {
                findings.add(format!("`{text}` is not a valid value of the label `{key}`"))
            }
            None => findings.add(format!("the label `{key}` is not a string")),
        }
    }
    let mut size = 0;
    for (key, value) in pairs("annotations") {
        if !names::is_label_key(key) {
            findings.add(format!("`{key}` is not a valid annotation key"));
        }
        match value.as_str() {
            Some(text) => size += key.len() + text.len(),
            None => findings.add(format!("the annotation `{key}` is not a string")),
        }
    }
    if size > 256 << 10 {
        findings.add("the annotations are larger than 256 KiB");
    }
}

/// The pairs of an object; none of anything else.
pub(super) fn object(value: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    value.and_then(Value::as_object).into_iter().flatten()
}

/// The items of a list; none of anything else.
pub(super) fn items(value: Option<&Value>) -> impl Iterator<Item = &Value> {
    value.and_then(Value::as_array).into_iter().flatten()
}

/// Checks amounts at any depth.
fn check_quantities(value: &Value, findings: &mut Findings) {
    let is_amounts = |key: &str| matches!(key, "requests" | "limits" | "capacity");
    match value {
        Value::Object(map) => {
            let both = map.get("requests").zip(map.get("limits"));
            if let Some((requests, limits)) = both {
                check_requests(requests, limits, findings);
            }
            for (key, value) in map {
                if is_amounts(key) && value.is_object() {
                    for (name, amount) in object(Some(value)) {
                        check_amount(name, amount, findings);
                    }
                } else if key == "sizeLimit" {
                    check_amount(key, value, findings);
                } else if key != "data" && key != "stringData" {
                    check_quantities(value, findings);
                }
            }
        }
        Value::Array(all) => all.iter().for_each(|item| check_quantities(item, findings)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn amount(value: &Value) -> Option<f64> {
    match value {
        Value::String(text) => super::quantity::parse(text),
        Value::Number(number) => number.as_f64(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

fn check_amount(name: &str, value: &Value, findings: &mut Findings) {
    if amount(value).is_none_or(|amount| amount < 0.0) {
        findings.add(format!("`{value}` is not a valid amount of `{name}`"));
    }
}

fn check_requests(requests: &Value, limits: &Value, findings: &mut Findings) {
    for (name, request) in object(Some(requests)) {
        let limit = limits.get(name).and_then(amount);
        if let (Some(request), Some(limit)) = (amount(request), limit) {
            if request > limit {
                findings.add(format!("the request for `{name}` exceeds its limit"));
            }
            if name.contains('/') && (request - limit).abs() > f64::EPSILON {
                findings.add(format!("the request and limit for `{name}` must be equal"));
            }
        }
    }
}

/// Rules of single kinds.
fn check_kind(manifest: &Manifest, findings: &mut Findings) {
    match manifest.kind.as_str() {
        "Service" => check_service(manifest, findings),
        "ConfigMap" | "Secret" => check_content(manifest, findings),
        "PersistentVolumeClaim" => {
            if manifest.at("/spec/resources/requests/storage").is_none() {
                findings.add("a claim must specify a storage size");
            }
            if items(manifest.at("/spec/accessModes")).next().is_none() {
                findings.add("a claim must specify an access mode");
            }
        }
        "HorizontalPodAutoscaler" => {
            let min = manifest.number("/spec/minReplicas").unwrap_or(1);
            if manifest.number("/spec/maxReplicas").is_none_or(|max| max < min.max(1)) {
                findings.add("`maxReplicas` is below `minReplicas`");
            }
        }
        "Ingress" => {
            for rule in items(manifest.at("/spec/rules")) {
                let host = rule.get("host").and_then(Value::as_str).unwrap_or_default();
                let plain = host.strip_prefix("*.").unwrap_or(host);
                let is_address = host.parse::<std::net::IpAddr>().is_ok();
                if !host.is_empty() && (!names::is_domain(plain) || is_address) {
                    findings.add(format!("`{host}` is not a valid host name"));
                }
            }
        }
        "CronJob" => {
            let schedule = manifest.text("/spec/schedule").unwrap_or_default();
            let is_word = schedule.starts_with('@');
            if !is_word && schedule.split_whitespace().count() != 5 {
                findings.add(format!("`{schedule}` is not a five-field schedule"));
            }
        }
        "Deployment" => {
            let ready = manifest.number("/spec/minReadySeconds").unwrap_or(0);
            if manifest.number("/spec/progressDeadlineSeconds").unwrap_or(600) <= ready {
                findings.add("`progressDeadlineSeconds` is not above `minReadySeconds`");
            }
            let is_none = |value: Option<&Value>| {
                value.is_some_and(|value| *value == 0 || *value == "0" || *value == "0%")
            };
            let rolling = manifest.at("/spec/strategy/rollingUpdate");
            let both = ["maxSurge", "maxUnavailable"];
            if rolling.is_some_and(|rolling| both.iter().all(|key| is_none(rolling.get(key)))) {
                findings.add("with `maxSurge` and `maxUnavailable` at 0, no pod can be replaced");
            }
            let kind = manifest.text("/spec/strategy/type");
            if kind == Some("Recreate") && rolling.is_some() {
                findings.add("`Recreate` cannot have `rollingUpdate`");
            }
        }
        _ => {}
    }
}

fn check_service(manifest: &Manifest, findings: &mut Findings) {
    let is_headless = manifest.text("/spec/clusterIP") == Some("None");
    let is_external = manifest.text("/spec/type") == Some("ExternalName");
    let ports: Vec<&Value> = items(manifest.at("/spec/ports")).collect();
    if ports.is_empty() && !is_headless && !is_external {
        findings.add("a Service with an address must have a port");
    }
    let text = |port: &Value, key: &str| port.get(key).and_then(Value::as_str).map(str::to_owned);
    let (mut seen, mut named) = (Vec::new(), Vec::new());
    for port in &ports {
        let key = (port.get("port").and_then(Value::as_u64), text(port, "protocol"));
        if !key.0.is_some_and(|number| (1..=65535).contains(&number)) {
            findings.add("a port is not between 1 and 65535");
        }
        if seen.contains(&key) {
            findings.add(format!("port {} is listed twice", key.0.unwrap_or_default()));
        }
        seen.push(key);
        match text(port, "name") {
            None if ports.len() > 1 => {
                findings.add("each port needs a name when there are several")
            }
            None => {}
            Some(name) => {
                if !names::is_domain_label(&name) {
                    findings.add(format!("`{name}` is not a valid port name"));
                }
                if named.contains(&name) {
                    findings.add(format!("two ports are named `{name}`"));
                }
                named.push(name);
            }
        }
    }
}

/// Keys, and not more than etcd takes.
fn check_content(manifest: &Manifest, findings: &mut Findings) {
    let mut size = 0;
    let mut seen: Vec<&String> = Vec::new();
    for section in ["data", "binaryData", "stringData"] {
        for (key, value) in object(manifest.value.get(section)) {
            if !names::is_key(key) {
                findings.add(format!("`{key}` is not a valid key of a {}", manifest.kind));
            }
            let Some(text) = value.as_str() else {
                findings.add(format!("the value of `{key}` is not a string"));
                continue;
            };
            let is_bytes =
                section == "binaryData" || (section == "data" && manifest.kind == "Secret");
            match data_encoding::BASE64.decode(text.as_bytes()) {
                Ok(bytes) if is_bytes => size += bytes.len(),
                Err(_) if is_bytes => findings.add(format!("`{key}` is not in base64")),
                Ok(_) | Err(_) => size += text.len(),
            }
            if seen.contains(&key) && section == "binaryData" {
                findings.add(format!("`{key}` is in both `data` and `binaryData`"));
            }
            seen.push(key);
        }
    }
    if size > 1 << 20 {
        findings.add(format!("{size} bytes exceed the limit of 1 MiB"));
    }
}
