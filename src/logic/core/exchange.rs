//! Messages between hosts: membership probes and state.

use super::anti_entropy::MemberDetail;
use super::{Core, Effect, Now, SETTLE_TIMEOUT};
use crate::membership::Outgoing;
use crate::state::Merged;
use crate::state::chunks::ChunkId;
use crate::{Delta, Fetch, Message, Page, Want};
use muster_gossip::tree::Tree;
use muster_model::{AppName, HostId, Liveness, RecordKey, StoreWrite};

use std::net::SocketAddr;

/// Number of members with which a host synchronizes at the same time.
const FANOUT: usize = 8;
/// A host of a large cluster that lacks more records than this has to catch up: it requests each record from one host
/// instead of receiving it from several, and does not forward it, because the others already have it.
const MISSED_MAX: usize = 64;

impl Core {
    pub(super) fn handle_timer(&mut self, now: Now, out: &mut Vec<Effect>) {
        let mut probes = Vec::new();
        self.membership.handle_timer(now.moment, &mut probes);
        send_probes(probes, out);
        self.send_summaries(now, out);
    }

    /// Synchronizes after this agent was paused.
    pub(super) fn catch_up(&mut self, now: Now, out: &mut Vec<Effect>) {
        // Stale messages may be queued ahead of the timer, which also does this.
        self.membership.restart_contacts(now.moment);
        let alive: Vec<HostId> = self.alive().take(FANOUT).cloned().collect();
        if alive.is_empty() {
            return;
        }
        self.settle_until = now.moment + SETTLE_TIMEOUT;
        for host in alive {
            self.begin_exchange(&host, MemberDetail::All, out);
        }
    }

    pub(super) fn handle_message(
        &mut self,
        now: Now,
        from: &HostId,
        address: SocketAddr,
        message: Message,
        out: &mut Vec<Effect>,
    ) {
        if self.state.is_removed(from) {
            self.notify_removed(from, address, out);
            return;
        }
        self.membership.hear_from(now.moment, from, address);
        match message {
            Message::Probe(probe) => {
                let mut probes = Vec::new();
                self.membership.handle_probe(now.moment, from, address, &probe, &mut probes);
                send_probes(probes, out);
            }
            Message::Summary(theirs) => self.handle_summary(now, from, &theirs, out),
            Message::Digest(digest) => {
                self.transfers.set_paging(from, digest.pages);
                let (mut probes, news) = (Vec::new(), &digest.news);
                self.membership.handle_members(now.moment, from, address, news, &mut probes);
                send_probes(probes, out);
                self.compare(now, from, &digest, out);
            }
            Message::Have(have) => {
                self.transfers.set_paging(from, have.pages);
                let (give, want) = self.state.exchange(&have);
                if want.is_empty() {
                    self.mark_synced(now, from);
                } else {
                    self.transfers.offer(from, want);
                }
                self.send_state(now, from, give, out);
            }
            Message::Want(want) => {
                let delta = self.state.supply(&want);
                self.send(from, Message::Delta(delta), out);
            }
            Message::Fetch(fetch) => {
                let page = Page { answers: Some(fetch.number), ..self.page(now, &fetch) };
                self.send(from, Message::Page(page), out);
            }
            Message::AskApplied(of) => self.handle_ask_applied(from, address, of),
            Message::Applied(applied) => self.handle_applied(from, &applied),
            Message::Delta(delta) => {
                let early = self.merge_delta(now, from, delta, out);
                if self.is_settled(now) {
                    self.transfers.add(from, early);
                }
            }
            Message::Page(page) => self.merge_page(now, from, page, out),
        }
    }

    /// Merges state from a host. Returns plans that arrived before their revisions, and those revisions.
    fn merge_delta(
        &mut self,
        now: Now,
        from: &HostId,
        delta: Delta,
        out: &mut Vec<Effect>,
    ) -> Want {
        for host in self.transfers.received(from, &delta) {
            self.mark_synced(now, &host);
        }
        let count = |delta: &Delta| (delta.records.len() + delta.revisions.len()) as u64;
        self.received.0 += count(&delta);
        self.piggyback_on_forwarded_plans(&delta, from);
        let mut merged = self.state.merge(delta);
        self.received.1 += count(&merged.news);
        let early = std::mem::take(&mut merged.early);
        self.persist_and_gossip(merged, Some(from), out);
        early
    }

