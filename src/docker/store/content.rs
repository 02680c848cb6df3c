//! The image store of containerd: a folder with files by digest.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Blob, Descriptor, ImageDetails, Layer, LayerData, StoredImage, hex, invalid};

const BLOBS: &str = "io.containerd.content.v1.content/blobs/sha256";
/// Maximum size of a manifest, index or config in bytes.
const JSON_MAX: u64 = 8 << 20;

#[derive(Debug, Deserialize)]
struct Index {
    manifests: Vec<Descriptor>,
}

#[derive(Debug, Deserialize)]
struct Manifest {
    config: Descriptor,
    layers: Vec<Descriptor>,
}

#[derive(Debug, Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
struct RootFs {
    diff_ids: Vec<String>,
}

/// The folders of a containerd image store.
#[derive(Debug, Clone)]
pub(crate) struct ContentStore {
    /// Folders to search for a file.
    folders: [PathBuf; 2],
}

impl ContentStore {
    /// `docker` is the daemon's data folder. The daemon runs its own containerd unless the system provides one.
    pub(super) fn new(docker: &Path, system: &Path) -> Self {
        Self { folders: [docker.join("containerd/daemon").join(BLOBS), system.join(BLOBS)] }
    }

    /// Returns the path and size of a file.
    fn find(&self, digest: &str) -> io::Result<(PathBuf, u64)> {
        let name = hex(digest)?;
        let paths = self.folders.iter().map(|folder| folder.join(name));
        let mut found = paths.filter_map(|path| Some((fs::metadata(&path).ok()?.len(), path)));
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("no file for `{digest}`"));
        found.next().map(|(size, path)| (path, size)).ok_or_else(missing)
    }

    fn read(&self, digest: &str, media_type: &str) -> io::Result<Blob> {
        let (path, size) = self.find(digest)?;
        if size > JSON_MAX {
            return Err(invalid(&format!("`{digest}` is too large")));
        }
        Ok(Blob {
            digest: digest.to_owned(),
            media_type: media_type.to_owned(),
            bytes: fs::read(path)?,
        })
    }

    pub(super) fn open(&self, image: &ImageDetails) -> io::Result<StoredImage> {
        let top = self.read(&image.id, "")?;
        let Ok(index) = parse::<Index>(&top) else {
            let media_type = media_type(&top, "application/vnd.oci.image.manifest.v1+json");
            let manifest = Blob { media_type, ..top };
            return self.with_manifest(manifest, image);
        };
        // An index also lists other platforms, whose files may be missing on this host.
        let mut manifests = index.manifests.iter().filter_map(|descriptor| {
            let manifest = self.read(&descriptor.digest, &descriptor.media_type).ok()?;
            self.with_manifest(manifest, image).ok()
        });
        let found = manifests.next().ok_or_else(|| invalid("no manifest matches the image"))?;
        let media_type = media_type(&top, "application/vnd.oci.image.index.v1+json");
        Ok(StoredImage { index: Some(Blob { media_type, ..top }), ..found })
    }

    fn with_manifest(&self, manifest: Blob, image: &ImageDetails) -> io::Result<StoredImage> {
        let Manifest { config, layers } = parse(&manifest)?;
        let config = self.read(&config.digest, &config.media_type)?;
        let diff_ids = parse::<Config>(&config)?.rootfs.diff_ids;
        if diff_ids != image.diff_ids || diff_ids.len() != layers.len() {
            return Err(invalid("the manifest belongs to another platform"));
        }
        let layers =
            diff_ids.into_iter().zip(layers).map(|(diff_id, Descriptor { digest, .. })| {
                let (path, size) = self.find(&digest)?;
                Ok((Layer { diff_id, blob: digest, size }, LayerData::File(path)))
            });
        let layers = layers.collect::<io::Result<_>>()?;
        Ok(StoredImage { config, manifest, index: None, layers })
    }

    pub(super) fn missing(&self, layers: &[Layer]) -> BTreeSet<usize> {
        let has = |layer: &Layer| self.find(&layer.blob).is_ok_and(|(_, size)| size == layer.size);
        let missing = layers.iter().enumerate().filter(|(_, layer)| !has(layer));
        missing.map(|(index, _)| index).collect()
    }
}

fn parse<T: DeserializeOwned>(blob: &Blob) -> io::Result<T> {
    serde_json::from_slice(&blob.bytes)
        .map_err(|error| invalid(&format!("cannot parse `{}`: {error}", blob.digest)))
}

/// Returns the media type in the file, or `default`.
fn media_type(blob: &Blob, default: &str) -> String {
    let stated = parse::<serde_json::Value>(blob).ok();
    let stated = stated.as_ref().and_then(|value| value.get("mediaType")?.as_str());
    stated.unwrap_or(default).to_owned()
}
