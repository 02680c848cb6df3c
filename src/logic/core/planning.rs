//! Elects the coordinator of each app, and publishes the plans of the apps that this host coordinates.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Core, Effect, Now};
use crate::membership::coordinator::{coordinator, weight};
use crate::plan::{Decision, decide, load_of_others};
use crate::view::ClusterView;
use muster_model::{
    AppName, Fact, HostId, Liveness, Moment, Plan, RecordKey, Scaling, SealedRevision, ServiceName,
    Sizing,
};

/// An app to plan, with the replica counts and resources that autoscaling set for its services.
type PendingApp =
    (AppName, SealedRevision, BTreeMap<ServiceName, Scaling>, BTreeMap<ServiceName, Sizing>);

/// A coordinator that takes over from a live one waits until it has received no plan from it for this long. The
/// previous one may not know about the change yet, and its last plan may still be on its way.
const SUCCESSION_DELAY: Duration = Duration::from_millis(500);
/// Upper bound for the number of plans that a coordinator may have made before it noticed that its disk rejects them.
const UNWRITTEN_MAX: u64 = 1000;
/// Interval between checks for apps whose history can be deleted.
const HISTORY_GC_INTERVAL: Duration = Duration::from_secs(60);

impl Core {
    /// Returns the coordinator of an app: the first live host in rendezvous order, preferring hosts that can write to
    /// their disk.
    pub fn coordinator(&self, app: &AppName) -> &HostId {
        coordinator(app, self.planners().into_iter()).unwrap_or(&self.me)
    }

    fn planners(&self) -> Vec<&HostId> {
        let live = || self.not_dead().chain([&self.me]);
        let aside = self.state.stepped_aside();
        let eligible: Vec<&HostId> = live().filter(|host| !aside.contains(*host)).collect();
        if eligible.is_empty() { live().collect() } else { eligible }
    }

    /// Plans the apps that this host coordinates.
    pub(super) fn plan_apps(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.plan_again = None;
        if !self.is_settled(now) || self.state.is_removed(&self.me) {
            return;
        }
        let mut due = Vec::new();
        for app in self.coordinated_apps() {
            if !self.state.may_be_planned(&app) {
                continue;
            }
            let Some(revision) = self.state.winner(&app).cloned() else { continue };
            // Skip removed apps early, as there may be hundreds of them.
            if self.state.is_over(&app) && !self.has_pending_failover(&app) {
                self.expire_history(now, &app, out);
                continue;
            }
            if let Some(until) = self.succession_deadline(&app, now.moment) {
                self.replan_at(until);
                continue;
            }
            let (scalings, sizes) = self.scale(now, &app, &revision);
            due.push((app, revision, scalings, sizes));
        }
        if due.is_empty() {
            return;
        }
        let mut due = due.iter();
        while let Some(next) = self.plan_next(now, &mut due) {
            self.piggyback_statuses(&next, None);
            let key = RecordKey::Plan(next.app.clone());
            let record = self.state.write(key, &Fact::Plan(Box::new(next)));
            self.write_record(record, out);
        }
    }

    /// Starts to delete the history of an app that was removed long ago.
    fn expire_history(&mut self, now: Now, app: &AppName, out: &mut Vec<Effect>) {
        if let Some(closing) = self.state.closing(app, now.wall) {
            let key = RecordKey::Plan(app.clone());
            let record = self.state.write(key, &Fact::Plan(Box::new(closing)));
            self.write_record(record, out);
            self.state.expired_sources(app).iter().for_each(|removal| self.store(removal, out));
        } else if self.state.plan(app).is_some_and(|plan| !plan.closed) {
            self.replan_at(now.moment + HISTORY_GC_INTERVAL);
        }
    }

    /// Returns the next plan that contains changes. All plans until then are computed from the same view.
    fn plan_next<'a>(
        &mut self,
        now: Now,
        due: &mut impl Iterator<Item = &'a PendingApp>,
    ) -> Option<Plan> {
        let mut first = None;
        let mut view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership)
            .with_times(self.last, &self.watched)
            .with_clock(now.wall, &self.announced_since);
        view.promoted = Some(&self.promoted);
        let plan = due.find_map(|(app, revision, scalings, sizes)| {
            (view.scalings, view.sizes) = (Some(scalings), Some(sizes));
            let load = load_of_others(&view, Some(app));
            let Decision { plan, again } = decide(&view, app, revision, load);
            first = first.into_iter().chain(again).min();
            take_over(&view, app, plan)
        });
        if let Some(again) = first {
            self.replan_at(now.moment + again);
        }
        plan
    }

    /// Returns until when this host waits for the last plan of the previous coordinator.
    fn succession_deadline(&self, app: &AppName, now: Moment) -> Option<Moment> {
        let before = &self.state.plan(app)?.coordinator;
        if *before == self.me || self.membership.liveness(before) == Liveness::Dead {
            return None;
        }
        let until = *self.plans_heard.get(app)? + SUCCESSION_DELAY;
        (now < until).then_some(until)
    }

    /// Returns the apps that this host coordinates. Cached, because it is needed for every event and expensive to
    /// compute.
    fn coordinated_apps(&mut self) -> Vec<AppName> {
        let aside = self.state.stepped_aside().clone();
        let input = (self.membership.changes(), aside);
        let cached = self.coordinators.take().filter(|(known, _)| *known == input);
        let mut is_own = cached.map(|(_, is_own)| is_own).unwrap_or_default();
        let mut planners = None;
        let mut elect = |app: &AppName| {
            let planners = planners.get_or_insert_with(|| self.planners()).iter();
            let own = weight(app.as_str(), &self.me);
            // Most hosts lose against one of the first few.
            planners.clone().all(|host| weight(app.as_str(), host) <= own)
                && coordinator(app, planners.copied()) == Some(&self.me)
        };
        let own = self
            .state
            .apps()
            .filter(|app| *is_own.entry((*app).clone()).or_insert_with(|| elect(app)));
        let own = own.cloned().collect();
        self.coordinators = Some((input, is_own));
        own
    }
}

/// Replaces the plan of a coordinator whose disk refuses writes, also if nothing else changes: that host may follow
/// later plans of its own, which nobody else has seen, until it receives a plan with a higher number.
fn take_over(view: &ClusterView<'_>, app: &AppName, next: Option<Plan>) -> Option<Plan> {
    let Some(before) = view.plans.get(app) else { return next };
    let steps_aside = view
        .hosts
        .get(&before.coordinator)
        .is_some_and(|coordinator| coordinator.facts.steps_aside);
    if before.coordinator == *view.me || !steps_aside {
        return next;
    }
    let mut next = next.unwrap_or_else(|| (*before).clone());
    next.seen.insert(before.coordinator.clone(), before.number);
    next.coordinator = view.me.clone();
    next.number = next.number.saturating_add(UNWRITTEN_MAX);
    Some(next)
}
