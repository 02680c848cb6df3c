//! Puts one restored file or folder into a volume that no container uses. What it replaces is set aside.

use std::fs::{self, File};
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{RenameFlags, renameat_with};

use crate::aside::{self, Reason};
use crate::disk::{blocking, remove_index};
use crate::storage::{Storage, plain_folder};
use muster_model::{Failure, WallSeconds};
use muster_sync::{Pass, Progress, if_exists, open_beneath, path_of};

/// Suffix for the volume that keeps the replaced files of another, so that they never pass for all of that volume's
/// data.
const ASIDE_SUFFIX: &str = ".files";

/// Moves `path` from the folder `restored` into a volume. Returns the volume that holds the previous version, if any.
pub async fn graft(
    storage: &Storage,
    (volume, path): (&str, &str),
    restored: PathBuf,
    at: WallSeconds,
) -> Result<Option<String>, Failure> {
    let root = plain_folder(storage, volume).await?;
    // The exchange happens in the volume that stays, so a crash leaves neither version in a temporary volume.
    let (name, folder) =
        aside::create(storage, &format!("{volume}{ASIDE_SUFFIX}"), Reason::Restored, at).await?;
    storage.rename(restored, folder.clone()).await?;
    let (path, staged) = (PathBuf::from(path), folder.clone());
    let replaced = blocking(move || place(&root, &staged, &path)).await;
    if replaced.map_err(|error| format!("cannot put the files in place: {error}"))? {
        return Ok(Some(name));
    }
    storage.remove_volume(&name).await?;
    Ok(None)
}

/// Returns true if the path existed. Its previous content is then in `staged`.
fn place(root: &Path, staged: &Path, path: &Path) -> io::Result<bool> {
    let (mut parent, mut done) = (File::open(root)?, PathBuf::new());
    let mut parts = path.iter().peekable();
    // Stops at the first part that is missing, so that folders come back with their owners.
    let (name, exists) = loop {
        let name = parts.next().ok_or(io::ErrorKind::InvalidInput)?;
        match if_exists(open_beneath(&parent, name.as_ref()))? {
            Some(next) if parts.peek().is_some() => parent = next,
            found => break (name, found.is_some()),
        }
        done.push(name);
    };
    let parent = File::open(path_of(&parent))?;
    let flags = if exists { RenameFlags::EXCHANGE } else { RenameFlags::NOREPLACE };
    let swap = |from: &Path| -> io::Result<()> {
        let from = open_beneath(&File::open(from)?, &done)?;
        renameat_with(&from, name, &parent, name, flags)?;
        parent.sync_all()
    };
    match swap(staged) {
        // The volume is a mount point, or has one in it.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            let near =
                path_of(&parent).join(format!(".muster-restore-{:016x}", rand::random::<u64>()));
            fs::create_dir(&near)?;
            let swapped = copy(staged, &near).and_then(|()| swap(&near));
            if swapped.is_ok() {
                muster_sync::empty_folder(staged)?;
                copy(&near, staged)?;
            }
            remove_index(&near).and_then(|()| fs::remove_dir_all(&near)).and(swapped)?;
        }
        result => result?,
    }
    muster_sync::flush(&File::open(staged)?).map(|()| exists)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    muster_sync::copy(from, to, Pass::Last, &Progress::default(), UnixStream::pair()?)?;
    muster_sync::flush(&File::open(to)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(path: &Path, text: &str) {
        fs::create_dir_all(path.parent().expect("it has a parent"))
            .expect("the folder is writable");
        fs::write(path, text).expect("the folder is writable");
    }

    #[test]
    fn a_file_is_exchanged_or_added_and_links_are_not_followed() -> io::Result<()> {
        let top = tempfile::tempdir()?;
        let (root, staged) = (top.path().join("root"), top.path().join("staged"));
        write(&root.join("a/file"), "now");
        for path in ["a/file", "b/c/file", "link/file"] {
            write(&staged.join(path), "then");
        }
        std::os::unix::fs::symlink("a", root.join("link"))?;
        assert!(place(&root, &staged, "link/file".as_ref()).is_err());
        assert!(place(&root, &staged, "a/file".as_ref())?);
        assert!(!place(&root, &staged, "b/c/file".as_ref())?);
        for (path, text) in [
            (root.join("a/file"), "then"),
            (staged.join("a/file"), "now"),
            (root.join("b/c/file"), "then"),
        ] {
            assert_eq!(fs::read_to_string(path)?, text);
        }
        Ok(())
    }
}
