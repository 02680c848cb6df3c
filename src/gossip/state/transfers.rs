//! Tracks which state this host lacks, which hosts have it, and what was requested from them. Requests each item from
//! one host at a time, and from another one after a timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::PAGE_BYTES;
use super::chunks::{ChunkId, ChunkedRevision, Outline, Partial};
use crate::message::{Delta, Fetch, Message, Want};
use muster_model::{AppName, HostId, Moment, RecordKey, RevisionId, SealedRevision};

/// Timeout for a page, after which another host is asked.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of records and revisions in a request; more would not fit into a page.
const NAMES_MAX: usize = 4000;
/// Maximum number of pending requests per host. With more than one, new state does not wait for a page on a slow link.
const REQUESTS_MAX: usize = 4;
/// Maximum number of hosts whose offers are remembered. After a restart, all members offer the same.
const SOURCES_MAX: usize = 8;

type RecordName = (HostId, RecordKey);
type RevisionName = (AppName, RevisionId);

/// A pending request.
#[derive(Debug, Clone)]
struct PendingRequest {
    host: HostId,
    names: Want,
    deadline: Moment,
}

/// See the module documentation.
#[derive(Debug, Clone, Default)]
pub struct Transfers {
    /// Whether hosts support pages, as far as known. Older agents do not.
    supports_paging: BTreeMap<HostId, bool>,
    /// State that other hosts have and this one lacks.
    missing: BTreeMap<HostId, Want>,
    /// Pending requests by number.
    pending: BTreeMap<u64, PendingRequest>,
    /// Number of the last request.
    last: u64,
    partial: BTreeMap<RevisionName, Partial>,
    /// Set when there is nothing to request, and cleared on any change. Avoids a scan after every event.
    is_idle: bool,
}

impl Transfers {
    /// Records whether a host supports pages.
    pub fn set_paging(&mut self, host: &HostId, takes_pages: bool) {
        self.is_idle = false;
        self.supports_paging.insert(host.clone(), takes_pages);
    }

    /// Returns whether a host supports pages, if known.
    pub fn supports_paging(&self, host: &HostId) -> Option<bool> {
        self.supports_paging.get(host).copied()
    }

    /// Records everything that a host has and this one lacks.
    pub fn offer(&mut self, host: &HostId, want: Want) {
        self.is_idle = false;
        if self.missing.len() < SOURCES_MAX || self.missing.contains_key(host) {
            self.missing.insert(host.clone(), want);
        }
    }

    /// Records that a host has nothing that this one lacks.
    pub fn mark_synced(&mut self, host: &HostId) {
        self.is_idle = false;
        self.missing.remove(host);
    }

    /// Records more state that a host has and this one lacks.
    pub fn add(&mut self, host: &HostId, want: Want) {
        self.is_idle = false;
        if !want.is_empty() {
            self.missing.entry(host.clone()).or_default().extend(want);
        }
    }

    /// Drops hosts that are dead or removed.
    pub fn retain_hosts(&mut self, alive: &BTreeSet<HostId>) {
        self.supports_paging.retain(|host, _| alive.contains(host));
        let before = (self.missing.len(), self.pending.len());
        self.missing.retain(|host, _| alive.contains(host));
        self.pending.retain(|_, asked| alive.contains(&asked.host));
        self.is_idle &= before == (self.missing.len(), self.pending.len());
    }

