//! Describes why an app is not up.

use super::failure_logs::{failed_replicas, logs_hint};
use crate::errors::{CliError, ErrorMessage, Kind};
use crate::ui::progress::describe;
use crate::ui::show;
use muster_api::{AppDetail, ReplicaView, ServiceView};
use muster_model::{AppName, Health, Stage};

/// Returns how to check an app later.
pub(crate) fn status_hint(app: &AppName) -> String {
    format!("the operation continues in the background; check with `muster ps -p {app}`")
}

/// Maximum number of replicas that a timeout describes.
const UNREADY_MAX: usize = 5;

/// Returns an error for updates that failed, once nothing changes any more.
pub(super) fn rollout_error(detail: &AppDetail, app: &AppName) -> Option<CliError> {
    let has_ended =
        |service: &&ServiceView| match service.rollout.as_ref().map(|rollout| rollout.stage) {
            Some(Stage::Paused | Stage::RollbackPaused | Stage::RolledBack) => true,
            Some(Stage::Rolling | Stage::Canary | Stage::RollingBack) | None => false,
        };
    let moves =
        |service: &ServiceView| service.rollout.as_ref().is_some_and(|r| r.stage.is_moving());
    if detail.services.iter().any(moves) {
        return None;
    }
    let finished = detail.services.iter().filter(has_ended);
    let complaints: Vec<ErrorMessage> = finished
        .filter_map(|service| {
            let hint = logs_hint(app, &service.service, service.rollout.as_ref()?.stage.is_back());
            Some(ErrorMessage { message: show::rollout(service)?, hint: Some(hint) })
        })
        .collect();
    let error = CliError { kind: Kind::User, complaints, excerpt: None };
    (!error.complaints.is_empty()).then_some(error)
}

/// Returns an app's failures, which may have happened after the last command returned.
pub(crate) fn earlier_failures(detail: &AppDetail) -> Vec<String> {
    let app = &detail.summary.app;
    let error = rollout_error(detail, app).or_else(|| detail.failed.then(|| failure(detail, app)));
    error.into_iter().flat_map(|error| error.complaints).map(|message| message.message).collect()
}

/// Returns an error if replicas wait for something that the cluster cannot provide.
pub(crate) fn stall_error(detail: &AppDetail) -> Option<CliError> {
    let stuck = detail.replicas.iter().filter(|replica| replica.stuck);
    let mut complaints: Vec<ErrorMessage> = stuck
        .map(|replica| {
            let reason = replica.reason.as_deref().unwrap_or("it waits");
            let name = show::replica_name(replica);
            ErrorMessage { message: format!("replica `{name}` cannot run: {reason}"), hint: None }
        })
        .collect();
    let hint = match detail.replicas.iter().any(|it| it.stuck && it.missing_data.is_none()) {
        true => {
            "check the hosts with `muster host ls`; the replicas start as soon as there is room or the \
             host is back"
        }
        false => {
            "the replicas start as soon as their data is back; `muster restore` gets it from a backup"
        }
    };
    complaints.last_mut()?.hint = Some(hint.to_owned());
    Some(CliError { kind: Kind::Cluster, complaints, excerpt: None })
}

/// Returns the error for an app with replicas that failed or keep failing. Missing data comes first, as the likely cause:
/// a worker crashes while its database waits for a disk.
pub(crate) fn failure(detail: &AppDetail, app: &AppName) -> CliError {
    let failed = failure_of(failed_replicas(detail), app);
    let lacks_data = detail.replicas.iter().any(|it| it.stuck && it.missing_data.is_some());
    let Some(mut cause) = stall_error(detail).filter(|_| lacks_data) else { return failed };
    cause.complaints.extend(failed.complaints);
    cause
}

/// Returns the error for these replicas.
pub(crate) fn failure_of<'r>(
    replicas: impl Iterator<Item = &'r ReplicaView>,
    app: &AppName,
) -> CliError {
    let complaints: Vec<ErrorMessage> = replicas.map(|it| complaint(it, app)).collect();
    if complaints.is_empty() {
        return CliError::user(format!("app `{app}` failed")).hint(status_hint(app));
    }
    CliError { kind: Kind::User, complaints, excerpt: None }
}

/// Describes what is wrong with a replica.
fn complaint(replica: &ReplicaView, app: &AppName) -> ErrorMessage {
    let (service, past) = (&replica.replica.service, &replica.past);
    let hint = if past.check_cannot_run {
        format!("change the `healthcheck` of `{service}` to a program that its image has")
    } else if replica.restarts > 0 && replica.exit_code.or(past.last_exit) == Some(0) {
        format!("if `{service}` only has to run once, add `restart: \"no\"` to it")
    } else {
        logs_hint(app, service, false)
    };
    let closed =
        if past.listens_nowhere() { "; it accepts no connections on its ports" } else { "" };
    let message =
        format!("replica `{}` {}{closed}", show::replica_name(replica), describe(replica));
    ErrorMessage { message, hint: Some(hint) }
}

/// Adds the replicas that a command was waiting for to its timeout. An update that is still unhealthy counts as a user's
/// error, as it does once it is rolled back.
pub(super) fn with_unready(mut error: CliError, detail: Option<&AppDetail>) -> CliError {
    let Some(detail) = detail else { return error };
    let unready =
        detail.replicas.iter().filter(|it| it.current && !it.ready && it.reason.is_some());
    let is_failing_update = |replica: &ReplicaView| {
        let mut updated = detail.services.iter().filter(|service| service.rollout.is_some());
        replica.health == Health::Unhealthy
            && updated.any(|it| it.service == replica.replica.service)
    };
    if unready.clone().any(is_failing_update) {
        error.kind = Kind::User;
    }
    let complaints =
        unready.map(|it| ErrorMessage { hint: None, ..complaint(it, &it.replica.app) });
    error.complaints.splice(0..0, complaints.take(UNREADY_MAX));
    error
}
