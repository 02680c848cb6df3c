//! Collects changes to folders in a journal next to their copies, and applies them once the journal is complete. The
//! copies are therefore always consistent.
//!
//! The journal contains the changed blocks and a listing of the folders. Applying it is idempotent, so it can be
//! repeated after a crash.

mod losses;
mod state;

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Sink, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use self::losses::Replacement;
pub(crate) use self::state::set_checksums;
use self::state::{STEPS_FILE, State, TEMP_SUFFIX, has_entries, rename};
pub use self::state::{Summary, change_copy, set_note, summary};
use crate::draft::{Draft, Drafts, StoredBlock};
use crate::files::{error_context, open_root};
use crate::index::Index;
use crate::mark::{Likeness, Mark};
use crate::pass::Pass;
use crate::receive::{Progress, Receiver};
use crate::record::{Findings, Listing, Recorder};
use crate::wire::{self, Item, RelativePath, invalid};

/// File with the changed blocks.
const BLOCKS_FILE: &str = "blocks";
/// Temporary file with the [`Drafts`].
const DRAFTS_FILE: &str = "drafts";

/// An entry of the list.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Entry {
    /// The next entries belong to this copy.
    Part(RelativePath),
    /// Like `Part`, for a copy that must exist.
    Existing {
        /// Absolute unless it is below the root.
        path: RelativePath,
        /// Whether only changed entries are listed.
        partial: bool,
        /// The folder for which the changes were recorded. Another disk may be in its place when they are applied.
        #[serde(default)]
        mark: Option<Mark>,
    },
    /// A message of the sender, without its bytes.
    Item(Item),
    /// A block of the current file.
    Stored {
        /// Place in the file.
        offset: u64,
        /// Place in [`BLOCKS_FILE`].
        at: u64,
        /// Size in bytes.
        length: usize,
    },
    /// The list is complete. [`State::unsure`] follows this message.
    Done(String),
}

/// A journal that is being written.
#[derive(Debug)]
pub struct Journal {
    /// Folder with the copies.
    pub(crate) root: PathBuf,
    at: PathBuf,
    blocks: File,
    /// Size of `blocks`.
    length: u64,
    /// The share of each copy in `length`.
    lengths: HashMap<PathBuf, u64>,
    steps: BufWriter<File>,
    /// Whether `steps` has a last pass that failed.
    is_partial: bool,
    pub(crate) drafts: Drafts,
    /// Files of the copies whose time does not prove that they are unchanged. Only matters for senders without stamps.
    pub(crate) unsure: HashSet<RelativePath>,
    /// The value of `unsure` after this journal was applied.
    next_unsure: HashSet<RelativePath>,
    /// What the last pass replaces in each copy.
    replacements: HashMap<PathBuf, Replacement>,
}

impl Journal {
    /// Begins a journal in the folder `at` for copies in the folder `root`. Discards an incomplete journal.
    ///
    /// # Errors
    ///
    /// If the files cannot be created, or a complete journal has not been applied yet.
    pub fn begin(root: &Path, at: &Path) -> io::Result<Self> {
        let unsure = State::load(at)?.unwrap_or_default().unsure;
        Self::create(root, at, unsure).map_err(error_context("write", at))
    }

    fn create(root: &Path, at: &Path, unsure: HashSet<RelativePath>) -> io::Result<Self> {
        fs::create_dir_all(at)?;
        if at.join(STEPS_FILE).try_exists()? {
            return Err(io::Error::other("the last update has not been applied"));
        }
        Ok(Self {
            root: root.to_owned(),
            at: at.to_owned(),
            blocks: File::create(at.join(BLOCKS_FILE))?,
            length: 0,
            lengths: HashMap::new(),
            steps: BufWriter::new(File::create(at.join(format!("{STEPS_FILE}{TEMP_SUFFIX}")))?),
            is_partial: false,
            drafts: Drafts::create(&at.join(DRAFTS_FILE))?,
            unsure,
            next_unsure: HashSet::new(),
            replacements: HashMap::new(),
        })
    }

    /// Discards the list of an attempt that failed. Blocks that were received are not requested again.
    ///
    /// # Errors
    ///
    /// If the file cannot be created.
    pub fn restart(&mut self) -> io::Result<()> {
        let steps = File::create(self.at.join(format!("{STEPS_FILE}{TEMP_SUFFIX}")));
        let steps = BufWriter::new(steps.map_err(error_context("write", &self.at))?);
        // Dropping the old writer would flush its buffer into the new list.
        drop(std::mem::replace(&mut self.steps, steps).into_parts());
        self.is_partial = false;
        self.next_unsure.clear();
        Ok(())
    }

    /// Returns the size of the changes in bytes.
    pub fn size(&self) -> u64 {
        self.length
    }