    /// Returns when the next request times out.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.pending.values().map(|request| request.deadline).min()
    }

    /// Starts to receive a large revision. Chunks that are also in `similar` are reused.
    pub fn begin(&mut self, host: &HostId, outline: Outline, similar: Option<&ChunkedRevision>) {
        self.is_idle = false;
        let name = (outline.app.clone(), outline.id.clone());
        self.missing.entry(host.clone()).or_default().revisions.insert(name.clone());
        self.partial.entry(name).or_insert_with(|| Partial::new(outline, similar));
    }

    /// Adds a chunk. Returns false if it is not missing.
    pub fn add_chunk(&mut self, id: ChunkId, text: String) -> bool {
        self.is_idle = false;
        let partial = self.partial.get_mut(&(id.app, id.revision));
        partial.is_some_and(|partial| partial.take(id.index, text))
    }

    /// Returns the large revisions that are now complete.
    pub fn complete(&mut self) -> Vec<SealedRevision> {
        self.is_idle = false;
        let texts = self.partial.iter().filter_map(|(name, partial)| Some((name, partial.text()?)));
        let complete: Vec<_> = texts.map(|(name, text)| (name.clone(), text)).collect();
        let read = complete.into_iter().filter_map(|(name, text)| {
            self.partial.remove(&name);
            // If only a newer version can read it, do not request it again.
            self.missing.values_mut().for_each(|missing| _ = missing.revisions.remove(&name));
            SealedRevision::read(&text).filter(|revision| *revision.id() == name.1)
        });
        read.collect()
    }

    /// Completes a [`Fetch`], given the useful items of the answer. Returns the revisions that the host does not have.
    pub fn handle_response(&mut self, number: u64, used: Want) -> BTreeSet<RevisionName> {
        self.is_idle = false;
        let Some(PendingRequest { host, names: mut gone, .. }) = self.pending.remove(&number)
        else {
            return BTreeSet::new();
        };
        gone.remove(&used);
        if let Some(missing) = self.missing.get_mut(&host) {
            missing.remove(&gone);
        }
        gone.revisions
    }

    /// Records state that arrived from a host. Returns the hosts that have nothing more that this one lacks.
    pub fn received(&mut self, from: &HostId, delta: &Delta) -> Vec<HostId> {
        self.is_idle = false;
        if self.partial.is_empty() && self.missing.is_empty() && self.pending.is_empty() {
            return Vec::new();
        }
        let names = delta.names();
        for revision in &names.revisions {
            self.partial.remove(revision);
        }
        // Another host may have a later plan.
        let mut others = names.clone();
        others.records.retain(|(_, key)| !key.is_plan());
        let received_from = |host: &HostId| if host == from { &names } else { &others };
        self.missing.iter_mut().for_each(|(host, lacking)| lacking.remove(received_from(host)));
        self.pending
            .values_mut()
            .for_each(|request| request.names.remove(received_from(&request.host)));
        self.pending.retain(|_, asked| !asked.names.is_empty());
        let done = self.missing.iter().filter(|(_, lacking)| lacking.is_empty());
        let done: Vec<HostId> = done.map(|(host, _)| host.clone()).collect();
        self.missing.retain(|_, lacking| !lacking.is_empty());
        done
    }

    /// Returns the requests to send now.
    pub fn next(&mut self, now: Moment) -> Vec<(HostId, Message)> {
        if self.is_idle && self.next_deadline().is_none_or(|deadline| now < deadline) {
            return Vec::new();
        }
        self.pending.retain(|_, asked| asked.deadline > now);
        if self.missing.is_empty() {
            self.partial.clear();
            return Vec::new();
        }
        let n_asked =
            |host: &HostId| self.pending.values().filter(|request| request.host == *host).count();
        let free = self.missing.keys().filter(|host| n_asked(host) < REQUESTS_MAX);
        let free: Vec<HostId> = free.cloned().collect();
        let requests: Vec<_> = free
            .into_iter()
            .filter_map(|host| Some((host.clone(), self.request(now, &host)?)))
            .collect();
        self.is_idle = requests.is_empty();
        requests
    }

    fn request(&mut self, now: Moment, host: &HostId) -> Option<Message> {
        let missing = self.missing.get(host)?;
        let is_asked =
            |is: &dyn Fn(&Want) -> bool| self.pending.values().any(|request| is(&request.names));
        let is_asked_here = |record: &RecordName| {
            self.pending
                .values()
                .any(|request| request.host == *host && request.names.records.contains(record))
        };
        let records = missing.records.iter().filter(|record| match record.1.is_plan() {
            true => !is_asked_here(record),
            false => !is_asked(&|names| names.records.contains(*record)),
        });
        let revisions = missing.revisions.iter();
        let revisions = revisions.filter(|one| !is_asked(&|names| names.revisions.contains(*one)));
        let number = self.last + 1;
        let (names, message) = if self.supports_paging(host) == Some(true) {
            // A plan is rejected without its revisions. Small ones arrive with it.
            let awaits_revisions =
                missing.revisions.iter().any(|one| self.partial.contains_key(one));
            let records = records.filter(|(_, key)| !(awaits_revisions && key.is_plan()));
            let records: BTreeSet<RecordName> = records.take(NAMES_MAX).cloned().collect();
            let revisions: BTreeSet<RevisionName> =
                revisions.take(NAMES_MAX - records.len()).cloned().collect();
            let chunks = self.chunks(&revisions);
            let is_new = |revision: &RevisionName| !self.partial.contains_key(revision);
            let mut names =
                Want { records, revisions: revisions.into_iter().filter(is_new).collect() };
            let want = names.clone();
            let start = chunks.iter().map(|chunk| (chunk.app.clone(), chunk.revision.clone()));
            names.revisions.extend(start);
            (names, Message::Fetch(Fetch { want, chunks, number }))
        } else {
            let names = Want {
                records: records.cloned().collect(),
                revisions: revisions.cloned().collect(),
            };
            (names.clone(), Message::Want(names))
        };
        if names.is_empty() {
            return None;
        }
        self.last = number;
        self.pending.insert(
            number,
            PendingRequest { host: host.clone(), names, deadline: now + PAGE_TIMEOUT },
        );
        Some(message)
    }

    /// Returns the next missing chunks of partially received revisions, up to a page.
    fn chunks(&self, revisions: &BTreeSet<RevisionName>) -> Vec<ChunkId> {
        let mut budget = PAGE_BYTES;
        let partial = revisions.iter().filter_map(|name| Some((name, self.partial.get(name)?)));
        let missing = partial.flat_map(|((app, revision), partial)| {
            let id = |index| ChunkId { app: app.clone(), revision: revision.clone(), index };
            partial.missing().map(move |(index, size)| (id(index), size))
        });
        let fitting = missing.take_while(|(_, size)| {
            let fits = budget > 0;
            budget = budget.saturating_sub(*size);
            fits
        });
        fitting.map(|(id, _)| id).collect()
    }
}