    fn merge_page(&mut self, now: Now, from: &HostId, page: Page, out: &mut Vec<Effect>) {
        let Page { mut delta, outlines, chunks, rest, answers } = page;
        // A host that cannot write to its disk does not send its own decisions.
        let is_empty = delta == Delta::default() && outlines.is_empty() && chunks.is_empty();
        self.transfers.set_paging(from, true);
        let mut used = rest.clone();
        for outline in outlines {
            if self.state.revision(&outline.app, &outline.id).is_none() {
                used.revisions.insert((outline.app.clone(), outline.id.clone()));
                // The previous revision nearly always has the same configs.
                let winner = self.state.winner(&outline.app);
                let similar = winner.map(|winner| self.cutter.cut(now.moment, winner));
                self.transfers.begin(from, outline, similar);
            }
        }
        for (id, text) in chunks {
            let revision = (id.app.clone(), id.revision.clone());
            if self.transfers.add_chunk(id, text) {
                used.revisions.insert(revision);
            }
        }
        delta.revisions.extend(self.transfers.complete());
        used.extend(delta.names());
        let is_answer = answers.is_some();
        let gone =
            answers.map(|number| self.transfers.handle_response(number, used)).unwrap_or_default();
        self.transfers.add(from, rest);
        let is_pushed = self.tree.is_neighbour(from) && self.is_settled(now);
        let catches_up =
            is_answer && !is_pushed && self.is_large() && delta.records.len() > MISSED_MAX;
        let n_told = self.outbox.len();
        let early = self.merge_delta(now, from, delta, out);
        if catches_up {
            self.outbox.truncate(n_told);
        }
        if !early.revisions.iter().any(|revision| gone.contains(revision)) {
            self.transfers.add(from, early);
        }
        if is_empty {
            return;
        }
        // Keep waiting for the rest while pages arrive.
        if self.settle_until > now.moment {
            self.settle_until = now.moment + SETTLE_TIMEOUT;
        }
        self.unsettled.values_mut().for_each(|until| *until = now.moment + SETTLE_TIMEOUT);
    }

    /// Requests missing state from other hosts.
    pub(super) fn fetch(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.cutter.tidy(now.moment);
        for (host, message) in self.transfers.next(now.moment) {
            self.send(&host, message, out);
        }
    }

    /// Sends a host the state that it lacks: in one message, or the first page if the host can request the rest.
    fn send_state(&mut self, now: Now, to: &HostId, want: Want, out: &mut Vec<Effect>) {
        if want.is_empty() {
            return;
        }
        let in_pages = self.supports_paging(to);
        let message = if in_pages && self.is_large() && want.records.len() > MISSED_MAX {
            Message::Page(Page { rest: want, ..Page::default() })
        } else {
            self.state_message(now, want, in_pages)
        };
        self.send(to, message, out);
    }

    /// Whether a host can request state in pages. In a large cluster, nearly all hosts are unknown; older versions
    /// request what they could not read.
    pub(super) fn supports_paging(&self, host: &HostId) -> bool {
        self.transfers.supports_paging(host).unwrap_or(self.is_large())
    }

    /// Builds a message with the wanted state, or its first page.
    pub(super) fn state_message(&mut self, now: Now, want: Want, in_pages: bool) -> Message {
        if !in_pages {
            return Message::Delta(self.state.supply(&want));
        }
        match self.page(now, &Fetch { want, ..Fetch::default() }) {
            Page { delta, outlines, rest, .. } if outlines.is_empty() && rest.is_empty() => {
                Message::Delta(delta)
            }
            page => Message::Page(page),
        }
    }

    fn page(&mut self, now: Now, fetch: &Fetch) -> Page {
        let part = self.state.part(&fetch.want);
        let large = part.large.iter();
        let outlines =
            large.map(|revision| self.cutter.cut(now.moment, revision).outline().clone()).collect();
        let chunk = |id: &ChunkId| {
            let revision = self.state.revision(&id.app, &id.revision)?;
            let text = self.cutter.cut(now.moment, revision).chunk(id.index)?;
            Some((id.clone(), text.to_owned()))
        };
        let chunks = fetch.chunks.iter().filter_map(chunk).collect();
        Page { delta: part.delta, outlines, chunks, rest: part.rest, answers: None }
    }

    /// A removed host that missed its removal gives up its replicas once it is notified.
    fn notify_removed(&self, host: &HostId, address: SocketAddr, out: &mut Vec<Effect>) {
        let records = self.state.records();
        let records =
            records.filter(|record| matches!(&record.key, RecordKey::Removed(who) if who == host));
        let delta = Delta { records: records.cloned().collect(), revisions: Vec::new() };
        out.push(Effect::Send { to: host.clone(), address, message: Message::Delta(delta) });
    }

    /// Stores new data on disk and forwards it, except to the host that sent it.
    pub(super) fn persist_and_gossip(
        &mut self,
        merged: Merged,
        heard_from: Option<&HostId>,
        out: &mut Vec<Effect>,
    ) {
        let Merged { news, writes, early: _ } = merged;
        for write in writes {
            let durable = self.must_be_durable(&write);
            out.push(Effect::Persist { write, durable });
        }
        for record in &news.records {
            match &record.key {
                RecordKey::Removed(host) => self.purge_host(host, out),
                RecordKey::Plan(app) => {
                    self.plans_heard.insert(app.clone(), self.last);
                    self.probe_dead_coordinator(app, &record.owner);
                }
                RecordKey::Host
                | RecordKey::Replicas(_)
                | RecordKey::Wanted(_)
                | RecordKey::Operator(_)
                | RecordKey::Measured(_)
                | RecordKey::Asked(_)
                | RecordKey::Provider
                | RecordKey::Fleet
                | RecordKey::Stored(_)
                | RecordKey::Backups
                | RecordKey::Standbys
                | RecordKey::Other(_) => {}
            }
        }
        if news == Delta::default() {
            return;
        }
        self.record_update(self.last);
        self.tree.update(&self.me, &self.membership);
        if Tree::has_hops(&self.membership)
            && heard_from.is_some_and(|from| self.tree.is_neighbour(from))
        {
            self.repair.record_push(self.last, self.membership.members().len() as u32);
        }
        // Merging may have made this host write its own records again.
        let from = heard_from.filter(|_| news.records.iter().all(|record| record.owner != self.me));
        if from.is_none_or(|from| self.tree.forwards(from)) {
            self.outbox.push((from.cloned(), news.names()));
        }
    }

