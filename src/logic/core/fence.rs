//! Decides when services of this host may write to volumes that have standby copies, or to data on a file server of
//! which they are the only writer. Another host may have taken over while this one was off or cut off, so there would
//! be two writers.
//!
//! After a start of the agent, such services wait until more than half of the members have answered. If another host
//! can take over by itself, they also stop without contact to as many, long before this happens.

use std::collections::BTreeSet;
use std::time::Duration;

use super::shares::writer;
use crate::host::Desired;
use crate::host::operation::Observation;
use crate::membership::Membership;
use crate::view::ClusterView;
use crate::volumes::moves::planned;
use crate::volumes::standby::{Group, MEMBERS_MAX, MEMBERS_MIN, groups, takeover_host, writes};
use muster_model::{ContainerState, Held, Hold, HostId, Moment, ReplicaId};

/// How long services may write without contact to a majority.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The same after the start of an agent, which may have been off for a while.
const STARTUP_ISOLATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Seconds for services to stop. Together with [`ISOLATION_TIMEOUT`], this is less than a copy waits before it takes
/// over.
const STOP_TIMEOUT_SECS: u32 = 10;
/// Time after which services are killed if they are still stopping. Hooks or an earlier stop may allow them much
/// longer.
const KILL_TIMEOUT: Duration = Duration::from_secs(15);
/// A member that has not answered for this long may be out of reach.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long there must be contact before services write again, so that a takeover would be known.
const STABLE_CONTACT_PERIOD: Duration = Duration::from_secs(5);
/// How long former members still count, as others may not know of the change.
const FORMER_MEMBER_TTL: Duration = Duration::from_secs(30);
/// Interval between checks while services are stopped.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Contact to the other members, for services that have to be sure of it.
#[derive(Debug, Clone, Default)]
pub(super) struct Fence {
    started: Moment,
    /// Whether services may write.
    is_open: bool,
    /// Whether it was ever open.
    was_open: bool,
    /// Since when a majority has answered.
    quorum_since: Option<Moment>,
    /// All members, including this host.
    members: BTreeSet<HostId>,
    /// Earlier sets of members, and when they were replaced.
    former: Vec<(Moment, BTreeSet<HostId>)>,
    /// Time of the next check.
    next_check: Option<Moment>,
    /// Replicas that may not start, because another host may write to their data.
    pub(super) fenced: BTreeSet<ReplicaId>,
}

/// What is known about a volume that a replica writes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Guard {
    /// Whether another host may take over by itself.
    is_auto: bool,
    /// Whether it continues on another host.
    is_elsewhere: bool,
    /// Whether it is on a file server, and has no copies.
    is_shared: bool,
}

impl Fence {
    /// Creates the state of an agent that has just started.
    pub(super) fn new(now: Moment) -> Self {
        Self { started: now, ..Self::default() }
    }

