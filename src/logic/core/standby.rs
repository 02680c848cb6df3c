//! Notes what this host does for standby copies, and what users ask for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Core, Effect, Now, SyncEvent};
use crate::view::FailoverRequest;
use crate::volumes::handover::host_after_takeover;
use crate::volumes::moves::{RequestId, Step, records};
use crate::volumes::standby::overdue_report;
use crate::volumes::witness::Round;
use muster_model::{
    AppName, DataChecksum, Fact, HostId, HostStandbys, Integrity, Lease, Liveness, Moment,
    RecordKey, SnapshotReport, StandbyCopy, WallSeconds,
};

/// How long a request to continue from a copy is valid. The coordinator may have to wait for another coordinator.
const PROMOTION_TTL: Duration = Duration::from_secs(10);

/// What this host has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StandbyEvent {
    /// The host has updated a copy with this name.
    Copied(String, StandbyCopy),
    /// The host has verified the copy with this name.
    Verified(String, Integrity),
    /// The updates of a copy keep failing for this reason, or no longer do.
    Stalled(String, Option<String>),
    /// The host has removed a copy.
    Removed(String),
    /// The host is about to rename a copy into this empty volume, for the takeover with this number. The flag says
    /// whether the copy has files.
    Cleared(String, u64, bool),
    /// Volumes continue from this host's copy, or were put aside, by the takeover with this number.
    TookOver(BTreeSet<String>, u64),
    /// Like [`Self::TookOver`], but some of the volumes continue from the old host's originals.
    Recovered {
        /// All volumes of the takeover.
        volumes: BTreeSet<String>,
        /// The volumes that have their originals.
        originals: BTreeSet<String>,
        /// Number and time of the takeover.
        takeover: (u64, WallSeconds),
    },
    /// The host is about to send the last changes of a volume to a host with a released version.
    HandedOver(String, HostId),
    /// The host has received a whole volume through a legacy move.
    Arrived(String),
    /// The host has finished a [task](Core::move_tasks) of a move, or failed for this reason.
    MoveStep((RequestId, Step), Result<(), String>),
    /// The host is about to seal the data of a move, and has read the checksums of these items.
    Checksums(RequestId, BTreeMap<String, DataChecksum>),
    /// Somebody has emptied a part of the fallback with this name.
    FallbackEmptied(String),
    /// A user has accepted an incomplete copy of a volume, for the takeover with this number and time.
    Waived(String, (u64, WallSeconds)),
    /// The host has begun or ended its part in a snapshot of an app.
    Snapshot(AppName, SnapshotReport),
    /// The host has done or seen something for synchronous replication.
    Sync(SyncEvent),
    /// A round on the witness has ended with the peer's lease, or with an error.
    Witnessed(Round, Result<Option<Lease>, String>),
}

impl Core {
    /// Returns the next round on the witness, if there is one. Report each with [`StandbyEvent::Witnessed`] before
    /// asking for the next.
    pub fn witness_round(&self, nonce: u64) -> Option<Round> {
        self.watched.leases.next_round(self.last, (&self.me, &self.state, &self.membership), nonce)
    }

    fn finish_round(
        &mut self,
        round: Round,
        result: Result<Option<Lease>, String>,
        out: &mut Vec<Effect>,
    ) {
        let Self { me, state, membership, watched, .. } = self;
        if round
            .lease
            .peer
            .as_ref()
            .is_some_and(|peer| membership.liveness(peer) != Liveness::Alive)
        {
            self.derived_from = None;
        }
        watched.leases.finish_round(self.last, (&*me, &*state, &*membership), round, result);
        let witness = watched.leases.report(state, membership);
        if !state.is_removed(me) {
            self.update_standbys(out, |report| report.witness = witness);
        }
        self.step_sync(None, out);
    }

