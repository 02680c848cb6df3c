//! One object as a template, with the labels of the release and settings from the values.

use std::collections::BTreeSet;

use serde_json::{Map as JsonMap, Value, json};

use super::template::{Placeholders, text};
use super::values::{Values, key};
use super::{ChartSource, boilerplate, profiles};
use crate::File;
use crate::draft::Entry;
use crate::migration::HELPER_IMAGE;
use crate::object::{Body, ConfigMap, Secret};
use crate::output::revisions::{JOB_HASH_LEN, job_hash};
use crate::output::yaml;

/// The template, and the files that it reads.
pub(super) fn convert(
    entry: &Entry,
    values: &mut Values,
    source: &ChartSource<'_>,
) -> (String, Vec<File>) {
    let name = &entry.object.metadata.name;
    let mut object = yaml::value(&entry.object);
    let mut builder =
        TemplateBuilder { placeholders: Placeholders::for_object(&object), values, source, entry };
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.remove("namespace");
    }
    builder.labels(&mut object, "/metadata/labels");
    match &entry.object.body {
        Body::Ingress { .. } => {
            let labels = boilerplate::labels(&builder.values.chart, &label(entry));
            return (
                boilerplate::ingress((name, source.backend(name)), &key(name), &labels),
                Vec::new(),
            );
        }
        Body::HttpRoute { .. } => {
            let labels = boilerplate::labels(&builder.values.chart, &label(entry));
            let service = entry.object.metadata.labels.get("app.kubernetes.io/name");
            let service = service.map_or(name.as_str(), String::as_str);
            return (
                boilerplate::route((name, source.backend(service)), &key(name), &labels),
                Vec::new(),
            );
        }
        Body::VerticalPodAutoscaler { .. } => {
            let at = format!(".Values.{}.verticalAutoscaling", key(name));
            let mode = format!("{{{{ {at}.mode | quote }}}}");
            object["spec"]["updatePolicy"]["updateMode"] = builder.placeholders.inline(mode);
            let template = builder.placeholders.render(&object);
            return (format!("{{{{- if {at}.enabled }}}}\n{template}{{{{- end }}}}\n"), Vec::new());
        }
        Body::HorizontalPodAutoscaler { spec } => {
            let chart = builder.values.chart.clone();
            let kind = spec.scale_target_ref.kind.clone();
            let template = boilerplate::autoscaler(&chart, name, &key(name));
            return (template.replace("kind: Deployment", &format!("kind: {kind}")), Vec::new());
        }
        Body::ConfigMap(config) => return builder.config_map(name, config, object),
        Body::Secret(secret) => return (builder.secret(name, secret, object), Vec::new()),
        Body::PersistentVolumeClaim { .. } => {
            let at = format!(".Values.persistence.{}", key(name));
            let class = object.pointer("/spec/storageClassName").cloned();
            builder.claim(&mut object["spec"], &at, class);
            object["metadata"]["annotations"]["helm.sh/resource-policy"] = json!("keep");
            let check = format!(
                "include \"{}.checkNewClaim\" (dict \"root\" $ \"name\" \"{name}\")",
                builder.values.chart
            );
            let template = format!("{{{{- {check} }}}}\n{}", builder.placeholders.render(&object));
            return (
                format!("{{{{- if not {at}.existingClaim }}}}\n{template}{{{{- end }}}}\n"),
                Vec::new(),
            );
        }
        Body::Service { spec } if spec.cluster_ip.is_none() => {
            let at = format!(".Values.{}.service", key(source.values_name(entry)));
            object["spec"]["type"] = builder.placeholders.inline(format!("{{{{ {at}.type }}}}"));
            if let Some(policy) = &spec.external_traffic_policy {
                let piece = format!(
                    "{{{{- if eq {at}.type \"LoadBalancer\" }}}}\n@KEY@: {policy}\n{{{{- end }}}}"
                );
                object["spec"]["externalTrafficPolicy"] = builder.placeholders.line(piece);
            }
            object["metadata"]["annotations"] = builder.optional_key(&format!("{at}.annotations"));
            builder.selector(&mut object, "/spec/selector");
        }
        Body::Service { .. } => builder.selector(&mut object, "/spec/selector"),
        Body::PodDisruptionBudget { .. } => {
            let template = boilerplate::disruption_budget(&builder.values.chart, name, &key(name));
            return (template, Vec::new());
        }
        Body::NetworkPolicy { .. } => {
            builder.selector(&mut object, "/spec/podSelector/matchLabels")
        }
        Body::Deployment { .. } | Body::StatefulSet { .. } | Body::DaemonSet { .. } => {
            builder.selector(&mut object, "/spec/selector/matchLabels");
            builder.workload(name, &mut object, "/spec/template");
        }
        Body::Job { spec } => {
            let inputs =
                format!("list \"{}\" .Values .Chart.Version", job_hash(source.objects, spec));
            let hash = format!("{{{{ {inputs} | toJson | sha256sum | trunc {JOB_HASH_LEN} }}}}");
            object["metadata"]["name"] = builder.placeholders.inline(format!("{name}-{hash}"));
            builder.workload(name, &mut object, "/spec/template");
        }
        Body::CronJob { .. } => {
            let at = format!(".Values.{}", key(name));
            object["spec"]["schedule"] =
                builder.placeholders.inline(format!("{{{{ {at}.schedule | quote }}}}"));
            object["spec"]["suspend"] =
                builder.placeholders.inline(format!("{{{{ {at}.suspend }}}}"));
            builder.workload(name, &mut object, "/spec/jobTemplate/spec/template");
        }
        Body::Namespace {} | Body::PersistentVolume { .. } => {}
    }
    (builder.placeholders.render(&object), Vec::new())
}

