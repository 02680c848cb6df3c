//! What can happen, what must hold, and the bugs that the checker has to find.

use std::collections::BTreeSet;
use std::sync::Arc;

use muster_data::{SyncInput, SyncStage, SyncView, SyncWitness};
use stateright::{Model, Property};

use crate::state::{Commit, Files, Ledger, Server, State};

pub(crate) const COMPLETE: &str = "a takeover that is in sync has every confirmed commit";
pub(crate) const RECORDED: &str = "no commit is confirmed alone before the end is recorded";

const WRITER: usize = 0;
const STANDBY: usize = 1;
const DATABASE: &str = "db";

#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    /// The size of each set of members that may decide on a takeover, in ascending order.
    pub(crate) members: &'static [usize],
    /// Whether a witness decides between the first two hosts.
    pub(crate) has_witness: bool,
    pub(crate) n_sessions: u8,
    /// Whether another database of the same host begins a session.
    pub(crate) has_neighbour: bool,
    pub(crate) bug: Option<Bug>,
}

/// Each distorts what goes into the real functions, or what comes out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The database's host takes itself for the only member.
    ReleasesAlone,
    /// The database's host only counts a majority of the current members.
    ForgetsFormerMembers,
    /// A server starts without asking `may_commit_alone`.
    StartsEarly,
    /// A copy counts for a session that is still connecting.
    CountsEarlyCopy,
    /// A copy counts for any session.
    IgnoresSessionIds,
    /// A takeover only looks at the ledger of the database's host.
    IgnoresRecorded,
    /// A takeover is in sync although it has only heard from the standby.
    TakesOverAlone,
    /// A lease counts although the peer has a claim.
    IgnoresClaim,
}

/// A set of hosts other than the database's, as bits.
type Hosts = usize;
/// An index into [`State::published`].
type Version = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Begin,
    BeginNeighbour,
    /// The agent makes commits wait.
    Configure,
    ReportWaiting,
    /// For any reason: silence, or the start of an agent or a server.
    End,
    Release,
    ReportReleased,
    /// The database's host has the ledgers of these hosts.
    Hear(Hosts),
    Receive(usize, Version),
    Connect,
    BeginCopy(Version),
    FinishCopy,
    Write,
    Stream,
    Confirm,
    StopServer,
    StartServer,
    RestartAgent,
    RestartStandby,
    WriteLease,
    ReadClaim,
    Claim(bool),
    ReadLease,
    Fence,
    TakeOver(Hosts, Version),
}

fn members(hosts: Hosts) -> impl Iterator<Item = usize> {
    (1..Hosts::BITS as usize).filter(move |host| hosts & 1 << host != 0)
}

fn session(ledger: &Ledger) -> Option<(u64, SyncStage)> {
    ledger.sessions.get(DATABASE).map(|session| (session.id, session.stage))
}

impl Scenario {
    fn n_hosts(&self) -> usize {
        self.members[self.members.len() - 1]
    }

    fn sets(&self) -> impl Iterator<Item = Hosts> + use<> {
        (0..1 << self.n_hosts()).step_by(2)
    }

    fn is_majority(&self, hosts: Hosts) -> bool {
        self.members.iter().any(|n| members(hosts).filter(|host| host < n).count() > n / 2)
    }

    /// Steps the ledger of the database's host.
    fn step(&self, state: &mut State, heard: Hosts, input: Option<SyncInput<usize, ()>>) {
        let sizes = match self.bug {
            Some(Bug::ReleasesAlone) => &[1],
            Some(Bug::ForgetsFormerMembers) => &self.members[1..],
            _ => self.members,
        };
        let witness = SyncWitness { peer: STANDBY, written: state.witness.written, read: 0 };
        let heard = Vec::from_iter(members(heard));
        let view = SyncView {
            me: &WRITER,
            others: heard.iter().map(|host| (host, &*state.ledgers[*host])).collect(),
            quorums: sizes.iter().map(|n| BTreeSet::from_iter(0..*n)).collect(),
            witness: (self.has_witness && self.bug != Some(Bug::ReleasesAlone)).then_some(witness),
        };
        let next = Arc::new(state.ledgers[WRITER].step(&view, input));
        if next != state.ledgers[WRITER] {
            if matches!(session(&next), Some((_, SyncStage::Waiting))) {
                state.promised = Some(next.sequence);
            }
            state.published.push(Arc::clone(&next));
            state.ledgers[WRITER] = next;
        }
    }

