//! The values of a chart: common settings, with those of the Compose file as defaults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde_json::{Map as JsonMap, Value, json};

use super::{ChartSource, containers, section, split_image, variables};
use crate::migration::HELPER_IMAGE;
use crate::object::{Body, ClaimSpec, Container};
use crate::output::yaml;
use crate::{names, report};

/// A key in the values: `my-web` becomes `myWeb`, as templates cannot read `.Values.my-web`.
pub(super) fn key(name: &str) -> String {
    let mut key = String::new();
    let mut starts_word = false;
    for c in name.chars() {
        if c.is_ascii_alphanumeric() {
            // `web-1` is not `web1`.
            if starts_word && c.is_ascii_digit() {
                key.push('_');
            }
            key.push(if starts_word { c.to_ascii_uppercase() } else { c });
            starts_word = false;
        } else {
            starts_word = !key.is_empty();
        }
    }
    let is_section = SECTIONS.iter().any(|(section, _)| *section == key) || key == "global";
    if is_section { key + "_" } else { key }
}

/// Sections with their comments.
const SECTIONS: [(&str, &str); 8] = [
    ("helperImage", "For init containers of services whose own image may have no shell"),
    ("tests", "What `helm test` runs in: an image with `nc`"),
    ("imagePullSecrets", "Secrets for private registries: [{name: my-secret}]"),
    ("variables", "Variables of the Compose file: values below use them"),
    ("profiles", "Profiles of the Compose file: true installs their services"),
    ("persistence", "Claims; existingClaim reuses an existing one"),
    ("config", "Variables from files of the Compose file (env_file)"),
    ("secrets", "Values are in secrets/values.yaml, or in your own Secret (create: false)"),
];

/// The values, with lookups for templates.
#[derive(Default)]
pub(super) struct Values {
    pub(super) chart: String,
    /// All values but those of secrets.
    pub(super) plain: JsonMap<String, Value>,
    secrets: JsonMap<String, Value>,
    /// Names of workloads and containers in values, by the name of the container.
    containers: BTreeMap<String, String>,
    images: BTreeMap<String, String>,
    /// Origins of sections.
    origins: BTreeMap<String, String>,
    /// ConfigMaps whose keys are variables.
    pub(super) env_config_maps: BTreeSet<String>,
    profiles: BTreeMap<String, Vec<String>>,
}

impl Values {
    pub(super) fn new(source: &ChartSource<'_>, chart: &str) -> Self {
        let mut values = Self {
            chart: chart.to_owned(),
            origins: source_locations(source),
            profiles: profiles(source),
            ..Self::default()
        };
        let pull_secrets =
            source.objects.choices.pull_secret.iter().map(|name| json!({"name": name}));
        values.plain.insert("imagePullSecrets".to_owned(), pull_secrets.collect());
        let mut variables = variables::Variables::new(source);
        for entry in &source.objects.entries {
            values.workload(&entry.object.metadata.name, &entry.object.body, &mut variables);
        }
        for entry in &source.objects.entries {
            values.add_object(source.values_name(entry), &entry.object.body);
        }
        for (name, port) in super::reachable(source) {
            section(&mut values.plain, &key(name))["ingress"] = json!({
                "enabled": false,
                "className": "",
                "annotations": {},
                "hosts": [{"host": format!("{name}.example.org"), "paths": [{"path": "/", "port": port}]}],
                "tls": [],
            });
        }
        let used = variables.used();
        if used.as_object().is_some_and(|used| !used.is_empty()) {
            values.plain.insert("variables".to_owned(), used);
        }
        let names: BTreeSet<&String> = values.profiles.values().flatten().collect();
        let switches =
            names.into_iter().map(|name| (key(name), Value::Bool(source.active.contains(name))));
        let switches: JsonMap<String, Value> = switches.collect();
        if !switches.is_empty() {
            values.plain.insert("profiles".to_owned(), switches.into());
        }
        values.plain.insert("tests".to_owned(), json!({"image": HELPER_IMAGE}));
        values.plain.insert("helperImage".to_owned(), json!(HELPER_IMAGE));
        values
    }

