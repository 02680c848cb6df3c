//! The workload of a pod, with its disruption budget and autoscalers.

use super::pod::Pod;
use super::task::{RestartMode, Task, may_exit};
use super::update::{DEADLINE_SECONDS, UpdatePolicy};
use super::{
    autoscale, container, cron_job, init_containers, placement, security, settings, vertical,
};
use crate::choices::WorkloadKind;
use crate::draft::{self, Draft};
use crate::object::{
    Body, DaemonSetSpec, DeploymentSpec, DisruptionSpec, JobSpec, LabelSelector, LocalName, Map,
    Ordinals, PodSpec, PodTemplate, StatefulSetSpec,
};
use crate::output::omit_secrets;
use crate::service::{is_database, is_global, replicas};
use crate::storage::{DataKind, claims};
use crate::unit::{Unit, Units};
use muster_compose::project::Service;
use muster_translate::Verdict;
use muster_translate::extensions::workload::KEY;

const GANG: &str = "x-gang";

/// Decides whether a pod that keeps running belongs to a StatefulSet, and records that.
pub(crate) fn choose_kind(draft: &mut Draft<'_>, main: &Unit) {
    if main.task != Task::LongRunning || is_global(&main.service) {
        return;
    }
    let has_own_volume = || {
        draft.storage.of_pod(&main.key).any(|data| {
            data.kind == DataKind::Volume && data.pods.len() == 1 && !data.is_preexisting
        })
    };
    let kind = if draft.numbered.contains(&main.key)
        || !claims::templates(draft, &main.name).is_empty()
    {
        WorkloadKind::StatefulSet
    } else if let Some(kind) = draft.choices.workloads.get(&main.name) {
        *kind
    } else if is_database(&main.service) && main.service.hostname.is_none() && has_own_volume() {
        // A StatefulSet would override the host name, which some databases store.
        WorkloadKind::StatefulSet
    } else {
        WorkloadKind::Deployment
    };
    draft.choices.workloads.insert(main.name.clone(), kind);
    draft.stateful.extend((kind == WorkloadKind::StatefulSet).then(|| main.key.clone()));
}

/// Adds the workload of a pod, and the objects that depend on it.
pub(crate) fn add(draft: &mut Draft<'_>, units: &Units, own: &[&Unit]) {
    let Some(main) = own.first().copied() else { return };
    let is_stateful = draft.stateful.contains(&main.key);
    let templates = if is_stateful { claims::templates(draft, &main.name) } else { Vec::new() };
    let mut pod = Pod::new(templates.into_iter().map(|claim| claim.metadata.name).collect());
    let selector = draft::selector(&draft.instance(), &main.name);
    let mut spec = PodSpec {
        image_pull_secrets: draft
            .choices
            .pull_secret
            .iter()
            .map(|name| LocalName { name: name.clone() })
            .collect(),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        ..PodSpec::default()
    };
    spec.init_containers = init_containers::convert(draft, units, own, &mut pod);
    for unit in own {
        let container = container::convert(draft, unit, &mut pod);
        pod.container_owners.entry(container.name.clone()).or_default().push(unit.key.clone());
        spec.containers.push(container);
    }
    init_containers::finish(&mut pod, &mut spec);
    settings::set(draft, own, &mut spec, &mut pod);
    placement::set(draft, main, &selector, &mut spec);
    let is_only_writer = pod.writes_claim && !main.is_replicated();
    placement::follow_claims(draft, main, is_only_writer, (&mut spec, &mut pod));
    pod.metadata.labels.extend(draft::labels(&draft.instance(), &main.name));
    for unit in own {
        container::labels(unit, &mut pod);
    }
    let mut metadata = pod.metadata.clone();
    let (owned, parts) =
        (std::mem::take(&mut pod.owned), std::mem::take(&mut pod.container_owners));
    spec.volumes = pod.finish(draft);
    omit_secrets::strip(draft, main, &mut spec);
    spec.security_context = Some(security::pod(draft, own, &spec, &owned));
    draft.levels.insert(main.name.clone(), security::level(&spec));
    metadata.namespace = None;
    let template = PodTemplate { metadata, spec };
    let kind = Kind::select(main, is_stateful);
    let bodies = match kind {
        Kind::CronJob => cron_job::convert(draft, main, &job(&main.service, template)),
        _ => {
            let body = body(draft, main, (kind, is_only_writer), (selector.clone(), template));
            vec![(main.name.clone(), body)]
        }
    };
    for (name, body) in bodies {
        draft.add(main, &name, body);
        finish(draft, units, own);
        if let Some(entry) = draft.entries.last_mut() {
            entry.container_owners.clone_from(&parts);
        }
    }
    for unit in own {
        report_restart(draft, unit, kind);
    }
    report_deploy(draft, main);
    if main.service.other.get(GANG).is_some_and(|gang| gang != false) {
        let reason =
            "pods start independently, and get no rank, world size or address of the first";
        let remedy = "use an Indexed Job or a JobSet, and set these variables";
        draft.ignored(main, GANG, reason, remedy);
    }
    if matches!(kind, Kind::Deployment | Kind::StatefulSet) {
        add_disruption_budget(draft, main, selector);
        autoscale::add(draft, main);
    }
    if main.task == Task::LongRunning {
        vertical::add(draft, main);
    }
}

