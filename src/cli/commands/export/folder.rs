//! Writes the files of an export to a folder, and removes obsolete files of earlier exports. Other
//! files are never touched, and changed ones are only overwritten with `--force`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write as _};
use std::panic::resume_unwind;
use std::path::{Component, Path, PathBuf};
use std::thread;

use crate::errors::CliError;
use muster_kubernetes::{Choices, File};
use muster_model::sha256_hex;

/// Contains the path and hash of each exported file, as JSON. The name has no extension, because
/// `kubectl apply -R -f` would read a `.json` file.
const MANIFEST_FILE: &str = ".muster-export";
/// Maximum number of concurrent fsync calls.
const SYNC_BATCH_SIZE: usize = 32;
/// The start of the names of all files that muster keeps for itself.
const OWN_PREFIX: &str = ".muster-";

/// Returns true if an export has written this folder.
pub(crate) fn is_export(folder: &Path) -> bool {
    folder.join(MANIFEST_FILE).exists()
}

/// Returns the choices of the last export into this folder.
///
/// # Errors
///
/// If they cannot be read. Going on without them could give a database a new, empty claim.
pub(crate) fn read_choices(folder: &Path) -> Result<Choices, CliError> {
    let unreadable = |path: &str, reason: &dyn std::fmt::Display| {
        CliError::user(format!("cannot read `{}`: {reason}", folder.join(path).display()))
            .hint("restore the file: the export needs it to keep the names of existing claims")
    };
    let mut paths: BTreeSet<String> = read_manifest(folder, true)?.into_keys().collect();
    if paths.is_empty() && is_export(folder) && !folder.join(Choices::FILE).exists() {
        return Err(unreadable(MANIFEST_FILE, &"it is damaged"));
    }
    paths.insert(Choices::FILE.to_owned());
    let mut files = Vec::new();
    for path in paths {
        match fs::read(folder.join(&path)) {
            Ok(bytes) => files.push(File { path, text: String::from_utf8_lossy(&bytes).into() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(unreadable(&path, &error)),
        }
    }
    Choices::read(&files)
        .map_err(|message| CliError::user(message).within(&folder.display().to_string()))
}

/// The paths that an export writes and removes, and the hashes of all its files.
pub(crate) struct Changes<'f> {
    fresh: BTreeSet<String>,
    stale: Vec<String>,
    hashes: BTreeMap<&'f str, String>,
}

fn write_error(folder: &Path, error: &io::Error) -> CliError {
    CliError::user(format!("cannot write `{}`: {error}", folder.display()))
}

/// Compares the files with the folder.
///
/// # Errors
///
/// If writing them would overwrite the work of a user.
pub(crate) fn check<'f>(
    folder: &Path,
    files: &'f [File],
    force: bool,
) -> Result<Changes<'f>, CliError> {
    let failed = |error| write_error(folder, &error);
    let manifest = read_manifest(folder, force)?;
    let hashes: BTreeMap<&str, String> =
        files.iter().map(|file| (&*file.path, sha256_hex(file.text.as_bytes()))).collect();
    let (mut changed, mut stale, mut fresh) = (Vec::new(), Vec::new(), BTreeSet::new());
    let known = manifest.keys().map(String::as_str);
    for path in known.chain(hashes.keys().copied()).collect::<BTreeSet<_>>() {
        let (old, new) = (manifest.get(path), hashes.get(path));
        match inspect(&folder.join(path)).map_err(failed)? {
            PathState::Missing => drop(new.map(|_| fresh.insert(path.to_owned()))),
            PathState::File(hash) if new == Some(&hash) => {}
            PathState::Folder => {
                let message = format!("`{}` is a folder", folder.join(path).display());
                return Err(CliError::user(message).hint("choose another folder with `-o`"));
            }
            // The new choices include the edits of the user.
            PathState::File(hash) if old == Some(&hash) || path == Choices::FILE => match new {
                Some(_) => drop(fresh.insert(path.to_owned())),
                None => stale.push(path.to_owned()),
            },
            PathState::File(_) | PathState::Other => {
                changed.push(path);
                match new {
                    Some(_) => drop(fresh.insert(path.to_owned())),
                    None => stale.push(path.to_owned()),
                }
            }
        }
    }
    if !changed.is_empty() && !force {
        let message = format!("files were changed since the last export: {}", changed.join(", "));
        return Err(CliError::user(message).hint(
            "move your changes to separate files (an overlay or values file), or overwrite them \
             with `--force`",
        ));
    }
    Ok(Changes { fresh, stale, hashes })
}

