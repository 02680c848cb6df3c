//! Packs local files as a tar stream. Does not follow links in folders. Blocks on the disk, so it
//! needs its own thread.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use super::{CopyStats, Ownership};
use crate::{FileError, FileErrorKind};
use muster_os::Stat;

/// What to pack.
#[derive(Debug, Clone)]
pub struct PackOptions {
    /// Source path.
    pub from: PathBuf,
    /// Name in the archive. `None` packs only the content of the folder.
    pub name: Option<String>,
    /// Owner of the files: root, or the same ids as here.
    pub owners: Ownership,
    /// Whether files with holes become sparse entries, which agents can extract. They always keep their owner.
    pub sparse: bool,
}

/// Writes the archive.
///
/// # Errors
///
/// If a file cannot be read, or `out` is closed: see [`FileErrorKind::Closed`].
pub fn pack<W: Write>(packing: &PackOptions, out: W) -> Result<(CopyStats, W), FileError> {
    let PackOptions { from, name, owners, sparse } = packing;
    let mut packer = Packer {
        tar: tar::Builder::new(out),
        owners: *owners,
        sparse: *sparse,
        hard_links: BTreeMap::new(),
        stats: CopyStats::default(),
    };
    let mut waiting = vec![(from.clone(), PathBuf::from(name.as_deref().unwrap_or_default()))];
    while let Some((full, path)) = waiting.pop() {
        let failed = |error: io::Error| read_error(&full, &error);
        let found = fs::symlink_metadata(&full).map_err(failed)?;
        if found.is_dir() {
            // Sorted in reverse on a stack.
            let names = fs::read_dir(&full).map_err(failed)?;
            let names = names.map(|entry| entry.map(|entry| entry.file_name()));
            let mut names = names.collect::<io::Result<Vec<_>>>().map_err(failed)?;
            names.sort_by(|a, b| b.cmp(a));
            waiting.extend(names.iter().map(|name| (full.join(name), path.join(name))));
        }
        if !path.as_os_str().is_empty() {
            packer.add(&full, &path, &found).map_err(failed)?;
        }
    }
    let out = packer.tar.into_inner().map_err(|error| read_error(from, &error))?;
    Ok((packer.stats, out))
}

/// Writes individual files and folders under new names. Skips those that cannot be read, and returns the reasons.
///
/// # Errors
///
/// If a file changes at the same time, or `out` is closed.
pub fn pack_each<W: Write>(
    items: &[(PathBuf, String)],
    out: W,
) -> Result<(Vec<FileError>, W), FileError> {
    let mut packer = Packer {
        tar: tar::Builder::new(out),
        owners: Ownership::OfTheOtherSide,
        sparse: false,
        hard_links: BTreeMap::new(),
        stats: CopyStats::default(),
    };
    let mut skipped = Vec::new();
    for (full, name) in items {
        let found = fs::symlink_metadata(full);
        // An error after the header of the file would corrupt the archive.
        let readable = found.and_then(|found| {
            if found.is_file() {
                File::open(full)?;
            }
            Ok(found)
        });
        match readable {
            Ok(found) => {
                let added = packer.add(full, Path::new(name), &found);
                added.map_err(|error| read_error(full, &error))?;
            }
            // It was deleted in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => skipped.push(read_error(full, &error)),
        }
    }
    let out = packer.tar.into_inner();
    Ok((skipped, out.map_err(|error| read_error(Path::new("/"), &error))?))
}

fn read_error(path: &Path, error: &io::Error) -> FileError {
    let message = format!("cannot read `{}`: {error}", path.display());
    match error.kind() {
        // Only the connection to the container is a pipe, so this is its error.
        io::ErrorKind::BrokenPipe => FileError::new(FileErrorKind::Closed, message),
        // `ErrorKind` is non-exhaustive.
        _ => FileError::user(message),
    }
}

