//! The shop's database as a PostgreSQL server with synchronous replication: the server, its receiver, and the agent's
//! task that reports to the real core. Commits are numbered writes to its volume.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::core::{Event, StandbyEvent, SyncEvent};
use muster_logic::host::operation::Failure;
use muster_logic::volumes::standby::sync::{Recovery, candidates, incoming, recoveries};
use muster_logic::volumes::standby::work::{Order, work};
use muster_model::{
    ContainerState, Database, HostId, Moment, ReplicaId, StandbyCopy, SyncNote, SyncSession,
    SyncStage,
};

use super::contents::{Writes, standby};
use crate::simulator::apps::shop_name;
use crate::simulator::world::{SimEvent, World};
use crate::standby::VOLUME;

pub(crate) const DATABASE: &str = "shop/db";

const MISSING_LOG: &str = "the log is missing";

const TICK: Duration = Duration::from_millis(50);
const TICKS_PER_COMMIT: u64 = 4;
/// The agent looks for work every second.
const TICKS_PER_POLL: u64 = 20;
/// Copies are updated every 30 s, so most commits are only in the log.
const TICKS_PER_COPY: u64 = 600;
/// As in the agent.
const SILENCE_MAX: Duration = Duration::from_secs(4);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Silence after which the transport closes a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to change the settings of a server.
const RELOAD_DELAY: Duration = Duration::from_millis(300);

/// The servers and their agents on all hosts.
#[derive(Debug, Default)]
pub(crate) struct Postgres {
    n_ticks: u64,
    n_commits: u32,
    servers: BTreeMap<usize, Server>,
    senders: BTreeMap<usize, Sender>,
    /// The logs, by the standby, the host of the database and the session.
    logs: BTreeMap<(usize, HostId, u64), Writes>,
    /// The number of the last takeover that each host has completed.
    numbers: BTreeMap<usize, u64>,
    /// The number of the last one that was reported as complete.
    checked: u64,
    /// What clients expect of the data, by the number of takeovers before.
    owed: BTreeMap<u64, Writes>,
    pub(crate) confirmed: Writes,
    /// Longest time for which a commit has waited.
    pub(crate) stall: Duration,
    /// Whether a server may outlast a takeover, because nothing can stop it.
    pub(crate) may_overlap: bool,
    pub(crate) bug: Option<Bug>,
}

/// A bug of the agent that the invariant has to find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The agent releases commits without waiting for the end to be recorded.
    ReleasesEarly,
    /// The agent releases commits once the end is recorded, even after a takeover.
    IgnoresTakeovers,
}

#[derive(Debug)]
struct Server {
    /// Id and start time of the server's container.
    run: (String, i64),
    /// Number of takeovers before its start.
    number: u64,
    /// Whether commits wait for the receiver.
    waits: bool,
    /// The commits that are not confirmed, and since when.
    pending: Vec<(u32, Moment)>,
    link: Option<Link>,
}

/// The connection of a receiver, through both agents.
#[derive(Debug)]
struct Link {
    standby: usize,
    session: u64,
    incarnations: [u64; 2],
    unsent: Vec<u32>,
    heard: Moment,
}

/// What an agent remembers.
#[derive(Debug, Default)]
struct Sender {
    incarnation: u64,
    /// The session that the sender has begun.
    own: Option<u64>,
    /// The last stage that the sender has seen, and since when.
    stage: Option<(SyncStage, Moment)>,
}

impl Postgres {
    pub(crate) fn is_started(&self) -> bool {
        self.n_ticks > 0
    }

    pub(crate) fn delete_logs(&mut self, standby: usize) {
        self.logs.retain(|(host, ..), _| *host != standby);
    }

    pub(super) fn check_log(&self, standby: usize, from: HostId, session: u64) -> Option<String> {
        (!self.logs.contains_key(&(standby, from, session))).then(|| MISSING_LOG.to_owned())
    }
}

impl World {
    /// Treats the database as PostgreSQL from now on, and lets agents update copies by themselves.
    pub(crate) fn start_postgres(&mut self) {
        if !self.postgres.is_started() {
            self.tick_postgres();
        }
    }