    /// Adds the settings of a workload.
    fn workload(&mut self, name: &str, body: &Body, variables: &mut variables::Variables<'_>) {
        let all = containers(body);
        if all.is_empty() {
            return;
        }
        for container in all.iter().filter(|container| container.helper_of.is_none()) {
            self.container(container, variables);
        }
        let value = yaml::value(body);
        let at = |pointer: &str| value.pointer(pointer).cloned();
        let key = self.containers.get(name).cloned().unwrap_or_else(|| key(name));
        let own = section(&mut self.plain, &key);
        if matches!(body, Body::Deployment { .. } | Body::StatefulSet { .. }) {
            own["replicas"] = at("/spec/replicas").unwrap_or(json!(1));
        }
        if matches!(body, Body::Deployment { .. }) {
            own["autoscaling"] =
                json!({"enabled": false, "minReplicas": 1, "maxReplicas": 5, "cpu": 80});
            own["podDisruptionBudget"] = json!({"enabled": false, "maxUnavailable": 1});
        }
        let template = if matches!(body, Body::CronJob { .. }) {
            own["schedule"] = at("/spec/schedule").unwrap_or_default();
            own["suspend"] = at("/spec/suspend").unwrap_or(json!(false));
            "/spec/jobTemplate/spec/template/spec"
        } else {
            "/spec/template/spec"
        };
        own["podSecurityContext"] = at(&format!("{template}/securityContext")).unwrap_or(json!({}));
        for part in ["nodeSelector", "affinity"] {
            own[part] = at(&format!("{template}/{part}")).unwrap_or(json!({}));
        }
        own["tolerations"] = json!([]);
        own["podAnnotations"] = json!({});
        for from in all.iter().flat_map(|container| &container.env_from) {
            self.env_config_maps
                .extend(from.config_map_ref.iter().map(|reference| reference.name.clone()));
        }
    }

    fn container(&mut self, container: &Container, variables: &mut variables::Variables<'_>) {
        let name = key(&container.name);
        self.containers.insert(container.name.clone(), name.clone());
        self.images.entry(container.image.clone()).or_insert_with(|| name.clone());
        let own = section(&mut self.plain, &name);
        own["image"] = variables.image(&container.name, split_image(&container.image));
        own["image"]["pullPolicy"] = json!(container.image_pull_policy.clone().unwrap_or_default());
        let mut env = JsonMap::new();
        for variable in &container.env {
            if let Some(value) = &variable.value {
                let value = variables.value(&container.name, &variable.name, value);
                env.insert(variable.name.clone(), Value::String(value));
            }
        }
        own["env"] = env.into();
        own["resources"] = yaml::value(&container.resources);
        let rights = container.security_context.as_ref().map(yaml::value);
        own["securityContext"] = rights.unwrap_or(json!({}));
    }

