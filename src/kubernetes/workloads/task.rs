//! Tells services that keep running from those that run to completion. Pure.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::service::namespace_owner;
use muster_compose::project::{DependsOnCondition, Project, Service};
use muster_translate::extensions::workload;

/// Words in the name or command of a service that runs to completion.
const JOB_KEYWORDS: [&str; 12] = [
    "bootstrap",
    "init",
    "install",
    "migrate",
    "migration",
    "migrations",
    "migrator",
    "predeploy",
    "provision",
    "seed",
    "setup",
    "upgrade",
];
/// Programs that always exit.
const ONE_SHOT_PROGRAMS: [&str; 11] =
    ["chmod", "chown", "cp", "echo", "false", "ln", "mkdir", "mv", "rm", "touch", "true"];

/// How long a unit runs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Task {
    /// It is kept running.
    LongRunning,
    /// To completion, once.
    Once,
    /// To completion, manually or on a schedule: the value of `triggers`.
    Job(Value),
}

/// Relations between services.
#[derive(Debug, Default)]
pub(crate) struct Dependencies<'a> {
    /// Services that others wait for to complete.
    awaited: BTreeSet<&'a str>,
    /// Services that others need, or share a network with.
    serving: BTreeSet<&'a str>,
}

impl<'a> Dependencies<'a> {
    pub(crate) fn collect(project: &'a Project) -> Self {
        let mut wanted = Self::default();
        for service in project.services.values() {
            wanted.serving.extend(service.depends_on.keys().map(String::as_str));
            wanted.serving.extend(namespace_owner(service));
        }
        // Disabled services tell as well.
        for service in project.services.values().chain(project.disabled_services.values()) {
            let awaited = service.depends_on.iter().filter(|(_, wanted)| {
                wanted.condition == DependsOnCondition::CompletedSuccessfully
            });
            wanted.awaited.extend(awaited.map(|(key, _)| key.as_str()));
        }
        wanted
    }

    /// A service runs to completion if another waits for that, or if the file says so. Otherwise it does if it is not
    /// restarted, or only after a failure and its command exits, unless others use it.
    pub(crate) fn task(&self, key: &str, service: &Service) -> Task {
        let mode = service.deploy.as_ref().and_then(|deploy| deploy.mode.as_deref());
        if self.awaited.contains(key) || matches!(mode, Some("replicated-job" | "global-job")) {
            return Task::Once;
        }
        if let Some(is_job) = workload::is_job(service) {
            return if is_job { Task::Once } else { Task::LongRunning };
        }
        let serves = is_server(service)
            || self.serving.contains(key)
            || namespace_owner(service).is_some()
            || mode == Some("global");
        let exits = match RestartMode::from_service(service) {
            RestartMode::Always => !has_restart_policy(service) && has_job_keyword(key),
            RestartMode::OnFailure => has_job_keyword(key) || is_one_shot(service),
            RestartMode::Never => true,
        };
        if exits && !serves { Task::Once } else { Task::LongRunning }
    }
}

/// When a service is restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RestartMode {
    /// Includes services without a policy. The default of Compose is never, but few mean that.
    Always,
    OnFailure,
    Never,
}

impl RestartMode {
    pub(crate) fn from_service(service: &Service) -> Self {
        let policy = service.deploy.as_ref().and_then(|deploy| deploy.restart_policy.as_ref());
        let condition = policy.and_then(|policy| policy.condition.as_deref());
        match condition.or(service.restart.as_deref()) {
            Some("none" | "no") => Self::Never,
            Some(word) if word.starts_with("on-failure") => Self::OnFailure,
            Some(_) | None => Self::Always,
        }
    }
}

/// Returns true if a service may be meant to run once, because Docker Compose does not restart it.
pub(crate) fn may_exit(key: &str, service: &Service) -> bool {
    let has_command = service.command.is_some() || service.entrypoint.is_some();
    !has_restart_policy(service) && !is_server(service) && (has_command || has_job_keyword(key))
}

fn has_restart_policy(service: &Service) -> bool {
    service.restart.is_some()
        || service.deploy.as_ref().is_some_and(|deploy| deploy.restart_policy.is_some())
}

