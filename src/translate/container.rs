//! The container of a replica.

pub(crate) mod devices;
pub(crate) mod healthcheck;
pub(crate) mod hooks;
pub(crate) mod mounts;
pub(crate) mod resources;

use std::collections::BTreeMap;
use std::time::Duration;

use self::devices as requested;
use super::scope::{Scope, millis};
use super::service::local_network_mode;
use super::{build, files};
use crate::files::contents;
use muster_compose::project::{Service, Ulimit, parse_duration};
use muster_model::{ContainerSpec, Hooks, PULL_INTERVAL_LABEL, PullPolicy};

/// Reason for refusing a shared namespace.
const SHARED_NAMESPACE_REASON: &str = "two services cannot share a namespace yet";

/// Converts the container of a service.
pub(super) fn convert(scope: &mut Scope<'_>) -> ContainerSpec {
    let Service { pid, ipc, userns_mode, .. } = scope.service;
    refuse_shared(scope, "pid", pid.as_deref());
    refuse_shared(scope, "ipc", ipc.as_deref());
    let pull_policy = pull_policy(scope);
    let environment = scope.environment();
    let (mounts, mounted_files) = mounts::convert(scope);
    let mut files = files::convert(scope);
    files.extend(mounted_files);
    let devices = devices(scope);
    let security_opt = security_opt(scope);
    let service = scope.service;
    ContainerSpec {
        image: build::reference(scope),
        pull_policy,
        command: service.command.clone(),
        entrypoint: service.entrypoint.clone(),
        environment,
        labels: labels(service),
        user: service.user.clone(),
        group_add: service.group_add.clone(),
        working_dir: service.working_dir.clone(),
        hostname: service.hostname.clone(),
        domainname: service.domainname.clone(),
        mounts,
        files,
        health: healthcheck::convert(service),
        resources: resources::convert(service),
        stop_signal: service.stop_signal.clone(),
        stop_grace_ms: service.stop_grace_period.map(millis),
        init: service.init,
        privileged: service.privileged,
        read_only: service.read_only,
        cap_add: service.cap_add.clone(),
        cap_drop: service.cap_drop.clone(),
        security_opt,
        sysctls: service.sysctls.clone(),
        ulimits: ulimits(service),
        devices,
        extra_hosts: service.extra_hosts.iter().map(|line| hosts_line(line)).collect(),
        dns: name_servers(service),
        dns_search: service.dns_search.clone(),
        dns_opt: service.dns_opt.clone(),
        shm_size: service.shm_size,
        tty: service.tty,
        stdin_open: service.stdin_open,
        stdin_once: false,
        pid: pid.clone(),
        ipc: ipc.clone(),
        userns: userns_mode.clone(),
        network_mode: local_network_mode(service),
        runtime: service.runtime.clone(),
        logging: service.logging.as_ref().map(|logging| {
            // Without a driver, the options apply to the daemon's default driver.
            (logging.driver.clone().unwrap_or_default(), logging.options.clone())
        }),
        expose: expose(scope),
        oom_score_adj: service.oom_score_adj,
        device_requests: requested::requests(service),
        tuning: resources::tuning(service),
        // `deployment` sets them, because they depend on the networks.
        hooks: Hooks::default(),
        templates: None,
        lans: BTreeMap::new(),
        secret_variables: Default::default(),
    }
}

fn refuse_shared(scope: &mut Scope<'_>, key: &str, mode: Option<&str>) {
    let Some(mode) = mode else { return };
    if mode.starts_with("service:") || mode.starts_with("container:") {
        let reason = format!("`{mode}`: {SHARED_NAMESPACE_REASON}");
        scope.refused(key, reason, "use `host`, or leave it out");
    }
}

fn pull_policy(scope: &mut Scope<'_>) -> PullPolicy {
    match scope.service.pull_policy.as_deref() {
        None | Some("missing" | "if_not_present" | "build") => PullPolicy::Missing,
        Some("always") => PullPolicy::Always,
        Some("never") => PullPolicy::Never,
        Some(_) if pull_interval(scope.service).is_some() => PullPolicy::Missing,
        Some(age) => {
            let reason = format!("`{age}`: the registry is checked whenever a replica is created");
            scope.approximated("pull_policy", reason, "");
            PullPolicy::Always
        }
    }
}

