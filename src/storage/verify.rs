//! Checks volumes and paths against the list of known data, and keeps that list up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::disk::{blocking, lock};
use crate::folders::Folders;
use crate::identity::{Absence, Identity, has_files};
use crate::known_data::{Entry, KnownData};
use crate::mounts::{MOUNT_TABLE, disk_at, read_only_disks};
use crate::storage::{Storage, StorageError};
use muster_docker::{EngineError, Labelled};
use muster_logic::volumes::missing::{Need, Users, describe};
use muster_model::{DataLoss, is_path_name, is_within};

/// How the data is being used when [`Storage::review`] checks it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// A container is about to start. If it can write, the sequence number is raised.
    Start,
    /// A container mounts the data. Its identity is recorded on first sight.
    InUse,
    /// A running container mounts the data read-write, and would keep the old folder if the path were replaced.
    Written,
    /// No container has mounted the data yet.
    Unused,
}

impl Storage {
    /// Returns why a volume or path is missing, if it is. Changes nothing.
    pub async fn absence(&self, name: &str) -> Result<Option<Absence>, StorageError> {
        let _guard = self.known.lock(name).await;
        self.look_for(name).await
    }

    /// Fails if a volume or folder is missing, or something in it that services mount. Call this before reading the
    /// data.
    pub async fn verify(&self, name: &str) -> Result<(), String> {
        let absence = self.absence(name).await.map_err(|error| error.sentence())?;
        if let Some(absence) = absence.filter(|absence| !matches!(absence, Absence::ReadOnly(_))) {
            return Err(describe(name, &absence.to_string()));
        }
        let mut inner = self.missing().into_iter();
        let inner = inner.find(|(inner, _)| inner != name && is_within(inner, name));
        inner.map_or(Ok(()), |(inner, loss)| Err(describe(&inner, &loss.reason)))
    }

    /// Checks data that replicas need, and records the result. Returns why it is missing.
    pub async fn review(
        &self,
        name: &str,
        need: &Need,
        occasion: Occasion,
    ) -> Result<Option<String>, StorageError> {
        let _guard = self.known.lock(name).await;
        let entry = self.known.get(name);
        let identity = entry.as_ref().and_then(|entry| entry.identity.clone());
        let is_awaited = entry.as_ref().is_some_and(|entry| entry.is_awaited);
        let is_unchanged = occasion != Occasion::Start
            && !is_awaited
            && !self.missing().contains_key(name)
            && entry
                .is_some_and(|entry| need.users.keys().all(|app| entry.users.contains_key(app)));
        let may_be_read_only = |known: &Identity| {
            known.was_writable && lock(&self.known.read_only).contains(&known.disk)
        };
        if let Some(known) =
            identity.clone().filter(|known| is_unchanged && !may_be_read_only(known))
            && self.on_known(name, move |_| Ok(known.is_in_place())).await?
        {
            return Ok(None);
        }
        // Editors replace files all the time.
        let written = identity.clone().filter(|_| occasion == Occasion::Written);
        let is_written =
            self.on_known(name, move |_| Ok(written.is_some_and(|it| it.path.is_dir()))).await?;
        let absence = match self.look_for(name).await? {
            Some(Absence::ReadOnly(_)) if !need.writes => return Ok(None),
            Some(absence) if absence.is_replacement() && !is_awaited && !is_written => None,
            absence => absence,
        };
        if let Some(absence) = absence {
            let reason = self.report(name, &absence, need);
            let is_awaited = need.is_active && need.writes;
            self.change(name, move |entry| entry.is_awaited |= is_awaited).await;
            return Ok(Some(reason));
        }
        if identity.is_none() && occasion == Occasion::Start {
            let path = self.path_of(name).await?;
            if !self
                .on_known(name, move |_| path.map_or(Ok(false), |path| has_files(&path)))
                .await?
            {
                lock(&self.known.blank).insert(name.to_owned());
            }
        }
        if identity.is_some() || occasion != Occasion::Unused && !need.users.is_empty() {
            self.record(name, need.writes, need.users.clone()).await?;
        }
        lock(&self.known.missing).remove(name);
        Ok(None)
    }

    /// Notes that a person has deleted or restored data that is missing.
    pub fn mark_deliberate(&self, name: &str) {
        if let Some(loss) = lock(&self.known.missing).get_mut(name) {
            loss.is_deliberate = true;
        }
    }

    /// Reads which disks are read-only, once for the following calls of [`Storage::review`].
    pub async fn read_mounts(&self) -> io::Result<()> {
        let mounts = tokio::fs::read_to_string(MOUNT_TABLE).await?;
        *lock(&self.known.read_only) = read_only_disks(&mounts).collect();
        Ok(())
    }