/// Completes the last workload with annotations and owners.
fn finish(draft: &mut Draft<'_>, units: &Units, own: &[&Unit]) {
    let (Some(main), Some(entry)) = (own.first(), draft.entries.last_mut()) else { return };
    if let Some(deploy) = &main.service.deploy {
        let valid = deploy.labels.iter().filter(|(key, _)| crate::names::is_label_key(key));
        let pairs = valid.map(|(key, value)| (key.clone(), value.clone()));
        entry.object.metadata.annotations.extend(pairs);
    }
    if units.also_has_workload(&main.key) {
        let waiting = units.completion_dependents(&main.key);
        entry.replaced_by = waiting.iter().map(|unit| unit.key.clone()).collect();
    }
    own.iter().for_each(|unit| draft.add_owner(unit));
}

/// The kind of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Deployment,
    StatefulSet,
    DaemonSet,
    Job,
    CronJob,
}

impl Kind {
    fn select(unit: &Unit, is_stateful: bool) -> Self {
        let mode = unit.service.deploy.as_ref().and_then(|deploy| deploy.mode.as_deref());
        match &unit.task {
            Task::Once => Self::Job,
            Task::Job(_) => Self::CronJob,
            Task::LongRunning if mode == Some("global") => Self::DaemonSet,
            Task::LongRunning if is_stateful => Self::StatefulSet,
            Task::LongRunning => Self::Deployment,
        }
    }
}

fn body(
    draft: &mut Draft<'_>,
    unit: &Unit,
    (kind, is_only_writer): (Kind, bool),
    (labels, template): (Map, PodTemplate),
) -> Body {
    let selector = LabelSelector { match_labels: labels };
    let update = UpdatePolicy::from_service(&unit.service);
    let replicas = (!unit.is_autoscaled()).then(|| replicas(&unit.service));
    match kind {
        Kind::Deployment => {
            let mut ports = template.spec.containers.iter().flat_map(|container| &container.ports);
            let has_host_port =
                template.spec.host_network || ports.any(|port| port.host_port.is_some());
            // A new pod on another node could not attach the claim while the old one runs.
            let has_own_claim = draft.storage.of_pod(&unit.key).any(|data| !data.is_shared);
            let is_alone = is_only_writer || has_own_claim || has_host_port;
            let strategy = update.strategy(
                is_alone || (update.stops_first() && !unit.is_replicated()),
                is_only_writer && is_database(&unit.service),
            );
            if strategy.rolling_update.is_some() {
                update.report_overlap(draft, unit);
            } else if is_alone {
                update.report_ignored(draft, unit);
            }
            let min_ready_seconds = update.min_ready_seconds();
            let progress_deadline_seconds =
                min_ready_seconds.map(|seconds| seconds + DEADLINE_SECONDS);
            let spec = DeploymentSpec {
                replicas,
                min_ready_seconds,
                progress_deadline_seconds,
                strategy: Some(strategy),
                selector,
                template,
            };
            Body::Deployment { spec: Box::new(spec) }
        }
        Kind::StatefulSet => {
            update.report_ignored(draft, unit);
            let is_numbered = draft.numbered.contains(&unit.key);
            let volume_claim_templates = claims::templates(draft, &unit.name);
            let spec = StatefulSetSpec {
                service_name: unit.name.clone(),
                replicas,
                ordinals: is_numbered.then_some(Ordinals { start: 1 }),
                // A member of a cluster may only become ready once there are others, and the default policy never
                // replaces a broken pod. The field is immutable, so other sets with templates keep the default.
                pod_management_policy: (is_numbered || volume_claim_templates.is_empty())
                    .then(|| "Parallel".to_owned()),
                min_ready_seconds: update.min_ready_seconds(),
                selector,
                template,
                volume_claim_templates,
            };
            Body::StatefulSet { spec: Box::new(spec) }
        }
        Kind::DaemonSet => {
            let min_ready_seconds = update.min_ready_seconds();
            let update_strategy = update.daemon_set_strategy();
            if update.starts_first() {
                draft.ignored(
                    unit,
                    "deploy.update_config.order",
                    "on each node, the old pod stops first",
                    "",
                );
            }
            let spec = DaemonSetSpec { min_ready_seconds, update_strategy, selector, template };
            Body::DaemonSet { spec: Box::new(spec) }
        }
        // `add` makes the CronJobs, as a unit may have several.
        Kind::Job | Kind::CronJob => Body::Job { spec: Box::new(job(&unit.service, template)) },
    }
}

