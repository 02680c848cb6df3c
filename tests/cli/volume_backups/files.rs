//! Lists and restores single files of a backup.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use tar::{Builder, EntryType, Header};

use super::{cluster, rows, running};
use crate::harness::{Cluster, check, wait_until};

/// Returns an archive with these entries. The text is the content of a file, or the target of a link.
fn archive(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    for (name, kind, text) in entries {
        let mut header = Header::new_gnu();
        // `set_path` refuses `..`.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(*kind);
        header.set_mode(0o555);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1_790_000_000);
        let content = if kind.is_file() { *text } else { "" };
        if kind.is_symlink() {
            header.set_link_name_literal(text).unwrap();
        }
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Returns the names in a folder, including hidden ones.
fn names(folder: &Path) -> Vec<String> {
    let all = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = all.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

fn read(cluster: &Cluster, path: &str) -> String {
    fs::read_to_string(cluster.project().join(path)).unwrap()
}

#[test]
fn folder_in_a_backup_is_listed_with_or_without_the_app() {
    for cluster in [cluster(), running()] {
        for volume in ["shop --volume data", "--volume data/", "--volume shop_data"] {
            let listed = cluster.succeeds(&format!("backup ls {volume}"));
            let table =
                ["TYPE SIZE MODIFIED NAME", "folder - [TIME] photos", "file 9B [TIME] notes.txt"];
            assert_eq!(rows(&listed.stdout), table);
            listed.assert_exit(0, "backup bbbb2222 of `shop_data` on `alpha`");
        }
        check(&cluster.run("backup ls shop --volume data/photos -q"), 0, "cat.jpg\n", "");
        check(&cluster.run("backup ls shop --volume data/notes.txt -q"), 0, "notes.txt\n", "");
        assert_eq!(cluster.json("backup ls shop --volume data --json")["kind"], "folder");
        assert_eq!(cluster.json("backup ls shop --volume data --format json")[0]["Name"], "photos");
        cluster.run("backup ls shop --volume data/none").assert_exit(1, "has no `none`");
        cluster.refuses("backup ls shop --volume data/../etc", "invalid path");
    }
}

#[test]
fn at_selects_a_snapshot_and_never_falls_back_to_the_newest() {
    let cluster = cluster();
    for at in ["aaaa", "2026-09-15T00:00:00Z"] {
        cluster.run(&format!("backup ls --volume data --at {at}")).assert_exit(0, "aaaa1111");
    }
    for option in ["--at ffff", "--at 2020-01-01T00:00:00Z", "--host beta"] {
        cluster.refuses(&format!("backup ls --volume data {option}"), "no matching backup");
    }
    cluster.refuses("backup ls blog --volume shop_data", "there is no backup of `shop_data`");
    cluster.exits("backup ls --at 2h", 2);
}

#[test]
fn file_is_restored_in_place_after_confirmation() {
    let cluster = running();
    cluster.refuses("restore --volume data/notes.txt", "will stop briefly");
    cluster
        .run("restore --volume data/notes.txt --dry-run")
        .assert_exit(0, "file `notes.txt` (9B)");
    cluster.run("restore -y --volume data/none").assert_exit(1, "has no `none`");
    assert_eq!(cluster.agent.state().recovery.restored_files, []);
    let restored = cluster.run("restore -y --volume shop_data/./photos/ --at aaaa1111");
    restored.assert_exit(0, "what it replaced is in the local copy `shop_data.old-");
    let state = cluster.agent.state();
    let at = &state.recovery.restored_files[0].at;
    assert_eq!((at.snapshot.as_str(), at.path.as_str()), ("aaaa1111", "photos"));
    assert_eq!(state.restored_volumes, []);
    assert!(state.apps.values().all(|(_, n_queries)| *n_queries >= 4), "it waits for the services");
}

#[test]
fn file_is_saved_but_never_overwritten() {
    for cluster in [cluster(), running()] {
        let line = "restore --volume data/notes.txt -o";
        cluster.succeeds(&format!("{line} notes --dry-run"));
        assert_eq!(cluster.agent.state().recovery.downloads, []);
        cluster.run(&format!("{line} notes")).assert_exit(0, "saved 1 file, 9B to `notes`");
        assert_eq!(read(&cluster, "notes"), "buy milk\n");
        assert_eq!(cluster.succeeds(&format!("{line} -")).stdout, "buy milk\n");
        assert_eq!(cluster.json(&format!("{line} copy --json"))["bytes"], 9);
        cluster.refuses(&format!("{line} - --json"), "both use standard output");
        for taken in ["pass", "."] {
            cluster.refuses(&format!("{line} {taken}"), "already exists");
        }
        cluster.refuses(&format!("{line} none/notes"), "cannot write `none/notes`");
        assert_eq!(read(&cluster, "pass"), "a b c\n");
        assert_eq!(names(&cluster.project()), ["compose.yaml", "copy", "notes", "pass"]);
    }
}

#[test]
fn doubtful_backup_is_saved_with_a_warning() {
    let cluster = running();
    cluster.agent.state().recovery.doubt = Some("it started over".to_owned());
    let saved = cluster.run("restore --volume data/notes.txt -o notes");
    saved.assert_exit(0, "warning: this backup is doubtful: it started over");
}

#[test]
fn folder_is_unpacked_or_streamed() {
    let cluster = cluster();
    let tar =
        archive(&[("cat.jpg", EntryType::Regular, "meow"), ("new", EntryType::Symlink, "cat.jpg")]);
    cluster.agent.state().recovery.archive.clone_from(&tar);
    cluster.run("restore --volume data/photos -o out/").assert_exit(0, "saved 2 files");
    assert_eq!(read(&cluster, "out/new"), "meow");
    let streamed = cluster.command("restore --volume data -o -").output().unwrap();
    assert!(streamed.status.success() && streamed.stdout == tar, "{streamed:?}");
}

#[test]
fn archive_cannot_write_outside_the_target() {
    let cluster = cluster();
    let before = names(&cluster.project());
    for entries in [
        &[("../../escaped", EntryType::Regular, "x")][..],
        &[("up", EntryType::Symlink, "../.."), ("up/escaped", EntryType::Regular, "x")],
    ] {
        cluster.agent.state().recovery.archive = archive(entries);
        assert_ne!(cluster.run("restore --volume data -o out").code, 0);
        assert_eq!(names(&cluster.project()), before);
    }
}

#[test]
fn aborted_download_fails_and_leaves_nothing() {
    let cluster = cluster();
    let before = names(&cluster.project());
    cluster.agent.state().recovery.aborts = true;
    cluster.agent.state().recovery.archive =
        archive(&[("old", EntryType::Directory, ""), ("old/cat.jpg", EntryType::Regular, "meow")]);
    for rest in ["data/notes.txt -o out", "data/photos -o out", "data/notes.txt -o -"] {
        cluster.run(&format!("restore --volume {rest}")).assert_exit(3, "broke");
        assert_eq!(names(&cluster.project()), before);
    }
}

#[test]
fn interrupted_download_leaves_nothing() {
    let cluster = cluster();
    let before = names(&cluster.project());
    cluster.agent.state().recovery.stalls = true;
    let child = cluster.command("restore --volume data/notes.txt -o out").spawn().unwrap();
    wait_until("the download", || !cluster.agent.state().recovery.downloads.is_empty());
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    cluster.end_of(child).assert_exit(130, "nothing was saved");
    assert_eq!(names(&cluster.project()), before);
}