struct Packer<W: Write> {
    tar: tar::Builder<W>,
    owners: Ownership,
    sparse: bool,
    /// Path in the archive of the first name of files with several hard links.
    hard_links: BTreeMap<(u64, u64), PathBuf>,
    stats: CopyStats,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, full: &Path, path: &Path, found: &Metadata) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        let stat = Stat::of(found);
        header.set_mode(stat.mode);
        header.set_mtime(stat.mtime);
        let (user, group) = match self.owners {
            Ownership::Kept => (stat.uid, stat.gid),
            Ownership::OfTheOtherSide => (0, 0),
        };
        header.set_uid(user.into());
        header.set_gid(group.into());
        header.set_size(0);
        let kind = found.file_type();
        if kind.is_dir() {
            header.set_entry_type(tar::EntryType::Directory);
            return self.tar.append_data(&mut header, path, io::empty());
        }
        if kind.is_symlink() {
            header.set_entry_type(tar::EntryType::Symlink);
            let target = fs::read_link(full)?;
            self.stats.files += 1;
            // Keep the target of a link unchanged if it fits. On Windows, the library converts its separators.
            return match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
                Ok(()) if cfg!(unix) => self.tar.append_data(&mut header, path, io::empty()),
                Ok(()) | Err(_) => self.tar.append_link(&mut header, path, &target),
            };
        }
        if !kind.is_file() {
            self.stats.left_out.push(full.display().to_string());
            return Ok(());
        }
        self.stats.files += 1;
        let key = (stat.device, stat.inode);
        if stat.has_hard_links {
            if let Some(first) = self.hard_links.get(&key) {
                header.set_entry_type(tar::EntryType::Link);
                return self.tar.append_link(&mut header, path, first);
            }
            self.hard_links.insert(key, path.to_owned());
        }
        let size = found.len();
        if self.sparse && stat.allocated < size {
            return self.add_sparse(full, path, size);
        }
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size);
        // A file that grows in the meantime must not corrupt the archive.
        let mut content = CountingReader { inner: File::open(full)?.take(size), n_bytes: 0 };
        self.tar.append_data(&mut header, path, &mut content)?;
        if content.n_bytes != size {
            return Err(io::Error::other("it was truncated while being copied"));
        }
        self.stats.bytes += size;
        Ok(())
    }

    fn add_sparse(&mut self, full: &Path, path: &Path, size: u64) -> io::Result<()> {
        let mut file = File::open(full)?;
        self.tar.append_file(path, &mut file)?;
        // The library does not check that it read as much as it announced.
        if file.metadata()?.len() != size {
            return Err(io::Error::other("its size changed while it was being copied"));
        }
        self.stats.bytes += size;
        Ok(())
    }
}

