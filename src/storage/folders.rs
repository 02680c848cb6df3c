//! The paths that muster manages on this host. muster changes no path that is not on this list.
//!
//! An *original* is a folder or file that services mount; its key is its path. All other entries are copies beside an
//! original.
//!
//! If the path of an original is a symbolic link, its copies are beside the target, so that they are on its disk. Each
//! copy also gets a link under its usual name. muster never follows these links, because containers may replace them.

mod links;
mod placing;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

pub use self::links::{exists, remove_marker};
use self::links::{follow, is_link, marker, resolve_parents, set_marker};
use crate::disk::{clear_blank, is_blank, lock, remove_index, sync_parent};
use crate::identity::Absence;
use crate::known_data::KnownData;
use crate::mounts::{MOUNT_TABLE, is_mount_point, mount_points, share};
use crate::swaps::Swaps;
use muster_docker::Labelled;
use muster_logic::volumes::folders::{ON_FILE_SERVER, SPECIAL_FILE};
use muster_logic::volumes::protection::is_host_path;
use muster_model::{is_os_path, is_within};
use muster_os::write_private;
use muster_sync::if_exists;

const FILE: &str = "folders.json";
/// Why data cannot be put at a path that has other files.
pub const ALREADY_EXISTS: &str = "already exists";
/// Why a copy cannot be used.
const IS_LINK: &str = "is a symbolic link";
/// Mode of new folders. The permissions of the original's parents are unknown here.
const PRIVATE_MODE: u32 = 0o700;

