//! Errors fail the copy and name the path.

use super::harness::{Fixture, UpdateMode, run_isolated};
use super::*;
use crate::wire::{Item, ReceiverMessage, RelativePath};

#[test]
fn unreadable_source_fails_the_copy() {
    if !run_isolated(true) {
        return;
    }
    // The path whose mode changes, its mode, and the path in the error.
    let cases = [("a/file", 0o000, "a/file"), ("a", 0o400, "a/file"), ("a", 0o100, "a")];
    for (path, mode, named) in cases {
        for bench in Fixture::both() {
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
fn unreadable_destination_fails_the_copy() {
    if !run_isolated(true) {
        return;
    }
    for bench in Fixture::both() {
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
fn request_path(from: &Path, path: &str) -> Vec<Item> {
    let (mut asks, mut sent) = (Vec::new(), Vec::new());
    let request = ReceiverMessage::Content {
        path: RelativePath(path.into()),
        block: BLOCK_SIZE,
        runs: false,
    };
    [request, ReceiverMessage::End]
        .iter()
        .for_each(|request| wire::write(&mut asks, request, &[]).unwrap());
    let result = send(from, Pass::Last, asks.as_slice(), &mut sent);
    let mut sent = sent.as_slice();
    let items: Vec<Item> = std::iter::from_fn(|| Some(wire::read(&mut sent).ok()?.0)).collect();
    assert_eq!(result.is_ok(), items.last() == Some(&Item::End));
    items
}

#[test]
fn deleted_file_is_skipped() {
    let bench = Fixture::new(UpdateMode::Direct);
    write(&bench.from.join("file"), b"one");
    write(&bench.to.join("outside"), b"two");
    symlink(&bench.to, bench.from.join("link")).unwrap();
    for path in ["missing", "file/below", "link", "link/outside"] {
        let items = request_path(&bench.from, path);
        assert!(items.iter().any(|item| matches!(item, Item::ContentEnd { about: None, .. })));
        assert_eq!(items.last(), Some(&Item::End));
    }
}

#[test]
fn path_outside_the_folder_is_not_sent() {
    let bench = Fixture::new(UpdateMode::Direct);
    let outside = bench.to.join("outside");
    write(&outside, b"two");
    for path in ["../to/outside", outside.to_str().unwrap()] {
        let last = request_path(&bench.from, path).pop();
        assert!(matches!(last, Some(Item::Failed { reason }) if reason.contains("leads out")));
    }
    for name in ["", ".", "..", "a/", "a/.", "a/b", "/"] {
        assert!(RelativePath(name.into()).entry().is_err(), "{name}");
    }
}

#[test]
fn deleted_folder_does_not_empty_the_copy() {
    let bench = Fixture::new(UpdateMode::Direct);
    let source = crate::list::Source::open(&bench.from, std::time::UNIX_EPOCH).unwrap();
    fs::remove_dir(&bench.from).unwrap();
    assert!(source.list(|_, _| Ok(())).unwrap_err().to_string().contains("was deleted"));
}

#[test]
fn journal_rejects_commit_after_error_and_overwrite_before_apply() {
    let bench = Fixture::new(UpdateMode::Journal);
    let (mut journal, progress) = (bench.journal().unwrap(), Progress::default());
    let closed = (std::io::empty(), std::io::sink());
    journal.receive("to", Pass::Last, closed, &progress).unwrap_err();
    assert!(journal.commit("").unwrap_err().to_string().contains("incomplete"));
    bench.journal().unwrap().commit("").unwrap();
    assert!(bench.journal().unwrap_err().to_string().contains("not been applied"));
}
