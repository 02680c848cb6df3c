//! Decides automatic takeovers with [`muster_data::step`]. The host with the best copy makes a claim, and wins once a
//! majority has persisted its votes. Plans only record the result.
//!
//! A vote is binding until the claimant withdraws or the takeover is in a plan. Any two majorities overlap, so a
//! returning owner learns of every claim that may have won before it resumes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_data::{
    Contact, DataId, Disks, Epoch, Holding, Input, Ledger, Location, Peer, Purpose, Role, Standby,
    Status, View, Vote, WitnessRound,
};

use super::health::running_apps;
use super::{Group, automatic_successor, awaits_verification, groups, new_takeover};
use crate::view::ClusterView;
use crate::volumes::moves::outdated_host;
use crate::volumes::moves::records::last_takeover;
use crate::volumes::shares::time_until_stopped;
use crate::volumes::witness::peer_of;
use muster_model::{AppName, Ballot, FailedSet, HostId, HostVotes, Liveness, Plan, Takeover};

/// Each set has a ledger of its own, in which it is the only item.
const ITEM: DataId = DataId(0);
/// Unbroken contact after which a host's votes are known to have arrived.
pub(crate) const STABLE_CONTACT_PERIOD: Duration = Duration::from_secs(5);

/// The sets whose owners have stopped writing, each with its takeover if this host has the best copy.
pub(crate) type Failures = BTreeMap<FailedSet, Option<(AppName, Takeover)>>;

/// Returns true if all hosts can vote. Until then, coordinators decide alone, and only take over from dead hosts.
pub fn all_can_vote(view: &ClusterView<'_>) -> bool {
    outdated_host(view).is_none()
}

/// Returns the sets that are ready for a takeover, and the time until the next one is.
pub(crate) fn failures(view: &ClusterView<'_>) -> (Failures, Option<Duration>) {
    let (mut failures, mut waits) = (Failures::new(), Vec::new());
    for (revision, plan) in running_apps(view).filter(|_| all_can_vote(view)) {
        for group in groups(revision) {
            let from = group.source(view, &plan.pins);
            let Some(from) = from.filter(|from| group.has_failed_on(view, from)) else { continue };
            match time_until_stopped(view, &group, &from).filter(|_| group.plans_takeover(view)) {
                Some(Duration::ZERO) => {}
                left => {
                    waits.extend(left);
                    continue;
                }
            }
            let (subject, number) = ((&**revision, &group), group.last_takeover(view));
            let best = automatic_successor(view, subject, (&from, number));
            let own = best.filter(|it| it.0 == view.me && !awaits_verification(view, subject, *it));
            let takeover = own.map(|own| new_takeover(view, revision, (&from, number), own, true));
            let Group { app, volumes, .. } = group;
            let set = FailedSet { volumes: volumes.into_keys().collect(), from, number };
            failures.insert(set, takeover.map(|takeover| (app, takeover)));
        }
    }
    (failures, waits.into_iter().min())
}

/// Returns this host's next votes. `is_stored` says whether its current ones are on disk.
pub(crate) fn next(view: &ClusterView<'_>, failures: &Failures, is_stored: bool) -> HostVotes {
    let own = votes_of(view, view.me).cloned().unwrap_or_default();
    let (open, closed): (Vec<_>, _) = own.ballots.iter().partition(|it| is_open(view, &it.set));
    // Voters that have not seen the plan yet would read a dropped ballot as a withdrawal.
    let is_awaited = |ballot: &&Ballot| {
        let claim = Some(ballot.claim());
        ballot.won.is_some()
            && ballots(view).any(|(_, it)| it.set == ballot.set && it.vote.claim.as_ref() == claim)
    };
    let ballots = closed.into_iter().filter(is_awaited).cloned().collect();
    let mut next = HostVotes { term: own.term, ballots };
    let mut bound = BTreeSet::new();
    for set in open.into_iter().map(|ballot| &ballot.set).chain(failures.keys()) {
        if set.volumes.iter().any(|volume| bound.contains(volume)) {
            continue;
        }
        let takeover = failures.get(set).and_then(Option::as_ref);
        let election = Election { view, set, has_stopped: failures.contains_key(set), takeover };
        if let Some(ballot) = election.step(&mut next.term, is_stored) {
            bound.extend(&set.volumes);
            next.ballots.push(ballot);
        }
    }
    next
}

