//! Updates a copy of a folder.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Sink, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::attributes::{Attributes, set_time};
use crate::blocks::{self, Hashes};
use crate::files::{
    ResolvedPath, entry_path, error_context, find, open_folder, open_regular, open_root,
    remove_path,
};
use crate::index::{Index, Stamp};
use crate::open_beneath::path_of;
use crate::pass::Pass;
use crate::reflink;
use crate::special::{ensure_special, ensure_symlink};
use crate::wire::{self, BLOCK_SIZE, HASH_LEN, Item, ListedFile, RelativePath, invalid};

/// Time of files that may have changed while they were sent, so that they are compared again.
const RACY_MTIME: (i64, i64) = (0, 0);

/// Progress of a copy, in bytes. Holes do not count.
#[derive(Debug, Default)]
pub struct Progress {
    /// Size of all files that were listed.
    pub total: AtomicU64,
    /// Size of the files that are up to date.
    pub done: AtomicU64,
    /// Number of bytes that were sent.
    pub received: AtomicU64,
}

/// Receives a folder from [`send`](crate::send()). Everything is on the disk when this returns. An early pass leaves a
/// hidden index file next to the folder, and the last pass deletes it.
///
/// # Errors
///
/// If the sender cannot read a file, a file cannot be written, or the connection breaks. The next attempt continues
/// where this one stopped.
pub fn receive(
    folder: &Path,
    pass: Pass,
    (from, to): (impl Read, impl Write),
    progress: &Progress,
) -> io::Result<()> {
    receive_from(None, folder, pass, (from, to), progress)
}

/// Like [`receive`], but clones files instead of requesting them if `original` is the sender's folder.
pub(crate) fn receive_from(
    original: Option<File>,
    folder: &Path,
    pass: Pass,
    (from, to): (impl Read, impl Write),
    progress: &Progress,
) -> io::Result<()> {
    let mut from = BufReader::new(from);
    let mut bytes = Vec::new();
    let mut receiver = Receiver::new(folder.to_owned(), Index::load(folder)?, pass, to, progress)?;
    receiver.original = original;
    loop {
        if from.buffer().is_empty() {
            receiver.writer.flush()?;
        }
        let item = wire::read_into(&mut from, &mut bytes)?;
        match item {
            Item::End => break,
            Item::Failed { reason } => return Err(io::Error::other(reason)),
            item => receiver.handle(&item, &bytes)?,
        }
    }
    receiver.finish()
}

/// The folder whose entries are being listed.
#[derive(Debug)]
struct Folder {
    path: PathBuf,
    file: File,
    attributes: Attributes,
    /// Hashes of the names that the sender has listed. The names themselves would take too much memory.
    listed: Vec<[u8; HASH_LEN]>,
}

/// The file whose content is being received.
#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    resolved: ResolvedPath,
    file: File,
}

/// Updates the copy according to the sender's messages. Stored paths are relative to the copy.
pub(crate) struct Receiver<'r, W: Write> {
    /// Path of the copy, for errors.
    root_path: PathBuf,
    root: File,
    /// The sender's folder, if its files can be cloned.
    original: Option<File>,
    pass: Pass,
    /// Whether the messages are from a journal, which has all the content that is needed.
    is_replay: bool,
    writer: BufWriter<W>,
    progress: &'r Progress,
    index: Index,
    current: Option<Folder>,
    /// Inodes of files with several names that already belong to one of the sender's files.
    seen: HashSet<u64>,
    open: Option<OpenFile>,
    /// Sizes of requested files.
    requested: HashMap<PathBuf, u64>,
}

impl<'r> Receiver<'r, Sink> {
    /// Creates a receiver for the messages in a journal.
    pub(crate) fn for_replay(
        root: PathBuf,
        index: Index,
        progress: &'r Progress,
    ) -> io::Result<Self> {
        Ok(Self { is_replay: true, ..Self::new(root, index, Pass::Last, io::sink(), progress)? })
    }
}

impl<'r, W: Write> Receiver<'r, W> {
    fn new(
        root_path: PathBuf,
        index: Index,
        pass: Pass,
        to: W,
        progress: &'r Progress,
    ) -> io::Result<Self> {
        Ok(Self {
            // Opened first, because `syncfs` reports the write errors since then.
            root: open_root(&root_path).map_err(error_context("open", &root_path))?,
            original: None,
            index,
            root_path,
            pass,
            is_replay: false,
            writer: BufWriter::new(to),
            progress,
            current: None,
            seen: HashSet::new(),
            open: None,
            requested: HashMap::new(),
        })
    }

    pub(crate) fn handle(&mut self, item: &Item, bytes: &[u8]) -> io::Result<()> {
        if *item == Item::ListEnd {
            return wire::end_requests(&mut self.writer);
        }
        let path = self.item_path(item);
        let missing = self.update(item, bytes);
        let missing = missing.map_err(error_context("write", &self.root_path.join(&path)))?;
        if let (Some(hashes), Item::File(listed)) = (missing, item) {
            wire::request(&mut self.writer, &path, listed, BLOCK_SIZE, &hashes)?;
            self.requested.insert(path, listed.allocated_size());
        }
        Ok(())
    }

