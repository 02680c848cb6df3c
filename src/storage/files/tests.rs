//! Reads real folders with links, pipes and changing files.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use futures_util::TryStreamExt;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::reader::{CHUNK_SIZE, ENTRIES_MAX, PREVIEW_MAX};
use super::*;

fn open(root: &Path, path: &str) -> std::io::Result<File> {
    reader::open(reader::open_root(root, None)?, path)
}

/// Returns the names in a folder, the text of a file, or the error.
fn show(file: std::io::Result<File>, filter: &str) -> String {
    let (text, truncated) = match file.and_then(|file| reader::describe(&file, filter)) {
        Ok(VolumeContent::File { text, truncated, .. }) => {
            (text.unwrap_or("binary".to_owned()), truncated)
        }
        Ok(VolumeContent::Folder { entries, truncated }) => {
            (entries.into_iter().map(|one| one.name).collect::<Vec<_>>().join(" "), truncated)
        }
        Err(error) => (reader::explain(&error), false),
    };
    text + if truncated { "…" } else { "" }
}

#[test]
fn paths_stay_in_the_volume() {
    let top = tempfile::tempdir().unwrap();
    let root = top.path().join("volume");
    fs::create_dir_all(root.join("sub")).unwrap();
    fs::write(top.path().join("secret"), "outside").unwrap();
    fs::write(root.join("sub/note"), "inside").unwrap();
    symlink(top.path(), root.join("absolute")).unwrap();
    symlink("../secret", root.join("relative")).unwrap();
    mknodat(CWD, root.join("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    let link = "symbolic links are not followed";
    for (path, expected) in [
        ("", "sub absolute pipe relative"),
        ("/sub//note", "inside"),
        ("relative", link),
        ("absolute/", link),
        ("absolute/secret", link),
        ("../secret", "it is on another file system"),
        (top.path().join("secret").to_str().unwrap(), "it does not exist"),
        ("pipe", "it is a socket, pipe or device"),
    ] {
        assert_eq!(show(open(&root, path), ""), expected, "{path}");
    }
    assert_eq!(show(open(&root.join("absolute"), ""), ""), link);
    assert_eq!(show(open(&root.join("absolute"), "secret"), ""), "it does not exist");
    assert_eq!(show(open(&root.join("sub/note"), ""), ""), "inside", "a managed file");

    let opened = open(&root, "sub");
    fs::rename(root.join("sub"), root.join("old")).unwrap();
    symlink(top.path(), root.join("sub")).unwrap();
    assert_eq!(show(opened, ""), "note", "the folder became a link after it was opened");
}

#[test]
fn invalid_names_are_rejected() {
    let is_valid = |volume: &str, path: &str| {
        validate(&VolumePath { volume: volume.into(), host: "h1".into(), path: path.into() })
            .is_ok()
    };
    assert!(is_valid("shop_data", "a..b/c") && is_valid("/srv/my data", ""));
    for (volume, path) in [("", ""), ("..", ""), ("a/../b", ""), ("a?b", ""), ("a", "b/../c")] {
        assert!(!is_valid(volume, path), "{volume} {path}");
    }
}

#[test]
fn listings_and_previews_are_bounded() {
    let root = tempfile::tempdir().unwrap();
    for n in 0..=ENTRIES_MAX {
        fs::write(root.path().join(format!("F{n:04}")), [0]).unwrap();
    }
    assert!(show(open(root.path(), ""), "").ends_with("F0998 F0999…"));
    assert_eq!(show(open(root.path(), ""), "f1"), "F1000");
    assert_eq!(show(open(root.path(), "F0000"), ""), "binary");
    fs::write(root.path().join("long"), "€".repeat(PREVIEW_MAX as usize)).unwrap();
    assert_eq!(show(open(root.path(), "long"), ""), "€".repeat(PREVIEW_MAX as usize / 3) + "…");
}

#[tokio::test]
async fn download_has_one_whole_version_or_fails() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("file");
    let start = async || {
        let path = path.clone();
        let read = move |offset| reader::chunk(&open(&path, "").unwrap(), offset).unwrap();
        download(move |offset| std::future::ready(Ok(read(offset))), |error| error).await.unwrap().1
    };
    for size in [0, CHUNK_SIZE, CHUNK_SIZE + 1] {
        let content: Vec<u8> = (0..size).map(|n| (n % 251) as u8).collect();
        fs::write(&path, &content).unwrap();
        assert!(start().await.try_collect::<Vec<_>>().await.unwrap().concat() == content);
    }
    let chunks = start().await;
    fs::copy(&path, root.path().join("new")).unwrap();
    fs::rename(root.path().join("new"), &path).unwrap();
    let error = chunks.try_collect::<Vec<_>>().await.unwrap_err();
    assert_eq!(error.to_string(), "the file changed during the download");
}
