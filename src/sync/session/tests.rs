//! Follows real folders with a real watcher.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::tests::{WRITE_MAPPED, change, changes, content};
use crate::{Checksum, Journal, Pass, Progress, SINGLE_FILE, Watcher, apply, change_copy, summary};

/// An original, and a copy outside the journal's root.
struct Fixture {
    from: PathBuf,
    to: PathBuf,
    watcher: Arc<Watcher>,
    positions: Vec<Position>,
    root: TempDir,
}

/// How an update went.
#[derive(Debug, Default)]
struct Round {
    scanned: bool,
    paused: bool,
    captured: bool,
    /// Whether the copy lost most of its files.
    emptied: bool,
    /// Size of the last pass's listing in bytes.
    listed: u64,
}

impl Fixture {
    fn new() -> Self {
        let root = tempfile::tempdir_in("/var/tmp").unwrap();
        let [from, to] = ["from", "to"].map(|name| root.path().join(name));
        [&from, &to].into_iter().for_each(|folder| fs::create_dir(folder).unwrap());
        let (watcher, positions) =
            (Arc::new(Watcher::new().unwrap()), vec![Position::new(to.clone())]);
        Self { from, to, watcher, positions, root }
    }

    /// With more files than are polled.
    fn large() -> Self {
        let bench = Self::new();
        fs::create_dir(bench.at("many")).unwrap();
        (0..1200).for_each(|n| fs::write(bench.at(&format!("many/{n}")), "old").unwrap());
        bench
    }

    fn at(&self, path: &str) -> PathBuf {
        self.from.join(path)
    }

    /// Calls `before` just before the pause, and `after` as soon as a snapshot ends it.
    fn run(&mut self, before: impl FnOnce(), after: impl FnOnce()) -> io::Result<Round> {
        let [root, at] = ["copies", "journal"].map(|name| self.root.path().join(name));
        let (peer, folders, watcher) =
            (self.to.display().to_string(), [self.from.clone()], &*self.watcher);
        std::thread::scope(|scope| {
            let (here, there) = UnixStream::pair()?;
            scope.spawn(move || serve(Some(watcher), (&peer, &folders), || 0, (&here, &here)));
            let mut session = Session::open((&there, &there), self.positions.clone())?.unwrap();
            let mut journal = Journal::begin(&root, &at)?;
            session.check(Pass::Early)?;
            let scanned = session.needs_scan();
            if session.early_pass(&mut journal)? {
                self.positions = session.positions;
                record_checksums(&root, &at, &mut self.positions)?;
                return Ok(Round { scanned, ..Round::default() });
            }
            before();
            session.check(Pass::Last)?;
            let captured = session.is_captured().then(after).is_some();
            session.last_pass(&mut journal)?;
            let emptied = journal.empties(&self.to)?;
            journal.check_space()?;
            journal.commit("")?;
            let listed = fs::metadata(at.join("steps"))?.len();
            self.positions = session.finish(|| apply(&root, &at).map(drop))?;
            record_checksums(&root, &at, &mut self.positions)?;
            Ok(Round { scanned, paused: true, captured, emptied, listed })
        })
    }

    #[track_caller]
    fn update(&mut self) -> Round {
        let round = self.run(|| (), || ()).unwrap();
        if self.from.is_file() {
            assert_eq!(fs::read(self.to.join(SINGLE_FILE)).unwrap(), fs::read(&self.from).unwrap());
        } else {
            assert_eq!(content(&self.to), content(&self.from));
        }
        assert!(self.is_checksum_exact());
        round
    }

    fn is_complete(&self) -> bool {
        let summary = summary(Path::new("/"), &self.root.path().join("journal")).unwrap();
        summary.is_some_and(|summary| summary.mismatch(&self.to).unwrap().is_none())
    }

    fn is_checksum_exact(&self) -> bool {
        self.positions[0].checksum == Some(Checksum::read(&self.to).unwrap())
    }

