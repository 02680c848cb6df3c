//! Writes images as archives for `docker load`, in the layout of `docker save` since Docker 25. Older versions accept
//! it too.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};

use serde_json::json;
use tar::{Builder, EntryType, Header};

use super::{Descriptor, LayerData, StoredImage, hex};
use muster_model::{full_reference, split_tag};

const BLOBS: &str = "blobs/sha256/";

/// Writes an image with some of its layers. `tag` is its reference after loading.
///
/// # Errors
/// If a file of the store cannot be read, or the archive cannot be written.
pub(crate) fn write(
    out: impl Write,
    image: &StoredImage,
    tag: &str,
    layers: &BTreeSet<usize>,
) -> io::Result<()> {
    let mut archive = Builder::new(out);
    for folder in ["blobs/", BLOBS] {
        let mut header = header(0, 0o755);
        header.set_entry_type(EntryType::Directory);
        archive.append_data(&mut header, folder, io::empty())?;
    }
    let small = [&image.config, &image.manifest].into_iter().chain(&image.index);
    for blob in small {
        append(&mut archive, &path(&blob.digest)?, blob.bytes.len() as u64, &blob.bytes[..])?;
    }
    // Layers with the same content share a file.
    let mut written = BTreeSet::new();
    for (index, (layer, data)) in image.layers.iter().enumerate() {
        if !layers.contains(&index) || !written.insert(&layer.blob) {
            continue;
        }
        let path = path(&layer.blob)?;
        match data {
            LayerData::File(file) => append(&mut archive, &path, layer.size, File::open(file)?)?,
            LayerData::Split(split) => append(&mut archive, &path, layer.size, split.read()?)?,
        }
    }
    for (name, content) in metadata_files(image, tag)? {
        append(&mut archive, name, content.len() as u64, content.as_bytes())?;
    }
    archive.into_inner()?.flush()
}

fn path(digest: &str) -> io::Result<String> {
    Ok(format!("{BLOBS}{}", hex(digest)?))
}

/// Returns the files that describe the archive, by name.
fn metadata_files(image: &StoredImage, tag: &str) -> io::Result<[(&'static str, String); 3]> {
    let Descriptor { media_type, digest, size } =
        image.index.as_ref().unwrap_or(&image.manifest).descriptor();
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [{
            "mediaType": media_type,
            "digest": digest,
            "size": size,
            "annotations": {
                "io.containerd.image.name": full_reference(tag),
                "org.opencontainers.image.ref.name": split_tag(tag).1,
            },
        }],
    });
    let layers = image.layers.iter().map(|(layer, _)| path(&layer.blob));
    let manifest = json!([{
        "Config": path(&image.config.digest)?,
        "RepoTags": [tag],
        "Layers": layers.collect::<io::Result<Vec<_>>>()?,
    }]);
    let layout = json!({ "imageLayoutVersion": "1.0.0" });
    Ok([
        ("index.json", index.to_string()),
        ("manifest.json", manifest.to_string()),
        ("oci-layout", layout.to_string()),
    ])
}

fn header(size: u64, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_size(size);
    header.set_mode(mode);
    header
}

/// Adds a file. Fails if its size is not `size`.
fn append(
    archive: &mut Builder<impl Write>,
    path: &str,
    size: u64,
    data: impl Read,
) -> io::Result<()> {
    let mut exact = ExactReader { data, remaining: size };
    archive.append_data(&mut header(size, 0o644), path, &mut exact)?;
    if exact.remaining > 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

/// Limits a file to `left` bytes, because a longer one would corrupt the archive.
struct ExactReader<R> {
    data: R,
    remaining: u64,
}

impl<R: Read> Read for ExactReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n_read = (&mut self.data).take(self.remaining).read(buffer)?;
        self.remaining -= n_read as u64;
        Ok(n_read)
    }
}
