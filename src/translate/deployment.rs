//! Converts a service to a deployment: replicas, dependencies, restarts and updates.

use std::collections::{BTreeMap, BTreeSet};

use super::scope::{Scope, millis};
use super::service::{is_global, is_job, replica_count};
use super::verdict::Verdict;
use super::{container, networks, placement, pods, templates};
use crate::container::hooks;
use crate::extensions::{
    affinity, autoscale, backup, docker_api, gang, health, reload, rollout, update,
};
use crate::networks::{addresses, lan, ports};
use muster_compose::project::{DependsOnCondition, Deploy, Project, Service, UpdateConfig};
use muster_model::{
    Condition, Dependency, Deployment, EndpointMode, FailureAction, Life, Replicas, RestartPolicy,
    ServiceName, UpdatePolicy,
};

/// Converts the service in scope.
pub(super) fn convert(scope: &mut Scope<'_>) -> Deployment {
    let published = ports::convert(scope);
    let mut container = container::convert(scope);
    container.expose.extend(published.internal);
    container.expose.sort();
    container.expose.dedup();
    let networks = networks::attachments(scope);
    container.hooks = hooks::convert(scope, &container, &networks);
    let (autoscale, vertical) = autoscale::convert(scope, &container.resources);
    let mut deployment = Deployment {
        replicas: replicas(scope),
        container,
        depends_on: depends_on(scope),
        restart: restart(scope),
        placement: placement::convert(scope),
        update: update(scope),
        ports: published.published,
        networks,
        endpoint_mode: endpoint_mode(scope),
        name_servers: addresses::name_servers(scope),
        affinity: affinity::convert(scope),
        rollback: rollback(scope),
        attempt: 0,
        checks: health::convert(scope),
        order: None,
        joins: pods::main_of(scope.project, scope.key),
        autoscale,
        vertical,
        life: if is_job(scope.service) { Life::OneShot } else { Life::Endless },
        gang: gang::convert(scope),
        reload: None,
        backup: Default::default(),
        auto_update: update::convert(scope),
        held: None,
        request: None,
        container_name: scope.service.container_name.clone(),
        routes: Vec::new(),
        middlewares: Default::default(),
    };
    if let Some(socket) = docker_api::convert(scope, &deployment.container) {
        deployment.for_each_container(|container| container.set_docker_socket(&socket));
    }
    deployment.container.lans = lan::attachments(scope, &deployment);
    let is_one_shot = deployment.is_one_shot();
    deployment.reload = reload::convert(scope, is_one_shot);
    deployment.backup = backup::service_rules(scope, is_one_shot);
    deployment.container.templates = templates::convert(scope, &deployment);
    deployment
}

fn deploy<'a>(scope: &Scope<'a>) -> Option<&'a Deploy> {
    scope.service.deploy.as_ref()
}

fn replicas(scope: &mut Scope<'_>) -> Replicas {
    let deploy = deploy(scope);
    let count = replica_count(scope.service);
    let mode = deploy.and_then(|deploy| deploy.mode.as_deref()).unwrap_or("replicated");
    match mode {
        "global" | "global-job" => Replicas::Global,
        "replicated" | "replicated-job" => Replicas::Count(count),
        other => {
            let reason = format!("`{other}` is not a valid mode");
            scope.refused("deploy.mode", reason, "use `replicated` or `global`");
            Replicas::Count(count)
        }
    }
}

