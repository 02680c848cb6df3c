//! The layers of an image, without their data.

use serde::{Deserialize, Serialize};

/// An image as a list of layers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageOutline {
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// Layers, lowest first. Empty if the engine can only export the whole image.
    pub layers: Vec<Layer>,
}

/// A layer of an image.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Layer {
    /// Digest of the uncompressed layer.
    pub diff_id: String,
    /// Digest of the layer in the archive, where it may be compressed.
    pub blob: String,
    /// Size in the archive in bytes.
    pub size: u64,
}
