//! Reads the files that an export needs besides the Compose file: bind mounts, configs and secrets. Never reads more
//! than fits into a ConfigMap.

use std::fs;
use std::io::Read;
use std::path::Path;

use muster_os::Stat;

/// Maximum bytes in a ConfigMap or Secret: the API accepts 1 MiB, keys included.
pub const CONTENT_MAX: u64 = 1_000_000;
/// Maximum files in a folder with settings. Larger ones hold data.
const FILES_MAX: usize = 64;
/// Maximum depth of such a folder.
const DEPTH_MAX: usize = 6;

/// What is at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// A file that fits.
    File(Vec<u8>),
    /// A folder that fits: relative paths and contents, sorted.
    Folder(Vec<(String, Vec<u8>)>),
    /// A file that does not fit.
    LargeFile,
    /// A folder that does not fit, or has sockets or devices.
    LargeFolder,
    /// A socket or device.
    Special,
    /// Nothing, or nothing readable.
    Missing,
}

/// The mode and owner of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permissions {
    /// The permission bits.
    pub mode: u32,
    /// The id of the owner.
    pub uid: u32,
}

/// Where files are read from.
pub trait Disk {
    /// Looks at a path.
    fn look(&self, path: &Path) -> Found;

    /// The mode and owner of a file, if they are known.
    fn permissions(&self, _path: &Path) -> Option<Permissions> {
        None
    }
}

/// The disk of this machine.
#[derive(Debug, Clone, Copy)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn permissions(&self, path: &Path) -> Option<Permissions> {
        let stat = Stat::of(&fs::metadata(path).ok()?);
        Some(Permissions { mode: stat.mode & 0o777, uid: stat.uid })
    }

    fn look(&self, path: &Path) -> Found {
        let Ok(metadata) = fs::metadata(path) else { return Found::Missing };
        if metadata.is_file() {
            if metadata.len() > CONTENT_MAX {
                return Found::LargeFile;
            }
            return read(path).map_or(Found::Missing, Found::File);
        }
        if !metadata.is_dir() {
            return Found::Special;
        }
        let mut files = Vec::new();
        match collect(path, "", 0, &mut files) {
            Some(()) => {
                files.sort();
                Found::Folder(files)
            }
            None => Found::LargeFolder,
        }
    }
}

fn read(path: &Path) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    fs::File::open(path).ok()?.take(CONTENT_MAX + 1).read_to_end(&mut content).ok()?;
    (content.len() as u64 <= CONTENT_MAX).then_some(content)
}

/// Returns `None` if the folder does not fit.
fn collect(
    folder: &Path,
    prefix: &str,
    depth: usize,
    files: &mut Vec<(String, Vec<u8>)>,
) -> Option<()> {
    if depth > DEPTH_MAX {
        return None;
    }
    let mut total: u64 = files.iter().map(|(_, content)| content.len() as u64).sum();
    for entry in fs::read_dir(folder).ok()? {
        let entry = entry.ok()?;
        let name = entry.file_name().into_string().ok()?;
        let path = if prefix.is_empty() { name } else { format!("{prefix}/{name}") };
        let metadata = fs::metadata(entry.path()).ok()?;
        if metadata.is_dir() {
            collect(&entry.path(), &path, depth + 1, files)?;
            total = files.iter().map(|(_, content)| content.len() as u64).sum();
        } else if metadata.is_file() {
            total += metadata.len();
            if total > CONTENT_MAX || files.len() >= FILES_MAX {
                return None;
            }
            files.push((path, read(&entry.path())?));
        } else {
            return None;
        }
    }
    (total <= CONTENT_MAX).then_some(())
}