fn depends_on(scope: &mut Scope<'_>) -> BTreeMap<ServiceName, Dependency> {
    let mut found = BTreeMap::new();
    for (name, wanted) in &scope.service.depends_on {
        let other = scope.project.services.get(name);
        let rests =
            |other: &Service| replica_count(other) == 0 && autoscale::replicas_max(other).is_none();
        if other.is_some_and(|other| rests(other) && !is_global(other)) {
            let reason = "it has no replicas to wait for";
            scope.ignored(&format!("depends_on.{name}"), reason, "");
            continue;
        }
        let is_job = other.is_none() && scope.project.jobs.contains_key(name);
        if is_job && scope.section != "jobs" {
            let reason = "services do not start jobs or wait for them";
            let remedy = "make it a service, and use `condition: service_completed_successfully`";
            scope.ignored(&format!("depends_on.{name}"), reason, remedy);
            continue;
        }
        if other.is_none() && !is_job {
            let state = match scope.project.disabled_services.contains_key(name) {
                true => format!("`{name}` is disabled by its profiles"),
                false => format!("there is no service `{name}`"),
            };
            let key = format!("depends_on.{name}");
            if wanted.required {
                scope.refused(&key, state, "enable its profile, or set `required: false`");
            } else {
                scope.ignored(&key, format!("{state}, and it is not required"), "");
            }
            continue;
        }
        let condition = match wanted.condition {
            DependsOnCondition::Started => Condition::Started,
            DependsOnCondition::Healthy => Condition::Healthy,
            DependsOnCondition::CompletedSuccessfully => Condition::CompletedSuccessfully,
        };
        let (required, restart) = (wanted.required, wanted.restart);
        let dependency = Dependency { condition, required, restart };
        found.insert(ServiceName::new(name), dependency);
    }
    found
}

/// `deploy.restart_policy` takes precedence over `restart`. By default, services always restart, and jobs only after a
/// failure. Services whose completion other services wait for do not restart, because they would never complete.
fn restart(scope: &mut Scope<'_>) -> RestartPolicy {
    if let Some(policy) = deploy(scope).and_then(|deploy| deploy.restart_policy.as_ref()) {
        let max_attempts = policy.max_attempts.filter(|attempts| *attempts > 0);
        return match policy.condition.as_deref() {
            // Docker Compose also accepts the words of `restart` here.
            Some("none" | "no") => RestartPolicy::Never,
            Some("on-failure") => RestartPolicy::OnFailure { max_attempts },
            None | Some("any" | "always" | "unless-stopped") if is_job(scope.service) => {
                RestartPolicy::OnFailure { max_attempts }
            }
            None | Some("any" | "always" | "unless-stopped") => {
                if max_attempts.is_some() {
                    let reason =
                        "the number of restarts is only limited with `condition: on-failure`";
                    let remedy = "use `condition: on-failure`";
                    scope.ignored("deploy.restart_policy.max_attempts", reason, remedy);
                }
                RestartPolicy::Always
            }
            Some(other) => {
                let reason = format!("`{other}` is not a valid condition");
                let remedy = "use `none`, `on-failure` or `any`";
                scope.refused("deploy.restart_policy.condition", reason, remedy);
                RestartPolicy::Always
            }
        };
    }
    let Some(text) = scope.service.restart.as_deref() else { return default_restart(scope) };
    match text.split_once(':').map_or((text, None), |(word, limit)| (word, Some(limit))) {
        ("no", None) => RestartPolicy::Never,
        ("always" | "unless-stopped", None) => RestartPolicy::Always,
        ("on-failure", None) => RestartPolicy::OnFailure { max_attempts: None },
        ("on-failure", Some(limit)) if limit.parse::<u32>().is_ok() => {
            let max_attempts = limit.parse().ok().filter(|limit| *limit > 0);
            RestartPolicy::OnFailure { max_attempts }
        }
        ("", None) => default_restart(scope),
        _ => {
            let reason = format!("`{text}` is not a restart policy");
            let remedy = "use `no`, `on-failure`, `on-failure:N`, `always` or `unless-stopped`";
            scope.refused("restart", reason, remedy);
            RestartPolicy::Always
        }
    }
}

fn default_restart(scope: &mut Scope<'_>) -> RestartPolicy {
    if is_job(scope.service) {
        return RestartPolicy::OnFailure { max_attempts: None };
    }
    if scope.awaited.contains(scope.key) {
        return RestartPolicy::Never;
    }
    if scope.section == "services" && may_be_setup(scope.service) {
        let reason =
            "without `restart`, it is restarted whenever it exits, unlike with Docker Compose";
        let remedy =
            "add `restart: \"no\"` if it only sets something up, or else `restart: always`";
        scope.note("depends_on", Verdict::Done, reason, remedy);
    }
    RestartPolicy::Always
}

