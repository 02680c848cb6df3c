//! The state of the cluster: records, each written only by its owner, and the revisions of each app.
//!
//! Merging keeps the higher version of each record, and the union of all revisions. So any order and repetition of
//! messages leads to the same state. Uses no clock and performs no I/O.

pub mod chunks;
mod facts;
mod ignored;
mod merge;
pub mod parts;
mod record_set;
mod registers;
mod revisions;
mod sources;
mod stored;
pub mod suspect;
mod sync;
mod tombstones;
pub mod transfers;
pub mod unwritten;

use std::collections::{BTreeMap, BTreeSet};

use self::facts::body;
pub use self::merge::Merged;
use self::merge::is_republished;
use self::record_set::RecordSet;
use self::suspect::Suspect;
use self::sync::PAGE_BYTES;
use crate::message::Delta;
use muster_model::{
    AppName, Fact, HostFacts, HostId, Plan, Record, RecordBody, RecordKey, RevisionId,
    SealedRevision, StoreWrite, Version,
};

/// Number of revisions to keep before the current one, to which `rollback` can return.
const HISTORY_MAX: u64 = 10;

/// Records and revisions known to one host.
#[derive(Debug, Clone)]
pub struct State {
    me: HostId,
    version: Version,
    records: BTreeMap<HostId, OwnerRecords>,
    /// XOR of the hashes of all records. Every message needs it.
    sum: u64,
    revisions: BTreeMap<AppName, AppRevisions>,
    /// Owners of the plans of each app. Cached, because every message needs them several times.
    planners: BTreeMap<AppName, BTreeSet<HostId>>,
    /// Permanently removed hosts, according to records. Cached, because every message needs it.
    removed: BTreeSet<HostId>,
    /// Hosts that coordinate no apps as long as others can.
    stepped_aside: BTreeSet<HostId>,
    /// Increases with every change, so that derived data can be updated.
    changes: u64,
    /// Increases whenever a record is added, removed or read again.
    writes: u64,
    /// Data that makes this version panic.
    quarantine: BTreeSet<Suspect>,
    /// Deleted data that is still on disk.
    forgotten: Vec<StoreWrite>,
    /// Whether parts of configs or secrets have changed since obsolete ones were last withdrawn.
    pieces_changed: bool,
}

/// The records of one owner.
#[derive(Debug, Clone, Default)]
struct OwnerRecords {
    records: RecordSet,
    /// XOR of the hashes of all keys and versions: independent of their order, and cheap to update.
    checksum: u64,
    /// Value of [`State::writes`] at its last change.
    written: u64,
}

/// The revisions of one app.
#[derive(Debug, Clone, Default)]
struct AppRevisions {
    revisions: BTreeMap<RevisionId, SealedRevision>,
    /// XOR of the hashes of all ids.
    checksum: u64,
}

impl State {
    /// Loads the state from disk at the start of boot epoch `epoch`.
    pub fn new(
        me: HostId,
        epoch: u64,
        records: Vec<Record>,
        revisions: Vec<SealedRevision>,
    ) -> Self {
        Self::without(BTreeSet::new(), me, epoch, records, revisions)
    }

