//! Decides from a project's objects whether it is ready, and where clients reach it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::objects::{WORKLOADS, kind, label, name, of_kind, replicas};
use crate::program::{items, text};

#[derive(Debug, Default)]
pub(crate) struct Readiness {
    /// The workloads that are not ready, with their state.
    pub(crate) pending: BTreeMap<String, String>,
    /// Whether waiting is pointless.
    pub(crate) has_failed: bool,
    pub(crate) n_restarts: u64,
}

fn statuses(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["status"]["initContainerStatuses"]).chain(items(&pod["status"]["containerStatuses"]))
}

/// Returns the status of the first container that keeps a pod from being ready.
pub(crate) fn blocking_container(pod: &Value) -> Option<&Value> {
    statuses(pod).find(|status| status["ready"] != true)
}

fn has_condition(object: &Value, condition: &str) -> bool {
    items(&object["status"]["conditions"])
        .any(|one| one["type"] == condition && one["status"] == "True")
}

fn is_ready(workload: &Value) -> bool {
    let count = |key: &str| workload["status"][key].as_u64().unwrap_or_default();
    let is_observed =
        Some(count("observedGeneration")) >= workload["metadata"]["generation"].as_u64();
    match kind(workload) {
        "Job" => {
            workload["spec"]["suspend"] == true
                || workload["spec"]["parallelism"] == 0
                || has_condition(workload, "Complete")
        }
        "DaemonSet" => {
            is_observed && count("numberReady") >= count("desiredNumberScheduled").max(1)
        }
        _ => is_observed && count("readyReplicas") >= replicas(workload),
    }
}

impl Readiness {
    /// `expected` has the label `name` of each workload. `objects` has workloads and pods.
    pub(crate) fn of(expected: &BTreeSet<String>, objects: &[Value]) -> Self {
        let mut result = Self::default();
        for service in expected {
            let own = objects.iter().filter(|one| label(one, "name") == service);
            let workloads: Vec<_> =
                own.clone().filter(|one| WORKLOADS.contains(&kind(one))).collect();
            let pods: Vec<_> = own.filter(|one| kind(one) == "Pod").collect();
            result.n_restarts += pods
                .iter()
                .flat_map(|pod| statuses(pod))
                .filter_map(|one| one["restartCount"].as_u64())
                .sum::<u64>();
            let state = if workloads.is_empty() {
                "missing"
            } else if workloads.iter().all(|one| is_ready(one)) {
                continue;
            } else if workloads.iter().any(|one| has_condition(one, "Failed")) {
                result.has_failed = true;
                "failed"
            } else {
                match pods.iter().find_map(|pod| blocking_container(pod)) {
                    Some(status) if status["restartCount"] != 0 => "keeps exiting",
                    Some(status) if text(&status["name"]).ends_with("-wait") => {
                        "waits for its dependencies"
                    }
                    Some(status) if status["state"]["running"].is_object() => {
                        "running, but not ready"
                    }
                    None if pods.is_empty() => "has no pod",
                    Some(_) | None => "starting",
                }
            };
            result.pending.insert(service.clone(), state.to_owned());
        }
        result
    }

    pub(crate) fn describe(&self) -> String {
        self.pending
            .iter()
            .map(|(name, state)| format!("`{name}` ({state})"))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Returns the addresses of each service. `objects` has Services, routes and pods.
pub(crate) fn addresses(objects: &[Value]) -> BTreeMap<String, BTreeSet<String>> {
    let node =
        of_kind(objects, "Pod").find_map(|pod| pod["status"]["hostIP"].as_str()).unwrap_or("NODE");
    let mut all = BTreeMap::<String, BTreeSet<String>>::new();
    for object in objects {
        let mut add =
            |address| all.entry(label(object, "name").to_owned()).or_default().insert(address);
        let (spec, balancer) = (&object["spec"], &object["status"]["loadBalancer"]["ingress"][0]);
        let outer = balancer["ip"].as_str().or(balancer["hostname"].as_str());
        for port in items(&spec["ports"]) {
            match (outer, port["nodePort"].as_u64()) {
                (Some(outer), _) => add(format!("{outer}:{}", port["port"])),
                (None, Some(port)) => add(format!("{node}:{port}")),
                (None, None) if name(object) != label(object, "name") => false,
                (None, None) => add(format!(
                    "{}.{}.svc:{}",
                    name(object),
                    text(&object["metadata"]["namespace"]),
                    port["port"]
                )),
            };
        }
        for rule in items(&spec["rules"]) {
            let has_tls = items(&spec["tls"])
                .flat_map(|tls| items(&tls["hosts"]))
                .any(|host| *host == rule["host"]);
            let (scheme, host) = (
                if has_tls { "https" } else { "http" },
                rule["host"].as_str().or(outer).unwrap_or("*"),
            );
            for path in items(&rule["http"]["paths"]) {
                add(format!("{scheme}://{host}{}", text(&path["path"])));
            }
        }
        for host in items(&spec["hostnames"]) {
            add(text(host).to_owned());
        }
    }
    all
}
