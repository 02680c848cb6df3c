//! Decides when services of this host may write to volumes that have standby copies, or to data on a file server of
//! which they are the only writer. Another host may have taken over while this host was off or cut off, so there would
//! be two writers.
//!
//! After a start of the agent, such services wait until more than half of the members have answered. If another host
//! can take over by itself, they also stop when they lose contact to that majority, before the takeover can happen.
//! With two hosts, a lease on the [witness](crate::volumes::witness) counts as contact.

mod guard;

use std::collections::BTreeSet;
use std::time::Duration;

pub(super) use self::guard::Fenced;
use self::guard::{Guard, down_app_data, guard, mounts};
use super::shares::terminating_writers;
use crate::host::Desired;
use crate::host::operation::Observation;
use crate::membership::Membership;
use crate::view::ClusterView;
use crate::volumes::shares::FAST_MEMBERS_MAX;
use crate::volumes::standby::fallback::moving_groups;
use crate::volumes::standby::votes::STABLE_CONTACT_PERIOD;
use crate::volumes::standby::{Group, MEMBERS_MAX, MEMBERS_MIN, groups, local_groups};
use crate::volumes::witness::{Leases, peer_of};
use muster_model::{ContainerState, HostId, Liveness, Moment, ReplicaId};

/// When services stop without contact. Even with a restart of the agent in between, they are gone before a takeover.
struct Timeouts {
    /// How long the services may write.
    isolation: Duration,
    /// Like `isolation`, after the start of an agent, which may have been off for a while.
    startup: Duration,
    /// Seconds for the services to stop.
    stop_secs: u32,
    /// Time after which the services are killed if they are still stopping. Hooks or an earlier stop may allow them
    /// much longer.
    kill: Duration,
    /// A member that has not answered for this long may be out of reach.
    contact: Duration,
}

/// For a takeover after 60 s.
const SLOW: Timeouts = Timeouts {
    isolation: Duration::from_secs(30),
    startup: Duration::from_secs(10),
    stop_secs: 10,
    kill: Duration::from_secs(15),
    contact: Duration::from_secs(15),
};
/// For a takeover after 20 s.
const FAST: Timeouts = Timeouts {
    isolation: Duration::from_secs(8),
    startup: Duration::from_secs(6),
    stop_secs: 4,
    kill: Duration::from_secs(5),
    contact: Duration::from_secs(5),
};
/// How long a new member may stay silent before it counts. Well below the time in which an isolated host must stop.
const NEW_MEMBER_GRACE: Duration = Duration::from_secs(5);
/// How long former members still count, as other hosts may not know of the change.
const FORMER_MEMBER_TTL: Duration = Duration::from_secs(30);
/// Interval between checks while services are stopped.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Contact to the other members, for services that have to be sure of it.
#[derive(Debug, Clone, Default)]
pub(super) struct Fence {
    /// When the agent started.
    pub(super) started: Moment,
    /// Whether services may write.
    is_open: bool,
    /// Whether the fence was ever open.
    was_open: bool,
    /// Since when a majority has answered.
    quorum_since: Option<Moment>,
    /// All members, including this host.
    members: BTreeSet<HostId>,
    /// Earlier sets of members, and when they were replaced.
    former: Vec<(Moment, BTreeSet<HostId>)>,
    /// The host that may take over through a witness.
    peer: Option<HostId>,
    /// When this host last renewed its lease on the witness.
    renewed: Option<Moment>,
    /// Volumes that no longer fail over by themselves, and since when other hosts could learn this.
    retiring: (BTreeSet<String>, Moment),
    /// Time of the next check.
    next_check: Option<Moment>,
    /// Replicas whose terminating containers must be killed before another host takes over.
    pub(super) overdue: BTreeSet<ReplicaId>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(super) struct Fencing {
    /// The verdict for each desired replica. Empty if none depends on contact.
    pub(super) verdicts: Vec<Option<Fenced>>,
    /// The volumes and folders on this host that have standby copies and no lease, even if no replica mounts them.
    pub(super) unleased: BTreeSet<String>,
    /// The members whose majority can decide on a takeover.
    pub(super) voters: BTreeSet<HostId>,
    /// The volumes that they may take over.
    pub(super) volumes: Option<BTreeSet<String>>,
}

impl Fence {
    /// Creates the state of an agent that has just started.
    pub(super) fn new(now: Moment) -> Self {
        Self { started: now, ..Self::default() }
    }