    /// Like [`State::new`], but ignores the data in `quarantine`.
    pub fn without(
        quarantine: BTreeSet<Suspect>,
        me: HostId,
        epoch: u64,
        records: Vec<Record>,
        revisions: Vec<SealedRevision>,
    ) -> Self {
        // After [`State::bump_epoch`], records on disk may have a later epoch than the disk's own counter.
        let written = records
            .iter()
            .filter(|record| record.owner == me)
            .map(|record| record.version.epoch.saturating_add(1));
        let version = Version { epoch: written.max().unwrap_or(epoch).max(epoch), counter: 0 };
        let mut state = Self {
            me,
            version,
            records: BTreeMap::new(),
            sum: 0,
            revisions: BTreeMap::new(),
            planners: BTreeMap::new(),
            removed: BTreeSet::new(),
            stepped_aside: BTreeSet::new(),
            changes: 0,
            writes: 0,
            quarantine,
            forgotten: Vec::new(),
            pieces_changed: false,
        };
        for record in records {
            state.insert(record);
        }
        for revision in revisions {
            let known = state.revisions.entry(revision.app.clone()).or_default();
            known.insert(revision);
        }
        // After a power cut, the disk may have a removal and still the records of that host, in any order.
        for host in state.removed.clone() {
            state.purge_host(&host);
        }
        // After a crash, the disk may still contain deleted revisions.
        let apps: Vec<AppName> = state.revisions.keys().cloned().collect();
        apps.iter().for_each(|app| state.prune(app));
        // Data that this host reported about itself before the restart is written again in the new epoch.
        for (key, body) in state.records_to_republish() {
            state.write_body(key, body);
        }
        state
    }

    fn records_to_republish(&self) -> Vec<(RecordKey, RecordBody)> {
        let own = self.records.get(&self.me).into_iter().flat_map(|owned| owned.records.values());
        let own = own.filter(|record| merge::is_republished(&record.key));
        own.map(|record| (record.key.clone(), record.body.clone())).collect()
    }

    /// Returns one record of a host.
    pub fn record(&self, owner: &HostId, key: &RecordKey) -> Option<&Record> {
        self.records.get(owner)?.records.get(key)
    }

    fn insert(&mut self, record: Record) {
        self.prune_suspects(&record);
        let record = self.apply_quarantine(record);
        let owner = record.owner.clone();
        let owned = self.records.entry(owner.clone()).or_default();
        let mut change = record.checksum();
        self.writes += 1;
        owned.written = self.writes;
        let key = record.key.clone();
        if record.fact().and_then(Fact::as_host).is_some_and(|facts| facts.steps_aside) {
            self.stepped_aside.insert(record.owner.clone());
        } else if key == RecordKey::Host {
            self.stepped_aside.remove(&record.owner);
        }
        // Measurements are considered at the coordinator's next scheduled decision. Only requests that wait for a
        // replica trigger one.
        let is_news = match record.fact() {
            Some(Fact::Measured(measured)) => !measured.awaited.is_empty(),
            Some(_) | None => !matches!(key, RecordKey::Measured(_)),
        };
        if let Some(before) = owned.records.insert(record) {
            change ^= before.checksum();
        }
        owned.checksum ^= change;
        self.sum ^= change;
        self.changes += u64::from(is_news);
        match key {
            // The plan determines which old revisions are still in use.
            RecordKey::Plan(app) => {
                self.planners.entry(app.clone()).or_default().insert(owner);
                self.prune_plans(&app);
                self.prune(&app);
            }
            RecordKey::Removed(host) => {
                self.purge_host(&host);
                self.removed.insert(host);
            }
            RecordKey::Stored(_) => {
                self.pieces_changed = true;
                self.prune_obsolete_pieces();
            }
            RecordKey::Host
            | RecordKey::Replicas(_)
            | RecordKey::Wanted(_)
            | RecordKey::Operator(_)
            | RecordKey::Measured(_)
            | RecordKey::Asked(_)
            | RecordKey::Provider
            | RecordKey::Fleet
            | RecordKey::Backups
            | RecordKey::Standbys
            | RecordKey::Other(_) => {}
        }
    }

    /// Drops what a removed host reported about itself, but keeps requests of its users. Its plans are kept until later
    /// ones replace them; otherwise, the next coordinator would place every replica again.
    fn purge_host(&mut self, host: &HostId) {
        let Some(owned) = self.records.get(host) else { return };
        let keys = owned.records.keys().filter(|key| match key {
            RecordKey::Removed(_)
            | RecordKey::Wanted(_)
            | RecordKey::Operator(_)
            | RecordKey::Provider
            | RecordKey::Fleet => false,
            RecordKey::Plan(app) => self.plan_owner(app) != Some(host),
            RecordKey::Stored(key) => !self.has_needed_piece(host, key),
            RecordKey::Host
            | RecordKey::Replicas(_)
            | RecordKey::Measured(_)
            | RecordKey::Asked(_)
            | RecordKey::Backups
            | RecordKey::Standbys
            | RecordKey::Other(_) => true,
        });
        let keys: Vec<RecordKey> = keys.cloned().collect();
        for key in keys {
            self.remove_record(host, &key);
        }
    }

