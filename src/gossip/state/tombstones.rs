//! Deletes the history of removed apps, including their configs and secrets. The last revision stays as a tombstone, so
//! that a host that was offline does not bring the app back.

use std::time::Duration;

use super::State;
use muster_model::{AppName, Fact, HostId, Intent, Plan, RecordKey, RevisionId, WallSeconds};

/// How long `rollback` can restore a removed app. After `down -v`, the history is deleted immediately.
const HISTORY_TTL: Duration = Duration::from_secs(30 * 24 * 60 * 60);

impl State {
    /// Returns true if an app was removed and there is nothing left to plan.
    pub fn is_over(&self, app: &AppName) -> bool {
        let (Some(winner), Some(plan)) = (self.winner(app), self.plan(app)) else { return false };
        let is_final = plan.revision == *winner.id() && plan.assignments.is_empty();
        let is_covered = |(coordinator, theirs): (&HostId, &Plan)| {
            *coordinator == plan.coordinator
                || plan.seen.get(coordinator).is_some_and(|n| *n >= theirs.number)
        };
        winner.intent != Intent::Run && is_final && self.plans_of(app).all(is_covered)
    }

    /// Returns the plan that makes all hosts delete the history of a removed app, if it is due. Only one host decides
    /// this: clocks differ, and hosts that keep different revisions would repeatedly send them to each other.
    pub fn closing(&self, app: &AppName, now: WallSeconds) -> Option<Plan> {
        let (winner, plan) = (self.winner(app)?, self.plan(app).filter(|plan| !plan.closed)?);
        let ago = Duration::from_secs(now.0.saturating_sub(winner.origin.at.0));
        let is_wanted = winner.intent != Intent::RemoveWithVolumes || self.has_replicas(app);
        if is_wanted && ago < HISTORY_TTL {
            return None;
        }
        let mut next = Plan {
            closed: true,
            number: plan.number.saturating_add(1),
            coordinator: self.me.clone(),
            ..plan.clone()
        };
        next.seen.insert(plan.coordinator.clone(), plan.number);
        Some(next)
    }

    /// Returns the lowest sequence of an app whose revisions are kept as history.
    pub(super) fn oldest(&self, app: &AppName) -> u64 {
        let Some(known) = self.revisions.get(app) else { return 0 };
        let is_closed = |id: &RevisionId| {
            self.plan(app).is_some_and(|plan| plan.closed && plan.revision == *id)
        };
        match known.winner() {
            Some(winner) if is_closed(winner.id()) => winner.sequence,
            Some(_) | None => known.oldest(),
        }
    }

    /// Returns true if any host reports replicas of an app. It needs their revision to stop them.
    fn has_replicas(&self, app: &AppName) -> bool {
        let key = RecordKey::Replicas(app.clone());
        let mut facts = self.records.values().filter_map(|owned| owned.records.get(&key)?.fact());
        facts.any(|fact| matches!(fact, Fact::Replicas(all) if !all.is_empty()))
    }
}