/// The managed paths. Methods that return a result block.
#[derive(Debug)]
pub struct Folders {
    file: PathBuf,
    entries: Mutex<BTreeMap<String, Labels>>,
    /// Serializes writes, so that readers need not wait for the disk.
    writing: Mutex<()>,
    blocked: Mutex<BTreeMap<String, String>>,
    known: Arc<KnownData>,
    swaps: Swaps,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Labels {
    app: String,
    key: String,
    /// Where a copy is, if its original is a link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<String>,
}

impl Folders {
    /// An unreadable list is treated as empty, which leaves all copies alone. Originals are adopted again.
    pub(crate) fn load(data_dir: &Path, known: Arc<KnownData>) -> Self {
        let file = data_dir.join(FILE);
        let read = if_exists(fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?)));
        let entries = read.inspect_err(|error| tracing::error!(%error, "cannot read {FILE}"));
        let entries = Mutex::new(entries.ok().flatten().unwrap_or_default());
        let (writing, blocked) = Default::default();
        Self { file, entries, writing, blocked, known, swaps: Swaps::load(data_dir) }
    }

    /// Returns all entries, including those whose disk is not mounted.
    pub fn all(&self) -> Vec<Labelled> {
        let entries = lock(&self.entries).clone().into_iter();
        entries.map(|(name, Labels { app, key, .. })| Labelled { name, app, key }).collect()
    }

    /// Returns true if a path is listed as an original.
    pub fn is_original(&self, path: &str) -> bool {
        lock(&self.entries).get(path).is_some_and(|labels| labels.key == path)
    }

    /// Returns the paths that this host cannot use, with the reasons.
    pub fn blocked(&self) -> BTreeMap<String, String> {
        lock(&self.blocked).clone()
    }

    /// Replaces the list of blocked paths.
    pub fn set_blocked(&self, blocked: BTreeMap<String, String>) {
        *lock(&self.blocked) = blocked;
    }

    /// Returns where the files of a copy are. Does not block.
    pub fn copy_location(&self, path: &str) -> String {
        let at = lock(&self.entries).get(path).and_then(|labels| labels.at.clone());
        at.unwrap_or_else(|| path.to_owned())
    }

    /// Returns where the files of a path are, or would be.
    pub fn location(&self, path: &str) -> io::Result<String> {
        if self.is_copy(path) { Ok(self.copy_location(path)) } else { follow(path) }
    }

    fn is_copy(&self, path: &str) -> bool {
        lock(&self.entries).get(path).is_some_and(|labels| labels.key != path)
    }

    /// Returns true for an original that exists, and for a listed copy even after its content was renamed.
    pub fn has(&self, path: &str) -> io::Result<bool> {
        if !lock(&self.entries).contains_key(path) {
            return Ok(false);
        }
        refuse(self.obstacle(path)?)?;
        self.check_settled(path)?;
        Ok(!self.is_original(path) || exists(path)?)
    }

    /// Lists a path that services use on this host, if it exists. Returns why it cannot be managed.
    pub fn adopt(&self, path: &str, app: String) -> io::Result<Option<String>> {
        remove_marker(path)?;
        let obstacle = self.obstacle(path)?;
        if obstacle.is_none() && !self.is_original(path) && exists(path)? {
            self.set(path, Some(Labels { app, key: path.to_owned(), at: None }))?;
        }
        Ok(obstacle)
    }

    /// Returns why data of another host cannot be put at a path.
    pub fn conflict(&self, path: &str) -> io::Result<Option<String>> {
        if let Some(obstacle) = self.obstacle(path)?.or(self.missing_disk(path)?) {
            return Ok(Some(obstacle));
        }
        self.check_settled(path)?;
        let is_taken = exists(path)? && (!Path::new(path).is_dir() || !is_blank(path.as_ref())?);
        Ok(is_taken.then(|| ALREADY_EXISTS.to_owned()))
    }

    /// Returns why nothing may be written at a path: it would go to the system's disk, and be hidden later.
    pub fn missing_disk(&self, path: &str) -> io::Result<Option<String>> {
        let location = self.location(path)?;
        let mut disk = self.known.unmounted_disk(path)?;
        if disk.is_none() && location != path {
            disk = self.known.unmounted_disk(&location)?;
        }
        if let Some(disk) = disk {
            return Ok(Some(Absence::AwaitsDisk(disk).to_string()));
        }
        let parent = Path::new(&location).parent().filter(|_| is_link(path) && !self.is_copy(path));
        let missing = parent.filter(|parent| !parent.exists());
        Ok(missing
            .map(|parent| format!("is a link into the missing folder `{}`", parent.display())))
    }

    /// Creates a folder. `original` is the path that it is a copy of, if any.
    pub(crate) fn create(
        &self,
        path: &str,
        (app, key): (String, String),
        original: Option<&str>,
    ) -> io::Result<()> {
        refuse(self.missing_disk(path)?)?;
        if !self.has(path)? {
            let at = original.map_or(Ok(None), |original| self.beside_target(path, original))?;
            for place in at.as_deref().into_iter().chain([path]) {
                refuse((key != path && is_link(place)).then(|| IS_LINK.to_owned()))?;
                refuse(self.conflict(place)?)?;
            }
            self.set(path, Some(Labels { app, key, at }))?;
        }
        let location = self.location(path)?;
        if !exists(&location)? {
            remove_marker(&location)?;
            DirBuilder::new().recursive(true).mode(PRIVATE_MODE).create(&location)?;
            sync_parent(location.as_ref())?;
        }
        if self.is_copy(path) && location != path {
            if_exists(fs::remove_file(path))?;
            symlink(location, path)?;
        }
        Ok(())
    }

    /// Returns the place for a copy whose original is a link.
    fn beside_target(&self, copy: &str, original: &str) -> io::Result<Option<String>> {
        if !is_link(original) {
            return Ok(None);
        }
        refuse(self.obstacle(original)?.or(self.missing_disk(original)?))?;
        let target = follow(original)?;
        let [copy, link, last] =
            [copy, original, &target].map(|path| path.rsplit('/').next().unwrap_or_default());
        let parent = target.strip_suffix(last).unwrap_or_default();
        Ok(Some(format!("{parent}{}", copy.replacen(link, last, 1))))
    }

    pub(crate) fn remove(&self, path: &str) -> io::Result<()> {
        refuse(self.missing_disk(path)?)?;
        let location = self.location(path)?;
        let folder = Path::new(&location);
        let is_listed = lock(&self.entries).contains_key(path);
        if self.has(path)? && exists(&location)? {
            match (self.is_original(path), folder.is_dir()) {
                (true, true) if is_mount_point(folder)? && is_blank(folder)? => Ok(()),
                (true, _) => clear_blank(folder).and_then(|()| fs::remove_dir(folder)),
                (false, true) => {
                    muster_sync::empty_folder(folder).and_then(|()| fs::remove_dir(folder))
                }
                (false, false) => fs::remove_file(folder),
            }?;
        }
        if self.is_copy(path) && fs::read_link(path).is_ok_and(|target| target == folder) {
            fs::remove_file(path)?;
        }
        remove_index(folder)?;
        // Sync the deletion first. Otherwise, a power cut could restore the folder unlisted, blocking later copies.
        for removed in [folder, path.as_ref()].into_iter().filter(|_| is_listed) {
            if_exists(sync_parent(removed))?;
        }
        self.release(path)
    }

    /// Takes a path off the list, and leaves its files alone.
    pub fn release(&self, path: &str) -> io::Result<()> {
        self.set(path, None)
    }

    /// Leaves a link that names the host with the current copy, unless something else is at the path.
    pub fn mark_moved(&self, path: &str, host: &str) -> io::Result<()> {
        set_marker(path, host)
    }

    /// Returns why the files at a path cannot be copied or replaced.
    pub fn obstacle(&self, path: &str) -> io::Result<Option<String>> {
        let mounts = fs::read_to_string(MOUNT_TABLE)?;
        // First, because a server that is down blocks every access.
        if share(path, &mounts).is_some() {
            return Ok(Some(ON_FILE_SERVER.to_owned()));
        }
        let real = resolve_parents(&self.location(path)?)?;
        if share(&real, &mounts).is_some() {
            return Ok(Some(ON_FILE_SERVER.to_owned()));
        }
        let kind = if_exists(fs::symlink_metadata(&real))?
            .filter(|_| marker(&real).is_none())
            .map(|found| found.file_type());
        let state = self.file.parent().unwrap_or(&self.file).to_string_lossy();
        let is_plain_folder = kind.is_some_and(|kind| kind.is_dir()) && !self.is_copy(path);
        let reason = if is_os_path(&real) || is_within(&state, &real) || is_within(&real, &state) {
            "belongs to the system"
        } else if [path, &real].iter().any(|path| muster_sync::is_docker_data(path.as_ref())) {
            "is the folder of a Docker volume"
        } else if kind.is_some_and(|kind| kind.is_symlink()) {
            IS_LINK
        } else if kind.is_some_and(|kind| !kind.is_dir() && !kind.is_file()) {
            SPECIAL_FILE
        } else if is_link(path) && is_host_path(&real) {
            "belongs to the system"
        } else if !is_plain_folder && mount_points(&mounts).any(|at| at == real) {
            "is a mount point"
        } else {
            let inner = mount_points(&mounts).filter(|at| *at != real && is_within(at, &real));
            let inner = inner.min().map(|at| format!("contains the mount point `{at}`"));
            return Ok(inner.or_else(|| self.alias(path, &real)));
        };
        Ok(Some(reason.to_owned()))
    }

    /// Reports a link whose target overlaps another original. Their services would neither pause nor move together.
    fn alias(&self, path: &str, real: &str) -> Option<String> {
        if !is_link(path) || lock(&self.entries).contains_key(path) {
            return None;
        }
        let mut originals = self.all().into_iter().filter(|it| it.key == it.name);
        let other = originals.find(|other| {
            let theirs = follow(&other.name).and_then(|theirs| resolve_parents(&theirs));
            theirs.is_ok_and(|theirs| is_within(&theirs, real) || is_within(real, &theirs))
        })?;
        Some(format!("is a link to the same files as `{}`", other.name))
    }

    fn set(&self, path: &str, labels: Option<Labels>) -> io::Result<()> {
        let _writing = lock(&self.writing);
        let mut entries = lock(&self.entries).clone();
        if entries.remove(path) == labels {
            return Ok(());
        }
        entries.extend(labels.map(|labels| (path.to_owned(), labels)));
        write_private(
            &self.file.with_extension("new"),
            &self.file,
            &serde_json::to_vec(&entries)?,
        )?;
        *lock(&self.entries) = entries;
        Ok(())
    }
}

