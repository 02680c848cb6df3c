//! Replaces the content of a mount point, such as a ZFS dataset, which cannot be renamed. All methods block, except for
//! [`Swaps::check`].
//!
//! The files are copied instead, and a record on the disk makes that as atomic as a rename. While the record exists, nothing
//! may use either folder. After a crash, [`Swaps::recover`] undoes a swap, or completes one that had reached its last stage.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::disk::{lock, remove_index, sync_parent};
use crate::size::disk_usage;
use muster_logic::host::disk_pressure::Space;
use muster_os::write_private;
use muster_sync::{Likeness, Mark, Pass, Progress, empty_folder, if_exists};

const FILE: &str = "swaps.json";
/// How long a size is trusted once it has proved too large. Callers retry within seconds, and measuring reads every folder.
const REMEASURE_INTERVAL: Duration = Duration::from_secs(600);
/// Size in bytes up to which a mount point is saved even on a disk that is almost full, so that a failover still works.
const BLANK_SIZE_MAX: u64 = 1 << 20;

/// The swaps that have begun on this host.
#[derive(Debug)]
pub(crate) struct Swaps {
    file: PathBuf,
    /// By mount point. An error if the file is damaged.
    pending: Mutex<Result<BTreeMap<PathBuf, Swap>, String>>,
    /// The mount points that a thread is working on.
    claimed: Mutex<BTreeSet<PathBuf>>,
    /// Serializes writes, so that readers need not wait for the disk.
    writing: Mutex<()>,
    /// The size of each folder that did not fit on the other disk.
    oversized: Mutex<BTreeMap<PathBuf, (Instant, u64)>>,
    /// Why the last attempt to end each swap failed.
    failures: Mutex<BTreeMap<PathBuf, String>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Swap {
    /// The folder whose files the mount point gets.
    other: PathBuf,
    /// Identify the mount point and the parent of that folder, whose disks may be missing after a reboot.
    marks: [Mark; 2],
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    /// The files of the mount point are being copied to a spare folder. Both sides are unchanged.
    Saving,
    /// The mount point is being filled. Only the spare folder has its old files.
    Filling,
    /// The mount point is complete, and the spare folder is taking the place of the other folder.
    Committed,
}

/// Keeps other threads away from a mount point until it is dropped.
struct Claim<'s>(&'s Swaps, PathBuf);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        lock(&self.0.claimed).remove(&self.1);
    }
}

