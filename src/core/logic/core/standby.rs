//! Notes what this host does for standby copies, and what users ask for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Core, Effect};
use crate::model::{Fact, HostId, HostStandbys, Moment, RecordKey, StandbyCopy};

/// How long a request to continue from a copy is valid. The coordinator may have to wait for another one.
const PROMOTE: Duration = Duration::from_secs(10);

/// What this host has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StandbyNews {
    /// It has updated a copy with this name.
    Copied(String, StandbyCopy),
    /// It has removed a copy.
    Removed(String),
    /// Volumes continue from its copy, or were put aside, by the takeover with this number.
    TookOver(BTreeSet<String>, u64),
    /// It is about to send the last changes of a volume to a host.
    HandedOver(String, HostId),
    /// It has received all of a volume that moves here.
    Arrived(String),
}

impl Core {
    pub(super) fn note_standby(&mut self, news: StandbyNews, out: &mut Vec<Effect>) {
        let mut report = self.state.standbys_of(&self.me).cloned().unwrap_or_default();
        match news {
            StandbyNews::Copied(name, copy) => _ = report.copies.insert(name, copy),
            StandbyNews::Removed(name) => _ = report.copies.remove(&name),
            StandbyNews::TookOver(volumes, number) => {
                report.copies.retain(|_, copy| copy.volumes.is_disjoint(&volumes));
                for volume in &volumes {
                    let mut plans =
                        self.state.plans().filter(|plan| plan.takeovers.contains_key(volume));
                    match plans.find_map(|plan| plan.pins.get(volume)).filter(|to| **to != self.me)
                    {
                        Some(to) => _ = report.handed_over.insert(volume.clone(), to.clone()),
                        None => _ = report.handed_over.remove(volume),
                    }
                }
                report.done.extend(volumes.into_iter().map(|volume| (volume, number)));
            }
            StandbyNews::HandedOver(volume, to) => _ = report.handed_over.insert(volume, to),
            StandbyNews::Arrived(volume) => {
                report.handed_over.remove(&volume);
                // Earlier takeovers concern the copy that this one replaces.
                let takeovers = self.state.plans().filter_map(|plan| plan.takeovers.get(&volume));
                let last =
                    takeovers.map(|one| one.number).chain(report.done.get(&volume).copied()).max();
                report.done.extend(last.map(|number| (volume, number)));
            }
        }
        self.say(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
    }

    /// Reports whose majority can decide that a copy takes over from this host.
    pub(super) fn write_voters(&mut self, voters: BTreeSet<HostId>, out: &mut Vec<Effect>) {
        let known = self.state.standbys_of(&self.me);
        if known.map_or(voters.is_empty(), |known| known.voters == voters) {
            return;
        }
        let report = HostStandbys { voters, ..known.cloned().unwrap_or_default() };
        self.say(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
    }

    /// Records the volumes that `down -v` kept.
    pub(super) fn write_spared(&mut self, spared: BTreeMap<String, u64>, out: &mut Vec<Effect>) {
        let known = self.state.standbys_of(&self.me);
        if known.map_or(spared.is_empty(), |known| known.spared == spared) {
            return;
        }
        let report = HostStandbys { spared, ..known.cloned().unwrap_or_default() };
        self.say(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
    }

    pub(super) fn promote(&mut self, volume: String, host: HostId) {
        self.promoted.insert(volume, (host, self.last + PROMOTE));
    }

    /// Drops expired requests, and keeps testing the kernels of hosts whose volumes or single writers another
    /// host may take over.
    pub(super) fn watch_standbys(&mut self, now: Moment) {
        self.promoted.retain(|_, (_, until)| *until > now);
        let hosts = self
            .state
            .standbys()
            .filter(|(_, report)| !report.voters.is_empty() || !report.writers.is_empty());
        self.membership.watch(hosts.map(|(host, _)| host.clone()).collect());
    }
}
