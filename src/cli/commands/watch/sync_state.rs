//! Tracks which changes each replica of a service has received. A new replica gets everything that has changed since
//! its image was built. Pure: the time is an argument.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_files::watch::rules::{Change, EntryKind, FileCopy};
use tokio::time::Instant;

/// Delay before the second attempt to reach a replica. It doubles up to [`RETRY_BACKOFF_MAX`].
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(500);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(15);

/// Identifies a container of a replica.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ContainerKey {
    /// Number of the replica.
    pub(super) index: u32,
    pub(super) host: String,
    /// Name of the container. Names are never reused.
    pub(super) container: String,
}

/// The latest change of a path in the containers.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    /// Its position among all changes.
    sequence: u64,
    source: String,
    change: Change,
    rules: BTreeSet<usize>,
}

/// The changes that a container has received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Progress {
    /// It has all changes up to this number.
    synced: u64,
    /// Whether it can receive changes. It keeps its files during a restart.
    is_running: bool,
    is_busy: bool,
    /// Number of consecutive failures.
    failures: u32,
    not_before: Option<Instant>,
}

/// The changes that a container still needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) container: ContainerKey,
    /// Path in the container, path on this machine, and the change.
    pub(super) changes: Vec<(String, String, Change)>,
    /// Indices of the rules whose commands run afterwards.
    pub(super) rules: BTreeSet<usize>,
    /// Number of the last change.
    sequence: u64,
}

/// The changes of a service, and its containers.
#[derive(Debug, Clone, Default)]
pub(super) struct Deliveries {
    last: u64,
    entries: BTreeMap<String, Entry>,
    containers: BTreeMap<ContainerKey, Progress>,
}

impl Deliveries {
    /// Adds changes to deliver.
    pub(super) fn add(&mut self, copies: Vec<FileCopy>) {
        for FileCopy { source, target, change, rule } in copies {
            self.last += 1;
            let old = self.entries.remove(&target);
            let mut rules: BTreeSet<usize> = [rule].into();
            let mut before = change.before;
            if let Some(old) = old {
                // Some containers may still have an earlier version.
                before = old.change.before.or(before);
                rules.extend(old.rules);
            }
            let change = Change { before, after: change.after };
            self.entries.insert(target, Entry { sequence: self.last, source, change, rules });
        }
    }

    /// Sets the running containers. New ones need all changes.
    pub(super) fn set_running(&mut self, places: BTreeSet<ContainerKey>) {
        for (target, progress) in &mut self.containers {
            progress.is_running = places.contains(target);
        }
        for target in places {
            self.containers.entry(target).or_default().is_running = true;
        }
    }

    /// Returns the number of the last change, for [`Deliveries::forget`].
    pub(super) fn last(&self) -> u64 {
        self.last
    }

    /// Drops changes that a new image contains: those up to this number, if `is_built` returns true for the file.
    pub(super) fn forget(&mut self, upto: u64, is_built: impl Fn(&str) -> bool) {
        self.entries.retain(|_, entry| entry.sequence > upto || !is_built(&entry.source));
    }

    /// Returns the next delivery that can start now, and marks its container as busy.
    pub(super) fn start(&mut self, now: Instant) -> Option<Delivery> {
        let entries = &self.entries;
        let due = self.containers.iter_mut().find(|(_, progress)| {
            let is_behind = entries.values().any(|entry| entry.sequence > progress.synced);
            let may_start = progress.is_running && !progress.is_busy;
            is_behind && may_start && progress.not_before.is_none_or(|time| time <= now)
        });
        let (container, progress) = due?;
        progress.is_busy = true;
        let seen = progress.synced;
        let pending = || entries.iter().filter(move |(_, entry)| entry.sequence > seen);
        let changes = pending()
            .map(|(target, entry)| (target.clone(), entry.source.clone(), entry.change))
            .collect();
        let rules = pending().flat_map(|(_, entry)| entry.rules.iter().copied()).collect();
        Some(Delivery { container: container.clone(), changes, rules, sequence: self.last })
    }

    /// Records the result of a delivery. Returns the number of consecutive failures.
    pub(super) fn finish(&mut self, delivery: &Delivery, is_done: bool, now: Instant) -> u32 {
        let Some(progress) = self.containers.get_mut(&delivery.container) else { return 0 };
        progress.is_busy = false;
        if is_done {
            (progress.synced, progress.failures, progress.not_before) =
                (delivery.sequence, 0, None);
            return 0;
        }
        let pause = RETRY_BACKOFF_MIN
            .saturating_mul(2_u32.saturating_pow(progress.failures))
            .min(RETRY_BACKOFF_MAX);
        progress.failures = progress.failures.saturating_add(1);
        progress.not_before = Some(now + pause);
        progress.failures
    }

    /// Returns true if every reachable container has all changes.
    pub(super) fn is_complete(&self) -> bool {
        self.containers.values().all(|progress| {
            let is_behind = self.entries.values().any(|entry| entry.sequence > progress.synced);
            !progress.is_busy && (!is_behind || !progress.is_running || progress.failures > 0)
        })
    }

