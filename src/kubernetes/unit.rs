//! The services and jobs of an export, and how they share pods. Pure.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use serde_json::Value;

use super::names::{self, Names};
use super::service::{has_multiple_pods, namespace_owner, replicas};
use crate::workloads::task::{Dependencies, Task};
use muster_compose::project::{DependsOnCondition, Project, Service};
use muster_model::{ScaleMetric, ScaleRule, ScaleTarget};
use muster_translate::extensions::autoscale::{AutoscaleConfig, read};

/// One service or job.
#[derive(Debug, Clone)]
pub(super) struct Unit {
    /// The key under `services` or `jobs`.
    pub(super) key: String,
    /// The path of that key: `services.web`.
    pub(super) path: String,
    /// Its name on Kubernetes.
    pub(super) name: String,
    /// The service; for a job, the keys that jobs share with services.
    pub(super) service: Service,
    /// How long it runs.
    pub(super) task: Task,
}

impl Unit {
    /// The name of its image in Docker Compose.
    pub(super) fn image(&self, project: &str) -> String {
        let own = self.service.image.as_deref().map(str::trim).filter(|image| !image.is_empty());
        own.map_or_else(|| format!("{project}-{}", self.key).to_lowercase(), str::to_owned)
    }

    /// The steps of `pre_start`.
    pub(super) fn pre_start_steps(&self) -> Vec<Self> {
        let steps = self.service.other.get("pre_start").and_then(Value::as_array);
        let step = |(index, value): (usize, &Value)| {
            Some(Self {
                key: self.key.clone(),
                path: format!("{}.pre_start[{index}]", self.path),
                name: names::label(&format!("{}-pre-start-{}", self.name, index + 1)),
                service: serde_json::from_value(value.clone()).ok()?,
                task: Task::Once,
            })
        };
        steps.into_iter().flatten().enumerate().filter_map(step).collect()
    }

    /// Returns true if it can have more than one pod.
    pub(super) fn is_replicated(&self) -> bool {
        is_replicated(&self.key, &self.service)
    }

    /// Returns true if an autoscaler sets its number of pods, by CPU or memory.
    pub(super) fn is_autoscaled(&self) -> bool {
        is_autoscaled(&self.key, &self.service)
    }
}

pub(super) fn is_replicated(key: &str, service: &Service) -> bool {
    has_multiple_pods(service) || is_autoscaled(key, service)
}

fn is_autoscaled(key: &str, service: &Service) -> bool {
    let AutoscaleConfig { rules, vertical: _, problems } = read(key, service);
    problems.is_empty() && rules.is_some_and(|rules| rules.rules.iter().any(is_resource_rule))
}

fn is_resource_rule(rule: &ScaleRule) -> bool {
    let is_part = matches!(rule.target, ScaleTarget::Utilization(_));
    is_part && matches!(rule.metric, ScaleMetric::Cpu | ScaleMetric::Memory)
}

/// All of them.
#[derive(Debug)]
pub(super) struct Units {
    all: IndexMap<String, Unit>,
    mains: BTreeMap<String, String>,
    inlined: BTreeSet<String>,
    also_standalone: BTreeSet<String>,
    /// Units that wait for the completion of another, by its key.
    waiting: BTreeMap<String, Vec<String>>,
    /// Aliases that `links` give a unit, by its key.
    links: BTreeMap<String, Vec<String>>,
    names: BTreeSet<String>,
}

/// Whether profiles are fixed, or can be switched after the export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Profiles {
    /// Everything in the project runs.
    Fixed,
    /// A unit with a profile may be disabled.
    Switchable,
}

impl Units {
    /// The services and jobs of a project.
    pub(super) fn from_project(project: &Project, names: &mut Names, profiles: Profiles) -> Self {
        let keys = project.services.keys().chain(project.jobs.keys());
        names.reserve("pod", keys.map(String::as_str));
        let wanted = Dependencies::collect(project);
        let mut all = IndexMap::new();
        for (key, service) in &project.services {
            if service.other.contains_key("provider") {
                continue; // Nothing of it runs in a container.
            }
            let mut service = service.clone();
            service.volumes = project.mounts_of(&service);
            let task = wanted.task(key, &service);
            let (path, name) = (format!("services.{key}"), names.unique("pod", key));
            let key = key.clone();
            all.insert(key.clone(), Unit { key, path, name, service, task });
        }
        for (key, value) in &project.jobs {
            let Ok(service) = serde_json::from_value::<Service>(value.clone()) else { continue };
            let triggers = value.get("triggers").cloned().unwrap_or_default();
            let (path, name) = (format!("jobs.{key}"), names.unique("pod", key));
            let (key, task) = (key.clone(), Task::Job(triggers));
            all.insert(key.clone(), Unit { key, path, name, service, task });
        }
        let mains = mains(&all);
        let mut waiting: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for unit in all.values() {
            for (key, wanted) in &unit.service.depends_on {
                if wanted.condition == DependsOnCondition::CompletedSuccessfully {
                    waiting.entry(key.clone()).or_default().push(unit.key.clone());
                }
            }
        }
        let (mut inlined, mut also_standalone) = (BTreeSet::new(), BTreeSet::new());
        for unit in
            all.values().filter(|unit| unit.task == Task::Once && replicas(&unit.service) > 0)
        {
            let is_alone = mains.get(&unit.key).is_none_or(|main| *main == unit.key);
            if let Some(waiting) = waiting.get(&unit.key).filter(|_| is_alone) {
                inlined.insert(unit.key.clone());
                let waiting: Vec<&Unit> = waiting.iter().filter_map(|key| all.get(key)).collect();
                if profiles == Profiles::Switchable && can_run_alone(&waiting, unit) {
                    also_standalone.insert(unit.key.clone());
                }
            }
        }
        let mut links: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let texts = all.values().flat_map(|unit| &unit.service.links);
        for (key, alias) in texts.filter_map(|text| text.split_once(':')) {
            links.entry(key.to_owned()).or_default().push(alias.to_owned());
        }
        let names = all.values().map(|unit| unit.name.clone()).collect();
        Self { all, mains, inlined, also_standalone, waiting, links, names }
    }

