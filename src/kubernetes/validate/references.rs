//! References between objects: names must exist, and selectors must match pods. The annotation `muster.dev/expects`
//! lists objects that exist in the cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{EXPECTS_ANNOTATION, Findings, Manifest, POD_NAME, items, object};

/// All manifests, indexed for lookups.
#[derive(Default)]
pub(super) struct ManifestIndex<'a> {
    /// The first object of each kind and name.
    objects: BTreeMap<(&'a str, &'a str), &'a Manifest>,
    /// Workloads by each label of their pods.
    by_label: BTreeMap<(&'a str, &'a str), Vec<&'a Manifest>>,
    /// HorizontalPodAutoscalers by the name of their target.
    scalers: BTreeMap<&'a str, Vec<&'a Manifest>>,
}

impl<'a> ManifestIndex<'a> {
    pub(super) fn new(manifests: &'a [Manifest]) -> Self {
        let mut known = Self::default();
        for manifest in manifests {
            known.objects.entry((&manifest.kind, &manifest.name)).or_insert(manifest);
            for label in pairs(labels(manifest)) {
                known.by_label.entry(label).or_default().push(manifest);
            }
            if manifest.kind == "HorizontalPodAutoscaler" {
                let target = manifest.text("/spec/scaleTargetRef/name").unwrap_or_default();
                known.scalers.entry(target).or_default().push(manifest);
            }
        }
        known
    }

    fn find(&self, kind: &str, name: &str) -> Option<&'a Manifest> {
        self.objects.get(&(kind, name)).copied()
    }

    /// Finds an object, or reports that it is missing.
    fn require(&self, kind: &str, name: &str, findings: &mut Findings) -> Option<&'a Manifest> {
        let found = self.find(kind, name);
        if found.is_none() {
            findings.add(format!("there is no {kind} `{name}`"));
        }
        found
    }

    /// The first workload whose pods have all these labels.
    fn selected_by(&self, selector: &Value) -> Option<&'a Manifest> {
        let wanted = pairs(Some(selector)).filter(|(key, _)| *key != POD_NAME);
        let wanted: Vec<(&str, &str)> = wanted.collect();
        let with_label = wanted.iter().map(|label| self.by_label.get(label));
        let fewest = with_label.map(|found| found.map_or(&[][..], Vec::as_slice));
        let fewest = fewest.min_by_key(|found| found.len())?;
        let has_all = |manifest: &&&Manifest| {
            let own = labels(manifest);
            wanted
                .iter()
                .all(|(key, value)| own.and_then(|own| own.get(key)?.as_str()) == Some(value))
        };
        fewest.iter().find(has_all).copied()
    }
}

/// The labels of the pods of a workload.
fn labels(manifest: &Manifest) -> Option<&Value> {
    manifest.template()?.pointer("/metadata/labels")
}

fn pairs(labels: Option<&Value>) -> impl Iterator<Item = (&str, &str)> {
    object(labels).map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default()))
}

/// Checks the references of one object.
pub(super) fn check(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    check_pod(manifest, known, findings);
    check_sub_paths(manifest, known, findings);
    match manifest.kind.as_str() {
        "Service" => check_selector(manifest.at("/spec/selector"), known, findings),
        "StatefulSet" => {
            let name = manifest.text("/spec/serviceName").unwrap_or_default();
            if !name.is_empty() {
                known.require("Service", name, findings);
            }
        }
        "PodDisruptionBudget" => check_disruption_budget(manifest, known, findings),
        "HorizontalPodAutoscaler" => check_hpa(manifest, known, findings),
        "VerticalPodAutoscaler" => check_vpa(manifest, known, findings),
        "Ingress" => check_ingress(manifest, known, findings),
        "HTTPRoute" => check_route(manifest, known, findings),
        "NetworkPolicy" => {
            check_selector(manifest.at("/spec/podSelector/matchLabels"), known, findings)
        }
        _ => {}
    }
}