    /// Returns the time of the next check, if this host has such services.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.next_check
    }

    /// Stops replicas that may not write. Returns the members to report, whose majority can decide on a takeover.
    pub(super) fn apply(
        &mut self,
        now: Moment,
        (view, membership, settled): (&ClusterView<'_>, &Membership, bool),
        seen: &Observation,
        desired: &mut [Desired<'_>],
    ) -> BTreeSet<HostId> {
        let guards: Vec<Option<Guard>> =
            desired.iter().map(|item| guard(view, seen, item)).collect();
        self.next_check = None;
        if guards.iter().all(Option::is_none) {
            return BTreeSet::new();
        }
        self.update_members(now, view, membership);
        let runs = |item: &Desired<'_>| {
            seen.containers.iter().any(|container| {
                container.replica == item.assignment.replica
                    && matches!(container.state, ContainerState::Running | ContainerState::Paused)
            })
        };
        let any_runs =
            desired.iter().zip(&guards).any(|(item, guard)| guard.is_some() && runs(item));
        self.evaluate(now, membership, settled, any_runs);
        // In other clusters, a copy only takes over on request.
        let counts = |set: &BTreeSet<HostId>| (MEMBERS_MIN..=MEMBERS_MAX).contains(&set.len());
        let may_lose = self.member_sets().any(counts);
        for (item, guard) in desired.iter_mut().zip(&guards) {
            let Some(guard) = guard else { continue };
            let is_auto = guard.is_auto && may_lose;
            let may_go_on = runs(item) && !self.has_lost_quorum(now, membership);
            let reason = if guard.is_elsewhere {
                // The next plan removes it from this host.
                item.undecided = false;
                "another host has taken over its volume"
            } else if self.is_open || self.was_open && !is_auto || may_go_on {
                continue;
            } else if guard.is_shared && self.quorum_since.is_some() {
                "checking that no other host has taken over"
            } else if guard.is_shared {
                "waiting for contact with more than half of the hosts, as another one may write to its \
                 files; bring them back, or remove lost ones with `muster node rm --force`"
            } else if self.quorum_since.is_some() {
                "checking that no other host has taken over its volume"
            } else {
                "waiting for contact with more than half of the hosts: one may have taken over its \
                 volume"
            };
            item.keep_stopped(Some(STOP_TIMEOUT_SECS));
            item.kept_out = Some(reason);
            if runs(item) {
                // It also has to stop if two plans disagree about it.
                item.undecided = false;
                if is_auto && now >= self.quorum_deadline(now, membership) + KILL_TIMEOUT {
                    item.hold = Some(Hold { state: Held::Killed, timeout: None });
                }
            }
        }
        let is_auto = guards.iter().flatten().any(|guard| guard.is_auto);
        if is_auto && counts(&self.members) { self.members.clone() } else { BTreeSet::new() }
    }

    /// Updates the members that can decide on a takeover.
    fn update_members(&mut self, now: Moment, view: &ClusterView<'_>, membership: &Membership) {
        let members = membership.members().keys().chain([view.me]).cloned().collect();
        if self.members != members {
            let before = std::mem::replace(&mut self.members, members);
            self.former.push((now, before));
        }
        let members = &self.members;
        self.former.retain(|(until, former)| {
            let others = former.intersection(members).count() > 1;
            let is_known =
                now.since(*until) >= FORMER_MEMBER_TTL && has_contact(now, membership, former);
            former.len() >= MEMBERS_MIN && others && !is_known
        });
    }

    /// Returns the current set of members, and earlier ones that other hosts may still use.
    fn member_sets(&self) -> impl Iterator<Item = &BTreeSet<HostId>> {
        self.former.iter().map(|(_, former)| former).chain([&self.members])
    }

    /// Returns when a majority of all sets last answered.
    fn last_contact(&self, now: Moment, membership: &Membership) -> Option<Moment> {
        let mut others = self.member_sets().filter(|set| set.len() > 1);
        others.try_fold(now, |oldest, set| Some(oldest.min(membership.last_majority(set)?)))
    }

    /// Returns true if services that are running have to stop.
    fn has_lost_quorum(&self, now: Moment, membership: &Membership) -> bool {
        now >= self.quorum_deadline(now, membership)
    }

    /// Returns when they have to stop without further contact.
    fn quorum_deadline(&self, now: Moment, membership: &Membership) -> Moment {
        let last = self.last_contact(now, membership);
        let until = last.map(|last| last + ISOLATION_TIMEOUT).unwrap_or_default();
        until.max(self.started + STARTUP_ISOLATION_TIMEOUT)
    }

    fn evaluate(&mut self, now: Moment, membership: &Membership, settled: bool, any_runs: bool) {
        let last = self.last_contact(now, membership);
        let is_there = last.is_some_and(|last| now.since(last) < CONTACT_TIMEOUT);
        self.quorum_since = self.quorum_since.filter(|_| is_there).or(is_there.then_some(now));
        let is_alone = self.members.len() == 1;
        let is_steady =
            self.quorum_since.is_some_and(|since| now.since(since) >= STABLE_CONTACT_PERIOD);
        self.is_open = match self.is_open {
            true => !self.has_lost_quorum(now, membership),
            false => settled && (is_alone || is_steady),
        };
        // A service may come to this host after the contact was lost.
        let was_there = last.is_some_and(|last| {
            last >= self.started + STABLE_CONTACT_PERIOD && now >= last + STABLE_CONTACT_PERIOD
        });
        // A container that survived the agent shows that the host was not off.
        self.was_open |= self.is_open || any_runs || settled && was_there;
        let lost = last.filter(|_| self.is_open).map(|last| last + ISOLATION_TIMEOUT);
        self.next_check = Some(lost.unwrap_or_default().max(now + POLL_INTERVAL));
    }
}

fn has_contact(now: Moment, membership: &Membership, members: &BTreeSet<HostId>) -> bool {
    membership.last_majority(members).is_some_and(|last| now.since(last) < CONTACT_TIMEOUT)
}

/// Returns what is known about the data that a replica writes to, if another host could take it over.
fn guard(view: &ClusterView<'_>, seen: &Observation, item: &Desired<'_>) -> Option<Guard> {
    if writer(view, seen, item).is_some_and(|writer| writer.is_movable) {
        return Some(Guard { is_auto: true, is_elsewhere: false, is_shared: true });
    }
    let app = &item.assignment.replica.app;
    let revision = view.state.revision(app, &item.assignment.revision)?;
    let written = |group: &Group| writes(revision, &item.deployment, group);
    let groups = groups(revision).into_iter().filter(written);
    // A move waits for the runs of jobs, so they have to finish here.
    let is_run =
        view.plans.get(app).is_some_and(|plan| plan.run(&item.assignment.replica).is_some());
    let is_awaited = |volume: &String| {
        is_run
            && planned(view, app).iter().any(|one| one.spec.name == *volume && one.from == *view.me)
    };
    groups.fold(None, |known: Option<Guard>, group| {
        let volumes = group.volumes.keys().filter(|volume| !is_awaited(volume));
        let mut places = volumes.filter_map(|volume| takeover_host(view, app, volume));
        let is_elsewhere = places.any(|host| host != view.me);
        Some(Guard {
            is_auto: group.rules.auto || known.is_some_and(|known| known.is_auto),
            is_elsewhere: is_elsewhere || known.is_some_and(|known| known.is_elsewhere),
            is_shared: false,
        })
    })
}

#[cfg(test)]
mod tests;