/// What stands in `app.kubernetes.io/name`.
fn label(entry: &Entry) -> String {
    let label = entry.object.metadata.labels.get("app.kubernetes.io/name");
    label.cloned().unwrap_or_default()
}

/// A label or annotation as a further line of a piece.
fn line(key: &str, value: &Value) -> String {
    format!("\n  {}: {}", text(key), text(value.as_str().unwrap_or_default()))
}

/// The entries of the map `at` as quoted strings, after a filter.
fn quoted_entries(at: &str, filter: &str) -> String {
    format!(
        "\n  {{{{- range $name, $value := {at} }}}}\n  {{{{ $name | quote }}}}: {{{{ toString $value{filter} | quote }}}}\n  {{{{- end }}}}"
    )
}

/// Takes the keys out of an object.
fn take_keys(object: &mut Value) -> impl Iterator<Item = (String, Value)> + use<> {
    object.as_object_mut().map(std::mem::take).into_iter().flatten()
}

/// Names of objects that a pod refers to.
fn referenced_names<'a>(value: &'a Value, found: &mut BTreeSet<&'a str>) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                match value.as_str() {
                    Some(name) if matches!(key.as_str(), "name" | "secretName") => {
                        found.insert(name);
                    }
                    Some(_) | None => referenced_names(value, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| referenced_names(item, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

struct TemplateBuilder<'a> {
    placeholders: Placeholders,
    values: &'a mut Values,
    source: &'a ChartSource<'a>,
    entry: &'a Entry,
}

impl TemplateBuilder<'_> {
    fn optional_key(&mut self, at: &str) -> Value {
        self.placeholders.line(boilerplate::optional_key(at))
    }

    /// Replaces the labels of the project with those of the release. Keeps all others.
    fn labels(&mut self, object: &mut Value, pointer: &str) {
        self.common(object, pointer, "labels");
    }

    /// The labels that pods are found by.
    fn selector(&mut self, object: &mut Value, pointer: &str) {
        self.common(object, pointer, "selectorLabels");
    }

    fn common(&mut self, object: &mut Value, pointer: &str, helper: &str) {
        let Some(value) = object.pointer_mut(pointer) else { return };
        let Some(labels) = value.as_object() else { return };
        let name = labels.get("app.kubernetes.io/name").and_then(Value::as_str).unwrap_or_default();
        let chart = &self.values.chart;
        let mut piece = format!(
            "@KEY@:\n  {{{{- include \"{chart}.{helper}\" (dict \"root\" $ \"name\" \"{name}\") | nindent @INDENT@ }}}}"
        );
        for (key, label) in labels.iter().filter(|(key, _)| !key.starts_with("app.kubernetes.io/"))
        {
            piece.push_str(&line(key, label));
        }
        *value = self.placeholders.line(piece);
    }

    /// Inserts the settings of a workload.
    fn workload(&mut self, name: &str, object: &mut Value, template: &str) {
        let own = self.values.container_key(name).map_or_else(|| key(name), str::to_owned);
        let at = format!(".Values.{own}");
        match object["kind"].as_str().unwrap_or_default() {
            "Deployment" => {
                let piece = format!(
                    "{{{{- if not {at}.autoscaling.enabled }}}}\n@KEY@: {{{{ {at}.replicas }}}}\n{{{{- end }}}}"
                );
                // Before the selector, where people look for it.
                let spec = take_keys(&mut object["spec"]).filter(|(key, _)| key != "replicas");
                let first = ("replicas".to_owned(), self.placeholders.line(piece));
                object["spec"] = std::iter::once(first).chain(spec).collect();
            }
            "StatefulSet" if object.pointer("/spec/replicas").is_some() => {
                object["spec"]["replicas"] =
                    self.placeholders.inline(format!("{{{{ {at}.replicas }}}}"));
            }
            _ => {}
        }
        let claims = object.pointer_mut("/spec/volumeClaimTemplates").and_then(Value::as_array_mut);
        for claim in claims.into_iter().flatten() {
            let claim_name = claim.pointer("/metadata/name").and_then(Value::as_str);
            let at = format!(".Values.persistence.{}", key(claim_name.unwrap_or_default()));
            let class = claim.pointer("/spec/storageClassName").cloned();
            self.claim(&mut claim["spec"], &at, class);
            self.selector(claim, "/metadata/labels");
        }
        let Some(template) = object.pointer_mut(template) else { return };
        self.annotations(template, &at);
        self.labels(template, "/metadata/labels");
        self.pod(&mut template["spec"], &at);
    }

    /// Adds hashes of ConfigMaps and Secrets, so that a change replaces the pods.
    fn annotations(&mut self, template: &mut Value, at: &str) {
        let mut piece = String::from("@KEY@:");
        let annotations = template.pointer("/metadata/annotations").and_then(Value::as_object);
        for (key, value) in annotations.into_iter().flatten() {
            piece.push_str(&line(key, value));
        }
        let mut read = BTreeSet::new();
        referenced_names(&template["spec"], &mut read);
        let mut has_static = annotations.is_some_and(|all| !all.is_empty());
        for name in read {
            for kind in ["ConfigMap", "Secret"] {
                if self.source.objects.find(kind, name).is_none() {
                    continue;
                }
                let file = format!("{name}-{}.yaml", kind.to_ascii_lowercase());
                piece.push_str(&format!(
                    "\n  checksum/{}-{name}: {{{{ include (print $.Template.BasePath \"/{file}\") . | sha256sum }}}}",
                    kind.to_ascii_lowercase(),
                ));
                has_static = true;
            }
        }
        let more = format!("{at}.podAnnotations");
        let piece = if has_static {
            format!(
                "{piece}\n{{{{- with {more} }}}}\n  {{{{- toYaml . | nindent @INDENT@ }}}}\n{{{{- end }}}}"
            )
        } else {
            boilerplate::optional_key(&more)
        };
        let labels = template["metadata"]["labels"].take();
        template["metadata"] =
            json!({"annotations": self.placeholders.line(piece), "labels": labels});
    }

    fn pod(&mut self, spec: &mut Value, at: &str) {
        let mut first = json!({"imagePullSecrets": self.optional_key(".Values.imagePullSecrets")});
        for (key, value) in take_keys(spec) {
            if !matches!(key.as_str(), "imagePullSecrets" | "nodeSelector" | "affinity") {
                first[key] = value;
            }
        }
        first["securityContext"] = self.optional_key(&format!("{at}.podSecurityContext"));
        for key in ["nodeSelector", "affinity", "tolerations"] {
            first[key] = self.optional_key(&format!("{at}.{key}"));
        }
        for list in ["initContainers", "containers"] {
            let containers = first.get_mut(list).and_then(Value::as_array_mut);
            for container in containers.into_iter().flatten() {
                self.container(container);
            }
        }
        profiles::set(&mut first, self.entry, self.values, &mut self.placeholders);
        let volumes = first.get_mut("volumes").and_then(Value::as_array_mut);
        for volume in volumes.into_iter().flatten() {
            let Some(name) = volume.pointer_mut("/persistentVolumeClaim/claimName") else {
                continue;
            };
            let claim = name.as_str().unwrap_or_default().to_owned();
            if self.source.objects.find("PersistentVolumeClaim", &claim).is_some() {
                let at = format!(".Values.persistence.{}", key(&claim));
                *name = self
                    .placeholders
                    .inline(format!("{{{{ {at}.existingClaim | default \"{claim}\" | quote }}}}"));
            }
        }
        *spec = first;
    }

    fn container(&mut self, container: &mut Value) {
        let name = container["name"].as_str().unwrap_or_default().to_owned();
        let image = container["image"].as_str().unwrap_or_default().to_owned();
        let chart = self.values.chart.clone();
        let own = self.values.container_key(&name).map(str::to_owned);
        let all = super::containers(&self.entry.object.body);
        let find = |name: &String| all.iter().find(|other| other.name == *name);
        let helped = find(&name).and_then(|helper| find(helper.helper_of.as_ref()?));
        let of_helped = helped.filter(|other| other.image == image).map(|other| key(&other.name));
        let of_image = own.clone().or(of_helped).or_else(|| {
            self.values.image_key(&image).filter(|_| image != HELPER_IMAGE).map(str::to_owned)
        });
        let mut first = json!({"name": name});
        if let Some(key) = of_image {
            let at = format!(".Values.{key}.image");
            first["image"] = self.placeholders.inline(format!(
                "{{{{ include \"{chart}.image\" (dict \"root\" $ \"image\" {at}) | quote }}}}"
            ));
            first["imagePullPolicy"] = self.placeholders.line(format!(
                "{{{{- with {at}.pullPolicy }}}}\n@KEY@: {{{{ . }}}}\n{{{{- end }}}}"
            ));
        } else if image == HELPER_IMAGE {
            first["image"] = self.placeholders.inline("{{ .Values.helperImage | quote }}");
        }
        if let Some(helped) = helped {
            first["resources"] =
                self.optional_key(&format!(".Values.{}.resources", key(&helped.name)));
        }
        if let Some(own) = &own {
            first["securityContext"] = self.optional_key(&format!(".Values.{own}.securityContext"));
        }
        let before = ["command", "args", "workingDir", "stdin", "tty", "ports", "envFrom"];
        let mut rest: JsonMap<String, Value> = take_keys(container).collect();
        for key in before {
            if let Some(value) = rest.shift_remove(key) {
                first[key] = value;
            }
        }
        if let Some(own) = own {
            let at = format!(".Values.{own}");
            first["env"] = self.env(rest.get("env"), &format!("{at}.env"));
            first["resources"] = self.optional_key(&format!("{at}.resources"));
        }
        for (key, value) in rest {
            if first.get(&key).is_none() {
                first[key] = value;
            }
        }
        *container = first;
    }

    /// Reads variables from the values, except for references to Secrets.
    fn env(&mut self, env: Option<&Value>, at: &str) -> Value {
        let fixed = env.and_then(Value::as_array).into_iter().flatten();
        let fixed: Vec<&Value> = fixed.filter(|item| item.get("valueFrom").is_some()).collect();
        let range = "  {{- range $name, $value := @FROM@ }}\n  - name: {{ $name | quote }}\n    value: {{ tpl \
                     (toString $value) $ | quote }}\n  {{- end }}";
        if fixed.is_empty() {
            let range = range.replace("@FROM@", ".");
            return self
                .placeholders
                .line(format!("{{{{- with {at} }}}}\n@KEY@:\n{range}\n{{{{- end }}}}"));
        }
        let range = range.replace("@FROM@", at).replace("\n  ", "\n");
        // A value can only refer to variables that come before it.
        fixed.into_iter().cloned().chain([self.placeholders.item(range.trim_start())]).collect()
    }

    fn claim(&mut self, spec: &mut Value, at: &str, class: Option<Value>) {
        spec["accessModes"] = self.optional_key(&format!("{at}.accessModes"));
        spec["resources"]["requests"]["storage"] =
            self.placeholders.inline(format!("{{{{ {at}.size | quote }}}}"));
        // An empty class selects volumes without a class, and is no setting.
        if class != Some(json!("")) {
            let piece = format!(
                "{{{{- with {at}.storageClass }}}}\n@KEY@: {{{{ . | quote }}}}\n{{{{- end }}}}"
            );
            spec["storageClassName"] = self.placeholders.line(piece);
        }
    }

    /// Settings from files of the chart, or from values.
    fn config_map(
        &mut self,
        name: &str,
        config: &ConfigMap,
        mut object: Value,
    ) -> (String, Vec<File>) {
        if self.values.env_config_maps.contains(name) {
            let at = format!(".Values.config.{}", key(name));
            object["data"] = self.placeholders.line(format!("@KEY@:{}", quoted_entries(&at, "")));
            return (self.placeholders.render(&object), Vec::new());
        }
        for key in config.data.keys() {
            let content = format!("{{{{ .Files.Get \"files/{name}/{key}\" | toJson }}}}");
            object["data"][key] = self.placeholders.inline(content);
        }
        let file = |(key, text): (&String, &String)| File {
            path: format!("files/{name}/{key}"),
            text: text.clone(),
        };
        (self.placeholders.render(&object), config.data.iter().map(file).collect())
    }

    fn secret(&mut self, name: &str, secret: &Secret, mut object: Value) -> String {
        let at = format!(".Values.secrets.{}", key(name));
        // A key that is removed from `stringData` stays in the Secret.
        let mut data = format!("@KEY@:{}", quoted_entries(&format!("{at}.values"), " | b64enc"));
        if !secret.data.is_empty() {
            data.push_str(&quoted_entries(&format!("{at}.bytes"), ""));
        }
        object = take_keys(&mut object).filter(|(key, _)| key != "stringData").collect();
        object["data"] = self.placeholders.line(data);
        let template = self.placeholders.render(&object);
        format!("{{{{- if {at}.create }}}}\n{template}{{{{- end }}}}\n")
    }
}
