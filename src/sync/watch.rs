//! Tracks the changes in folders, so that an update of a copy need not visit every file.
//!
//! `events` collects what inotify reports, and `tree` adds what it misses. Whenever the result is in doubt, a cursor
//! stops being valid, and its owner compares all files.

mod events;
mod open_files;
mod tree;

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use self::events::{Events, lock};
use self::tree::Tree;
pub(crate) use self::tree::{Checkpoint, Cursor};
use crate::pass::Pass;
use crate::selection::Extent;

/// A folder that no host has asked about for this long is no longer watched.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
/// Time until the next attempt to watch a folder, since each may visit all its files.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);

/// Watches the folders that other hosts copy. Uses one inotify instance, and at most half of the user's watches.
#[derive(Debug)]
pub struct Watcher {
    events: Arc<Events>,
    /// The watched folders, each with the time of its last use.
    folders: Mutex<HashMap<PathBuf, (Instant, SharedState)>>,
}

type SharedState = Arc<Mutex<State>>;

#[derive(Debug, Default)]
struct State {
    tree: Option<Tree>,
    /// When and why the folder could not be watched.
    failure: Option<(Instant, String)>,
}

impl Watcher {
    /// Creates a watcher without folders.
    ///
    /// # Errors
    ///
    /// If inotify is not available.
    pub fn new() -> io::Result<Self> {
        let limit = std::fs::read_to_string("/proc/sys/fs/inotify/max_user_watches")?;
        Self::with_limit(limit.trim().parse::<usize>().map_err(io::Error::other)? / 2)
    }

    pub(crate) fn with_limit(watches_max: usize) -> io::Result<Self> {
        Ok(Self { events: Arc::new(Events::new(watches_max)?), folders: Mutex::default() })
    }

    /// Empties the kernel's queue. Call this soon after the watcher becomes readable: an overflow costs a full scan.
    pub fn drain(&self) {
        self.events.drain();
        lock(&self.folders).retain(|_, (used, _)| used.elapsed() < UNUSED_TIMEOUT);
    }

    fn state(&self, path: &Path) -> SharedState {
        let mut folders = lock(&self.folders);
        let state = folders.remove(path).map(|(_, state)| state).unwrap_or_default();
        folders.insert(path.to_owned(), (Instant::now(), Arc::clone(&state)));
        state
    }

    /// Returns the changes since a reader's cursor, or why the folder is not watched.
    pub(crate) fn checkpoint(
        &self,
        (path, root): (&Path, &File),
        reader: (&str, Option<Cursor>),
        pass: Pass,
    ) -> Result<Checkpoint, String> {
        self.drain();
        let state = self.state(path);
        let mut state = lock(&state);
        if let Some(Ok(found)) = state.tree.as_mut().map(|tree| tree.checkpoint(root, reader, pass))
        {
            return Ok(found);
        }
        state.tree = None;
        if let Some((_, reason)) =
            state.failure.as_ref().filter(|(at, _)| at.elapsed() < RETRY_INTERVAL)
        {
            return Err(reason.clone());
        }
        if pass == Pass::Last {
            // Starting over would prolong the pause.
            return Err("events were lost".to_owned());
        }
        let started = Tree::new(&self.events, root).and_then(|mut tree| {
            let found = tree.checkpoint(root, (reader.0, None), pass)?;
            state.tree = Some(tree);
            Ok(found)
        });
        state.failure = started.as_ref().err().map(|error| (Instant::now(), error.to_string()));
        started.map_err(|error| error.to_string())
    }

    /// Forgets a reader that will not ask again, and stops watching the folder if it has no other reader.
    pub fn release(&self, path: &Path, reader: &str) {
        let state = self.state(path);
        lock(&state).tree.take_if(|tree| !tree.remove_reader(reader));
    }

    /// Treats the paths in which a copy differs as changed.
    pub(crate) fn mark(&self, path: &Path, differences: Vec<(PathBuf, Extent)>) {
        if let Some(tree) = &lock(&self.state(path)).tree {
            tree.mark(differences);
        }
    }
}

impl AsFd for Watcher {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.inotify.as_fd()
    }
}
