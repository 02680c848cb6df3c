//! Unpacks a tar stream to the local disk. Containers are not trusted: whatever names and links the
//! archive contains, nothing is written outside the target. Blocks on the disk, so it needs its own
//! thread.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use tar::{Archive, Builder, Entry, EntryType, Header};

pub use super::UnpackOptions;
use super::rules::Target;
use super::{CopyStats, Ownership};
use crate::FileError;
use muster_runtime::telemetry::chain;

/// Maximum number of links to follow; more are a loop.
const LINKS_MAX: usize = 40;
/// Size of a tar block in bytes.
const BLOCK_SIZE: u64 = 512;
/// Permissions that the owner needs to create files in a folder.
const WRITABLE: u32 = 0o700;

/// Resolves the links of a path, and returns what is there.
///
/// # Errors
///
/// If it cannot be read, or its parent folder does not exist.
pub fn resolve_path(path: &str) -> Result<(PathBuf, Target), FileError> {
    let failed = |error: io::Error| FileError::user(format!("cannot access `{path}`: {error}"));
    let mut full_path = PathBuf::from(path);
    for _ in 0..LINKS_MAX {
        match fs::symlink_metadata(&full_path) {
            Ok(found) if found.is_symlink() => {
                let target = fs::read_link(&full_path).map_err(failed)?;
                full_path = full_path.parent().unwrap_or(Path::new("/")).join(target);
            }
            Ok(found) if found.is_dir() => return Ok((full_path, Target::Folder)),
            Ok(_) => return Ok((full_path, Target::Other)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let folder = full_path.parent().unwrap_or(Path::new("/"));
                if fs::metadata(folder).is_ok_and(|found| found.is_dir()) {
                    return Ok((full_path, Target::Missing));
                }
                return Err(FileError::user(format!(
                    "folder `{}` does not exist",
                    folder.display()
                ))
                .hint("create the folder first"));
            }
            Err(error) => return Err(failed(error)),
        }
    }
    Err(FileError::user(format!("the links at `{path}` form a loop")))
}

/// Unpacks the archive.
///
/// # Errors
///
/// If the archive is invalid, contains forbidden paths, or cannot be written. Files before the
/// error remain.
pub fn unpack(unpacking: &UnpackOptions, from: impl Read) -> Result<CopyStats, FileError> {
    let mut unpacker = Unpacker::new(unpacking)?;
    let mut archive = Archive::new(from);
    let unread =
        |error: io::Error| FileError::system(format!("invalid archive: {}", chain(&error)));
    for entry in archive.entries().map_err(unread)? {
        let mut entry = entry.map_err(unread)?;
        unpacker.handle_entry(&mut entry)?;
    }
    unpacker.finish()
}

struct Unpacker<'u> {
    options: &'u UnpackOptions,
    /// Nothing is written outside this folder.
    folder: PathBuf,
    /// Permissions and times of folders, which are set at the end.
    folders: Vec<(PathBuf, u32, u64)>,
    /// Whether to keep the permissions of an existing folder.
    keep_permissions: bool,
    stats: CopyStats,
}

