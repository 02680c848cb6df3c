//! Limits for settings that are small, but cost the planner or a host much work, or that only the Compose loader would
//! refuse.

use std::collections::BTreeMap;

use super::{
    ALIASES_MAX, COMPANIONS_MAX, DEPENDENCIES_MAX, DURATION_YEARS_MAX, EXPANDED_MAX, Footprint,
    LIST_MAX, Limit, LimitExceeded, NAME_MAX, PATH_MAX, RULE_BYTES_MAX, SCHEDULE_BYTES_MAX,
    SERVICES_MAX, SHORT_LIST_MAX, TEMPLATES_MAX, n_replicas,
};
use crate::cron::Times;
use crate::{
    Deployment, MountSource, Placement, Revision, Schedule, ServiceName, labels_size, template_cost,
};

/// Checks a revision whose size is within the limits.
pub(super) fn check(revision: &Revision, n_hosts: usize) -> Result<(), LimitExceeded> {
    let of = |name: &ServiceName, limit| LimitExceeded { limit, service: Some(name.clone()) };
    let mut pods: BTreeMap<&ServiceName, Pod> = BTreeMap::new();
    for (name, deployment) in revision.all_deployments() {
        let pod = pods.entry(deployment.joins.as_ref().unwrap_or(name)).or_default();
        pod.n_companions += u64::from(deployment.joins.is_some());
        let templates = deployment.containers().filter_map(|it| it.templates.as_ref());
        pod.labels = pod.labels.max(templates.map(|it| labels_size(&it.labels)).max());
    }
    let mut work = Work::default();
    for (name, deployment) in revision.all_deployments() {
        let pod = &pods[deployment.joins.as_ref().unwrap_or(name)];
        Limit::Companions
            .check(pod.n_companions, COMPANIONS_MAX)
            .and_then(|()| check_lengths(deployment))
            .and_then(|()| check_paths(deployment))
            .and_then(|()| check_durations(deployment))
            .and_then(|()| work.add(revision, deployment, pod, n_hosts))
            .map_err(|limit| of(name, limit))?;
    }
    for (name, job) in &revision.jobs {
        job.schedule.iter().try_for_each(check_schedule).map_err(|limit| of(name, limit))?;
    }
    Ok(())
}

/// What the services of a pod have in common.
#[derive(Default)]
struct Pod {
    n_companions: u64,
    /// Largest size of the labels for templates, or `None` if no service has templates.
    labels: Option<usize>,
}

/// Sums over the replicas of an app.
#[derive(Default)]
struct Work {
    dependencies: u64,
    aliases: u64,
    volumes: u64,
    templates: u64,
}

impl Work {
    fn add(
        &mut self,
        revision: &Revision,
        deployment: &Deployment,
        pod: &Pod,
        n_hosts: usize,
    ) -> Result<(), Limit> {
        let n_own = n_replicas(revision, deployment, n_hosts);
        for name in deployment.depends_on.keys() {
            let Some(other) = revision.deployment(name) else { continue };
            let n_other = n_replicas(revision, other, n_hosts);
            // Each replica of a companion checks the services outside its pod for itself.
            let main = other.joins.as_ref().unwrap_or(name);
            let is_repeated = deployment.joins.as_ref().is_some_and(|own| own != main);
            self.dependencies += if is_repeated { n_own * n_other } else { n_own + n_other };
            Limit::Dependencies.check(self.dependencies, DEPENDENCIES_MAX)?;
        }
        self.aliases += n_own * aliases(deployment).count() as u64;
        Limit::Aliases.check(self.aliases, ALIASES_MAX)?;
        let mut texts = template_texts(deployment);
        for mount in deployment.mounts() {
            let MountSource::Volume { name, .. } = &mount.source else { continue };
            let Some(spec) = revision.volumes.get(name) else { continue };
            self.volumes += n_own * Footprint::of(spec).bytes;
            Limit::Expanded.check(self.volumes, EXPANDED_MAX)?;
            texts.extend(spec.driver_opts.values().chain(spec.labels.values()).chain([&spec.name]));
        }
        let Some(labels) = pod.labels else { return Ok(()) };
        for text in texts {
            let cost = template_cost(text, labels).saturating_mul(n_own);
            self.templates = self.templates.saturating_add(cost);
        }
        Limit::Templates.check(self.templates, TEMPLATES_MAX)
    }
}

fn aliases(deployment: &Deployment) -> impl Iterator<Item = &String> {
    deployment.networks.values().flat_map(|attachment| &attachment.aliases)
}

/// Returns the texts that are filled in for each replica, except for the texts of volumes.
fn template_texts(deployment: &Deployment) -> Vec<&String> {
    let mut texts: Vec<&String> = aliases(deployment).collect();
    for container in deployment.containers() {
        texts.extend(container.environment.values().chain(container.labels.values()));
        texts.extend(&container.hostname);
        for mount in &container.mounts {
            texts.push(&mount.target);
            if let MountSource::Bind { path, .. } = &mount.source {
                texts.push(path);
            }
        }
    }
    texts
}

