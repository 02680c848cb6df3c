//! Derives decisions from the state: plans, operations, this host's records, network configuration and names.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{Access, Locks};
use super::freeze::Freeze;
use super::prepare::{ReplicaBuilder, desired, known_apps};
use super::shares::fenced_writers;
use super::snapshots::reports;
use super::{Core, Effect, Event, Now, StandbyEvent};
use crate::host::KnownApp;
use crate::view::ClusterView;
use crate::volumes::removal;
use muster_model::{
    AppName, Fact, HostFacts, Intent, Liveness, Moment, NetworkBlock, RecordKey, ReplicaStatus,
};

/// Maximum number of iterations per event, as writing a record can affect a plan. Each iteration makes progress, and
/// the next event continues.
const ITERATIONS_MAX: usize = 4;

impl Core {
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
            | Event::Persisted(_)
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
        self.vote(now, out);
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
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership)
            .with_times(now.moment, &self.watched);
        let mut desired = if removed { Vec::new() } else { desired(&view) };
        let mut frozen = self.frozen.clone();
        for volume in &self.paused {
            frozen.entry(volume.clone()).or_insert(Freeze::Starts);
        }
        let writers = fenced_writers(&desired, &view, machine);
        let around = (&view, &self.membership, &self.watched.leases, settled);
        let witness = self.watched.leases.report(&self.state, &self.membership);
        let fencing = self.fence.update(now.moment, around, machine.seen(), &desired);
        let (leaving, given_up) = self.missing.update(now.moment, &view, machine, &desired);
        let locks = Locks { frozen, moving: self.moves.locked(), leaving };
        self.not_owned = Access::new(&view, machine.seen(), locks).enforce(&mut desired, &fencing);
        let (voters, fenced) = (fencing.voters, fencing.volumes);
        let snapshots = reports(&view, machine, &self.not_owned);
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
        let unstored = self.state.standbys_of(&self.me).filter(|_| self.steps_aside);
        facts.overdue_copies = unstored.map(|own| own.overdue.clone()).unwrap_or_default();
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
