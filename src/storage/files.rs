//! Reads the files of volumes and managed folders for users. Checks no permissions. `reader` accesses the disk.

mod reader;

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use crate::Storage;
use muster_api::{ApiError, BrowseVolume, VolumeContent, VolumeDownload, VolumePath};
use muster_model::is_path_name;

/// Timeout for one read, including the wait for its turn.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of a name or path in bytes, as in Linux.
const PATH_MAX: usize = 4096;

/// A part of a file, as hosts exchange it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Chunk {
    /// The bytes in Base64.
    data: String,
    version: Version,
}

/// Differs after a file was written to or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Version {
    inode: u64,
    size: u64,
    changed: (i64, i64),
}

/// Rejects names that Docker or the kernel would interpret, and those too long for the audit log.
pub fn validate(VolumePath { volume, host, path }: &VolumePath) -> Result<(), ApiError> {
    if [volume, host, path].iter().any(|text| text.len() > PATH_MAX || text.contains('\0')) {
        let message = format!("names and paths can have {PATH_MAX} bytes, and no null character");
        return Err(ApiError::user(message));
    }
    let is_name = volume.starts_with(|c: char| c.is_ascii_alphanumeric())
        && volume.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if !is_name && !is_path_name(volume) {
        return Err(ApiError::user(format!("invalid volume name `{volume}`"))
            .hint("run `muster volume ls` to see all volumes"));
    }
    if path.split('/').any(|part| part == "..") {
        return Err(ApiError::user(format!("invalid path `{path}`"))
            .hint("use a path inside the volume, without `..`"));
    }
    Ok(())
}

impl Storage {
    /// Lists a folder or previews a file.
    pub async fn browse(&self, request: &BrowseVolume) -> Result<VolumeContent, ApiError> {
        let filter = request.filter.to_lowercase();
        self.with_file(&request.at, move |file| reader::describe(file, &filter)).await
    }

    /// Reads the chunk of a file that starts at `offset`.
    pub async fn read_chunk(&self, at: &VolumePath, offset: u64) -> Result<Chunk, ApiError> {
        self.with_file(at, move |file| reader::chunk(file, offset)).await
    }

    async fn with_file<T: Send + 'static>(
        &self,
        at: &VolumePath,
        read: impl FnOnce(&File) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        validate(at)?;
        let VolumePath { volume, host, path } = at;
        let work = async {
            // The semaphore is never closed. A read holds its permit until the disk responds.
            let permit = Arc::clone(&self.read_permits).acquire_owned().await;
            let root = crate::plain_folder(self, volume).await.map_err(|reason| {
                ApiError::user(format!("cannot open `{volume}` on host `{host}`: {reason}"))
                    .hint("choose a plain volume or a managed folder, or use `muster cp`")
            })?;
            let (storage, inner, is_folder) = (self.clone(), path.clone(), is_path_name(volume));
            let read = crate::blocking(move || {
                let _permit = permit;
                let root = reader::open_root(&root, is_folder.then(|| storage.folders()))?;
                read(&reader::open(root, &inner)?)
            });
            read.await.map_err(|error| {
                let (path, reason) = (path.trim_start_matches('/'), reader::explain(&error));
                ApiError::user(format!("cannot read `/{path}` in `{volume}`: {reason}"))
            })
        };
        let late = |_| ApiError::cluster(format!("the disk of host `{host}` is not responding"));
        tokio::time::timeout(READ_TIMEOUT, work).await.map_err(late)?
    }
}

/// Joins the chunks that `read` returns for offsets. Fails rather than mix two versions of a file.
pub async fn download<F>(
    read: impl Fn(u64) -> F + Send + Sync + 'static,
) -> Result<VolumeDownload, ApiError>
where
    F: Future<Output = Result<Chunk, ApiError>> + Send + 'static,
{
    let first = read(0).await?;
    let version = first.version;
    let first = first.decode(version)?;
    let rest = stream::try_unfold(first.len() as u64, move |offset| {
        let next = (offset < version.size).then(|| read(offset));
        async move {
            let Some(next) = next else { return Ok(None) };
            let data = next.await?.decode(version)?;
            let end = offset + data.len() as u64;
            Ok(Some((data.into(), end)))
        }
    });
    let chunks = Box::pin(stream::iter([Ok(first.into())]).chain(rest));
    Ok(VolumeDownload { size: version.size, chunks })
}

impl Chunk {
    fn decode(self, expected: Version) -> Result<Vec<u8>, ApiError> {
        if self.version != expected || self.data.is_empty() && expected.size > 0 {
            return Err(ApiError::user("the file changed during the download"));
        }
        let data = BASE64.decode(self.data.as_bytes());
        data.map_err(|error| ApiError::cluster(format!("received an invalid chunk: {error}")))
    }
}

#[cfg(test)]
mod tests;
