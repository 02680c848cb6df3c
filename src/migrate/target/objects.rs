//! Reads Kubernetes objects, and derives the temporary pods of a migration from its workloads. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::program::{items, text};
use muster_kubernetes::{HELPER_IMAGE, parse_quantity};

pub(crate) const CLAIM: &str = "PersistentVolumeClaim";
/// The annotation of claims with the id of the migration that fills them.
pub(crate) const OWNER_ANNOTATION: &str = "muster.dev/migration";
/// The label of temporary pods, with the project.
pub(crate) const HELPER_LABEL: &str = "muster.dev/migrating";
/// The folder in which a helper pod mounts each claim by name.
pub(crate) const CLAIMS_FOLDER: &str = "/to";
/// The kinds that are running or have run when a project is up.
pub(crate) const WORKLOADS: [&str; 4] = ["Deployment", "StatefulSet", "DaemonSet", "Job"];

pub(crate) fn kind(object: &Value) -> &str {
    text(&object["kind"])
}

pub(crate) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// Returns one of the recommended labels.
pub(crate) fn label<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["labels"][format!("app.kubernetes.io/{key}")])
}

pub(crate) fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

pub(crate) fn of_kind<'a>(
    objects: &'a [Value],
    wanted: &'a str,
) -> impl Iterator<Item = &'a Value> + Clone {
    objects.iter().filter(move |object| kind(object) == wanted)
}

/// Returns the selector of a project's objects.
pub(crate) fn selector(instance: &str) -> String {
    format!("app.kubernetes.io/instance={instance},app.kubernetes.io/part-of={instance}")
}

pub(crate) fn quantity(value: &Value) -> f64 {
    value.as_f64().or_else(|| parse_quantity(text(value))).unwrap_or_default()
}

pub(crate) fn claim_size(claim: &Value) -> &Value {
    &claim["spec"]["resources"]["requests"]["storage"]
}

pub(crate) fn pod_spec(workload: &Value) -> Option<&Value> {
    workload
        .pointer("/spec/template/spec")
        .or(workload.pointer("/spec/jobTemplate/spec/template/spec"))
}

pub(crate) fn replicas(workload: &Value) -> u64 {
    workload["spec"]["replicas"].as_u64().unwrap_or(1)
}

pub(crate) fn containers(spec: &Value) -> impl Iterator<Item = &Value> {
    items(&spec["containers"]).chain(items(&spec["initContainers"]))
}

pub(crate) fn mounted_claims(spec: &Value) -> impl Iterator<Item = &str> {
    items(&spec["volumes"])
        .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
}

pub(crate) fn is_route(object: &Value) -> bool {
    matches!(kind(object), "Ingress" | "HTTPRoute")
}

/// Returns true if the object lets clients outside the cluster reach pods.
pub(crate) fn accepts_external_traffic(object: &Value) -> bool {
    let uses_node = |spec: &Value| {
        spec["hostNetwork"] == true
            || containers(spec)
                .flat_map(|one| items(&one["ports"]))
                .any(|port| port["hostPort"].is_u64())
    };
    is_route(object)
        || matches!(text(&object["spec"]["type"]), "NodePort" | "LoadBalancer")
        || pod_spec(object).is_some_and(uses_node)
}

/// Returns a pod of a workload for a dry run.
pub(crate) fn sample_pod(workload: &Value) -> Option<Value> {
    let mut spec = pod_spec(workload)?.clone();
    let templates = items(&workload["spec"]["volumeClaimTemplates"]);
    let templates = templates.map(|claim| json!({"name": name(claim), "emptyDir": {}}));
    spec["volumes"] = items(&spec["volumes"]).cloned().chain(templates).collect();
    let metadata = json!({"generateName": format!("{}-", name(workload))});
    Some(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
}

/// Claims that must be on one node, and the pods that mount them.
#[derive(Debug, Default)]
pub(crate) struct Group<'a> {
    pub(crate) claims: BTreeSet<String>,
    specs: Vec<&'a Value>,
}

