//! Files that are copied into a container before it starts: configs, but not [`secrets`](super::secrets). Pure: creates
//! the archive but does not send it.
//!
//! Docker cannot copy files into a container with a read-only root, and files below a tmpfs mount are hidden once it is
//! mounted. In both cases, the file's folder becomes an anonymous volume, which Docker initializes from the image and
//! deletes with the container.

use std::collections::BTreeSet;
use std::io;

use data_encoding::BASE64;

use muster_model::{ContainerSpec, FileSpec, Mount, MountSource, is_within};

/// Mode of parent folders that do not exist in the image.
const FOLDER_MODE: u32 = 0o755;

/// Returns the files to copy into the container.
pub(super) fn to_copy(spec: &ContainerSpec) -> impl Iterator<Item = &FileSpec> {
    spec.files.iter().filter(|file| !file.secret)
}

/// Returns the parent folder of an absolute path.
fn parent(path: &str) -> &str {
    match path.trim_end_matches('/').rsplit_once('/') {
        None | Some(("", _)) => "/",
        Some((folder, _)) => folder,
    }
}

/// Returns every parent folder of `path` except for `/`, outermost first.
fn ancestors(path: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut folder = parent(path);
    while folder != "/" {
        found.push(folder);
        folder = parent(folder);
    }
    found.reverse();
    found
}

/// Returns the folders that have to be anonymous volumes.
///
/// # Errors
/// An error message if a file's folder cannot be a volume.
pub(super) fn volume_folders(spec: &ContainerSpec) -> Result<BTreeSet<String>, String> {
    let mut folders = BTreeSet::new();
    for file in to_copy(spec) {
        let mount = innermost_mount(spec, &file.target);
        let needed = match mount.map(|mount| &mount.source) {
            None => spec.read_only,
            Some(MountSource::Tmpfs { .. }) => true,
            Some(
                MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Anonymous,
            ) => false,
        };
        if !needed {
            continue;
        }
        let folder = parent(&file.target);
        let is_mounted = mount.is_some_and(|mount| mount.target.trim_end_matches('/') == folder);
        if folder == "/" || is_mounted {
            let why = if is_mounted { "a tmpfs mount" } else { "a read-only root" };
            return Err(format!("cannot copy the file `{}` directly into {why}", file.target));
        }
        folders.insert(folder.to_owned());
    }
    // A nested folder needs no volume of its own.
    let is_outermost = |folder: &&String| {
        !folders.iter().any(|other| other != *folder && is_within(folder, other))
    };
    Ok(folders.iter().filter(is_outermost).cloned().collect())
}

fn innermost_mount<'a>(spec: &'a ContainerSpec, path: &str) -> Option<&'a Mount> {
    let around = spec.mounts.iter().filter(|mount| is_within(path, &mount.target));
    around.max_by_key(|mount| mount.target.len())
}

/// Files that are extracted into the same folder.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Upload<'a> {
    /// Target folder: a mount point, or else `/`. Docker uses it to decide whether it may write to a container with a
    /// read-only root.
    pub(super) target: String,
    pub(super) files: Vec<&'a FileSpec>,
}

/// Groups the files by target folder.
pub(super) fn uploads(spec: &ContainerSpec) -> Result<Vec<Upload<'_>>, String> {
    let mut places: BTreeSet<String> = volume_folders(spec)?;
    places.extend(spec.mounts.iter().map(|mount| mount.target.trim_end_matches('/').to_owned()));
    let mut uploads: Vec<Upload<'_>> = Vec::new();
    for file in to_copy(spec) {
        let around = places.iter().filter(|root| is_within(parent(&file.target), root));
        let root = around.max_by_key(|root| root.len()).map_or("/", String::as_str);
        match uploads.iter_mut().find(|upload| upload.target == root) {
            Some(upload) => upload.files.push(file),
            None => uploads.push(Upload { target: root.to_owned(), files: vec![file] }),
        }
    }
    Ok(uploads)
}

impl Upload<'_> {
    /// Returns every folder between the target folder and a file, outermost first.
    pub(super) fn folders(&self) -> BTreeSet<String> {
        let above = self.files.iter().flat_map(|file| ancestors(&file.target));
        above.filter(|folder| !is_within(&self.target, folder)).map(str::to_owned).collect()
    }

    /// Returns the name in the archive for a path below the target folder.
    fn name<'p>(&self, path: &'p str) -> &'p str {
        path.strip_prefix(self.target.as_str()).unwrap_or(path).trim_start_matches('/')
    }

    /// Returns a tar archive with the files, preceded by the `missing` folders. Existing folders are omitted, because
    /// an entry would change their owner and permissions.
    pub(super) fn archive(&self, missing: &BTreeSet<String>) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(Vec::new());
        for folder in missing {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::Directory);
            header.set_mode(FOLDER_MODE);
            header.set_size(0);
            archive.append_data(&mut header, format!("{}/", self.name(folder)), io::empty())?;
        }
        for file in &self.files {
            let content = BASE64.decode(file.content.as_bytes()).map_err(io::Error::other)?;
            let mut header = tar::Header::new_gnu();
            header.set_mode(file.mode);
            header.set_uid(u64::from(file.uid));
            header.set_gid(u64::from(file.gid));
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, self.name(&file.target), content.as_slice())?;
        }
        archive.into_inner()
    }
}