/// Writes the files. After an error, the folder is unchanged.
///
/// # Errors
///
/// If the folder contains files that no export wrote, or cannot be written.
pub(crate) fn write(folder: &Path, files: &[File], force: bool) -> Result<(), CliError> {
    let failed = |error| write_error(folder, &error);
    let Changes { fresh, stale, hashes } = check(folder, files, force)?;
    let text = serde_json::to_string_pretty(&hashes).map_err(|error| failed(error.into()))?;
    let text = format!("{text}\n");
    let mut work = Transaction::default();
    let result = (|| {
        work.make_folder(folder)?;
        for file in files.iter().filter(|file| fresh.contains(&*file.path)) {
            work.stage(&folder.join(&file.path), &file.text)?;
        }
        if fs::read(folder.join(MANIFEST_FILE)).ok().as_deref() != Some(text.as_bytes()) {
            work.stage(&folder.join(MANIFEST_FILE), &text)?;
        }
        work.sync_files()?;
        work.swap_in(stale.iter().map(|path| folder.join(path)))?;
        work.sync_folders()
    })();
    if let Err(error) = result {
        work.roll_back();
        return Err(failed(error));
    }
    work.commit();
    for path in &stale {
        // Remove folders that are empty now. Removing others fails.
        let above = Path::new(path).ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty());
        let _ = above.map(|dir| fs::remove_dir(folder.join(dir))).find(Result::is_err);
    }
    Ok(())
}

/// Reads the files of the last export.
fn read_manifest(folder: &Path, force: bool) -> Result<BTreeMap<String, String>, CliError> {
    let unreadable =
        |error: io::Error| CliError::user(format!("cannot read `{}`: {error}", folder.display()));
    let manifest = fs::read(folder.join(MANIFEST_FILE)).ok();
    let manifest: Option<BTreeMap<String, String>> =
        manifest.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    if let Some(mut ledger) = manifest {
        // Ignore paths outside the folder.
        let is_inside = |path: &String| {
            let mut parts = Path::new(path).components();
            !path.is_empty() && parts.all(|part| matches!(part, Component::Normal(_)))
        };
        ledger.retain(|path, _| is_inside(path));
        return Ok(ledger);
    }
    match has_files(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(unreadable(error)),
        Ok(true) if !force => {
            let message =
                format!("`{}` is not empty, and was not written by an export", folder.display());
            let hint = "choose another folder, or use `--force`, which keeps files with other \
                        names";
            return Err(CliError::user(message).hint(hint));
        }
        Ok(_) => {}
    }
    Ok(BTreeMap::new())
}

fn has_files(folder: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(OWN_PREFIX) {
            continue;
        }
        if !entry.file_type()?.is_dir() || has_files(&entry.path())? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What exists at a path.
enum PathState {
    Missing,
    /// A file with the hash of its content.
    File(String),
    Folder,
    /// A link or device.
    Other,
}

fn inspect(path: &Path) -> io::Result<PathState> {
    let metadata = match fs::symlink_metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(PathState::Missing),
        Err(error) => return Err(error),
    };
    Ok(match metadata.file_type() {
        kind if kind.is_file() => PathState::File(sha256_hex(&fs::read(path)?)),
        kind if kind.is_dir() => PathState::Folder,
        _ => PathState::Other,
    })
}

/// A transaction that replaces files.
#[derive(Default)]
struct Transaction {
    /// Created folders, the outermost first.
    folders: Vec<PathBuf>,
    /// New files with temporary names, and their destinations.
    staged: Vec<(PathBuf, PathBuf)>,
    /// New files that may not be on disk yet.
    unsynced: Vec<fs::File>,
    /// Renamed files: from, to.
    moved: Vec<(PathBuf, PathBuf)>,
    /// Old files with temporary names.
    old: Vec<PathBuf>,
    n_names: usize,
}

impl Transaction {
    /// Returns an unused name in the same folder.
    fn temp_sibling(&mut self, path: &Path) -> PathBuf {
        self.n_names += 1;
        path.with_file_name(format!("{OWN_PREFIX}{}-{}", std::process::id(), self.n_names))
    }

