//! The change log of one folder or file.
//!
//! inotify misses writes through mapped memory, asynchronous I/O and other names of a file. All such writes change the
//! file's ctime, and all need a file that is open or has several names. So each checkpoint polls the ctime of such
//! files, and in a small tree the ctime of all files.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{fstatfs, syncfs};
use serde::{Deserialize, Serialize};

use super::events::{Events, Inbox};
use super::open_files::writable_inodes;
use crate::attributes::is_recent;
use crate::files::{if_exists, walk};
use crate::open_beneath::open_beneath;
use crate::pass::Pass;
use crate::selection::{Extent, PATHS_MAX, Selection};

/// Up to this many files are polled without finding out whether they are open. That takes a few milliseconds.
const POLLED_MIN: usize = 1000;
/// ext4, XFS, Btrfs and F2FS. Only this kernel writes to them, and the first write to a clean page sets the ctime.
const FILE_SYSTEMS: [u32; 4] = [0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010];
/// If the clock is set back by more than this, new changes may look old.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(1);

/// A position in a change log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    tree: u64,
    epoch: u64,
}

#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) cursor: Cursor,
    /// `None` if the reader's cursor is not valid.
    pub(crate) changes: Option<Selection>,
    /// The next write to a file that has not changed since this time sets its ctime.
    pub(crate) synced: SystemTime,
}

#[derive(Debug)]
pub(super) struct Tree {
    events: Arc<Events>,
    id: u64,
    /// Device and inode of the root. An open root would keep its disk from being unmounted.
    identity: (u64, u64),
    /// Number of checkpoints.
    epoch: u64,
    /// The last epoch in which each path changed.
    log: HashMap<(PathBuf, Extent), u64>,
    /// The log has all changes after this epoch.
    floor: u64,
    /// The epoch that each copy has reached.
    readers: HashMap<String, u64>,
    polled: HashSet<PathBuf>,
    /// Size of `polled` above which closed files are dropped from it.
    polled_max: usize,
    /// Inodes with several names. All their names in this tree are polled.
    linked: HashSet<u64>,
    synced: (SystemTime, Instant),
}

impl Tree {
    pub(super) fn new(events: &Arc<Events>, root: &File) -> io::Result<Self> {
        check_file_system(root)?;
        let found = root.metadata()?;
        let tree = Self {
            events: Arc::clone(events),
            id: events.register(),
            identity: (found.dev(), found.ino()),
            epoch: 0,
            log: HashMap::new(),
            floor: 0,
            readers: HashMap::new(),
            polled: HashSet::new(),
            polled_max: POLLED_MIN,
            linked: HashSet::new(),
            synced: (SystemTime::now(), Instant::now()),
        };
        walk(root, Path::new(""), |path, folder| tree.watch(path, folder), |_, _| Ok(()))?;
        Ok(tree)
    }

    fn watch(&self, path: &Path, folder: &File) -> io::Result<()> {
        check_file_system(folder)?;
        // Walking causes events as well.
        self.events.drain();
        self.events.watch(self.id, path, folder)
    }

    pub(super) fn mark(&self, paths: Vec<(PathBuf, Extent)>) {
        // Without an inbox, the next checkpoint fails.
        self.events.inbox(self.id, |inbox| inbox.changed.extend(paths)).ok();
    }

    /// Returns true if other readers are left.
    pub(super) fn remove_reader(&mut self, reader: &str) -> bool {
        self.readers.remove(reader);
        !self.readers.is_empty()
    }

    /// Logs the changes until now, and returns those after a cursor. After an error, the tree must be dropped.
    pub(super) fn checkpoint(
        &mut self,
        root: &File,
        (reader, since): (&str, Option<Cursor>),
        pass: Pass,
    ) -> io::Result<Checkpoint> {
        let found = root.metadata()?;
        if (found.dev(), found.ino()) != self.identity {
            return Err(io::Error::other("it was replaced"));
        }
        if self.synced.0 + self.synced.1.elapsed() > SystemTime::now() + CLOCK_STEP_MAX {
            return Err(io::Error::other("the clock was set back"));
        }
        let now = (SystemTime::now(), Instant::now());
        let mut inbox = self.events.inbox(self.id, std::mem::take)?;
        // A full scan also finds links that were made from outside.
        inbox.is_all_opened |= since.is_none() && pass == Pass::Early;
        let changed = self.find_changes(root, inbox, pass)?;
        self.events.inbox(self.id, |_| ())?;
        // A new folder may have brought mapped files with dirty pages and an old ctime.
        if pass == Pass::Early || changed.iter().any(|(_, extent)| *extent == Extent::Subtree) {
            if !changed.is_empty() || since.is_none() {
                syncfs(root)?;
            }
            self.synced = now;
        }
        self.epoch += 1;
        self.log.extend(changed.into_iter().map(|change| (change, self.epoch)));
        let cursor = Cursor { tree: self.id, epoch: self.epoch };
        Ok(Checkpoint { cursor, changes: self.read_log(reader, since), synced: self.synced.0 })
    }

    /// Returns the changes after a cursor, and forgets those that all readers have.
    fn read_log(&mut self, reader: &str, since: Option<Cursor>) -> Option<Selection> {
        let since = since.filter(|since| since.tree == self.id && since.epoch >= self.floor);
        if self.log.len() > PATHS_MAX {
            // One of the readers may be gone.
            self.readers.clear();
        }
        self.readers.insert(reader.to_owned(), since.map_or(self.epoch, |since| since.epoch));
        self.floor = self.readers.values().copied().min().unwrap_or(self.epoch);
        self.log.retain(|_, epoch| *epoch > self.floor);
        self.log.shrink_to_fit();
        let (since, mut selection) = (since?.epoch, Selection::default());
        for ((path, extent), _) in self.log.iter().filter(|(_, epoch)| **epoch > since) {
            selection.add(path, *extent);
        }
        Some(selection)
    }

