//! Backs up and restores local-only images. A snapshot contains one `docker save` archive per image.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use futures_util::StreamExt;
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;

use super::restic::{Restic, SavedSnapshot};
use crate::cluster::Cluster;
use muster_logic::volumes::backups::images::Images;
use muster_model::{PullPolicy, Snapshot, WallSeconds};
use muster_storage::temporary::TempVolume;

/// Name of the temporary volume with the archives, without its suffix.
const ARCHIVE_VOLUME: &str = "muster-images";
const NOT_IN_BACKUP: &str =
    "it is not in this backup; choose another with `--at`, or build it with `muster up`";
/// Bytes to read from an archive at a time.
const CHUNK_SIZE: usize = 256 << 10;

impl Cluster {
    /// Backs up the images of an app. The caller holds `Backups::lock`.
    pub(super) async fn back_up_images(
        &self,
        restic: &Restic<'_>,
        images: &Images,
    ) -> Result<(WallSeconds, SavedSnapshot), String> {
        let _guard = self.mover.try_lock(ARCHIVE_VOLUME).map_err(|failure| failure.reason)?;
        let (now, archives) =
            (self.core.now().wall, TempVolume::create(&self.storage, ARCHIVE_VOLUME).await?);
        let save = async {
            for image in &images.references {
                self.report_backup_progress(Some(format!("exporting image `{image}`"))).await;
                let exported = self.export(image, &archives.folder).await;
                exported.map_err(|reason| format!("cannot export image `{image}`: {reason}"))?;
            }
            let saved = restic.back_up(&images.source, &archives.name, Some(now)).await;
            saved.map_err(|error| error.to_string())
        };
        let saved = save.await;
        archives.remove(&self.storage).await;
        Ok((now, saved?))
    }

    async fn export(&self, image: &str, folder: &Path) -> Result<(), String> {
        let failed = |error: io::Error| error.to_string();
        self.fetch_image(image, PullPolicy::Never).await?;
        let mut file = File::create(archive(folder, image)).await.map_err(failed)?;
        let mut chunks = self.engine.save_image(image);
        while let Some(chunk) = chunks.next().await {
            file.write_all(&chunk.map_err(|error| error.sentence())?).await.map_err(failed)?;
        }
        file.flush().await.map_err(failed)
    }

    /// Loads the given images from a snapshot. Other hosts then fetch them from this host. The caller holds
    /// `Backups::lock`.
    pub(super) async fn restore_images(
        &self,
        restic: &Restic<'_>,
        snapshot: &Snapshot,
        references: &BTreeSet<String>,
    ) -> Result<(), String> {
        let _guard = self.mover.try_lock(ARCHIVE_VOLUME).map_err(|failure| failure.reason)?;
        let archives = TempVolume::create(&self.storage, ARCHIVE_VOLUME).await?;
        let load = async {
            let restored = restic.restore(snapshot, &archives.name, false).await;
            restored.map_err(|error| error.to_string())?;
            // Keep going after a failure: a missing image may belong to another platform.
            let mut result = Ok(());
            for image in references {
                let loaded = self.import(image, &archives.folder).await;
                let failed = |reason| format!("cannot load image `{image}`: {reason}");
                result = result.and(loaded.map_err(failed));
            }
            result
        };
        let result = load.await;
        archives.remove(&self.storage).await;
        self.report_backup_progress(None).await;
        self.observer.refresh().await;
        result
    }

    async fn import(&self, image: &str, folder: &Path) -> Result<(), String> {
        let unreadable = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => NOT_IN_BACKUP.to_owned(),
            _ => error.to_string(),
        };
        let file = File::open(archive(folder, image)).await.map_err(unreadable)?;
        // A read error truncates the stream, which makes the load fail.
        let chunks =
            ReaderStream::with_capacity(file, CHUNK_SIZE).filter_map(async |chunk| chunk.ok());
        self.engine.load_image(Box::pin(chunks)).await.map_err(|error| error.sentence())?;
        let found = self.engine.image(image).await.map_err(|error| error.sentence())?;
        found.map(drop).ok_or_else(|| "its archive is incomplete".to_owned())
    }
}

fn archive(folder: &Path, image: &str) -> PathBuf {
    folder.join(format!("{}.tar", image.replace('/', "+")))
}
