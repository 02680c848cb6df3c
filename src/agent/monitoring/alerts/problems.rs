//! Detects cluster problems that need attention. Pure.

use crate::volumes::backups;
use muster_api::{
    AppDetail, HostBackupsView, HostSummary, MissingData, ReplicaView, ServiceView,
    WebAddressesView,
};
use muster_git::view::blocked;
use muster_logic::core::Core;
use muster_logic::volumes::missing;
use muster_logic::volumes::standby::health::{Overdue, overdue};
use muster_model::{
    Alert, AlertKind, AppName, Cause, Health, Liveness, Phase, Plan, ReplicaId, ReplicaStatus,
    RunState, Stage, WallSeconds,
};
use muster_views as views;
use muster_views::format_age;
use muster_views::standbys::{failovers, stalled_failovers};

/// Returns all problems except certificate problems.
pub(super) fn cluster_alerts(core: &Core, wall: WallSeconds) -> Vec<Alert> {
    let (view, hosts) = (core.view(), views::host_list(core));
    let mut all: Vec<Alert> = hosts.iter().flat_map(host_alerts).collect();
    for (app, services) in views::all_services(core) {
        all.extend(services.iter().filter_map(|service| rollout_alert(&app, service)));
        all.extend(core.state().plan(&app).into_iter().flat_map(job_alerts));
        let undone = views::snapshots::automatic_rollback(&view, &app);
        all.extend(undone.map(|message| alert(AlertKind::UpdateFailed, app.as_str(), &message)));
        if services.iter().any(is_degraded)
            && let Ok(detail) = views::app(core, &app, wall)
        {
            all.extend(service_alerts(&detail, &hosts));
        }
    }
    let git = blocked(core).into_iter();
    all.extend(git.map(|(subject, message)| alert(AlertKind::UpdateFailed, &subject, &message)));
    let backups = backups::overview(core);
    if backups.settings.is_some() {
        all.extend(backups.hosts.iter().flat_map(backup_alerts));
        let problems = backups.app_problems().into_iter();
        all.extend(
            problems
                .map(|(subject, message, _)| alert(AlertKind::BackupFailing, &subject, &message)),
        );
    }
    // Older versions cannot read alerts of a new kind.
    all.extend(crate::floating::list(core).into_iter().filter_map(|view| {
        let address = view.settings.address.to_string();
        let message = format!("floating address `{address}`: {}", view.problem?);
        Some(alert(AlertKind::HostDown, &address, &message))
    }));
    all.extend(views::witness::overview(&core.view()).problems.iter().map(|(host, message)| {
        alert(AlertKind::BackupFailing, &format!("{host}.witness"), message)
    }));
    all.extend(views::missing_data::all(&view).iter().map(|MissingData { host, name, reason }| {
        let message = format!("on host `{host}`, {}", missing::describe(name, reason));
        alert(AlertKind::DiskFull, &format!("{host}/{name}"), &message)
    }));
    let failovers = [failovers(&view, wall), stalled_failovers(&view, wall)].concat();
    all.extend(failovers.iter().map(|(subject, text)| alert(AlertKind::HostDown, subject, text)));
    all.extend(overdue(&core.view(), wall).iter().map(|overdue| {
        alert(AlertKind::BackupFailing, &format!("{}.standby", overdue.volume), &describe(overdue))
    }));
    all
}

/// Returns the statuses of all replicas that have restarted.
pub(super) fn restarted(core: &Core) -> Vec<ReplicaStatus> {
    let view = core.view();
    let statuses = view.statuses().map(|(_, status)| status);
    statuses.filter(|status| status.restarts > 0).cloned().collect()
}

pub(super) fn crash_loop_alert(status: &ReplicaStatus) -> Alert {
    let ReplicaId { app, service, index } = &status.replica;
    let (subject, restarts) = (format!("{app}/{service}"), status.restarts);
    let message = format!(
        "service `{subject}` keeps crashing: replica {index} has restarted {restarts} times"
    );
    alert(AlertKind::ServiceUnhealthy, &subject, &message)
}

/// Describes standby copies that are overdue.
pub(crate) fn describe(Overdue { volume, hosts, age: seconds, cause }: &Overdue) -> String {
    let on = hosts.join("`, `");
    let problem = match seconds {
        _ if hosts.is_empty() => format!("no host can keep a standby copy of volume `{volume}`"),
        None => format!("volume `{volume}` has no standby copy on `{on}`"),
        Some(seconds) => {
            let age = format_age(*seconds);
            format!("the standby copy of volume `{volume}` on `{on}` was last updated {age} ago")
        }
    };
    problem + &reason_suffix(cause.as_ref())
}