fn is_server(service: &Service) -> bool {
    !service.ports.is_empty()
        || !service.expose.is_empty()
        || service.healthcheck.as_ref().is_some_and(|check| !check.disable)
}

fn has_job_keyword(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric())
        .any(|word| JOB_KEYWORDS.contains(&word.to_ascii_lowercase().as_str()))
}

/// Returns true if the last command of a container is known to exit.
fn is_one_shot(service: &Service) -> bool {
    let args = service.entrypoint.iter().chain(&service.command).flatten();
    let args: Vec<&str> = args.map(String::as_str).collect();
    let name = |word: &str| word.rsplit('/').next().unwrap_or_default().to_owned();
    let is_shell = |word: &str| matches!(name(word).as_str(), "sh" | "bash" | "ash");
    let script = args.iter().position(|word| matches!(*word, "-c" | "-ec" | "-lc"));
    let args: Vec<&str> = match (args.first(), script.and_then(|at| args.get(at + 1))) {
        (Some(first), Some(script)) if is_shell(first) => {
            let mut commands = script.split(['\n', ';', '&', '|']).map(str::trim);
            let last = commands.rfind(|command| !command.is_empty()).unwrap_or_default();
            last.split_whitespace().collect()
        }
        _ => args,
    };
    let is_flag = |word: &&str| word.starts_with('-');
    // A flag may have a value, as in `celery -A setup worker`.
    let mut before = None;
    let mut plain = args.into_iter().filter(|word| {
        let is_value = before.replace(*word).as_ref().is_some_and(is_flag);
        !is_value && !is_flag(word)
    });
    let Some(program) = plain.next().map(name) else { return false };
    ONE_SHOT_PROGRAMS.contains(&program.as_str())
        || has_job_keyword(&program)
        || plain.any(|word| has_job_keyword(&name(word)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(name: &str, service: Value, expected: Task) {
        let mut value = json!({"name": "app", "services": {name: {"image": "x"}}});
        let own = value["services"][name].as_object_mut().unwrap();
        own.extend(service.as_object().unwrap().clone());
        let project = Project::from_canonical(value).unwrap();
        let service = &project.services[name];
        assert_eq!(Dependencies::collect(&project).task(name, service), expected, "{name}");
    }

    #[test]
    fn only_services_that_exit_become_jobs() {
        let on_failure = |command: &[&str]| json!({"restart": "on-failure", "command": command});
        for command in [
            &["celery", "-A", "shop", "worker"][..],
            &["celery", "-A", "setup", "worker"],
            &["ord", "server", "--http"],
            &["sh", "-c", "./manage.py migrate && exec gunicorn shop"],
            &["--config.file=/etc/init/prometheus.yml"],
            &[],
        ] {
            check("worker", on_failure(command), Task::LongRunning);
        }
        for command in [
            &["./manage.py", "migrate"][..],
            &["rails", "db:migrate"],
            &["/bin/sh", "-c", "sleep 5; node ./scripts/self-host-predeploy.js\n"],
            &["python", "-m", "alembic", "upgrade", "head"],
            &["/bin/true"],
        ] {
            check("worker", on_failure(command), Task::Once);
        }
        check("minio-init", json!({"restart": "on-failure:3"}), Task::Once);
        check("a", json!({"restart": "no"}), Task::Once);
        check("a", json!({"restart": "no", "expose": ["80"]}), Task::LongRunning);
        check("migrate", json!({}), Task::Once);
        check("migrate", json!({"restart": "always"}), Task::LongRunning);
        check("worker", json!({}), Task::LongRunning);
        let policy = json!({"restart_policy": {"condition": "on-failure"}});
        check("prometheus", json!({"deploy": policy}), Task::LongRunning);
    }

    #[test]
    fn explicit_key_selects_job_or_service() {
        check("a", json!({"restart": "on-failure", workload::KEY: "job"}), Task::Once);
        check("a", json!({workload::KEY: "job"}), Task::Once);
        check("a", json!({"restart": "no", workload::KEY: "service"}), Task::LongRunning);
        check("a", json!({"restart": "no", workload::KEY: "pod"}), Task::Once);
    }
}