    /// Returns this host's data disks, excluding those with missing data. Each mount point has the data that is on it.
    pub fn disks(&self) -> BTreeMap<String, BTreeMap<String, Users>> {
        let (all, missing) = (self.known.all(), self.missing());
        let disk = |entry: &Entry| Some(entry.identity.as_ref()?.disk.clone());
        let mut disks: BTreeMap<String, BTreeMap<String, Users>> = BTreeMap::new();
        for (name, entry) in &all {
            let Some(disk) = disk(entry) else { continue };
            disks.entry(disk).or_default().insert(name.clone(), entry.users.clone());
        }
        for failed in missing.keys().filter_map(|name| disk(all.get(name)?)) {
            disks.remove(&failed);
        }
        disks
    }

    /// Accepts what muster has just put in the place of a volume or folder, for example in a move or a restore.
    pub async fn adopt(&self, name: &str) -> Result<(), StorageError> {
        let _guard = self.known.lock(name).await;
        self.drop_entries(name, false).await;
        lock(&self.known.blank).remove(name);
        self.change(name, |entry| entry.started_empty = false).await;
        self.record(name, true, Users::new()).await
    }

    /// Records which disk holds a folder that muster has created.
    pub async fn note_disk(&self, path: &str) -> Result<(), StorageError> {
        let _guard = self.known.lock(path).await;
        self.record(path, false, Users::new()).await
    }

    /// Marks the path of a folder that has left this host. Its disk is remembered, so that the folder never returns to
    /// the unmounted path.
    pub async fn mark_moved(&self, path: &str, host: String) -> Result<(), StorageError> {
        let mark = move |folders: &Folders, path: &str| {
            folders.mark_moved(path, &host)?;
            disk_at(folders.location(path)?.as_ref(), &std::fs::read_to_string(MOUNT_TABLE)?)
        };
        let disk = self.on_folder(path, mark).await?;
        if disk != "/" && self.known.get(&disk).is_none() {
            self.note_disk(&disk).await?;
        }
        Ok(())
    }

    /// Raises the sequence number of data that is about to be copied, so that no older state of its disk can overwrite
    /// that copy.
    pub async fn advance(&self, name: &str) -> Result<(), StorageError> {
        let _guard = self.known.lock(name).await;
        let identity = self.known.get(name).and_then(|entry| entry.identity);
        if identity.is_some_and(|known| known.mark.is_labelled())
            && self.look_for(name).await?.is_none()
        {
            self.record(name, true, Users::new()).await?;
        }
        Ok(())
    }

    /// Gives up data that is missing, so that whatever is in its place counts as new. Deletes nothing.
    pub async fn forget(&self, name: &str) -> Result<(), StorageError> {
        let (_guard, key) = (self.known.lock(name).await, name.to_owned());
        let start_over = move |all: &mut BTreeMap<String, Entry>| {
            let Entry { labels, users, .. } = all.remove(&key).unwrap_or_else(Entry::new);
            all.insert(key, Entry { labels, users, ..Entry::new() });
        };
        self.on_known(name, move |known| known.update(start_over)).await?;
        lock(&self.known.missing).remove(name);
        Ok(())
    }

    /// Takes data off the list that no longer belongs on this host, and what was mounted from inside it.
    pub async fn unlist(&self, name: &str) {
        let _guard = self.known.lock(name).await;
        self.drop_entries(name, true).await;
    }

    /// Like [`Self::unlist`], but keeps the data inside a path. That data may be missing, and still be needed.
    pub async fn unlist_only(&self, name: &str) {
        let (_guard, key) = (self.known.lock(name).await, name.to_owned());
        self.update(move |all| drop(all.remove(&key))).await;
    }

    /// Returns the id of a volume or path that this host has used.
    pub fn id_of(&self, name: &str) -> Option<u64> {
        self.known.get(name).map(|entry| entry.id)
    }

    /// Returns the id of a volume or folder if it started out empty on this host.
    pub fn origin_of(&self, name: &str) -> Option<u64> {
        self.known.get(name).filter(|entry| entry.started_empty).map(|entry| entry.id)
    }

    /// Returns the data that this host has used, each with its apps, and whether a user has given it up.
    pub fn known(&self) -> BTreeMap<String, (Users, bool)> {
        let all = self.known.all().into_iter();
        all.map(|(name, entry)| (name, (entry.users, entry.identity.is_none()))).collect()
    }

    /// Returns [`Storage::volumes`] and the volumes that Docker has lost, which still belong to this host and to their
    /// apps.
    pub async fn owned_volumes(&self) -> Result<Vec<Labelled>, EngineError> {
        let mut all = self.volumes().await?;
        let mut known = self.known.all();
        known.retain(|name, _| all.iter().all(|volume| volume.name != *name));
        let lost = known.into_iter().filter_map(|(name, entry)| Some((name, entry.labels?)));
        all.extend(lost.map(|(name, (app, key))| Labelled { name, app, key }));
        Ok(all)
    }

    /// Returns what [`Storage::review`] has found missing, with the reasons.
    pub fn missing(&self) -> BTreeMap<String, DataLoss> {
        lock(&self.known.missing).clone()
    }

    /// Stops reporting missing data that is not in `needed`.
    pub fn retain_missing(&self, needed: &BTreeSet<&String>) {
        lock(&self.known.missing).retain(|name, _| needed.contains(name));
    }