    pub(crate) fn tick_postgres(&mut self) {
        self.postgres.n_ticks += 1;
        let is_poll = self.postgres.n_ticks.is_multiple_of(TICKS_PER_POLL);
        for host in 0..self.hosts.len() {
            self.track_server(host);
            self.serve(host);
            if self.can_reach(host, host) {
                self.run_sender(host, is_poll);
            }
            if is_poll && self.can_reach(host, host) {
                self.check_recovery(host);
                self.reconcile_volumes(host, self.is_copy_due(host));
            }
        }
        self.schedule(TICK, SimEvent::Postgres);
    }

    fn is_copy_due(&self, host: usize) -> bool {
        let view = self.hosts[host].core().view();
        let has_changed = |order: &Order| {
            let copy = view.state.standbys_of(view.me).and_then(|own| own.copies.get(&order.name));
            copy.is_none_or(|it| {
                (&it.from, it.number, &it.logs) != (&order.from, order.number, &order.logs)
            })
        };
        self.postgres.n_ticks.is_multiple_of(TICKS_PER_COPY)
            || work(&view, self.wall(host)).orders.iter().any(has_changed)
    }

    /// Notices that a server has started or stopped.
    fn track_server(&mut self, host: usize) {
        let mut all = self.containers_on(host, "db").into_iter();
        let running =
            all.find(|it| self.hosts[host].powered && it.state == ContainerState::Running);
        let Postgres { servers, numbers, owed, confirmed, .. } = &mut self.postgres;
        if let Some(core) = &self.hosts[host].core {
            let done = core.state().standbys_of(core.me()).and_then(|own| own.done.get(VOLUME));
            numbers.insert(host, done.copied().unwrap_or_default());
        }
        let run = running.map(|it| (it.id, it.started));
        if run.as_ref() == servers.get(&host).map(|server| &server.run) {
            return;
        }
        servers.remove(&host);
        if let Some(run) = run {
            let number = numbers[&host];
            owed.entry(number).or_default().extend(&self.contents.of(host, VOLUME) & confirmed);
            servers.insert(host, Server { run, number, waits: false, pending: vec![], link: None });
        }
    }

    /// Takes a commit, streams the log, and confirms what may be confirmed.
    fn serve(&mut self, host: usize) {
        let Some(server) = self.postgres.servers.get(&host) else { return };
        let is_streaming = server.link.as_ref().is_some_and(|link| {
            link.incarnations == [host, link.standby].map(|it| self.hosts[it].incarnation)
                && self.now.since(link.heard) < IDLE_TIMEOUT
                && self.can_reach(host, host)
                && self.can_reach(host, link.standby)
        });
        let postgres = &mut self.postgres;
        let server = postgres.servers.get_mut(&host).expect("it was just there");
        if let Some(link) = server.link.as_mut().filter(|_| is_streaming) {
            let key = (link.standby, self.hosts[host].id.clone(), link.session);
            postgres.logs.entry(key).or_default().extend(link.unsent.drain(..));
            link.heard = self.now;
        }
        if let Some((_, since)) = server.pending.first() {
            postgres.stall = postgres.stall.max(self.now.since(*since));
        }
        if is_streaming || !server.waits {
            for (commit, _) in server.pending.drain(..) {
                postgres.confirmed.insert(commit);
                postgres.owed.entry(server.number).or_default().insert(commit);
            }
        }
        if postgres.n_ticks.is_multiple_of(TICKS_PER_COMMIT) {
            postgres.n_commits += 1;
            let commit = postgres.n_commits;
            self.contents.volumes.entry((host, VOLUME.to_owned())).or_default().insert(commit);
            server.pending.push((commit, self.now));
            server.link.iter_mut().for_each(|link| link.unsent.push(commit));
        }
    }

    pub(crate) fn report_sync(&mut self, host: usize, event: SyncEvent) {
        self.event(host, Event::Standby(Box::new(StandbyEvent::Sync(event))));
    }

    pub(crate) fn session(&self, host: usize) -> Option<&SyncSession> {
        self.hosts[host].core.as_ref()?.sync()?.ledger.sessions.get(DATABASE)
    }

    fn end_session(&mut self, host: usize, id: u64, note: SyncNote) {
        self.report_sync(host, SyncEvent::End(DATABASE.to_owned(), id, note));
    }

