//! Copies real folders with journals, some of which are interrupted.

use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::sync::atomic::Ordering;

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::send;
use crate::tests::{change, changes, content, write};

/// Name of the copy.
const COPY_NAME: &str = "data";

/// A folder, and its copy with a journal.
struct Fixture {
    from: TempDir,
    to: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::create_dir_all(to.path().join("copies").join(COPY_NAME)).unwrap();
        Self { from, to }
    }

    fn root(&self) -> PathBuf {
        self.to.path().join("copies")
    }

    fn journal_dir(&self) -> PathBuf {
        self.to.path().join("journal")
    }

    fn journal(&self) -> Journal {
        Journal::begin(&self.root(), &self.journal_dir()).unwrap()
    }

    /// Returns the number of received bytes.
    fn receive(&self, journal: &mut Journal, pass: Pass) -> u64 {
        let (here, there) = UnixStream::pair().unwrap();
        let progress = Progress::default();
        std::thread::scope(|scope| {
            let sender = scope.spawn(move || send(self.from.path(), Pass::Early, &here, &here));
            journal.receive(COPY_NAME, pass, (&there, &there), &progress).unwrap();
            sender.join().unwrap().unwrap();
        });
        progress.received.load(Ordering::Relaxed)
    }

    fn apply(&self) -> Option<String> {
        apply(&self.root(), &self.journal_dir()).unwrap()
    }

    /// Makes a round with all steps, and returns the number of received bytes.
    fn round(&self, note: &str) -> u64 {
        let mut journal = self.journal();
        let received = self.receive(&mut journal, Pass::Last);
        journal.commit(note).unwrap();
        assert_eq!(self.apply().as_deref(), Some(note));
        received
    }

    #[track_caller]
    fn check(&self) {
        assert_eq!(content(&self.root().join(COPY_NAME)), content(self.from.path()));
    }
}

#[test]
fn copy_is_unchanged_until_the_journal_is_committed() {
    let bench = Fixture::new();
    write(&bench.from.path().join("file"), b"one");
    assert_eq!(bench.apply(), None);
    bench.round("one");
    let before = content(&bench.root().join(COPY_NAME));
    write(&bench.from.path().join("file"), b"two!");
    fs::create_dir(bench.from.path().join("folder")).unwrap();
    let mut journal = bench.journal();
    bench.receive(&mut journal, Pass::Early);
    bench.receive(&mut journal, Pass::Last);
    drop(journal);
    assert_eq!(bench.apply().as_deref(), Some("one"));
    assert_eq!(content(&bench.root().join(COPY_NAME)), before);
    assert_eq!(bench.round("two"), 4);
    bench.check();
}

#[test]
fn journal_can_be_replayed_after_any_step() {
    let bench = Fixture::new();
    let at = |name: &str| bench.from.path().join(name);
    write(&at("grows"), &[1; 20_000]);
    write(&at("shrinks"), &[2; 20_000]);
    write(&at("goes"), b"old");
    fs::hard_link(at("grows"), at("linked")).unwrap();
    bench.round("one");
    write(&at("grows"), &[3; 30_000]);
    write(&at("shrinks"), &[2; 9_000]);
    fs::remove_file(at("goes")).unwrap();
    fs::create_dir(at("goes")).unwrap();
    write(&at("goes/new"), b"new");
    fs::remove_file(at("linked")).unwrap();
    fs::hard_link(at("shrinks"), at("linked")).unwrap();
    let mut journal = bench.journal();
    bench.receive(&mut journal, Pass::Last);
    journal.commit("two").unwrap();
    let steps = fs::read(bench.journal_dir().join(STEPS_FILE)).unwrap();
    let blocks = File::open(bench.journal_dir().join(BLOCKS_FILE)).unwrap();
    for length in (0..steps.len()).step_by(97) {
        // The host loses power in the middle.
        assert!(replay(&bench.root(), &steps[..length], &blocks).is_err());
    }
    assert_eq!(bench.apply().as_deref(), Some("two"));
    bench.check();
}

#[test]
fn final_pass_transfers_only_remaining_changes() {
    const SIZE: usize = 8_000_000;
    let bench = Fixture::new();
    let path = bench.from.path().join("large");
    fs::write(&path, vec![1; SIZE]).unwrap();
    bench.round("one");
    let file = File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[2; 1_000_000], 500_000).unwrap();
    // Pages far from each other.
    (0..100).for_each(|n| file.write_all_at(&[3; 8192], (366 + n * 5) * 8192).unwrap());
    let mut journal = bench.journal();
    let early = bench.receive(&mut journal, Pass::Early);
    assert!((1_819_200..1_850_000).contains(&early), "{early}");
    file.write_all_at(&[4; 10], 1_000_000).unwrap();
    file.write_all_at(&[0; 100_000], 7_500_000).unwrap();
    let last = bench.receive(&mut journal, Pass::Last);
    assert!(last <= 3 * 8192, "{last}");
    // The attempt failed after this, and begins again.
    journal.restart().unwrap();
    file.write_all_at(&[5; 10], 0).unwrap();
    assert!(bench.receive(&mut journal, Pass::Last) <= 8192);
    journal.commit("two").unwrap();
    bench.apply();
    bench.check();
}

#[test]
fn file_with_a_racy_mtime_is_compared_in_the_next_round() {
    let bench = Fixture::new();
    let path = bench.from.path().join("file");
    fs::write(&path, "before").unwrap();
    let time = fs::metadata(&path).unwrap().modified().unwrap();
    bench.round("one");
    fs::write(&path, "after!").unwrap();
    File::options().write(true).open(&path).unwrap().set_modified(time).unwrap();
    bench.round("two");
    bench.check();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn each_round_matches_the_folder_at_its_final_pass(
        rounds in prop::collection::vec((changes(), changes()), 1..4)
    ) {
        let bench = Fixture::new();
        for (early, last) in rounds {
            let mut journal = bench.journal();
            early.iter().for_each(|one| change(bench.from.path(), one));
            bench.receive(&mut journal, Pass::Early);
            last.iter().for_each(|one| change(bench.from.path(), one));
            bench.receive(&mut journal, Pass::Last);
            journal.commit("").unwrap();
            bench.apply();
            prop_assert_eq!(content(&bench.root().join(COPY_NAME)), content(bench.from.path()));
        }
    }
}
