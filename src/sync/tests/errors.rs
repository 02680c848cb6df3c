//! Errors fail the copy and name the path.

use super::bench::{Bench, Way, is_own_process};
use super::*;
use crate::wire::{Ask, Item, Name};

#[test]
fn a_path_that_cannot_be_read_fails_the_copy() {
    if !is_own_process(true) {
        return;
    }
    // The path whose mode changes, its mode, and the path in the error.
    let cases = [("a/file", 0o000, "a/file"), ("a", 0o400, "a/file"), ("a", 0o100, "a")];
    for (path, mode, named) in cases {
        for bench in Bench::both() {
            fs::create_dir(bench.from.join("a")).unwrap();
            write(&bench.from.join("a/file"), b"one");
            bench.update();
            let path = bench.from.join(path);
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let error = bench.error();
            fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();
            let expected = format!("cannot read `{}/{named}`: Permission", bench.from.display());
            assert!(error.starts_with(&expected), "{error}");
            assert_eq!(fs::read(bench.to.join("a/file")).unwrap(), b"one");
        }
    }
}

#[test]
fn a_copy_that_cannot_be_read_fails_the_copy() {
    if !is_own_process(true) {
        return;
    }
    for bench in Bench::both() {
        fs::create_dir(bench.from.join("a")).unwrap();
        write(&bench.from.join("a/file"), b"one");
        bench.update();
        fs::set_permissions(bench.to.join("a"), Permissions::from_mode(0o600)).unwrap();
        let error = bench.error();
        fs::set_permissions(bench.to.join("a"), Permissions::from_mode(0o700)).unwrap();
        assert!(error.contains(&format!("`{}/a/file`: Permission", bench.to.display())), "{error}");
    }
}

/// Requests a path from a sender, and returns its messages.
fn answer(from: &Path, path: &str) -> Vec<Item> {
    let (mut asks, mut sent) = (Vec::new(), Vec::new());
    let ask = Ask::Content { path: Name(path.into()), block: BLOCK, runs: false };
    [ask, Ask::End].iter().for_each(|ask| wire::write(&mut asks, ask, &[]).unwrap());
    let result = send(from, Pass::Last, asks.as_slice(), &mut sent);
    let mut sent = sent.as_slice();
    let items: Vec<Item> = std::iter::from_fn(|| Some(wire::read(&mut sent).ok()?.0)).collect();
    assert_eq!(result.is_ok(), items.last() == Some(&Item::End));
    items
}

#[test]
fn a_file_that_no_longer_exists_is_skipped() {
    let bench = Bench::new(Way::Direct);
    write(&bench.from.join("file"), b"one");
    write(&bench.to.join("outside"), b"two");
    symlink(&bench.to, bench.from.join("link")).unwrap();
    for path in ["missing", "file/below", "link", "link/outside"] {
        let items = answer(&bench.from, path);
        assert!(items.iter().any(|item| matches!(item, Item::ContentEnd { about: None, .. })));
        assert_eq!(items.last(), Some(&Item::End));
    }
}

#[test]
fn a_path_outside_of_the_folder_is_not_sent() {
    let bench = Bench::new(Way::Direct);
    let outside = bench.to.join("outside");
    write(&outside, b"two");
    for path in ["../to/outside", outside.to_str().unwrap()] {
        let last = answer(&bench.from, path).pop();
        assert!(matches!(last, Some(Item::Failed { reason }) if reason.contains("leads out")));
    }
    for name in ["", ".", "..", "a/", "a/.", "a/b", "/"] {
        assert!(Name(name.into()).entry().is_err(), "{name}");
    }
}

#[test]
fn a_deleted_folder_does_not_empty_the_copy() {
    let bench = Bench::new(Way::Direct);
    let folder = File::open(&bench.from).unwrap();
    fs::remove_dir(&bench.from).unwrap();
    let last = answer(&path_of(&folder), "file").pop();
    assert!(matches!(last, Some(Item::Failed { reason }) if reason.contains("was deleted")));
}

#[test]
fn a_journal_is_neither_committed_after_an_error_nor_overwritten_before_it_is_applied() {
    let bench = Bench::new(Way::Journal);
    let (mut journal, progress) = (bench.journal().unwrap(), Progress::default());
    let closed = (std::io::empty(), std::io::sink());
    journal.receive("to", Pass::Last, closed, &progress).unwrap_err();
    assert!(journal.commit("").unwrap_err().to_string().contains("incomplete"));
    bench.journal().unwrap().commit("").unwrap();
    assert!(bench.journal().unwrap_err().to_string().contains("not been applied"));
}