    /// Saves a change of the list that could not be written before.
    pub async fn save_known(&self) {
        self.update(|_| {}).await;
    }

    /// Lists data as missing. Returns the reason.
    fn report(&self, name: &str, absence: &Absence, need: &Need) -> String {
        let (reason, mut missing) = (absence.to_string(), lock(&self.known.missing));
        if missing.get(name).is_none_or(|loss| loss.reason != reason) {
            tracing::error!("`{name}` {reason}");
            let is_deliberate =
                absence.is_replacement() || !need.is_active && matches!(absence, Absence::Gone(_));
            missing.insert(name.to_owned(), DataLoss { reason: reason.clone(), is_deliberate });
        }
        reason
    }

    async fn look_for(&self, name: &str) -> Result<Option<Absence>, StorageError> {
        self.on_known(name, KnownData::check_file).await?;
        if is_path_name(name) {
            self.on_folder(name, Folders::check_settled).await?;
        }
        let Some(entry) = self.known.get(name) else {
            let path = name.to_owned();
            let awaited = move |known: &KnownData| match known.unmounted_disk(&path)? {
                Some(disk) if !has_files(path.as_ref())? => Ok(Some(Absence::AwaitsDisk(disk))),
                Some(_) | None => Ok(None),
            };
            return match is_path_name(name) {
                true => self.on_known(name, awaited).await,
                false => Ok(self
                    .on_known(name, KnownData::unmounted_volume_disk)
                    .await?
                    .map(Absence::AwaitsDisk)),
            };
        };
        let Some(identity) = entry.identity else { return Ok(None) };
        let path = self.path_of(name).await?;
        self.on_known(name, move |_| Ok(identity.verify(path.as_deref()).err())).await
    }

    /// Fails for a new volume while the disk of the other volumes is not mounted: the disk would hide it later.
    pub(crate) async fn require_volume_disk(&self, name: &str) -> Result<(), StorageError> {
        let is_new = self.known.get(name).is_none();
        let require = move |known: &KnownData| match known.unmounted_volume_disk()? {
            Some(disk) if is_new => Err(io::Error::other(Absence::AwaitsDisk(disk).to_string())),
            Some(_) | None => Ok(()),
        };
        self.on_known(name, require).await
    }

    /// Returns where the files of a path or a plain volume are.
    async fn path_of(&self, name: &str) -> Result<Option<PathBuf>, StorageError> {
        if is_path_name(name) {
            return Ok(Some(name.into()));
        }
        Ok(self.volume(name).await?.and_then(|volume| volume.plain_folder()))
    }

    /// Records the current on-disk identity.
    async fn record(&self, name: &str, advance: bool, users: Users) -> Result<(), StorageError> {
        let Some(path) = self.path_of(name).await? else { return Ok(()) };
        let found = self.on_known(name, move |_| Identity::take(&path, advance)).await?;
        let is_new = self.known.get(name).is_none_or(|entry| entry.identity.is_none());
        let mut labels = None;
        if is_new && found.is_some() && !is_path_name(name) {
            let own = self.volumes().await?.into_iter().find(|volume| volume.name == name);
            labels = own.map(|Labelled { app, key, .. }| (app, key));
        }
        let is_blank = found.is_some() && lock(&self.known.blank).remove(name);
        let key = name.to_owned();
        let record = move |all: &mut BTreeMap<String, Entry>| {
            if found.is_some() || all.contains_key(&key) {
                let entry = all.entry(key).or_insert_with(Entry::new);
                (entry.identity, entry.is_awaited) = (found, false);
                entry.started_empty |= is_blank;
                entry.labels = labels.or(entry.labels.take());
                entry.users.extend(users);
            }
        };
        self.update(record).await;
        Ok(())
    }

    async fn drop_entries(&self, name: &str, with_own: bool) {
        let top = name.to_owned();
        let retain = move |all: &mut BTreeMap<String, Entry>| {
            all.retain(|one, _| !is_within(one, &top) || *one == top && !with_own);
        };
        self.update(retain).await;
        lock(&self.known.missing).retain(|one, _| !is_within(one, name));
    }

    async fn change(&self, name: &str, change: impl FnOnce(&mut Entry) + Send + 'static) {
        let key = name.to_owned();
        self.update(move |all| all.get_mut(&key).map_or((), change)).await;
    }

    /// Changes the list. Services must start even if the disk with it is full, so a failure is only logged.
    async fn update(&self, change: impl FnOnce(&mut BTreeMap<String, Entry>) + Send + 'static) {
        let known = Arc::clone(&self.known);
        if let Err(error) = blocking(move || known.update(change)).await {
            tracing::debug!(%error, "cannot save the list of known data yet");
        }
    }

    async fn on_known<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&KnownData) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StorageError> {
        let known = Arc::clone(&self.known);
        let result = blocking(move || work(&known)).await;
        result.map_err(|cause| StorageError::Folder { path: name.to_owned(), cause })
    }
}

#[cfg(test)]
mod tests;
