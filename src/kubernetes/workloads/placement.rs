//! Where pods go: constraints as node affinity, preferences as topology spread.

use super::pod::Pod;
use super::task::Task;
use crate::draft::Draft;
use crate::object::{
    Affinity, LabelSelector, Map, NodeAffinity, NodeRule, NodeSelector, NodeTerm, PodAffinity,
    PodSpec, PodTerm, TopologySpread,
};
use crate::service::{is_database, is_global, replicas};
use crate::unit::Unit;
use muster_model::Architecture;
use muster_translate::extensions::preferred_host;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
const NODE_GROUP_LABEL: &str = "muster.dev/node-group";
const ARCH_LABEL: &str = "kubernetes.io/arch";

/// Sets node selector, affinity and spread. `selector` matches the pods of the same workload.
pub(crate) fn set(draft: &mut Draft<'_>, unit: &Unit, selector: &Map, spec: &mut PodSpec) {
    platform(draft, unit, &mut spec.node_selector);
    let deploy = unit.service.deploy.as_ref();
    let placement = deploy.map(|deploy| deploy.placement.clone()).unwrap_or_default();
    let mut rules = Vec::new();
    for text in &placement.constraints {
        rules.extend(rule(draft, unit, text));
    }
    let same = LabelSelector { match_labels: selector.clone() };
    let mut affinity = Affinity::default();
    if !rules.is_empty() {
        let terms = vec![NodeTerm { match_expressions: rules }];
        let required = Some(NodeSelector { node_selector_terms: terms });
        affinity.node_affinity = Some(NodeAffinity { required });
    }
    let spread = |key: &str, when: &str| TopologySpread {
        max_skew: 1,
        topology_key: key.to_owned(),
        when_unsatisfiable: when.to_owned(),
        label_selector: same.clone(),
    };
    let per_node = placement.max_replicas_per_node.filter(|count| *count > 0);
    if per_node == Some(1) {
        let term =
            PodTerm { label_selector: same.clone(), topology_key: HOSTNAME_LABEL.to_owned() };
        affinity.pod_anti_affinity = Some(PodAffinity { required: vec![term] });
    } else if let Some(count) = per_node {
        let key = "deploy.placement.max_replicas_per_node";
        let reason =
            format!("pods are spread evenly over the nodes, but a node may get more than {count}");
        draft.approximated(unit, key, reason, "");
    }
    if !is_global(&unit.service) && replicas(&unit.service) > 1 {
        for preference in &placement.preferences {
            let Some(text) = &preference.spread else { continue };
            match label(text) {
                Some(key) if key != HOSTNAME_LABEL => {
                    spec.topology_spread_constraints.push(spread(&key, "ScheduleAnyway"));
                }
                Some(_) => {}
                None => {
                    let reason = format!("`{text}` is not a node label");
                    draft.ignored(unit, "deploy.placement.preferences", reason, "");
                }
            }
        }
        if per_node != Some(1) {
            spec.topology_spread_constraints.push(spread(HOSTNAME_LABEL, "ScheduleAnyway"));
        }
    } else if !placement.preferences.is_empty() {
        let reason = "it has a single pod, or one on each node";
        draft.ignored(unit, "deploy.placement.preferences", reason, "");
    }
    if unit.service.other.contains_key(preferred_host::KEY) {
        let reason = "Kubernetes does not move volumes between nodes";
        draft.ignored(
            unit,
            preferred_host::KEY,
            reason,
            "add a preferred node affinity to the pod",
        );
    }
    spec.affinity = (affinity != Affinity::default()).then_some(affinity);
}

/// Keeps pods that share claims on one node, and keeps a database from starting beside its terminating predecessor.
pub(crate) fn follow_claims(
    draft: &Draft<'_>,
    unit: &Unit,
    is_only_writer: bool,
    (spec, pod): (&mut PodSpec, &mut Pod),
) {
    let same_node = |key: &str, value: &str| {
        let label_selector =
            LabelSelector { match_labels: [(key.to_owned(), value.to_owned())].into() };
        Some(PodAffinity {
            required: vec![PodTerm { label_selector, topology_key: HOSTNAME_LABEL.to_owned() }],
        })
    };
    if let Some(group) = draft.storage.node_groups.get(&unit.key) {
        pod.metadata.labels.insert(NODE_GROUP_LABEL.to_owned(), group.clone());
        spec.affinity.get_or_insert_default().pod_affinity = same_node(NODE_GROUP_LABEL, group);
    }
    if is_only_writer
        && pod.templates.is_empty()
        && unit.task == Task::LongRunning
        && is_database(&unit.service)
    {
        spec.affinity.get_or_insert_default().pod_anti_affinity =
            same_node("app.kubernetes.io/name", &unit.name);
    }
}

/// The node label for an attribute of Swarm.
fn label(text: &str) -> Option<String> {
    let name = text.trim();
    let key = match name {
        "node.hostname" => HOSTNAME_LABEL,
        "node.zone" => "topology.kubernetes.io/zone",
        "node.platform.os" => "kubernetes.io/os",
        "node.platform.arch" => ARCH_LABEL,
        _ => name.strip_prefix("node.labels.").or(name.strip_prefix("engine.labels."))?,
    };
    crate::names::is_label_key(key).then(|| key.to_owned())
}

/// `node.labels.disk == ssd`.
fn rule(draft: &mut Draft<'_>, unit: &Unit, text: &str) -> Option<NodeRule> {
    let key = "deploy.placement.constraints";
    let (name, operator, value) = match (text.split_once("!="), text.split_once("==")) {
        (Some((name, value)), _) => (name, "NotIn", value.trim()),
        (None, Some((name, value))) => (name, "In", value.trim()),
        (None, None) => {
            draft.ignored(unit, key, format!("invalid constraint `{text}`"), "");
            return None;
        }
    };
    let Some(label) = label(name).filter(|_| crate::names::is_label_value(value)) else {
        let reason = format!("Kubernetes nodes have no equivalent of `{text}`");
        draft.ignored(unit, key, reason, "label the nodes and use `node.labels.NAME == VALUE`");
        return None;
    };
    if label != HOSTNAME_LABEL && !label.starts_with("kubernetes.io/") {
        let reason = format!("pods only run on nodes with the label `{label}`");
        draft.approximated(unit, key, reason, "set it with `kubectl label node`");
    }
    let value = match label.as_str() {
        ARCH_LABEL => Architecture::new(value).name().to_owned(),
        _ => value.to_owned(),
    };
    Some(NodeRule { key: label, operator: operator.to_owned(), values: vec![value] })
}

/// `linux/arm64/v8`.
fn platform(draft: &mut Draft<'_>, unit: &Unit, selector: &mut Map) {
    let Some(platform) = unit.service.platform.as_deref().filter(|text| !text.is_empty()) else {
        return;
    };
    let mut parts = platform.split('/');
    let first = parts.next().unwrap_or_default();
    let (os, arch) = match parts.next() {
        Some(arch) => (first, arch),
        None if matches!(first, "linux" | "windows") => (first, ""),
        None => ("linux", first),
    };
    let arch = Architecture::new(arch);
    for (key, value) in [("kubernetes.io/os", os), (ARCH_LABEL, arch.name())] {
        if !value.is_empty() && crate::names::is_label_value(value) {
            selector.insert(key.to_owned(), value.to_owned());
        }
    }
    if let Some(variant) = parts.next() {
        let reason = format!("no node label identifies the variant `{variant}`");
        draft.approximated(unit, "platform", reason, "");
    }
}