    fn remove_record(&mut self, owner: &HostId, key: &RecordKey) {
        // It is unknown whether an unreadable record is still needed.
        if self.record(owner, key).is_some_and(|record| self.ignores(record)) {
            return;
        }
        let Some(owned) = self.records.get_mut(owner) else { return };
        if let Some(record) = owned.records.remove(key) {
            let change = record.checksum();
            owned.checksum ^= change;
            self.sum ^= change;
            self.writes += 1;
            owned.written = self.writes;
            self.forgotten
                .push(StoreWrite::ForgetRecord { owner: owner.clone(), key: key.clone() });
        }
        if owned.records.is_empty() {
            self.records.remove(owner);
        }
        if let RecordKey::Plan(app) = key
            && let Some(planners) = self.planners.get_mut(app)
        {
            planners.remove(owner);
        }
        if *key == RecordKey::Host {
            self.stepped_aside.remove(owner);
        }
    }

    /// Drops obsolete plans of removed hosts.
    fn prune_plans(&mut self, app: &AppName) {
        let key = RecordKey::Plan(app.clone());
        let counts = self.plan_owner(app).cloned();
        let owners = self.planners.get(app).cloned().unwrap_or_default();
        for owner in owners {
            if Some(&owner) != counts.as_ref() && self.is_removed(&owner) {
                self.remove_record(&owner, &key);
            }
        }
    }

    /// Returns the host that made the current plan of an app.
    fn plan_owner(&self, app: &AppName) -> Option<&HostId> {
        self.winning_plan(app).map(|(owner, _)| owner)
    }

    /// Returns deleted data that is still on disk. Each item is returned once.
    pub fn take_forgotten(&mut self) -> Vec<StoreWrite> {
        std::mem::take(&mut self.forgotten)
    }

    /// Returns permanently removed hosts.
    pub fn removed(&self) -> &BTreeSet<HostId> {
        &self.removed
    }

    /// Returns the hosts that coordinate no apps as long as others can: see
    /// [`steps_aside`](muster_model::HostFacts::steps_aside).
    pub fn stepped_aside(&self) -> &BTreeSet<HostId> {
        &self.stepped_aside
    }

    /// Returns true if a host was removed from the cluster.
    pub fn is_removed(&self, host: &HostId) -> bool {
        self.removed.contains(host)
    }

    /// Returns a number that increases with every change except for measurements.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the hosts with records, each with a number that increases whenever one of its records may have changed.
    pub fn written(&self) -> impl Iterator<Item = (&HostId, u64)> {
        self.records.iter().map(|(owner, owned)| (owner, owned.written))
    }

    /// Writes a record of this host. Returns it if it has changed.
    pub fn write(&mut self, key: RecordKey, fact: &Fact) -> Option<Record> {
        // Called after nearly every event, and usually without a change, so compare before serializing.
        if self.record(&self.me, &key).is_some_and(|record| record.fact() == Some(fact)) {
            return None;
        }
        self.write_if_new(key, body(fact))
    }

    /// Returns the record that [`State::write`] would create.
    pub fn draft(&self, key: RecordKey, fact: &Fact) -> Record {
        if let Some(known) =
            self.record(&self.me, &key).filter(|record| record.fact() == Some(fact))
        {
            return known.clone();
        }
        let Version { epoch, counter } = self.version;
        let version = Version { epoch, counter: counter + 1 };
        Record { owner: self.me.clone(), key, version, body: body(fact) }
    }

