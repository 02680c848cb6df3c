//! Which files are compared again, and which are not.

use super::harness::{Fixture, UpdateMode};
use super::*;

const NOTHING: [&str; 0] = [];

/// Overwrites a file without changing its size or modification time.
fn overwrite(path: &Path, content: &[u8]) {
    let ctime = || fs::metadata(path).map(|found| (found.ctime(), found.ctime_nsec())).unwrap();
    let before = ctime();
    while ctime() == before {
        write(path, content);
    }
}

#[test]
fn replaced_file_with_the_same_size_and_time_is_copied() {
    for bench in Fixture::both() {
        for (folder, version) in [("current", b"1.2.3"), ("next", b"1.2.4")] {
            fs::create_dir(bench.from.join(folder)).unwrap();
            write(&bench.from.join(folder).join("version"), version);
        }
        bench.update();
        fs::remove_dir_all(bench.from.join("current")).unwrap();
        fs::rename(bench.from.join("next"), bench.from.join("current")).unwrap();
        bench.update();
        bench.check();
    }
}

#[test]
fn only_files_that_changed_on_either_side_are_compared() {
    for bench in Fixture::both() {
        for name in ["original", "copy", "same", "linked"] {
            write(&bench.from.join(name), b"one");
        }
        write(&bench.from.join("empty"), b"");
        fs::hard_link(bench.from.join("linked"), bench.from.join("link")).unwrap();
        bench.update();
        assert_eq!(bench.update().requested, NOTHING);
        overwrite(&bench.from.join("original"), b"two");
        overwrite(&bench.to.join("copy"), b"two");
        assert_eq!(bench.update().requested, ["copy", "original"]);
        bench.check();
        assert_eq!(bench.update().requested, NOTHING);
    }
}

#[test]
fn file_with_a_recent_ctime_is_compared_again() {
    let bench = Fixture::new(UpdateMode::Direct);
    let path = bench.from.join("file");
    write(&path, b"one");
    let found = fs::metadata(&path).unwrap();
    let stamp = crate::index::Stamp::new(&found, std::time::UNIX_EPOCH);
    assert!(!stamp.is_unchanged_since(stamp));
    let mut index = crate::index::Index::load(&bench.to).unwrap();
    index.add(stamp, &found);
    index.save().unwrap();
    assert!(!crate::index::Index::load(&bench.to).unwrap().contains(stamp, &found));
}

#[test]
fn copy_without_an_index_is_compared_once() {
    for bench in Fixture::both() {
        for (name, original, copy) in [("same", b"one", b"one"), ("stale", b"new", b"old")] {
            write(&bench.from.join(name), original);
            write(&bench.to.join(name), copy);
        }
        assert_eq!(bench.update().received, 3);
        bench.check();
        assert_eq!(bench.update().requested, NOTHING);
        fs::write(bench.to.with_file_name(".to.muster-index"), [7; 40]).unwrap();
        assert_eq!(bench.update().requested, ["same", "stale"]);
    }
}

#[test]
fn journal_reuses_the_initial_copy_index() {
    let mut bench = Fixture::new(UpdateMode::Direct);
    write(&bench.from.join("file"), b"one");
    bench.update();
    bench.mode = UpdateMode::Journal;
    assert_eq!(bench.update().requested, NOTHING);
}

#[test]
fn final_local_pass_finds_the_change_and_deletes_the_index() {
    let bench = Fixture::new(UpdateMode::Direct);
    let index = bench.to.with_file_name(".to.muster-index");
    write(&bench.from.join("file"), b"one");
    bench.update();
    assert!(index.exists());
    overwrite(&bench.from.join("file"), b"two");
    copy(&bench.from, &bench.to, Pass::Last);
    bench.check();
    assert!(!index.exists());
}

#[test]
fn change_between_journal_passes_is_copied() {
    for is_old_sender in [false, true] {
        let mut bench = Fixture::new(UpdateMode::Journal);
        bench.is_old_sender = is_old_sender;
        let path = bench.from.join("file");
        write(&path, b"one");
        let (mut journal, progress) = (bench.journal().unwrap(), Progress::default());
        bench.connect(|link| journal.receive("to", Pass::Early, link, &progress)).unwrap();
        if !is_old_sender {
            overwrite(&path, b"two");
        }
        fs::set_permissions(&path, Permissions::from_mode(0o604)).unwrap();
        bench.connect(|link| journal.receive("to", Pass::Last, link, &progress)).unwrap();
        bench.commit(journal).unwrap();
        bench.check();
    }
}

#[test]
fn files_from_a_legacy_sender_are_compared_by_size_and_mtime() {
    for mut bench in Fixture::both() {
        bench.is_old_sender = true;
        let mut blocks = [[1; BLOCK_SIZE], [0; BLOCK_SIZE], [2; BLOCK_SIZE]].concat();
        write(&bench.from.join("file"), &blocks);
        bench.update();
        assert_eq!(bench.update().requested, NOTHING);
        blocks.push(3);
        write(&bench.from.join("file"), &blocks);
        assert_eq!(bench.update().received, 1);
        bench.check();
    }
}

#[test]
fn symlink_replaced_by_a_folder_is_not_followed() {
    for bench in Fixture::both() {
        let outside = bench.to.with_file_name("outside");
        fs::create_dir(&outside).unwrap();
        write(&outside.join("file"), b"same");
        symlink(&outside, bench.from.join("a")).unwrap();
        bench.update();
        fs::remove_file(bench.from.join("a")).unwrap();
        fs::create_dir(bench.from.join("a")).unwrap();
        fs::write(bench.from.join("a/file"), b"same").unwrap();
        let before = content(&outside);
        assert_eq!(bench.update().received, 4);
        assert_eq!(fs::read(bench.to.join("a/file")).unwrap(), b"same");
        assert_eq!(content(&outside), before);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]

    #[test]
    fn index_never_hides_a_change(rounds in prop::collection::vec(changes(), 1..4), is_direct: bool) {
        let bench = Fixture::new(if is_direct { UpdateMode::Direct } else { UpdateMode::Journal });
        for changes in rounds {
            changes.iter().for_each(|one| change(&bench.from, one));
            // Only inode and ctime are left to tell files of one size apart.
            content(&bench.from).keys().for_each(|path| set_time(&bench.from.join(path), OLD_MTIME).unwrap());
            bench.update();
            bench.check();
        }
    }
}
