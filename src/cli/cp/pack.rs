//! Packs local files as a tar stream. Does not follow links in folders. Blocks on the disk, so it
//! needs its own thread.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::{Done, Owners};
use crate::cli::errors::{CliError, Kind};

/// What to pack.
#[derive(Debug, Clone)]
pub(super) struct Packing {
    /// Source path.
    pub(super) from: PathBuf,
    /// Name in the archive. `None` packs only the content of the folder.
    pub(super) name: Option<String>,
    /// Owner of the files: root, or the same ids as here.
    pub(super) owners: Owners,
    /// Whether files with holes become sparse entries, which agents can extract. They always keep their owner.
    pub(super) sparse: bool,
}

/// Writes the archive.
///
/// # Errors
///
/// If a file cannot be read, or `out` is closed: see [`super::wire::is_gone`].
pub(super) fn pack<W: Write>(packing: &Packing, out: W) -> Result<(Done, W), CliError> {
    let Packing { from, name, owners, sparse } = packing;
    let mut packer = Packer {
        tar: tar::Builder::new(out),
        owners: *owners,
        sparse: *sparse,
        linked: BTreeMap::new(),
        done: Done::default(),
    };
    let mut waiting = vec![(from.clone(), PathBuf::from(name.as_deref().unwrap_or_default()))];
    while let Some((full, path)) = waiting.pop() {
        let failed = |error: io::Error| cannot_read(&full, &error);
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
    let out = packer.tar.into_inner().map_err(|error| cannot_read(from, &error))?;
    Ok((packer.done, out))
}

/// Writes individual files and folders under new names. Skips those that cannot be read, and returns the reasons.
///
/// # Errors
///
/// If a file changes at the same time, or `out` is closed.
pub(super) fn pack_each<W: Write>(
    items: &[(PathBuf, String)],
    out: W,
) -> Result<(Vec<CliError>, W), CliError> {
    let mut packer = Packer {
        tar: tar::Builder::new(out),
        owners: Owners::OfTheOtherSide,
        sparse: false,
        linked: BTreeMap::new(),
        done: Done::default(),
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
                added.map_err(|error| cannot_read(full, &error))?;
            }
            // It was deleted in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => skipped.push(cannot_read(full, &error)),
        }
    }
    let out = packer.tar.into_inner();
    Ok((skipped, out.map_err(|error| cannot_read(Path::new("/"), &error))?))
}

fn cannot_read(path: &Path, error: &io::Error) -> CliError {
    let words = format!("cannot read `{}`: {error}", path.display());
    match error.kind() {
        // Only the connection to the container is a pipe, so this is its error.
        io::ErrorKind::BrokenPipe => CliError::new(Kind::BrokenPipe, words),
        // `ErrorKind` is non-exhaustive.
        _ => CliError::user(words),
    }
}

struct Packer<W: Write> {
    tar: tar::Builder<W>,
    owners: Owners,
    sparse: bool,
    /// Path in the archive of the first name of files with several hard links.
    linked: BTreeMap<(u64, u64), PathBuf>,
    done: Done,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, full: &Path, path: &Path, found: &Metadata) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_mode(found.permissions().mode() & 0o7777);
        header.set_mtime(u64::try_from(found.mtime()).unwrap_or_default());
        let (user, group) = match self.owners {
            Owners::Kept => (found.uid(), found.gid()),
            Owners::OfTheOtherSide => (0, 0),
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
            self.done.files += 1;
            // Keep the target of a link unchanged if it fits.
            return match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
                Ok(()) => self.tar.append_data(&mut header, path, io::empty()),
                Err(_) => self.tar.append_link(&mut header, path, &target),
            };
        }
        if !kind.is_file() {
            self.done.left_out.push(full.display().to_string());
            return Ok(());
        }
        self.done.files += 1;
        let key = (found.dev(), found.ino());
        if found.nlink() > 1 {
            if let Some(first) = self.linked.get(&key) {
                header.set_entry_type(tar::EntryType::Link);
                return self.tar.append_link(&mut header, path, first);
            }
            self.linked.insert(key, path.to_owned());
        }
        let size = found.len();
        if self.sparse && found.blocks() * 512 < size {
            return self.add_sparse(full, path, size);
        }
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size);
        // A file that grows in the meantime must not corrupt the archive.
        let mut content = Counted { inner: File::open(full)?.take(size), n_bytes: 0 };
        self.tar.append_data(&mut header, path, &mut content)?;
        if content.n_bytes != size {
            return Err(io::Error::other("it was truncated while being copied"));
        }
        self.done.bytes += size;
        Ok(())
    }

    fn add_sparse(&mut self, full: &Path, path: &Path, size: u64) -> io::Result<()> {
        let mut file = File::open(full)?;
        self.tar.append_file(path, &mut file)?;
        // The library does not check that it read as much as it announced.
        if file.metadata()?.len() != size {
            return Err(io::Error::other("its size changed while it was being copied"));
        }
        self.done.bytes += size;
        Ok(())
    }
}