    /// Returns when a failed delivery can start again.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        let waiting =
            self.containers.values().filter(|progress| progress.is_running && !progress.is_busy);
        waiting.filter_map(|progress| progress.not_before).min()
    }
}

/// Paths to delete in a container before new files are written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Removals {
    /// Files, and folders that become files.
    pub(super) trees: Vec<String>,
    /// Files that become folders. They may be folders already.
    pub(super) files: Vec<String>,
    /// Folders, the innermost first. Folders with other files stay.
    pub(super) folders: Vec<String>,
}

impl Removals {
    /// Returns the paths that have to be deleted for these changes.
    pub(super) fn of(delivery: &Delivery) -> Self {
        let mut all = Self::default();
        for (target, _, change) in &delivery.changes {
            match (change.before, change.after) {
                (Some(EntryKind::Folder), None) => all.folders.push(target.clone()),
                (_, None) | (Some(EntryKind::Folder), Some(EntryKind::File)) => {
                    all.trees.push(target.clone());
                }
                (Some(EntryKind::File), Some(EntryKind::Folder)) => all.files.push(target.clone()),
                (None, Some(_))
                | (Some(EntryKind::File), Some(EntryKind::File))
                | (Some(EntryKind::Folder), Some(EntryKind::Folder)) => {}
            }
        }
        // A folder sorts before its content.
        all.folders.reverse();
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn container_key(index: u32, generation: u32) -> ContainerKey {
        let container = format!("shop-web-{index}.{generation}");
        ContainerKey { index, host: "alpha".to_owned(), container }
    }

    fn copy(path: &str, before: Option<EntryKind>, after: Option<EntryKind>) -> FileCopy {
        let change = Change { before, after };
        FileCopy { source: format!("/src{path}"), target: path.to_owned(), change, rule: 0 }
    }

    fn written(path: &str) -> FileCopy {
        copy(path, None, Some(EntryKind::File))
    }

    fn targets(delivery: &Delivery) -> Vec<&str> {
        delivery.changes.iter().map(|(target, ..)| target.as_str()).collect()
    }

    #[test]
    fn containers_get_missing_changes_and_new_ones_get_all() {
        let now = Instant::now();
        let mut all = Deliveries::default();
        all.set_running([container_key(1, 1), container_key(2, 1)].into());
        assert_eq!(all.start(now), None);
        all.add(vec![written("/a")]);
        let (delivery, two) = (all.start(now).unwrap(), all.start(now).unwrap());
        assert_eq!(
            (targets(&delivery), delivery.container.index, two.container.index),
            (vec!["/a"], 1, 2)
        );
        // Changes that arrive during a delivery are delivered together afterwards.
        all.add(vec![written("/b"), written("/c")]);
        assert_eq!(all.start(now), None);
        all.finish(&delivery, true, now);
        assert_eq!(targets(&all.start(now).unwrap()), ["/b", "/c"]);
        all.finish(&two, true, now);
        all.set_running([container_key(1, 1), container_key(2, 2)].into());
        assert_eq!(targets(&all.start(now).unwrap()), ["/a", "/b", "/c"]);
    }

    #[test]
    fn failed_delivery_is_retried_with_newer_changes() {
        let now = Instant::now();
        let mut all = Deliveries::default();
        all.set_running([container_key(1, 1)].into());
        all.add(vec![written("/a")]);
        let delivery = all.start(now).unwrap();
        assert!(!all.is_complete());
        all.finish(&delivery, false, now);
        // An unreachable container does not delay the restart of the others.
        assert!(all.is_complete());
        all.add(vec![written("/b")]);
        assert_eq!(all.start(now), None);
        let later = all.retry_at().unwrap();
        assert_eq!(later, now + RETRY_BACKOFF_MIN);
        let delivery = all.start(later).unwrap();
        assert_eq!(targets(&delivery), ["/a", "/b"]);
        all.finish(&delivery, false, later);
        assert_eq!(all.retry_at(), Some(later + 2 * RETRY_BACKOFF_MIN));
        let delivery = all.start(later + 2 * RETRY_BACKOFF_MIN).unwrap();
        all.finish(&delivery, true, later);
        assert_eq!((all.is_complete(), all.retry_at()), (true, None));
    }

    #[test]
    fn restarted_container_keeps_its_files() {
        let now = Instant::now();
        let mut all = Deliveries::default();
        all.set_running([container_key(1, 1)].into());
        all.add(vec![written("/a")]);
        let delivery = all.start(now).unwrap();
        all.finish(&delivery, true, now);
        all.set_running([].into());
        all.add(vec![written("/b")]);
        assert_eq!((all.start(now), all.is_complete()), (None, true));
        all.set_running([container_key(1, 1)].into());
        assert_eq!(targets(&all.start(now).unwrap()), ["/b"]);
    }

    #[test]
    fn changes_built_into_a_new_image_are_dropped() {
        let now = Instant::now();
        let mut all = Deliveries::default();
        all.add(vec![written("/a"), written("/b")]);
        let built = all.last();
        all.add(vec![written("/c")]);
        all.forget(built, |source| source == "/src/a" || source == "/src/c");
        all.set_running([container_key(1, 2)].into());
        assert_eq!(targets(&all.start(now).unwrap()), ["/b", "/c"]);
    }

    #[test]
    fn conflicting_paths_are_removed() {
        let (file, folder) = (Some(EntryKind::File), Some(EntryKind::Folder));
        let now = Instant::now();
        let mut all = Deliveries::default();
        all.set_running([container_key(1, 1)].into());
        all.add(vec![
            copy("/d", folder, None),
            copy("/d/e", folder, None),
            copy("/d/e/f", file, None),
            copy("/x", folder, file),
            copy("/y", file, folder),
            copy("/z", file, file),
        ]);
        let removals = Removals::of(&all.start(now).unwrap());
        assert_eq!(removals.trees, ["/d/e/f", "/x"]);
        assert_eq!(removals.files, ["/y"]);
        assert_eq!(removals.folders, ["/d/e", "/d"]);
    }

    /// A step of a random history.
    #[derive(Debug, Clone)]
    enum Step {
        /// Writes or deletes a path.
        Write(usize, Option<u8>),
        /// Delivers to one container, or fails.
        Deliver(bool),
        /// Replaces a container by one with the files of the image.
        Replace(u32),
        /// Changes the number of replicas.
        Scale(u32),
        /// Builds an image from the current files, and replaces all containers.
        Build,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            6 => (0_usize..5, proptest::option::of(any::<u8>())).prop_map(|(n, v)| Step::Write(n, v)),
            4 => any::<bool>().prop_map(Step::Deliver),
            1 => (1_u32..4).prop_map(Step::Replace),
            1 => (0_u32..4).prop_map(Step::Scale),
            1 => Just(Step::Build),
        ]
    }