/// Groups the claims that get data. A class with `WaitForFirstConsumer` creates a disk where its first pod runs, so one
/// helper has to mount all claims that pods use together.
pub(crate) fn groups<'a>(objects: &'a [Value], filled: &BTreeSet<&str>) -> Vec<Group<'a>> {
    let alone = |claim: &&str| Group { claims: [(*claim).to_owned()].into(), specs: Vec::new() };
    let mut groups: Vec<Group<'_>> = filled.iter().map(alone).collect();
    for (workload, spec) in objects.iter().filter_map(|one| Some((one, pod_spec(one)?))) {
        let first = workload["spec"]["ordinals"]["start"].as_u64().unwrap_or_default();
        for ordinal in first..first + replicas(workload).max(1) {
            let own = items(&workload["spec"]["volumeClaimTemplates"]);
            let own = own.map(|claim| format!("{}-{}-{ordinal}", name(claim), name(workload)));
            let claims: BTreeSet<String> =
                mounted_claims(spec).map(str::to_owned).chain(own).collect();
            let mut merged = Group { claims: claims.clone(), specs: vec![spec] };
            for group in groups.extract_if(.., |group| !group.claims.is_disjoint(&claims)) {
                merged.claims.extend(group.claims);
                merged.specs.extend(group.specs);
            }
            groups.push(merged);
        }
    }
    groups.retain_mut(|group| {
        group.claims.retain(|claim| filled.contains(claim.as_str()));
        !group.claims.is_empty()
    });
    groups
}

/// Returns a pod that runs on a node on which the pods with these specs may run.
fn helper_pod(instance: &str, specs: &[&Value], container: &Value) -> Value {
    let mut spec = json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "containers": [container],
        "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
    });
    let mut expressions = Vec::new();
    for other in specs {
        for (key, value) in other["nodeSelector"].as_object().into_iter().flatten() {
            spec["nodeSelector"][key] = value.clone();
        }
        for key in
            ["tolerations", "imagePullSecrets"].into_iter().filter(|key| other[key].is_array())
        {
            spec[key] = other[key].clone();
        }
        // Constraints of Compose have no alternatives, so there is one term.
        let required =
            &other["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        expressions.extend(items(&required["nodeSelectorTerms"][0]["matchExpressions"]));
    }
    if !expressions.is_empty() {
        spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!({"nodeSelectorTerms": [{"matchExpressions": expressions}]});
    }
    let metadata = json!({
        "generateName": "muster-migrate-",
        "labels": {HELPER_LABEL: instance, "sidecar.istio.io/inject": "false"},
    });
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
}

impl Group<'_> {
    /// Returns the pod that receives the data. With the resources of a workload, it fits where the workload fits.
    /// Limits would slow it down, so it only has them if a quota requires them.
    pub(crate) fn receiver(&self, instance: &str, has_limits: bool) -> Value {
        let all = self.specs.iter().map(|spec| &spec["containers"][0]["resources"]);
        let largest = all.max_by_key(|one| {
            quantity(&one["requests"]["memory"]).max(quantity(&one["limits"]["memory"])) as u64
        });
        let mut resources = largest.cloned().unwrap_or_default();
        if let Some(limits) = resources["limits"].as_object_mut() {
            limits.retain(|key, _| has_limits || !matches!(key.as_str(), "cpu" | "memory"));
        }
        let (mut mounts, mut volumes) = (Vec::new(), Vec::new());
        for (index, claim) in self.claims.iter().enumerate() {
            let name = format!("claim-{index}");
            mounts.push(json!({"name": name, "mountPath": format!("{CLAIMS_FOLDER}/{claim}")}));
            volumes.push(json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}));
        }
        let container = json!({
            "name": "helper",
            "image": HELPER_IMAGE,
            "command": ["sh", "-c", "trap exit TERM; sleep 2147483647 & wait"],
            "resources": resources,
            "volumeMounts": mounts,
        });
        let mut pod = helper_pod(instance, &self.specs, &container);
        pod["spec"]["volumes"] = volumes.into();
        pod
    }
}

/// Returns a pod for each image, which pulls it and then fails to start: no code of the project may run yet.
pub(crate) fn pullers<'a>(objects: &'a [Value], instance: &str) -> BTreeMap<&'a str, Value> {
    let mut pods = BTreeMap::new();
    for spec in objects.iter().filter_map(pod_spec) {
        for original in containers(spec) {
            let container = json!({
                "name": "helper",
                "image": original["image"],
                "imagePullPolicy": original["imagePullPolicy"],
                "command": ["/muster-only-pulls-this-image"],
                "resources": original["resources"],
                "securityContext": {
                    "runAsNonRoot": true,
                    "allowPrivilegeEscalation": false,
                    "capabilities": {"drop": ["ALL"]},
                },
            });
            pods.entry(text(&original["image"]))
                .or_insert_with(|| helper_pod(instance, &[spec], &container));
        }
    }
    pods
}
