//! Decides from a new replica's status whether it has failed.

use muster_model::{Health, Phase, ReplicaStatus};

/// Number of exits before a stable run after which a replica counts as failed. A single exit may be caused by a power
/// failure or an unavailable database.
pub(super) const EXIT_THRESHOLD: u32 = 2;
/// Number of failed attempts to create a container after which it counts as failed: its image does not exist, or the
/// host rejects it. The first attempts may fail because the hosts with the image are not known yet.
const CREATE_ATTEMPTS_MAX: u32 = 5;

/// Exit codes of a process that has ended normally, was killed or stopped from outside, or has lost its engine.
const BLAMELESS_CODES: [i64; 4] = [0, 137, 143, 255];

/// Returns why a new replica has failed, if it has.
pub(super) fn failure(status: &ReplicaStatus) -> Option<String> {
    let reason = |message: &str| match &status.reason {
        Some(reason) => format!("{message}: {reason}"),
        None => message.to_owned(),
    };
    let is_unhealthy = status.health == Health::Unhealthy && !status.past.in_start_period;
    if is_unhealthy && status.phase != Phase::Stopping {
        // Docker also calls a container unhealthy once it has exited.
        return Some(match (status.exit_code, status.reason.as_deref()) {
            (Some(code), None) => format!("exited with code {code}"),
            (Some(_), Some(_)) => reason("failed"),
            (None, why) => {
                format!("is not healthy: {}", why.unwrap_or("its health check is failing"))
            }
        });
    }
    if status.phase == Phase::Failed && status.container.is_some() {
        return Some(reason("failed"));
    }
    if status.restarts > 0 && status.failures >= EXIT_THRESHOLD {
        return Some(reason(&format!("keeps crashing (it exited {} times)", status.failures)));
    }
    (status.failures >= CREATE_ATTEMPTS_MAX).then(|| reason("cannot start"))
}

/// Returns true if a replica has exited repeatedly, regardless of uptime, and its last exit was a crash.
pub(super) fn keeps_crashing(status: &ReplicaStatus) -> bool {
    let code = status.exit_code.or(status.past.last_exit);
    n_exits(status) >= EXIT_THRESHOLD && code.is_some_and(|code| !BLAMELESS_CODES.contains(&code))
}

pub(super) fn n_exits(status: &ReplicaStatus) -> u32 {
    status.restarts.saturating_add(status.exit_code.is_some().into())
}