    fn make_folder(&mut self, folder: &Path) -> io::Result<()> {
        let missing =
            folder.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists());
        for folder in missing.collect::<Vec<_>>().into_iter().rev() {
            fs::create_dir(folder)?;
            self.folders.push(folder.to_owned());
        }
        Ok(())
    }

    /// Writes a new file under a temporary name, with the owner and mode of the old one.
    fn stage(&mut self, path: &Path, text: &str) -> io::Result<()> {
        path.parent().map_or(Ok(()), |parent| self.make_folder(parent))?;
        let temp_path = self.temp_sibling(path);
        let is_secret = path.components().any(|part| part.as_os_str() == "secrets");
        let mut file = match is_secret {
            true => muster_os::create_private(&temp_path)?,
            false => fs::File::create_new(&temp_path)?,
        };
        self.staged.push((temp_path, path.to_owned()));
        file.write_all(text.as_bytes())?;
        if let Some(old) = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file) {
            muster_os::copy_access(&old, &file)?;
        }
        self.unsynced.push(file);
        if self.unsynced.len() < SYNC_BATCH_SIZE { Ok(()) } else { self.sync_files() }
    }

    /// Flushes the staged files to disk concurrently, so that the file system can batch its journal commits.
    fn sync_files(&mut self) -> io::Result<()> {
        let files = std::mem::take(&mut self.unsynced);
        thread::scope(|scope| {
            let start = |file: fs::File| {
                thread::Builder::new().spawn_scoped(scope, move || file.sync_all())
            };
            let syncs = files.into_iter().map(start).collect::<io::Result<Vec<_>>>()?;
            syncs
                .into_iter()
                .try_for_each(|sync| sync.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    /// Writes the new names to disk.
    fn sync_folders(&self) -> io::Result<()> {
        let paths = self.moved.iter().map(|(_, to)| to).chain(&self.folders);
        for folder in paths.filter_map(|path| path.parent()).collect::<BTreeSet<_>>() {
            match muster_os::sync_folder(&folder.join(".")) {
                // Some network file systems cannot sync folders.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Moves all new files to their destinations, and `stale` ones away.
    fn swap_in(&mut self, stale: impl Iterator<Item = PathBuf>) -> io::Result<()> {
        for path in stale {
            self.move_aside(&path)?;
        }
        for (from, to) in self.staged.clone() {
            if fs::symlink_metadata(&to).is_ok() {
                self.move_aside(&to)?;
            }
            self.rename(from, to)?;
        }
        Ok(())
    }

    fn move_aside(&mut self, path: &Path) -> io::Result<()> {
        let temp_path = self.temp_sibling(path);
        self.rename(path.to_owned(), temp_path.clone())?;
        self.old.push(temp_path);
        Ok(())
    }

    fn rename(&mut self, from: PathBuf, to: PathBuf) -> io::Result<()> {
        fs::rename(&from, &to)?;
        self.moved.push((from, to));
        Ok(())
    }

    /// Undoes all changes. Files that cannot be restored keep their temporary names.
    fn roll_back(self) {
        drop(self.unsynced);
        for (from, to) in self.moved.iter().rev() {
            let _ = fs::rename(to, from);
        }
        for (temp_path, _) in &self.staged {
            let _ = fs::remove_file(temp_path);
        }
        for folder in self.folders.iter().rev() {
            let _ = fs::remove_dir(folder);
        }
    }

    /// Removes the old files. All new ones are in place, so errors do not matter.
    fn commit(self) {
        for path in &self.old {
            let _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use super::*;

    fn file(path: &str, text: &str) -> File {
        File { path: path.to_owned(), text: text.to_owned() }
    }

    /// Returns the inode, owner, mode and modification time of everything below a folder.
    fn state(folder: &Path) -> BTreeMap<PathBuf, String> {
        let mut found = BTreeMap::new();
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let metadata = fs::symlink_metadata(&path).unwrap();
            let time = if metadata.is_dir() { 0 } else { metadata.mtime_nsec() };
            let message =
                format!("{} {} {:o} {time}", metadata.ino(), metadata.uid(), metadata.mode());
            found.insert(path.clone(), message);
            if metadata.is_dir() {
                found.extend(state(&path));
            }
        }
        found
    }

    #[test]
    fn only_exported_files_are_touched() {
        let above = tempfile::tempdir().unwrap();
        let folder = above.path().join("out");
        let first = [file("a.yaml", "1"), file("same.yaml", "1"), file("old/deep/b.yaml", "2")];
        write(&folder, &first, false).unwrap();
        fs::create_dir_all(folder.join(".git/refs/tags")).unwrap();
        fs::write(folder.join(".git/HEAD"), "ref: refs/heads/main").unwrap();
        fs::set_permissions(folder.join(".git/HEAD"), fs::Permissions::from_mode(0o444)).unwrap();
        symlink("a.yaml", folder.join("link")).unwrap();
        symlink("/nowhere", folder.join("dangling")).unwrap();
        symlink(above.path(), folder.join("linked-folder")).unwrap();
        fs::set_permissions(folder.join("a.yaml"), fs::Permissions::from_mode(0o640)).unwrap();
        let untouched = || {
            let names = [".git", "link", "dangling", "linked-folder", "same.yaml"];
            let inodes = names.map(|name| fs::symlink_metadata(folder.join(name)).unwrap().ino());
            (state(&folder.join(".git")), inodes)
        };
        let before = untouched();
        let own = fs::metadata(&folder).unwrap().ino();

        write(&folder, &[file("a.yaml", "4"), file("same.yaml", "1")], false).unwrap();

        assert_eq!(untouched(), before);
        assert_eq!(fs::metadata(&folder).unwrap().ino(), own);
        assert_eq!(fs::read_to_string(folder.join("a.yaml")).unwrap(), "4");
        assert_eq!(fs::metadata(folder.join("a.yaml")).unwrap().mode() & 0o777, 0o640);
        assert!(!folder.join("old").exists());
        let mut names: Vec<_> =
            fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        let expected =
            [".git", ".muster-export", "a.yaml", "dangling", "link", "linked-folder", "same.yaml"];
        assert_eq!(names, expected, "nothing is left beside the files");
    }

    #[test]
    fn modified_files_are_not_overwritten() {
        let above = tempfile::tempdir().unwrap();
        let folder = above.path().join("out");
        write(&folder, &[file("a.yaml", "1")], false).unwrap();
        fs::write(folder.join("a.yaml"), "changed").unwrap();
        let error = write(&folder, &[file("a.yaml", "2")], false).unwrap_err();
        assert!(error.to_string().contains("a.yaml"), "{error}");
        assert_eq!(fs::read_to_string(folder.join("a.yaml")).unwrap(), "changed");
        write(&folder, &[file("a.yaml", "2")], true).unwrap();
        assert_eq!(fs::read_to_string(folder.join("a.yaml")).unwrap(), "2");
    }

    #[test]
    fn edited_choices_are_no_conflict_but_damaged_ones_fail() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), &[file(Choices::FILE, "1")], false).unwrap();
        fs::write(folder.path().join(Choices::FILE), "<<<<<<< HEAD").unwrap();
        assert!(read_choices(folder.path()).is_err());
        write(folder.path(), &[file(Choices::FILE, "2")], false).unwrap();
    }

    #[test]
    fn symlink_in_place_of_a_file_is_not_followed() {
        let above = tempfile::tempdir().unwrap();
        let (folder, theirs) = (above.path().join("out"), above.path().join("theirs"));
        write(&folder, &[file("a.yaml", "1")], false).unwrap();
        fs::rename(folder.join("a.yaml"), &theirs).unwrap();
        symlink(&theirs, folder.join("a.yaml")).unwrap();
        assert!(write(&folder, &[file("a.yaml", "2")], false).is_err());
        write(&folder, &[file("a.yaml", "2")], true).unwrap();
        assert_eq!(fs::read_to_string(folder.join("a.yaml")).unwrap(), "2");
        assert_eq!(fs::read_to_string(theirs).unwrap(), "1");
    }

    #[test]
    fn manifest_paths_cannot_escape_the_folder() {
        let above = tempfile::tempdir().unwrap();
        let (folder, theirs) = (above.path().join("out"), above.path().join("theirs"));
        fs::create_dir(&folder).unwrap();
        fs::write(&theirs, "1").unwrap();
        let manifest = BTreeMap::from([("../theirs", sha256_hex(b"1"))]);
        fs::write(folder.join(MANIFEST_FILE), serde_json::to_vec(&manifest).unwrap()).unwrap();
        write(&folder, &[file("a.yaml", "1")], false).unwrap();
        assert_eq!(fs::read_to_string(theirs).unwrap(), "1");
    }

    #[test]
    fn unrelated_folder_is_left_alone() {
        let above = tempfile::tempdir().unwrap();
        fs::write(above.path().join("theirs"), "1").unwrap();
        assert!(write(above.path(), &[file("a.yaml", "1")], false).is_err());
        assert_eq!(fs::read_dir(above.path()).unwrap().count(), 1);
        write(above.path(), &[file("a.yaml", "1")], true).unwrap();
        assert_eq!(fs::read_to_string(above.path().join("theirs")).unwrap(), "1");
    }

    #[test]
    fn failed_export_changes_nothing() {
        let above = tempfile::tempdir().unwrap();
        let folder = above.path().join("out");
        write(&folder, &[file("a.yaml", "1"), file("b.yaml", "1")], false).unwrap();
        symlink("/nowhere", folder.join("theirs")).unwrap();
        let before = state(&folder);
        let next = [file("a.yaml", "2"), file("new/c.yaml", "2"), file("theirs/d.yaml", "2")];
        assert!(write(&folder, &next, false).is_err());
        assert_eq!(state(&folder), before);
    }
}