/// A job, with the retries of the file. Compose has none.
fn job(service: &Service, mut template: PodTemplate) -> JobSpec {
    let deploy = service.deploy.as_ref();
    let policy = deploy.and_then(|deploy| deploy.restart_policy.as_ref());
    let text = service.restart.as_deref().unwrap_or_default();
    let attempts = match policy {
        Some(policy) => match policy.condition.as_deref() {
            Some("none") => Some(0),
            _ => policy.max_attempts,
        },
        None if text.starts_with("on-failure") => {
            text.split_once(':').and_then(|(_, count)| count.parse().ok())
        }
        None if text == "no" || text.is_empty() => Some(0),
        None => None,
    };
    let restart = if attempts == Some(0) { "Never" } else { "OnFailure" };
    template.spec.restart_policy = Some(restart.to_owned());
    // With no replicas it waits until somebody raises the number, like a service.
    let (completions, parallelism) = match replicas(service) {
        0 => (None, Some(0)),
        1 => (None, None),
        count => (Some(count), Some(count)),
    };
    JobSpec {
        backoff_limit: attempts.map(|count| count.min(i32::MAX as u32)),
        completions,
        parallelism,
        template,
    }
}

/// Adds a disruption budget: draining nodes stops one pod at a time.
fn add_disruption_budget(draft: &mut Draft<'_>, unit: &Unit, labels: Map) {
    if replicas(&unit.service) < 2 && !unit.is_autoscaled() {
        return;
    }
    let selector = LabelSelector { match_labels: labels };
    let spec = DisruptionSpec { max_unavailable: Some(1), selector };
    draft.add(unit, &unit.name, Body::PodDisruptionBudget { spec });
}

fn report_deploy(draft: &mut Draft<'_>, unit: &Unit) {
    let Some(deploy) = &unit.service.deploy else { return };
    if deploy.mode.as_deref() == Some("global-job") {
        draft.approximated(unit, "deploy.mode", "it runs once, not on every node", "");
    }
    for key in deploy.labels.keys().filter(|key| !crate::names::is_label_key(key)) {
        draft.ignored(unit, "deploy.labels", format!("`{key}` is not a valid annotation key"), "");
    }
}

fn report_restart(draft: &mut Draft<'_>, unit: &Unit, kind: Kind) {
    let is_long_running = matches!(kind, Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet);
    let value = unit.service.other.get(KEY);
    if let Some(value) = value.filter(|it| !matches!(it.as_str(), Some("job" | "service"))) {
        let reason = format!("invalid value `{value}`");
        draft.ignored(unit, KEY, reason, "use `job` or `service`");
    } else if value.is_some_and(|it| it == "service") && !is_long_running {
        let reason = "it is a job: others wait for its completion, or its `mode` says so";
        draft.ignored(unit, KEY, reason, "");
    }
    let restart = RestartMode::from_service(&unit.service);
    if is_long_running && restart != RestartMode::Always && value.is_none() {
        let key = if unit.service.restart.is_some() { "restart" } else { "deploy.restart_policy" };
        let reason = match restart {
            RestartMode::Never => "other services use it, so it is always restarted",
            _ => "it may not be meant to exit, so it is always restarted",
        };
        draft.approximated(unit, key, reason, "add `x-workload: job` if it runs to completion");
    }
    if value.is_none() && may_exit(&unit.key, &unit.service) && unit.task == Task::LongRunning {
        let reason = "it has no restart policy, but Kubernetes starts it again whenever it exits";
        draft.notes.add(
            unit.path.clone(),
            Verdict::Approximated,
            reason,
            "set `restart`, or `x-workload: job` if it runs once",
        );
    }
    if !is_long_running
        && matches!(unit.service.restart.as_deref(), Some("always" | "unless-stopped"))
    {
        let reason = "it runs to completion, so it is not restarted after success";
        draft.approximated(unit, "restart", reason, "");
    }
}
