//! `depends_on` and `pre_start` as init containers.
//!
//! A service that others wait for to complete (`service_completed_successfully`) runs as an init container in their
//! pods.

use std::collections::{BTreeMap, BTreeSet};

use super::pod::Pod;
use super::{container, waits};
use crate::draft::Draft;
use crate::names;
use crate::object::{Container, PodSpec};
use crate::service::replicas;
use crate::unit::{Unit, Units};
use muster_compose::project::{DependsOnCondition, Deploy, MountType};
use muster_model::is_within;

/// Adds the containers that prepare volumes, first, as Docker does that before anything starts. Gives each helper the
/// resources of the container that it works for: a ResourceQuota requires some, and these do not raise the pod's total.
pub(crate) fn finish(pod: &mut Pod, spec: &mut PodSpec) {
    share_mounts(pod, spec);
    spec.init_containers.splice(..0, std::mem::take(&mut pod.preparers));
    let all = spec.init_containers.iter().chain(&spec.containers);
    let resources: BTreeMap<_, _> =
        all.map(|container| (container.name.clone(), container.resources.clone())).collect();
    for helper in &mut spec.init_containers {
        let Some(name) = &helper.helper_of else { continue };
        helper.resources = resources.get(name).cloned().unwrap_or_default();
        let owners = pod.container_owners.get(name).cloned().unwrap_or_default();
        pod.container_owners.insert(helper.name.clone(), owners);
    }
}

/// The init containers of a pod, in order.
pub(crate) fn convert(
    draft: &mut Draft<'_>,
    units: &Units,
    pod_services: &[&Unit],
    pod: &mut Pod,
) -> Vec<Container> {
    let mut builder = InitBuilder {
        units,
        pod_services,
        created: BTreeMap::new(),
        visited: BTreeSet::new(),
        owner: String::new(),
        containers: Vec::new(),
    };
    for unit in pod_services {
        builder.owner.clone_from(&unit.key);
        builder.visited.clear();
        builder.add_dependencies(draft, unit, pod);
    }
    for unit in pod_services {
        let first = builder.containers.len();
        builder.containers.extend(waits::convert(draft, units, pod_services, unit));
        steps(draft, unit, pod, &mut builder.containers);
        for container in &builder.containers[first..] {
            pod.container_owners.entry(container.name.clone()).or_default().push(unit.key.clone());
        }
    }
    builder.containers
}

struct InitBuilder<'a> {
    units: &'a Units,
    pod_services: &'a [&'a Unit],
    /// Names of the containers that wait for a unit, or run it, by its key.
    created: BTreeMap<String, Vec<String>>,
    /// Units that were visited for the current one.
    visited: BTreeSet<String>,
    /// The key of the current unit.
    owner: String,
    containers: Vec<Container>,
}