struct CountingReader<R> {
    inner: R,
    n_bytes: u64,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.n_bytes += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};

    use super::*;

    fn options(from: &Path, name: Option<&str>, owners: Ownership) -> PackOptions {
        PackOptions { from: from.to_owned(), name: name.map(str::to_owned), owners, sparse: true }
    }

    fn packed(from: &Path, name: Option<&str>, owners: Ownership) -> (CopyStats, Vec<u8>) {
        pack(&options(from, name, owners), Vec::new()).unwrap()
    }

    fn list_archive(tar: &[u8]) -> Vec<String> {
        let mut archive = tar::Archive::new(tar);
        let entries = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let mut text = String::new();
            entry.read_to_string(&mut text).unwrap();
            let header = entry.header();
            let target = entry.link_name().unwrap();
            let target = target.map(|target| format!(" -> {}", target.display()));
            let path = entry.path().unwrap();
            let (mode, target) = (header.mode().unwrap(), target.unwrap_or_default());
            format!("{} {mode:o} {text}{target}", path.display()).trim_end().to_owned()
        });
        entries.collect()
    }

    fn folder() -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("a");
        fs::create_dir(&inner).unwrap();
        fs::set_permissions(&inner, fs::Permissions::from_mode(0o750)).unwrap();
        let put = |name: &str, text: &str, mode| {
            fs::write(folder.path().join(name), text).unwrap();
            let mode = fs::Permissions::from_mode(mode);
            fs::set_permissions(folder.path().join(name), mode).unwrap();
        };
        put("a/one", "1", 0o640);
        put("two", "2", 0o4755);
        symlink("a//one", folder.path().join("link")).unwrap();
        fs::hard_link(folder.path().join("a/one"), folder.path().join("same")).unwrap();
        folder
    }

    #[test]
    fn folder_is_packed_with_or_without_its_name() {
        let folder = folder();
        let (done, tar) = packed(folder.path(), None, Ownership::OfTheOtherSide);
        let expected =
            ["a 750", "a/one 640 1", "link 777  -> a//one", "same 640  -> a/one", "two 4755 2"];
        assert_eq!(list_archive(&tar), expected);
        assert_eq!((done.files, done.bytes), (4, 2));
        let (_, tar) = packed(&folder.path().join("a"), Some("b"), Ownership::OfTheOtherSide);
        assert_eq!(list_archive(&tar), ["b 750", "b/one 640 1"]);
        let (_, tar) = packed(&folder.path().join("link"), Some("l"), Ownership::OfTheOtherSide);
        assert_eq!(list_archive(&tar), ["l 777  -> a//one"]);
    }

    #[test]
    fn pack_each_skips_missing_files() {
        let folder = folder();
        let item = |path: &str, name: &str| (folder.path().join(path), name.to_owned());
        let items = [item("a/one", "x/1"), item("gone", "x/2"), item("link", "3"), item("a", "4")];
        let (skipped, tar) = pack_each(&items, Vec::new()).unwrap();
        assert_eq!(list_archive(&tar), ["x/1 640 1", "3 777  -> a//one", "4 750"]);
        assert_eq!(skipped, []);
    }

    #[test]
    fn long_names_and_links_are_not_truncated() {
        let folder = tempfile::tempdir().unwrap();
        let long = "n".repeat(200);
        fs::write(folder.path().join(&long), "text").unwrap();
        symlink(format!("../{long}"), folder.path().join("link")).unwrap();
        let (_, tar) = packed(folder.path(), Some("d"), Ownership::OfTheOtherSide);
        let shown = list_archive(&tar);
        assert_eq!(shown[1], format!("d/link 777  -> ../{long}"));
        assert!(shown[2].starts_with(&format!("d/{long} ")) && shown[2].ends_with(" text"));
    }

    #[test]
    fn sparse_files_stay_sparse() {
        const SIZE: u64 = 20_000_000_001;
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let name = "n".repeat(200);
        let places: Vec<u64> = (0..30).map(|n| 5 + n * 600_000_000).collect();
        for (name, places) in [("empty", &[][..]), (&name, &places)] {
            let file = File::create(from.path().join(name)).unwrap();
            file.set_len(SIZE).unwrap();
            places.iter().for_each(|at| file.write_all_at(b"data", *at).unwrap());
        }
        let packing = options(from.path(), None, Ownership::Kept);
        let mut tar = vec![0; 4_000_000];
        pack(&packing, tar.as_mut_slice()).unwrap();
        tar::Archive::new(tar.as_slice()).unpack(to.path()).unwrap();
        for name in ["empty", &name] {
            let found = fs::metadata(to.path().join(name)).unwrap();
            assert!(found.len() == SIZE && found.blocks() < 8000, "{found:?}");
        }
        let copy = File::open(to.path().join(name)).unwrap();
        for at in places {
            let mut found = [1; 6];
            copy.read_exact_at(&mut found, at - 1).unwrap();
            assert_eq!(&found, b"\0data\0");
        }
    }

    #[test]
    fn owner_is_root_unless_preserved() {
        let folder = folder();
        let ours = fs::metadata(folder.path()).unwrap();
        for (owners, expected) in
            [(Ownership::OfTheOtherSide, (0, 0)), (Ownership::Kept, (ours.uid(), ours.gid()))]
        {
            let (_, tar) = packed(&folder.path().join("two"), Some("two"), owners);
            let mut archive = tar::Archive::new(tar.as_slice());
            let entry = archive.entries().unwrap().next().unwrap().unwrap();
            let (user, group) = (entry.header().uid().unwrap(), entry.header().gid().unwrap());
            assert_eq!((user, group), (expected.0.into(), expected.1.into()));
        }
    }

    #[test]
    fn special_files_are_skipped_and_missing_paths_reported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let (done, tar) = packed(folder.path(), None, Ownership::OfTheOtherSide);
        assert_eq!(list_archive(&tar), [""; 0]);
        assert_eq!(done.left_out, [path.display().to_string()]);
        let missing = options(&folder.path().join("nothing"), None, Ownership::OfTheOtherSide);
        let packing = PackOptions { sparse: false, ..missing };
        let error = pack(&packing, io::sink()).map(|_| ()).unwrap_err();
        assert!(error.to_string().starts_with("cannot read `"), "{error}");
    }
}
