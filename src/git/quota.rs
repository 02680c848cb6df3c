//! Limits the disk space that a download takes. A small repository can expand to any size, and the agent's state is on
//! the same disk.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;

use muster_api::ApiError;

/// Maximum size of the objects and files of a confined source.
const CONFINED_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of files and folders of a confined source.
const CONFINED_FILES_MAX: u64 = 100_000;
/// Maximum size of one object of a confined source in Git's memory. A delta of a few bytes can expand to gigabytes.
pub(crate) const CONFINED_OBJECT_MAX: &str = "256m";
/// Disk space that other sources leave free.
const RESERVE: u64 = 16 << 20;
/// Files take whole blocks of this size.
const BLOCK: u64 = 4_096;
/// Maximum length of an entry in Git's listing. Linux allows no longer paths.
const ENTRY_MAX: u64 = 4_096 + 128;
/// Interval at which a download in progress is measured.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What one download may take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Quota {
    bytes: u64,
    n_files: u64,
}

impl Quota {
    /// Returns the quota for a download to `folder`.
    pub(crate) fn of(folder: &Path, is_confined: bool) -> Result<Self, ApiError> {
        let disk = rustix::fs::statvfs(folder).map_err(|error| failed(&error))?;
        Ok(Self::with_free(disk.f_bavail.saturating_mul(disk.f_frsize), is_confined))
    }

    fn with_free(free: u64, is_confined: bool) -> Self {
        match is_confined {
            true => Self { bytes: CONFINED_BYTES_MAX.min(free / 2), n_files: CONFINED_FILES_MAX },
            false => Self { bytes: free.saturating_sub(RESERVE), n_files: u64::MAX },
        }
    }

    /// Runs `work`, but cancels it when `folder` has outgrown the quota.
    pub(crate) async fn watch<T>(
        self,
        folder: &Path,
        work: impl Future<Output = T>,
    ) -> Result<T, ApiError> {
        let watch = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                if let Err(error) = self.check_folder(folder).await {
                    return error;
                }
            }
        };
        // Dropping `work` kills Git.
        tokio::select! {
            result = work => Ok(result),
            error = watch => Err(error),
        }
    }

    /// Checks that a tree fits in besides what is in `folder`. `list` runs `git ls-tree -r -t -l -z`, and is stopped at
    /// the limit, because a tree can name the same subtree billions of times.
    pub(crate) async fn check_tree(self, folder: &Path, mut list: Command) -> Result<(), ApiError> {
        let (mut bytes, mut n_files) = (self.check_folder(folder).await?, 0);
        list.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut child = list.spawn().map_err(|error| failed(&error))?;
        let mut output = BufReader::new(child.stdout.take().ok_or_else(|| failed(&"no output"))?);
        loop {
            let (mut entry, mut limited) = (Vec::new(), (&mut output).take(ENTRY_MAX));
            if limited.read_until(0, &mut entry).await.map_err(|error| failed(&error))? == 0 {
                break;
            }
            if entry.last() != Some(&0) {
                return Err(ApiError::user("the commit has a path that is too long"));
            }
            // Mode, type, id, size and path. Folders have the size `-`.
            let entry = String::from_utf8_lossy(&entry);
            let size = entry.split_whitespace().nth(3).and_then(|size| size.parse().ok());
            (bytes, n_files) = (bytes.saturating_add(on_disk(size.unwrap_or(BLOCK))), n_files + 1);
            self.check(bytes, n_files)?;
        }
        match child.wait().await.map_err(|error| failed(&error))?.success() {
            true => Ok(()),
            false => Err(ApiError::user("cannot list the files of the commit")
                .hint("check that the branch still has it")),
        }
    }

    /// Returns the size of a folder, if it is within the quota.
    async fn check_folder(self, folder: &Path) -> Result<u64, ApiError> {
        let folder = folder.to_owned();
        let bytes = tokio::task::spawn_blocking(move || size_of_folder(&folder)).await;
        let bytes = bytes.map_err(|error| failed(&error))?;
        self.check(bytes, 0).map(|()| bytes)
    }

    fn check(self, bytes: u64, n_files: u64) -> Result<(), ApiError> {
        if n_files > self.n_files {
            return Err(too_large(&format!("it has more than {} files", self.n_files)));
        }
        if bytes <= self.bytes {
            return Ok(());
        }
        let error = too_large(&format!("it needs more than {} MiB", self.bytes >> 20));
        match self.bytes == CONFINED_BYTES_MAX {
            true => Err(error),
            false => Err(error.hint("free disk space on this host, or use a smaller repository")),
        }
    }
}

/// Returns the error for a repository above a limit.
pub(crate) fn too_large(why: &str) -> ApiError {
    ApiError::user(format!("the repository is too large: {why}"))
        .hint("keep the Compose project in a smaller repository, and large files in an image")
}

fn failed(error: &dyn std::fmt::Display) -> ApiError {
    ApiError::cluster(format!("cannot measure the checkout: {error}"))
}

fn on_disk(size: u64) -> u64 {
    size.div_ceil(BLOCK).saturating_mul(BLOCK)
}

/// Skips files that Git renames or deletes in the meantime.
fn size_of_folder(folder: &Path) -> u64 {
    let (mut total, mut folders) = (0_u64, vec![folder.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().filter_map(io::Result::ok) {
            let Ok(metadata) = entry.metadata() else { continue };
            total = total.saturating_add(on_disk(metadata.len()));
            folders.extend(metadata.is_dir().then(|| entry.path()));
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confined_source_leaves_half_of_the_disk_and_others_only_need_to_fit() {
        let fits = |free: u64, is_confined, mib: u64, n_files| {
            Quota::with_free(free << 20, is_confined).check(mib << 20, n_files).is_ok()
        };
        assert!(fits(150, true, 75, 31) && !fits(150, true, 76, 31));
        assert!(fits(9_000, true, 1_024, 100_000));
        assert!(!fits(9_000, true, 1_025, 1) && !fits(9_000, true, 1, 100_001));
        assert!(fits(9_000, false, 8_000, 5_000_000) && !fits(150, false, 310, 31));
    }

    #[tokio::test]
    async fn download_is_cancelled_when_it_outgrows_its_quota() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
        let endless =
            Quota::with_free(2 * BLOCK, true).watch(sources, std::future::pending::<()>());
        let error = endless.await.unwrap_err();
        assert!(error.hint.unwrap().starts_with("free disk space"), "{}", error.message);
    }
}