    /// Withdraws a record of this host.
    pub fn withdraw(&mut self, key: RecordKey) -> Option<Record> {
        self.record(&self.me, &key)?;
        self.write_if_new(key, RecordBody::null())
    }

    fn write_if_new(&mut self, key: RecordKey, body: RecordBody) -> Option<Record> {
        let same = self.record(&self.me, &key);
        if same.is_some_and(|record| record.body == body) {
            return None;
        }
        Some(self.write_body(key, body))
    }

    fn write_body(&mut self, key: RecordKey, body: RecordBody) -> Record {
        self.version.counter += 1;
        let record = Record { owner: self.me.clone(), key, version: self.version, body };
        self.insert(record.clone());
        record
    }

    /// Returns the current plan of an app: the one with the highest number, then of the highest coordinator.
    pub fn plan(&self, app: &AppName) -> Option<&Plan> {
        self.winning_plan(app).map(|(_, plan)| plan)
    }

    fn winning_plan(&self, app: &AppName) -> Option<(&HostId, &Plan)> {
        self.plans_of(app).max_by_key(|(owner, plan)| (plan.number, *owner))
    }

    /// Returns all plans of an app with the hosts that made them.
    fn plans_of(&self, app: &AppName) -> impl Iterator<Item = (&HostId, &Plan)> {
        let key = RecordKey::Plan(app.clone());
        let owners = self.planners.get(app).into_iter().flatten();
        owners.filter_map(move |owner| Some((owner, self.record(owner, &key)?.fact()?.as_plan()?)))
    }

    /// Returns the owner, key and body of every readable record.
    pub fn facts(&self) -> impl Iterator<Item = (&HostId, &RecordKey, &Fact)> {
        self.records.iter().flat_map(|(owner, owned)| {
            let facts = owned.records.iter();
            facts.filter_map(move |(key, record)| record.fact().map(|fact| (owner, key, fact)))
        })
    }

    /// Like [`State::facts`], but skips the many statuses of replicas.
    pub fn cluster_facts(&self) -> impl Iterator<Item = (&HostId, &RecordKey, &Fact)> {
        let records = self.records.values().flat_map(|owned| owned.records.others());
        records.filter_map(|record| Some((&record.owner, &record.key, record.fact()?)))
    }

    /// Returns the records of each owner: those about its replicas, sorted by app, and the few others.
    pub fn by_owner(
        &self,
    ) -> impl Iterator<Item = (&HostId, &[Record], impl Iterator<Item = &Record>)> {
        self.records
            .iter()
            .map(|(owner, owned)| (owner, owned.records.replicas(), owned.records.others()))
    }

    /// Returns the reported properties of each host.
    pub fn hosts(&self) -> impl Iterator<Item = (&HostId, &HostFacts)> {
        self.records.iter().filter_map(|(host, owned)| {
            Some((host, owned.records.get(&RecordKey::Host)?.fact()?.as_host()?))
        })
    }

    /// Returns the readable records of one owner.
    pub fn facts_of(&self, owner: &HostId) -> impl Iterator<Item = (&RecordKey, &Fact)> {
        let records = self.records.get(owner).into_iter().flat_map(|owned| owned.records.iter());
        records.filter_map(|(key, record)| record.fact().map(|fact| (key, fact)))
    }

    /// Returns the version of the latest record of a host.
    pub fn last_version(&self, owner: &HostId) -> Version {
        let records = self.records.get(owner).into_iter().flat_map(|owned| owned.records.values());
        records.map(|record| record.version).max().unwrap_or_default()
    }

    /// Returns every record.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.values().flat_map(|owned| owned.records.values())
    }

    /// Returns every record and revision, for a host that has none.
    pub fn everything(&self) -> Delta {
        let revisions = self.revisions.values().flat_map(|known| known.revisions.values());
        Delta {
            records: self.records().cloned().collect(),
            revisions: revisions.cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests;
