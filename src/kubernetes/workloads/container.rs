//! One container of a pod: image, command, ports, probes, hooks, resources. Volumes are in
//! `mounts`, variables in `env`, rights in `security`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::escape::literals;
use super::pod::Pod;
use super::task::Task;
use super::{env, probes, resources, security};
use crate::draft::Draft;
use crate::names;
use crate::network::rename;
use crate::object::{Container, ContainerPort, Exec, Hook, Lifecycle};
use crate::service::{exposed, protocol};
use crate::storage::{mounts, prepare};
use crate::unit::Unit;
use muster_compose::project::Healthcheck;
use muster_model::{Checks, ProbeAction};
use muster_translate::extensions::{backup, docker_api, reload, update};

/// The container of a unit.
pub(crate) fn convert(draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod) -> Container {
    let service = &unit.service;
    let (env_from, env) = env::convert(draft, unit);
    let (command, args) = command(draft, unit);
    let volume_mounts = mounts::convert(draft, unit, pod);
    let mut container = Container {
        name: unit.name.clone(),
        image: image(draft, unit),
        image_pull_policy: pull_policy(draft, unit),
        command,
        args,
        working_dir: service.working_dir.clone().filter(|folder| folder.starts_with('/')),
        stdin: service.stdin_open,
        tty: service.tty,
        ports: ports(draft, unit),
        env_from,
        env,
        resources: resources::convert(draft, unit),
        lifecycle: lifecycle(draft, unit),
        security_context: security::container(draft, unit),
        volume_mounts,
        ..Container::default()
    };
    if let Some(folder) = service.working_dir.as_ref().filter(|folder| !folder.starts_with('/')) {
        draft.ignored(unit, "working_dir", format!("`{folder}` is not an absolute path"), "");
    }
    let effective = draft.health_check(unit);
    if let Some(check) = &service.healthcheck
        && !check.disable
        && check.test.as_ref().is_none_or(Vec::is_empty)
        && effective.is_none()
        && *check != Healthcheck::default()
    {
        let reason = "it has no `test`, and the health check of the image is unknown";
        draft.ignored(unit, "healthcheck", reason, "set `test`");
    }
    if let (Some(mut check), Task::LongRunning) = (effective, &unit.task) {
        for word in check.test.iter_mut().flatten() {
            *word = rename::in_arg(draft, unit, "healthcheck.test", word);
        }
        report_secret(
            draft,
            unit,
            "healthcheck.test",
            &check.test.as_deref().unwrap_or_default().join(" "),
        );
        (container.startup_probe, container.readiness_probe) = probes::convert(&check);
    } else if unit.task != Task::LongRunning
        && service.healthcheck.as_ref().is_some_and(|check| !check.disable)
    {
        let reason = "Kubernetes does not probe containers that run to completion";
        draft.ignored(unit, "healthcheck", reason, "");
    }
    if unit.task == Task::LongRunning {
        set_custom_probes(draft, unit, &mut container);
    }
    for key in ["post_start", "pre_stop", "x-health"] {
        if let Some(value) = service.other.get(key) {
            report_secret(draft, unit, key, &value.to_string());
        }
    }
    let of_deploy = service.deploy.as_ref().map(|deploy| ("deploy.labels", &deploy.labels));
    for (key, pairs) in [("labels", &service.labels), ("annotations", &service.annotations)]
        .into_iter()
        .chain(of_deploy)
    {
        let lines: Vec<String> = pairs
            .iter()
            .map(|(name, value)| format!("{}={value}", name.rsplit('.').next().unwrap_or(name)))
            .collect();
        report_secret(draft, unit, key, &lines.join("\n"));
    }
    if service.other.contains_key(update::KEY) {
        let remedy = "use a tool such as Renovate";
        draft.ignored(unit, update::KEY, "Kubernetes does not look for newer images", remedy);
    }
    if service.other.contains_key(reload::KEY) {
        let reason = "Kubernetes sends no signal: a program reads changed secrets and configs \
                      when its pod is replaced";
        let remedy = "run `kubectl rollout restart` after you change one";
        draft.ignored(unit, reload::KEY, reason, remedy);
    }
    if service.other.contains_key(docker_api::KEY) {
        let reason =
            "Kubernetes has no Docker API; a node that runs Docker gives the pod its real socket";
        draft.ignored(
            unit,
            docker_api::KEY,
            reason,
            "remove the mount, and use the program's Kubernetes provider",
        );
    }
    if service.other.contains_key(backup::KEY) {
        let reason = "Kubernetes has no backups of volumes";
        draft.ignored(unit, backup::KEY, reason, "use a tool such as Velero");
    }
    prepare::add(draft, unit, &container, pod);
    container
}