struct Counted<R> {
    inner: R,
    n_bytes: u64,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.n_bytes += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt, symlink};

    use super::*;

    fn packed(from: &Path, name: Option<&str>, owners: Owners) -> (Done, Vec<u8>) {
        let packing =
            Packing { from: from.to_owned(), name: name.map(str::to_owned), owners, sparse: true };
        pack(&packing, Vec::new()).unwrap()
    }

    fn shown(tar: &[u8]) -> Vec<String> {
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
    fn a_folder_is_packed_under_its_name_or_without() {
        let folder = folder();
        let (done, tar) = packed(folder.path(), None, Owners::OfTheOtherSide);
        let expected =
            ["a 750", "a/one 640 1", "link 777  -> a//one", "same 640  -> a/one", "two 4755 2"];
        assert_eq!(shown(&tar), expected);
        assert_eq!((done.files, done.bytes), (4, 2));
        let (_, tar) = packed(&folder.path().join("a"), Some("b"), Owners::OfTheOtherSide);
        assert_eq!(shown(&tar), ["b 750", "b/one 640 1"]);
        let (_, tar) = packed(&folder.path().join("link"), Some("l"), Owners::OfTheOtherSide);
        assert_eq!(shown(&tar), ["l 777  -> a//one"]);
    }

    #[test]
    fn single_files_are_packed_and_what_is_gone_is_skipped() {
        let folder = folder();
        let item = |path: &str, name: &str| (folder.path().join(path), name.to_owned());
        let items = [item("a/one", "x/1"), item("gone", "x/2"), item("link", "3"), item("a", "4")];
        let (skipped, tar) = pack_each(&items, Vec::new()).unwrap();
        assert_eq!(shown(&tar), ["x/1 640 1", "3 777  -> a//one", "4 750"]);
        assert_eq!(skipped, []);
    }

    #[test]
    fn long_names_and_links_are_whole() {
        let folder = tempfile::tempdir().unwrap();
        let long = "n".repeat(200);
        fs::write(folder.path().join(&long), "text").unwrap();
        symlink(format!("../{long}"), folder.path().join("link")).unwrap();
        let (_, tar) = packed(folder.path(), Some("d"), Owners::OfTheOtherSide);
        let shown = shown(&tar);
        assert_eq!(shown[1], format!("d/link 777  -> ../{long}"));
        assert!(shown[2].starts_with(&format!("d/{long} ")) && shown[2].ends_with(" text"));
    }

    #[test]
    fn holes_are_left_out_and_come_back_as_holes() {
        const SIZE: u64 = 20_000_000_001;
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let name = "n".repeat(200);
        let places: Vec<u64> = (0..30).map(|n| 5 + n * 600_000_000).collect();
        for (name, places) in [("empty", &[][..]), (&name, &places)] {
            let file = File::create(from.path().join(name)).unwrap();
            file.set_len(SIZE).unwrap();
            places.iter().for_each(|at| file.write_all_at(b"data", *at).unwrap());
        }
        let packing = Packing {
            from: from.path().to_owned(),
            name: None,
            owners: Owners::Kept,
            sparse: true,
        };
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
    fn owners_are_roots_unless_they_are_kept() {
        let folder = folder();
        let ours = fs::metadata(folder.path()).unwrap();
        for (owners, expected) in
            [(Owners::OfTheOtherSide, (0, 0)), (Owners::Kept, (ours.uid(), ours.gid()))]
        {
            let (_, tar) = packed(&folder.path().join("two"), Some("two"), owners);
            let mut archive = tar::Archive::new(tar.as_slice());
            let entry = archive.entries().unwrap().next().unwrap().unwrap();
            let (user, group) = (entry.header().uid().unwrap(), entry.header().gid().unwrap());
            assert_eq!((user, group), (expected.0.into(), expected.1.into()));
        }
    }

    #[test]
    fn what_is_no_file_is_left_out_and_what_is_not_there_is_said() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let (done, tar) = packed(folder.path(), None, Owners::OfTheOtherSide);
        assert_eq!(shown(&tar), [""; 0]);
        assert_eq!(done.left_out, [path.display().to_string()]);
        let packing = Packing {
            from: folder.path().join("nothing"),
            name: None,
            owners: Owners::OfTheOtherSide,
            sparse: false,
        };
        let error = pack(&packing, io::sink()).map(|_| ()).unwrap_err();
        assert!(error.to_string().starts_with("cannot read `"), "{error}");
    }
}