impl InitBuilder<'_> {
    fn add_dependencies(&mut self, draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod) {
        for (key, wanted) in &unit.service.depends_on {
            let path = format!("depends_on.{key}.condition");
            let Some(other) = self.units.get(key).cloned() else {
                let reason = format!("nothing waits for `{key}`, as it is not exported");
                draft.ignored(unit, &path, reason, "");
                continue;
            };
            // Docker Compose neither runs nor awaits a service without replicas.
            if wanted.condition == DependsOnCondition::CompletedSuccessfully
                && replicas(&other.service) > 0
            {
                if !wanted.required {
                    let reason = format!("the pod does not start unless `{key}` succeeds");
                    draft.approximated(unit, &format!("depends_on.{key}.required"), reason, "");
                }
                self.wait_for_completed(draft, unit, &other, pod);
            }
        }
    }

    /// Returns true if another unit has no containers yet. If it has some, the current unit becomes their owner too.
    fn is_new(&self, other: &Unit, pod: &mut Pod) -> bool {
        for name in self.created.get(&other.key).into_iter().flatten() {
            let owners = pod.container_owners.entry(name.clone()).or_default();
            if !owners.contains(&self.owner) {
                owners.push(self.owner.clone());
            }
        }
        !self.created.contains_key(&other.key)
    }

    /// Records that the containers from `first` on belong to another unit.
    fn record_containers(&mut self, other: &Unit, first: usize, pod: &mut Pod) {
        let names = self.containers[first..].iter().map(|container| container.name.clone());
        self.created.insert(other.key.clone(), names.collect());
        self.is_new(other, pod);
    }

    fn wait_for_completed(
        &mut self,
        draft: &mut Draft<'_>,
        unit: &Unit,
        other: &Unit,
        pod: &mut Pod,
    ) {
        if !self.units.is_init_container(&other.key) {
            let reason = format!("nothing waits for `{}`, as it is part of another pod", other.key);
            draft.ignored(unit, &format!("depends_on.{}.condition", other.key), reason, "");
            return;
        }
        if !self.visited.insert(other.key.clone()) {
            return;
        }
        self.add_dependencies(draft, other, pod);
        if !self.is_new(other, pod) {
            return;
        }
        let first = self.containers.len();
        self.containers.extend(waits::convert(draft, self.units, self.pod_services, other));
        steps(draft, other, pod, &mut self.containers);
        let mut container = container::convert(draft, other, pod);
        container.ports.clear();
        self.containers.push(container);
        self.record_containers(other, first, pod);
        let waiting = self.units.completion_dependents(&other.key);
        let waiting: Vec<String> = waiting.iter().map(|unit| unit.key.clone()).collect();
        let reason = format!(
            "it runs as an init container before every start of {}, so it must be safe to repeat{}",
            crate::draft::list(&waiting),
            if waiting.len() > 1 { " and to run concurrently" } else { "" }
        );
        let path = other.path.clone();
        draft.notes.add(path, muster_translate::Verdict::Approximated, reason, "");
        let deploy = other.service.deploy.as_ref();
        let of_deploy = |is_set: fn(&Deploy) -> bool| deploy.is_some_and(is_set);
        const RESTART_REASON: &str = "it is repeated until it succeeds";
        const REPLICAS_REASON: &str = "it runs once before every start of a pod that waits for it";
        for (is_set, key, reason) in [
            (
                of_deploy(|deploy| deploy.restart_policy.is_some()),
                "deploy.restart_policy",
                RESTART_REASON,
            ),
            (other.service.restart.is_some(), "restart", RESTART_REASON),
            (of_deploy(|deploy| deploy.mode.is_some()), "deploy.mode", REPLICAS_REASON),
            (of_deploy(|deploy| deploy.replicas.is_some()), "deploy.replicas", REPLICAS_REASON),
            (other.service.scale.is_some(), "scale", REPLICAS_REASON),
        ] {
            if is_set {
                draft.approximated(other, key, reason, "");
            }
        }
    }
}

/// The steps of `pre_start`.
fn steps(draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod, containers: &mut Vec<Container>) {
    for step in unit.pre_start_steps() {
        if step.service.other.get("per_replica").is_none_or(|value| value != true) {
            let reason = "the step runs in every pod instead of once";
            let remedy = "set `per_replica: true`, or make it a job";
            draft.approximated(unit, "pre_start", reason, remedy);
        }
        let mut container = container::convert(draft, &step, pod);
        container.ports.clear();
        let shared = unit
            .service
            .volumes
            .iter()
            .filter(|mount| matches!(mount.kind, MountType::Volume | MountType::Bind));
        let targets = shared.filter_map(|mount| names::path(&mount.target)).collect();
        pod.step_mounts.insert(container.name.clone(), (unit.name.clone(), targets));
        containers.push(container);
    }
}

/// Gives each `pre_start` step the volumes and bind mounts of its service, unless it mounts something else there.
fn share_mounts(pod: &Pod, spec: &mut PodSpec) {
    for (step, (service, targets)) in &pod.step_mounts {
        let services = spec
            .init_containers
            .iter()
            .chain(&spec.containers)
            .filter(|container| container.name == *service);
        let mut shared: Vec<_> =
            services.flat_map(|container| container.volume_mounts.clone()).collect();
        let Some(step) = spec.init_containers.iter_mut().find(|container| container.name == *step)
        else {
            continue;
        };
        shared.retain(|mount| {
            targets.iter().any(|target| is_within(&mount.mount_path, target))
                && step.volume_mounts.iter().all(|own| own.mount_path != mount.mount_path)
        });
        step.volume_mounts.extend(shared);
    }
}
