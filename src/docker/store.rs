//! Exports selected layers of images, from the files of Docker's image stores. `docker save` always exports all layers,
//! and the classic store writes the whole archive to disk before it sends the first byte.
//!
//! Read-only. The engine that loads the archive checks its digests. If the files cannot be read (because of another
//! storage driver, or an agent without access to Docker's folder), callers use `docker save` instead.

mod archive;
mod classic;
mod content;
mod tar_split;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

pub(crate) use self::archive::write;
use self::classic::ClassicStore;
use self::content::ContentStore;
use self::tar_split::SplitLayer;
use crate::outline::Layer;
use muster_model::sha256_hex;

/// Details of an image, as the engine reports them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ImageDetails {
    pub(crate) id: String,
    /// Digests of the uncompressed layers.
    pub(crate) diff_ids: Vec<String>,
}

/// A descriptor: a reference to a file by digest. Its fields have the same order as Docker's.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: String,
    size: u64,
}

/// A small file of an image: a config, manifest or index.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Blob {
    digest: String,
    media_type: String,
    bytes: Vec<u8>,
}

impl Blob {
    fn new(media_type: &str, bytes: Vec<u8>) -> Self {
        Self { digest: digest(&bytes), media_type: media_type.to_owned(), bytes }
    }

    fn descriptor(&self) -> Descriptor {
        let Self { digest, media_type, bytes } = self.clone();
        Descriptor { media_type, digest, size: bytes.len() as u64 }
    }
}

/// Location of a layer's data.
#[derive(Debug)]
enum LayerData {
    File(PathBuf),
    Split(SplitLayer),
}

/// An image in a store.
#[derive(Debug)]
pub(crate) struct StoredImage {
    config: Blob,
    manifest: Blob,
    /// The index that contains the manifest, if the image has one.
    index: Option<Blob>,
    layers: Vec<(Layer, LayerData)>,
}

impl StoredImage {
    pub(crate) fn layers(&self) -> Vec<Layer> {
        self.layers.iter().map(|(layer, _)| layer.clone()).collect()
    }
}

/// The image store of a Docker daemon.
#[derive(Debug, Clone)]
pub(crate) enum Store {
    /// Docker's own, with the storage driver `overlay2`.
    Classic(ClassicStore),
    /// That of containerd.
    Containerd(ContentStore),
}

impl Store {
    /// Returns the store of a daemon. `None` if the storage driver is not supported.
    ///
    /// `root` is the root folder of the daemon's mount namespace, and `folder` its data folder.
    pub(crate) fn detect(
        root: &Path,
        folder: &str,
        driver: &str,
        is_containerd: bool,
    ) -> Option<Self> {
        let below = |path: &str| root.join(path.trim_start_matches('/'));
        if is_containerd {
            return Some(Self::Containerd(ContentStore::new(
                &below(folder),
                &below("/var/lib/containerd"),
            )));
        }
        (driver == "overlay2").then(|| Self::Classic(ClassicStore::new(&below(folder))))
    }

    /// Opens an image.
    pub(crate) fn open(&self, image: &ImageDetails) -> io::Result<StoredImage> {
        match self {
            Self::Classic(store) => store.open(image),
            Self::Containerd(store) => store.open(image),
        }
    }

    /// Returns the indices of layers missing from the store.
    pub(crate) fn missing(&self, layers: &[Layer]) -> BTreeSet<usize> {
        match self {
            Self::Classic(store) => store.missing(layers),
            Self::Containerd(store) => store.missing(layers),
        }
    }
}

/// Returns the digest of some bytes, such as `sha256:…`.
fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", sha256_hex(bytes))
}

/// Returns the hexadecimal part of a digest.
///
/// # Errors
/// If it is not a SHA-256 digest. It is used as a file name, and may come from another host.
fn hex(digest: &str) -> io::Result<&str> {
    let hex = digest.strip_prefix("sha256:").filter(|hex| {
        hex.len() == 64 && hex.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
    });
    hex.ok_or_else(|| invalid(&format!("`{digest}` is not a SHA-256 digest")))
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