impl Swaps {
    pub(crate) fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE);
        let read = if_exists(fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?)));
        let pending = read.map(Option::unwrap_or_default).map_err(|error| {
            format!("cannot read `{}` ({error}); repair it, and restart the agent", file.display())
        });
        let (claimed, writing, oversized, failures) = Default::default();
        Self { file, pending: Mutex::new(pending), claimed, writing, oversized, failures }
    }

    /// Fails if a path without links is in either folder of an unfinished swap.
    pub(crate) fn check(&self, path: &Path) -> io::Result<()> {
        let pending = self.all()?;
        let mut all = pending.iter();
        match all.find(|(mount, swap)| path.starts_with(mount) || path.starts_with(&swap.other)) {
            Some((mount, _)) => Err(self.busy(mount)),
            None => Ok(()),
        }
    }

    /// Returns true if no swap is unfinished.
    pub(crate) fn is_idle(&self) -> bool {
        lock(&self.pending).as_ref().is_ok_and(BTreeMap::is_empty)
    }

    /// Exchanges the files of a mount point and of another folder. Both paths are without links.
    ///
    /// # Errors
    ///
    /// If a disk fails or lacks the space. [`Swaps::check`] then fails until the swap is undone or completed.
    pub(crate) fn exchange(&self, mount: &Path, other: &Path) -> io::Result<()> {
        let _claim = self.claim(mount).ok_or_else(|| self.busy(mount))?;
        self.check(mount)?;
        self.check(other)?;
        let swap = self.begin(mount, other)?;
        if let Err(error) = self.fill(mount, swap) {
            if let Err(error) = self.settle(mount) {
                tracing::error!(%error, mount = %mount.display(), "cannot undo a swap yet");
            }
            return Err(error);
        }
        self.settle(mount)
    }

    /// Undoes or completes the swaps that were interrupted.
    pub(crate) fn recover(&self) -> io::Result<()> {
        let mounts = self.all()?.into_keys();
        let claims = mounts.filter_map(|mount| self.claim(&mount));
        // One missing disk must not hold up the others.
        Vec::from_iter(claims.map(|claim| self.settle(&claim.1))).into_iter().collect()
    }

    fn begin(&self, mount: &Path, other: &Path) -> io::Result<Swap> {
        if !other.symlink_metadata()?.is_dir() {
            return Err(io::Error::other("a file cannot take the place of a mount point"));
        }
        let parent = other.parent().unwrap_or(other);
        // Without a reserve, data that belongs on a large disk could fill the system disk.
        let beside = space_of(parent)?;
        let room = beside.free.saturating_sub(beside.low_watermark()).max(BLANK_SIZE_MAX);
        let saved = self.check_room(mount, parent, room)?;
        check_fit(mount, disk_usage(other).bytes.saturating_sub(saved))?;
        let marks = [Mark::read(mount)?, Mark::read(parent)?];
        let swap = Swap { other: other.to_owned(), marks, stage: Stage::Saving };
        self.store(mount, Some(&swap)).map(|()| swap)
    }

    fn fill(&self, mount: &Path, swap: Swap) -> io::Result<()> {
        let spare = swap.spare();
        fs::create_dir(&spare)?;
        replace(&spare, mount)?;
        sync_parent(&spare)?;
        self.store(mount, Some(&Swap { stage: Stage::Filling, ..swap.clone() }))?;
        check_disk(mount, &swap.marks[0])?;
        replace(mount, &swap.other)?;
        check_disk(mount, &swap.marks[0])?;
        self.store(mount, Some(&Swap { stage: Stage::Committed, ..swap }))
    }

    /// Like [`Self::try_settle`], and keeps a failure for [`Self::check`] to report.
    fn settle(&self, mount: &Path) -> io::Result<()> {
        let result = self.try_settle(mount);
        let mut failures = lock(&self.failures);
        failures.remove(mount);
        failures.extend(result.as_ref().err().map(|error| (mount.to_owned(), error.to_string())));
        result
    }

    /// Ends a swap from whichever stage it has reached. Can be repeated after a crash at any point.
    fn try_settle(&self, mount: &Path) -> io::Result<()> {
        let Some(swap) = self.all()?.remove(mount) else { return Ok(()) };
        let spare = swap.spare();
        check_disk(spare.parent().unwrap_or(&spare), &swap.marks[1])?;
        // A write that has failed may have reached the disk with a later stage.
        self.store(mount, Some(&swap))?;
        match swap.stage {
            Stage::Saving => remove_folder(&spare)?,
            Stage::Filling => {
                check_disk(mount, &swap.marks[0])?;
                // Make sure that the spare exists before emptying the mount point.
                spare.symlink_metadata()?;
                replace(mount, &spare)?;
                self.store(mount, Some(&Swap { stage: Stage::Saving, ..swap }))?;
                remove_folder(&spare)?;
            }
            Stage::Committed if spare.try_exists()? => {
                remove_folder(&swap.other)?;
                fs::rename(&spare, &swap.other)?;
            }
            Stage::Committed => {}
        }
        sync_parent(&spare)?;
        self.store(mount, None)
    }

    /// Returns the size of a folder. Fails if that exceeds the `room` on the disk at `to`.
    fn check_room(&self, folder: &Path, to: &Path, room: u64) -> io::Result<u64> {
        let known = lock(&self.oversized).remove(folder);
        let known = known.filter(|(at, size)| at.elapsed() < REMEASURE_INTERVAL && *size > room);
        let (at, size) = known.unwrap_or_else(|| (Instant::now(), disk_usage(folder).bytes));
        if size <= room {
            return Ok(size);
        }
        lock(&self.oversized).insert(folder.to_owned(), (at, size));
        let ([folder, to], [size, room]) =
            ([folder, to].map(Path::display), [size, room].map(|bytes| bytes / 1_000_000));
        let message =
            format!("a copy of `{folder}` needs {size} MB, but `{to}` only has room for {room} MB");
        Err(io::Error::new(io::ErrorKind::StorageFull, message))
    }

    fn busy(&self, mount: &Path) -> io::Error {
        let state = match lock(&self.failures).get(mount) {
            Some(reason) => format!("cannot be replaced: {reason}"),
            None => "are being replaced".to_owned(),
        };
        let message = format!("the files in `{}` {state}", mount.display());
        io::Error::new(io::ErrorKind::ResourceBusy, message)
    }

    fn all(&self) -> io::Result<BTreeMap<PathBuf, Swap>> {
        lock(&self.pending).clone().map_err(io::Error::other)
    }

    fn claim(&self, mount: &Path) -> Option<Claim<'_>> {
        let is_free = lock(&self.claimed).insert(mount.to_owned());
        is_free.then(|| Claim(self, mount.to_owned()))
    }

    fn store(&self, mount: &Path, swap: Option<&Swap>) -> io::Result<()> {
        let _writing = lock(&self.writing);
        let mut all = self.all()?;
        all.remove(mount);
        all.extend(swap.map(|swap| (mount.to_owned(), swap.clone())));
        write_private(&self.file.with_extension("new"), &self.file, &serde_json::to_vec(&all)?)?;
        *lock(&self.pending) = Ok(all);
        Ok(())
    }
}

impl Swap {
    /// Returns the folder that gets the old files of the mount point.
    fn spare(&self) -> PathBuf {
        let mut name = OsString::from(".");
        name.extend([self.other.file_name().unwrap_or_default(), ".muster-swap".as_ref()]);
        self.other.with_file_name(name)
    }
}

/// Fails if a mount point has no room for this many more bytes.
pub(crate) fn check_fit(mount: &Path, size: u64) -> io::Result<()> {
    let free = space_of(mount)?.free;
    if size <= free {
        return Ok(());
    }
    let (mount, [size, free]) = (mount.display(), [size, free].map(|bytes| bytes / 1_000_000));
    let message = format!(
        "the data needs {size} MB, but the mount point `{mount}` only has {free} MB free; enlarge or unmount it"
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}

fn space_of(path: &Path) -> io::Result<Space> {
    let disk = rustix::fs::statvfs(path)?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|n| n.saturating_mul(disk.f_frsize));
    Ok(Space { free, size })
}

fn check_disk(folder: &Path, mark: &Mark) -> io::Result<()> {
    match if_exists(Mark::read(folder))?.map(|found| mark.compare(&found)) {
        Some(Likeness::Same) => Ok(()),
        Some(Likeness::Older | Likeness::Other) | None => Err(io::Error::other(format!(
            "the disk at `{}` is missing or has been replaced",
            folder.display()
        ))),
    }
}

/// Gives a folder the files and attributes of another folder, durably.
fn replace(folder: &Path, source: &Path) -> io::Result<()> {
    empty_folder(folder)?;
    muster_sync::copy(source, folder, Pass::Last, &Progress::default(), UnixStream::pair()?)
}

fn remove_folder(folder: &Path) -> io::Result<()> {
    if if_exists(folder.symlink_metadata())?.is_some() {
        empty_folder(folder)?;
        fs::remove_dir(folder)?;
    }
    remove_index(folder)
}

#[cfg(test)]
mod tests;