/// Checks the ConfigMaps, Secrets and claims that pods use.
fn check_pod(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    let Some(spec) = manifest.template().and_then(|template| template.get("spec")) else { return };
    let expected = manifest.at("/metadata/annotations").and_then(|all| all.get(EXPECTS_ANNOTATION));
    let expected: Vec<&str> =
        expected.and_then(Value::as_str).unwrap_or_default().split(',').map(str::trim).collect();
    let mut wanted = BTreeSet::new();
    let mut add = |kind: &'static str, value: Option<&Value>, path: &str| {
        let Some(source) = value else { return };
        let is_optional = source.get("optional").and_then(Value::as_bool) == Some(true);
        let name = source.get(path).and_then(Value::as_str);
        if let Some(name) = name.filter(|_| !is_optional) {
            wanted.insert((kind, name.to_owned()));
        }
    };
    for volume in items(spec.get("volumes")) {
        add("ConfigMap", volume.get("configMap"), "name");
        add("Secret", volume.get("secret"), "secretName");
        add("PersistentVolumeClaim", volume.get("persistentVolumeClaim"), "claimName");
    }
    let mut keys = Vec::new();
    for container in items(spec.get("initContainers")).chain(items(spec.get("containers"))) {
        for from in items(container.get("envFrom")) {
            add("ConfigMap", from.get("configMapRef"), "name");
            add("Secret", from.get("secretRef"), "name");
        }
        for variable in items(container.get("env")) {
            let source = variable.get("valueFrom");
            for (kind, key) in [("ConfigMap", "configMapKeyRef"), ("Secret", "secretKeyRef")] {
                let reference = source.and_then(|source| source.get(key));
                add(kind, reference, "name");
                keys.extend(reference.map(|reference| (kind, reference)));
            }
        }
    }
    for (kind, name) in &wanted {
        if !expected.contains(&format!("{kind}/{name}").as_str()) {
            known.require(kind, name, findings);
        }
    }
    for (kind, reference) in keys {
        let text = |key: &str| reference.get(key).and_then(Value::as_str).unwrap_or_default();
        let (name, key) = (text("name"), text("key"));
        if let Some(target) = known.find(kind, name)
            && !has_key(target, key)
        {
            findings.add(format!("the {kind} `{name}` has no key `{key}`"));
        }
    }
}

/// Checks single files: each must be a key of its object.
fn check_sub_paths(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    let Some(spec) = manifest.template().and_then(|template| template.get("spec")) else { return };
    for container in items(spec.get("initContainers")).chain(items(spec.get("containers"))) {
        for mount in items(container.get("volumeMounts")) {
            let text = |key: &str| mount.get(key).and_then(Value::as_str);
            let (Some(volume), Some(path)) = (text("name"), text("subPath")) else { continue };
            let mut volumes = items(spec.get("volumes"));
            let Some(volume) =
                volumes.find(|candidate| candidate.get("name") == Some(&volume.into()))
            else {
                continue;
            };
            for (kind, key, name) in
                [("ConfigMap", "configMap", "name"), ("Secret", "secret", "secretName")]
            {
                let Some(source) = volume.get(key) else { continue };
                let name = source.get(name).and_then(Value::as_str).unwrap_or_default();
                let target = known.find(kind, name);
                let is_there = |object: &Manifest| {
                    source.get("items").is_some()
                        || has_key(object, path.split('/').next().unwrap_or(path))
                };
                if target.is_some_and(|manifest| !is_there(manifest)) {
                    findings.add(format!("the {kind} `{name}` has no key `{path}`"));
                }
            }
        }
    }
}

fn has_key(manifest: &Manifest, key: &str) -> bool {
    ["data", "stringData", "binaryData"]
        .iter()
        .any(|section| manifest.value.get(section).is_some_and(|data| data.get(key).is_some()))
}

fn check_selector(labels: Option<&Value>, known: &ManifestIndex<'_>, findings: &mut Findings) {
    if labels.is_some_and(|labels| known.selected_by(labels).is_none()) {
        findings.add("it matches no pods");
    }
}

/// Checks that nodes can be drained.
fn check_disruption_budget(
    manifest: &Manifest,
    known: &ManifestIndex<'_>,
    findings: &mut Findings,
) {
    let Some(labels) = manifest.at("/spec/selector/matchLabels") else { return };
    let Some(workload) = known.selected_by(labels) else {
        findings.add("it matches no pods");
        return;
    };
    let counts = manifest.number("/spec/minAvailable").zip(workload.number("/spec/replicas"));
    let needs_all = counts.is_some_and(|(min, replicas)| min >= replicas);
    if needs_all || manifest.number("/spec/maxUnavailable") == Some(0) {
        findings.add("it allows no disruption, so nodes cannot be drained");
    }
}

