//! Copies files from and to containers as tar streams, without buffering whole archives.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use bollard::container::PathStatResponse;
use bollard::query_parameters::{
    ContainerArchiveInfoOptions, DownloadFromContainerOptions, UploadToContainerOptions,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use super::containers::inspect;
use super::direct_write;
use super::error::not_found_as_none;
use super::images::{Progress, stalled};
use super::session::{Daemon, QUERY_TIMEOUT, STALL_TIMEOUT};
use crate::stream::generate;
use crate::{BoxStream, EngineError};
use muster_model::{PathKind, PathStat};

// File types and permissions as in Go's `fs.FileMode`.
const MODE_DIR: u32 = 1 << 31;
const MODE_SYMLINK: u32 = 1 << 27;
/// Devices, pipes, sockets, character devices, and irregular files.
const MODE_SPECIAL: u32 = 1 << 26 | 1 << 25 | 1 << 24 | 1 << 21 | 1 << 19;
const MODE_SETUID: u32 = 1 << 23;
const MODE_SETGID: u32 = 1 << 22;
const MODE_STICKY: u32 = 1 << 20;
const MODE_PERMISSIONS: u32 = 0o777;

pub(super) async fn path_stat(
    daemon: &Daemon,
    id: &str,
    path: &str,
) -> Result<Option<PathStat>, EngineError> {
    let action = format!("inspect `{path}` in container `{}`", short_id(id));
    let options = ContainerArchiveInfoOptions { path: path.to_owned() };
    let answer = daemon
        .call(&action, QUERY_TIMEOUT, |docker| async move {
            docker.get_container_archive_info(id, Some(options)).await
        })
        .await;
    Ok(not_found_as_none(answer)?.map(stat))
}

/// Converts Docker's file information.
pub(super) fn stat(response: PathStatResponse) -> PathStat {
    let PathStatResponse { name: _, size, file_mode, modification_time: _, link_target } = response;
    let has = |bits: u32| file_mode & bits != 0;
    let kind = if has(MODE_DIR) {
        PathKind::Folder
    } else if has(MODE_SYMLINK) {
        PathKind::Link
    } else if has(MODE_SPECIAL) {
        PathKind::Other
    } else {
        PathKind::File
    };
    let special = [(MODE_SETUID, 0o4000), (MODE_SETGID, 0o2000), (MODE_STICKY, 0o1000)];
    let special = special.into_iter().filter(|(theirs, _)| has(*theirs)).map(|(_, ours)| ours);
    PathStat {
        kind,
        size: u64::try_from(size).unwrap_or_default(),
        mode: special.fold(file_mode & MODE_PERMISSIONS, |mode, bit| mode | bit),
        target: Some(link_target).filter(|target| kind == PathKind::Link && !target.is_empty()),
    }
}

pub(super) fn read(
    daemon: Arc<Daemon>,
    id: String,
    path: String,
) -> BoxStream<Result<Bytes, EngineError>> {
    generate(|sender| async move {
        let action = format!("copy `{path}` from container `{}`", short_id(&id));
        let session = match daemon.session().await {
            Ok(session) => session,
            Err(error) => return drop(sender.send(Err(error)).await),
        };
        let options = DownloadFromContainerOptions { path };
        let mut pieces = pin!(session.docker.download_from_container(&id, Some(options)));
        loop {
            let item = match timeout(STALL_TIMEOUT, pieces.next()).await {
                Err(_) => Err(stalled(&action)),
                Ok(None) => return,
                Ok(Some(piece)) => piece.map_err(|error| daemon.map_error(&action, error)),
            };
            let is_last = item.is_err();
            // The reader is gone, so stop.
            if sender.send(item).await.is_err() || is_last {
                return;
            }
        }
    })
}

pub(super) async fn write(
    daemon: &Daemon,
    id: &str,
    folder: &str,
    tar: BoxStream<io::Result<Bytes>>,
) -> Result<(), EngineError> {
    let action = format!("copy into `{folder}` of container `{}`", short_id(id));
    let tar: BoxStream<io::Result<Bytes>> = match read_prefix(&action, tar).await? {
        ArchivePrefix::Complete(tar) => {
            if write_directly(daemon, id, folder, &tar).await {
                return Ok(());
            }
            Box::pin(stream::iter([Ok(tar)]))
        }
        ArchivePrefix::Partial(tar) => tar,
    };
    let session = daemon.session().await?;
    let options = UploadToContainerOptions {
        path: folder.to_owned(),
        no_overwrite_dir_non_dir: Some("1".to_owned()),
        // Otherwise all files would be owned by the container's user, whatever the archive says.
        copy_uidgid: None,
    };
    let progress = Progress::default();
    let body = bollard::body_try_stream(progress.watch(tar));
    let answer = session.docker.upload_to_container(id, Some(options), body);
    let mut answer = pin!(stream::once(answer));
    match progress.next(&action, &mut answer).await? {
        Some(answer) => answer.map_err(|error| daemon.map_error(&action, error)),
        None => Ok(()),
    }
}

/// The beginning of an archive.
enum ArchivePrefix {
    /// It is small, and complete.
    Complete(Bytes),
    /// It is larger than [`direct_write::SIZE_MAX`], or incomplete.
    Partial(BoxStream<io::Result<Bytes>>),
}

async fn read_prefix(
    action: &str,
    mut tar: BoxStream<io::Result<Bytes>>,
) -> Result<ArchivePrefix, EngineError> {
    let (mut pieces, mut size) = (Vec::new(), 0);
    while size <= direct_write::SIZE_MAX {
        match timeout(STALL_TIMEOUT, tar.next()).await.map_err(|_| stalled(action))? {
            Some(Ok(piece)) => {
                size += piece.len();
                pieces.push(piece);
            }
            Some(Err(error)) => {
                let pieces = pieces.into_iter().map(Ok).chain([Err(error)]);
                return Ok(ArchivePrefix::Partial(Box::pin(stream::iter(
                    pieces.collect::<Vec<_>>(),
                ))));
            }
            None => return Ok(ArchivePrefix::Complete(pieces.concat().into())),
        }
    }
    Ok(ArchivePrefix::Partial(Box::pin(stream::iter(pieces.into_iter().map(Ok)).chain(tar))))
}

/// Writes a small archive without Docker, if possible.
async fn write_directly(daemon: &Daemon, id: &str, folder: &str, tar: &Bytes) -> bool {
    let state = inspect(daemon, id).await.ok().flatten().and_then(|found| found.state);
    let pid = state.filter(|state| state.running == Some(true)).and_then(|state| state.pid);
    let Some(pid) = pid.and_then(|pid| i32::try_from(pid).ok()).filter(|pid| *pid > 0) else {
        return false;
    };
    let (container, folder, tar) = (id.to_owned(), folder.to_owned(), tar.clone());
    let write = move || direct_write::write(pid, &container, &folder, &tar);
    match tokio::task::spawn_blocking(write).await {
        Ok(Ok(())) => true,
        Ok(Err(error)) => {
            tracing::debug!(id, %error, "Docker extracts an archive");
            false
        }
        Err(_) => false,
    }
}

/// Returns a short id for users.
fn short_id(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}
