//! Writes files directly into the file system of a running container. For each archive, Docker starts a program and
//! mounts the file system again, which takes longer than `muster watch` may take for a saved file.
//!
//! Only replaces files and adds new ones. Everything else is left to Docker, which also writes the same files again.

use std::fs::{File, FileTimes, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, ResolveFlags, openat, openat2, renameat, statat, unlinkat,
};
use rustix::io::Errno;

use super::exec::is_in_container;

/// Maximum size of an archive in bytes.
pub(super) const SIZE_MAX: usize = 1 << 20;

/// Ids that are the same inside and outside of a container.
const IDENTITY_ID_MAP: [&str; 3] = ["0", "0", "4294967295"];

/// Writes the files of an archive below a folder of a container. Blocks on the disk.
///
/// # Errors
///
/// If the archive has to be extracted by Docker. Some files may have been written.
pub(super) fn write(pid: i32, container: &str, folder: &str, tar: &[u8]) -> io::Result<()> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let root = open_folder(&process.join("root"))?;
    // Only check this now: the container may have exited, and its process id may have been reused.
    if !is_in_container(pid, container) || !has_same_ids(&process)? {
        return Err(io::ErrorKind::Unsupported.into());
    }
    extract(&root, Path::new(folder), tar)
}

fn open_folder(path: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(File::from(rustix::fs::open(path, flags, Mode::empty())?))
}

/// Returns true if a process is not in a user namespace with other ids.
fn has_same_ids(process: &Path) -> io::Result<bool> {
    let is_same = |map: String| map.split_whitespace().eq(IDENTITY_ID_MAP);
    let maps = ["uid_map", "gid_map"].map(|name| std::fs::read_to_string(process.join(name)));
    maps.into_iter().try_fold(true, |all, map| Ok(all && is_same(map?)))
}

/// Opens a folder of a container. Resolves links as a process in the container does, which cannot lead outside.
fn open_in(root: &File, folder: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    Ok(File::from(openat2(root, folder, flags, Mode::empty(), resolve)?))
}

fn extract(root: &File, folder: &Path, tar: &[u8]) -> io::Result<()> {
    open_in(root, folder)?;
    for entry in tar::Archive::new(tar).entries()? {
        let mut entry = entry?;
        if entry.header().entry_type() != tar::EntryType::Regular {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let path = folder.join(entry.path()?);
        let (Some(above), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let above = open_in(root, above)?;
        match statat(&above, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(found) if FileType::from_raw_mode(found.st_mode) == FileType::Directory => {
                return Err(io::ErrorKind::IsADirectory.into());
            }
            Ok(_) | Err(Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
        // A program in the container never sees half a file.
        let new = format!(".muster-{:016x}", rand::random::<u64>());
        let written = create(&above, &new, &mut entry);
        let moved = written.and_then(|()| Ok(renameat(&above, &new, &above, name)?));
        if moved.is_err() {
            // It may not exist.
            let _ = unlinkat(&above, &new, AtFlags::empty());
        }
        moved?;
    }
    Ok(())
}

/// Creates a file with the content, owner, permissions and time of an entry.
fn create(folder: impl AsFd, name: &str, entry: &mut tar::Entry<'_, impl Read>) -> io::Result<()> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut file = File::from(openat(folder, name, flags, Mode::RUSR | Mode::WUSR)?);
    io::copy(entry, &mut file)?;
    file.flush()?;
    let header = entry.header();
    let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
    fchown(&file, Some(id(header.uid()?)?), Some(id(header.gid()?)?))?;
    file.set_permissions(Permissions::from_mode(header.mode()? & 0o7777))?;
    let modified = SystemTime::UNIX_EPOCH + Duration::from_secs(header.mtime()?);
    file.set_times(FileTimes::new().set_modified(modified))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    /// Returns an archive with an entry that belongs to this user.
    fn archive(name: &str, kind: tar::EntryType, text: &str) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o640);
        header.set_uid(rustix::process::geteuid().as_raw().into());
        header.set_gid(rustix::process::getegid().as_raw().into());
        header.set_mtime(1_000);
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, name, text.as_bytes()).unwrap();
        tar.into_inner().unwrap()
    }

    #[test]
    fn symlinks_cannot_escape_the_container() {
        let outside = tempfile::tempdir().unwrap();
        let root = outside.path().join("root");
        fs::create_dir_all(root.join("srv/app")).unwrap();
        fs::create_dir(outside.path().join("srv")).unwrap();
        symlink("/srv/app", root.join("absolute")).unwrap();
        symlink("../../srv", root.join("above")).unwrap();
        let folder = open_folder(&root).unwrap();
        let put = |name: &str| {
            extract(&folder, Path::new("/"), &archive(name, tar::EntryType::Regular, "text"))
        };
        put("absolute/one").unwrap();
        put("above/two").unwrap();
        put("srv/three").unwrap();
        let names = |path: &Path| {
            let names = fs::read_dir(path).unwrap().map(|result| result.unwrap().file_name());
            let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
            names.sort();
            names
        };
        assert_eq!(names(&root.join("srv")), ["app", "three", "two"]);
        assert_eq!(names(&root.join("srv/app")), ["one"]);
        assert_eq!(names(&outside.path().join("srv")), [""; 0]);
    }

    #[test]
    fn file_is_replaced_and_other_entries_fall_back_to_docker() {
        let root = tempfile::tempdir().unwrap();
        let folder = open_folder(root.path()).unwrap();
        let put =
            |name: &str, kind| extract(&folder, Path::new("/app"), &archive(name, kind, "new"));
        assert!(put("x", tar::EntryType::Regular).is_err(), "the folder does not exist");
        fs::create_dir_all(root.path().join("app/folder")).unwrap();
        fs::write(root.path().join("app/x"), "a long text").unwrap();
        symlink("x", root.path().join("app/link")).unwrap();
        for name in ["x", "link"] {
            put(name, tar::EntryType::Regular).unwrap();
            let path = root.path().join("app").join(name);
            let found = fs::symlink_metadata(&path).unwrap();
            assert!(found.is_file());
            assert_eq!((found.mode() & 0o777, found.mtime()), (0o640, 1_000));
            assert_eq!(fs::read(&path).unwrap(), b"new");
        }
        assert!(put("folder", tar::EntryType::Regular).is_err());
        assert!(put("y", tar::EntryType::Fifo).is_err());
        assert_eq!(
            fs::read_dir(root.path().join("app")).unwrap().count(),
            3,
            "nothing is left over"
        );
    }

    #[test]
    fn process_outside_the_container_is_ignored() {
        let own = i32::try_from(std::process::id()).unwrap();
        let tar = archive("never", tar::EntryType::Regular, "");
        let error = write(own, &"0123456789ab".repeat(5), "/tmp", &tar).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    }
}
