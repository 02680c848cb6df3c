//! Derives decisions from the state: plans, operations, this host's records, network configuration and names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::freeze::{Freeze, freeze};
use super::handover::hold_outdated;
use super::prepare::{ReplicaBuilder, desired, known_apps};
use super::shares::hold_writers;
use super::snapshots::{hold_for_snapshots, reports};
use super::{Core, Effect, Event, Now, StandbyEvent};
use crate::host::KnownApp;
use crate::membership::coordinator::{coordinator, weight};
use crate::plan::{Decision, decide, load_of_others};
use crate::view::ClusterView;
use crate::volumes::removal;
use muster_model::{
    AppName, Fact, HostFacts, HostId, Intent, Liveness, Moment, NetworkBlock, Plan, RecordKey,
    ReplicaStatus, Scaling, SealedRevision, ServiceName, Sizing,
};

/// An app to plan, with the replica counts and resources that autoscaling set for its services.
type PendingApp =
    (AppName, SealedRevision, BTreeMap<ServiceName, Scaling>, BTreeMap<ServiceName, Sizing>);

/// Maximum number of iterations per event, as writing a record can affect a plan. Each iteration makes progress, and
/// the next event continues.
const ITERATIONS_MAX: usize = 4;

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

    /// Derives everything that follows from the current state.
    pub(super) fn derive_all(&mut self, now: Now, out: &mut Vec<Effect>) {
        for _ in 0..ITERATIONS_MAX {
            let stamp = self.input_version(now);
            if self.derived_from == Some(stamp) {
                break;
            }
            self.derived_from = Some(stamp);
            self.derive(now, out);
            self.publish_waits = true;
        }
        self.update_peers(out);
    }

    /// Returns true if an event of this host provides new information. The engine is observed often, and usually has
    /// not changed.
    pub(super) fn changes_state(&self, event: &Event) -> bool {
        match event {
            // The effects of a response are only known after processing it.
            Event::Timer
            | Event::Received { .. }
            | Event::Knocked { .. }
            | Event::InPlace(_)
            | Event::Answered(..) => false,
            Event::Facts(facts) => self.with_location((**facts).clone()) != self.facts,
            Event::Observed(seen) => !self.observed || seen != self.machine.seen(),
            Event::Progress(..)
            | Event::Finished(..)
            | Event::Located(..)
            | Event::Joined(..)
            | Event::Removed(_)
            | Event::Wanted(..)
            | Event::Asked(..)
            | Event::LetIn(..)
            | Event::Submitted(_)
            | Event::Learned(_)
            | Event::Provider(_)
            | Event::Stored(_)
            | Event::BackedUp(_)
            | Event::Promoted(..)
            | Event::Provided(..) => true,
            Event::Standby(event) => !matches!(**event, StandbyEvent::Witnessed(..)),
            Event::Frozen(volumes) => *volumes != self.frozen,
            Event::Paused(volumes) => *volumes != self.paused,
            Event::Provides(program) => *program != self.provides,
            Event::Writable(writable) => *writable == self.steps_aside,
            Event::OwnAddresses(addresses) => *addresses != self.own_addresses,
            Event::Floating(statuses) => *statuses != self.floating,
            Event::Ingress(problems) => *problems != self.ingress_problems,
            // Measurements are considered at the next decision, and trigger none themselves.
            Event::Measured(_) => false,
        }
    }

    /// Adds what [`Event::Located`] has reported to the facts that the engine's observer reports.
    pub(super) fn with_location(&self, facts: HostFacts) -> HostFacts {
        HostFacts { address: self.facts.address, location: self.facts.location.clone(), ..facts }
    }

    /// Runs one iteration.
    pub(super) fn derive(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.track_ready(now.moment);
        self.track_moves(now.moment);
        self.track_engines(now.moment);
        self.track_runs(now.moment);
        self.watch_standbys(now.moment);
        self.advance_moves(now.wall, None, self.is_settled(now), out);
        self.plan_apps(now, out);
        self.report_lost_hosts(now.moment, out);
        self.reconcile_fleet(now, out);
        self.withdraw_requests(out);
        self.withdraw_obsolete_pieces(out);
        self.reconcile(now, out);
        self.report_overdue_copies(now, out);
        self.review_sync(now.wall, out);
        if let Some(at) = self.missing.next_deadline(now.moment) {
            self.replan_at(at);
        }
    }

    /// Schedules the next decision for this time at the latest.
    pub(super) fn replan_at(&mut self, at: Moment) {
        self.plan_again = Some(self.plan_again.map_or(at, |known| known.min(at)));
    }

    /// Plans the apps that this host coordinates.
    fn plan_apps(&mut self, now: Now, out: &mut Vec<Effect>) {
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
            if self.state.is_over(&app) && !self.has_failover_request(&app) {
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

    /// Derives the operations that bring this host to the state in the plans.
    fn reconcile(&mut self, now: Now, out: &mut Vec<Effect>) {
        if !self.observed {
            // Report a host even if its engine has never responded.
            let is_told = self.state.facts_of(&self.me).any(|(key, _)| *key == RecordKey::Host);
            if !is_told && !self.state.is_removed(&self.me) {
                self.write_facts(out);
            }
            return;
        }
        self.free_blocks(out);
        self.close_takeovers(out);
        self.prune_handovers(out);
        let settled = self.is_settled(now);
        let removed = self.state.is_removed(&self.me);
        let machine = &mut self.machine;
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership);
        let mut desired = if removed { Vec::new() } else { desired(&view) };
        let mut frozen = self.frozen.clone();
        for volume in &self.paused {
            frozen.entry(volume.clone()).or_insert(Freeze::Starts);
        }
        freeze(&mut desired, &view, machine.seen(), &frozen);
        hold_outdated(&mut desired, &view);
        self.moves.hold(&mut desired, &view, machine.seen());
        let writers = hold_writers(&mut desired, &view, machine);
        let around = (&view, &self.membership, &self.watched.leases, settled);
        let witness = self.watched.leases.report(&self.state, &self.membership);
        let (voters, fenced) = self.fence.apply(now.moment, around, machine.seen(), &mut desired);
        let kept_out = desired.iter().filter(|item| item.kept_out.is_some());
        self.fence.fenced = kept_out.map(|item| item.assignment.replica.clone()).collect();
        // Comes after `fenced` is set, because these holds also apply to replicas that are not fenced.
        let given_up = self.missing.apply(now.moment, &view, machine, &mut desired);
        hold_for_snapshots(&mut desired, &view);
        let snapshots = reports(&view, machine);
        self.late_removals.update(&view, &machine.seen().volumes, settled);
        let mut spared = None;
        if settled {
            let mut known = known_apps(&view, machine.seen());
            let mut kept = machine.take_failed_removals();
            kept.extend(self.late_removals.contested(&machine.seen().volumes));
            let spared = spared.insert(removal::spared(&view, &machine.seen().volumes, &kept));
            let owners: BTreeSet<_> = machine.seen().volumes.iter().map(|(_, app)| app).collect();
            for (app, known) in known.iter_mut().filter(|(app, _)| owners.contains(app)) {
                known.removal = removal::order(&view, app, spared, now.wall);
                known
                    .removal
                    .iter_mut()
                    .for_each(|it| it.is_late |= self.late_removals.contains(app));
            }
            for (app, known) in &mut known {
                let live = self.membership.members().iter();
                // A suspect may only be slow, and still send to the container.
                let live = live.filter(|(_, m)| m.liveness != Liveness::Dead);
                let live = live.map(|(host, _)| host).chain([&self.me]);
                known.applied = self.acknowledgements.lowest(app, live);
            }
            if removed {
                // This host was removed: remove all containers, then their networks, but keep volumes.
                let seen = machine.seen();
                let containers = seen.containers.iter().chain(&seen.steps);
                let apps = containers.map(|container| &container.replica.app);
                let apps = apps.chain(seen.networks.iter().map(|(_, app)| app));
                let gone = KnownApp { intent: Intent::Remove, ..KnownApp::default() };
                known = apps.map(|app| (app.clone(), gone.clone())).collect();
            }
            let mut preparing = ReplicaBuilder {
                view: &view,
                subnet: self.facts.subnet,
                blocks: &mut self.blocks,
                out,
            };
            let mut operations =
                machine.reconcile(now.moment, &desired, &known, &mut |desired, step| {
                    preparing.prepare(desired, step)
                });
            operations.extend(machine.kill_terminating(&self.fence.overdue, &desired));
            out.extend(operations.into_iter().map(|(id, what)| Effect::Execute(id, what)));
        }
        let statuses = machine.statuses(now.wall, &desired);
        if !removed {
            self.write_statuses(statuses, out);
            self.update_standbys(out, |report| {
                (report.voters, report.writers, report.given_up) = (voters, writers, given_up);
                (report.fenced, report.witness, report.snapshots) = (fenced, witness, snapshots);
                if let Some(spared) = spared {
                    report.spared = spared;
                }
            });
        }
    }

    fn write_statuses(
        &mut self,
        mut statuses: BTreeMap<AppName, Vec<ReplicaStatus>>,
        out: &mut Vec<Effect>,
    ) {
        // The containers of an app in quarantine keep running, and keep their last status.
        statuses.retain(|app, _| !self.state.is_ignored(app));
        let reported = self.state.apps_told_of();
        let is_over = |app: &AppName| !statuses.contains_key(app) && !self.state.is_ignored(app);
        for app in reported.into_iter().filter(is_over).collect::<Vec<_>>() {
            let record = self.state.withdraw(RecordKey::Replicas(app));
            self.write_record(record, out);
        }
        for (app, statuses) in statuses {
            let record = self.state.write(RecordKey::Replicas(app), &Fact::Replicas(statuses));
            self.write_record(record, out);
        }
        self.write_facts(out);
    }

    fn write_facts(&mut self, out: &mut Vec<Effect>) {
        let blocks = self.blocks.iter().map(|((app, network), subnet)| NetworkBlock {
            app: app.clone(),
            network: network.clone(),
            subnet: *subnet,
        });
        let mut facts = HostFacts { blocks: blocks.collect(), ..self.facts.clone() };
        facts.inventory.provider.clone_from(&self.provides);
        facts.own_addresses.clone_from(&self.own_addresses);
        facts.floating.clone_from(&self.floating);
        facts.ingress_problems.clone_from(&self.ingress_problems);
        facts.steps_aside = self.steps_aside;
        facts.stuck_networks = self.machine.stuck_networks();
        facts.state_problems = self.state_problems();
        let record = self.state.write(RecordKey::Host, &Fact::Host(Box::new(facts)));
        self.write_record(record, out);
    }

    /// Returns what this host cannot read or process, as the end of a sentence that begins with its agent.
    pub fn state_problems(&self) -> Vec<String> {
        let ignored = self.state.quarantine().iter().map(ToString::to_string);
        self.facts.state_problems.iter().cloned().chain(ignored).collect()
    }

    /// Updates the hosts that may and may not connect to this host.
    fn update_peers(&mut self, out: &mut Vec<Effect>) {
        if !self.membership.members().keys().eq(&self.members) {
            self.members = self.membership.members().keys().cloned().collect();
            out.push(Effect::Know(self.members.clone()));
        }
        if self.refused != *self.state.removed() {
            self.refused = self.state.removed().clone();
            out.push(Effect::Refuse(self.refused.clone()));
        }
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
