//! Converts jobs and their triggers.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::build::{self, Build};
use super::deployment;
use super::scope::Scope;
use super::service::{as_service, is_shared};
use super::verdict::{Notes, Verdict};
use crate::files::project_files::ProjectFiles;
use muster_compose::project::Project;
use muster_model::cron::{CronProblem, Times};
use muster_model::{Concurrency, Job, Life, MissedFires, RestartPolicy, Schedule, ServiceName};

/// Returns the jobs of a project, and the images to build for them.
pub(super) fn convert(
    project: &Project,
    project_files: &mut ProjectFiles,
    notes: &mut Notes,
) -> (BTreeMap<ServiceName, Job>, Vec<Build>) {
    let (mut jobs, mut builds) = (BTreeMap::new(), Vec::new());
    let awaited = &deployment::awaited_services(project);
    for (key, value) in &project.jobs {
        let Some(mut service) = as_service(value) else { continue };
        let mode = service.network_mode.take_if(|mode| is_shared(mode));
        let (section, service) = ("jobs", &service);
        let mut scope = Scope { project, section, key, service, awaited, project_files, notes };
        if let Some(mode) = mode {
            let reason = format!("`{mode}`: a run can be on any host, and has its own network");
            let remedy = "add a network of that service, and connect to it by name";
            scope.refused("network_mode", reason, remedy);
        }
        builds.extend(build::convert(&mut scope));
        let mut deployment = deployment::convert(&mut scope);
        (deployment.restart, deployment.life) = (RestartPolicy::Never, Life::OneShot);
        if !deployment.ports.is_empty() {
            let reason = "jobs do not publish ports";
            scope.ignored("ports", reason, "use a service for programs that others connect to");
            deployment.ports.clear();
        }
        let triggers = value.get("triggers").unwrap_or(&Value::Null);
        let manual = triggers.get("manual") != Some(&Value::Bool(false));
        let schedule = schedule(&mut scope, triggers.get("schedule").unwrap_or(&Value::Null));
        jobs.insert(ServiceName::new(key), Job { deployment, manual, schedule });
    }
    refuse_cycles(&jobs, notes);
    (jobs, builds)
}

/// Refuses jobs that would wait forever.
fn refuse_cycles(jobs: &BTreeMap<ServiceName, Job>, notes: &mut Notes) {
    let mut left: BTreeSet<&ServiceName> = jobs.keys().collect();
    loop {
        let waits = |name: &&ServiceName| {
            jobs[*name].deployment.depends_on.keys().any(|on| left.contains(on))
        };
        let waiting: BTreeSet<_> = left.iter().copied().filter(waits).collect();
        if waiting.len() == left.len() {
            break;
        }
        left = waiting;
    }
    for name in left {
        notes.add(
            format!("jobs.{name}.depends_on"),
            Verdict::Refused,
            "its dependencies form a cycle",
            "remove one of them",
        );
    }
}

fn schedule(scope: &mut Scope<'_>, value: &Value) -> Vec<Schedule> {
    let all = value.as_array().map(Vec::as_slice).unwrap_or_default();
    let mut schedules: Vec<Schedule> = Vec::new();
    let mut seen = BTreeSet::new();
    for value in all {
        let text = |key: &str| value.get(key).and_then(Value::as_str).map(str::to_owned);
        let cron = value.as_str().map(str::to_owned).or_else(|| text("cron")).unwrap_or_default();
        let schedule = Schedule {
            cron,
            timezone: text("timezone").filter(|zone| !zone.is_empty()),
            concurrency: match text("concurrency").as_deref() {
                Some("queue") => Concurrency::Queue,
                Some(_) | None => Concurrency::Forbid,
            },
            missed_fires: match text("missed_fires").as_deref() {
                Some("skip") => MissedFires::Skip,
                Some(_) | None => MissedFires::One,
            },
        };
        if let Err(problem) = Times::of(&schedule) {
            let (key, remedy) = match problem {
                CronProblem::Unreadable { .. } => (
                    "triggers.schedule.cron",
                    "use minute, hour, day of the month, month and day of the week, such as `0 3 \
                     * * *`; with six fields, seconds come first",
                ),
                CronProblem::UnknownZone { .. } => {
                    ("triggers.schedule.timezone", "use an IANA name such as `Europe/Paris`")
                }
                CronProblem::Never => ("triggers.schedule.cron", "use a date that exists"),
            };
            scope.refused(key, format!("`{schedule}`: {problem}"), remedy);
        } else if seen.insert(schedule.to_string()) {
            schedules.push(schedule);
        }
    }
    schedules
}