    type Files = BTreeMap<String, u8>;

    struct World {
        now: Instant,
        all: Deliveries,
        source: Files,
        image: Files,
        containers: BTreeMap<ContainerKey, Files>,
        generation: u32,
    }

    impl World {
        fn deliver(&mut self, succeeds: bool) -> bool {
            self.now += RETRY_BACKOFF_MAX;
            let Some(delivery) = self.all.start(self.now) else { return false };
            let files = self.containers.get_mut(&delivery.container).expect("it exists");
            for (target, _, _) in delivery.changes.iter().filter(|_| succeeds) {
                match self.source.get(target) {
                    Some(value) => files.insert(target.clone(), *value),
                    None => files.remove(target),
                };
            }
            self.all.finish(&delivery, succeeds, self.now);
            true
        }

        fn run(&mut self, indices: impl Iterator<Item = u32>) {
            self.generation += 1;
            for index in indices {
                self.containers.retain(|target, _| target.index != index);
                self.containers.insert(container_key(index, self.generation), self.image.clone());
            }
            self.all.set_running(self.containers.keys().cloned().collect());
        }

        fn step(&mut self, step: Step) {
            match step {
                Step::Write(n, value) => {
                    let path = format!("/{n}");
                    let before = match value {
                        Some(value) => self.source.insert(path.clone(), value),
                        None => self.source.remove(&path),
                    };
                    let (before, now) =
                        (before.map(|_| EntryKind::File), value.map(|_| EntryKind::File));
                    if before.is_some() || now.is_some() {
                        self.all.add(vec![copy(&path, before, now)]);
                    }
                }
                Step::Deliver(succeeds) => {
                    self.deliver(succeeds);
                }
                Step::Replace(index) => {
                    let index = Some(index).filter(|index| {
                        self.containers.keys().any(|target| target.index == *index)
                    });
                    self.run(index.into_iter());
                }
                Step::Scale(n) => {
                    self.containers.retain(|target, _| target.index <= n);
                    let exists =
                        |index: &u32| self.containers.keys().any(|key| key.index == *index);
                    let new: Vec<u32> = (1..=n).filter(|index| !exists(index)).collect();
                    self.run(new.into_iter());
                }
                Step::Build => {
                    self.image = self.source.clone();
                    self.all.forget(self.all.last(), |_| true);
                    let all: Vec<u32> = self.containers.keys().map(|target| target.index).collect();
                    self.run(all.into_iter());
                }
            }
        }
    }

    proptest! {
        #[test]
        fn containers_converge_to_the_local_files(
            steps in proptest::collection::vec(step(), 0..40),
        ) {
            let mut world = World {
                now: Instant::now(),
                all: Deliveries::default(),
                source: [("/0".to_owned(), 0), ("/1".to_owned(), 0)].into(),
                image: [("/0".to_owned(), 0), ("/1".to_owned(), 0)].into(),
                containers: BTreeMap::new(),
                generation: 0,
            };
            world.step(Step::Scale(2));
            for one in steps {
                world.step(one);
            }
            while world.deliver(true) {}
            for (target, files) in &world.containers {
                prop_assert_eq!(files, &world.source, "{:?}", target);
            }
            prop_assert!(world.all.is_complete());
        }
    }
}
