//! Apps that were taken down months ago, and hosts that were offline in the meantime.

use std::time::Duration;

use muster_model::Intent;

use crate::simulator::apps::{removed, shop, shop_name};
use crate::simulator::run::Run;

const DAY: i64 = 24 * 3600;
/// Longer than the interval between checks for old history.
const CLEANUP_DELAY: Duration = Duration::from_secs(70);

/// Moves the clocks of all hosts forward.
fn advance_days(run: &mut Run, days: i64) {
    for host in &mut run.world.hosts {
        host.clock_skew += days * DAY;
    }
    run.world.run_for(CLEANUP_DELAY);
}

/// Returns how many revisions of the shop each running agent stores.
fn revision_counts(run: &Run) -> Vec<usize> {
    run.world.cores().map(|core| core.state().revisions(&shop_name()).count()).collect()
}

/// The history of a removed app is deleted after a month, also on disk. A host that was offline all the time does not
/// bring the app back.
pub(crate) fn months(run: &mut Run) {
    run.deploy(&shop(3, "2"), "after an update");
    run.world.run_for(CLEANUP_DELAY);
    let away = (run.n_hosts() > 1).then(|| run.random_host());
    if let Some(away) = away {
        run.world.power_off(away);
        run.world.run_for(Duration::from_secs(20));
    }
    run.up(&removed(Intent::Remove), "down");
    run.world.run_for(CLEANUP_DELAY);
    let counts = revision_counts(run);
    assert!(counts.iter().all(|n| *n > 1), "`rollback` needs its history: {counts:?}");
    // A month plus the maximum clock skew.
    advance_days(run, 33);
    let counts = revision_counts(run);
    assert!(counts.iter().all(|n| *n == 1), "after a month: {counts:?}");
    advance_days(run, 150);
    let agents: Vec<usize> = (0..run.n_hosts()).filter(|index| Some(*index) != away).collect();
    for index in agents {
        run.world.kill_agent(index);
        run.world.start_agent(index);
    }
    if let Some(away) = away {
        run.world.power_on(away);
    }
    run.world.run_for(Duration::from_secs(30));
    let counts = revision_counts(run);
    assert!(counts.iter().all(|n| *n == 1), "after half a year: {counts:?}");
    for host in run.world.running() {
        let winner = host.core().state().winner(&shop_name());
        let is_wanted = winner.is_some_and(|winner| winner.intent == Intent::Run);
        assert!(!is_wanted, "{} wants it again", host.name);
        let left = host.engine.containers().expect("up").len();
        assert_eq!(left, 0, "{} runs what was taken down", host.name);
    }
    run.world.fault_counts.returns += 1;
    // The earlier ones were deleted with the app.
    run.world.acknowledged.clear();
    run.deploy(&shop(2, "3"), "with a new app of the same name");
}
