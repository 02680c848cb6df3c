//! Reads inotify events, and sorts them into an inbox for each watched tree. Never walks a folder, so the queue can be
//! emptied at any time.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::inotify::{self, CreateFlags, Event, ReadFlags, Reader, WatchFlags};
use rustix::io::{Errno, ioctl_fionread};

use crate::open_beneath::path_of;
use crate::selection::{Extent, PATHS_MAX};

/// Size of an event without a name in bytes.
const EVENT_SIZE_MIN: u64 = 16;
const BUFFER_SIZE: usize = 16 * 1024;

/// Events of a tree since its last checkpoint.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    pub(super) changed: HashSet<(PathBuf, Extent)>,
    pub(super) opened: HashSet<PathBuf>,
    /// Files that were open for writing, and are closed now.
    pub(super) closed: HashSet<PathBuf>,
    /// Whether too many files were opened to list them, as during a backup.
    pub(super) is_all_opened: bool,
}

#[derive(Debug)]
pub(super) struct Events {
    pub(super) inotify: OwnedFd,
    watches_max: usize,
    routes: Mutex<Routes>,
}

#[derive(Debug, Default)]
struct Routes {
    /// The tree and folder of each watch.
    watches: HashMap<i32, (u64, PathBuf)>,
    /// A tree that has lost events has no inbox.
    inboxes: HashMap<u64, Inbox>,
}

impl Events {
    pub(super) fn new(watches_max: usize) -> io::Result<Self> {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        Ok(Self { inotify, watches_max, routes: Mutex::default() })
    }

    /// Adds a tree. Its id is random, so that cursors of other hosts and earlier agents do not match.
    pub(super) fn register(&self) -> u64 {
        let tree = RandomState::new().hash_one(());
        lock(&self.routes).inboxes.insert(tree, Inbox::default());
        tree
    }

    pub(super) fn unregister(&self, tree: u64) {
        lock(&self.routes).inboxes.remove(&tree);
        self.unwatch(tree, |_| true);
    }

    pub(super) fn watch(&self, tree: u64, path: &Path, folder: &File) -> io::Result<()> {
        let reads = WatchFlags::ACCESS | WatchFlags::CLOSE_NOWRITE;
        let flags = WatchFlags::ALL_EVENTS.difference(reads) | WatchFlags::EXCL_UNLINK;
        let exhausted =
            || io::Error::other("too many folders; raise `fs.inotify.max_user_watches`");
        let mut routes = lock(&self.routes);
        if routes.watches.len() >= self.watches_max {
            return Err(exhausted());
        }
        let watch = match inotify::add_watch(&self.inotify, path_of(folder), flags) {
            Err(Errno::NOSPC) => return Err(exhausted()),
            watch => watch?,
        };
        let before = routes.watches.insert(watch, (tree, path.to_owned()));
        // A folder has only one watch, so the events for its other path are lost from now on.
        if let Some((other, _)) = before.filter(|(other, at)| *other != tree || at != path) {
            routes.inboxes.remove(&other);
        }
        Ok(())
    }

    pub(super) fn unwatch(&self, tree: u64, matches: impl Fn(&Path) -> bool) {
        let mut routes = lock(&self.routes);
        let removed = routes.watches.extract_if(|_, (owner, path)| *owner == tree && matches(path));
        for watch in removed.map(|(watch, _)| watch).collect::<Vec<_>>() {
            // The kernel has already removed the watch of a deleted folder.
            inotify::remove_watch(&self.inotify, watch).ok();
            // Each removal queues an event.
            self.read(&mut routes);
        }
    }

    /// Accesses all events of a tree until now. Fails if some were lost.
    pub(super) fn inbox<T>(
        &self,
        tree: u64,
        access: impl FnOnce(&mut Inbox) -> T,
    ) -> io::Result<T> {
        let mut routes = lock(&self.routes);
        self.read(&mut routes);
        routes
            .inboxes
            .get_mut(&tree)
            .map(access)
            .ok_or_else(|| io::Error::other("events were lost"))
    }

    pub(super) fn drain(&self) {
        self.read(&mut lock(&self.routes));
    }

    /// Reads at least the events that are queued now, but ends even if new ones keep arriving.
    fn read(&self, routes: &mut Routes) {
        let mut n_left = ioctl_fionread(&self.inotify).unwrap_or(u64::MAX) / EVENT_SIZE_MIN;
        let mut buffer = [MaybeUninit::uninit(); BUFFER_SIZE];
        let mut reader = Reader::new(&self.inotify, &mut buffer);
        while n_left > 0 || !reader.is_buffer_empty() {
            match reader.next() {
                Ok(event) => routes.deliver(&event),
                Err(Errno::AGAIN) => return,
                Err(_) => return routes.inboxes.clear(),
            }
            n_left = n_left.saturating_sub(1);
        }
    }
}

impl Routes {
    fn deliver(&mut self, event: &Event<'_>) {
        let is = |flags| event.events().intersects(flags);
        if is(ReadFlags::QUEUE_OVERFLOW) {
            return self.inboxes.clear();
        }
        let Some((tree, folder)) = self.watches.get(&event.wd()) else { return };
        if is(ReadFlags::IGNORED
            | ReadFlags::UNMOUNT
            | ReadFlags::DELETE_SELF
            | ReadFlags::MOVE_SELF)
        {
            // Otherwise, the parent reports it.
            if is(ReadFlags::UNMOUNT) || folder.as_os_str().is_empty() {
                self.inboxes.remove(tree);
            }
            if is(ReadFlags::IGNORED) {
                self.watches.remove(&event.wd());
            }
            return;
        }
        let Some(inbox) = self.inboxes.get_mut(tree) else { return };
        let mut path = folder.clone();
        path.extend(event.file_name().map(|name| OsStr::from_bytes(name.to_bytes())));
        if is(ReadFlags::OPEN) {
            if !is(ReadFlags::ISDIR) && !inbox.is_all_opened {
                inbox.opened.insert(path);
            }
        } else if is(ReadFlags::CLOSE_WRITE) {
            inbox.closed.insert(path);
        } else if is(ReadFlags::ISDIR) && !is(ReadFlags::ATTRIB | ReadFlags::MODIFY) {
            inbox.changed.insert((path, Extent::Subtree));
        } else {
            inbox.changed.insert((path, Extent::Entry));
        }
        if inbox.opened.len() > PATHS_MAX {
            (inbox.opened, inbox.is_all_opened) = (HashSet::new(), true);
        }
        if inbox.changed.len().max(inbox.closed.len()) > PATHS_MAX {
            self.inboxes.remove(tree);
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