    /// Returns true if services may write, or none depends on contact.
    pub(super) fn is_open(&self) -> bool {
        self.is_open || self.next_check.is_none()
    }

    /// Returns the time of the next check, if this host has services that depend on contact.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.next_check
    }

    /// Checks the contact to the other members, and finds the replicas that have no lease.
    pub(super) fn update(
        &mut self,
        now: Moment,
        (view, membership, leases, settled): (&ClusterView<'_>, &Membership, &Leases, bool),
        seen: &Observation,
        desired: &[Desired<'_>],
    ) -> Fencing {
        let peer = peer_of(view.state, view.me);
        (self.peer, self.renewed, self.next_check) = (peer.cloned(), leases.renewed, None);

        let volumes = self.fenced_volumes(now, (view, membership));
        let absent = peer.filter(|peer| membership.liveness(peer) == Liveness::Dead);
        let unannounced =
            absent.map(|peer| leases.unannounced(view.state, peer)).unwrap_or_default();
        let dormant = down_app_data(view);
        let guards: Vec<Option<Guard>> =
            desired.iter().map(|item| guard(view, seen, item, (&volumes, &dormant))).collect();
        // A host with copies tracks its contact in advance, so that a takeover need not wait for that contact.
        let has_copies = view.state.standbys_of(view.me).is_some_and(|own| !own.copies.is_empty());
        let terminating = terminating_writers(view, seen, desired);
        let has_writers = guards.iter().any(Option::is_some) || !terminating.is_empty();
        self.overdue.clear();
        let mut copied =
            BTreeSet::from_iter(local_groups(view).flat_map(|(_, it)| it.volumes.into_keys()));
        copied.extend(volumes.iter().cloned());
        if !has_writers && copied.is_empty() && peer.is_none() && !has_copies {
            return Fencing::default();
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
        let may_lose = self.member_sets().any(counts) || peer.is_some();
        let is_overdue = may_lose && self.is_overdue(now, membership, self.timeouts().kill);
        // A writer that has never stopped needs no new lease until the old one ends.
        let has_lease = |is_auto: bool, runs: bool| {
            self.is_open
                || self.was_open && !is_auto
                || runs && !self.has_lost_quorum(now, membership)
        };
        copied.retain(|name| {
            !has_lease(may_lose && volumes.contains(name), any_runs) || unannounced.contains(&name)
        });
        let verdict = |(item, guard): (&Desired<'_>, &Option<Guard>)| {
            let guard = guard.as_ref()?;
            let is_auto = guard.is_auto && may_lose;
            let reason = if guard.is_elsewhere {
                "another host has taken over its volume"
            } else if !runs(item)
                && unannounced.iter().any(|volume| mounts(view, item, |name| name == *volume))
            {
                "waiting for the witness to record the failover"
            } else if has_lease(is_auto, runs(item)) {
                return None;
            } else {
                self.reason(now, membership, guard)
            };
            Some(Fenced {
                reason,
                stop_secs: self.timeouts().stop_secs,
                overrides_plans: guard.is_elsewhere || runs(item),
                is_overdue: runs(item) && is_auto && is_overdue,
            })
        };
        let verdicts: Vec<_> = desired.iter().zip(&guards).map(verdict).collect();
        let overdue =
            desired.iter().zip(&verdicts).filter(|(_, it)| it.is_some_and(|it| it.is_overdue));
        self.overdue.extend(overdue.map(|(item, _)| item.assignment.replica.clone()));
        let is_auto = guards.iter().flatten().any(|guard| guard.is_auto)
            || !terminating.is_empty()
            || !arriving(view).is_empty();
        self.overdue.extend(terminating.into_iter().filter(|_| is_overdue));
        let voters = (is_auto && counts(&self.members)).then(|| self.members.clone());
        Fencing {
            verdicts,
            unleased: copied,
            voters: voters.unwrap_or_default(),
            volumes: Some(volumes),
        }
    }

    /// Returns why a replica may not write without contact.
    fn reason(&self, now: Moment, membership: &Membership, guard: &Guard) -> &'static str {
        let is_recent = |last: Moment| now.since(last) < self.timeouts().contact;
        let reaches_all =
            membership.members().values().all(|it| it.answered.is_some_and(is_recent));
        match (self.quorum_since.is_some(), guard.is_shared) {
            (true, true) => "checking that no other host has taken over",
            (true, false) => "checking that no other host has taken over its volume",
            (false, _) if reaches_all && !self.former.is_empty() => {
                "waiting up to 30 s for the removal of a host to take effect"
            }
            (false, _) if self.peer.is_some() => {
                "waiting for the other host, which may have taken over: the witness is unreachable or \
                 grants no lease"
            }
            (false, true) => {
                "waiting for contact with more than half of the hosts, as another one may write to its \
                 files; bring them back, or remove lost ones with `muster host forget --force`"
            }
            (false, false) => {
                "waiting for contact with more than half of the hosts, as one may have taken over its \
                 volume; bring them back, or remove lost ones with `muster host forget --force`"
            }
        }
    }

    /// Updates the members that can decide on a takeover. A new host only counts once it has had time to answer.
    /// Otherwise, several that join at once would outnumber the hosts in contact.
    fn update_members(&mut self, now: Moment, view: &ClusterView<'_>, membership: &Membership) {
        let others = membership.members().iter().filter(|(host, member)| {
            let is_known = self.members.is_empty() || self.members.contains(*host);
            is_known || member.answered.is_some() || now.since(member.since) >= NEW_MEMBER_GRACE
        });
        let members = others.map(|(host, _)| host).chain([view.me]).cloned().collect();
        if self.members != members {
            let before = std::mem::replace(&mut self.members, members);
            self.former.push((now, before));
        }
        let (members, lease) = (&self.members, self.peer.as_ref().zip(self.renewed));
        self.former.retain(|(until, former)| {
            let others = former.intersection(members).count() > 1;
            let is_known = now.since(*until) >= FORMER_MEMBER_TTL
                && can_drop_member_set(now, (membership, lease), former);
            former.len() >= MEMBERS_MIN && others && !is_known
        });
    }

    /// Returns the current set of members, and earlier sets that other hosts may still use.
    fn member_sets(&self) -> impl Iterator<Item = &BTreeSet<HostId>> {
        self.former_members().chain([&self.members])
    }

    /// Returns the earlier sets of members.
    pub(super) fn former_members(&self) -> impl Iterator<Item = &BTreeSet<HostId>> {
        self.former.iter().map(|(_, former)| former)
    }

    fn timeouts(&self) -> &'static Timeouts {
        let is_small = self.member_sets().any(|set| set.len() <= FAST_MEMBERS_MAX);
        if is_small || self.peer.is_some() { &FAST } else { &SLOW }
    }

    /// Returns the volumes that other hosts may take over by themselves. A volume whose rules have changed is included
    /// until those hosts have had the time to learn this.
    fn fenced_volumes(
        &mut self,
        now: Moment,
        (view, membership): (&ClusterView<'_>, &Membership),
    ) -> BTreeSet<String> {
        let here =
            view.plans.values().filter(|plan| plan.pins.values().any(|host| host == view.me));
        let all = here.filter_map(|plan| view.state.winner(&plan.app)).flat_map(groups);
        let auto = all.filter(|group| group.rules.auto).chain(arriving(view));
        let mut volumes: BTreeSet<String> =
            auto.flat_map(|group| group.volumes.into_keys()).collect();

        let reported = view.state.standbys_of(view.me).and_then(|own| own.fenced.as_ref());
        let former = reported.map(|reported| reported - &volumes).unwrap_or_default();
        let last = self.last_contact(now, membership, None);
        let is_there = last.is_some_and(|last| now.since(last) < self.timeouts().contact);
        if !is_there || self.retiring.0 != former {
            self.retiring = (former.clone(), now);
        }
        if last < Some(self.retiring.1 + STABLE_CONTACT_PERIOD) {
            volumes.extend(former);
        }
        volumes
    }

    /// Returns when a majority of all sets and the peer last answered. A renewed lease counts as the peer's answer.
    fn last_contact(
        &self,
        now: Moment,
        membership: &Membership,
        renewed: Option<Moment>,
    ) -> Option<Moment> {
        let answered =
            |peer: &HostId| membership.members().get(peer).and_then(|member| member.answered);
        let peer = self.peer.as_ref().map_or(Some(now), |peer| answered(peer).max(renewed))?;
        let covered = if self.peer.is_some() { 2 } else { 1 };
        let mut others = self.member_sets().filter(|set| set.len() > covered);
        others.try_fold(peer, |oldest, set| Some(oldest.min(membership.last_majority(set)?)))
    }

    /// Returns true if services that are running have to stop.
    fn has_lost_quorum(&self, now: Moment, membership: &Membership) -> bool {
        self.is_overdue(now, membership, Duration::ZERO)
    }

    /// Returns true if the deadline for stopping the services passed at least `by` ago. Until its first contact, an
    /// agent ignores `by`, because the previous agent may have used up that time.
    fn is_overdue(&self, now: Moment, membership: &Membership, by: Duration) -> bool {
        let Timeouts { isolation, startup, .. } = *self.timeouts();
        let last = self.last_contact(now, membership, self.renewed);
        now >= last.map_or(self.started + startup, |last| last + isolation + by)
    }

    fn evaluate(&mut self, now: Moment, membership: &Membership, settled: bool, any_runs: bool) {
        let last = self.last_contact(now, membership, self.renewed);
        let is_there = last.is_some_and(|last| now.since(last) < self.timeouts().contact);
        self.quorum_since = self.quorum_since.filter(|_| is_there).or(is_there.then_some(now));
        let is_alone = self.members.len() == 1;
        // A single burst of answers does not show that the state was exchanged.
        let is_steady = self.quorum_since.is_some_and(|since| {
            now.since(since) >= STABLE_CONTACT_PERIOD
                && last >= Some(since + STABLE_CONTACT_PERIOD / 2)
        });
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
        let lost = last.filter(|_| self.is_open).map(|last| last + self.timeouts().isolation);
        self.next_check = Some(lost.unwrap_or_default().max(now + POLL_INTERVAL));
    }
}

/// Returns true if a former member set can no longer form a quorum without this host, which reaches either a majority
/// of that set or all of its remaining members. A lease renewal on the witness counts as an answer from the peer.
fn can_drop_member_set(
    now: Moment,
    (membership, lease): (&Membership, Option<(&HostId, Moment)>),
    former: &BTreeSet<HostId>,
) -> bool {
    let is_recent = |last: Option<Moment>| last.is_some_and(|it| now.since(it) < SLOW.contact);
    let renewed = |host: &HostId| lease.filter(|(peer, _)| *peer == host).map(|(_, at)| at);
    let mut remaining = former.iter().filter_map(|host| membership.members().get_key_value(host));
    is_recent(membership.last_majority(former))
        || remaining.all(|(host, member)| is_recent(member.answered.max(renewed(host))))
}

/// Returns the groups with automatic failover that are moving to this host. Other hosts have to know that it fences them
/// before the move commits, because it may fail right afterwards.
fn arriving(view: &ClusterView<'_>) -> Vec<Group> {
    let sets = view.state.standbys_of(view.me).into_iter().flat_map(|own| &own.moves.sets);
    let all = sets.filter(|set| set.to == *view.me).flat_map(|set| moving_groups(view, set));
    all.filter(|group| group.rules.auto).collect()
}

#[cfg(test)]
mod tests;