/// Returns true for a service that runs its own command after another service has started, and serves nothing.
fn may_be_setup(service: &Service) -> bool {
    !service.depends_on.is_empty()
        && (service.command.is_some() || service.entrypoint.is_some())
        && service.ports.is_empty()
        && service.expose.is_empty()
        && service.healthcheck.is_none()
        && service.deploy.is_none()
}

/// Returns the services whose completion other services wait for.
pub(super) fn awaited_services(project: &Project) -> BTreeSet<&str> {
    let all = project.services.values().flat_map(|service| &service.depends_on);
    let awaited = all.filter(|(_, dependency)| {
        dependency.condition == DependsOnCondition::CompletedSuccessfully
    });
    awaited.map(|(key, _)| key.as_str()).collect()
}

fn update(scope: &mut Scope<'_>) -> UpdatePolicy {
    let config = deploy(scope).and_then(|deploy| deploy.update_config.as_ref());
    // A changed job runs again in the same way: all replicas at once, after the old ones have
    // stopped.
    let default = match is_job(scope.service) {
        true => {
            UpdatePolicy { parallelism: 0, start_first: Some(false), ..UpdatePolicy::default() }
        }
        false => UpdatePolicy::default(),
    };
    let policy = config.map_or(default, |config| policy(scope, config, "update_config", default));
    rollout::apply(scope, policy)
}

/// Returns the settings for rollbacks, if the file has any.
fn rollback(scope: &mut Scope<'_>) -> Option<UpdatePolicy> {
    let config = deploy(scope).and_then(|deploy| deploy.rollback_config.as_ref())?;
    Some(policy(scope, config, "rollback_config", UpdatePolicy::default().back()))
}

fn policy(
    scope: &mut Scope<'_>,
    config: &UpdateConfig,
    key: &str,
    default: UpdatePolicy,
) -> UpdatePolicy {
    let key = |name: &str| format!("deploy.{key}.{name}");
    let start_first = match config.order.as_deref() {
        None => default.start_first,
        Some("start-first") => Some(true),
        Some("stop-first") => Some(false),
        Some(other) => {
            let reason = format!("`{other}` is not a valid order");
            scope.refused(&key("order"), reason, "use `start-first` or `stop-first`");
            None
        }
    };
    // A rollback cannot be rolled back.
    let (may_roll_back, message) = match default.failure_action {
        FailureAction::Rollback => (true, "use `rollback`, `pause` or `continue`"),
        FailureAction::Pause | FailureAction::Continue => (false, "use `pause` or `continue`"),
    };
    let failure_action = match config.failure_action.as_deref() {
        None => default.failure_action,
        Some("pause") => FailureAction::Pause,
        Some("continue") => FailureAction::Continue,
        Some("rollback") if may_roll_back => FailureAction::Rollback,
        Some(other) => {
            let reason = format!("`{other}` is not a failure action");
            scope.refused(&key("failure_action"), reason, message);
            default.failure_action
        }
    };
    let max_failure_ratio = config.max_failure_ratio.unwrap_or(default.max_failure_ratio);
    if !(0.0..=1.0).contains(&max_failure_ratio) {
        let reason = format!("`{max_failure_ratio}` is not between 0 and 1");
        let remedy = "use a value such as `0.3` for three in ten";
        scope.refused(&key("max_failure_ratio"), reason, remedy);
    }
    UpdatePolicy {
        parallelism: config.parallelism.unwrap_or(default.parallelism),
        delay_ms: config.delay.map_or(default.delay_ms, millis),
        start_first,
        monitor_ms: config.monitor.map(millis),
        max_failure_ratio: if max_failure_ratio.is_finite() { max_failure_ratio } else { 0.0 },
        failure_action,
        canary: None,
        drain_ms: None,
    }
}

fn endpoint_mode(scope: &mut Scope<'_>) -> EndpointMode {
    match deploy(scope).and_then(|deploy| deploy.endpoint_mode.as_deref()) {
        None | Some("vip") => EndpointMode::Vip,
        Some("dnsrr") => EndpointMode::Dnsrr,
        Some(other) => {
            let reason = format!("`{other}` is not an endpoint mode");
            scope.refused("deploy.endpoint_mode", reason, "use `vip` or `dnsrr`");
            EndpointMode::Vip
        }
    }
}