    fn add_object(&mut self, name: &str, body: &Body) {
        match body {
            Body::PersistentVolumeClaim { spec } => self.claim(name, spec),
            Body::StatefulSet { spec } => {
                for claim in &spec.volume_claim_templates {
                    self.claim(&claim.metadata.name, &claim.spec);
                    let all = section(&mut self.plain, "persistence");
                    // Each pod of it has a claim of its own.
                    if let Some(own) = all[key(&claim.metadata.name)].as_object_mut() {
                        own.remove("existingClaim");
                    }
                }
            }
            Body::ConfigMap(config) if self.env_config_maps.contains(name) => {
                section(&mut self.plain, "config")[key(name)] = yaml::value(&config.data);
            }
            Body::Secret(secret) => {
                let all = section(&mut self.plain, "secrets");
                let blank = |data: &crate::object::Map| {
                    let keys = data.keys().map(|key| (key.clone(), json!("")));
                    Value::Object(keys.collect())
                };
                all[key(name)] = json!({"create": true, "values": blank(&secret.string_data)});
                let mut own = json!({"values": yaml::value(&secret.string_data)});
                if !secret.data.is_empty() {
                    all[key(name)]["bytes"] = blank(&secret.data);
                    own["bytes"] = yaml::value(&secret.data);
                }
                self.secrets.insert(key(name), own);
            }
            Body::Service { spec } if spec.cluster_ip.is_none() => {
                let own = section(&mut self.plain, &key(name));
                let kind = spec.kind.clone().unwrap_or_else(|| "ClusterIP".to_owned());
                own["service"] = json!({"type": kind, "annotations": {}});
            }
            Body::Ingress { spec } => {
                let value = yaml::value(spec);
                let hosts = value["rules"].as_array().into_iter().flatten().map(|rule| {
                    let paths = rule.pointer("/http/paths").and_then(Value::as_array);
                    let paths = paths.into_iter().flatten().map(|path| {
                        let port = &path["backend"]["service"]["port"]["number"];
                        let kind = path.get("pathType").filter(|kind| *kind != "Prefix");
                        path_entry(&path["path"], kind, port)
                    });
                    json!({"host": rule["host"], "paths": paths.collect::<Vec<_>>()})
                });
                let own = section(&mut self.plain, &key(name));
                own["ingress"] = json!({
                    "enabled": true,
                    "className": spec.ingress_class_name.clone().unwrap_or_default(),
                    "annotations": {},
                    "hosts": hosts.collect::<Vec<_>>(),
                    "tls": value.get("tls").cloned().unwrap_or(json!([])),
                });
            }
            Body::HttpRoute { spec } => {
                let value = yaml::value(spec);
                let rules = value["rules"].as_array().into_iter().flatten().map(|rule| {
                    let path = &rule["matches"][0]["path"];
                    let kind = path.get("type").filter(|kind| *kind != "PathPrefix");
                    let mut value =
                        path_entry(&path["value"], kind, &rule["backendRefs"][0]["port"]);
                    if let Some(filters) = rule.get("filters") {
                        value["filters"] = filters.clone();
                    }
                    value
                });
                let rules: Vec<Value> = rules.collect();
                section(&mut self.plain, &key(name))["httpRoute"] = json!({
                    "enabled": true,
                    "annotations": {},
                    "parentRefs": value["parentRefs"],
                    "hostnames": value["hostnames"],
                    "rules": rules,
                });
            }
            Body::VerticalPodAutoscaler { spec } => {
                let mode = &spec.update_policy.update_mode;
                section(&mut self.plain, &key(name))["verticalAutoscaling"] =
                    json!({"enabled": true, "mode": mode});
            }
            Body::PodDisruptionBudget { spec } => {
                section(&mut self.plain, &key(name))["podDisruptionBudget"] =
                    json!({"enabled": true, "maxUnavailable": spec.max_unavailable});
            }
            Body::HorizontalPodAutoscaler { spec } => {
                let value = yaml::value(spec);
                let own = section(&mut self.plain, &key(name));
                let mut scaling = json!({
                    "enabled": true,
                    "minReplicas": value["minReplicas"],
                    "maxReplicas": value["maxReplicas"],
                });
                for metric in value["metrics"].as_array().into_iter().flatten() {
                    let resource = metric["resource"]["name"].as_str().unwrap_or_default();
                    scaling[resource] = metric["resource"]["target"]["averageUtilization"].clone();
                }
                own["autoscaling"] = scaling;
            }
            Body::Namespace {}
            | Body::ConfigMap(_)
            | Body::PersistentVolume { .. }
            | Body::Service { .. }
            | Body::Deployment { .. }
            | Body::DaemonSet { .. }
            | Body::Job { .. }
            | Body::CronJob { .. }
            | Body::NetworkPolicy { .. } => {}
        }
    }

    fn claim(&mut self, name: &str, spec: &ClaimSpec) {
        let size = spec.resources.requests.get("storage").cloned().unwrap_or_default();
        let class = spec.storage_class_name.clone().unwrap_or_default();
        section(&mut self.plain, "persistence")[key(name)] = json!({
            "size": size,
            "storageClass": class,
            "accessModes": spec.access_modes,
            "existingClaim": "",
        });
    }

    /// The name in values of a container, or of one with the same image.
    pub(super) fn container_key(&self, name: &str) -> Option<&str> {
        self.containers.get(name).map(String::as_str)
    }

