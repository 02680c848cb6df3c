//! Receives a folder into a [`Journal`]. Reads the copy, but does not change it.

use std::collections::{HashMap, HashSet};
use std::fs::{File, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use crate::attributes::Attributes;
use crate::blocks::Hashes;
use crate::differences::Differences;
use crate::draft::{Draft, Version};
use crate::files::{entry_path, error_context, if_exists, open_folder, open_root};
use crate::index::{Index, Stamp};
use crate::journal::Journal;
use crate::pass::Pass;
use crate::receive::{Progress, content_missing, deleted_error, existing_copy, has_size_and_time};
use crate::selection::Extent;
use crate::wire::{self, Item, ListedFile, RelativePath, invalid};

/// The entries that the sender lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    All,
    /// All entries, to find those in which the copy differs.
    Scan,
    /// Only the files that have changed.
    Changes,
}

/// The results of a pass, besides the journal.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// For [`Listing::Scan`].
    pub(crate) differences: Differences,
    /// For [`Listing::Changes`]: the paths that are replaced, with everything below them.
    pub(crate) touched: HashSet<PathBuf>,
    /// Number of listed entries other than folders.
    pub(crate) n_files: u64,
}

impl Findings {
    /// Returns the touched paths that are not below another touched path.
    pub(crate) fn roots(&self) -> Vec<PathBuf> {
        let is_covered =
            |path: &PathBuf| path.ancestors().skip(1).any(|above| self.touched.contains(above));
        self.touched.iter().filter(|path| !is_covered(path)).cloned().collect()
    }
}

/// Processes the sender's messages. Stored paths are relative to the copy.
pub(crate) struct Recorder<'j, W: Write> {
    journal: &'j mut Journal,
    /// The copy: below the journal's root, or an absolute path.
    subpath: &'j Path,
    /// The open copy, if it exists.
    root: Option<File>,
    index: Index,
    pass: Pass,
    listing: Listing,
    findings: Findings,
    writer: BufWriter<W>,
    progress: &'j Progress,
    /// The folder whose entries are being listed, and the same folder in the copy, if it exists there.
    folder: (PathBuf, Option<File>),
    /// Inodes of files of the copy with several names that already belong to one of the sender's files.
    seen: HashSet<u64>,
    /// The file whose content is being received.
    open: Option<(PathBuf, Draft)>,
    /// Sizes of requested files.
    requested: HashMap<PathBuf, u64>,
}

impl<'j, W: Write> Recorder<'j, W> {
    pub(crate) fn new(
        journal: &'j mut Journal,
        subpath: &'j Path,
        (pass, listing): (Pass, Listing),
        to: W,
        progress: &'j Progress,
    ) -> io::Result<Self> {
        let copy = journal.root.join(subpath);
        Ok(Self {
            journal,
            subpath,
            root: if_exists(open_root(&copy)).map_err(error_context("open", &copy))?,
            index: if listing == Listing::Changes {
                Index::open(&copy)
            } else {
                Index::load(&copy)
            }?,
            listing,
            findings: Findings::default(),
            pass,
            writer: BufWriter::new(to),
            progress,
            folder: (PathBuf::new(), None),
            seen: HashSet::new(),
            open: None,
            requested: HashMap::new(),
        })
    }

    /// Processes all messages of a pass.
    pub(crate) fn run(mut self, from: impl Read) -> io::Result<Findings> {
        let result = self.read(BufReader::new(from));
        // The next attempt continues a file that was interrupted.
        let saved = self.open.take().map_or(Ok(()), |(path, draft)| self.save(&path, &draft));
        result.and(saved)?;
        if let Some(path) = self.requested.keys().next() {
            return Err(self.path_error(path, content_missing()));
        }
        self.record_item(&Item::End)?;
        if self.listing == Listing::Scan {
            // Drops the fingerprints of old versions, which passes over changes leave behind.
            self.index.save()?;
        }
        Ok(self.findings)
    }