    fn run_sender(&mut self, host: usize, is_poll: bool) {
        let Some(SyncSession { id, stage, standby, .. }) = self.session(host).cloned() else {
            if is_poll {
                self.begin_session(host);
            }
            return;
        };
        let incarnation = self.hosts[host].incarnation;
        let sender = self.postgres.senders.entry(host).or_default();
        if sender.incarnation != incarnation {
            *sender = Sender { incarnation, ..Sender::default() };
        }
        let is_new = sender.stage.is_none_or(|(known, _)| known != stage);
        sender.stage.take_if(|_| is_new);
        let (_, since) = *sender.stage.get_or_insert((stage, self.now));
        let (age, is_own) = (self.now.since(since), sender.own == Some(id));
        let bug = self.postgres.bug;
        let may_release =
            self.hosts[host].core().may_release(DATABASE) || bug == Some(Bug::IgnoresTakeovers);
        let may_release = may_release && !self.lacks_database(host);
        if stage == SyncStage::Ended && may_release && self.postgres.servers.contains_key(&host) {
            self.report_sync(host, SyncEvent::Asynchronous(DATABASE.to_owned()));
        }
        let server = self.postgres.servers.get_mut(&host);
        let link = server.as_ref().and_then(|it| it.link.as_ref()).filter(|it| it.session == id);
        let silence = link.map(|link| self.now.since(link.heard));
        match (stage, server) {
            (SyncStage::Ending(_), server) => {
                if let Some(server) = server.filter(|_| bug == Some(Bug::ReleasesEarly)) {
                    server.waits = false;
                }
                if is_new {
                    self.hurry_round(host);
                }
            }
            (SyncStage::Ended, Some(server)) if server.waits => {
                server.waits = !may_release || age < RELOAD_DELAY;
            }
            (SyncStage::Ended, _) => {
                self.report_sync(host, SyncEvent::Released(DATABASE.to_owned(), id));
            }
            _ if !is_own => self.end_session(
                host,
                id,
                SyncNote::Interrupted("its agent has restarted".to_owned()),
            ),
            _ if silence >= Some(SILENCE_MAX) => {
                self.end_session(host, id, SyncNote::Behind("it is silent".to_owned()))
            }
            (SyncStage::Connecting, Some(server)) if silence.is_some() => {
                if std::mem::replace(&mut server.waits, true) {
                    self.report_sync(host, SyncEvent::Waiting(DATABASE.to_owned(), id));
                }
            }
            (SyncStage::Connecting, Some(_)) if age < CONNECT_TIMEOUT => {
                if is_poll {
                    self.connect(host, self.index[&standby], id);
                }
            }
            _ if silence.is_none() => {
                self.end_session(host, id, SyncNote::Behind("it is not connected".to_owned()))
            }
            (SyncStage::Connecting | SyncStage::Waiting, _) => {}
        }
    }

    fn lacks_database(&self, host: usize) -> bool {
        self.contents.missing.get(&host).is_some_and(|missing| missing.contains_key(VOLUME))
    }

    fn begin_session(&mut self, host: usize) {
        let core = self.hosts[host].core();
        let mut all = candidates(&core.view(), &core.machine().seen().containers, self.wall(host));
        let Some((server, candidate)) = self.postgres.servers.get(&host).zip(all.remove(DATABASE))
        else {
            return;
        };
        assert!(!server.waits, "commits wait without a session");
        let database = Database {
            container: server.run.0.clone(),
            image: candidate.image,
            role: "postgres".to_owned(),
            owner: "999:999".to_owned(),
            volume: candidate.mounts[0].volume.clone(),
            path: candidate.mounts[0].path.clone(),
        };
        let event = match candidate.standbys {
            _ if candidate.run.as_ref() != Some(&server.run) => return,
            Ok(mut hosts) => SyncEvent::Begin(DATABASE.to_owned(), hosts.remove(0), database),
            Err(note) => SyncEvent::Noted(DATABASE.to_owned(), note),
        };
        self.report_sync(host, event);
        let (incarnation, own) = (self.hosts[host].incarnation, self.session(host).map(|it| it.id));
        self.postgres.senders.insert(host, Sender { incarnation, own, stage: None });
    }

