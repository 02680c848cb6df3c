//! What steps can do on a host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_docker::{CreateVolume, Labelled};
use muster_logic::core::{Core, Event, StandbyEvent};
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::standby::damage::Damage;
use muster_model::{
    CopyLog, DataChecksum, Failure, HostId, StandbyCopy, VolumeSpec, WallSeconds, split_foreign_key,
};

/// Where files are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place<'a> {
    /// In a volume or managed folder.
    Volume(&'a str),
    /// In a standby copy.
    Part {
        /// The name of the copy.
        copy: &'a str,
        /// The volume or folder that the files are a copy of.
        volume: &'a str,
    },
}

/// What is in a [`Place`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// No folder, as after a rename.
    Gone,
    /// An empty folder.
    Empty,
    /// Files.
    Files,
}

/// A standby copy as it is on the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCopy {
    /// The copy's state after the last update.
    pub state: StandbyCopy,
    /// The parts that are still as that update left them.
    pub present: BTreeSet<String>,
    /// The parts that are in place, but whose files have changed.
    pub damage: BTreeMap<String, Damage>,
}

/// The core and the disks of one host. The name of a managed folder is its path. Each change is atomic, and on the disk
/// when its call returns.
pub trait Host: Sync {
    /// Keeps other steps away from a volume until it is dropped.
    type Lock: Send;

    /// Reads the core's state.
    fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Core) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Failure>> + Send;

    /// Passes an event to the core, and returns once all records are on the disk.
    fn commit(&self, event: Event) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Like [`Self::commit`], for volume events.
    fn report(&self, news: StandbyEvent) -> impl Future<Output = Result<(), Failure>> + Send {
        self.commit(Event::Standby(Box::new(news)))
    }

    /// Tells the core which volumes exist.
    fn observe(&self) -> impl Future<Output = ()> + Send;

    /// Returns the time.
    fn now(&self) -> impl Future<Output = WallSeconds> + Send;

    /// Waits.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;

    /// Locks a volume or standby copy. Fails if it stays locked for longer than `timeout`.
    fn lock(
        &self,
        name: &str,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::Lock, Failure>> + Send;

    /// Returns the volumes and folders that muster has created or manages.
    fn volumes(&self) -> impl Future<Output = Result<Vec<Labelled>, Failure>> + Send;

    /// Returns true if a volume exists, whoever has created it.
    fn exists(&self, name: &str) -> impl Future<Output = Result<bool, Failure>> + Send;

    /// Reports what `place` contains. Fails if its volume does not exist.
    fn content(&self, place: Place<'_>) -> impl Future<Output = Result<Content, Failure>> + Send;

    /// Returns true if a volume has anything but empty folders. Fails if the volume does not exist.
    fn has_files(&self, volume: &str) -> impl Future<Output = Result<bool, Failure>> + Send;

    /// Looks at every file in a volume. Fails if the volume does not exist.
    fn checksum(&self, volume: &str) -> impl Future<Output = Result<DataChecksum, Failure>> + Send;

    /// Returns the containers that mount a volume and have not stopped.
    fn users(&self, name: &str) -> impl Future<Output = Result<BTreeSet<String>, Failure>> + Send;

    /// Creates a volume unless it exists. Fails if other files are at the path of a folder.
    fn create(&self, volume: &CreateVolume) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Deletes a volume, or a folder that is empty or a copy.
    fn remove(&self, name: &str) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Renames files into an empty volume.
    fn rename(&self, from: Place<'_>, to: &str)
    -> impl Future<Output = Result<(), Failure>> + Send;

    /// Records the identity of what has just been put into a volume.
    fn adopt(&self, name: &str) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Renames the files of the volume `original` from a place into a new volume, unless there are none. A folder
    /// that has moved is kept even if it is empty.
    fn set_content_aside(
        &self,
        content: (&str, Place<'_>),
        reason: Reason,
        at: WallSeconds,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Sets the files of a volume aside and removes it, if it exists. Fails while a container uses it.
    fn set_aside(
        &self,
        name: &str,
        reason: Reason,
        at: WallSeconds,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Like [`Self::set_aside`], but only empties a volume that a stopped container mounts.
    fn make_room(
        &self,
        name: &str,
        reason: Reason,
        at: WallSeconds,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Updates the volume `into` from a volume of another host. With `is_final`, that host must have sealed it.
    fn fetch(
        &self,
        volume: (&HostId, &str),
        into: &str,
        is_final: bool,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Fails if the files of the volume `copy` will not fit into the place of `name`.
    fn check_room(
        &self,
        name: &str,
        copy: &str,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Returns why data cannot be put at a path, as the end of a sentence about it.
    fn conflict(&self, path: &str) -> impl Future<Output = Result<Option<String>, Failure>> + Send;

    /// Stops managing a folder, and leaves its files alone.
    fn release(&self, path: &str) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Returns true if the disk that had a volume or folder is not usable.
    fn lacks_disk(&self, name: &str) -> impl Future<Output = Result<bool, Failure>> + Send;

    /// Leaves the name of a host at a free path, so that nothing is written there by mistake.
    fn mark_moved(
        &self,
        path: &str,
        host: String,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Completes an interrupted update of a standby copy, and returns its state. Returns `None` if there is no copy that
    /// was ever complete.
    fn complete_update(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<StandbyCopy>, Failure>> + Send;

    /// Returns the state of a standby copy without its missing parts, or `None` if none is left. Changes nothing.
    fn present_parts(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<StandbyCopy>, Failure>> + Send;

    /// Like [`Self::complete_update`], but also looks at every file for damage.
    fn stored_copy(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<StoredCopy>, Failure>> + Send;

    /// Returns why a log that continues a standby copy may lack commits. Changes nothing.
    fn check_log(
        &self,
        name: &str,
        copy: &StandbyCopy,
        log: &CopyLog,
    ) -> impl Future<Output = Result<Option<String>, Failure>> + Send;

    /// Adds the logs that continue a standby copy to some of its parts. Returns for each database why commits may be
    /// missing.
    fn install_logs(
        &self,
        name: &str,
        copy: &StandbyCopy,
        parts: &BTreeSet<String>,
    ) -> impl Future<Output = Result<BTreeMap<String, Option<String>>, Failure>> + Send;

    /// Deletes a standby copy, if it exists.
    fn remove_copy(&self, name: &str) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Returns the request for an entry of [`Revision::data_specs`](muster_model::Revision::data_specs).
pub fn request(app: &str, key: &str, spec: VolumeSpec) -> CreateVolume {
    let (app, key) = split_foreign_key(key).unwrap_or((app, key));
    CreateVolume { app: app.to_owned(), key: key.to_owned(), spec }
}