    /// Steps the ledger of another host, which has a ledger of the database's host, or its lease.
    fn record(&self, state: &mut State, host: usize, version: Version, read: Option<u64>) {
        let view = SyncView {
            me: &host,
            others: [(&WRITER, &*state.published[version])].into(),
            quorums: vec![BTreeSet::from_iter(0..self.n_hosts())],
            witness: read.map(|read| SyncWitness { peer: WRITER, written: 0, read }),
        };
        state.ledgers[host] = Arc::new(state.ledgers[host].step(&view, None));
    }

    /// Returns true if a takeover could miss the end of the last session in which commits waited.
    fn is_unrecorded(&self, state: &State) -> bool {
        let Some(promised) = state.promised else { return false };
        let is_unaware = |host: usize| state.ledgers[host].recorded.get(&WRITER) <= Some(&promised);
        let may_claim = state.witness.is_claimed || state.witness.lease <= promised;
        self.sets().any(|hosts| self.is_majority(hosts) && members(hosts).all(is_unaware))
            || self.has_witness && is_unaware(STANDBY) && may_claim
    }

    fn run_agent(&self, state: &mut State, event: Event) -> Option<()> {
        let (name, session) = (DATABASE.to_owned(), session(&state.ledgers[WRITER]));
        let at = |wanted| session.filter(|(_, stage)| *stage == wanted).map(|(id, _)| id);
        let waits = state.server.is_some_and(|server| server.waits);
        let input = match event {
            Event::Begin if session.is_none() && state.n_sessions < self.n_sessions => {
                state.server.as_mut()?.stream = None;
                state.n_sessions += 1;
                SyncInput::Begin(name, STANDBY, ())
            }
            Event::BeginNeighbour => SyncInput::Begin("neighbour".to_owned(), STANDBY, ()),
            Event::Connect if state.server?.stream.is_none() => {
                let id = at(SyncStage::Connecting).filter(|id| state.log.session != Some(*id))?;
                state.log = Files { session: Some(id), has_commit: false };
                state.server.as_mut()?.stream = Some(state.commit == Commit::Unwritten);
                return Some(());
            }
            Event::Configure => {
                at(SyncStage::Connecting)?;
                state.server.as_mut().filter(|server| server.stream.is_some())?.waits = true;
                return Some(());
            }
            Event::ReportWaiting if waits => SyncInput::Waiting(name, session?.0),
            Event::End => SyncInput::End(name, session?.0),
            Event::Release => {
                at(SyncStage::Ended)?;
                state.server.as_mut()?.waits = false;
                return Some(());
            }
            Event::ReportReleased if !waits => SyncInput::Released(name, session?.0),
            _ => return None,
        };
        self.step(state, 0, Some(input));
        Some(())
    }

    fn run_server(&self, state: &mut State, event: Event) -> Option<()> {
        let Some(server) = state.server else {
            let may_start = self.bug == Some(Bug::StartsEarly)
                || state.ledgers[WRITER].may_commit_alone(DATABASE);
            state.server = (event == Event::StartServer && may_start).then(Server::default);
            return Some(());
        };
        match (event, state.commit) {
            (Event::StopServer, _) => state.server = None,
            (Event::Write, Commit::Unwritten) => state.commit = Commit::Written,
            (Event::Stream, Commit::Written | Commit::Confirmed) if server.stream? => {
                state.log.has_commit = true;
            }
            (Event::Confirm, Commit::Written) if !server.waits => {
                state.commit = Commit::Confirmed;
                state.is_released = state.promised.is_some();
                state.is_released_early = self.is_unrecorded(state);
            }
            (Event::Confirm, Commit::Written) if server.stream? => {
                state.commit = state.log.has_commit.then_some(Commit::Confirmed)?;
            }
            // The receiver has flushed a later position.
            (Event::Confirm, Commit::Written) => state.commit = Commit::Confirmed,
            _ => return None,
        }
        Some(())
    }

    fn take_over(&self, state: &mut State, hosts: Hosts, version: Version) -> Option<()> {
        let is_alone = hosts == 1 << STANDBY;
        let may_decide = self.is_majority(hosts)
            || is_alone && (state.witness.is_claimed || self.bug == Some(Bug::TakesOverAlone));
        let theirs = &state.published[version];
        let id = match self.bug {
            Some(Bug::IgnoresSessionIds) => state.copy.session.and(session(theirs))?.0,
            _ => state.copy.session?,
        };
        let others = members(hosts).filter(|_| self.bug != Some(Bug::IgnoresRecorded));
        let others = others.map(|host| &*state.ledgers[host]);
        state.has_taken_over = may_decide && theirs.is_in_sync(&WRITER, (DATABASE, id), others);
        Some(())
    }
}