fn check_schedule(schedule: &Schedule) -> Result<(), Limit> {
    let length = schedule.cron.len() + schedule.timezone.as_ref().map_or(0, String::len);
    Limit::ScheduleLength.unless(length <= SCHEDULE_BYTES_MAX)?;
    Limit::InvalidSchedule.unless(Times::of(schedule).is_ok())
}

fn check_lengths(deployment: &Deployment) -> Result<(), Limit> {
    let Deployment { container, placement, backup, .. } = deployment;
    let hooks = &container.hooks;
    let lists = [
        placement.constraints.len(),
        aliases(deployment).count(),
        deployment.networks.len(),
        container.templates.as_ref().map_or(0, |it| it.labels.len()),
        container.devices.len() + container.device_requests.len(),
        hooks.pre_start.len()
            + hooks.post_start.len()
            + hooks.pre_stop.len()
            + backup.before.len()
            + backup.after.len(),
    ];
    Limit::List.unless(lists.iter().all(|length| *length <= LIST_MAX))?;
    let steps = deployment.autoscale.iter().flat_map(|it| [it.up.steps.len(), it.down.steps.len()]);
    let mut short_lists = steps.chain([placement.spread.len()]);
    Limit::ShortList.unless(short_lists.all(|length| length <= SHORT_LIST_MAX))?;
    let preferred = placement.preferred_host.as_ref();
    Limit::Name.unless(preferred.is_none_or(|host| host.name.len() <= NAME_MAX))?;
    let mut windows =
        deployment.auto_update.window.iter().chain(preferred.and_then(|host| host.window.as_ref()));
    Limit::ScheduleLength.unless(windows.all(|text| text.len() <= SCHEDULE_BYTES_MAX))?;
    let mut templates = deployment.containers().filter_map(|it| it.templates.as_ref());
    Limit::Name.unless(templates.all(|it| it.service.as_str().len() <= NAME_MAX))?;
    let mut rules = deployment.routes.iter().filter_map(|route| route.rule.as_ref());
    rules.try_for_each(|rule| Limit::Rule.check(Footprint::of(rule).bytes, RULE_BYTES_MAX))
}

fn check_paths(deployment: &Deployment) -> Result<(), Limit> {
    let Placement { linked, per_host, shared, .. } = &deployment.placement;
    let located = linked.iter().chain(per_host).chain(shared.keys());
    Limit::Volumes.check(located.clone().count() as u64, SERVICES_MAX)?;
    let sources = deployment.mounts().filter_map(|mount| match &mount.source {
        MountSource::Bind { path, .. } | MountSource::Volume { name: path, .. } => Some(path),
        MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
    });
    let targets = deployment.mounts().map(|mount| &mount.target);
    let devices = deployment.container.devices.iter().map(|device| &device.0);
    let mut paths = located.chain(sources).chain(targets).chain(devices);
    Limit::Path.unless(paths.all(|path| path.len() <= PATH_MAX))
}

fn check_durations(deployment: &Deployment) -> Result<(), Limit> {
    let mut all: Vec<Option<u64>> = Vec::new();
    for policy in deployment.rollback.iter().chain([&deployment.update]) {
        all.extend([Some(policy.delay_ms), policy.monitor_ms, policy.drain_ms]);
    }
    for container in deployment.containers() {
        all.push(container.stop_grace_ms);
        all.push(container.pull_interval().map(|it| it.as_secs().saturating_mul(1_000)));
        if let Some(it) = &container.health {
            all.extend([it.interval_ms, it.timeout_ms, it.start_period_ms, it.start_interval_ms]);
        }
    }
    for check in deployment.checks.ready.iter().chain(&deployment.checks.live) {
        all.extend([check.timeout_ms, check.start_period_ms].map(Some));
    }
    for behavior in deployment.autoscale.iter().flat_map(|it| [&it.up, &it.down]) {
        all.push(Some(behavior.window_ms));
        all.extend(behavior.steps.iter().map(|step| Some(step.per_ms)));
    }
    all.extend(deployment.routes.iter().map(|route| route.filters.timeout_ms));
    all.push(deployment.vertical.as_ref().map(|it| it.window_ms));
    all.push(deployment.gang.as_ref().and_then(|it| it.timeout_ms));
    all.push(deployment.auto_update.after_seconds.map(|seconds| seconds.saturating_mul(1_000)));
    let longest = all.into_iter().flatten().max().unwrap_or_default();
    Limit::Duration.check(longest, DURATION_YEARS_MAX * 365 * 24 * 3_600_000)
}