/// Returns the takeovers of an app that have won their vote and are in no plan yet, with their volumes.
pub(crate) fn won<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
) -> impl Iterator<Item = (&'a BTreeSet<String>, &'a Takeover)> {
    ballots(view).filter_map(move |(_, Ballot { set, won, .. })| {
        let (_, takeover) = won.as_ref().filter(|(of, _)| of == app && is_open(view, set))?;
        Some((&set.volumes, takeover))
    })
}

/// Returns the volumes that a claim blocks on this host, each with its claimant.
pub fn contested<'a>(view: &ClusterView<'a>) -> BTreeMap<&'a String, &'a HostId> {
    // A dead voter cannot drop its vote for a claim that has been withdrawn since.
    let current = ballots(view).filter(|(host, ballot)| {
        view.liveness(host) != Liveness::Dead || ballot.claim().claimant == **host
    });
    let mut claimants = BTreeMap::from_iter(current.map(|(_, it)| (&it.set, &it.claim().claimant)));
    claimants.retain(|set, _| {
        is_open(view, set)
            && !Election { view, set, has_stopped: false, takeover: None }.may_write()
    });
    let all = claimants.into_iter();
    all.flat_map(|(set, claimant)| set.volumes.iter().map(move |name| (name, claimant))).collect()
}

fn votes_of<'a>(view: &ClusterView<'a>, host: &HostId) -> Option<&'a HostVotes> {
    Some(&view.state.standbys_of(host)?.votes)
}

/// Returns the ballots of all hosts. Removing a claimant ends its claims.
fn ballots<'a>(view: &ClusterView<'a>) -> impl Iterator<Item = (&'a HostId, &'a Ballot)> + use<'a> {
    let state = view.state;
    let all =
        state.standbys().flat_map(|(host, it)| it.votes.ballots.iter().map(move |it| (host, it)));
    all.filter(move |(_, ballot)| !state.is_removed(&ballot.claim().claimant))
}

/// Returns true if this host knows of no later takeover of a set.
fn is_open(view: &ClusterView<'_>, set: &FailedSet) -> bool {
    let done = view.state.standbys_of(view.me).map(|own| &own.done);
    let last = |volume: &String| {
        let is_here = |plan: &&Plan| plan.pins.get(volume) == Some(view.me);
        if set.from != *view.me || !view.plans.values().any(is_here) {
            return last_takeover(view, volume);
        }
        // The new host's report can arrive before the plan that keeps this host from writing.
        let planned = view.plans.values().filter_map(|plan| plan.takeovers.get(volume));
        let done = done.and_then(|done| done.get(volume)).copied();
        planned.map(|takeover| takeover.number).chain(done).max().unwrap_or_default()
    };
    set.volumes.iter().all(|volume| last(volume) <= set.number)
}

/// The vote on one set, as this host sees it.
struct Election<'e> {
    view: &'e ClusterView<'e>,
    set: &'e FailedSet,
    /// Whether the owner has stopped writing.
    has_stopped: bool,
    /// What this host would win, if it has the best copy.
    takeover: Option<&'e (AppName, Takeover)>,
}