    /// Returns the size of the changes to one copy in bytes.
    pub(crate) fn size_of(&self, copy: &Path) -> u64 {
        self.lengths.get(copy).copied().unwrap_or_default()
    }

    /// Checks that the file system of each copy has room for its changes. A committed journal has to be applied.
    ///
    /// # Errors
    ///
    /// If one has not, or a copy is missing.
    pub fn check_space(&self) -> io::Result<()> {
        let mut needed = HashMap::new();
        for (copy, length) in &self.lengths {
            let folder = open_root(copy).map_err(error_context("open", copy))?;
            let (sum, space) = (
                needed.entry(folder.metadata()?.dev()).or_insert(0),
                rustix::fs::fstatvfs(&folder)?,
            );
            *sum += length;
            if space.f_bavail.saturating_mul(space.f_frsize) < *sum {
                return Err(error_context("update", copy)(io::ErrorKind::StorageFull.into()));
            }
        }
        Ok(())
    }

    /// Returns true if the last pass would leave a copy with fewer than half of its files.
    ///
    /// # Errors
    ///
    /// If the copy cannot be read.
    pub fn empties(&self, copy: &Path) -> io::Result<bool> {
        let Some(replacement) = self.replacements.get(copy) else { return Ok(false) };
        open_root(copy)
            .and_then(|root| replacement.empties(&root))
            .map_err(error_context("read", copy))
    }

    /// Receives a folder from [`send`](crate::send()). `part` is the name of its copy. An early pass only collects
    /// blocks. All copies need a last pass, and no folder may change from the start of the first of these passes to the
    /// end of the last.
    ///
    /// # Errors
    ///
    /// Like [`receive`](crate::receive()).
    pub fn receive(
        &mut self,
        part: &str,
        pass: Pass,
        link: (impl Read, impl Write),
        progress: &Progress,
    ) -> io::Result<()> {
        let name = RelativePath(PathBuf::from(part));
        name.resolve_in(&self.root)?;
        self.record((part.as_ref(), Entry::Part(name)), (pass, Listing::All), link, progress)
            .map(drop)
    }

    /// Like [`Journal::receive`], for an existing copy at an absolute path, which may be on another file system.
    ///
    /// # Errors
    ///
    /// Like [`receive`](crate::receive()).
    pub fn receive_at(
        &mut self,
        copy: &Path,
        pass: Pass,
        link: (impl Read, impl Write),
        progress: &Progress,
    ) -> io::Result<()> {
        self.receive_listing(copy, (pass, Listing::All), link, progress).map(drop)
    }

    pub(crate) fn receive_listing(
        &mut self,
        copy: &Path,
        (pass, listing): (Pass, Listing),
        link: (impl Read, impl Write),
        progress: &Progress,
    ) -> io::Result<Findings> {
        let path = copy.strip_prefix(&self.root).unwrap_or(copy);
        let header = Entry::Existing {
            path: RelativePath(path.to_owned()),
            partial: listing == Listing::Changes,
            mark: Some(Mark::read(copy).map_err(error_context("open", copy))?),
        };
        self.record((path, header), (pass, listing), link, progress)
    }

    fn record(
        &mut self,
        (path, header): (&Path, Entry),
        (pass, listing): (Pass, Listing),
        (from, to): (impl Read, impl Write),
        progress: &Progress,
    ) -> io::Result<Findings> {
        let (was_partial, before) = (self.is_partial, self.length);
        if pass == Pass::Last {
            self.is_partial = true;
            self.append_entry(&header)?;
        }
        let findings = Recorder::new(self, path, (pass, listing), to, progress)?.run(from);
        *self.lengths.entry(self.root.join(path)).or_default() += self.length - before;
        let findings = findings?;
        self.is_partial = was_partial;
        if pass == Pass::Last {
            self.replacements.insert(self.root.join(path), Replacement::of(listing, &findings));
        }
        Ok(findings)
    }

    fn append_entry(&mut self, entry: &Entry) -> io::Result<()> {
        wire::write(&mut self.steps, entry, &[]).map_err(error_context("write", &self.at))
    }

    /// Adds a message of the sender to the list.
    pub(crate) fn append_item(&mut self, item: Item) -> io::Result<()> {
        self.append_entry(&Entry::Item(item))
    }

    /// Notes that the next change of a file may not change its time.
    pub(crate) fn mark_racy(&mut self, path: &Path) {
        self.next_unsure.insert(RelativePath(path.to_owned()));
    }

    /// Stores a block, and returns its place.
    pub(crate) fn store(&mut self, block: &[u8]) -> io::Result<StoredBlock> {
        let at = self.length;
        self.blocks.write_all_at(block, at).map_err(error_context("write", &self.at))?;
        self.length += block.len() as u64;
        Ok(StoredBlock { at, length: block.len(), hash: u128::from_le_bytes(wire::hash(block)) })
    }