fn refuse(reason: Option<String>) -> io::Result<()> {
    reason.map_or(Ok(()), |reason| Err(io::Error::other(format!("it {reason} on this host"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(data_dir: &Path) -> Folders {
        Folders::load(data_dir, Arc::new(KnownData::load(data_dir)))
    }

    /// Runs a test with the path of a folder that does not exist yet.
    fn with_path(test: impl FnOnce(&Folders, &str)) {
        let [state, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let folders = load(state.path());
        test(&folders, disk.path().join("data").to_str().unwrap());
        assert_eq!(load(state.path()).all(), folders.all(), "the list survives a restart");
    }

    #[test]
    fn files_of_users_are_neither_replaced_nor_deleted() {
        with_path(|folders, path| {
            let photo = Path::new(path).join("photo");
            fs::create_dir_all(&photo).unwrap();
            assert!(
                folders
                    .create(path, ("shop".into(), path.into()), None)
                    .unwrap_err()
                    .to_string()
                    .contains("already exists")
            );
            folders.remove(path).unwrap();
            folders.mark_moved(path, "h2").unwrap();
            assert_eq!(folders.adopt(path, "shop".into()).unwrap(), None);
            assert!(folders.remove(path).is_err());
            assert!(photo.exists() && folders.has(path).unwrap());
        });
    }

    #[test]
    fn nothing_can_be_written_where_a_folder_was() {
        with_path(|folders, path| {
            folders.mark_moved(path, "h2").unwrap();
            folders.mark_moved(path, "h3").unwrap();
            assert_eq!(marker(path).unwrap(), "h3");
            assert!(fs::write(path, "").is_err() && fs::create_dir_all(path).is_err());
            folders.create(path, ("shop".into(), path.into()), None).unwrap();
            assert!(Path::new(path).is_dir(), "it can move back");
        });
    }

    #[test]
    fn copies_of_a_link_are_beside_its_target() {
        with_path(|folders, path| {
            let disk = tempfile::tempdir().unwrap();
            let (target, copy) = (disk.path().join("photos"), format!("{path}.incoming"));
            fs::create_dir_all(target.join("photo")).unwrap();
            symlink(&target, path).unwrap();
            assert_eq!(folders.adopt(path, "shop".into()).unwrap(), None);
            folders.create(&copy, ("shop".into(), path.into()), Some(path)).unwrap();
            let location = disk.path().join("photos.incoming");
            folders.rename(&target, &location).unwrap();
            assert!(Path::new(&copy).join("photo").exists() && !folders.has(path).unwrap());
            folders.remove(path).unwrap();
            folders.mark_moved(path, "h2").unwrap();
            assert!(fs::create_dir_all(path).is_err() && fs::read_link(path).unwrap() == target);

            let foreign = tempfile::tempdir().unwrap();
            fs::write(foreign.path().join("photo"), "").unwrap();
            fs::remove_file(&copy).and_then(|()| symlink(foreign.path(), &copy)).unwrap();
            folders.remove(&copy).unwrap();
            assert!(!location.exists() && foreign.path().join("photo").exists());
        });
    }

    #[test]
    fn link_is_judged_by_its_target() {
        with_path(|folders, path| {
            let listed = format!("{path}-listed");
            fs::create_dir(&listed).unwrap();
            folders.adopt(&listed, "shop".into()).unwrap();
            for (target, expected) in [
                ("/etc", "belongs to the system"),
                ("/etc/ssl/..", "belongs to the system"),
                ("/var/lib/docker/image", "belongs to the system"),
                ("data-listed/", "is a link to the same files as"),
                ("unmounted/photos", "is a link into the missing folder"),
            ] {
                symlink(target, path).unwrap();
                let reason = folders.conflict(path).unwrap().unwrap_or_default();
                assert!(reason.starts_with(expected), "{target}: {reason}");
                fs::remove_file(path).unwrap();
            }
        });
    }

    #[test]
    fn copy_that_became_a_link_is_not_followed() {
        with_path(|folders, path| {
            let other = tempfile::tempdir().unwrap();
            fs::write(other.path().join("photo"), "").unwrap();
            folders.create(path, ("shop".into(), "copy".into()), None).unwrap();
            fs::remove_dir(path).unwrap();
            symlink(other.path(), path).unwrap();
            assert!(folders.has(path).is_err() && folders.remove(path).is_err());
            assert!(other.path().join("photo").exists());
        });
    }
}
