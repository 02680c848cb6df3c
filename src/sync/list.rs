//! Lists a folder, its changed entries, or a single file as the sender's messages. Reads no content.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::readlinkat;

use crate::attributes::Attributes;
use crate::files::{error_context, if_exists, open_folder, open_source};
use crate::index::Stamp;
use crate::open_beneath::{open_beneath, path_of};
use crate::selection::Selection;
use crate::snapshot::Snapshot;
use crate::wire::{self, Item, ListedFile, RelativePath};

/// A copy of a single file is a folder with one entry of this name.
pub const SINGLE_FILE: &str = ".muster-file";

/// A folder or file to send.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) root: File,
    /// When its file system began to be written to the disk.
    pub(crate) synced: SystemTime,
    /// `None` for all entries.
    pub(crate) selection: Option<Selection>,
}

impl Source {
    pub(crate) fn open(path: &Path, synced: SystemTime) -> io::Result<Self> {
        let root = open_source(path).map_err(error_context("read", path))?;
        Ok(Self { path: path.to_owned(), root, synced, selection: None })
    }

    /// Writes its file system to the disk.
    pub(crate) fn sync(&self) -> io::Result<()> {
        rustix::fs::syncfs(&self.root)
            .map_err(|error| error_context("read", &self.path)(error.into()))
    }

    /// Returns a function that adds a path below the folder to an error.
    pub(crate) fn read_error(&self, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
        move |error| error_context("read", &self.path.join(path))(error)
    }

    /// Passes each message to `emit`, with the path that it is about.
    pub(crate) fn list(&self, emit: impl FnMut(&Path, &Item) -> io::Result<()>) -> io::Result<()> {
        let mut lister =
            Lister { source: self, emit, hard_links: HashMap::new(), folders: Vec::new() };
        let metadata = || self.root.metadata().map_err(error_context("read", &self.path));
        match metadata()?.is_file() {
            true => lister.single_file()?,
            false => lister.folders.push(PathBuf::new()),
        }
        while let Some(path) = lister.folders.pop() {
            let folder = if_exists(open_folder(&self.root, &path));
            if let Some(folder) = folder.map_err(self.read_error(&path))? {
                lister.folder(&path, &folder)?;
            }
        }
        // A deleted folder looks like an empty one, which would empty the copy.
        match metadata()?.nlink() {
            0 => Err(error_context("read", &self.path)(io::Error::other("it was deleted"))),
            _ => Ok(()),
        }
    }

    /// Lists it and clones the listed files. Nothing may write meanwhile.
    pub(crate) fn snapshot(&self) -> io::Result<Snapshot> {
        let folder = match (self.root.metadata()?.is_file(), self.path.parent()) {
            (true, Some(parent)) => File::open(parent.join("."))?,
            _ => self.root.try_clone()?,
        };
        let (mut snapshot, mut files) = (Snapshot::default(), Vec::new());
        self.list(|path, item| {
            if let Item::File(ListedFile { first: None, size, .. }) = item {
                files.push((path.to_owned(), *size));
                Snapshot::check_count(files.len())?;
            }
            wire::write(&mut snapshot.listing, item, &[])
        })?;
        snapshot.add(&self.root, files, &folder).map(|()| snapshot)
    }
}

struct Lister<'s, E> {
    source: &'s Source,
    emit: E,
    /// Files with several names, by device and inode: the first path.
    hard_links: HashMap<(u64, u64), PathBuf>,
    /// Folders that remain to be listed.
    folders: Vec<PathBuf>,
}

impl<E: FnMut(&Path, &Item) -> io::Result<()>> Lister<'_, E> {
    fn single_file(&mut self) -> io::Result<()> {
        let (source, top, name) = (self.source, Path::new(""), Path::new(SINGLE_FILE));
        let about = Attributes::private_folder();
        (self.emit)(top, &Item::Folder { path: RelativePath(top.to_owned()), about })?;
        if source.selection.as_ref().is_some_and(Selection::is_empty) {
            return (self.emit)(top, &Item::ChangesEnd);
        }
        let item = self.describe(&source.root, RelativePath(name.to_owned()), name);
        (self.emit)(name, &item.map_err(source.read_error(top))?)?;
        (self.emit)(top, &Item::FolderEnd)
    }

    fn folder(&mut self, path: &Path, folder: &File) -> io::Result<()> {
        let source = self.source;
        let about = folder.metadata().and_then(|found| Attributes::read(&found, &path_of(folder)));
        let about = about.map_err(source.read_error(path))?;
        (self.emit)(path, &Item::Folder { path: RelativePath(path.to_owned()), about })?;
        if let Some(names) = source.selection.as_ref().and_then(|selection| selection.names(path)) {
            for name in names {
                if !self.entry(path, folder, name.as_ref())? {
                    (self.emit)(
                        &path.join(name),
                        &Item::Removed { name: RelativePath(name.into()) },
                    )?;
                }
            }
            return (self.emit)(path, &Item::ChangesEnd);
        }
        let entries = match fs::read_dir(path_of(folder)) {
            Err(_) if folder.metadata().is_ok_and(|found| found.nlink() == 0) => None,
            entries => Some(entries.map_err(source.read_error(path))?),
        };
        for entry in entries.into_iter().flatten() {
            self.entry(path, folder, entry.map_err(source.read_error(path))?.file_name().as_ref())?;
        }
        (self.emit)(path, &Item::FolderEnd)
    }

    /// Lists an entry of a folder. Returns false if it no longer exists.
    fn entry(&mut self, parent: &Path, folder: &File, name: &Path) -> io::Result<bool> {
        let (source, path) = (self.source, parent.join(name));
        let Some(file) = if_exists(open_beneath(folder, name)).map_err(source.read_error(&path))?
        else {
            return Ok(false);
        };
        let item = self.describe(&file, RelativePath(name.to_owned()), &path);
        let item = item.map_err(source.read_error(&path))?;
        (self.emit)(&path, &item)?;
        if matches!(item, Item::Subfolder { .. }) {
            self.folders.push(path);
        }
        Ok(true)
    }

    fn describe(&mut self, file: &File, name: RelativePath, path: &Path) -> io::Result<Item> {
        let found = file.metadata()?;
        if found.is_dir() {
            return Ok(Item::Subfolder { name });
        }
        let about = Attributes::read(&found, &path_of(file))?;
        if found.is_symlink() {
            let target = OsString::from_vec(readlinkat(file, "", Vec::new())?.into_bytes());
            return Ok(Item::Link { name, target: RelativePath(target.into()), about });
        }
        if !found.is_file() {
            return Ok(Item::Special { name, device: found.rdev(), about });
        }
        let linked = found.nlink() > 1;
        let mut first = None;
        if linked {
            let known = self
                .hard_links
                .entry((found.dev(), found.ino()))
                .or_insert_with(|| path.to_owned());
            first = (known != path).then(|| RelativePath(known.clone()));
        }
        let (size, recent) = (found.size(), about.is_recent(self.source.synced));
        let stamp = Some(Stamp::new(&found, self.source.synced));
        let allocated = Some(found.blocks().saturating_mul(512)).filter(|bytes| *bytes < size);
        Ok(Item::File(ListedFile { name, size, about, recent, linked, first, stamp, allocated }))
    }
}