    /// The key of a container with this image.
    pub(super) fn image_key(&self, image: &str) -> Option<&str> {
        self.images.get(image).map(String::as_str)
    }

    /// Makes a template depend on profiles: at least one of the owners must be enabled, and none of `unless`.
    pub(super) fn guarded(&self, (owners, unless): (&[String], &[String]), text: &str) -> String {
        let condition = match (self.enabled_condition(owners), self.enabled_condition(unless)) {
            (None, None) => return text.to_owned(),
            (Some(on), None) => on,
            (None, Some(off)) => format!("not ({off})"),
            (Some(on), Some(off)) => format!("and ({on}) (not ({off}))"),
        };
        format!("{{{{- if {condition} }}}}\n{text}{{{{- end }}}}\n")
    }

    /// A condition that any of these services is enabled. `None` if one always is, or there are none.
    pub(super) fn enabled_condition(&self, keys: &[String]) -> Option<String> {
        let mut names = BTreeSet::new();
        for owner in keys {
            names.extend(self.profiles.get(owner)?.iter().map(|name| key(name)));
        }
        let names: Vec<String> =
            names.into_iter().map(|name| format!(".Values.profiles.{name}")).collect();
        match names.as_slice() {
            [] => None,
            [one] => Some(one.clone()),
            several => Some(format!("or {}", several.join(" "))),
        }
    }

    /// `values.yaml`.
    pub(super) fn text(self) -> String {
        let mut text = String::from(
            "# Settings of this chart. Put changes into a file of your own: -f mine.yaml\n\
             # The names of objects are fixed, so install it only once in a namespace.\n",
        );
        for (key, value) in self.plain {
            let head = SECTIONS.iter().find(|(name, _)| *name == key).map(|(_, message)| *message);
            let head = head.or(self.origins.get(&key).map(String::as_str));
            let _ = match head {
                Some(message) => write!(text, "\n# {message}\n"),
                None => writeln!(text),
            };
            text.push_str(&yaml::yaml(&Value::Object([(key, value)].into_iter().collect())));
        }
        text
    }

    /// The values of secrets, if there are any.
    pub(super) fn secret_text(&self) -> Option<String> {
        if self.secrets.is_empty() {
            return None;
        }
        Some(yaml::yaml(&json!({"secrets": self.secrets})))
    }
}

/// A path with its port. `kind` is set if only this path matches.
fn path_entry(path: &Value, kind: Option<&Value>, port: &Value) -> Value {
    let mut value = json!({"path": path, "port": port});
    if let Some(kind) = kind {
        value["pathType"] = kind.clone();
    }
    value
}

/// Where services and jobs are in the Compose file, by their names in values.
fn source_locations(source: &ChartSource<'_>) -> BTreeMap<String, String> {
    let project = source.project;
    let services = project.services.keys().map(|name| format!("services.{name}"));
    let all = services.chain(project.jobs.keys().map(|name| format!("jobs.{name}")));
    let descriptions = all.map(|path| {
        let location = source.locations.find(&path);
        let location = location.map(|at| format!(" ({}:{})", report::base_name(&at.file), at.line));
        let name = path.split_once('.').map_or("", |(_, name)| name);
        (key(&names::label(name)), format!("`{path}`{}", location.unwrap_or_default()))
    });
    descriptions.collect()
}

/// Profiles by the services and jobs that have some.
fn profiles(source: &ChartSource<'_>) -> BTreeMap<String, Vec<String>> {
    let services = source
        .project
        .services
        .iter()
        .map(|(key, service)| (key.clone(), service.profiles.clone()));
    let jobs = source.project.jobs.iter().map(|(key, job)| {
        (key.clone(), serde_json::from_value(job["profiles"].clone()).unwrap_or_default())
    });
    services.chain(jobs).filter(|(_, profiles)| !profiles.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::key;

    #[test]
    fn value_keys_have_no_dashes() {
        assert_eq!(key("my-web-app"), "myWebApp");
        assert_eq!(key("db"), "db");
        assert_eq!(key("a-1"), "a_1");
        assert_eq!(key("config"), "config_");
    }
}
