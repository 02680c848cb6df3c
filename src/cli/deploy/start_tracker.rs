//! Decides when a command of Docker Compose returns: once all containers have been started, whether or not they are
//! ready. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use super::failures::failure_of;
use crate::errors::CliError;
use muster_api::{AppDetail, ReplicaView};
use muster_model::{AppName, Health, Phase, ReplicaId};

/// Time without progress after which a command stops waiting for containers that depend on a failing container.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The start of an app's containers.
#[derive(Debug, Default)]
pub(crate) struct StartTracker {
    /// Restarts of each replica before this start.
    restarts: BTreeMap<ReplicaId, u32>,
}

impl StartTracker {
    /// Returns the result, or `None` while containers are being started. `unchanged` is the time since the last
    /// progress.
    pub(crate) fn result(
        &mut self,
        detail: &AppDetail,
        app: &AppName,
        unchanged: Duration,
    ) -> Option<Result<(), CliError>> {
        // Agents of older versions do not report `started`.
        if detail.started || detail.settled {
            return Some(Ok(()));
        }
        let current = || detail.replicas.iter().filter(|replica| replica.current);
        for replica in current() {
            let before = self.restarts.entry(replica.replica.clone()).or_insert(replica.restarts);
            *before = replica.restarts.min(*before);
        }
        let failing: Vec<&ReplicaView> =
            current().filter(|replica| self.is_failing(replica)).collect();
        let cannot_start = |replica: &&&ReplicaView| {
            detail.failed && replica.phase == Some(Phase::Failed) && replica.exit_code.is_none()
        };
        let lost: Vec<&ReplicaView> = failing.iter().filter(cannot_start).copied().collect();
        if !lost.is_empty() {
            return Some(Err(failure_of(lost.into_iter(), app)));
        }
        let waits = detail.replicas.iter().any(is_waiting);
        let moves = current().any(|replica| !self.is_failing(replica) && is_progressing(replica));
        let is_over = waits && !moves && !failing.is_empty() && unchanged >= STALL_TIMEOUT;
        is_over.then(|| Err(failure_of(failing.into_iter(), app)))
    }

    /// Returns true if a replica has exited or become unhealthy during this start.
    fn is_failing(&self, replica: &ReplicaView) -> bool {
        let has_restarted =
            self.restarts.get(&replica.replica).is_some_and(|before| replica.restarts > *before);
        let has_failed = matches!(replica.phase, Some(Phase::Failed | Phase::Backoff));
        !replica.ready && (has_failed || has_restarted || replica.health == Health::Unhealthy)
    }
}

/// Returns true if a replica waits for another service, and therefore has no host yet.
fn is_waiting(replica: &ReplicaView) -> bool {
    replica.phase.is_none() && replica.host.is_empty()
}

/// Returns true if other replicas may start as soon as this replica has made progress.
fn is_progressing(replica: &ReplicaView) -> bool {
    match replica.phase {
        Some(Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping) => true,
        Some(Phase::Running) => !replica.ready,
        Some(Phase::Completed | Phase::Failed | Phase::Backoff) => false,
        None => !is_waiting(replica),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;

    fn replica(service: &str, phase: Option<Phase>, ready: bool) -> ReplicaView {
        ReplicaView { phase, ready, ..samples::replica(service, 1) }
    }

    /// A replica that waits until `db` is healthy.
    fn waiting() -> ReplicaView {
        ReplicaView { host: String::new(), current: false, ..replica("web", None, false) }
    }

    fn detail(db: ReplicaView, web: ReplicaView) -> AppDetail {
        samples::detail(vec![db, web], Vec::new())
    }

    /// Returns the result: `true` after a success.
    fn result(start: &mut StartTracker, detail: &AppDetail, unchanged: Duration) -> Option<bool> {
        start.result(detail, &"shop".into(), unchanged).map(|result| result.is_ok())
    }

    #[test]
    fn start_gives_up_on_a_failing_dependency() {
        let health = |health| ReplicaView { health, ..replica("db", Some(Phase::Running), false) };
        let failed = replica("db", Some(Phase::Failed), false);
        for (db, expected) in [
            (health(Health::Starting), None),
            (health(Health::Unhealthy), Some(false)),
            (replica("db", Some(Phase::Running), true), None),
            (replica("db", Some(Phase::Pulling), false), None),
            (ReplicaView { exit_code: Some(1), ..failed.clone() }, Some(false)),
        ] {
            let detail = detail(db, waiting());
            let after = |unchanged| result(&mut StartTracker::default(), &detail, unchanged);
            assert_eq!(after(STALL_TIMEOUT), expected, "{detail:?}");
            assert_eq!(after(Duration::ZERO), None, "{detail:?}");
        }
        // The dependency may have failed long ago, and is tried again.
        let detail = AppDetail { failed: true, ..detail(failed, waiting()) };
        assert_eq!(result(&mut StartTracker::default(), &detail, Duration::ZERO), Some(false));
    }

    #[test]
    fn earlier_restarts_are_ignored() {
        let db = |restarts| ReplicaView {
            restarts,
            health: Health::Starting,
            ..replica("db", Some(Phase::Running), false)
        };
        let mut start = StartTracker::default();
        assert_eq!(result(&mut start, &detail(db(2), waiting()), STALL_TIMEOUT), None);
        assert_eq!(result(&mut start, &detail(db(0), waiting()), STALL_TIMEOUT), None);
        assert_eq!(result(&mut start, &detail(db(1), waiting()), STALL_TIMEOUT), Some(false));
    }

    #[test]
    fn running_or_exited_containers_count_as_started() {
        let exited =
            ReplicaView { exit_code: Some(1), ..replica("web", Some(Phase::Failed), false) };
        let detail = detail(replica("db", Some(Phase::Running), false), exited);
        let started = AppDetail { started: true, failed: true, ..detail.clone() };
        assert_eq!(result(&mut StartTracker::default(), &started, Duration::ZERO), Some(true));
        assert_eq!(result(&mut StartTracker::default(), &detail, STALL_TIMEOUT), None);
    }
}
