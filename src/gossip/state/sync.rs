//! Anti-entropy: how two hosts find out which data one of them lacks.

use std::collections::{BTreeMap, BTreeSet};

use super::State;
use super::parts::Parts;
use crate::message::{Delta, Digest, Have, MemberUpdate, Want};
use muster_model::{AppName, HostId, RecordKey, RevisionId, SealedRevision, Version};

/// Maximum size of a page in bytes, unless a single record is larger. At 1 Mbit/s, it takes two seconds, so that the
/// receiver can distinguish a slow link from a dead one.
pub(crate) const PAGE_BYTES: usize = 256 * 1024;
/// Minimum size of a revision in bytes to be sent in chunks.
const CHUNKING_THRESHOLD: usize = 64 * 1024;
/// Approximate size of a record without its body, in bytes.
const RECORD_OVERHEAD: usize = 150;

/// State that fits into one message.
#[derive(Debug, Default)]
pub struct Part {
    /// Records and small revisions.
    pub delta: Delta,
    /// Revisions to send in chunks.
    pub large: Vec<SealedRevision>,
    /// What does not fit.
    pub rest: Want,
    room: usize,
}

impl Part {
    /// Reserves `size` bytes if they are available. The first item always fits.
    fn try_reserve(&mut self, size: usize) -> bool {
        let fits = size <= self.room || self.room == PAGE_BYTES;
        // After a large item did not fit, no smaller one may overtake it. Otherwise it could wait forever.
        self.room = if fits { self.room.saturating_sub(size) } else { 0 };
        fits
    }
}

impl State {
    /// Returns the hashes of this host's state by owner and app.
    pub fn digest(&self, members: u64, news: Vec<MemberUpdate>, answer: bool) -> Digest {
        let (owners, apps) = (self.owner_hashes(), self.app_hashes());
        Digest { owners, apps, members, news, answer, pages: true, parts: Parts::default() }
    }

    /// Returns a single hash of this host's state.
    pub fn summary(&self) -> u64 {
        let revisions = self.revisions.values().fold(0, |sum, known| sum ^ known.checksum);
        self.sum ^ u64::rotate_left(revisions, 1)
    }

    /// Returns the hashes of all records and revisions, by owner and app.
    pub fn hashes(&self) -> impl Iterator<Item = (&str, u64)> {
        let records = self.records.iter().map(|(owner, owned)| (owner.as_str(), owned.checksum));
        // An app may have the name of a host.
        let revisions = self.revisions.iter();
        records.chain(revisions.map(|(app, known)| (app.as_str(), known.checksum.rotate_left(1))))
    }

    /// Returns the hash of each app's revisions.
    pub fn revision_hashes(&self) -> impl Iterator<Item = (&AppName, u64)> {
        self.revisions.iter().map(|(app, known)| (app, known.checksum))
    }

    fn owner_hashes(&self) -> BTreeMap<HostId, u64> {
        self.records.iter().map(|(owner, owned)| (owner.clone(), owned.checksum)).collect()
    }

    fn app_hashes(&self) -> BTreeMap<AppName, u64> {
        self.revisions.iter().map(|(app, known)| (app.clone(), known.checksum)).collect()
    }

    /// Returns the response to a host with this digest, or `None` if both have the same state.
    pub fn differences(&self, theirs: &Digest) -> Option<Have> {
        let mut owners = differing(&self.owner_hashes(), &theirs.owners);
        owners.retain(|owner| theirs.parts.contain(owner.as_str()));
        let mut apps = differing(&self.app_hashes(), &theirs.apps);
        apps.retain(|app| theirs.parts.contain(app.as_str()));
        if owners.is_empty() && apps.is_empty() {
            return None;
        }
        let versions = |owner: &HostId| {
            let records =
                self.records.get(owner).into_iter().flat_map(|owned| owned.records.iter());
            records.map(|(key, record)| (key.clone(), record.version)).collect()
        };
        let ids = |app: &AppName| self.revisions(app).map(|(id, _)| id.clone()).collect();
        Some(Have {
            owners: owners.into_iter().map(|owner| (owner.clone(), versions(&owner))).collect(),
            apps: apps.into_iter().map(|app| (app.clone(), ids(&app))).collect(),
            pages: true,
        })
    }