impl Model for Scenario {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self.n_hosts())]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        use Event::*;
        let versions = 0..state.published.len();
        if state.has_taken_over {
            return;
        }
        if state.is_fenced {
            let all = |hosts| versions.clone().map(move |version| TakeOver(hosts, version));
            return events.extend(self.sets().flat_map(all));
        }
        events.extend([Begin, Connect, Configure, ReportWaiting, End, Release, ReportReleased]);
        events.extend([Write, Stream, Confirm, StopServer, StartServer, FinishCopy]);
        events.extend([RestartAgent, RestartStandby, Fence]);
        events.extend(self.has_neighbour.then_some(BeginNeighbour));
        if matches!(session(&state.ledgers[WRITER]), Some((_, SyncStage::Ending(_)))) {
            events.extend(self.sets().map(Hear));
        }
        for version in versions {
            events.push(BeginCopy(version));
            events.extend((1..self.n_hosts()).map(|host| Receive(host, version)));
        }
        if self.has_witness {
            events.extend([WriteLease, ReadClaim, Claim(true), Claim(false), ReadLease]);
        }
    }

    fn next_state(&self, before: &State, event: Event) -> Option<State> {
        use Event::*;
        let mut state = before.clone();
        let witness = &mut state.witness;
        match event {
            Begin | BeginNeighbour | Connect | Configure | ReportWaiting | End | Release
            | ReportReleased => self.run_agent(&mut state, event)?,
            Write | Stream | Confirm | StopServer | StartServer => {
                self.run_server(&mut state, event)?;
            }
            Hear(hosts) => self.step(&mut state, hosts, None),
            Receive(host, version) => self.record(&mut state, host, version, None),
            BeginCopy(version) => {
                let is_early = self.bug == Some(Bug::CountsEarlyCopy);
                let stage = if is_early { SyncStage::Connecting } else { SyncStage::Waiting };
                let session = session(&before.published[version]).filter(|it| it.1 == stage);
                state.copying = Some(session?.0);
            }
            FinishCopy => {
                let has_commit = state.commit != Commit::Unwritten;
                state.copy = Files { session: Some(state.copying.take()?), has_commit };
            }
            RestartAgent | RestartStandby => {
                if event == RestartAgent {
                    (witness.is_in_round, witness.written) = (false, 0);
                } else {
                    (witness.is_claimed, state.copying) = (false, None);
                }
                state.server = state.server.map(|server| Server { stream: None, ..server });
            }
            WriteLease => {
                (witness.lease, witness.is_in_round) = (before.ledgers[WRITER].sequence, true);
            }
            ReadClaim => {
                let is_free = !witness.claim || self.bug == Some(Bug::IgnoresClaim);
                if std::mem::take(&mut witness.is_in_round) && is_free {
                    witness.written = witness.lease;
                }
            }
            Claim(claim) => (witness.claim, witness.is_claimed) = (claim, false),
            ReadLease => {
                witness.is_claimed = witness.claim;
                self.record(&mut state, STANDBY, 0, Some(before.witness.lease));
            }
            Fence => {
                // No other takeover can be in sync.
                state.copy.session?;
                (state.is_fenced, state.server, state.copying) = (true, None, None);
            }
            TakeOver(hosts, version) => self.take_over(&mut state, hosts, version)?,
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(COMPLETE, |_, state: &State| {
                let is_owed = state.has_taken_over && state.commit == Commit::Confirmed;
                !is_owed || state.standby_has_commit()
            }),
            Property::always(RECORDED, |_, state: &State| !state.is_released_early),
            Property::sometimes("a takeover needs the log", |_, state: &State| {
                state.has_taken_over && state.commit == Commit::Confirmed && !state.copy.has_commit
            }),
            Property::sometimes("commits are released without the standby", |_, state: &State| {
                state.is_released && state.ledgers[STANDBY].recorded.is_empty()
            }),
            Property::sometimes("the last session is in sync", |it: &Self, state: &State| {
                let id = session(&state.ledgers[WRITER]).map(|(id, _)| id);
                let is_last = state.n_sessions == it.n_sessions && state.copy.session == id;
                state.has_taken_over && is_last
            }),
        ]
    }
}
