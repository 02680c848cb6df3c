//! `depends_on` and `pre_start` as init containers.
//!
//! The name of a headless Service only resolves while one of its pods is ready. So an init container can wait for
//! `service_healthy` with a DNS lookup, without access to the API. It uses the image of the other service, which
//! nodes pull anyway, if that seems to have a shell. Otherwise nothing waits, and the report says so.
//!
//! A service that others wait for to complete (`service_completed_successfully`) runs as an init container in their
//! pods.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::container;
use super::pod::Pod;
use super::task::Task;
use crate::draft::Draft;
use crate::names;
use crate::network::services;
use crate::object::{Capabilities, Container, SecurityContext};
use crate::service::is_database;
use crate::unit::{Unit, Units};
use muster_compose::project::{DependsOnCondition, Deploy, Service};

/// The id of the user `nobody`.
const NOBODY_UID: u64 = 65_534;
/// Databases whose images have no shell.
const WITHOUT_SHELL: [&str; 4] = ["etcd", "nats", "loki", "surrealdb"];
/// Programs that come with a shell, in every image that has them.
const WITH_SHELL: [&str; 9] =
    ["sh", "bash", "ash", "pg_isready", "mysqladmin", "redis-cli", "valkey-cli", "curl", "wget"];

/// The init containers of a pod, in order.
pub(crate) fn convert(
    draft: &mut Draft<'_>,
    units: &Units,
    members: &[&Unit],
    pod: &mut Pod,
) -> Vec<Container> {
    let mut builder = InitBuilder {
        units,
        members,
        created: BTreeMap::new(),
        visited: BTreeSet::new(),
        owner: String::new(),
        containers: Vec::new(),
    };
    for unit in members {
        builder.owner.clone_from(&unit.key);
        builder.visited.clear();
        builder.add_dependencies(draft, unit, pod);
    }
    for unit in members {
        let first = builder.containers.len();
        steps(draft, unit, pod, &mut builder.containers);
        for container in &builder.containers[first..] {
            pod.container_owners.entry(container.name.clone()).or_default().push(unit.key.clone());
        }
    }
    builder.containers
}

struct InitBuilder<'a> {
    units: &'a Units,
    members: &'a [&'a Unit],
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
            let is_own = self.members.iter().any(|own| own.key == *key);
            match wanted.condition {
                // Containers of a pod start together.
                DependsOnCondition::Started if is_own => {}
                DependsOnCondition::Started => report_started(draft, unit, key),
                DependsOnCondition::Healthy if is_own => {
                    let reason = format!("`{key}` is in the same pod: both start together");
                    draft.ignored(unit, &path, reason, "");
                }
                DependsOnCondition::Healthy => self.wait_for_healthy(draft, unit, &other, pod),
                DependsOnCondition::CompletedSuccessfully => {
                    self.wait_for_completed(draft, unit, &other, pod)
                }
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

    fn wait_for_healthy(
        &mut self,
        draft: &mut Draft<'_>,
        unit: &Unit,
        other: &Unit,
        pod: &mut Pod,
    ) {
        if !self.visited.insert(other.key.clone()) || !self.is_new(other, pod) {
            return;
        }
        let image = if has_shell(other) {
            container::image(draft, other)
        } else if runs_shell(&unit.service) {
            container::image(draft, unit)
        } else {
            let path = format!("depends_on.{}.condition", other.key);
            let reason = format!(
                "the image of `{}` may have no shell to wait with: the container starts at \
                 once, and is restarted until it works",
                other.key
            );
            let remedy = "add a `healthcheck` with `CMD-SHELL` if it has one";
            draft.ignored(unit, &path, reason, remedy);
            return;
        };
        let waiting = self.members.iter().map(|unit| unit.key.clone());
        let name = services::ready_name(draft, self.units, other, waiting);
        let script = format!(
            "if command -v getent >/dev/null; then look='getent hosts'\n\
             elif command -v nslookup >/dev/null; then look=nslookup\n\
             else echo 'nothing here resolves names: not waiting'; exit 0\n\
             fi\n\
             until $look {name} >/dev/null 2>&1; do echo 'waiting for {name}'; sleep 2; done\n"
        );
        self.containers.push(Container {
            name: names::label(&format!("wait-for-{}", other.name)),
            image,
            image_pull_policy: container::pull_policy(draft, other),
            command: Some(["/bin/sh", "-c", &script].map(str::to_owned).into()),
            security_context: Some(unprivileged_context()),
            ..Container::default()
        });
        self.record_containers(other, self.containers.len() - 1, pod);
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

/// The context of a container that only looks up names, whatever its image.
fn unprivileged_context() -> SecurityContext {
    SecurityContext {
        run_as_user: Some(NOBODY_UID),
        run_as_non_root: Some(true),
        read_only_root_filesystem: Some(true),
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { add: Vec::new(), drop: vec!["ALL".to_owned()] }),
        ..SecurityContext::default()
    }
}

fn report_started(draft: &mut Draft<'_>, unit: &Unit, key: &str) {
    let reason =
        format!("all pods start at once, and `{}` is restarted until it finds `{key}`", unit.key);
    let remedy = "use `condition: service_healthy` if the order matters";
    draft.approximated(unit, &format!("depends_on.{key}.condition"), reason, remedy);
}

fn runs_shell(service: &Service) -> bool {
    let commands = service.entrypoint.iter().chain(&service.command);
    let mut programs = commands.filter_map(|args| args.first()?.rsplit('/').next());
    programs.any(|program| matches!(program, "sh" | "bash" | "ash"))
}

/// Returns true if health check, image or command suggest a shell.
fn has_shell(unit: &Unit) -> bool {
    let service = &unit.service;
    let test = service.healthcheck.as_ref().and_then(|check| check.test.as_deref());
    let by_test = match test {
        Some([kind, ..]) if kind == "CMD-SHELL" => true,
        Some([_, program, ..]) => {
            let name = program.rsplit('/').next().unwrap_or(program);
            WITH_SHELL.contains(&name)
        }
        Some(_) | None => false,
    };
    let image = service.image.as_deref().unwrap_or_default();
    let by_image =
        is_database(&unit.service) && !WITHOUT_SHELL.iter().any(|name| image.contains(name));
    by_test || by_image || runs_shell(service)
}

/// The steps of `pre_start`.
fn steps(draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod, containers: &mut Vec<Container>) {
    let steps = unit.service.other.get("pre_start").and_then(Value::as_array).cloned();
    for (index, value) in steps.into_iter().flatten().enumerate() {
        let Ok(service) = serde_json::from_value::<Service>(value.clone()) else { continue };
        let step = Unit {
            key: unit.key.clone(),
            path: format!("{}.pre_start[{index}]", unit.path),
            name: names::label(&format!("{}-pre-start-{}", unit.name, index + 1)),
            service,
            task: Task::Once,
        };
        if value.get("per_replica").and_then(Value::as_bool) != Some(true) {
            let reason = "the step runs in every pod instead of once";
            let remedy = "set `per_replica: true`, or make it a job";
            draft.approximated(unit, "pre_start", reason, remedy);
        }
        let mut container = container::convert(draft, &step, pod);
        container.ports.clear();
        containers.push(container);
    }
}
