//! The paths that muster manages on this host. It changes no path that is not on this list.
//!
//! An *original* is a folder or file that services mount; its key is its path. All other entries are copies beside one.
//! When an original moves away, a dangling link takes its place, which names the new host. Nothing can be created
//! through it, so neither Docker nor a person can start over there by accident.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use crate::disk::lock;
use crate::identity::Absence;
use crate::known_data::KnownData;
use crate::mounts::{MOUNT_TABLE, mount_points, share};
use muster_docker::Labelled;
use muster_logic::volumes::folders::{ON_FILE_SERVER, SPECIAL_FILE};
use muster_model::{is_os_path, is_within};
use muster_swarm::write_private;
use muster_sync::if_exists;

const FILE: &str = "folders.json";
/// Target of the link, followed by the name of the host.
const MARKER_PREFIX: &str = "/proc/muster/moved-to-";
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
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Labels {
    app: String,
    key: String,
}

impl Folders {
    /// An unreadable list is treated as empty, which leaves all copies alone. Originals are adopted again.
    pub(crate) fn load(data_dir: &Path, known: Arc<KnownData>) -> Self {
        let file = data_dir.join(FILE);
        let read = if_exists(fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?)));
        let entries = read.inspect_err(|error| tracing::error!(%error, "cannot read {FILE}"));
        let entries = Mutex::new(entries.ok().flatten().unwrap_or_default());
        Self { file, entries, writing: Mutex::default(), blocked: Mutex::default(), known }
    }

    /// Returns all entries, including those whose disk is not mounted.
    pub fn all(&self) -> Vec<Labelled> {
        let entries = lock(&self.entries).clone().into_iter();
        entries.map(|(name, Labels { app, key })| Labelled { name, app, key }).collect()
    }

    /// Returns true if a path is listed as an original.
    pub fn is_original(&self, path: &str) -> bool {
        lock(&self.entries).get(path).is_some_and(|labels| labels.key == path)
    }

    /// Returns the paths that this host cannot use, with the reasons.
    pub fn blocked(&self) -> BTreeMap<String, String> {
        lock(&self.blocked).clone()
    }

    /// Replaces these.
    pub fn set_blocked(&self, blocked: BTreeMap<String, String>) {
        *lock(&self.blocked) = blocked;
    }

    /// Returns true for an original that exists, and for a listed copy even after its content was renamed.
    pub fn has(&self, path: &str) -> io::Result<bool> {
        if !lock(&self.entries).contains_key(path) {
            return Ok(false);
        }
        refuse(self.obstacle(path)?)?;
        Ok(!self.is_original(path) || exists(path)?)
    }

    /// Lists a path that services use on this host, if it exists. Returns why it cannot be managed.
    pub fn adopt(&self, path: &str, app: String) -> io::Result<Option<String>> {
        remove_marker(path)?;
        let obstacle = self.obstacle(path)?;
        if obstacle.is_none() && !self.is_original(path) && exists(path)? {
            self.set(path, Some(Labels { app, key: path.to_owned() }))?;
        }
        Ok(obstacle)
    }

    /// Returns why data of another host cannot be put at a path.
    pub fn conflict(&self, path: &str) -> io::Result<Option<String>> {
        if let Some(obstacle) = self.obstacle(path)?.or(self.missing_disk(path)?) {
            return Ok(Some(obstacle));
        }
        let is_taken =
            exists(path)? && (!Path::new(path).is_dir() || fs::read_dir(path)?.next().is_some());
        Ok(is_taken.then(|| "already exists".to_owned()))
    }

    /// Returns why nothing may be written at a path: it would go to the system's disk, and be hidden later.
    pub fn missing_disk(&self, path: &str) -> io::Result<Option<String>> {
        let disk = self.known.unmounted_disk(path)?;
        Ok(disk.map(|disk| Absence::AwaitsDisk(disk).to_string()))
    }

    pub(crate) fn create(&self, path: &str, app: String, key: String) -> io::Result<()> {
        refuse(self.missing_disk(path)?)?;
        if !self.has(path)? {
            refuse(self.conflict(path)?)?;
            self.set(path, Some(Labels { app, key }))?;
        }
        if exists(path)? {
            return Ok(());
        }
        remove_marker(path)?;
        DirBuilder::new().recursive(true).mode(PRIVATE_MODE).create(path)?;
        sync_parent(path)
    }

    pub(crate) fn remove(&self, path: &str) -> io::Result<()> {
        refuse(self.missing_disk(path)?)?;
        if self.has(path)? && exists(path)? {
            match (self.is_original(path), Path::new(path).is_dir()) {
                (true, _) => fs::remove_dir(path),
                (false, true) => {
                    muster_sync::empty_folder(path.as_ref()).and_then(|()| fs::remove_dir(path))
                }
                (false, false) => fs::remove_file(path),
            }?;
        }
        if let Some((parent, name)) = path.rsplit_once('/') {
            if_exists(fs::remove_file(format!("{parent}/.{name}.muster-index")))?;
        }
        self.release(path)
    }

    /// Takes a path off the list, and leaves its files alone.
    pub fn release(&self, path: &str) -> io::Result<()> {
        self.set(path, None)
    }

    /// Leaves a link that names the host with the current copy, unless something else is at the path.
    pub fn mark_moved(&self, path: &str, host: &str) -> io::Result<()> {
        if exists(path)? || marker(path).as_deref() == Some(host) {
            return Ok(());
        }
        remove_marker(path)?;
        // The user may have removed the project folder.
        if_exists(symlink(format!("{MARKER_PREFIX}{host}"), path).and_then(|()| sync_parent(path)))
            .map(drop)
    }

    /// Returns why a path cannot be renamed or replaced.
    pub fn obstacle(&self, path: &str) -> io::Result<Option<String>> {
        let mounts = fs::read_to_string(MOUNT_TABLE)?;
        // First, because a server that is down blocks every access.
        if share(path, &mounts).is_some() {
            return Ok(Some(ON_FILE_SERVER.to_owned()));
        }
        let real = resolve_parents(path)?;
        let kind = if_exists(fs::symlink_metadata(path))?
            .filter(|_| marker(path).is_none())
            .map(|found| found.file_type());
        let state = self.file.parent().unwrap_or(&self.file).to_string_lossy();
        let reason = if is_os_path(&real) || is_within(&state, &real) || is_within(&real, &state) {
            "belongs to the system"
        } else if muster_sync::is_docker_data(path.as_ref()) {
            "is the folder of a Docker volume"
        } else if kind.is_some_and(|kind| kind.is_symlink()) {
            "is a symbolic link"
        } else if kind.is_some_and(|kind| !kind.is_dir() && !kind.is_file()) {
            SPECIAL_FILE
        } else if share(&real, &mounts).is_some() {
            ON_FILE_SERVER
        } else {
            let inner = mount_points(&mounts).filter(|at| is_within(at, &real)).min();
            return Ok(inner.map(|at| {
                if at == real {
                    "is a mount point".to_owned()
                } else {
                    format!("contains the mount point `{at}`")
                }
            }));
        };
        Ok(Some(reason.to_owned()))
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

/// Returns true if anything but our link is at a path. Blocks.
pub fn exists(path: &str) -> io::Result<bool> {
    Ok(if_exists(fs::symlink_metadata(path))?.is_some() && marker(path).is_none())
}

fn marker(path: &str) -> Option<String> {
    Some(fs::read_link(path).ok()?.to_str()?.strip_prefix(MARKER_PREFIX)?.to_owned())
}

/// Removes our link, if it is at a path. Blocks.
pub fn remove_marker(path: &str) -> io::Result<()> {
    marker(path).map_or(Ok(()), |_| fs::remove_file(path))
}

/// Resolves the links in those parents of a path that exist.
fn resolve_parents(path: &str) -> io::Result<String> {
    for (end, _) in path.rmatch_indices('/').filter(|(end, _)| *end > 0) {
        if let Some(parent) = if_exists(fs::canonicalize(&path[..end]))? {
            return Ok(parent.join(&path[end + 1..]).to_string_lossy().into_owned());
        }
    }
    Ok(path.to_owned())
}

fn sync_parent(path: &str) -> io::Result<()> {
    Path::new(path).parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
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
                    .create(path, "shop".into(), path.into())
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
            folders.create(path, "shop".into(), path.into()).unwrap();
            assert!(Path::new(path).is_dir(), "it can move back");
        });
    }

    #[test]
    fn copy_that_became_a_link_is_not_followed() {
        with_path(|folders, path| {
            let other = tempfile::tempdir().unwrap();
            fs::write(other.path().join("photo"), "").unwrap();
            folders.create(path, "shop".into(), "copy".into()).unwrap();
            fs::remove_dir(path).unwrap();
            symlink(other.path(), path).unwrap();
            assert!(folders.has(path).is_err() && folders.remove(path).is_err());
            assert!(other.path().join("photo").exists());
        });
    }
}