    /// Returns the path that a message is about.
    fn item_path(&self, item: &Item) -> PathBuf {
        let folder = self.current.as_ref().map_or(Path::new(""), |folder| &folder.path);
        match item {
            Item::Folder { path, .. } | Item::Content { path } => path.0.clone(),
            Item::Subfolder { name }
            | Item::File(ListedFile { name, .. })
            | Item::Link { name, .. }
            | Item::Removed { name }
            | Item::Special { name, .. } => folder.join(&name.0),
            Item::Block { .. } | Item::Hole { .. } | Item::ContentEnd { .. } => {
                self.open.as_ref().map(|open| open.path.clone()).unwrap_or_default()
            }
            Item::FolderEnd
            | Item::ChangesEnd
            | Item::ListEnd
            | Item::End
            | Item::Failed { .. } => folder.to_owned(),
        }
    }

    /// Applies a message to the copy. If the content of a file is needed, returns the hashes of what the copy has.
    fn update(&mut self, item: &Item, bytes: &[u8]) -> io::Result<Option<Hashes>> {
        match item {
            Item::Folder { path, about } => {
                let file = open_folder(&self.root, &path.0)?;
                let (path, about) = (path.0.clone(), about.clone());
                self.current = Some(Folder { path, file, attributes: about, listed: Vec::new() });
            }
            Item::Subfolder { name } => {
                let path = self.entry(name)?;
                if !find(&path)?.is_some_and(|found| found.is_dir()) {
                    remove_path(&path)?;
                    fs::create_dir(&path)?;
                }
            }
            Item::File(listed) => {
                let path = self.entry(&listed.name)?;
                match &listed.first {
                    Some(first) => self.hard_link(first, &path, listed.stamp)?,
                    None => return self.file(&path, listed),
                }
            }
            Item::Link { name, target, about } => {
                ensure_symlink(&self.entry(name)?, &target.0, about)?
            }
            Item::Special { name, device, about } => {
                ensure_special(&self.entry(name)?, *device, about)?
            }
            Item::Removed { name } => remove_path(&self.entry(name)?)?,
            Item::FolderEnd | Item::ChangesEnd => self.finish_folder(*item == Item::FolderEnd)?,
            Item::Content { path } => {
                let resolved = ResolvedPath::new(&self.root, &path.0)?;
                if !fs::symlink_metadata(&resolved.path)?.is_file() {
                    return Err(invalid("content belongs to no file"));
                }
                let file = open_regular(&resolved.path, File::options().read(true).write(true))?;
                self.open = Some(OpenFile { path: path.0.clone(), resolved, file });
            }
            Item::Block { offset } => {
                self.progress.received.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                blocks::write(self.current_file()?, *offset, bytes)?;
            }
            Item::Hole { offset, length } => {
                blocks::punch_hole(self.current_file()?, *offset, *length)?
            }
            Item::ContentEnd { size, about, recent, stamp } => {
                self.complete(*size, about.as_ref(), *recent, *stamp)?;
            }
            Item::ListEnd | Item::End | Item::Failed { .. } => {}
        }
        Ok(None)
    }

    /// Returns a short path to an entry of the current folder.
    fn entry(&mut self, name: &RelativePath) -> io::Result<PathBuf> {
        let folder =
            self.current.as_mut().ok_or_else(|| invalid("an entry is not in any folder"))?;
        folder.listed.push(wire::hash(name.0.as_os_str().as_bytes()));
        Ok(entry_path(&folder.file, name.entry()?))
    }

    /// Sets the attributes of the current folder. If the listing was complete, first deletes unlisted entries.
    fn finish_folder(&mut self, is_whole: bool) -> io::Result<()> {
        let folder = self.current.take().ok_or_else(|| invalid("the end belongs to no folder"))?;
        let Folder { file, attributes, mut listed, path: _ } = folder;
        listed.sort_unstable();
        for entry in
            is_whole.then(|| fs::read_dir(path_of(&file))).transpose()?.into_iter().flatten()
        {
            let entry = entry?;
            let name = entry.file_name();
            if listed.binary_search(&wire::hash(name.as_bytes())).is_err() {
                remove_path(&entry.path()).map_err(error_context("delete", name.as_ref()))?;
            }
        }
        let path = entry_path(&file, ".");
        attributes.apply(&path)?;
        attributes.apply_time(&path)
    }

