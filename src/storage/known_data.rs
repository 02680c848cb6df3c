//! The volumes and paths that this host has used, each with the identity that it had then. Data that is on this list and
//! not on the disk is missing, not new.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use tokio::sync::OwnedMutexGuard;

use crate::disk::lock;
use crate::identity::Identity;
use crate::mounts::{MOUNT_TABLE, is_mounted};
use muster_logic::volumes::missing::Users;
use muster_model::{DataLoss, is_within};
use muster_os::write_private;
use muster_sync::if_exists;

const FILE: &str = "data.json";

/// A volume or path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Random. Stays the same through restores, and changes when the data starts over.
    pub(crate) id: u64,
    /// `None` once a user has given the data up: whatever is found next takes its place.
    pub(crate) identity: Option<Identity>,
    /// The app and the key in the labels of a volume that muster has created.
    pub(crate) labels: Option<(String, String)>,
    pub(crate) users: Users,
    /// Whether services are waiting for the data. Files that appear then may be half of a copy that somebody is making.
    pub(crate) is_awaited: bool,
    /// Whether the data was empty when a container first used it, and has not been replaced by a copy since.
    #[serde(default)]
    pub(crate) started_empty: bool,
}

impl Entry {
    pub(crate) fn new() -> Self {
        let users = Users::new();
        Self {
            id: rand::random(),
            identity: None,
            labels: None,
            users,
            is_awaited: false,
            started_empty: false,
        }
    }
}

/// The list, and what is currently missing from the disks.
#[derive(Debug)]
pub(crate) struct KnownData {
    file: PathBuf,
    entries: Mutex<BTreeMap<String, Entry>>,
    /// What the file contains. Also serializes writes.
    saved: Mutex<BTreeMap<String, Entry>>,
    /// The result of the last check of each missing volume or path.
    pub(crate) missing: Mutex<BTreeMap<String, DataLoss>>,
    /// The disks that were read-only at the start of the current round of checks.
    pub(crate) read_only: Mutex<BTreeSet<String>>,
    /// What was empty or absent before a start, and has no identity yet.
    pub(crate) blank: Mutex<BTreeSet<String>>,
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// Why the file could not be read, until somebody deletes it.
    damage: Mutex<Option<String>>,
}

impl KnownData {
    pub(crate) fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE);
        let read = if_exists(fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?)));
        let damage = Mutex::new(read.as_ref().err().map(ToString::to_string));
        let entries: BTreeMap<String, Entry> = read.ok().flatten().unwrap_or_default();
        let (saved, entries) = (Mutex::new(entries.clone()), Mutex::new(entries));
        let (missing, read_only, blank, locks) = Default::default();
        Self { file, entries, saved, missing, read_only, blank, locks, damage }
    }

    /// Fails while the file is damaged: without it, missing data would count as new. Blocks.
    pub(crate) fn check_file(&self) -> io::Result<()> {
        let mut damage = lock(&self.damage);
        damage.take_if(|_| matches!(self.file.try_exists(), Ok(false)));
        damage.as_ref().map_or(Ok(()), |cause| {
            let file = self.file.display();
            Err(io::Error::other(format!(
                "cannot read `{file}` ({cause}); check that all disks are mounted, then delete that file"
            )))
        })
    }

    pub(crate) fn all(&self) -> BTreeMap<String, Entry> {
        lock(&self.entries).clone()
    }

    pub(crate) fn get(&self, name: &str) -> Option<Entry> {
        lock(&self.entries).get(name).cloned()
    }

    /// Locks one entry, so that a hung disk does not block the others.
    pub(crate) async fn lock(&self, name: &str) -> OwnedMutexGuard<()> {
        let own = {
            let mut all = lock(&self.locks);
            all.retain(|_, one| Arc::strong_count(one) > 1);
            Arc::clone(all.entry(name.to_owned()).or_default())
        };
        own.lock_owned().await
    }

    /// Changes the list. Blocks.
    ///
    /// # Errors
    ///
    /// If the file is damaged, or cannot be written. In the second case the change applies, and is saved with the next
    /// change.
    pub(crate) fn update(
        &self,
        change: impl FnOnce(&mut BTreeMap<String, Entry>),
    ) -> io::Result<()> {
        self.check_file()?;
        let mut saved = lock(&self.saved);
        change(&mut lock(&self.entries));
        let entries = self.all();
        if entries != *saved {
            let text = serde_json::to_vec(&entries)?;
            write_private(&self.file.with_extension("new"), &self.file, &text)?;
            *saved = entries;
        }
        Ok(())
    }

    /// Returns the disk that would hold a new volume, if that disk has volumes of this host and is not mounted. Blocks.
    pub(crate) fn unmounted_volume_disk(&self) -> io::Result<Option<String>> {
        let folder_of = |(name, entry): (&String, &Entry)| {
            let path = entry.identity.as_ref()?.path.to_str()?;
            Some(path.strip_suffix(&format!("/{name}/_data"))?.to_owned())
        };
        let folders = BTreeSet::from_iter(lock(&self.entries).iter().filter_map(folder_of));
        folders.iter().find_map(|folder| self.unmounted_disk(folder).transpose()).transpose()
    }

    /// Returns the disk that would hold a path, if that disk has data of this host and is not mounted. Blocks.
    pub(crate) fn unmounted_disk(&self, path: &str) -> io::Result<Option<String>> {
        let entries = lock(&self.entries);
        let disks = entries.values().filter_map(|entry| Some(&entry.identity.as_ref()?.disk));
        let above: Vec<String> = disks.filter(|disk| is_within(path, disk)).cloned().collect();
        drop(entries);
        let mounts = fs::read_to_string(MOUNT_TABLE)?;
        Ok(above.into_iter().find(|disk| !is_mounted(disk, &mounts)))
    }
}
