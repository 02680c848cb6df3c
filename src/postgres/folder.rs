//! A folder whose content a container controls.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};

/// Locates a file without opening it, which could block on a pipe or trigger a device.
const LOCATE: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);
const BENEATH: ResolveFlags = ResolveFlags::BENEATH.union(ResolveFlags::NO_SYMLINKS);
const IN_ROOT: ResolveFlags = ResolveFlags::IN_ROOT.union(ResolveFlags::NO_MAGICLINKS);

/// An open folder.
#[derive(Debug)]
pub struct Folder(File);

impl Folder {
    /// Opens a path of the host.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(rustix::fs::open(path, LOCATE | OFlags::DIRECTORY, Mode::empty())?.into()))
    }

    /// Opens a folder in this one, without crossing a link.
    pub fn below(&self, path: &str) -> io::Result<Self> {
        self.locate(path, OFlags::DIRECTORY, BENEATH).map(Self)
    }

    /// Opens a folder as a container would whose root this is.
    pub fn in_root(&self, path: &str) -> io::Result<Self> {
        self.locate(path, OFlags::DIRECTORY, IN_ROOT).map(Self)
    }

    /// Connects to a socket as a container would whose root this is.
    pub fn connect(&self, path: &str) -> io::Result<UnixStream> {
        let socket = self.locate(path, OFlags::empty(), IN_ROOT)?;
        if !socket.metadata()?.file_type().is_socket() {
            return Err(io::Error::other("it is not a socket"));
        }
        UnixStream::connect(descriptor_path(&socket))
    }

    /// Returns true if both are the same folder.
    pub fn is_same(&self, other: &Self) -> io::Result<bool> {
        let (ours, theirs) = (self.0.metadata()?, other.0.metadata()?);
        Ok((ours.dev(), ours.ino()) == (theirs.dev(), theirs.ino()))
    }

    /// Returns a short path that leads here for as long as this is open.
    pub fn path(&self) -> PathBuf {
        descriptor_path(&self.0)
    }

    /// Opens a regular file for reading. Returns `None` if there is no such name.
    pub(crate) fn read(&self, name: &str) -> io::Result<Option<File>> {
        let found = match self.locate(name, OFlags::empty(), BENEATH) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found?,
        };
        if !found.metadata()?.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("`{name}` is no file")));
        }
        File::open(descriptor_path(&found)).map(Some)
    }

    /// Returns the names of the folder's entries, leaving out names that are not text.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        let entries = fs::read_dir(self.path())?.collect::<io::Result<Vec<_>>>()?;
        Ok(entries.into_iter().filter_map(|entry| entry.file_name().into_string().ok()).collect())
    }

    fn locate(&self, path: &str, flags: OFlags, resolve: ResolveFlags) -> io::Result<File> {
        Ok(openat2(&self.0, path, LOCATE | flags, Mode::empty(), resolve)?.into())
    }
}

fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