    pub(super) fn handle_standby(&mut self, now: Now, event: StandbyEvent, out: &mut Vec<Effect>) {
        let mut report = self.state.standbys_of(&self.me).cloned().unwrap_or_default();
        match event {
            StandbyEvent::Witnessed(round, result) => return self.finish_round(round, result, out),
            StandbyEvent::Sync(event) => return self.step_sync(Some(event), out),
            StandbyEvent::MoveStep(task, result) => {
                return self.advance_moves(now.wall, Some((task, result)), false, out);
            }
            StandbyEvent::Copied(name, copy) => {
                report.fallbacks.retain(|_, old| old.volumes.is_disjoint(&copy.volumes));
                let integrity = Some(Integrity::Unverified);
                report.copies.insert(name, StandbyCopy { integrity, ..copy });
            }
            StandbyEvent::Verified(name, integrity) => {
                report.copies.entry(name).and_modify(|copy| copy.integrity = Some(integrity));
            }
            StandbyEvent::Stalled(name, Some(reason)) => _ = report.stalled.insert(name, reason),
            StandbyEvent::Stalled(name, None) => _ = report.stalled.remove(&name),
            StandbyEvent::Snapshot(app, done) => _ = report.snapshots.insert(app, done),
            StandbyEvent::Removed(name) => _ = report.copies.remove(&name),
            StandbyEvent::Checksums(id, checksums) => {
                if let Some(set) = report.moves.sets.iter_mut().find(|set| set.id == id) {
                    set.checksums = checksums;
                }
            }
            StandbyEvent::FallbackEmptied(name) => _ = report.fallbacks.remove(&name),
            StandbyEvent::Cleared(volume, number, has_files) => {
                report.awaits_files.remove(&volume);
                report.awaits_files.extend(has_files.then(|| volume.clone()));
                report.cleared.insert(volume, number);
            }
            StandbyEvent::Waived(volume, takeover) => _ = report.waived.insert(volume, takeover),
            StandbyEvent::TookOver(volumes, number) => {
                self.end_takeover(&mut report, volumes, number)
            }
            StandbyEvent::Recovered { volumes, originals, takeover } => {
                report.recovered.extend(originals.into_iter().map(|volume| (volume, takeover)));
                self.end_takeover(&mut report, volumes, takeover.0);
            }
            StandbyEvent::HandedOver(volume, to) => _ = report.handed_over.insert(volume, to),
            StandbyEvent::Arrived(volume) => {
                report.handed_over.remove(&volume);
                // Earlier takeovers concern the copy that this one replaces.
                let takeovers = self.state.plans().filter_map(|plan| plan.takeovers.get(&volume));
                let last = takeovers
                    .map(|takeover| takeover.number)
                    .chain(report.done.get(&volume).copied())
                    .max();
                report.done.extend(last.map(|number| (volume, number)));
            }
        }
        self.publish_record(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
    }

    fn end_takeover(&self, report: &mut HostStandbys, volumes: BTreeSet<String>, number: u64) {
        report.awaits_files.retain(|volume| !volumes.contains(volume));
        report.cleared.retain(|volume, _| !volumes.contains(volume));
        report.copies.retain(|_, copy| copy.volumes.is_disjoint(&volumes));
        report.fallbacks.retain(|_, old| old.volumes.is_disjoint(&volumes));
        let view = self.view();
        for volume in &volumes {
            match host_after_takeover(&view, volume, number) {
                Some(to) => _ = report.handed_over.insert(volume.clone(), to.clone()),
                None => _ = report.handed_over.remove(volume),
            }
        }
        report.done.extend(volumes.into_iter().map(|volume| (volume, number)));
        let facts = self.state.record(&self.me, &RecordKey::Host);
        report.listed_since = facts.map(|record| record.version);
    }

    /// Changes what this host reports about its volumes. Writes no record if the report stays the same.
    pub(super) fn update_standbys(
        &mut self,
        out: &mut Vec<Effect>,
        update: impl FnOnce(&mut HostStandbys),
    ) {
        let none = HostStandbys::default();
        let known = self.state.standbys_of(&self.me).unwrap_or(&none);
        let mut report = known.clone();
        update(&mut report);
        if report != *known {
            self.publish_record(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
        }
    }

    /// Reports which copies of this host's volumes are too old to take over by themselves.
    pub(super) fn report_overdue_copies(&mut self, now: Now, out: &mut Vec<Effect>) {
        let is_copied = self
            .state
            .standbys()
            .any(|(_, report)| report.copies_and_fallbacks().any(|(_, copy)| copy.from == self.me));
        let has_reported =
            self.state.standbys_of(&self.me).is_some_and(|own| !own.overdue.is_empty());
        if self.state.is_removed(&self.me) || !is_copied && !has_reported {
            return;
        }
        let uptime = now.moment.since(self.fence.started);
        let (overdue, wait) = overdue_report(&self.view(), now.wall, uptime);
        self.update_standbys(out, |report| report.overdue = overdue);
        if let Some(wait) = wait {
            self.replan_at(now.moment + wait);
        }
    }

    pub(super) fn promote(&mut self, volume: String, host: HostId) {
        let request = FailoverRequest {
            host,
            last_takeover: records::last_takeover(&self.view(), &volume),
            expires: self.last + PROMOTION_TTL,
        };
        self.promoted.insert(volume, request);
    }

    /// Returns true if a user has asked for a failover of some data of an app, or if one has won its vote.
    pub(super) fn has_pending_failover(&self, app: &AppName) -> bool {
        let plan = self.state.plan(app).filter(|plan| !plan.closed);
        let mut ballots = self.state.standbys().flat_map(|(_, report)| &report.votes.ballots);
        plan.is_some_and(|plan| {
            self.promoted.keys().any(|name| plan.pins.contains_key(name))
                || ballots.any(|ballot| ballot.won.as_ref().is_some_and(|(of, _)| of == app))
        })
    }

    /// Drops expired requests, and keeps testing the kernels of hosts whose volumes or single writers another
    /// host may take over.
    pub(super) fn watch_standbys(&mut self, now: Moment) {
        self.promoted.retain(|_, request| request.expires > now);
        let hosts = self.state.standbys().filter(|(_, report)| {
            !report.voters.is_empty() || !report.writers.is_empty() || report.witness.is_some()
        });
        self.membership.watch(hosts.map(|(host, _)| host.clone()).collect());
    }
}