/// Sets the probes of `x-health`, which take precedence over `healthcheck`.
fn set_custom_probes(draft: &mut Draft<'_>, unit: &Unit, container: &mut Container) {
    const KEY: &str = "x-health";
    let Some(value) = unit.service.other.get(KEY) else { return };
    let checks = match muster_translate::read_checks(value) {
        Ok(checks) => checks,
        Err((_, reason, remedy)) => return draft.ignored(unit, KEY, reason, &remedy),
    };
    let Checks { ready, live } = checks;
    // The startup probe of `healthcheck` would hold these back.
    container.startup_probe = None;
    for check in ready.iter().chain(&live) {
        if let ProbeAction::Http { status, .. } = &check.ask
            && *status != probes::SUCCESS_STATUSES
        {
            let (from, to) = probes::SUCCESS_STATUSES;
            let reason = format!("the kubelet accepts any status from {from} to {to}");
            draft.approximated(unit, KEY, reason, "");
        }
    }
    if let Some(ready) = &ready {
        container.readiness_probe = Some(probes::from_check(ready));
    }
    if let Some(live) = &live {
        container.liveness_probe = Some(probes::from_check(live));
    }
    // The others start once this one has succeeded.
    let slow = live.iter().chain(&ready).find(|check| check.start_period_ms > 0);
    if let Some(check) = slow {
        container.startup_probe = Some(probes::startup_probe(check));
    }
}

/// The image that pods pull.
pub(crate) fn image(draft: &mut Draft<'_>, unit: &Unit) -> String {
    let image = unit.image(&draft.project.name);
    if image.ends_with([':', '@']) {
        let reason = format!("`{image}` has no tag: a variable in it is not set");
        draft.ignored(unit, "image", reason, "set it and export again");
    }
    match draft.builder(unit) {
        Some(builder) => crate::build::image(draft, builder, &image),
        None => image,
    }
}

pub(crate) fn pull_policy(draft: &mut Draft<'_>, unit: &Unit) -> Option<String> {
    let policy = unit.service.pull_policy.as_deref()?;
    let word = match policy {
        "always" => "Always",
        // With `build`, this only keeps Docker Compose from looking for the image in a registry.
        "never" if draft.builder(unit).is_some() => "IfNotPresent",
        "never" => "Never",
        "missing" | "if_not_present" => "IfNotPresent",
        "build" => {
            draft.approximated(unit, "pull_policy", "Kubernetes does not build images", "");
            "IfNotPresent"
        }
        _ => {
            let reason =
                format!("`{policy}` becomes `Always`: the image is checked at every start");
            draft.approximated(unit, "pull_policy", reason, "");
            "Always"
        }
    };
    Some(word.to_owned())
}

/// `command` and `args`, from `entrypoint` and `command` of Compose.
pub(crate) fn command(
    draft: &mut Draft<'_>,
    unit: &Unit,
) -> (Option<Vec<String>>, Option<Vec<String>>) {
    let changed = |draft: &mut Draft<'_>, key: &str, words: &[String]| {
        let args: Vec<String> =
            words.iter().map(|word| rename::in_arg(draft, unit, key, word)).collect();
        report_secret(draft, unit, key, &args.join(" "));
        literals(&args)
    };
    let service = &unit.service;
    let entrypoint = service.entrypoint.as_ref().map(|args| changed(draft, "entrypoint", args));
    let command = service.command.as_ref().map(|args| changed(draft, "command", args));
    match (entrypoint, command) {
        (Some(entrypoint), command) if entrypoint.is_empty() => {
            match command.filter(|args| !args.is_empty()) {
                // Without an entry point, the first word of the command is the program.
                Some(words) => (Some(words), None),
                None => {
                    let reason = "Kubernetes cannot clear the entry point of an image";
                    draft.ignored(unit, "entrypoint", reason, "set the program under `entrypoint`");
                    (None, None)
                }
            }
        }
        (entrypoint, Some(words)) if words.is_empty() => {
            if entrypoint.is_none() {
                let reason = "Kubernetes cannot clear the command of an image";
                draft.ignored(unit, "command", reason, "set the program under `entrypoint`");
            }
            (entrypoint, None)
        }
        (entrypoint, command) => (entrypoint, command),
    }
}

/// Warns if the value of a key, which becomes part of the workload, contains a secret.
fn report_secret(draft: &mut Draft<'_>, unit: &Unit, key: &str, text: &str) {
    if draft.secret_values.are_revealed_by(text) {
        let reason = "it contains a secret, which is written to the workload and not to `secrets/`";
        draft.approximated(unit, key, reason, "pass it as a variable before you commit the export");
    }
}

/// Ports, as information. Those in mode `host` are opened on the node.
fn ports(draft: &mut Draft<'_>, unit: &Unit) -> Vec<ContainerPort> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    for port in unit.service.ports.iter().filter(|port| port.target > 0) {
        let protocol = protocol(port.protocol.as_deref());
        let is_host = port.mode.as_deref() == Some("host");
        let published = port.published.as_deref().and_then(|text| text.parse::<u16>().ok());
        let host_port = published.filter(|port| is_host && *port > 0);
        if is_host && host_port.is_none() {
            let reason = format!(
                "port {} is not opened on the node, as there is no `published` port",
                port.target
            );
            draft.ignored(unit, "ports.mode", reason, "set a single port under `published`");
        }
        if seen.insert((port.target, protocol.clone(), host_port)) {
            found.push(ContainerPort {
                container_port: port.target,
                host_port,
                host_ip: port.host_ip.clone().filter(|_| host_port.is_some()),
                protocol,
            });
        }
    }
    for text in &unit.service.expose {
        let ports = exposed(text);
        if ports.is_empty() {
            draft.ignored(unit, "expose", format!("`{text}` is not a port"), "");
        }
        for (container_port, protocol) in ports {
            if seen.insert((container_port, protocol.clone(), None)) {
                found.push(ContainerPort { container_port, protocol, ..ContainerPort::default() });
            }
        }
    }
    found
}