    fn read(&mut self, mut from: BufReader<impl Read>) -> io::Result<()> {
        let mut bytes = Vec::new();
        loop {
            if from.buffer().is_empty() {
                self.writer.flush()?;
            }
            match wire::read_into(&mut from, &mut bytes)? {
                Item::End => return Ok(()),
                Item::Failed { reason } => return Err(io::Error::other(reason)),
                item => {
                    self.handle(&item, &bytes)?;
                    self.examine(&item).map_err(|error| self.path_error(&self.folder.0, error))?;
                }
            }
        }
    }

    /// Adds a message to the findings.
    fn examine(&mut self, item: &Item) -> io::Result<()> {
        let ((path, folder), findings) = (&self.folder, &mut self.findings);
        findings.n_files +=
            u64::from(matches!(item, Item::File(_) | Item::Link { .. } | Item::Special { .. }));
        match (self.listing, item) {
            (Listing::All, _) | (Listing::Changes, Item::Subfolder { .. }) => {}
            (Listing::Scan, _) => {
                let root = self.root.as_ref().ok_or(io::ErrorKind::NotFound)?;
                if let Some(folder) = folder {
                    findings.differences.compare(root, (path, folder), item)?;
                }
            }
            (Listing::Changes, Item::ChangesEnd) if folder.is_none() && self.pass == Pass::Last => {
                return Err(io::Error::other("the folder is missing from the copy"));
            }
            (Listing::Changes, Item::FolderEnd) => _ = findings.touched.insert(path.clone()),
            (Listing::Changes, _) => {
                let name = item.name().filter(|_| folder.is_some());
                findings.touched.extend(name.map(|name| path.join(&name.0)));
            }
        }
        Ok(())
    }

    fn handle(&mut self, item: &Item, bytes: &[u8]) -> io::Result<()> {
        match item {
            Item::Folder { path: RelativePath(path), .. } => {
                let found =
                    self.root.as_ref().map_or(Ok(None), |root| if_exists(open_folder(root, path)));
                self.folder = (path.clone(), found.map_err(|error| self.path_error(path, error))?);
                self.record_item(item)
            }
            Item::File(listed) if listed.first.is_none() => {
                self.record_item(item)?;
                let path = self.folder.0.join(listed.name.entry()?);
                let missing =
                    self.file(&path, listed).map_err(|error| self.path_error(&path, error))?;
                if let Some((block, hashes)) = missing {
                    wire::request(&mut self.writer, &path, listed, block, &hashes)?;
                    self.requested.insert(path, listed.allocated_size());
                } else {
                    self.progress.done.fetch_add(listed.allocated_size(), Ordering::Relaxed);
                }
                Ok(())
            }
            Item::File(_)
            | Item::Subfolder { .. }
            | Item::Link { .. }
            | Item::Special { .. }
            | Item::Removed { .. }
            | Item::ChangesEnd
            | Item::FolderEnd => self.record_item(item),
            Item::ListEnd => wire::end_requests(&mut self.writer),
            Item::Content { path: RelativePath(path) } => {
                let draft = self.journal.drafts.get(&self.subpath.join(path));
                let draft = draft.and_then(|draft| draft.ok_or_else(unexpected));
                self.open =
                    Some((path.clone(), draft.map_err(|error| self.path_error(path, error))?));
                Ok(())
            }
            Item::Block { offset } => {
                self.progress.received.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                let (_, draft) = self.open.as_mut().ok_or_else(unexpected)?;
                if !offset.is_multiple_of(draft.block as u64) || bytes.len() > draft.block {
                    return Err(invalid("a block has an invalid offset or size"));
                }
                draft.add(*offset, self.journal.store(bytes)?);
                Ok(())
            }
            Item::Hole { offset, length } => {
                let (_, draft) = self.open.as_mut().ok_or_else(unexpected)?;
                draft.add_hole(*offset, *length);
                Ok(())
            }
            Item::ContentEnd { size, about, recent, stamp } => {
                self.complete(*size, about.as_ref(), *recent, *stamp)
            }
            Item::End | Item::Failed { .. } => Ok(()),
        }
    }

    /// Adds the path of a file of the copy to an error.
    fn path_error(&self, path: &Path, error: io::Error) -> io::Error {
        error_context("update", &self.journal.root.join(self.subpath).join(path))(error)
    }