    /// Adds the holes and blocks of a file to the list.
    pub(crate) fn append_blocks(&mut self, draft: &Draft) -> io::Result<()> {
        for (offset, length) in draft.holes() {
            self.append_item(Item::Hole { offset, length })?;
        }
        for (offset, StoredBlock { at, length, .. }) in draft.blocks() {
            self.append_entry(&Entry::Stored { offset, at, length })?;
        }
        Ok(())
    }

    /// Completes the journal, after which [`apply`] uses it. `note` describes the state of the copies.
    ///
    /// # Errors
    ///
    /// If a last pass failed since the restart, or the journal cannot be written to the disk. Then the copies keep
    /// their state.
    pub fn commit(mut self, note: &str) -> io::Result<()> {
        self.write_end(note).map_err(error_context("write", &self.at))
    }

    fn write_end(&mut self, note: &str) -> io::Result<()> {
        if self.is_partial {
            return Err(invalid("the last pass is incomplete"));
        }
        let unsure = serde_json::to_vec(&self.next_unsure)?;
        wire::write(&mut self.steps, &Entry::Done(note.to_owned()), &unsure)?;
        self.steps.flush()?;
        self.steps.get_ref().sync_all()?;
        self.blocks.sync_all()?;
        rename(&self.at, &self.at.join(format!("{STEPS_FILE}{TEMP_SUFFIX}")), STEPS_FILE)
    }
}

/// Applies the journal in the folder `at` to the copies in the folder `root`, if it is complete. Returns the note about
/// their state, or `None` if they were never complete.
///
/// # Errors
///
/// If a file cannot be written. The copies are incomplete until another attempt succeeds.
pub fn apply(root: &Path, at: &Path) -> io::Result<Option<String>> {
    let steps = at.join(STEPS_FILE);
    match File::open(&steps) {
        Ok(list) => {
            let blocks = at.join(BLOCKS_FILE);
            let blocks = File::open(&blocks).map_err(error_context("read", &blocks))?;
            let state =
                replay(root, BufReader::new(list), &blocks).map_err(error_context("apply", at))?;
            let saved = state.save(at).and_then(|()| fs::remove_file(&steps));
            saved.and_then(|()| File::open(at)?.sync_all()).map_err(error_context("write", at))?;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error_context("read", &steps)(error)),
    }
    for path in [at.join(BLOCKS_FILE), at.join(format!("{STEPS_FILE}{TEMP_SUFFIX}"))] {
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result.map_err(error_context("delete", &path))?,
        }
    }
    Ok(State::load(at)?.map(|state| state.note))
}

fn replay(root: &Path, mut steps: impl Read, blocks: &File) -> io::Result<State> {
    let progress = Progress::default();
    let mut receiver: Option<Receiver<'_, Sink>> = None;
    let (mut block, mut copies) = (Vec::new(), Vec::new());
    let missing = || invalid("an entry belongs to no copy");
    loop {
        let (entry, bytes) = wire::read(&mut steps)?;
        match entry {
            Entry::Part(name) => {
                let copy = name.resolve_in(root)?;
                fs::create_dir_all(&copy)?;
                let index = Index::load(&copy)?;
                receiver = Some(Receiver::for_replay(copy, index, &progress)?);
                copies.push(name);
            }
            Entry::Existing { path, partial, mark } => {
                let copy = root.join(&path.0);
                let found = Mark::read(&copy)?;
                if mark.is_some_and(|mark| mark.compare(&found) != Likeness::Same) {
                    return Err(invalid("another folder has taken the place of a copy"));
                }
                let index = if partial { Index::open(&copy) } else { Index::load(&copy) }?;
                receiver = Some(Receiver::for_replay(copy, index, &progress)?);
                copies.push(path);
            }
            Entry::Item(Item::End) => receiver.take().ok_or_else(missing)?.finish()?,
            Entry::Item(item) => receiver.as_mut().ok_or_else(missing)?.handle(&item, &[])?,
            Entry::Stored { offset, at, length } => {
                block.resize(length, 0);
                blocks.read_exact_at(&mut block, at)?;
                receiver.as_mut().ok_or_else(missing)?.handle(&Item::Block { offset }, &block)?;
            }
            Entry::Done(note) => {
                let mark =
                    |copy: &RelativePath| Ok((copy.clone(), Mark::advance(&root.join(&copy.0))?));
                let marks = copies.iter().map(mark).collect::<io::Result<_>>()?;
                copies.retain(|copy| has_entries(&root.join(&copy.0)).unwrap_or(true));
                let filled = copies.into_iter().collect();
                let unsure = serde_json::from_slice(&bytes)?;
                return Ok(State { note, unsure, filled, marks, checksums: Vec::new() });
            }
        }
    }
}

#[cfg(test)]
mod tests;
