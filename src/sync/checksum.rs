//! Detects changes to a copy from its metadata alone. No file is read.

use std::fs::{DirEntry, File, Metadata};
use std::io;
use std::ops::{Add, Sub};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::files::{error_context, if_exists, open_source, walk};
use crate::list::SINGLE_FILE;
use crate::open_beneath::open_beneath;

/// Covers the path of every entry in a folder, and the size and modification time of every file. Checksums add up, so
/// an update only has to look at the paths that it replaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    /// Number of entries other than folders.
    pub n_files: u64,
    /// Sum of the hashes of all entries.
    pub hash: u64,
}

impl Checksum {
    /// Returns the checksum of a folder or file. A missing path counts as an empty folder.
    ///
    /// # Errors
    ///
    /// If a folder cannot be read.
    pub fn read(path: &Path) -> io::Result<Self> {
        let read = || {
            let Some(root) = if_exists(open_source(path))? else { return Ok(Self::default()) };
            match root.metadata()? {
                found if found.is_dir() => Self::of_subtree(&root, Path::new("")),
                found => Ok(Self::of_file(Path::new(SINGLE_FILE), &found)),
            }
        };
        read().map_err(error_context("read", path))
    }

    /// Returns the checksum of everything at and below a path.
    pub(crate) fn of_subtree(root: &File, top: &Path) -> io::Result<Self> {
        let found = if_exists(open_beneath(root, top).and_then(|file| file.metadata()))?;
        if let Some(file) = found.filter(|found| !found.is_dir()) {
            return Ok(Self::of_file(top, &file));
        }
        let (mut folders, mut files) = (Self::default(), Self::default());
        let enter = |path: &Path, _: &File| {
            folders = folders + Self::of_folder(path);
            Ok(())
        };
        let visit = |folder: &Path, entry: &DirEntry| {
            if let Some(found) = if_exists(entry.metadata())? {
                files = files + Self::of_file(&folder.join(entry.file_name()), &found);
            }
            Ok(())
        };
        walk(root, top, enter, visit)?;
        Ok(folders + files)
    }

    fn of_folder(path: &Path) -> Self {
        // `lost+found` comes and goes with the file system.
        match path.as_os_str().as_bytes() {
            b"" | b"lost+found" => Self::default(),
            path => Self { n_files: 0, hash: xxh3_64(path) },
        }
    }

    fn of_file(path: &Path, found: &Metadata) -> Self {
        // Some file systems drop fractions of a second when they are mounted again.
        let (size, mtime) = if found.is_file() { (found.size(), found.mtime()) } else { (0, 0) };
        let fields = [path.as_os_str().as_bytes(), &size.to_le_bytes(), &mtime.to_le_bytes()];
        Self { n_files: 1, hash: xxh3_64(&fields.concat()) }
    }
}

impl Add for Checksum {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            n_files: self.n_files.wrapping_add(other.n_files),
            hash: self.hash.wrapping_add(other.hash),
        }
    }
}

impl Sub for Checksum {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            n_files: self.n_files.saturating_sub(other.n_files),
            hash: self.hash.wrapping_sub(other.hash),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn checksum_changes_with_the_data_but_not_with_its_location() {
        let cases = [
            ("rm data/a/1", false),
            ("rm data/a/1 && touch data/a/stray", false),
            ("mv data/a/1 data/1", false),
            ("rmdir data/empty", false),
            ("echo 2 >data/a/1", false),
            ("echo 12 >data/a/1 && touch -d 2001-01-01 data/a/1", false),
            ("mv data old && cp -a old data", true),
            ("mkdir data/lost+found && cat data/a/1", true),
        ];
        for (change, is_same) in cases {
            let top = tempfile::tempdir().unwrap();
            let run = |script: &str| {
                let output = Command::new("sh").args(["-c", script]).current_dir(&top).output();
                assert!(output.unwrap().status.success(), "{script}");
                Checksum::read(&top.path().join("data")).unwrap()
            };
            let before = run(
                "mkdir -p data/a data/empty && echo 1 >data/a/1 && touch -d 2001-01-01 data/a/1",
            );
            assert_eq!(run(change) == before, is_same, "{change}");
        }
    }
}
