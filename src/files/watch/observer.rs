//! Receives notifications about changed files from the operating system, and collects them until there are no more for
//! a moment.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use notify::event::{AccessKind, AccessMode};
use notify::{ErrorKind, Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::tree::{DirtyPaths, Observe};
use crate::FileError;

/// How long to wait for further changes. Editors and other tools often write several files at once.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(40);
/// Maximum time to collect changes, for programs that write continuously.
const DEBOUNCE_DELAY_MAX: Duration = Duration::from_millis(400);
/// Maximum number of paths to collect. Above this, comparing all files is faster.
const PATHS_MAX: usize = 20_000;

/// The paths that were reported since they were last taken.
#[derive(Debug, Default)]
struct PendingPaths {
    dirty: DirtyPaths,
    /// Time of the first and last report.
    times: Option<(Instant, Instant)>,
}

/// Receives the notifications.
#[derive(Debug, Clone, Default)]
pub struct Inbox {
    pending: Arc<Mutex<PendingPaths>>,
    notify: Arc<Notify>,
}

impl Inbox {
    fn lock(&self) -> MutexGuard<'_, PendingPaths> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn receive(&self, event: notify::Result<Event>) {
        let (paths, all) = match event {
            Ok(event) if event.need_rescan() => (Vec::new(), true),
            Ok(event) if is_modification(event.kind) => (event.paths, false),
            Ok(_) => return,
            // Notifications were lost, so any file may have changed.
            Err(_) => (Vec::new(), true),
        };
        self.add(paths, all, Instant::now());
    }

    fn add(&self, paths: Vec<PathBuf>, all: bool, now: Instant) {
        let mut collected = self.lock();
        let PendingPaths { dirty, times } = &mut *collected;
        dirty.paths.extend(paths);
        dirty.all |= all || dirty.paths.len() > PATHS_MAX;
        if dirty.all {
            dirty.paths.clear();
        }
        *times = Some((times.map_or(now, |(first, _)| first), now));
        drop(collected);
        self.notify.notify_one();
    }

    /// Waits for changes, and returns them once they are complete. Cancel-safe.
    pub async fn next(&self) -> DirtyPaths {
        loop {
            let times = self.lock().times;
            let Some((first, last)) = times else {
                self.notify.notified().await;
                continue;
            };
            let due = (last + DEBOUNCE_DELAY).min(first + DEBOUNCE_DELAY_MAX);
            if due <= Instant::now() {
                return std::mem::take(&mut *self.lock()).dirty;
            }
            sleep_until(due).await;
        }
    }
}

/// Returns false for read access, because our own comparisons also cause it.
fn is_modification(kind: EventKind) -> bool {
    match kind {
        EventKind::Access(AccessKind::Close(AccessMode::Write)) => true,
        EventKind::Access(_) => false,
        EventKind::Any
        | EventKind::Create(_)
        | EventKind::Modify(_)
        | EventKind::Remove(_)
        | EventKind::Other => true,
    }
}

/// Watches each folder separately, to leave out ignored ones.
#[derive(Debug)]
pub struct Observer(RecommendedWatcher);

impl Observer {
    /// # Errors
    ///
    /// If the system provides no more notifications.
    pub fn new(inbox: Inbox) -> Result<Self, FileError> {
        let watcher = notify::recommended_watcher(move |event| inbox.receive(event));
        let watcher = watcher.map_err(|error| {
            FileError::system(format!("cannot watch files: {error}"))
                .hint("raise the limit with `sudo sysctl fs.inotify.max_user_instances=1024`")
        })?;
        Ok(Self(watcher))
    }
}

impl Observe for Observer {
    fn observe(&mut self, folder: &Path) -> Result<(), FileError> {
        self.0
            .watch(folder, RecursiveMode::NonRecursive)
            .map_err(|error| watch_error(folder, &error))
    }
}

fn watch_error(folder: &Path, error: &notify::Error) -> FileError {
    let folder = folder.display();
    match &error.kind {
        ErrorKind::MaxFilesWatch => FileError::system(format!(
            "cannot watch `{folder}`: this machine is watching too many folders"
        ))
        .hint(
            "raise the limit with `sudo sysctl fs.inotify.max_user_watches=1048576`, or \
                     exclude folders with `ignore` in `develop.watch`",
        ),
        _ => FileError::user(format!("cannot watch `{folder}`: {error}"))
            .hint("exclude it with `ignore` in `develop.watch`, or in `.dockerignore`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changes_are_debounced() {
        let inbox = Inbox::default();
        let start = Instant::now();
        let paths = |name: &str| vec![PathBuf::from(name)];
        inbox.add(paths("a"), false, start);
        let add = async {
            sleep_until(start + DEBOUNCE_DELAY / 2).await;
            inbox.add(paths("b"), false, Instant::now());
        };
        let (touched, ()) = tokio::join!(inbox.next(), add);
        assert_eq!(touched.paths, ["a", "b"].map(PathBuf::from).into());
        assert!(start.elapsed() >= DEBOUNCE_DELAY * 3 / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn debounce_is_bounded_under_continuous_changes() {
        let inbox = Inbox::default();
        let start = Instant::now();
        let write = async {
            loop {
                inbox.add(vec![PathBuf::from("log")], false, Instant::now());
                tokio::time::sleep(DEBOUNCE_DELAY / 4).await;
            }
        };
        tokio::select! {
            _ = inbox.next() => {}
            () = write => {}
        }
        assert!(start.elapsed() >= DEBOUNCE_DELAY_MAX && start.elapsed() < 2 * DEBOUNCE_DELAY_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn lost_notifications_trigger_a_full_rescan() {
        let inbox = Inbox::default();
        inbox.receive(Ok(Event::new(EventKind::Other).set_flag(notify::event::Flag::Rescan)));
        assert_eq!(inbox.next().await, DirtyPaths { all: true, ..DirtyPaths::default() });
        let many = (0..=PATHS_MAX).map(|n| PathBuf::from(n.to_string())).collect();
        inbox.add(many, false, Instant::now());
        assert_eq!(inbox.next().await, DirtyPaths { all: true, ..DirtyPaths::default() });
        let read = EventKind::Access(AccessKind::Open(AccessMode::Any));
        inbox.receive(Ok(Event::new(read).add_path("a".into())));
        assert!(inbox.lock().times.is_none());
    }

    #[test]
    fn watch_limit_error_is_explained() {
        let error = notify::Error::new(ErrorKind::MaxFilesWatch);
        let error = watch_error(Path::new("/shop"), &error);
        assert!(error.hint.as_ref().unwrap().contains("max_user_watches"));
    }
}