impl Election<'_> {
    /// Returns this host's next ballot, if it backs a claim. Raises `term` for a new claim.
    fn step(&self, term: &mut u64, is_stored: bool) -> Option<Ballot> {
        let Self { view, set, has_stopped, takeover } = *self;
        let own = self.ballot_of(view.me);
        // A win is final.
        if own.is_some_and(|own| own.vote.claim.is_none()) {
            return own.cloned();
        }
        let is_voter = has_stopped && self.voters().contains(view.me);
        if own.is_none() && takeover.is_none() && !is_voter {
            return None;
        }
        let mut ledger = Ledger { term: *term, ..self.ledger_of(view.me) };
        if takeover.is_some() || own.is_some_and(|own| own.claim().claimant == *view.me) {
            let copy = Standby { sequence: 0, purpose: Purpose::Standby, is_eligible: true };
            ledger.holdings.push(self.holding(Role::Copy(copy)));
        }
        if set.from == *view.me && has_stopped {
            ledger.votes.values_mut().for_each(|vote| vote.location.status = Status::Resigned);
        }
        // A copy that is no longer the best one withdraws its claim.
        let overdue = takeover.is_none().then_some(ITEM).into_iter().collect();
        let witness = self.witness_round(&ledger).filter(|_| is_stored);
        let around = (witness.as_ref(), &Disks { overdue, ..Disks::default() });
        let stepped = self.with_view(&ledger, around, |it| muster_data::step(it, &Input::Observed));
        let (mut next, _) = stepped.expect("only requests are refused");
        *term = next.term;
        let ballot = Ballot { set: set.clone(), vote: next.votes.remove(&ITEM)?, won: None };
        if next.holding(ITEM).is_none_or(|holding| holding.role != Role::Installing) {
            return Some(ballot).filter(|ballot| ballot.claim().term > 0);
        }
        // A live owner may have found its data again, so its own vote has to be part of the majority.
        let has_agreed = self.ballot_of(&set.from).is_some_and(|it| it.claim() == ballot.claim());
        match has_agreed || view.liveness(&set.from) == Liveness::Dead {
            true => Some(Ballot { won: takeover.cloned(), ..ballot }),
            false => own.cloned(),
        }
    }

    /// Returns true if this host reaches a majority that has not voted, which rules out a winning claim.
    fn may_write(&self) -> bool {
        let holdings = vec![self.holding(Role::Owner)];
        let ledger = Ledger { holdings, ..self.ledger_of(self.view.me) };
        self.with_view(&ledger, (None, &Disks::default()), |it| it.may_write(ITEM).is_ok())
    }

    fn ballot_of(&self, host: &HostId) -> Option<&Ballot> {
        let found = ballots(self.view).find(|(of, ballot)| *of == host && ballot.set == *self.set);
        found.map(|(_, ballot)| ballot)
    }

    /// Returns the owner, the hosts whose majority it relies on, and the claimants.
    fn voters(&self) -> BTreeSet<&HostId> {
        let listed = self.view.state.standbys_of(&self.set.from).into_iter();
        let claims = ballots(self.view).filter(|(_, ballot)| ballot.set == *self.set);
        let claimants = claims.map(|(_, ballot)| &ballot.claim().claimant);
        listed.flat_map(|owner| &owner.voters).chain([&self.set.from]).chain(claimants).collect()
    }

    fn first_epoch(&self) -> Epoch<HostId> {
        Epoch::first(0, self.set.from.clone())
    }

    fn holding(&self, role: Role) -> Holding<HostId> {
        Holding { items: [(ITEM, self.first_epoch())].into(), role }
    }

    /// Returns a host's ledger. A host without a ballot backs the owner.
    fn ledger_of(&self, host: &HostId) -> Ledger<HostId> {
        let (epoch, owner) = (self.first_epoch(), self.set.from.clone());
        let location = Location { epoch, status: Status::Active, owner, auto: true };
        let vote =
            self.ballot_of(host).map_or(Vote { location, claim: None }, |it| it.vote.clone());
        let term = votes_of(self.view, host).map_or(0, |votes| votes.term);
        Ledger { votes: [(ITEM, vote)].into(), term, ..Ledger::default() }
    }

    /// Returns the witness's vote. A dead peer only counts as stopped after this host has written a claim there.
    fn witness_round(&self, own: &Ledger<HostId>) -> Option<WitnessRound<HostId>> {
        let Self { view, set, has_stopped, .. } = *self;
        let is_peer_expired = has_stopped && view.liveness(&set.from) == Liveness::Dead;
        let round =
            WitnessRound { written: own.votes.clone(), read: BTreeMap::new(), is_peer_expired };
        (is_peer_expired && peer_of(view.state, &set.from) == Some(view.me)).then_some(round)
    }

    fn contact(&self, host: &HostId) -> Contact {
        let is_silent = match *host == self.set.from {
            true => self.has_stopped,
            false => self.view.liveness(host) == Liveness::Dead,
        };
        match self.view.present_for(host) {
            _ if is_silent => Contact::Silent,
            Some(present) if present >= STABLE_CONTACT_PERIOD => Contact::Confirmed,
            Some(_) | None => Contact::Unconfirmed,
        }
    }

    fn with_view<T>(
        &self,
        ledger: &Ledger<HostId>,
        (witness, disks): (Option<&WitnessRound<HostId>>, &Disks),
        decide: impl FnOnce(&View<'_, HostId>) -> T,
    ) -> T {
        let others = self.voters().into_iter().filter(|host| *host != self.view.me);
        let ledgers = Vec::from_iter(others.map(|host| (host, self.ledger_of(host))));
        let peers = Vec::from_iter(ledgers.iter().map(|(host, ledger)| Peer {
            host: (*host).clone(),
            ledger,
            contact: self.contact(host),
        }));
        decide(&View { me: self.view.me, ledger, peers: &peers, witness, disks })
    }
}
