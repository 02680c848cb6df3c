//! Extracts files of a user into a new volume on this host.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::io::{StreamReader, SyncIoBridge};
use tokio_util::sync::CancellationToken;

use super::KEEPALIVE_INTERVAL;
use super::copy::archive_stream;
use crate::volumes::local_host::LocalHost;
use muster_api::{ApiError, FillVolume, Frame, Frames};
use muster_data_steps::{Content, Host, Place, incoming};
use muster_docker::CreateVolume;
use muster_model::{Failure, VOLUME_EXISTS, VolumeSpec, is_path_name};
use muster_storage::{blocking, find, write_failure};

/// A new volume and its user.
pub(super) struct FillSession<'a> {
    pub(super) host: LocalHost<'a>,
    pub(super) request: FillVolume,
    /// The archive to extract. Ends when the user disconnects.
    pub(super) input: Frames,
    pub(super) output: mpsc::Sender<Result<Frame, ApiError>>,
    /// Cancelled when the agent stops.
    pub(super) stop: CancellationToken,
}

/// Creates the volume once the archive is complete.
pub(super) async fn fill(filling: FillSession<'_>) {
    let FillSession { host, request, input, output, stop } = filling;
    if output.send(Ok(Frame::Begun)).await.is_err() {
        return;
    }
    let spec = VolumeSpec { name: request.name.clone(), ..VolumeSpec::default() };
    let volume = CreateVolume { app: request.app.to_string(), key: request.key.clone(), spec };
    let archive = SyncIoBridge::new(StreamReader::new(archive_stream(input)));
    let write = move |folder: &Path| extract(archive, folder, &request);
    let mut filled = std::pin::pin!(create(host, &volume, write));
    let last = loop {
        let filled = tokio::select! {
            filled = timeout(KEEPALIVE_INTERVAL, &mut filled) => filled,
            () = stop.cancelled() => return,
        };
        match filled {
            Ok(Ok(())) => break Frame::Ended(0),
            Ok(Err(failure)) => break Frame::Failed(ApiError::cluster(failure.reason)),
            // If the user has disconnected, the archive ends soon.
            Err(_) => drop(output.send(Ok(Frame::Alive)).await),
        }
    };
    // The user may have disconnected.
    let _ = output.send(Ok(last)).await;
}

/// Creates a volume with the files that `write` puts into its folder. The files stay in the temporary volume until they
/// are complete.
async fn create(
    host: LocalHost<'_>,
    volume: &CreateVolume,
    write: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
) -> Result<(), Failure> {
    let (storage, name) = (host.storage(), &volume.spec.name);
    if is_path_name(name) {
        return Err(format!("invalid volume name `{name}`").into());
    }
    let _guard = host.mover.try_lock(name)?;
    storage.verify(name).await?;
    if host.exists(name).await? {
        let has_files = host.content(Place::Volume(name)).await? == Content::Files;
        if has_files || !incoming::has_content(&host, volume).await? {
            return Err(format!("this host {VOLUME_EXISTS} `{name}`").into());
        }
        // The agent was stopped before it could move the files there.
        host.remove(name).await?;
    }
    incoming::remove(&host, volume).await?;
    let folder = find(storage, &incoming::create(&host, volume).await?).await?.folder;
    if let Err(error) = blocking(move || write(&folder)).await {
        incoming::remove(&host, volume).await?;
        return Err(write_failure(&error));
    }
    incoming::install(&host, volume).await
}

/// Returns once everything is on disk.
fn extract(archive: impl Read, folder: &Path, request: &FillVolume) -> io::Result<()> {
    let mut archive = tar::Archive::new(archive);
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    archive.unpack(folder)?;
    let (user, group) = request.owner;
    chown(folder, Some(user), Some(group))?;
    fs::set_permissions(folder, Permissions::from_mode(request.mode & 0o7777))?;
    muster_sync::flush(&File::open(folder)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn files_keep_their_owner_and_stay_in_the_folder() {
        let top = tempfile::tempdir().unwrap();
        let folder = top.path().join("volume");
        fs::create_dir(&folder).unwrap();
        let own = fs::metadata(&folder).unwrap();
        let request = FillVolume {
            app: "shop".into(),
            key: "data".to_owned(),
            name: "shop_data".to_owned(),
            service: "web".into(),
            host: "alpha".to_owned(),
            owner: (own.uid(), own.gid()),
            mode: 0o750,
        };
        let mut archive = tar::Builder::new(Vec::new());
        for (name, mode) in [("inside", 0o640), ("outside", 0o644)] {
            let mut header = tar::Header::new_gnu();
            header.set_mode(mode);
            header.set_uid(own.uid().into());
            header.set_gid(own.gid().into());
            header.set_size(4);
            // The library refuses to write such a name.
            let path = if name == "outside" { "../outside" } else { name };
            header.as_mut_bytes()[..path.len()].copy_from_slice(path.as_bytes());
            header.set_cksum();
            archive.append(&header, &b"text"[..]).unwrap();
        }
        let archive = archive.into_inner().unwrap();
        extract(archive.as_slice(), &folder, &request).unwrap();
        assert_eq!(fs::read_to_string(folder.join("inside")).unwrap(), "text");
        assert_eq!(fs::metadata(folder.join("inside")).unwrap().mode() & 0o777, 0o640);
        assert_eq!(fs::metadata(&folder).unwrap().mode() & 0o777, 0o750);
        assert!(!top.path().join("outside").exists());
        assert!(extract(&archive[..600], &folder, &request).is_err(), "it is incomplete");
    }
}
