//! Docker's own image store with the storage driver `overlay2`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::Serialize;

use super::tar_split::SplitLayer;
use super::{Blob, Descriptor, ImageDetails, Layer, LayerData, StoredImage, digest, hex};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

/// Docker's image store on disk.
#[derive(Debug, Clone)]
pub(crate) struct ClassicStore {
    /// Folder with the metadata of images and layers.
    images: PathBuf,
    /// Folder with the files of the layers.
    files: PathBuf,
}

impl ClassicStore {
    /// `folder` is the daemon's data folder.
    pub(super) fn new(folder: &Path) -> Self {
        Self { images: folder.join("image/overlay2"), files: folder.join("overlay2") }
    }

    fn layer(&self, chain_id: &str) -> io::Result<PathBuf> {
        Ok(self.images.join("layerdb/sha256").join(hex(chain_id)?))
    }

    pub(super) fn open(&self, image: &ImageDetails) -> io::Result<StoredImage> {
        let config = self.images.join("imagedb/content/sha256").join(hex(&image.id)?);
        let config = Blob::new(CONFIG, fs::read(config)?);
        let layers = image.diff_ids.iter().zip(chain_ids(&image.diff_ids));
        let layers = layers.map(|(diff_id, chain_id)| {
            let layer_dir = self.layer(&chain_id)?;
            let cache_id = fs::read_to_string(layer_dir.join("cache-id"))?;
            let files = self.files.join(cache_id.trim()).join("diff");
            let split = SplitLayer::open(layer_dir.join("tar-split.json.gz"), files)?;
            let layer =
                Layer { diff_id: diff_id.clone(), blob: diff_id.clone(), size: split.size() };
            Ok((layer, LayerData::Split(split)))
        });
        let layers: Vec<_> = layers.collect::<io::Result<_>>()?;
        let manifest = manifest(&config, layers.iter().map(|(layer, _)| layer));
        Ok(StoredImage { config, manifest, index: None, layers })
    }

    pub(super) fn missing(&self, layers: &[Layer]) -> BTreeSet<usize> {
        let diff_ids: Vec<String> = layers.iter().map(|layer| layer.diff_id.clone()).collect();
        let chains = chain_ids(&diff_ids).into_iter().enumerate();
        let is_missing = |chain: &str| !self.layer(chain).is_ok_and(|layer_dir| layer_dir.exists());
        chains.filter(|(_, chain)| is_missing(chain)).map(|(index, _)| index).collect()
    }
}

/// The manifest, byte for byte as `docker save` writes it, so that the image has the same digest with both.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    schema_version: u8,
    media_type: &'static str,
    config: Descriptor,
    layers: Vec<Descriptor>,
}

fn manifest<'l>(config: &Blob, layers: impl Iterator<Item = &'l Layer>) -> Blob {
    let layers = layers.map(|layer| Descriptor {
        media_type: LAYER.to_owned(),
        digest: layer.blob.clone(),
        size: layer.size,
    });
    let (config, layers) = (config.descriptor(), layers.collect());
    let manifest = Manifest { schema_version: 2, media_type: MANIFEST, config, layers };
    let json = serde_json::to_vec(&manifest).expect("it has only strings and numbers");
    Blob::new(MANIFEST, json)
}

/// Returns the chain id of each layer, which identifies it together with all layers below.
fn chain_ids(diff_ids: &[String]) -> Vec<String> {
    let mut chain = String::new();
    let next = |diff_id: &String| {
        chain = if chain.is_empty() {
            diff_id.clone()
        } else {
            digest(format!("{chain} {diff_id}").as_bytes())
        };
        chain.clone()
    };
    diff_ids.iter().map(next).collect()
}