fn check_hpa(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    let text = |pointer: &str| manifest.text(pointer).unwrap_or_default();
    let (kind, name) = (text("/spec/scaleTargetRef/kind"), text("/spec/scaleTargetRef/name"));
    let Some(target) = known.require(kind, name, findings) else { return };
    if target.at("/spec/replicas").is_some() {
        findings.add(format!("{kind} `{name}` also sets `replicas`, which would undo its changes"));
    }
    let spec = target.template().and_then(|template| template.get("spec"));
    for metric in items(manifest.at("/spec/metrics")) {
        let resource = metric.pointer("/resource/name").and_then(Value::as_str);
        let Some(resource) = resource else { continue };
        if metric.pointer("/resource/target/averageUtilization").is_none() {
            continue;
        }
        let containers = items(spec.and_then(|spec| spec.get("containers")));
        let has = |container: &Value, section: &str| {
            let amounts = container.pointer(&format!("/resources/{section}"));
            amounts.is_some_and(|amounts| amounts.get(resource).is_some())
        };
        let mut missing =
            containers.filter(|container| !has(container, "requests") && !has(container, "limits"));
        if missing.next().is_some() {
            findings.add(format!("a container of `{name}` requests no `{resource}`"));
        }
    }
}

/// Checks that no other autoscaler uses the same resource, as the two would undo each other's changes.
fn check_vpa(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    let text = |pointer: &str| manifest.text(pointer).unwrap_or_default();
    let (kind, name) = (text("/spec/targetRef/kind"), text("/spec/targetRef/name"));
    let Some(target) = known.require(kind, name, findings) else { return };
    let spec = target.template().and_then(|template| template.get("spec"));
    let mut controlled = BTreeSet::new();
    for policy in items(manifest.at("/spec/resourcePolicy/containerPolicies")) {
        let text = |key: &str| policy.get(key).and_then(Value::as_str).unwrap_or_default();
        let wanted = text("containerName");
        let mut containers = items(spec.and_then(|spec| spec.get("containers")));
        if wanted != "*"
            && !containers.any(|container| container.get("name") == Some(&wanted.into()))
        {
            findings.add(format!("`{name}` has no container `{wanted}`"));
        }
        match policy.get("controlledResources") {
            None => controlled.extend(["cpu", "memory"]),
            Some(names) => controlled.extend(items(Some(names)).filter_map(Value::as_str)),
        }
    }
    if text("/spec/updatePolicy/updateMode") == "Off" {
        return;
    }
    for scaler in known.scalers.get(name).into_iter().flatten() {
        for metric in items(scaler.at("/spec/metrics")) {
            let resource = metric.pointer("/resource/name").and_then(Value::as_str);
            if let Some(resource) = resource.filter(|resource| controlled.contains(resource)) {
                let message = format!(
                    "`{}` also scales by `{resource}`: they would undo each other's changes",
                    scaler.name
                );
                findings.add(message);
            }
        }
    }
}

/// Routes of a Gateway.
fn check_route(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    if items(manifest.at("/spec/parentRefs")).next().is_none() {
        findings.add("it has no Gateway");
    }
    for rule in items(manifest.at("/spec/rules")) {
        for backend in items(rule.get("backendRefs")) {
            let name = backend.get("name").and_then(Value::as_str).unwrap_or_default();
            let is_service = backend.get("kind").is_none_or(|kind| *kind == "Service");
            if is_service && backend.get("namespace").is_none() {
                check_backend_port(known, (name, backend.get("port")), findings);
            }
        }
        for found in items(rule.get("matches")) {
            check_path(found.pointer("/path/value"), findings);
        }
    }
}

/// Checks the Service and port of a route.
fn check_backend_port(
    known: &ManifestIndex<'_>,
    (name, number): (&str, Option<&Value>),
    findings: &mut Findings,
) {
    let Some(target) = known.require("Service", name, findings) else { return };
    let mut ports = items(target.at("/spec/ports"));
    if number.is_some() && !ports.any(|port| port.get("port") == number) {
        findings.add(format!("the Service `{name}` has no such port"));
    }
}

fn check_path(value: Option<&Value>, findings: &mut Findings) {
    if !value.and_then(Value::as_str).unwrap_or("/").starts_with('/') {
        findings.add("a path does not start with `/`");
    }
}

fn check_ingress(manifest: &Manifest, known: &ManifestIndex<'_>, findings: &mut Findings) {
    for rule in items(manifest.at("/spec/rules")) {
        for path in items(rule.pointer("/http/paths")) {
            let service = path.pointer("/backend/service");
            let Some(name) =
                service.and_then(|service| service.get("name")).and_then(Value::as_str)
            else {
                continue;
            };
            let number = service.and_then(|service| service.pointer("/port/number"));
            check_backend_port(known, (name, number), findings);
            check_path(path.get("path"), findings);
        }
    }
}