    /// Starts the receiver, if the standby knows of the session.
    fn connect(&mut self, host: usize, standby: usize, session: u64) {
        let from = self.hosts[host].id.clone();
        let is_asked = |world: &Self| {
            let mut all = incoming(&world.hosts[standby].core().view()).into_iter();
            all.any(|it| it.from == from && it.session.id == session && it.copy.is_some())
        };
        if self.can_reach(host, standby) && is_asked(self) {
            let incarnations = [host, standby].map(|it| self.hosts[it].incarnation);
            let link = Link { standby, session, incarnations, unsent: Vec::new(), heard: self.now };
            self.postgres.servers.get_mut(&host).expect("it runs").link = Some(link);
            self.postgres.logs.insert((standby, from, session), Writes::new());
        }
    }

    /// Ends the session before the server's container starts. Fails until that is recorded.
    pub(crate) fn check_server_start(
        &mut self,
        host: usize,
        replica: &ReplicaId,
    ) -> Result<(), Failure> {
        if let Some(session) = self.session(host).filter(|_| replica.service.as_str() == "db") {
            self.end_session(
                host,
                session.id,
                SyncNote::Interrupted("the server has restarted".to_owned()),
            );
        }
        let Some(core) = &self.hosts[host].core else { return Ok(()) };
        if !core.may_start_server(replica) {
            return Err(Failure::waiting("the end is not recorded yet".to_owned()));
        }
        if replica.service.as_str() == "db" && core.sync().is_some_and(|it| !it.is_unused()) {
            if self.lacks_database(host) {
                return Err(Failure::waiting("its data is missing".to_owned()));
            }
            self.report_sync(host, SyncEvent::Asynchronous(DATABASE.to_owned()));
        }
        Ok(())
    }

    /// Like [`Self::check_server_start`], for an existing container.
    pub(crate) fn check_server_restart(&mut self, host: usize, id: &str) -> Result<(), Failure> {
        let found = self.hosts[host].engine.truth(self.now).into_iter().find(|it| it.id == id);
        found.map_or(Ok(()), |container| self.check_server_start(host, &container.replica))
    }

    /// Adds the logs to a copy. Unlike the agent, it does not look for gaps, which could hide a fault of the protocol.
    pub(super) fn install_logs(
        &mut self,
        host: usize,
        (name, copy): (&str, &StandbyCopy),
        parts: &BTreeSet<String>,
    ) -> BTreeMap<String, Option<String>> {
        let logs = copy.logs.iter().filter(|(_, log)| parts.contains(&log.volume));
        logs.map(|(database, log)| {
            let commits = self.postgres.logs.get(&(host, copy.from.clone(), log.session));
            let stored = self.contents.copies.get_mut(&(host, standby(name)));
            let part = stored.and_then(|(_, parts)| parts.get_mut(&log.volume));
            let installed = part.zip(commits).map(|(part, commits)| part.extend(commits));
            (database.clone(), installed.is_none().then(|| MISSING_LOG.to_owned()))
        })
        .collect()
    }

    /// Returns the number of the last takeover, if it was by this host, and what that says about the database.
    pub(crate) fn recovery(&self, host: usize) -> Option<(u64, Option<Recovery>)> {
        let core = self.hosts[host].core.as_ref()?;
        let takeover = core.state().plan(&shop_name())?.takeovers.get(VOLUME)?;
        let recovery = recoveries(&core.view(), VOLUME, takeover).remove(DATABASE);
        (takeover.host == *core.me()).then_some((takeover.number, recovery))
    }

    /// Returns the confirmed commits that a host lacks after the takeover with this number.
    pub(crate) fn lost_commits(&self, host: usize, number: u64) -> Writes {
        let mut lost = &self.postgres.owed[&(number - 1)] - &self.contents.of(host, VOLUME);
        if self.postgres.numbers[&host] < number {
            lost = &lost - &self.contents.copied(host, VOLUME);
        }
        lost
    }

    fn check_recovery(&mut self, host: usize) {
        let Some((number, Some(Recovery::Complete))) = self.recovery(host) else { return };
        if self.postgres.checked < number {
            self.postgres.checked = number;
            self.fault_counts.complete_takeovers += 1;
        }
        // After a later takeover, the host sets its data aside.
        if self.postgres.numbers[&host] <= number {
            let (lost, now) = (self.lost_commits(host, number), self.now);
            assert!(lost.is_empty(), "a complete takeover lacks commits at {now:?}: {lost:?}");
        }
    }
}
