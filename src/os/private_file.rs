//! Replaces a file that only its owner may read, such as a key.

use std::io::{self, Write};
use std::path::Path;

/// Writes `text` to `temp_path` with mode 0600, syncs it, then renames it to `path` in the same folder: a crash leaves
/// the old or the new file.
///
/// # Errors
///
/// If the file system returns an error. The old file is then unchanged, and `temp_path` is deleted.
pub fn write_private(temp_path: &Path, path: &Path, text: &[u8]) -> io::Result<()> {
    // A crash may have left this file with another mode. FAT does not support changing the mode.
    match std::fs::remove_file(temp_path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    if let Err(error) = write_and_rename(temp_path, path, text) {
        // The first error is the one to report.
        let _ = std::fs::remove_file(temp_path);
        return Err(error);
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    crate::sync_folder(folder.unwrap_or(Path::new(".")))
}

fn write_and_rename(temp_path: &Path, path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = crate::create_private(temp_path)?;
    file.write_all(text)?;
    file.sync_all()?;
    std::fs::rename(temp_path, path)
}
