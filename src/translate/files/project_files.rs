//! Files of the project folder that services only read. They become part of the revision, so that the services can run
//! on any host. Everything else that is mounted from a folder is data, and stays on its host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use data_encoding::BASE64;

use super::ciphertext::{decrypts, is_encrypted};
use super::contents::read;
use crate::service::{as_service, steps_of};
use muster_compose::inputs::SealedFiles;
use muster_compose::project::{MountType, Project, Service, VolumeMount};
use muster_compose::secrets::{Locked, has_ciphertext};
use muster_model::{clean_path, is_os_path, is_within, relative_to};
use muster_os::Stat;
use muster_os::path::is_absolute;

/// Maximum size of all project files of an app in bytes. Every copy of the revision contains them.
const TOTAL_BYTES_MAX: usize = 4 << 20;
/// Maximum number of files in a mounted folder.
const FILES_MAX: usize = 1000;
/// Folder from which the images of databases run scripts when they are created.
const INIT_SCRIPTS_DIR: &str = "/docker-entrypoint-initdb.d";
/// File name extensions of embedded databases.
const DATABASE_EXTENSIONS: [&str; 6] = ["db", "sqlite", "sqlite3", "rdb", "aof", "duckdb"];

/// The project files of an app, read when a service first mounts them.
pub(crate) struct ProjectFiles {
    /// Whether the command runs on a machine outside the cluster. No host has its files.
    remote: bool,
    /// The project folder, or the checkout.
    top: String,
    /// The files that replace the disk.
    sealed: Option<Arc<SealedFiles>>,
    /// Mounted paths that cannot be part of the revision, because they are outside the project folder or a service may
    /// write to them.
    excluded: BTreeSet<String>,
    /// Cache of the files at each local path; `None` if they cannot be part of the revision.
    cache: BTreeMap<String, Option<Vec<Entry>>>,
    /// Cache of the decrypted files.
    pub(super) plaintexts: BTreeMap<PathBuf, Result<Option<Vec<u8>>, Locked>>,
    /// Number of bytes left for more files.
    bytes_left: usize,
}

/// A file in a mounted folder, or the mounted file itself.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    /// Path in the folder; empty for the mounted file itself.
    pub(crate) name: String,
    /// The content in base64.
    pub(crate) content: String,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
}

impl ProjectFiles {
    /// In a `checkout` of a repository, all files count as project files.
    pub(crate) fn new(project: &Project, remote: bool, checkout: Option<&str>) -> Self {
        let folder = clean_path(&project.working_dir.to_string_lossy());
        let sealed = project.is_sealed.then(|| Arc::clone(&project.sealed_files));
        let mounts = containers(project).flat_map(|container| {
            let decrypts = decrypts(&container);
            project.mounts_of(&container).into_iter().map(move |mount| (mount, decrypts))
        });
        // Thousands of services may mount the same file.
        let mut seen = BTreeSet::new();
        let mounts = mounts.filter(|(mount, decrypts)| {
            seen.insert((source(mount), is_declared_read_only(mount), *decrypts))
        });
        let written = mounts.filter_map(|(mount, decrypts)| {
            let source = source(&mount)?;
            let is_inside = match checkout {
                Some(root) => is_within(&source, root),
                None => source != folder && is_within(&source, &folder),
            };
            let is_read_only = || match &sealed {
                Some(files) => {
                    let content = files.contents.get(&source);
                    let content = content.filter(|_| files.mounts.contains(&source));
                    is_declared_read_only(&mount)
                        || content.is_some_and(|content| {
                            remote
                                || content.starts_with(b"#!")
                                || decrypts && has_ciphertext(content)
                        })
                }
                None => {
                    is_read_only(&mount, &source, remote)
                        || decrypts && is_encrypted(Path::new(&source))
                }
            };
            (!is_inside || !is_read_only()).then_some(source)
        });
        Self {
            remote,
            excluded: written.collect(),
            top: checkout.map_or(folder, str::to_owned),
            sealed,
            cache: BTreeMap::new(),
            plaintexts: BTreeMap::new(),
            bytes_left: TOTAL_BYTES_MAX,
        }
    }

