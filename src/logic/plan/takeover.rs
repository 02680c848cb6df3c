//! Lets services continue from standby copies of their volumes when the volumes' host has failed or cannot find them:
//! on request, or after a copy has won a [vote](votes).
//!
//! Of two plans that were made during a partition, the one with the last takeover of a volume knows where the volume
//! is.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Planner;
use super::targets::Target;
use crate::volumes::handover::{
    Handover, complete_copy, handover, has_acted_on, is_deleted_since, is_only_copy_left,
    is_taken_over, may_be_outdated,
};
use crate::volumes::moves::records::last_takeover;
use crate::volumes::removal::survives_removal;
use crate::volumes::shares::time_until_stopped;
use crate::volumes::standby::leaders::{self, AppGroup};
use crate::volumes::standby::{
    Group, automatic_successor, awaits_verification, groups, manual_successor, new_takeover, votes,
};
use crate::volumes::{may_mount, running};
use muster_model::{Assignment, HostId, Intent, Liveness, Revision, SealedRevision, Takeover};

impl<'a> Planner<'a> {
    /// Loads the takeovers of all plans, and the location of each volume after its last takeover.
    pub(super) fn load_takeovers(&mut self) {
        let plans = self.previous.into_iter().chain(self.concurrent_plans.iter().copied());
        for (plan, (volume, takeover)) in
            plans.clone().flat_map(|plan| plan.takeovers.iter().map(move |one| (plan, one)))
        {
            if self.takeovers.get(volume).is_some_and(|known| known.rank() >= takeover.rank()) {
                continue;
            }
            self.takeovers.insert(volume.clone(), takeover.clone());
            let host = plan.pins.get(volume);
            match host.filter(|host| !self.view.state.is_removed(host)) {
                Some(host) => _ = self.pins.insert(volume.clone(), host.clone()),
                // The user has given up the volume's data.
                None => _ = self.pins.remove(volume),
            }
        }
        for (volume, takeover) in &mut self.takeovers {
            // Users may have failed over on both sides of a partition.
            for rival in plans.clone().filter_map(|plan| plan.takeovers.get(volume)) {
                let has_files =
                    rival.number == takeover.number || self.view.has_volume(&rival.host, volume);
                let is_decided = takeover.moved || rival.moved || takeover.supersedes(&rival.host);
                if rival.host != takeover.host && has_files && !is_decided {
                    takeover.earlier.insert(rival.host.clone());
                }
            }
            // Another app has deleted its volume, so a later one of that name can be anywhere.
            takeover.moved |= self.revision.intent == Intent::Run
                && self.revision.data_spec(volume).is_none()
                && is_deleted_since(self.view, volume, takeover);
        }
    }

    /// Records the takeovers that have won a vote. They apply even if the old host is back, or the app has changed.
    pub(super) fn record_won_takeovers(&mut self) {
        for (volumes, takeover) in votes::won(self.view, self.app) {
            let mut known = volumes.iter().filter_map(|volume| self.takeovers.get(volume));
            if known.all(|known| known.number < takeover.number) {
                let sequence = takeover.sequence.max(self.revision.sequence);
                self.fail_over(volumes, &Takeover { sequence, ..takeover.clone() });
            }
        }
    }

    /// Moves volumes of failed hosts to their copies, where that takes no vote.
    pub(super) fn take_over(&mut self) {
        for group in groups(self.revision) {
            let Some(from) = group.source(self.view, &self.pins) else { continue };
            // A prediction has no handovers to follow, so the app that is planned first decides.
            let follows = || self.view.outage.is_none() && !group.plans_takeover(self.view);
            if !group.has_failed_on(self.view, &from) || follows() {
                continue;
            }
            let mut known =
                self.view.plans.values().filter_map(|plan| plan.takeovers.get(group.name()));
            let is_new = |one: &&Takeover| {
                one.from == from && !one.moved && !is_taken_over(self.view, group.name(), one)
            };
            if self.view.outage.is_some()
                && let Some(takeover) = known.find(is_new)
            {
                self.fail_over(group.volumes.keys(), takeover);
                continue;
            }
            self.plan_takeover((self.revision, &group), from);
        }
    }

