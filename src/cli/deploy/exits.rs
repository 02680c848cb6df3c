//! Decides when `muster up` in the foreground ends, and with which exit code. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{failure_logs, failures};
use crate::errors::CliError;
use crate::ui::show;
use muster_api::edits::OnExit;
use muster_api::{AppDetail, ReplicaView};
use muster_model::{AppName, Held, Phase, ReplicaId, ServiceName};

/// When to end the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExitRules {
    pub(crate) on_exit: OnExit,
    /// The service whose exit code is returned.
    pub(crate) exit_code_from: Option<ServiceName>,
    /// Services to wait for; empty means all.
    pub(crate) services: BTreeSet<ServiceName>,
    /// Services whose completion other services wait for. Their successful exit does not stop the app.
    pub(crate) awaited: BTreeSet<ServiceName>,
}

/// A container that has exited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Exit {
    pub(crate) replica: ReplicaId,
    pub(crate) code: i64,
    /// Whether the container will restart.
    pub(crate) restarts: bool,
}

/// A run of a container: the replica, and the start time of its process.
type Run = (ReplicaId, Option<u64>);

/// The exits since the command began.
#[derive(Debug)]
pub(crate) struct ExitTracker {
    rules: ExitRules,
    /// Runs that had ended before the command began, or that are in `all`.
    known: BTreeSet<Run>,
    /// Replicas that had ended before, and do not run again because other replicas of their service are running.
    already_exited: BTreeSet<ReplicaId>,
    all: Vec<Exit>,
}

impl ExitTracker {
    /// Creates an empty list. `before` is the state of the app before the command changed it.
    pub(crate) fn new(rules: ExitRules, before: Option<&AppDetail>) -> Self {
        let replicas = before.map(|detail| detail.replicas.as_slice()).unwrap_or_default();
        let exit = |replica: &ReplicaView| before.and_then(|detail| exit(detail, replica));
        let exited: Vec<&ReplicaView> =
            replicas.iter().filter(|replica| exit(replica).is_some()).collect();
        let runs = |service: &ServiceName| {
            replicas
                .iter()
                .any(|replica| replica.replica.service == *service && exit(replica).is_none())
        };
        let rest = exited.iter().filter(|replica| runs(&replica.replica.service));
        Self {
            rules,
            known: exited.iter().map(|replica| run(replica)).collect(),
            already_exited: rest.map(|replica| replica.replica.clone()).collect(),
            all: Vec::new(),
        }
    }

    /// Returns the containers that have exited since the last call, failed containers first.
    pub(crate) fn observe(&mut self, detail: &AppDetail) -> Vec<Exit> {
        let mut new: Vec<Exit> = Vec::new();
        for replica in detail.replicas.iter().filter(|replica| replica.current) {
            if let Some(exit) =
                exit(detail, replica).filter(|_| self.is_tracked(&replica.replica.service))
                && self.known.insert(run(replica))
            {
                new.push(exit);
            }
        }
        new.sort_by_key(|exit| exit.code == 0);
        self.all.extend(new.iter().cloned());
        new
    }

    fn is_tracked(&self, service: &ServiceName) -> bool {
        let ExitRules { services, exit_code_from, .. } = &self.rules;
        services.is_empty()
            || services.contains(service)
            || exit_code_from.as_ref() == Some(service)
    }

    /// Returns the exit that stops the other containers.
    pub(crate) fn trigger(&self) -> Option<&Exit> {
        self.all.iter().find(|exit| match self.rules.on_exit {
            OnExit::Continue => false,
            OnExit::StopAfterFailure => exit.code != 0,
            OnExit::Stop => exit.code != 0 || !self.rules.awaited.contains(&exit.replica.service),
        })
    }

    /// Returns true if all containers to wait for have exited and will not restart.
    pub(crate) fn are_complete(&self, detail: &AppDetail) -> bool {
        let mut counted =
            detail.services.iter().filter(|service| self.is_tracked(&service.service));
        counted.all(|service| {
            let mut matching = replicas(detail, &service.service);
            matching.clone().count() >= service.wanted as usize
                && matching.all(|replica| self.is_finished(detail, replica))
        })
    }