/// Hooks, and the stop signal.
fn lifecycle(draft: &mut Draft<'_>, unit: &Unit) -> Option<Lifecycle> {
    let post_start = hook(draft, unit, "post_start");
    let pre_stop = hook(draft, unit, "pre_stop");
    let stop_signal = stop_signal(draft, unit);
    let lifecycle = Lifecycle { post_start, pre_stop, stop_signal };
    (lifecycle != Lifecycle::default()).then_some(lifecycle)
}

fn hook(draft: &mut Draft<'_>, unit: &Unit, key: &str) -> Option<Hook> {
    let hooks = unit.service.other.get(key)?.as_array()?.clone();
    let mut lines = Vec::new();
    for hook in &hooks {
        for part in ["user", "privileged", "working_dir", "environment"] {
            let is_set = |value: &&Value| !matches!(value, Value::Null | Value::Bool(false));
            if hook.get(part).filter(is_set).is_some() {
                let reason = format!("`{part}` is ignored: a hook runs like its container");
                draft.ignored(unit, &format!("{key}.{part}"), reason, "set it within the command");
            }
        }
        let args = hook.get("command").and_then(Value::as_array);
        let args = args.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned);
        let args: Vec<String> = args.collect();
        lines.extend((!args.is_empty()).then_some(args));
    }
    let command = match lines.as_slice() {
        [] => return None,
        [one] => one.clone(),
        several => {
            draft.approximated(
                unit,
                key,
                "several hooks become one script, which needs /bin/sh in the image",
                "",
            );
            let lines = several.iter().map(shell_words::join);
            let line = lines.collect::<Vec<_>>().join(" && ");
            vec!["/bin/sh".to_owned(), "-c".to_owned(), line]
        }
    };
    Some(Hook { exec: Some(Exec { command }) })
}

/// A signal by its name; the API takes no numbers.
fn stop_signal(draft: &mut Draft<'_>, unit: &Unit) -> Option<String> {
    const NUMBERS: [(&str, &str); 8] = [
        ("1", "SIGHUP"),
        ("2", "SIGINT"),
        ("3", "SIGQUIT"),
        ("9", "SIGKILL"),
        ("10", "SIGUSR1"),
        ("12", "SIGUSR2"),
        ("15", "SIGTERM"),
        ("28", "SIGWINCH"),
    ];
    let text = unit.service.stop_signal.as_deref().filter(|text| !text.is_empty())?;
    let upper = text.to_ascii_uppercase();
    let named = NUMBERS.iter().find(|(number, _)| *number == upper).map(|(_, name)| *name);
    let name = named.map_or_else(
        || if upper.starts_with("SIG") { upper.clone() } else { format!("SIG{upper}") },
        str::to_owned,
    );
    if name == "SIGTERM" {
        return None;
    }
    if !SIGNALS.contains(&name.as_str()) {
        let reason = format!("Kubernetes cannot send the signal `{text}`");
        draft.ignored(unit, "stop_signal", reason, "set `STOPSIGNAL` in the image");
        return None;
    }
    Some(name)
}

/// Signals that the API accepts, without those that do not stop a program.
const SIGNALS: [&str; 12] = [
    "SIGABRT", "SIGALRM", "SIGCONT", "SIGHUP", "SIGINT", "SIGKILL", "SIGPWR", "SIGQUIT", "SIGTERM",
    "SIGUSR1", "SIGUSR2", "SIGWINCH",
];

/// Sets labels of the pod, or annotations if the value is invalid for a label. Those with an invalid key share one
/// annotation.
pub(crate) fn labels(unit: &Unit, pod: &mut Pod) {
    let service = &unit.service;
    let mut others = serde_json::Map::new();
    for (key, value) in &service.labels {
        let is_ours = key.starts_with("app.kubernetes.io/");
        if !names::is_label_key(key) || is_ours {
            others.insert(key.clone(), value.clone().into());
        } else if names::is_label_value(value) {
            pod.metadata.labels.entry(key.clone()).or_insert_with(|| value.clone());
        } else {
            pod.metadata.annotations.insert(key.clone(), value.clone());
        }
    }
    for (key, value) in &service.annotations {
        if names::is_label_key(key) {
            pod.metadata.annotations.insert(key.clone(), value.clone());
        } else {
            others.insert(key.clone(), value.clone().into());
        }
    }
    if !others.is_empty() {
        let key = format!("muster.dev/labels-of-{}", unit.name);
        let text = Value::Object(others).to_string();
        pod.metadata.annotations.insert(names::annotation_key(&key), text);
    }
}