    /// The current plan was made by a host that we consider dead. It may still be the coordinator and not know about
    /// us. Check this before responding with a plan of our own, to which it would respond again.
    fn probe_dead_coordinator(&mut self, app: &AppName, coordinator: &HostId) {
        let counts = self.state.plan(app).is_some_and(|plan| plan.coordinator == *coordinator);
        if counts && self.membership.liveness(coordinator) == Liveness::Dead {
            self.membership.ask_soon(self.last, coordinator);
            self.unsettled.insert(coordinator.clone(), self.last + SETTLE_TIMEOUT);
        }
    }

    /// Data written by other hosts can be fetched again. Exceptions are data that we promised to store, and plans for
    /// this host, on which we are about to act.
    fn must_be_durable(&self, write: &StoreWrite) -> bool {
        match write {
            StoreWrite::Record(record) if record.owner == self.me => true,
            StoreWrite::Record(record) => match &record.key {
                RecordKey::Plan(app) => self
                    .state
                    .plan(app)
                    .is_some_and(|plan| plan.assignments.iter().any(|a| a.host == self.me)),
                RecordKey::Removed(_)
                | RecordKey::Wanted(_)
                | RecordKey::Operator(_)
                | RecordKey::Asked(_)
                | RecordKey::Provider
                | RecordKey::Fleet
                | RecordKey::Stored(_) => true,
                RecordKey::Host
                | RecordKey::Replicas(_)
                | RecordKey::Measured(_)
                | RecordKey::Backups
                | RecordKey::Standbys
                | RecordKey::Other(_) => false,
            },
            StoreWrite::Revision(_) | StoreWrite::Block(_) => true,
            StoreWrite::ForgetRecord { .. }
            | StoreWrite::ForgetRevision { .. }
            | StoreWrite::ForgetBlock { .. }
            | StoreWrite::Peer { .. }
            | StoreWrite::ForgetPeer { .. } => false,
        }
    }

    /// Synchronize with a new or returned member before planning anything.
    pub(super) fn sync_new_members(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.unsettled.retain(|_, until| *until > now.moment);
        if self.noticed == Some(self.membership.changes()) {
            return;
        }
        self.noticed = Some(self.membership.changes());
        self.repair.record_change(now.moment);
        let mut joined = Vec::new();
        for host in self.membership.take_changed() {
            if host == self.me || self.membership.liveness(&host) == Liveness::Dead {
                self.live.remove(&host);
            } else if self.live.insert(host.clone()) {
                joined.push(host);
            }
        }
        for host in joined {
            if let Some(address) = self.membership.address(&host) {
                let write = StoreWrite::Peer { host: host.clone(), address };
                out.push(Effect::Persist { write, durable: false });
            }
            // A new host discovers the others one by one, so limit the number of concurrent exchanges.
            let has_room = self.unsettled.len() < FANOUT;
            let is_chosen = has_room && self.rng.below(self.live.len() as u64) < FANOUT as u64;
            if !self.is_large() || is_chosen {
                self.unsettled.insert(host.clone(), now.moment + SETTLE_TIMEOUT);
                self.begin_exchange(&host, MemberDetail::All, out);
            }
        }
        self.unsettled.retain(|host, _| self.live.contains(host));
        self.transfers.retain_hosts(&self.live);
    }

    pub(super) fn alive(&self) -> impl Iterator<Item = &HostId> {
        let members = self.membership.members().iter();
        members.filter(|(_, m)| m.liveness == Liveness::Alive).map(|(host, _)| host)
    }

    pub(super) fn not_dead(&self) -> impl Iterator<Item = &HostId> {
        let members = self.membership.members().iter();
        members.filter(|(_, m)| m.liveness != Liveness::Dead).map(|(host, _)| host)
    }

    pub(super) fn send(&self, to: &HostId, message: Message, out: &mut Vec<Effect>) {
        if let Some(address) = self.membership.address(to) {
            out.push(Effect::Send { to: to.clone(), address, message });
        }
    }
}

fn send_probes(probes: Vec<Outgoing>, out: &mut Vec<Effect>) {
    out.extend(probes.into_iter().map(|outgoing| match outgoing {
        Outgoing::Probe { to, address, probe } => {
            Effect::Send { to, address, message: Message::Probe(probe) }
        }
        Outgoing::Knock { to, address } => Effect::Knock { to, address },
    }));
}
