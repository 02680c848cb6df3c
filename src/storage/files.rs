//! Reads the files of volumes and managed folders for users. Checks no permissions. `reader` accesses the disk.

mod reader;

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::BASE64;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use crate::Storage;
use muster_docker::BoxStream;
use muster_model::{VolumeContent, VolumePath, is_path_name};

/// Timeout for one read, including the wait for its turn.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of a name or path in bytes, as in Linux.
const PATH_MAX: usize = 4096;

/// Why a file in a volume cannot be read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum FileError {
    #[error("names and paths can have {PATH_MAX} bytes, and no null character")]
    InvalidText,
    #[error("invalid volume name `{0}`")]
    InvalidVolume(String),
    #[error("invalid path `{0}`")]
    InvalidPath(String),
    #[error("cannot open `{volume}` on host `{host}`: {reason}")]
    NotPlain { volume: String, host: String, reason: String },
    #[error("cannot read `/{path}` in `{volume}`: {reason}")]
    Unreadable { volume: String, path: String, reason: String },
    #[error("the disk of host `{0}` is not responding")]
    Timeout(String),
    #[error("the file changed during the download")]
    Changed,
    #[error("received an invalid chunk: {0}")]
    InvalidChunk(data_encoding::DecodeError),
}

impl FileError {
    /// Returns what the user can do.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::InvalidVolume(_) => Some("run `muster volume ls` to see all volumes"),
            Self::InvalidPath(_) => Some("use a path inside the volume, without `..`"),
            Self::NotPlain { .. } => {
                Some("choose a plain volume or a managed folder, or use `muster cp`")
            }
            Self::InvalidText
            | Self::Unreadable { .. }
            | Self::Timeout(_)
            | Self::Changed
            | Self::InvalidChunk(_) => None,
        }
    }
}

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
pub fn validate(VolumePath { volume, host, path }: &VolumePath) -> Result<(), FileError> {
    if [volume, host, path].iter().any(|text| text.len() > PATH_MAX || text.contains('\0')) {
        return Err(FileError::InvalidText);
    }
    let is_name = volume.starts_with(|c: char| c.is_ascii_alphanumeric())
        && volume.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if !is_name && !is_path_name(volume) {
        return Err(FileError::InvalidVolume(volume.clone()));
    }
    if path.split('/').any(|part| part == "..") {
        return Err(FileError::InvalidPath(path.clone()));
    }
    Ok(())
}

impl Storage {
    /// Lists a folder or previews a file.
    pub async fn browse(&self, at: &VolumePath, filter: &str) -> Result<VolumeContent, FileError> {
        let filter = filter.to_lowercase();
        self.with_file(at, move |file| reader::describe(file, &filter)).await
    }

    /// Reads the chunk of a file that starts at `offset`.
    pub async fn read_chunk(&self, at: &VolumePath, offset: u64) -> Result<Chunk, FileError> {
        self.with_file(at, move |file| reader::chunk(file, offset)).await
    }

    async fn with_file<T: Send + 'static>(
        &self,
        at: &VolumePath,
        read: impl FnOnce(&File) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, FileError> {
        validate(at)?;
        let VolumePath { volume, host, path } = at;
        let work = async {
            // The semaphore is never closed. A read holds its permit until the disk responds.
            let permit = Arc::clone(&self.read_permits).acquire_owned().await;
            let root = crate::plain_folder(self, volume).await.map_err(|reason| {
                FileError::NotPlain { volume: volume.clone(), host: host.clone(), reason }
            })?;
            let (storage, inner, is_folder) = (self.clone(), path.clone(), is_path_name(volume));
            let read = crate::blocking(move || {
                let _permit = permit;
                let root = reader::open_root(&root, is_folder.then(|| storage.folders()))?;
                read(&reader::open(root, &inner)?)
            });
            read.await.map_err(|error| {
                let path = path.trim_start_matches('/').to_owned();
                FileError::Unreadable {
                    volume: volume.clone(),
                    path,
                    reason: reader::explain(&error),
                }
            })
        };
        let late = |_| FileError::Timeout(host.clone());
        tokio::time::timeout(READ_TIMEOUT, work).await.map_err(late)?
    }
}

/// Joins the chunks that `read` returns for offsets, and returns them with the size of the file. Fails rather than mix
/// two versions of a file, with the error that `convert` makes.
pub async fn download<F, E: Send + 'static>(
    read: impl Fn(u64) -> F + Send + Sync + 'static,
    convert: fn(FileError) -> E,
) -> Result<(u64, BoxStream<Result<Bytes, E>>), E>
where
    F: Future<Output = Result<Chunk, E>> + Send + 'static,
{
    let first = read(0).await?;
    let version = first.version;
    let first = first.decode(version).map_err(convert)?;
    let rest = stream::try_unfold(first.len() as u64, move |offset| {
        let next = (offset < version.size).then(|| read(offset));
        async move {
            let Some(next) = next else { return Ok(None) };
            let data = next.await?.decode(version).map_err(convert)?;
            let end = offset + data.len() as u64;
            Ok(Some((data.into(), end)))
        }
    });
    Ok((version.size, Box::pin(stream::iter([Ok(first.into())]).chain(rest))))
}

impl Chunk {
    fn decode(self, expected: Version) -> Result<Vec<u8>, FileError> {
        if self.version != expected || self.data.is_empty() && expected.size > 0 {
            return Err(FileError::Changed);
        }
        BASE64.decode(self.data.as_bytes()).map_err(FileError::InvalidChunk)
    }
}

#[cfg(test)]
mod tests;