    /// Adds a message to the journal's list in the last pass.
    fn record_item(&mut self, item: &Item) -> io::Result<()> {
        match self.pass {
            Pass::Early => Ok(()),
            Pass::Last => self.journal.append_item(item.clone()),
        }
    }

    fn save(&mut self, path: &Path, draft: &Draft) -> io::Result<()> {
        let saved = self.journal.drafts.insert(&self.subpath.join(path), draft);
        saved.map_err(|error| self.path_error(path, error))
    }

    /// If neither the copy nor the journal has the content of a file, returns the size and hashes of the blocks that
    /// they have.
    fn file(&mut self, path: &Path, listed: &ListedFile) -> io::Result<Option<(usize, Hashes)>> {
        self.progress.total.fetch_add(listed.allocated_size(), Ordering::Relaxed);
        let key = RelativePath(self.subpath.join(path));
        if listed.recent && self.pass == Pass::Last {
            self.journal.mark_racy(&key.0);
        }
        let copy = self.folder.1.as_ref().map(|folder| entry_path(folder, &listed.name.0));
        let old = copy
            .as_ref()
            .map_or(Ok(None), |copy| existing_copy(copy, listed.linked, &mut self.seen))?;
        let is_unchanged = |old: &Metadata| match listed.stamp {
            Some(stamp) => self.index.contains(stamp, old),
            None => !self.journal.unsure.contains(&key),
        };
        let is_scan = self.listing == Listing::Scan;
        if let Some(old) =
            old.as_ref().filter(|old| has_size_and_time(old, listed) && is_unchanged(old))
        {
            if let Some(stamp) = listed.stamp.filter(|_| is_scan) {
                self.index.add(stamp, old);
            }
            self.journal.drafts.remove(&key.0);
            return Ok(None);
        }
        if is_scan && copy.is_some() {
            self.findings.differences.add(path.to_owned(), Extent::Entry);
        }
        let inode = old.as_ref().map(Metadata::ino);
        let known = self.journal.drafts.get(&key.0)?.filter(|draft| draft.updates(inode));
        let mut draft = known.unwrap_or_else(|| Draft::new(inode, listed.allocated_size()));
        if draft.is_complete(listed) {
            self.record_content(path, &draft, listed.size, &listed.about, listed.stamp)?;
            return Ok(None);
        }
        let base = match copy.filter(|_| old.is_some()) {
            Some(copy) => self.journal.drafts.base(&mut draft, &copy)?,
            None => Hashes::default(),
        };
        let hashes = draft.expect(base);
        self.journal.drafts.insert(&key.0, &draft)?;
        Ok(Some((draft.block, hashes)))
    }

    /// Finishes a file after receiving its content.
    fn complete(
        &mut self,
        size: u64,
        attributes: Option<&Attributes>,
        recent: bool,
        stamp: Option<Stamp>,
    ) -> io::Result<()> {
        let (path, mut draft) = self.open.take().ok_or_else(unexpected)?;
        let listed = self.requested.remove(&path).unwrap_or_default();
        self.progress.done.fetch_add(listed, Ordering::Relaxed);
        let Some(attributes) = attributes else {
            return match self.pass {
                Pass::Early => Ok(()),
                Pass::Last => Err(self.path_error(&path, deleted_error())),
            };
        };
        draft.complete(Version { size, changed: attributes.changed, recent, stamp });
        self.save(&path, &draft)?;
        self.record_content(&path, &draft, size, attributes, stamp)
    }

    /// Adds the content of a file to the journal's list in the last pass.
    fn record_content(
        &mut self,
        path: &Path,
        draft: &Draft,
        size: u64,
        about: &Attributes,
        stamp: Option<Stamp>,
    ) -> io::Result<()> {
        if self.pass == Pass::Early {
            return Ok(());
        }
        self.journal.append_item(Item::Content { path: RelativePath(path.to_owned()) })?;
        self.journal.append_blocks(draft)?;
        let about = Some(about.clone());
        self.journal.append_item(Item::ContentEnd { size, about, recent: false, stamp })
    }
}

fn unexpected() -> io::Error {
    invalid("unrequested content was sent")
}