    /// Returns what a host with the versions `theirs` lacks, and what we lack.
    pub fn exchange(&self, theirs: &Have) -> (Want, Want) {
        let mut give = Want::default();
        let mut want = Want::default();
        for (owner, versions) in &theirs.owners {
            let versions: BTreeMap<&RecordKey, Version> =
                versions.iter().map(|(key, version)| (key, *version)).collect();
            let ours = self.records.get(owner).into_iter().flat_map(|owned| owned.records.values());
            for record in ours {
                if versions.get(&record.key).is_none_or(|theirs| *theirs < record.version) {
                    give.records.insert((owner.clone(), record.key.clone()));
                }
            }
            for (key, version) in versions {
                let ours = self.record(owner, key);
                if ours.is_none_or(|record| record.version < version) {
                    want.records.insert((owner.clone(), key.clone()));
                }
            }
        }
        for (app, ids) in &theirs.apps {
            let ids: BTreeSet<&RevisionId> = ids.iter().collect();
            let missing = self.revisions(app).filter(|(id, _)| !ids.contains(id));
            give.revisions.extend(missing.map(|(id, _)| (app.clone(), id.clone())));
            let unknown = ids.into_iter().filter(|id| self.revision(app, id).is_none());
            want.revisions.extend(unknown.map(|id| (app.clone(), id.clone())));
        }
        (give, want)
    }

    /// Returns the requested data.
    pub fn supply(&self, want: &Want) -> Delta {
        let records = want.records.iter().filter_map(|(owner, key)| self.record(owner, key));
        let revisions = want.revisions.iter().filter_map(|(app, id)| self.revision(app, id));
        Delta { records: records.cloned().collect(), revisions: revisions.cloned().collect() }
    }

    /// Returns as much of `want` as fits into one message. Plans come last, because they need their revisions.
    pub fn part(&self, want: &Want) -> Part {
        let mut part = Part { room: PAGE_BYTES, ..Part::default() };
        for (owner, key) in want.records.iter().filter(|(_, key)| !key.is_plan()) {
            self.put_record(owner, key, &mut part);
        }
        for (app, id) in &want.revisions {
            let Some(revision) = self.revision(app, id) else { continue };
            if !part.try_reserve(revision.size().min(CHUNKING_THRESHOLD)) {
                part.rest.revisions.insert((app.clone(), id.clone()));
            } else if revision.size() >= CHUNKING_THRESHOLD {
                part.large.push(revision.clone());
            } else {
                part.delta.revisions.push(revision.clone());
            }
        }
        let complete = part.large.is_empty() && part.rest.revisions.is_empty();
        for (owner, key) in want.records.iter().filter(|(_, key)| key.is_plan()) {
            if complete {
                self.put_record(owner, key, &mut part);
            } else {
                part.rest.records.insert((owner.clone(), key.clone()));
            }
        }
        part
    }

    fn put_record(&self, owner: &HostId, key: &RecordKey, part: &mut Part) {
        let Some(record) = self.record(owner, key) else { return };
        if part.try_reserve(record.body.size() + RECORD_OVERHEAD) {
            part.delta.records.push(record.clone());
        } else {
            part.rest.records.insert((owner.clone(), key.clone()));
        }
    }
}

fn differing<K: Ord + Clone>(ours: &BTreeMap<K, u64>, theirs: &BTreeMap<K, u64>) -> BTreeSet<K> {
    let keys: BTreeSet<&K> = ours.keys().chain(theirs.keys()).collect();
    keys.into_iter().filter(|key| ours.get(key) != theirs.get(key)).cloned().collect()
}