    /// Like [`Self::take_over`] for an app that is down, and only on request.
    pub(super) fn take_over_while_down(&mut self) {
        if self.view.promoted.is_none_or(BTreeMap::is_empty) {
            return;
        }
        for AppGroup { revision, group, .. } in leaders::down_app_groups(self.view) {
            let is_requested = revision.app == *self.app && self.requested_host(&group).is_some();
            let from = group.source(self.view, &self.pins).filter(|_| is_requested);
            if let Some(from) = from.filter(|from| group.has_failed_on(self.view, from)) {
                self.plan_takeover((revision, &group), from);
            }
        }
    }

    /// Returns the host to which a user has asked to fail a group over.
    fn requested_host(&self, group: &Group) -> Option<&'a HostId> {
        group.volumes.keys().find_map(|volume| {
            let request = self.view.promoted?.get(volume)?;
            (last_takeover(self.view, volume) <= request.last_takeover).then_some(&request.host)
        })
    }

    /// Fails a group over from a failed host, if a user has asked for that, or it is due and nobody can vote.
    fn plan_takeover(&mut self, subject @ (_, group): (&Revision, &Group), from: HostId) {
        // A plan that cannot be stored is published once the disk has room, when the old host may be writing again.
        if self.view.state.stepped_aside().contains(self.view.me) && self.view.outage.is_none() {
            return;
        }
        let number = group.number(&self.takeovers).max(group.last_takeover(self.view));
        let (source, left) = ((&from, number), time_until_stopped(self.view, group, &from));
        let is_prediction = self.view.outage.is_some();
        let decides_alone = is_prediction
            || !votes::all_can_vote(self.view) && self.view.liveness(&from) == Liveness::Dead;
        let found = match (self.requested_host(group), left.filter(|_| decides_alone)) {
            (Some(host), _) => manual_successor(self.view, subject, source, Some(host)),
            // `whatif` must not wait: hosts only verify their copies after a real failure.
            (None, Some(Duration::ZERO)) => automatic_successor(self.view, subject, source)
                .filter(|found| is_prediction || !awaits_verification(self.view, subject, *found)),
            (None, Some(left)) => return self.replan_after(left),
            (None, None) => None,
        };
        let Some(found) = found else { return };
        let has_stopped = left == Some(Duration::ZERO);
        let takeover = new_takeover(self.view, self.revision, source, found, has_stopped);
        self.fail_over(group.volumes.keys(), &takeover);
    }

    fn fail_over<'v>(
        &mut self,
        volumes: impl IntoIterator<Item = &'v String>,
        takeover: &Takeover,
    ) {
        for volume in volumes {
            let earlier = self.takeovers.get(volume).into_iter().flat_map(|last| {
                let hosts = last.earlier.iter().chain([&last.from]);
                hosts.filter(|host| !has_acted_on(self.view, volume, host, last))
            });
            let earlier = earlier.filter(|host| **host != takeover.host).cloned().collect();
            self.takeovers.insert(volume.clone(), Takeover { earlier, ..takeover.clone() });
            self.pins.insert(volume.clone(), takeover.host.clone());
        }
    }

    /// Drops the locations and takeovers of what `down -v` deletes. The records for folders and kept volumes stay until
    /// every host has acted on them.
    pub(super) fn forget_deleted_volumes(&mut self) {
        self.pins.retain(|name, _| {
            survives_removal(self.view, self.revision, name) && self.takeovers.contains_key(name)
        });
        for (name, takeover) in &mut self.takeovers {
            // Later volumes of the same name must not wait for a copy that is gone.
            takeover.moved |= !survives_removal(self.view, self.revision, name)
                || is_taken_over(self.view, name, takeover);
        }
    }

    /// Returns true if a replica is on a host whose data continues elsewhere.
    pub(super) fn is_superseded(&self, assignment: &Assignment, target: &Target<'_>) -> bool {
        if self.takeovers.is_empty() && !may_be_outdated(self.view, &assignment.host) {
            return false;
        }
        let is_left = |(data, host): &(String, HostId)| {
            let is_passed_over = |takeover: &Takeover| {
                // The takeover has cancelled a move to that host.
                let never_arrives = !takeover.moved
                    && takeover.host == *host
                    && !self.view.has_volume(&assignment.host, data);
                never_arrives || takeover.supersedes(&assignment.host)
            };
            *host != assignment.host && self.takeovers.get(data).is_some_and(is_passed_over)
                || self.moved_to(data, &assignment.host).is_some()
        };
        let pins = self.pins_for(&assignment.replica, target);
        pins.iter().any(|pin| is_left(pin) && may_mount(self.view, assignment, &pin.0))
    }

    /// Returns the host with the current copy of a volume, if a host has handed it over or never got all of it.
    fn moved_to(&self, volume: &str, host: &HostId) -> Option<&'a HostId> {
        // The view does not have this plan's takeover yet.
        let known = self.view.plans.get(self.app).and_then(|plan| plan.takeovers.get(volume));
        let takeover = self
            .takeovers
            .get(volume)
            .filter(|takeover| Some(takeover.number) != known.map(|takeover| takeover.number));
        if takeover.is_some_and(|takeover| takeover.host == *host) {
            return None;
        }
        match handover(self.view, volume, host) {
            Some(Handover::Done(to)) => Some(to),
            Some(Handover::Pending(_)) => None,
            None => complete_copy(self.view, volume, host),
        }
    }

    /// Takes the location of shared data on a removed host from the app that plans its takeover. If that app has not
    /// caught up, the data stays on the removed host for now: choosing another host here could split it.
    pub(super) fn follow_leader(&mut self) {
        let view = self.view;
        let pins = self.previous.into_iter().flat_map(|plan| &plan.pins);
        for (volume, _) in pins.filter(|(_, host)| view.state.is_removed(host)) {
            let group_in = |app: &SealedRevision| {
                groups(app).into_iter().find(|group| group.volumes.contains_key(volume))
            };
            if group_in(self.revision).is_none_or(|own| own.plans_takeover(view)) {
                continue;
            }
            let leads =
                |app: &&SealedRevision| group_in(app).is_some_and(|it| it.plans_takeover(view));
            let leader = running(view).filter(|app| app.app != *self.app).find(leads);
            if let Some(host) = leader.and_then(|app| view.plans.get(&app.app)?.pins.get(volume)) {
                self.pins.insert(volume.clone(), host.clone());
            }
        }
    }

    /// Corrects locations that a move has outdated, such as those from the other side of a partition.
    pub(super) fn follow_handovers(&mut self) {
        let mut places = self.pins.clone();
        // An external volume or a folder has no pin while it is where `up` was run.
        let external = self.revision.volumes.values().filter(|spec| spec.external);
        for name in external.map(|spec| &spec.name).chain(self.revision.data.folders()) {
            places.entry(name.clone()).or_insert_with(|| self.revision.origin.host.clone());
        }
        for (volume, host) in places {
            if let Some(to) = self.moved_to(&volume, &host) {
                // Another app may have moved the volume since this app's takeover.
                if let Some(takeover) = self.takeovers.get_mut(&volume) {
                    takeover.moved |=
                        takeover.host == host && is_taken_over(self.view, &volume, takeover);
                }
                self.pins.insert(volume, to.clone());
            }
        }
    }

    /// Returns the replica that continues with the data of a replica that was taken over, if another plan already has
    /// such a successor.
    pub(super) fn successor_of(
        &self,
        assignment: &Assignment,
        target: &Target<'_>,
    ) -> Option<&'a Assignment> {
        let theirs =
            self.concurrent_plans.iter().flat_map(|plan| plan.of_replica(&assignment.replica));
        let theirs = theirs
            .filter(|assignment| !assignment.outgoing && assignment.spec_hash == target.spec_hash);
        let theirs = theirs.filter(|assignment| !self.is_superseded(assignment, target));
        theirs.max_by_key(|assignment| assignment.generation)
    }

    /// Returns true if a revision can change the location of data. A revision that was accepted before a takeover
    /// cannot. Nor can a later revision, since its author may have missed the takeover, unless the promoted copy has
    /// been deleted.
    pub(super) fn may_relocate(&mut self, data: &str, host: &HostId) -> bool {
        let Some(takeover) = self.takeovers.get_mut(data) else { return true };
        // Once the plan names such a host, nothing says that its files are outdated.
        let is_outdated =
            takeover.supersedes(host) && !has_acted_on(self.view, data, host, takeover);
        let is_current =
            |pinned: &HostId| is_outdated || !takeover.moved && *pinned == takeover.host;
        let stays = !is_only_copy_left(self.view, data, host, takeover)
            && self.pins.get(data).is_some_and(is_current);
        if stays || self.revision.sequence <= takeover.sequence {
            return false;
        }
        takeover.moved |= takeover.host != *host;
        true
    }
}

#[cfg(test)]
mod tests;