/// Returns the time between checks for a new digest, if `pull_policy` names one.
fn pull_interval(service: &Service) -> Option<Duration> {
    parse_duration(match service.pull_policy.as_deref()? {
        "daily" => "1d",
        "weekly" => "1w",
        other => other.strip_prefix("every_")?,
    })
}

fn labels(service: &Service) -> BTreeMap<String, String> {
    let interval = pull_interval(service).map(|interval| interval.as_secs().to_string());
    let mut labels = service.labels.clone();
    labels.extend(interval.map(|seconds| (PULL_INTERVAL_LABEL.to_owned(), seconds)));
    labels
}

fn ulimits(service: &Service) -> BTreeMap<String, (i64, i64)> {
    let both = |limit: &Ulimit| match limit {
        Ulimit::Single(limit) => (*limit, *limit),
        Ulimit::Range { soft, hard } => (*soft, *hard),
    };
    service.ulimits.iter().map(|(name, limit)| (name.clone(), both(limit))).collect()
}

fn devices(scope: &mut Scope<'_>) -> Vec<(String, String, String)> {
    let mut devices = Vec::new();
    for device in &scope.service.devices {
        if !device.source.starts_with('/') {
            let reason =
                format!("`{}` is a CDI device, which is not supported here", device.source);
            let remedy = "use its path, or reserve it with `deploy.resources.reservations.devices`";
            scope.refused("devices", reason, remedy);
            continue;
        }
        let target = device.target.clone().unwrap_or_else(|| device.source.clone());
        let permissions = device.permissions.clone().unwrap_or_else(|| "rwm".to_owned());
        devices.push((device.source.clone(), target, permissions));
    }
    devices
}

/// Returns the options as `key=value`. A seccomp profile is included, because other hosts do not
/// have its file.
fn security_opt(scope: &mut Scope<'_>) -> Vec<String> {
    let mut options = Vec::new();
    for text in &scope.service.security_opt {
        match text.split_once(['=', ':']) {
            Some(("seccomp", file)) if !matches!(file, "unconfined" | "builtin") => {
                match seccomp(scope, file) {
                    Ok(profile) => options.push(format!("seccomp={profile}")),
                    Err(reason) => scope.refused("security_opt", reason, "use a JSON profile"),
                }
            }
            Some((key, value)) => options.push(format!("{key}={value}")),
            None => options.push(text.clone()),
        }
    }
    options
}

fn seccomp(scope: &Scope<'_>, file: &str) -> Result<String, String> {
    let bytes = contents::read_for(scope.project, &scope.project.working_dir.join(file))?;
    let profile: Result<serde_json::Value, _> = serde_json::from_slice(&bytes);
    profile.map(|json| json.to_string()).map_err(|error| format!("`{file}` is not JSON: {error}"))
}

/// Converts `host=address` of Compose to `host:address` of Docker.
fn hosts_line(line: &str) -> String {
    match line.split_once('=') {
        Some((host, address)) => format!("{host}:{}", address.trim_matches(['[', ']'])),
        None => line.to_owned(),
    }
}

/// Returns the DNS servers of a container without a cluster network. On cluster networks, the
/// resolver asks them.
fn name_servers(service: &Service) -> Vec<String> {
    match local_network_mode(service) {
        Some(_) => service.dns.clone(),
        None => Vec::new(),
    }
}

/// Splits `3000` and `3000-3002/udp` into single ports with their protocol.
fn expose(scope: &mut Scope<'_>) -> Vec<String> {
    let mut found = Vec::new();
    for text in &scope.service.expose {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        match (first.parse::<u16>(), last.parse::<u16>()) {
            (Ok(first), Ok(last)) if first <= last => {
                found.extend((first..=last).map(|port| format!("{port}/{protocol}")));
            }
            _ => scope.ignored("expose", format!("`{text}` is not a port"), ""),
        }
    }
    found
}