    /// Returns the number and the size of the files that [`super::for_mount`] would return.
    pub(crate) fn size_of(&mut self, mount: &VolumeMount) -> Option<(u64, u64)> {
        let entries = self.entries(mount)?;
        let size = |entry: &Entry| entry.content.len() + entry.name.len() + 2 * mount.target.len();
        Some((entries.len() as u64, entries.iter().map(size).sum::<usize>() as u64))
    }

    pub(super) fn entries(&mut self, mount: &VolumeMount) -> Option<&[Entry]> {
        let source = source(mount)?;
        if self.is_writable(&source) {
            return None;
        }
        if !self.cache.contains_key(&source) {
            let entries = match &self.sealed {
                Some(files) => sealed_entries(files, &source),
                None => self.read(Path::new(&source)),
            };
            self.cache.insert(source.clone(), entries);
        }
        self.cache.get(&source)?.as_deref()
    }

    /// Returns the mounted paths that have been read, with their files.
    pub(crate) fn into_read(self) -> impl Iterator<Item = (String, Vec<Entry>)> {
        self.cache.into_iter().filter_map(|(source, entries)| Some((source, entries?)))
    }

    /// Returns true if a service may write to a path.
    pub(crate) fn is_writable(&self, source: &str) -> bool {
        let is_file = || match &self.sealed {
            Some(files) => files.contents.contains_key(source),
            None => Path::new(source).is_file() && !is_database(Path::new(source)),
        };
        // Each `up` from another machine sends such a file, but a folder that is written to only once.
        let is_apart = |other: &str| self.remote && source != other && is_file();
        let overlaps = |other: &str| is_within(source, other) || is_within(other, source);
        let mut others =
            self.excluded.iter().filter(|other| *other == source || self.is_local(other));
        others.any(|other| overlaps(other) && !is_apart(other))
    }

    /// Returns true if a service may write to a folder that contains a path.
    pub(crate) fn is_in_written_folder(&self, source: &str) -> bool {
        self.excluded
            .iter()
            .any(|other| other != source && is_within(source, other) && self.is_local(other))
    }

    /// Returns false for a path such as `/` if it means a host's own path, which does not contain the project.
    fn is_local(&self, path: &str) -> bool {
        !self.remote || !is_os_path(path) || is_within(path, &self.top)
    }

    /// Reads a file or folder. Returns `None` if it is missing, empty or too large, or contains more than files.
    fn read(&mut self, source: &Path) -> Option<Vec<Entry>> {
        let metadata = fs::metadata(source).ok()?;
        let entries = match metadata.is_dir() {
            true => self.read_folder(&fs::canonicalize(source).ok()?)?,
            false => vec![entry(source, String::new(), &metadata, self.remote)?],
        };
        let size = entries.iter().map(|entry| entry.content.len()).sum();
        self.bytes_left = self.bytes_left.checked_sub(size)?;
        (!entries.is_empty()).then_some(entries)
    }