    /// Returns true if all containers of the app have started.
    pub(crate) fn have_started(&self, detail: &AppDetail) -> bool {
        detail.services.iter().all(|service| {
            let is_up = |replica: &&ReplicaView| {
                replica.current && (replica.ready || self.is_finished(detail, replica))
            };
            let up = replicas(detail, &service.service).filter(is_up);
            up.count() >= service.wanted as usize
        })
    }

    /// Returns true if a container has exited since the command began, or had ended before and will not run again.
    fn is_finished(&self, detail: &AppDetail, replica: &ReplicaView) -> bool {
        let has_ended = exit(detail, replica).is_some_and(|exit| !exit.restarts);
        let is_new = || self.all.iter().any(|exit| exit.replica == replica.replica);
        has_ended
            && (!self.is_tracked(&replica.replica.service)
                || self.already_exited.contains(&replica.replica)
                || is_new())
    }

    /// Returns true if the exit code of the command is a container's exit code.
    pub(crate) fn sets_exit_code(&self) -> bool {
        self.rules.exit_code_from.is_some() || self.rules.on_exit != OnExit::Continue
    }

    /// Returns the exit code of the command.
    pub(crate) fn code(&self) -> i64 {
        let from = self.rules.exit_code_from.as_ref();
        let mut exits = self.all.iter();
        let chosen = exits.find(|exit| from == Some(&exit.replica.service));
        chosen.or_else(|| self.trigger()).map_or(0, |exit| exit.code)
    }
}

impl Exit {
    /// Describes the exit for users.
    pub(crate) fn describe(&self) -> String {
        let again = if self.restarts { " and restarts" } else { "" };
        format!("{} exited with code {}{again}", show::log_name(&self.replica), self.code)
    }
}

fn replicas<'d>(
    detail: &'d AppDetail,
    service: &'d ServiceName,
) -> impl Iterator<Item = &'d ReplicaView> + Clone {
    detail.replicas.iter().filter(move |replica| replica.replica.service == *service)
}

/// Returns the delay before rerunning containers. Runs are identified by their start time in seconds, so two runs
/// within one second would be indistinguishable.
pub(crate) fn rerun_delay(before: &AppDetail) -> Duration {
    let is_recent = |replica: &ReplicaView| replica.began.is_some() && replica.age_seconds <= 1;
    Duration::from_secs(before.replicas.iter().any(is_recent).into())
}

fn run(replica: &ReplicaView) -> Run {
    (replica.replica.clone(), replica.began)
}

/// Returns the exit of a container that is not running.
fn exit(detail: &AppDetail, replica: &ReplicaView) -> Option<Exit> {
    let service = detail.services.iter().find(|service| service.service == replica.replica.service);
    // Otherwise, the replica is only waiting for its dependencies.
    let stays_stopped = service.and_then(|service| service.held).is_some_and(Held::is_stopped);
    let restarts = match replica.phase {
        _ if replica.held.is_some_and(Held::is_stopped) && stays_stopped => false,
        _ if replica.past.stopped_by_hand => false,
        Some(Phase::Completed) => false,
        // Without an exit code, the container could not be started.
        Some(Phase::Failed) if replica.exit_code.is_some() => false,
        Some(Phase::Backoff) => true,
        Some(
            Phase::Failed
            | Phase::Pending
            | Phase::Pulling
            | Phase::Starting
            | Phase::Running
            | Phase::Stopping,
        )
        | None => return None,
    };
    let code = replica.exit_code.unwrap_or_default();
    Some(Exit { replica: replica.replica.clone(), code, restarts })
}

/// Returns an error if containers cannot be started. An exit is not an error here.
pub(crate) fn start_error(detail: &AppDetail, app: &AppName) -> Option<CliError> {
    let mut failed = failure_logs::failed_replicas(detail).peekable();
    let is_it = detail.failed && failed.peek().is_some();
    (is_it && failed.all(|replica| replica.exit_code.is_none()))
        .then(|| failures::failure(detail, app))
}

/// Returns the services whose containers have all completed. They only run again on request.
pub(crate) fn completed(detail: &AppDetail) -> BTreeSet<ServiceName> {
    let services = detail.services.iter().map(|service| &service.service);
    let is_over = |service: &&ServiceName| {
        let mut matching = replicas(detail, service);
        matching.clone().next().is_some()
            && matching.all(|replica| replica.phase == Some(Phase::Completed))
    };
    services.filter(is_over).cloned().collect()
}

#[cfg(test)]
mod tests;
