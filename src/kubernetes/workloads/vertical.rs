//! `--vpa`: a VerticalPodAutoscaler, which is an add-on, for each workload that keeps running.
//!
//! It only changes requests, up to the limits in the file. It leaves out resources that a HorizontalPodAutoscaler
//! scales by, as the two would undo each other's changes. The bounds in `x-autoscale.vertical` apply, and without
//! `apply: true` it only recommends.

use crate::draft::Draft;
use crate::object::{
    Body, ContainerPolicy, Map, ResourcePolicy, Target, UpdatePolicy, VerticalSpec,
};
use crate::unit::Unit;
use crate::{Vpa, quantity};
use muster_model::{Bounds, Vertical};
use muster_translate::extensions::autoscale::{self, vertical};

/// The definition that the cluster needs.
const REQUIRED_CRD: &str = "CustomResourceDefinition/verticalpodautoscalers.autoscaling.k8s.io";
/// Resources that it can change.
const RESOURCES: [&str; 2] = ["cpu", "memory"];

/// Adds the autoscaler of a unit with `--vpa`.
pub(crate) fn add(draft: &mut Draft<'_>, unit: &Unit) {
    let Some(wanted) = draft.options.vpa else { return };
    let scaled = hpa_resources(draft, unit);
    let requested = autoscale::read(&unit.key, &unit.service).vertical;
    let wanted =
        if requested.is_none() && is_recommend_only(unit) { Vpa::Recommend } else { wanted };
    if requested.is_some() {
        let reason = "the autoscaler ignores `window`: it decides itself when to change requests";
        draft.approximated(unit, vertical::PATH, reason, "");
    }
    let free: Vec<&str> =
        RESOURCES.into_iter().filter(|name| scaled.iter().all(|other| other != name)).collect();
    let wanted = if free.is_empty() && wanted != Vpa::Recommend {
        let reason =
            "CPU and memory already control the number of pods, so requests are only recommended";
        let remedy = "scale the number of pods by one of the two only";
        draft.approximated(unit, autoscale::KEY, reason, remedy);
        Vpa::Recommend
    } else {
        wanted
    };
    let mut controlled = if free.is_empty() { RESOURCES.to_vec() } else { free };
    // Resources without bounds in the file stay unchanged.
    controlled.retain(|name| requested.is_none_or(|requested| bounds(&requested, name).is_some()));
    if controlled.is_empty() {
        return;
    }
    let policy = (controlled.as_slice(), requested.as_ref());
    let Some((target_ref, container_policies)) = target(draft, unit, policy) else { return };
    let (mode, min_replicas) = match wanted {
        Vpa::Recommend => ("Off", None),
        Vpa::Initial => ("Initial", None),
        // By default it does not replace single replicas.
        Vpa::Recreate => ("Recreate", Some(1)),
        Vpa::InPlace => ("InPlaceOrRecreate", Some(1)),
    };
    let spec = VerticalSpec {
        target_ref,
        update_policy: UpdatePolicy { update_mode: mode.to_owned(), min_replicas },
        resource_policy: ResourcePolicy { container_policies },
    };
    draft.add(unit, &unit.name, Body::VerticalPodAutoscaler { spec });
    draft.expected.insert(REQUIRED_CRD.to_owned());
}

/// Resources that the HorizontalPodAutoscaler of the unit scales by.
fn hpa_resources(draft: &Draft<'_>, unit: &Unit) -> Vec<String> {
    let entry = draft.entry("HorizontalPodAutoscaler", &unit.name);
    let Some(Body::HorizontalPodAutoscaler { spec }) = entry.map(|entry| &entry.object.body) else {
        return Vec::new();
    };
    spec.metrics.iter().map(|metric| metric.resource.name.clone()).collect()
}

/// Returns true for `vertical` without `apply: true`.
fn is_recommend_only(unit: &Unit) -> bool {
    let value = unit.service.other.get(autoscale::KEY);
    value.is_some_and(|value| value.get("vertical").is_some())
}

/// The bounds of a resource.
fn bounds(requested: &Vertical, name: &str) -> Option<Bounds> {
    if name == "cpu" { requested.cpu_millis } else { requested.memory }
}

/// An amount in the notation of Kubernetes.
fn amount(name: &str, value: u64) -> String {
    if name == "cpu" { quantity::cpus(value as f64 / 1000.0) } else { quantity::bytes(value) }
}

/// The workload, and a policy for each of its containers.
fn target(
    draft: &Draft<'_>,
    unit: &Unit,
    (controlled, asked): (&[&str], Option<&Vertical>),
) -> Option<(Target, Vec<ContainerPolicy>)> {
    let kinds = ["Deployment", "StatefulSet", "DaemonSet"];
    let entry = kinds.into_iter().find_map(|kind| draft.entry(kind, &unit.name))?;
    let (api_version, kind) = entry.object.body.kind();
    let template = entry.object.body.template()?;
    let side = |get: fn(Bounds) -> u64| -> Map {
        let entry_for =
            |name: &&str| Some((name.to_string(), amount(name, get(bounds(asked?, name)?))));
        controlled.iter().filter_map(entry_for).collect()
    };
    let (least, most) = (side(|bounds| bounds.min), side(|bounds| bounds.max));
    let policy = |container: &crate::object::Container| ContainerPolicy {
        container_name: container.name.clone(),
        controlled_resources: controlled.iter().map(|name| (*name).to_owned()).collect(),
        // Limits only change if the file has `vertical`.
        controlled_values: match asked {
            Some(_) => "RequestsAndLimits".to_owned(),
            None => "RequestsOnly".to_owned(),
        },
        min_allowed: least.clone(),
        max_allowed: match asked {
            Some(_) => most.clone(),
            None => filter_keys(&container.resources.limits, controlled),
        },
    };
    let target = Target {
        api_version: api_version.to_owned(),
        kind: kind.to_owned(),
        name: unit.name.clone(),
    };
    Some((target, template.spec.containers.iter().map(policy).collect()))
}

fn filter_keys(amounts: &Map, names: &[&str]) -> Map {
    let mut amounts = amounts.clone();
    amounts.retain(|name, _| names.contains(&name.as_str()));
    amounts
}