    /// Updates until no file counts as recently changed, and the index has all of them.
    #[track_caller]
    fn settle(&mut self) {
        let deadline = Instant::now() + Duration::from_secs(120);
        loop {
            self.positions = vec![Position::new(self.to.clone())];
            if !self.update().paused && !self.update().paused {
                return;
            }
            assert!(Instant::now() < deadline, "the copy never becomes idle");
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    #[track_caller]
    fn update_briefly(&mut self, scanned: bool) {
        let round = self.update();
        assert!(round.scanned == scanned && (1..10_000).contains(&round.listed), "{round:?}");
    }
}

#[test]
fn pause_lists_only_changes_even_after_a_restart() {
    let mut bench = Fixture::large();
    bench.settle();
    let idle = bench.update();
    assert!(!idle.scanned && !idle.paused, "{idle:?}");
    fs::write(bench.at("many/1"), "longer").unwrap();
    fs::remove_file(bench.at("many/2")).unwrap();
    fs::create_dir_all(bench.at("new/deep")).unwrap();
    fs::write(bench.at("new/deep/file"), "12345").unwrap();
    bench.update_briefly(false);
    assert_eq!(bench.positions[0].size, 3605);
    fs::rename(bench.at("new"), bench.at("moved")).unwrap();
    bench.update_briefly(false);
    symlink("target", bench.at("moved/deep/link")).unwrap();
    bench.update_briefly(false);

    bench.watcher = Arc::new(Watcher::new().unwrap());
    fs::remove_file(bench.at("many/3")).unwrap();
    fs::write(bench.to.join("many/4"), "bad").unwrap();
    fs::remove_dir_all(bench.to.join("moved/deep")).unwrap();
    bench.update_briefly(true);
}

#[test]
fn writes_without_events_are_found() {
    let mut bench = Fixture::large();
    let map = |path: PathBuf| {
        let mut program = Command::new("python3");
        program.args(["-c", WRITE_MAPPED]).arg(path).stdin(Stdio::piped()).stdout(Stdio::piped());
        program.spawn().unwrap()
    };
    let write = |writer: &mut std::process::Child, letter: &str| {
        writeln!(writer.stdin.as_mut().unwrap(), "{letter}").unwrap();
        BufReader::new(writer.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    };
    let mut early = map(bench.at("many/1"));
    write(&mut early, "a");
    let outside = bench.root.path().join("outside");
    fs::hard_link(bench.at("many/2"), &outside).unwrap();
    bench.settle();
    // The comparison has opened all files. Another pass drops the closed files again.
    let forget = |bench: &mut Fixture| bench.run(|| (), || ()).unwrap();
    forget(&mut bench);
    let mut late = map(bench.at("many/3"));
    for letter in ["b", "c"] {
        write(&mut early, letter);
        write(&mut late, letter);
        fs::write(&outside, letter).unwrap();
        bench.update_briefly(false);
        forget(&mut bench);
    }
    fs::hard_link(bench.at("many/4"), bench.at("second")).unwrap();
    fs::write(bench.at("second"), "new").unwrap();
    bench.update_briefly(false);
    assert!(early.wait().unwrap().success() && late.wait().unwrap().success());
}

#[test]
fn overflow_or_a_new_root_causes_a_scan() {
    let mut bench = Fixture::new();
    let files = ["a", "b"].map(|name| File::create(bench.at(name)).unwrap());
    bench.update();
    let limit = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
    (0..=limit.trim().parse().unwrap())
        .for_each(|n: usize| files[n % 2].write_all_at(b"x", 0).unwrap());
    symlink("target", bench.at("unreported")).unwrap();
    bench.update_briefly(true);
    fs::rename(&bench.from, bench.root.path().join("old")).unwrap();
    fs::create_dir(&bench.from).unwrap();
    bench.update_briefly(true);
}

#[test]
fn folder_beyond_the_watch_limit_is_scanned_and_can_be_idle() {
    let mut bench =
        Fixture { watcher: Arc::new(Watcher::with_limit(2).unwrap()), ..Fixture::new() };
    bench.update();
    for path in ["a/b", "a/b/c"] {
        fs::create_dir_all(bench.at(path)).unwrap();
        assert!(bench.update().paused);
    }
    assert!(bench.positions[0].unwatched.as_ref().unwrap().contains("max_user_watches"));
    assert!(!bench.update().paused);
}

#[test]
fn snapshot_hides_later_writes() {
    let mut bench = Fixture::new();
    let path = bench.at("file");
    fs::write(&path, "early").unwrap();
    let round =
        bench.run(|| fs::write(&path, "paused").unwrap(), || fs::write(&path, "late").unwrap());
    assert!(round.unwrap().captured);
    assert_eq!(fs::read(bench.to.join("file")).unwrap(), b"paused");
    bench.update_briefly(false);
}

#[test]
fn single_file_is_copied_into_a_private_folder() {
    let mut bench = Fixture::new();
    let new = bench.at("new");
    bench.from.push("file");
    fs::write(&bench.from, "one").unwrap();
    copy(&bench.from, &bench.to).unwrap();
    assert_eq!(fs::metadata(&bench.to).unwrap().mode(), 0o40700);
    assert_eq!(Vec::from_iter(content(&bench.to).keys()), [Path::new(SINGLE_FILE)]);
    bench.settle();
    fs::write(&bench.from, "two").unwrap();
    bench.update_briefly(false);
    fs::write(&new, "three").and_then(|()| fs::rename(&new, &bench.from)).unwrap();
    bench.update_briefly(true);
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    crate::copy(from, to, Pass::Early, &Progress::default(), UnixStream::pair()?)
}

#[test]
fn only_dockers_own_folder_may_be_a_link() {
    let mut bench = Fixture::new();
    let [other, victim] = ["other", "victim"].map(|name| bench.root.path().join(name));
    fs::create_dir(&other).unwrap();
    for (name, is_followed) in
        [("a/link", false), ("site/_data", false), ("volumes/db/_data", true)]
    {
        let link = bench.root.path().join(name);
        fs::create_dir_all(link.parent().unwrap()).and_then(|()| symlink(&other, &link)).unwrap();
        assert_eq!(copy(&link, &bench.to).is_ok(), is_followed, "{name}");
        assert_eq!(copy(&bench.from, &link.join("")).is_ok(), is_followed, "{name}");
    }
    fs::write(&victim, "kept").unwrap();
    symlink(&victim, bench.root.path().join(".to.muster-index")).unwrap();
    fs::write(bench.at("file"), "data").unwrap();
    bench.settle();
    assert_eq!(fs::read(&victim).unwrap(), b"kept");
}

#[test]
fn deleted_content_of_a_copy_is_noticed() {
    let mut bench = Fixture::new();
    fs::create_dir(bench.at("folder")).unwrap();
    bench.update();
    let summary = summary(Path::new("/"), &bench.root.path().join("journal")).unwrap().unwrap();
    assert!(summary.is_present(&bench.to).unwrap());
    crate::empty_folder(&bench.to).unwrap();
    assert!(!summary.is_present(&bench.to).unwrap());
    fs::write(bench.at("folder/file"), "").unwrap();
    assert!(bench.run(|| (), || ()).unwrap_err().to_string().contains("missing from the copy"));
}

#[test]
fn damaged_copy_is_incomplete_until_it_is_repaired() {
    let mut bench = Fixture::large();
    bench.settle();
    let changes: [fn(&Path) -> io::Result<()>; 3] = [
        |copy| fs::remove_file(copy.join("many/7")),
        |copy| fs::rename(copy.join("many/7"), copy.join("stray")),
        |copy| fs::write(copy.join("many/7"), "edited"),
    ];
    for (n, damage) in changes.into_iter().enumerate() {
        assert!(bench.is_complete());
        damage(&bench.to).unwrap();
        assert!(!bench.is_complete(), "{n}");

        bench.positions[0].next_check = Some(Instant::now() + Duration::from_secs(3600));
        fs::write(bench.at(&format!("new{n}")), "").unwrap();
        assert!(!bench.run(|| (), || ()).unwrap().scanned);
        assert!(!bench.is_complete(), "an update of other files has hidden damage {n}");

        bench.positions[0].next_check = None;
        bench.update_briefly(true);
    }
    assert!(bench.is_complete());
}

#[test]
fn change_copy_keeps_the_checksum_valid() {
    let mut bench = Fixture::new();
    fs::write(bench.at("one"), "1").unwrap();
    bench.update();
    let [root, at] = ["copies", "journal"].map(|name| bench.root.path().join(name));
    let add = || {
        fs::write(bench.to.join("two"), "2")?;
        Ok(bench.is_complete())
    };
    assert!(change_copy((&root, &at), &bench.to, add).unwrap(), "a crash would leave it damaged");
    assert!(bench.is_complete());
    fs::remove_file(bench.to.join("two")).unwrap();
    assert!(!bench.is_complete());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn two_copies_follow_random_changes(
        rounds in prop::collection::vec((changes(), changes(), 0..2usize, 0..5u8), 1..7)
    ) {
        let first = Fixture::new();
        let (from, watcher) = (first.from.clone(), Arc::clone(&first.watcher));
        let mut copies = [first, Fixture { from: from.clone(), watcher, ..Fixture::new() }];
        for (early, last, index, restart) in rounds {
            let bench = &mut copies[index];
            if restart == 0 {
                bench.positions = vec![Position::new(bench.to.clone())];
            }
            early.iter().for_each(|one| change(&from, one));
            bench.run(|| last.iter().for_each(|one| change(&from, one)), || ()).unwrap();
            prop_assert_eq!(content(&bench.to), content(&from));
            prop_assert!(bench.is_checksum_exact());
        }
    }
}

#[test]
fn update_that_deletes_most_files_is_recognized() {
    let cases = [
        ("rm -r old", true),
        ("rm old/1 old/2 top", true),
        ("rm old/1 old/2", false),
        ("mv old new", false),
        ("rm -r old && touch a b", false),
    ];
    for (script, expected) in cases {
        for is_watched in [true, false] {
            let mut fixture = Fixture::new();
            let run = |script: &str, folder: &Path| {
                let status = Command::new("sh").args(["-c", script]).current_dir(folder).status();
                assert!(status.unwrap().success());
            };
            run("mkdir old && touch old/1 old/2 old/3 top", &fixture.from);
            assert!(!fixture.update().emptied);
            run(script, &fixture.from);
            if !is_watched {
                fixture.positions = vec![Position::new(fixture.to.clone())];
            }
            assert_eq!(fixture.update().emptied, expected, "{script} {is_watched}");
        }
    }
}

#[test]
fn copy_does_not_count_once_another_folder_is_in_its_place() {
    let mut fixture = Fixture::new();
    fs::write(fixture.at("one"), "1").unwrap();
    fixture.update();
    let [root, at, away] = ["copies", "journal", "away"].map(|name| fixture.root.path().join(name));
    let is_present = || summary(&root, &at).unwrap().unwrap().is_present(&fixture.to).unwrap();
    fs::rename(&fixture.to, &away).unwrap();
    fs::create_dir(&fixture.to).unwrap();
    fs::write(fixture.to.join("one"), "1").unwrap();
    assert!(!is_present());
    fs::remove_dir_all(&fixture.to).unwrap();
    fs::rename(&away, &fixture.to).unwrap();
    assert!(is_present());
}