    /// Returns the reported changes, and the changes that polling finds.
    fn find_changes(
        &mut self,
        root: &File,
        inbox: Inbox,
        pass: Pass,
    ) -> io::Result<HashSet<(PathBuf, Extent)>> {
        let Inbox { mut changed, opened, closed, is_all_opened } = inbox;
        let mut paths = std::mem::take(&mut self.polled);
        paths.extend(opened);
        // These files were open without being polled.
        changed.extend(closed.difference(&paths).map(|path| (path.clone(), Extent::Entry)));
        paths.extend(changed.iter().map(|(path, _)| path.clone()));
        let subtrees = changed.iter().filter(|(_, extent)| *extent == Extent::Subtree);
        let subtrees: HashSet<PathBuf> = subtrees.map(|(path, _)| path.clone()).collect();
        let is_in_subtree = |path: &Path| path.ancestors().any(|above| subtrees.contains(above));
        if !subtrees.is_empty() {
            self.events.unwatch(self.id, is_in_subtree);
        }
        let files_max = if pass == Pass::Early { self.polled_max } else { PATHS_MAX };
        let mut poll =
            Poll { since: self.synced.0, changed, files: HashMap::new(), files_max, open: None };
        let tops = || subtrees.iter().filter(|path| !path.parent().is_some_and(is_in_subtree));
        // All watches must exist before the open files are listed.
        for top in tops() {
            walk(root, top, |path, folder| self.watch(path, folder), |_, _| Ok(()))?;
        }
        for top in tops() {
            poll.visit_below(root, top, &self.events)?;
        }
        // The root itself may be a file.
        for path in paths.into_iter().chain([PathBuf::new()]) {
            if let Some(file) = if_exists(open_beneath(root, &path))? {
                poll.visit(path, &file.metadata()?)?;
            }
        }
        if is_all_opened || poll.lacks_names(&self.linked) {
            poll.visit_below(root, Path::new(""), &self.events)?;
        }
        let Poll { mut changed, files, open, .. } = poll;
        let linked = || files.iter().filter(|(_, (_, n_names))| *n_names > 1);
        // The receiver can only link or separate the names that one pass lists.
        if linked().any(|(path, _)| {
            is_in_subtree(path) || changed.contains(&(path.clone(), Extent::Entry))
        }) {
            changed.extend(linked().map(|(path, _)| (path.clone(), Extent::Entry)));
        }
        self.linked = linked().map(|(_, (inode, _))| *inode).collect();
        if open.is_some() {
            self.polled_max = files.len() + POLLED_MIN;
        }
        self.polled = files.into_keys().collect();
        Ok(changed)
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        self.events.unregister(self.id);
    }
}

/// One check of the ctimes of files.
struct Poll {
    since: SystemTime,
    changed: HashSet<(PathBuf, Extent)>,
    /// The files to poll next time, with their inode and number of names.
    files: HashMap<PathBuf, (u64, u64)>,
    files_max: usize,
    /// Inodes that processes can write to. Only determined above `files_max`.
    open: Option<HashSet<u64>>,
}

impl Poll {
    fn visit(&mut self, path: PathBuf, found: &Metadata) -> io::Result<()> {
        if !found.is_file() {
            return Ok(());
        }
        if is_recent(found.ctime(), self.since) {
            self.changed.insert((path.clone(), Extent::Entry));
        }
        if self.open.is_none() && self.files.len() >= self.files_max {
            let open = self.open.insert(writable_inodes()?);
            self.files.retain(|_, (inode, n_names)| *n_names > 1 || open.contains(inode));
        }
        if found.nlink() > 1 || self.open.as_ref().is_none_or(|open| open.contains(&found.ino())) {
            self.files.insert(path, (found.ino(), found.nlink()));
        }
        match self.files.len().max(self.changed.len()) > PATHS_MAX {
            true => Err(io::Error::other(format!(
                "over {PATHS_MAX} files are changed, open or hard-linked"
            ))),
            false => Ok(()),
        }
    }

    fn visit_below(&mut self, root: &File, top: &Path, events: &Events) -> io::Result<()> {
        let enter = |_: &Path, _: &File| {
            events.drain();
            Ok(())
        };
        walk(root, top, enter, |folder, entry: &fs::DirEntry| match if_exists(entry.metadata())? {
            Some(found) => self.visit(folder.join(entry.file_name()), &found),
            None => Ok(()),
        })
    }

    /// Returns true if a file has become a hard link, and its other names may be anywhere in the tree.
    fn lacks_names(&self, known: &HashSet<u64>) -> bool {
        let mut missing = HashMap::new();
        for (inode, n_names) in
            self.files.values().filter(|(inode, n)| *n > 1 && !known.contains(inode))
        {
            let n_missing = missing.entry(inode).or_insert(*n_names);
            *n_missing = n_missing.saturating_sub(1);
        }
        missing.values().any(|n_missing| *n_missing > 0)
    }
}

fn check_file_system(file: &File) -> io::Result<()> {
    match FILE_SYSTEMS.contains(&(fstatfs(file)?.f_type as u32)) {
        true => Ok(()),
        false => Err(io::Error::other("its file system is not ext4, XFS, Btrfs or F2FS")),
    }
}