    /// Creates a file if it is missing. Returns the hashes of its blocks if its content may differ.
    fn file(&mut self, path: &Path, listed: &ListedFile) -> io::Result<Option<Hashes>> {
        let ListedFile { size, about, linked, stamp, .. } = listed;
        self.progress.total.fetch_add(listed.allocated_size(), Ordering::Relaxed);
        let Some(found) = existing_copy(path, *linked, &mut self.seen)? else {
            remove_path(path)?;
            let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
            if *linked {
                self.seen.insert(file.metadata()?.ino());
            }
            return match size {
                0 => self.set_attributes(path, about, *stamp).map(|()| None),
                _ => self.clone_file(path, listed),
            };
        };
        match (has_size_and_time(&found, listed), stamp) {
            (true, Some(stamp)) if self.index.contains(*stamp, &found) => {
                self.index.add(*stamp, &found)
            }
            // An older sender tells no more than size and time.
            (true, None) => about.apply(path)?,
            // If the content differs all the same, it follows in the journal.
            (true, Some(_)) if self.is_replay => self.set_attributes(path, about, *stamp)?,
            _ if self.is_replay => return Ok(Some(Hashes::default())),
            _ if self.original.is_some() => return self.clone_file(path, listed),
            _ => {
                let file = open_regular(path, File::options().read(true))?;
                return Hashes::compute(&file, BLOCK_SIZE).map(Some);
            }
        }
        self.progress.done.fetch_add(listed.allocated_size(), Ordering::Relaxed);
        Ok(None)
    }

    /// Replaces the content of a file with a reflink. If that is not possible, requests all of it.
    fn clone_file(&mut self, path: &Path, listed: &ListedFile) -> io::Result<Option<Hashes>> {
        let (Some(original), Some(folder)) = (&self.original, &self.current) else {
            return Ok(Some(Hashes::default()));
        };
        if !reflink::replace(path, original, &folder.path.join(&listed.name.0))? {
            return Ok(Some(Hashes::default()));
        }
        self.progress.done.fetch_add(listed.allocated_size(), Ordering::Relaxed);
        // The stamp is older than the clone, so the next pass notices any change in between.
        self.set_attributes(path, &listed.about, listed.stamp).map(|()| None)
    }

    /// Makes `path` a hard link to `first`.
    fn hard_link(
        &mut self,
        first: &RelativePath,
        path: &Path,
        stamp: Option<Stamp>,
    ) -> io::Result<()> {
        let first = ResolvedPath::new(&self.root, &first.0)?;
        let before = fs::symlink_metadata(&first.path)?;
        if find(path)?.is_some_and(|found| found.ino() == before.ino()) {
            return Ok(());
        }
        remove_path(path)?;
        fs::hard_link(&first.path, path)?;
        if let Some(stamp) = stamp {
            self.index.renew(stamp, &before, &fs::symlink_metadata(path)?);
        }
        Ok(())
    }

    fn current_file(&self) -> io::Result<&File> {
        let open = self.open.as_ref().map(|open| &open.file);
        open.ok_or_else(|| invalid("a block belongs to no file"))
    }

    /// Finishes a file after receiving its content.
    fn complete(
        &mut self,
        size: u64,
        attributes: Option<&Attributes>,
        recent: bool,
        stamp: Option<Stamp>,
    ) -> io::Result<()> {
        let open = self.open.take().ok_or_else(|| invalid("the end belongs to no file"))?;
        let listed = self.requested.remove(&open.path).unwrap_or_default();
        self.progress.done.fetch_add(listed, Ordering::Relaxed);
        let path = &open.resolved.path;
        let Some(attributes) = attributes else {
            return match self.pass {
                // The next pass removes the file.
                Pass::Early => set_time(path, RACY_MTIME),
                Pass::Last => Err(deleted_error()),
            };
        };
        open.file.set_len(size)?;
        if recent && self.pass == Pass::Early {
            attributes.apply(path)?;
            return set_time(path, RACY_MTIME);
        }
        self.set_attributes(path, attributes, stamp)
    }

    /// Sets the attributes of a file whose content is up to date, and adds it to the index.
    fn set_attributes(
        &mut self,
        path: &Path,
        attributes: &Attributes,
        stamp: Option<Stamp>,
    ) -> io::Result<()> {
        attributes.apply(path)?;
        attributes.apply_time(path)?;
        if let Some(stamp) = stamp {
            self.index.add(stamp, &fs::symlink_metadata(path)?);
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        if let Some(path) = self.requested.keys().next() {
            return Err(error_context("write", &self.root_path.join(path))(content_missing()));
        }
        crate::flush(&self.root).map_err(error_context("write", &self.root_path))?;
        match self.pass == Pass::Early || self.is_replay {
            true => self.index.save(),
            false => self.index.remove(),
        }
    }
}

/// Returns the error for a file that disappeared in the last pass.
pub(crate) fn deleted_error() -> io::Error {
    io::Error::other("the original was deleted during the copy")
}

/// Returns the error for a requested file that the sender left out.
pub(crate) fn content_missing() -> io::Error {
    invalid("its content was not sent")
}

/// Returns the file of the copy that a listed file updates, if there is one.
pub(crate) fn existing_copy(
    path: &Path,
    linked: bool,
    seen: &mut HashSet<u64>,
) -> io::Result<Option<Metadata>> {
    let found = find(path)?.filter(Metadata::is_file);
    // Break the old hard link, so that only this file changes.
    Ok(found.filter(|found| found.nlink() == 1 || (linked && seen.insert(found.ino()))))
}

/// Returns true if a file of the copy has the size and modification time of a listed file.
pub(crate) fn has_size_and_time(found: &Metadata, listed: &ListedFile) -> bool {
    found.size() == listed.size && (found.mtime(), found.mtime_nsec()) == listed.about.changed
}
