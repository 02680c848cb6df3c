//! Copies folders on one host, and keeps services away from volumes. The services start again whatever happens.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use muster_sync::{Pass, Progress};

use crate::cluster::Cluster;
use muster_logic::core::{Event, Freeze};
use muster_storage::size::disk_usage;
use muster_storage::{blocking, space_of};

/// Once a pass has copied less than this, the services can be stopped, because little is left to copy.
const FINAL_PASS_THRESHOLD: u64 = 64_000_000;
/// Maximum number of passes while services run.
const PASSES_MAX: usize = 4;

impl Cluster {
    /// Does something while services stay away from volumes.
    pub(crate) async fn while_frozen<T>(
        &self,
        volumes: BTreeMap<String, Freeze>,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        self.core.event(Event::Frozen(volumes)).await;
        let result = AssertUnwindSafe(work).catch_unwind().await;
        self.core.event(Event::Frozen(BTreeMap::new())).await;
        result.unwrap_or_else(|_| Err("bug: the copy panicked".to_owned()))
    }
}

/// Describes a disk that has no room for its copies. With `has_reserve`, the copies must not leave it almost full
/// either.
pub(crate) async fn space_shortage(
    folders: Vec<(PathBuf, PathBuf)>,
    has_reserve: bool,
) -> Result<Option<String>, String> {
    let measure = move || {
        let mut disks = BTreeMap::new();
        for (from, to) in &folders {
            let Some(space) = space_of(to) else { continue };
            let reserve = if has_reserve { space.low_watermark() } else { 0 };
            let (needed, _) = disks.entry(to.metadata()?.dev()).or_insert((reserve, space.free));
            if !muster_sync::can_clone(from, to) {
                *needed += disk_usage(from).bytes.saturating_sub(disk_usage(to).bytes);
            }
        }
        Ok(disks.into_values().find(|(needed, free)| free < needed))
    };
    let short = blocking(measure).await.map_err(|error| error.to_string())?;
    Ok(short.map(|(needed, free)| {
        let (needed, free) = (needed / 1_000_000, free / 1_000_000);
        format!("a copy needs {needed} MB, but only {free} MB are free")
    }))
}

/// Updates all copies until little is left to copy.
pub(crate) async fn copy_while_in_use(folders: &[(PathBuf, PathBuf)]) -> Result<(), String> {
    for _ in 0..PASSES_MAX {
        if copy_all(folders, Pass::Early).await? < FINAL_PASS_THRESHOLD {
            break;
        }
    }
    Ok(())
}

/// Updates all copies. Returns the number of copied bytes.
pub(crate) async fn copy_all(folders: &[(PathBuf, PathBuf)], pass: Pass) -> Result<u64, String> {
    let mut copied = 0;
    for (from, to) in folders {
        copied += copy(from.clone(), to.clone(), pass).await.map_err(|error| error.to_string())?;
    }
    Ok(copied)
}

/// Cancels a copy when dropped.
pub(super) struct CancelGuard(pub(super) UnixStream);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        // Fails if the copy has ended.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

async fn copy(from: PathBuf, to: PathBuf, pass: Pass) -> io::Result<u64> {
    let link = UnixStream::pair()?;
    let _cut = CancelGuard(link.0.try_clone()?);
    let progress = Arc::new(Progress::default());
    let copied = Arc::clone(&progress);
    let work = move || muster_sync::copy(&from, &to, pass, &copied, link);
    blocking(work).await?;
    Ok(progress.received.load(Ordering::Relaxed))
}

/// Writes restored files to the disk.
pub(super) async fn flush(folder: PathBuf) -> Result<(), String> {
    let flush = move || muster_sync::flush(&File::open(&folder)?);
    blocking(flush).await.map_err(|error| format!("cannot write to the disk: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_and_links_use_no_disk_space() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        std::fs::create_dir(path("inner")).unwrap();
        let data: Vec<u8> = std::iter::repeat_with(rand::random).take(1 << 20).collect();
        std::fs::write(path("inner/data"), data).unwrap();
        std::fs::hard_link(path("inner/data"), path("inner/same")).unwrap();
        std::os::unix::fs::symlink(path("inner"), path("link")).unwrap();
        File::create(path("sparse")).unwrap().set_len(200 << 30).unwrap();
        let usage = disk_usage(root.path());
        assert_eq!((usage.bytes >> 20, usage.n_entries), (1, 5));
    }

    #[tokio::test]
    async fn copy_matches_the_last_pass() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::fs::write(from.path().join("file"), "one").unwrap();
        let folders = [(from.path().to_owned(), to.path().to_owned())];
        assert_eq!(copy_all(&folders, Pass::Early).await.unwrap(), 3);
        std::fs::write(from.path().join("file"), "three").unwrap();
        copy_all(&folders, Pass::Last).await.unwrap();
        assert_eq!(std::fs::read_to_string(to.path().join("file")).unwrap(), "three");
    }
}