impl<'u> Unpacker<'u> {
    fn new(options: &'u UnpackOptions) -> Result<Self, FileError> {
        let root = &options.root;
        let failed = |error: io::Error| write_error(root, &error);
        let found = match fs::symlink_metadata(root) {
            Ok(found) => Some(found),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        let in_the_place = |what: &str, of: &str| {
            let message = format!("cannot replace `{}`, {of}, with a {what}", root.display());
            FileError::user(message).hint("remove it first, or choose another target")
        };
        let mut keep_permissions = false;
        let folder = match (options.is_folder, found) {
            (true, None) => {
                fs::create_dir(root).map_err(failed)?;
                root.as_path()
            }
            (true, Some(found)) if found.is_dir() => {
                keep_permissions = options.base.is_none();
                root.as_path()
            }
            (true, Some(_)) => return Err(in_the_place("folder", "which is not a folder")),
            (false, Some(found)) if found.is_dir() => {
                return Err(in_the_place("file", "which is a folder"));
            }
            (false, _) => root.parent().unwrap_or(Path::new("/")),
        };
        let folder = folder.canonicalize().map_err(failed)?;
        Ok(Self {
            options,
            folder,
            folders: Vec::new(),
            keep_permissions,
            stats: CopyStats::default(),
        })
    }

    fn handle_entry(&mut self, entry: &mut Entry<'_, impl Read>) -> Result<(), FileError> {
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() || kind.is_pax_local_extensions() {
            return Ok(());
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let strange = || {
            FileError::system(format!(
                "the archive contains `{}`, which is not allowed",
                printable(&name)
            ))
            .hint("check the container; nothing was written to this path")
        };
        let path =
            entry.path().ok().and_then(|path| self.relative_path(&path)).ok_or_else(strange)?;
        let is_itself = path.as_os_str().is_empty();
        if self.options.is_folder {
            return match (is_itself, kind.is_dir()) {
                (true, true) => self.apply_root(entry),
                (true, false) => Err(strange()),
                (false, _) => self.extract(entry, &path),
            };
        }
        if !is_itself || kind.is_dir() {
            return Err(strange());
        }
        let root = self.options.root.clone();
        self.extract(entry, Path::new(root.file_name().unwrap_or_default()))
    }

    /// Returns a path relative to the copied folder, or `None` if it is outside.
    fn relative_path(&self, path: &Path) -> Option<PathBuf> {
        let mut names = Vec::new();
        for part in path.components() {
            match part {
                Component::CurDir | Component::RootDir => {}
                Component::Normal(name) => names.push(name),
                Component::ParentDir | Component::Prefix(_) => return None,
            }
        }
        match &self.options.base {
            None => Some(names.iter().collect()),
            Some(base) if names.first().is_some_and(|name| *name == base.as_str()) => {
                Some(names[1..].iter().collect())
            }
            Some(_) => None,
        }
    }

    /// Applies the entry of the folder itself, which exists already.
    fn apply_root(&mut self, entry: &Entry<'_, impl Read>) -> Result<(), FileError> {
        if self.keep_permissions {
            return Ok(());
        }
        let failed = |error: io::Error| write_error(&self.folder, &error);
        let header = entry.header();
        let (mode, at) = (header.mode().map_err(failed)?, header.mtime().map_err(failed)?);
        if self.options.owners == Ownership::Kept {
            let owner =
                |id: io::Result<u64>| id.and_then(|id| id.try_into().map_err(io::Error::other));
            let user = owner(header.uid()).map_err(failed)?;
            let group = owner(header.gid()).map_err(failed)?;
            lchown(&self.folder, Some(user), Some(group)).map_err(failed)?;
        }
        self.folders.push((self.folder.clone(), mode, at));
        Ok(())
    }

    /// Unpacks an entry to a path below the folder.
    fn extract(&mut self, entry: &mut Entry<'_, impl Read>, path: &Path) -> Result<(), FileError> {
        let full_path = self.folder.join(path);
        let failed = |error: io::Error| write_error(&full_path, &error);
        let kind = entry.header().entry_type();
        let (target, size) = match kind {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                (None, entry.size())
            }
            EntryType::Directory => {
                let header = entry.header();
                let (mode, at) = (header.mode().map_err(failed)?, header.mtime().map_err(failed)?);
                self.folders.push((full_path.clone(), mode, at));
                (None, 0)
            }
            EntryType::Symlink | EntryType::Link => {
                let target = entry.link_name_bytes().unwrap_or_default().into_owned();
                (Some(target), 0)
            }
            // A file must not replace a device or pipe.
            _ => {
                self.stats.left_out.push(printable(&full_path.to_string_lossy()));
                return Ok(());
            }
        };
        let head =
            self.entry_header(entry.header(), (path, size), target.as_deref()).map_err(failed)?;
        let again = head.clone();
        let keeps = self.options.owners == Ownership::Kept;
        let put = unpack_one(head, (&mut *entry, size), &self.folder, keeps);
        let put = match (kind, put) {
            // The crate replaces everything except hard links. The path was checked before.
            (EntryType::Link, Err(error)) if error.kind() == io::ErrorKind::AlreadyExists => {
                fs::remove_file(&full_path).map_err(failed)?;
                unpack_one(again, (entry, size), &self.folder, keeps)
            }
            (_, put) => put,
        };
        put.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied if keeps => {
                failed(error).hint("remove `--archive`, because only root can preserve ownership")
            }
            // `ErrorKind` is non-exhaustive.
            _ => failed(error),
        })?;
        self.stats.bytes += size;
        self.stats.files += usize::from(kind != EntryType::Directory);
        Ok(())
    }

    /// Creates the header of an archive with a single entry, because the crate only reads names
    /// from there.
    fn entry_header(
        &self,
        theirs: &Header,
        (path, size): (&Path, u64),
        target: Option<&[u8]>,
    ) -> io::Result<Vec<u8>> {
        let mut header = Header::new_gnu();
        let kind = theirs.entry_type();
        let mode = theirs.mode()?;
        header.set_mode(if kind.is_dir() { mode | WRITABLE } else { mode });
        header.set_uid(theirs.uid()?);
        header.set_gid(theirs.gid()?);
        header.set_mtime(theirs.mtime()?);
        header.set_size(size);
        let mut head = Builder::new(Vec::new());
        match (kind, target) {
            (EntryType::Link, target) => {
                header.set_entry_type(EntryType::Link);
                let first = Path::new(OsStr::from_bytes(target.unwrap_or_default()));
                let outside = || io::Error::other("it is a link to a file outside the copy");
                let first = self.relative_path(first).ok_or_else(outside)?;
                head.append_link(&mut header, path, first)?;
            }
            (_, Some(target)) => {
                header.set_entry_type(EntryType::Symlink);
                match header.set_link_name_literal(target) {
                    Ok(()) => head.append_data(&mut header, path, io::empty())?,
                    Err(_) => {
                        head.append_link(&mut header, path, OsStr::from_bytes(target))?;
                    }
                }
            }
            (_, None) => {
                let is_folder = kind.is_dir();
                header.set_entry_type(if is_folder {
                    EntryType::Directory
                } else {
                    EntryType::Regular
                });
                head.append_data(&mut header, path, io::empty())?;
            }
        }
        Ok(head.get_ref().clone())
    }

    fn finish(self) -> Result<CopyStats, FileError> {
        let is_exact = self.options.owners == Ownership::Kept;
        // The innermost folder first, because its parents can become inaccessible.
        for (path, mode, at) in self.folders.iter().rev() {
            let failed = |error: io::Error| write_error(path, &error);
            let folder = File::open(path).map_err(failed)?;
            // Another process can replace a folder in the meantime.
            if !fs::symlink_metadata(path).map_err(failed)?.is_dir() {
                return Err(failed(io::Error::other("it is no longer a folder")));
            }
            if let Some(at) = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(*at)) {
                folder.set_modified(at).map_err(failed)?;
            }
            let mode = if is_exact { mode & 0o7777 } else { mode & 0o777 };
            folder.set_permissions(Permissions::from_mode(mode)).map_err(failed)?;
        }
        Ok(self.stats)
    }
}

