//! Updates the secrets and configs of an existing container. Secrets are overwritten in the mounted files. Configs are
//! copied into the container, but only if they have changed.

use std::io::Read;

use bollard::Docker;
use bollard::query_parameters::{DownloadFromContainerOptions, KillContainerOptions};
use data_encoding::BASE64;
use futures_util::TryStreamExt;

use super::containers::{inspect, observe, upload_files};
use super::error::not_found_as_none;
use super::secrets::{self, SecretFolder};
use super::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT};
use crate::EngineError;
use muster_model::{ContainerSpec, FileSpec, NewFiles};

pub(super) async fn reload(
    daemon: &Daemon,
    folder: &SecretFolder,
    id: &str,
    new: &NewFiles,
) -> Result<(), EngineError> {
    let Some(info) = inspect(daemon, id).await? else { return Ok(()) };
    let mounts = info.mounts.clone().unwrap_or_default();
    let Ok(container) = observe::container(info) else { return Ok(()) };
    let name = &container.name;
    // Clear the recorded spec first: if this is interrupted, it starts over.
    folder.record_spec(&container, "")?;
    let of_spec: Vec<FileSpec> = secrets::secret_files(&new.spec).cloned().collect();
    folder.rewrite(name, &mounts, &of_spec)?;
    let mut inside = Vec::new();
    for file in &new.spec.files {
        let target = Some(file.mounted_at());
        let is_mounted = mounts.iter().any(|mount| mount.destination.as_ref() == target);
        // Older versions also copied secrets into the container.
        let is_in_memory = file.secret && is_mounted;
        if !is_in_memory && !has_content(daemon, (id, name), file).await? {
            inside.push(FileSpec { secret: false, ..file.clone() });
        }
    }
    if !inside.is_empty() {
        let spec = ContainerSpec { files: inside, ..new.spec.clone() };
        upload_files(daemon, (name, &spec), id).await?;
    }
    if let Some(signal) = &new.signal {
        let options = KillContainerOptions { signal: signal.clone() };
        let action = format!("send `{signal}` to container `{name}`");
        let kill = |docker: Docker| async move { docker.kill_container(id, Some(options)).await };
        daemon.call(&action, QUERY_TIMEOUT, kill).await?;
    }
    folder.record_spec(&container, &new.spec_hash)
}

/// Returns true if a container has a file with this content. Docker does not replace files atomically, so unchanged
/// ones are left alone.
async fn has_content(
    daemon: &Daemon,
    (id, name): (&str, &str),
    file: &FileSpec,
) -> Result<bool, EngineError> {
    let options = DownloadFromContainerOptions { path: file.target.clone() };
    let answer = daemon
        .call(
            &format!("read a config file of container `{name}`"),
            CREATE_TIMEOUT,
            |docker| async move {
                let pieces = docker.download_from_container(id, Some(options));
                pieces.map_ok(|piece| piece.to_vec()).try_concat().await
            },
        )
        .await;
    let Some(archive) = not_found_as_none(answer)? else { return Ok(false) };
    Ok(content(&archive).is_some_and(|content| BASE64.encode(&content) == file.content))
}

/// Returns the content of the only file in a tar archive.
fn content(archive: &[u8]) -> Option<Vec<u8>> {
    let mut archive = tar::Archive::new(archive);
    let mut entry = archive.entries().ok()?.next()?.ok()?;
    let mut content = Vec::new();
    entry.read_to_end(&mut content).ok()?;
    entry.header().entry_type().is_file().then_some(content)
}