pub(super) fn certificate_alerts(all: &WebAddressesView) -> impl Iterator<Item = Alert> {
    all.sites.iter().chain(&all.dashboard).filter_map(|site| {
        let message = format!("the certificate of `{}`: {}", site.host, site.problem.as_ref()?);
        Some(alert(AlertKind::CertificateFailing, &site.host, &message))
    })
}

pub(super) fn alert(kind: AlertKind, subject: &str, message: &str) -> Alert {
    // Besides control characters, Unicode has separators for lines, and overrides of the direction of text.
    let is_layout = |letter: char| {
        letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let line = message.chars().map(|letter| if is_layout(letter) { ' ' } else { letter });
    Alert { kind, subject: subject.to_owned(), message: views::shorten(&line.collect::<String>()) }
}

fn reason_suffix(reason: Option<&String>) -> String {
    reason.map(|reason| format!(": {reason}")).unwrap_or_default()
}

fn host_alerts(summary: &HostSummary) -> impl Iterator<Item = Alert> {
    let name = &summary.name;
    let down = (summary.liveness == Liveness::Dead).then_some((AlertKind::HostDown, "is down"));
    let disk = match (summary.state_disk_failing, summary.disk_full) {
        (true, _) => Some((AlertKind::DiskFull, "cannot write its state to disk")),
        (false, true) => Some((AlertKind::DiskFull, "has almost no free disk space")),
        (false, false) => None,
    };
    let all = down.into_iter().chain(disk);
    all.map(move |(kind, message)| alert(kind, name, &format!("host `{name}` {message}")))
}

fn is_degraded(service: &ServiceView) -> bool {
    service.held.is_none() && service.ready.max(service.completed) < service.wanted
}

/// Reports services that lack ready replicas, unless those are starting for the first time or waiting for their turn.
fn service_alerts(detail: &AppDetail, hosts: &[HostSummary]) -> Vec<Alert> {
    let trouble = |replica: &ReplicaView| {
        let host = &replica.host;
        if hosts.iter().any(|summary| summary.name == *host && summary.liveness == Liveness::Dead) {
            return Some(format!(": host `{host}` is down"));
        }
        let is_bad = match replica.phase {
            Some(Phase::Failed | Phase::Backoff) => true,
            // A replica that fails its checks is restarted, and then counts as starting again.
            Some(Phase::Running) => {
                !replica.ready && (replica.restarts > 0 || replica.health != Health::Starting)
            }
            Some(Phase::Starting) => replica.restarts > 0,
            Some(Phase::Pending | Phase::Pulling | Phase::Stopping | Phase::Completed) | None => {
                replica.stuck
            }
        };
        // Missing data has an alert of its own.
        let is_explained = replica.past.stopped_by_hand || replica.missing_data.is_some();
        (is_bad && !is_explained).then(|| reason_suffix(replica.reason.as_ref()))
    };
    let of_service = |service: &ServiceView| {
        let ServiceView { service: name, ready, wanted, .. } = service;
        let mut replicas =
            detail.replicas.iter().filter(|replica| replica.replica.service == *name);
        let why = replicas.find_map(trouble)?;
        let subject = format!("{}/{name}", detail.summary.app);
        let message = format!("service `{subject}` has {ready} of {wanted} replicas ready{why}");
        Some(alert(AlertKind::ServiceUnhealthy, &subject, &message))
    };
    detail.services.iter().filter(|service| is_degraded(service)).filter_map(of_service).collect()
}

fn rollout_alert(app: &AppName, service: &ServiceView) -> Option<Alert> {
    let rollout = service.rollout.as_ref()?;
    let text = match rollout.stage {
        Stage::Paused | Stage::RollbackPaused => "was paused",
        Stage::RolledBack => "was rolled back",
        Stage::Rolling | Stage::Canary | Stage::RollingBack => return None,
    };
    let (subject, why) =
        (format!("{app}/{}", service.service), reason_suffix(rollout.reason.as_ref()));
    let message = format!("the update of `{subject}` {text}{why}");
    Some(alert(AlertKind::UpdateFailed, &subject, &message))
}

/// Reports jobs with a failed scheduled run and no success since. Ignores failed manual runs, which the user has seen.
fn job_alerts(plan: &Plan) -> impl Iterator<Item = Alert> {
    plan.runs.iter().filter_map(|(job, runs)| {
        let mut newest_first = runs.runs.values().rev();
        let last = newest_first.find(|run| match run.state {
            RunState::Succeeded => true,
            RunState::Failed => matches!(run.cause, Cause::Clock { .. }),
            RunState::Announced | RunState::Queued | RunState::Open => false,
        });
        let failed = last.filter(|run| run.state == RunState::Failed)?;
        let subject = format!("{}/{job}", plan.app);
        let message = format!("job `{subject}` failed{}", reason_suffix(failed.reason.as_ref()));
        Some(alert(AlertKind::JobFailed, &subject, &message))
    })
}

fn backup_alerts(report: &HostBackupsView) -> impl Iterator<Item = Alert> {
    let host = &report.host;
    let volumes = report.volumes.iter().filter_map(move |backup| {
        let (volume, reason) = (&backup.volume, backup.failure.as_ref()?);
        let message = format!("the backup of volume `{volume}` on `{host}` failed: {reason}");
        Some(alert(AlertKind::BackupFailing, &format!("{host}/{volume}"), &message))
    });
    volumes.chain(report.problem.iter().map(move |reason| {
        let message = format!("`{host}` cannot remove old backups: {reason}");
        alert(AlertKind::BackupFailing, host, &message)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples::{detail, replica, service};
    use muster_api::{RolloutView, VolumeBackupView};

    /// Checks the alert for a service whose only replica is not ready.
    #[track_caller]
    fn check(change: impl FnOnce(&mut ReplicaView), expected: Option<&str>) {
        let mut one = ReplicaView { ready: false, reason: None, ..replica("web", 1) };
        change(&mut one);
        let app = detail(vec![one], vec![ServiceView { ready: 0, ..service("web", 1) }]);
        let found = service_alerts(&app, &[]).pop().map(|alert| alert.message);
        let start = "service `shop/web` has 0 of 1 replicas ready";
        assert_eq!(found, expected.map(|why| format!("{start}{why}")));
    }

    #[test]
    fn starting_replicas_do_not_alert() {
        check(|replica| replica.phase = Some(Phase::Pulling), None);
        check(
            |replica| (replica.phase, replica.health) = (Some(Phase::Running), Health::Starting),
            None,
        );
        check(|replica| (replica.phase, replica.stuck) = (None, false), None);
    }

    #[test]
    fn crashing_unhealthy_or_unscheduled_replicas_alert() {
        let crashes = |replica: &mut ReplicaView| {
            (replica.phase, replica.reason) =
                (Some(Phase::Backoff), Some("exit\u{2028}code\u{202e}1\nagain".to_owned()));
        };
        check(crashes, Some(": exit code 1 again"));
        check(
            |replica| (replica.phase, replica.health) = (Some(Phase::Running), Health::Unhealthy),
            Some(""),
        );
        check(|replica| (replica.phase, replica.stuck) = (None, true), Some(""));
        let restarted = (Some(Phase::Running), Health::Starting, 1);
        check(|replica| (replica.phase, replica.health, replica.restarts) = restarted, Some(""));
    }

    #[test]
    fn stopped_rollout_raises_an_alert() {
        let found = |stage| {
            let reason = Some("not healthy".to_owned());
            let rollout = RolloutView {
                stage,
                from: None,
                updated: 0,
                total: 1,
                failed: 1,
                reason,
                failed_container: None,
            };
            let service = ServiceView { rollout: Some(rollout), ..service("web", 1) };
            rollout_alert(&"shop".into(), &service).map(|alert| alert.message)
        };
        assert_eq!(found(Stage::Canary), None);
        let message = "the update of `shop/web` was rolled back: not healthy";
        assert_eq!(found(Stage::RolledBack).as_deref(), Some(message));
    }

    #[test]
    fn failed_backups_raise_one_alert_per_volume() {
        let volume = |name: &str, failure: Option<&str>| VolumeBackupView {
            volume: name.to_owned(),
            failure: failure.map(str::to_owned),
            ..VolumeBackupView::default()
        };
        let volumes = vec![volume("good", None), volume("bad", Some("no space"))];
        let report = HostBackupsView { host: "h1".to_owned(), volumes, ..Default::default() };
        let messages: Vec<String> = backup_alerts(&report).map(|alert| alert.message).collect();
        assert_eq!(messages, ["the backup of volume `bad` on `h1` failed: no space"]);
    }
}