/// Unpacks an archive with a single entry. The crate ensures that nothing is written through links
/// that leave the folder, and that no hard links to outside files are created.
fn unpack_one(
    head: Vec<u8>,
    (entry, size): (&mut Entry<'_, impl Read>, u64),
    folder: &Path,
    keeps: bool,
) -> io::Result<()> {
    let padding = io::repeat(0).take(size.next_multiple_of(BLOCK_SIZE) - size);
    let mut archive = Archive::new(head.as_slice().chain(entry).chain(padding));
    archive.set_preserve_permissions(keeps);
    archive.set_preserve_ownerships(keeps);
    let missing = || io::Error::other("bug: an archive without an entry");
    let mut one = archive.entries()?.next().ok_or_else(missing)??;
    match one.unpack_in(folder)? {
        true => Ok(()),
        false => Err(io::Error::other("it would be outside the target")),
    }
}

fn write_error(path: &Path, error: &io::Error) -> FileError {
    let mut first: &dyn std::error::Error = error;
    while let Some(cause) = first.source() {
        first = cause;
    }
    // Prefer the error of the operating system to that of the crate.
    let is_systems = |error: &io::Error| error.raw_os_error().is_some();
    let detail = match first.downcast_ref::<io::Error>() {
        Some(first) if is_systems(first) => first.to_string(),
        Some(_) | None => chain(error),
    };
    let message = format!("cannot write `{}`: {detail}", path.display());
    FileError::user(printable(&message))
}

/// Escapes a name from the archive.
fn printable(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for c in name.chars() {
        if c.is_control() { text.extend(c.escape_default()) } else { text.push(c) }
    }
    text
}

#[cfg(test)]
mod tests;
