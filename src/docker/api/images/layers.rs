//! Exports selected layers of images, from the files of the daemon's image store.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use tokio::sync::mpsc;

use crate::api::images;
use crate::api::session::{Daemon, system_info, uses_containerd_store};
use crate::store::{self, ImageDetails, Store, StoredImage};
use crate::stream::generate;
use crate::{BoxStream, EngineError, ImageExport, ImageOutline, Layer, SaveLayers};
use muster_model::{digest_tag, normal_reference};

/// Size of the chunks of an archive in bytes.
const CHUNK_SIZE: usize = 256 * 1024;

/// Returns the daemon's image store, or `None` if it cannot be read.
async fn store(daemon: &Daemon, root: PathBuf) -> Result<Option<Store>, EngineError> {
    let info = system_info(daemon).await?;
    let is_containerd = uses_containerd_store(&info);
    let folder = info.docker_root_dir.unwrap_or_default();
    Ok(Store::detect(&root, &folder, &info.driver.unwrap_or_default(), is_containerd))
}

/// Opens an image in the store. `None` if the store cannot be read.
async fn open(
    daemon: &Daemon,
    root: PathBuf,
    reference: &str,
) -> Result<(String, Option<StoredImage>), EngineError> {
    let Some((_, image)) = images::find(daemon, reference).await? else {
        return Err(images::no_image(reference));
    };
    let platform = images::platform(&image);
    let known = ImageDetails {
        id: image.id.unwrap_or_default(),
        diff_ids: image.root_fs.and_then(|files| files.layers).unwrap_or_default(),
    };
    let Some(store) = store(daemon, root).await? else { return Ok((platform, None)) };
    let opened = tokio::task::spawn_blocking(move || store.open(&known)).await;
    let opened = opened.unwrap_or_else(|error| Err(io::Error::other(error)));
    let opened = opened.inspect_err(|error| {
        tracing::debug!(reference, %error, "cannot read the image store; using `docker save`");
    });
    Ok((platform, opened.ok()))
}

pub(in crate::api) async fn export(
    daemon: &Arc<Daemon>,
    root: PathBuf,
    reference: &str,
) -> Result<ImageExport, EngineError> {
    let (platform, image) = open(daemon, root, reference).await?;
    let layers = image.as_ref().map(StoredImage::layers).unwrap_or_default();
    let (daemon, reference) = (Arc::clone(daemon), reference.to_owned());
    let save: SaveLayers = match image {
        Some(image) => Box::new(move |layers| save(image, reference, layers)),
        None => Box::new(move |_| images::save(daemon, reference)),
    };
    Ok(ImageExport { outline: ImageOutline { platform, layers }, save })
}

pub(in crate::api) async fn missing(
    daemon: &Daemon,
    root: PathBuf,
    layers: Vec<Layer>,
) -> Result<BTreeSet<usize>, EngineError> {
    let all = (0..layers.len()).collect();
    let Some(store) = store(daemon, root).await? else { return Ok(all) };
    let missing = tokio::task::spawn_blocking(move || store.missing(&layers)).await;
    Ok(missing.unwrap_or(all))
}

fn save(
    image: StoredImage,
    reference: String,
    layers: BTreeSet<usize>,
) -> BoxStream<Result<Bytes, EngineError>> {
    generate(|sender| async move {
        let tag = digest_tag(&reference).unwrap_or_else(|| normal_reference(&reference));
        let out =
            ChunkWriter { sender: sender.clone(), chunk: BytesMut::with_capacity(CHUNK_SIZE) };
        let write = move || store::write(out, &image, &tag, &layers);
        let written = tokio::task::spawn_blocking(write).await;
        if let Err(error) = written.unwrap_or_else(|error| Err(io::Error::other(error))) {
            let action = format!("read the layers of image `{reference}`");
            let error = EngineError::Refused { action, status: 0, detail: error.to_string() };
            // Fails only if the receiver has disconnected.
            let _ = sender.send(Err(error)).await;
        }
    })
}

/// Sends the written bytes in chunks.
struct ChunkWriter {
    sender: mpsc::Sender<Result<Bytes, EngineError>>,
    chunk: BytesMut,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(CHUNK_SIZE - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..length]);
        if self.chunk.len() == CHUNK_SIZE {
            self.flush()?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let full = std::mem::replace(&mut self.chunk, BytesMut::with_capacity(CHUNK_SIZE)).freeze();
        let sent = self.sender.blocking_send(Ok(full));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
