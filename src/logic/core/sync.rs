//! Feeds this host's sessions of synchronous replication to [`muster_data::SyncLedger::step`].

use std::collections::BTreeMap;

use muster_data::{SyncInput, SyncView, SyncWitness};

use super::{Core, Effect};
use crate::volumes::missing::needs;
use crate::volumes::standby::sync::{candidates, obstacle};
use crate::volumes::standby::{sync_gaps, takeover_host};
use crate::volumes::witness::peer_of;
use muster_model::{
    AppName, ContainerState, Database, HostId, HostSync, LogEnd, Replay, ReplicaId, SyncNote,
    SyncSession, SyncStage, WallSeconds, database_name, is_within,
};

/// What the agent has done or seen. Strings name databases, and numbers are ids of sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncEvent {
    /// A server can stream its log to this host.
    Begin(String, HostId, Database),
    /// The database's commits wait for the standby.
    Waiting(String, u64),
    /// The database's session has to end, for this reason.
    End(String, u64, SyncNote),
    /// The database's data is in place, and its server is about to confirm commits without a standby.
    Asynchronous(String),
    /// The database's commits no longer wait.
    Released(String, u64),
    /// A service gets no session, for this reason.
    Noted(String, SyncNote),
    /// This host has confirmed the log of another host's session up to a position.
    Received(LogEnd),
    /// This host cannot receive the log of another host's session, for this reason.
    Failed(HostId, u64, String),
    /// This host stops receiving the log of another host's session, because its agent is about to restart.
    Leaving(HostId, u64),
    /// This host has added a log to a copy that takes over.
    Replayed(String, Replay),
}

impl Core {
    /// Returns what this host reports about synchronous replication.
    pub fn sync(&self) -> Option<&HostSync> {
        self.state.standbys_of(&self.me).map(|own| &own.sync)
    }

    /// Returns true if the commits that wait in a session may be confirmed without the standby. After a silence of this
    /// host, a takeover may have happened without them.
    pub fn may_release(&self, name: &str) -> bool {
        self.sync().and_then(|own| own.ledger.sessions.get(name)).is_none_or(|session| {
            let app = AppName::from(name.split('/').next().unwrap_or_default());
            let owner = takeover_host(&self.view(), &app, &session.database.volume);
            session.stage == SyncStage::Ended
                && self.observed
                && self.fence.is_open()
                && owner.is_none_or(|host| *host == self.me)
        })
    }

    /// Returns true if a container of a replica may start. A new server confirms commits without a standby, even if its
    /// service has been renamed.
    pub fn may_start_server(&self, replica: &ReplicaId) -> bool {
        let Some(own) = self.sync() else { return true };
        let (view, plan) = (self.view(), self.state.plan(&replica.app));
        let assignments = plan.into_iter().flat_map(|plan| plan.of_replica(replica));
        let mounted = Vec::from_iter(assignments.flat_map(|one| needs(&view, one).into_keys()));
        own.ledger.may_commit_alone(&database_name(&replica.app, &replica.service))
            && own.ledger.sessions.values().all(|SyncSession { stage, database, .. }| {
                !matches!(stage, SyncStage::Ending(_))
                    || !mounted.iter().any(|name| is_within(name, &database.volume))
            })
    }

    /// Returns true if [`SyncEvent::Asynchronous`] has to be stored before a container of a service starts. The new
    /// container may be a server although the previous one was not.
    pub fn must_record_asynchronous(&self, name: &str, now: WallSeconds) -> bool {
        let Some(own) = self.sync() else { return false };
        let view = self.view();
        own.complete_logs.contains_key(name)
            || own.notes.get(name) == Some(&SyncNote::NotPostgres)
                && sync_gaps::expects_server(&view, &candidates(&view, &[], now), name)
    }

    /// Applies an event, records the sessions of other hosts, and completes the ends that those hosts have recorded.
    pub(super) fn step_sync(&mut self, event: Option<SyncEvent>, out: &mut Vec<Effect>) {
        let is_used = self.state.standbys().any(|(_, report)| !report.sync.is_unused());
        if !is_used && event.is_none() {
            return;
        }
        let mut sync = self.sync().cloned().unwrap_or_default();
        let input = event.and_then(|event| apply(&mut sync, event));
        sync.ledger = sync.ledger.step(&self.sync_view(), input);
        sync.ledger.recorded.retain(|host, _| !self.state.is_removed(host));
        let exists = |host: &HostId, id: u64| {
            let theirs = self.state.standbys_of(host).filter(|_| !self.state.is_removed(host));
            theirs.is_some_and(|it| it.sync.ledger.sessions.values().any(|it| it.id == id))
        };
        sync.failures.retain(|(host, id, _)| exists(host, *id));
        sync.log_ends.retain(|LogEnd { from: host, session: id, .. }| {
            let own = self.state.standbys_of(&self.me).into_iter();
            let copies = own.flat_map(|own| own.copies.values()).filter(|copy| copy.from == *host);
            exists(host, *id) || copies.flat_map(|it| it.logs.values()).any(|it| it.session == *id)
        });
        sync.restarts
            .retain(|(host, id)| sync.failures.iter().any(|it| (&it.0, it.1) == (host, *id)));
        if !self.state.is_removed(&self.me) {
            self.update_standbys(out, |report| report.sync = sync);
        }
    }

