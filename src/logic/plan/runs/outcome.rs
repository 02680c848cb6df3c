//! Determines the result of a run from the status that its host reports. Pure.

use muster_model::{Assignment, Phase, ReplicaStatus, Run, RunState};

/// Number of failed attempts to create a container after which a run counts as failed; takes about half a minute.
const CREATE_ATTEMPTS_MAX: u32 = 8;

/// Processes the status reported by its host.
pub(super) fn apply_status(run: &mut Run, status: &ReplicaStatus) {
    let cannot = status.failures >= CREATE_ATTEMPTS_MAX;
    // For a short run, only the final status may have arrived.
    run.began = run.began.or(status.began);
    match status.phase {
        Phase::Running => run.began = run.began.or(Some(status.since)),
        Phase::Completed => {
            (run.state, run.exit_code) = (RunState::Succeeded, Some(0));
        }
        Phase::Failed if status.exit_code.is_some() || cannot => {
            (run.state, run.exit_code) = (RunState::Failed, status.exit_code);
            run.reason.clone_from(&status.reason);
        }
        Phase::Failed
        | Phase::Pending
        | Phase::Pulling
        | Phase::Starting
        | Phase::Stopping
        | Phase::Backoff => {}
    }
    if run.state.is_over() {
        run.ended = Some(status.since);
    }
}

/// Marks a replica as completed, so that it does not run again.
pub(super) fn mark_completed(mut assignment: Assignment, run: &Run) -> Assignment {
    (assignment.done, assignment.failed) =
        (run.state == RunState::Succeeded, run.state == RunState::Failed);
    assignment
}