    /// In the order of the file.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Unit> {
        self.all.values()
    }

    pub(super) fn get(&self, key: &str) -> Option<&Unit> {
        self.all.get(key)
    }

    /// Whether a unit has this name, on Kubernetes or in the file.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(name) || self.all.contains_key(name)
    }

    /// The names that `links` give a unit.
    pub(super) fn linked_as(&self, key: &str) -> &[String] {
        self.links.get(key).map_or(&[], Vec::as_slice)
    }

    /// The units of each pod, its main service first.
    pub(super) fn pods(&self) -> Vec<Vec<&Unit>> {
        let mut pods: IndexMap<&str, Vec<&Unit>> = IndexMap::new();
        let has_own =
            |unit: &&Unit| !self.is_init_container(&unit.key) || self.also_has_workload(&unit.key);
        for unit in self.all.values().filter(has_own) {
            pods.entry(self.main_of(&unit.key)).or_default().push(unit);
        }
        for (main, units) in &mut pods {
            units.sort_by_key(|unit| unit.key != *main);
        }
        pods.into_values().collect()
    }

    /// The main service of the pod that a unit is in. It shares its network.
    pub(super) fn main_of<'a>(&'a self, key: &'a str) -> &'a str {
        self.mains.get(key).map_or(key, String::as_str)
    }

    /// The main services of all pods that run a unit.
    pub(super) fn pods_of<'a>(&'a self, key: &'a str) -> Vec<&'a Unit> {
        let (mut open, mut seen, mut mains) = (vec![key], BTreeSet::new(), BTreeSet::new());
        while let Some(key) = open.pop() {
            if !self.is_init_container(key) || self.also_has_workload(key) {
                mains.insert(self.main_of(key));
            }
            if self.is_init_container(key) && seen.insert(key) {
                open.extend(self.waiting.get(key).into_iter().flatten().map(String::as_str));
            }
        }
        mains.into_iter().filter_map(|key| self.all.get(key)).collect()
    }

    /// Returns true if it runs as an init container of the units that wait for it.
    pub(super) fn is_init_container(&self, key: &str) -> bool {
        self.inlined.contains(key)
    }

    /// Returns true if a folded unit also has a workload, for profiles without any unit that waits for it.
    pub(super) fn also_has_workload(&self, key: &str) -> bool {
        self.also_standalone.contains(key)
    }

    /// The units that wait for the completion of another.
    pub(super) fn completion_dependents(&self, key: &str) -> Vec<&Unit> {
        self.waiting.get(key).into_iter().flatten().filter_map(|key| self.all.get(key)).collect()
    }
}

/// The main service of each unit's pod. Follows each chain of `network_mode` once.
fn mains(all: &IndexMap<String, Unit>) -> BTreeMap<String, String> {
    let mut mains: BTreeMap<String, String> = BTreeMap::new();
    for unit in all.values() {
        let mut chain = vec![unit];
        // The loader refuses cycles; the bound is for projects from other sources.
        while let Some(last) = chain.last().filter(|_| chain.len() <= all.len())
            && !mains.contains_key(&last.key)
            && let Some(next) = namespace_owner(&last.service).and_then(|key| all.get(key))
        {
            chain.push(next);
        }
        let last = &chain[chain.len() - 1].key;
        let main = mains.get(last).unwrap_or(last).clone();
        mains.extend(chain.into_iter().map(|unit| (unit.key.clone(), main.clone())));
    }
    mains
}

/// Returns true if a choice of profiles can enable a unit without any that waits for it.
fn can_run_alone(waiting: &[&Unit], unit: &Unit) -> bool {
    if waiting.iter().any(|other| other.service.profiles.is_empty()) {
        return false;
    }
    let has =
        |profile: &String| waiting.iter().any(|other| other.service.profiles.contains(profile));
    let own = &unit.service.profiles;
    own.is_empty() || !own.iter().all(has)
}