    /// Ends the sessions that cannot go on, and drops the notes about services that are gone.
    pub(super) fn review_sync(&mut self, now: WallSeconds, out: &mut Vec<Effect>) {
        self.step_sync(None, out);
        let has_services = |it: &HostSync| {
            !(it.ledger.sessions.is_empty() && it.notes.is_empty() && it.last_servers.is_empty())
        };
        if !self.observed || !self.state.standbys().any(|(_, report)| has_services(&report.sync)) {
            return;
        }
        let view = self.view();
        let wanted = candidates(&view, &self.machine.seen().containers, now);
        let sessions = self.sync().into_iter().flat_map(|own| &own.ledger.sessions);
        let open = sessions.filter(|(_, session)| session.stage.is_open());
        let ends = Vec::from_iter(open.filter_map(|(name, session)| {
            let note = obstacle(&view, session, wanted.get(name))?;
            Some(SyncEvent::End(name.clone(), session.id, note))
        }));
        for end in ends {
            self.step_sync(Some(end), out);
        }
        if !self.state.is_removed(&self.me) {
            let mut sync = self.sync().cloned().unwrap_or_default();
            let running =
                self.machine.seen().containers.iter().filter(|it| {
                    matches!(it.state, ContainerState::Running | ContainerState::Paused)
                });
            let starting = self.machine.all_starting().map(|(replica, _)| replica);
            let active = running.map(|it| &it.replica).chain(starting);
            let active = active.map(|it| database_name(&it.app, &it.service)).collect();
            sync_gaps::track_gaps(&self.view(), &mut sync, (&wanted, &active), now);
            self.update_standbys(out, |own| own.sync = sync);
        }
    }

    fn sync_view(&self) -> SyncView<'_, HostId, Database> {
        let Self { me, state, membership, watched, .. } = self;
        let others = state.standbys().filter(|(host, _)| *host != me && !state.is_removed(host));
        let members = membership.members().keys().chain([me]).cloned().collect();
        let (written, read) = watched.leases.sync_sequences();
        SyncView {
            me,
            others: BTreeMap::from_iter(others.map(|(host, report)| (host, &report.sync.ledger))),
            quorums: self.fence.former_members().cloned().chain([members]).collect(),
            witness: peer_of(state, me).map(|peer| SyncWitness {
                peer: peer.clone(),
                written,
                read,
            }),
        }
    }
}

/// Updates what is reported beside the ledger, and returns the input for the ledger.
fn apply(sync: &mut HostSync, event: SyncEvent) -> Option<SyncInput<HostId, Database>> {
    match event {
        SyncEvent::Begin(name, standby, database) => {
            // The server may have been started with `docker start`, which muster does not record.
            apply(sync, SyncEvent::Asynchronous(name.clone()));
            sync.last_servers.insert(name.clone(), database.clone());
            return Some(SyncInput::Begin(name, standby, database));
        }
        SyncEvent::Waiting(name, id) => {
            if sync.ledger.stage(&name, id) == Some(SyncStage::Connecting) {
                sync.notes.remove(&name);
                sync.complete_logs.insert(name.clone(), id);
            }
            return Some(SyncInput::Waiting(name, id));
        }
        SyncEvent::End(name, id, note) => {
            if sync.ledger.stage(&name, id).is_some_and(SyncStage::is_open) {
                add_note(sync, name.clone(), note);
            }
            return Some(SyncInput::End(name, id));
        }
        SyncEvent::Asynchronous(name) => {
            sync.complete_logs.remove(&name);
            sync.notes.retain(|known, note| *known != name || *note != SyncNote::NotPostgres);
        }
        SyncEvent::Released(name, id) => return Some(SyncInput::Released(name, id)),
        SyncEvent::Noted(name, note) => add_note(sync, name, note),
        SyncEvent::Received(end) => {
            let mut all = sync.log_ends.iter_mut();
            match all.find(|it| (&it.from, it.session) == (&end.from, end.session)) {
                Some(known) => *known = end,
                None => sync.log_ends.push(end),
            }
        }
        SyncEvent::Failed(host, id, reason) => {
            if !sync.failures.iter().any(|known| (&known.0, known.1) == (&host, id)) {
                sync.failures.push((host, id, reason));
            }
        }
        SyncEvent::Leaving(host, id) => {
            sync.restarts.insert((host.clone(), id));
            return apply(sync, SyncEvent::Failed(host, id, "its agent has restarted".to_owned()));
        }
        SyncEvent::Replayed(name, replay) => _ = sync.replays.insert(name, replay),
    }
    None
}

/// Replaces the note about a service. Only a server that had a standby, and has not lost it, counts as interrupted.
fn add_note(sync: &mut HostSync, name: String, note: SyncNote) {
    let note = match (sync.notes.get(&name), note) {
        (None | Some(SyncNote::Interrupted(_)), note) => note,
        (Some(_), SyncNote::Interrupted(reason)) => SyncNote::Behind(reason),
        (_, note) => note,
    };
    sync.notes.insert(name, note);
}
