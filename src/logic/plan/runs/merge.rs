//! Merges the runs that both sides of a partition have started.

use muster_model::{Run, RunState, Runs, SkippedRun};

/// Merges runs from another side of a partition.
pub(super) fn merge_runs(runs: &mut Runs, theirs: &Runs) {
    runs.latest = theirs.latest.max(runs.latest);
    for (schedule, fired) in &theirs.clock {
        let ours = runs.clock.entry(schedule.clone()).or_insert(*fired);
        if fired.until > ours.until {
            *ours = *fired;
        }
    }
    for (number, run) in &theirs.runs {
        match runs.runs.get(number) {
            None => {
                runs.runs.insert(*number, run.clone());
            }
            Some(ours) if ours.cause == run.cause => {
                if run.state > ours.state {
                    runs.runs.insert(*number, run.clone());
                }
            }
            Some(_) => renumber(runs, run),
        }
    }
    let at = |left_out: &Option<SkippedRun>| left_out.as_ref().map(|run| run.at);
    if at(&theirs.left_out) > at(&runs.left_out) {
        runs.left_out.clone_from(&theirs.left_out);
    }
}

/// Keeps a run under another number if its own was assigned twice.
fn renumber(runs: &mut Runs, run: &Run) {
    if runs.runs.values().any(|known| known.cause == run.cause) {
        return;
    }
    runs.latest += 1;
    let mut run = run.clone();
    if !run.state.is_over() {
        run.state = RunState::Failed;
        let message = "ended because a run on the other side of a partition had the same number";
        run.reason = Some(message.to_owned());
    }
    runs.runs.insert(runs.latest, run);
}