    fn read_folder(&self, top: &Path) -> Option<Vec<Entry>> {
        let (mut entries, mut size) = (Vec::new(), 0);
        let mut folders = vec![(top.to_owned(), String::new())];
        while let Some((folder, name)) = folders.pop() {
            for item in fs::read_dir(folder).ok()? {
                let item = item.ok()?;
                let name = format!("{name}{}", item.file_name().to_str()?);
                // A link to a path outside the folder has no target in the container.
                let path = fs::canonicalize(item.path()).ok()?;
                let is_link = item.file_type().ok()?.is_symlink();
                let metadata = fs::metadata(&path).ok()?;
                if is_link && (metadata.is_dir() || !path.starts_with(top)) {
                    return None;
                }
                if metadata.is_dir() {
                    folders.push((path, format!("{name}/")));
                    continue;
                }
                let entry = entry(&path, name, &metadata, self.remote)?;
                size += entry.content.len();
                entries.push(entry);
                if entries.len() > FILES_MAX || size > self.bytes_left {
                    return None;
                }
            }
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Some(entries)
    }
}

/// Returns the enabled services, the jobs, and the steps of both.
pub(crate) fn containers(project: &Project) -> impl Iterator<Item = Service> {
    let jobs = project.jobs.values().filter_map(as_service);
    project.services.values().cloned().chain(jobs).flat_map(|service| {
        let steps: Vec<Service> = steps_of(&service).collect();
        std::iter::once(service).chain(steps)
    })
}

fn sealed_entries(files: &SealedFiles, source: &str) -> Option<Vec<Entry>> {
    files.mounts.get(source)?;
    let entries = files.access.iter().filter_map(|(path, &(uid, gid, mode))| {
        let name = if path == source { "" } else { relative_to(path, source)? };
        let content = BASE64.encode(files.contents.get(path)?);
        Some(Entry { name: name.to_owned(), content, uid, gid, mode })
    });
    Some(entries.collect())
}

/// Returns the path of a bind mount on this machine.
pub(crate) fn source(mount: &VolumeMount) -> Option<String> {
    let source = mount.source.as_deref().filter(|source| is_absolute(source));
    (mount.kind == MountType::Bind).then(|| source.map(clean_path))?
}

/// Returns true if the mount itself says that the service only reads it.
fn is_declared_read_only(mount: &VolumeMount) -> bool {
    mount.read_only || is_within(&clean_path(&mount.target), INIT_SCRIPTS_DIR)
}

/// Returns true if a service only reads a path that it mounts.
fn is_read_only(mount: &VolumeMount, source: &str, remote: bool) -> bool {
    if is_declared_read_only(mount) {
        return true;
    }
    let Some(metadata) = fs::metadata(source).ok().filter(Metadata::is_file) else { return false };
    let Ok(content) = read(Path::new(source)) else { return false };
    // A service may also write to its configuration, but no host has a file of another machine.
    content.starts_with(b"#!") || remote && is_config(&metadata, content)
}

/// Returns true for a text file that other users may read. Programs keep their data in binary or private files, or in
/// files that are empty at first.
fn is_config(metadata: &Metadata, content: Vec<u8>) -> bool {
    // Windows has no mode that tells.
    let is_private = cfg!(windows) || Stat::of(metadata).mode & 0o077 == 0;
    let text = String::from_utf8(content);
    !is_private && text.is_ok_and(|text| !text.is_empty() && !text.contains('\0'))
}

/// Returns true if the extension suggests a database file, whose local copy would be stale.
fn is_database(path: &Path) -> bool {
    let extension = path.extension().and_then(|it| it.to_str()).unwrap_or_default();
    DATABASE_EXTENSIONS.contains(&extension)
}

fn entry(path: &Path, name: String, metadata: &Metadata, remote: bool) -> Option<Entry> {
    if !metadata.is_file() {
        return None;
    }
    let (content, stat) = (read(path).ok()?, Stat::of(metadata));
    // On Windows, the content decides, so that the revision is the same as from a checkout on Linux.
    let is_program = content.starts_with(b"#!") || content.starts_with(b"\x7fELF");
    let mode = if cfg!(windows) && !is_program { 0o644 } else { stat.mode & 0o777 };
    // Accounts and default permissions differ between machines that share a project through version control.
    let is_public = remote && mode & 0o004 != 0;
    let mode = match (is_public, mode & 0o100) {
        (false, _) => mode,
        (true, 0) => 0o644,
        (true, _) => 0o755,
    };
    let (uid, gid) = if is_public { (0, 0) } else { (stat.uid, stat.gid) };
    Some(Entry { name, content: BASE64.encode(&content), uid, gid, mode })
}
