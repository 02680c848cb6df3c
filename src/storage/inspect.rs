//! Inspects a path on this host: missing, an empty folder, or content with its fingerprint. Reads a limited amount and
//! changes nothing.

use std::fs::{self, File, FileType, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use muster_sync::{open_beneath, path_of};
use rustix::fs::{CWD, Mode, OFlags, openat, readlinkat};

use crate::mounts::{disk_at, share};
use muster_model::{DataCopy, WallSeconds, clean_path, is_os_path, sha256_hex};

/// Maximum number of folder entries to read. A folder with more contains data rather than configuration, and is not
/// compared.
const ENTRIES_MAX: usize = 4096;
/// Maximum number of bytes to read per path.
const BYTES_MAX: u64 = 4 << 20;

/// Files that only preserve an empty folder in version control, and default content of new file systems.
const PLACEHOLDERS: &[&str] = &[".gitignore", ".gitkeep", ".keep", "lost+found"];

/// Inspects a path that a service mounts. Returns `None` if nothing is there. Stops reading content at `until`.
///
/// # Errors
///
/// If the path cannot be read.
pub fn inspect_path(path: &str, mounts: &str, until: Instant) -> io::Result<Option<DataCopy>> {
    let path = clean_path(path);
    if let Some(share) = share(&path, mounts) {
        // Do not access network file systems, which would block if the server is down.
        return Ok(Some(DataCopy {
            fingerprint: Some(share),
            shared: true,
            ..DataCopy::default()
        }));
    }
    let Some(found) = metadata_if_exists(Path::new(&path))? else { return Ok(None) };
    if is_os_path(&path) || is_special(found.file_type()) {
        return Ok(Some(DataCopy { system: true, ..DataCopy::default() }));
    }
    let copy = Walk::new(until).inspect(Path::new(&path), &found)?;
    Ok(Some(DataCopy { disk: Some(disk_at(Path::new(&path), mounts)?), ..copy }))
}

/// Inspects the folder of a volume. Returns `None` if there is no such folder.
///
/// # Errors
///
/// If the folder cannot be read.
pub fn inspect_volume(folder: &Path, until: Instant) -> io::Result<Option<DataCopy>> {
    let Some(found) = metadata_if_exists(folder)? else { return Ok(None) };
    Walk::new(until).inspect(folder, &found).map(Some)
}

fn metadata_if_exists(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::metadata(path) {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_special(kind: FileType) -> bool {
    kind.is_socket() || kind.is_fifo() || kind.is_block_device() || kind.is_char_device()
}

/// State of an inspection.
struct Walk {
    /// Deadline for reading content.
    deadline: Instant,
    entries_left: usize,
    bytes_left: u64,
    /// A line per entry, for the fingerprint.
    lines: String,
    has_files: bool,
    changed: Option<SystemTime>,
    /// Whether everything was read.
    complete: bool,
}

impl Walk {
    fn new(deadline: Instant) -> Self {
        Self {
            deadline,
            entries_left: ENTRIES_MAX,
            bytes_left: BYTES_MAX,
            lines: String::new(),
            has_files: false,
            changed: None,
            complete: true,
        }
    }

    fn inspect(mut self, path: &Path, found: &Metadata) -> io::Result<DataCopy> {
        // Bind mounts resolve links in their source, so do the same.
        let root = File::from(openat(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
        if found.is_dir() {
            self.visit_folder(&root)?;
        } else {
            self.visit_file(&root, "")?;
        }
        let changed = self.changed.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok(DataCopy {
            empty: !self.has_files && self.complete,
            system: false,
            fingerprint: self.complete.then(|| sha256_hex(self.lines.as_bytes())),
            changed: changed.map(|at| WallSeconds(at.as_secs())),
            shared: false,
            missing: false,
            disk: None,
        })
    }

    fn visit_folder(&mut self, root: &File) -> io::Result<()> {
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            let mut names: Vec<PathBuf> = Vec::new();
            for entry in fs::read_dir(path_of(&open_beneath(root, &folder)?))? {
                let name = entry?.file_name();
                if PLACEHOLDERS.iter().any(|placeholder| name == *placeholder) {
                    continue;
                }
                if self.entries_left == 0 {
                    self.complete = false;
                    return Ok(());
                }
                self.entries_left -= 1;
                names.push(folder.join(name));
            }
            names.sort();
            for name in names {
                let found = match open_beneath(root, &name) {
                    // The entry was deleted in the meantime.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    found => found?,
                };
                if found.metadata()?.is_dir() {
                    self.lines.push_str(&format!("folder {}\n", name.display()));
                    folders.push(name);
                } else {
                    self.visit_file(&found, &name.to_string_lossy())?;
                }
            }
        }
        Ok(())
    }

    fn visit_file(&mut self, file: &File, name: &str) -> io::Result<()> {
        let found = file.metadata()?;
        let changed = found.modified().ok();
        self.changed = self.changed.max(changed);
        if found.is_symlink() {
            let target = readlinkat(file, "", Vec::new())?.into_bytes();
            let target = PathBuf::from(std::ffi::OsString::from_vec(target));
            self.has_files = true;
            self.lines.push_str(&format!("link {name} {}\n", target.display()));
            return Ok(());
        }
        if !found.is_file() {
            return Ok(());
        }
        self.has_files |= found.len() > 0;
        if found.len() > self.bytes_left || Instant::now() > self.deadline {
            self.complete = false;
            return Ok(());
        }
        self.bytes_left -= found.len();
        let mut content = Vec::new();
        // The file may grow while it is read.
        File::open(path_of(file))?.take(found.len()).read_to_end(&mut content)?;
        self.lines.push_str(&format!("file {name} {}\n", sha256_hex(&content)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixListener;
    use std::time::Duration;

    use super::*;

    const MOUNTS: &str = "\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
40 22 0:50 / /mnt/nas rw,relatime shared:9 - nfs4 10.0.0.5:/export rw,vers=4.2
41 22 0:51 /photos /srv/my\\040photos rw shared:9 - cifs //nas/share rw
42 40 8:2 / /mnt/nas/local rw shared:9 - ext4 /dev/sdb1 rw
";

    fn inspect(path: &Path) -> Option<DataCopy> {
        let until = Instant::now() + Duration::from_secs(60);
        inspect_path(path.to_str().unwrap(), MOUNTS, until).unwrap()
    }

    #[test]
    fn network_share_path_is_the_same_on_every_host() {
        for (path, expected) in [
            ("/mnt/nas", Some("nfs4 10.0.0.5:/export")),
            ("/mnt/nas/media", Some("nfs4 10.0.0.5:/export/media")),
            ("/mnt/nas/local/db", None),
            ("/mnt/nasty", None),
            ("/srv/my photos/2024", Some("cifs //nas/share/photos/2024")),
            ("/srv/notes", None),
        ] {
            assert_eq!(share(path, MOUNTS).as_deref(), expected, "{path}");
        }
        let found = inspect(Path::new("/mnt/nas/media")).unwrap();
        assert!(!found.empty && found.fingerprint.is_some(), "without a look: {found:?}");
    }

    #[test]
    fn system_paths_are_distinguished_from_data() {
        for path in ["/", "/proc", "/run/docker.sock", "/var/log/syslog", "/etc/localtime", "/etc"]
        {
            assert!(is_os_path(path), "{path}");
        }
        for path in
            ["/srv", "/etc/traefik", "/var/lib/mysql", "/home/anna", "/runner", "/usr/local"]
        {
            assert!(!is_os_path(path), "{path}");
        }
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("db.sock");
        let _listener = UnixListener::bind(&socket).unwrap();
        assert!(inspect(&socket).unwrap().system);
        assert_eq!(inspect(&folder.path().join("nothing")), None);
    }

    #[test]
    fn copies_are_compared_by_content() {
        let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for (folder, order) in [(&dir, ["a", "b"]), (&other, ["b", "a"])] {
            fs::create_dir(folder.path().join("deep")).unwrap();
            for name in order {
                fs::write(folder.path().join("deep").join(name), name).unwrap();
            }
        }
        let fingerprint = |folder: &tempfile::TempDir| inspect(folder.path()).unwrap().fingerprint;
        assert_eq!(fingerprint(&dir), fingerprint(&other));
        fs::write(other.path().join("deep/a"), "c").unwrap();
        assert_ne!(fingerprint(&dir), fingerprint(&other), "of the same size");
        assert!(inspect(dir.path()).unwrap().changed.is_some());
        let large = dir.path().join("deep/large");
        fs::File::create(&large).unwrap().set_len(BYTES_MAX + 1).unwrap();
        assert_eq!(fingerprint(&dir), None, "too large to compare");
        assert!(!inspect(dir.path()).unwrap().empty);
    }

    #[test]
    fn folder_without_content_counts_as_empty() {
        let folder = tempfile::tempdir().unwrap();
        assert!(inspect(folder.path()).unwrap().empty);
        fs::create_dir_all(folder.path().join("uploads/thumbs")).unwrap();
        fs::write(folder.path().join("uploads/.gitkeep"), "keep").unwrap();
        fs::write(folder.path().join("acme.json"), "").unwrap();
        assert!(inspect(folder.path()).unwrap().empty, "nobody has written anything yet");
        assert!(inspect(&folder.path().join("acme.json")).unwrap().empty);
        fs::write(folder.path().join("acme.json"), "{}").unwrap();
        assert!(!inspect(folder.path()).unwrap().empty);
    }

    #[test]
    fn row_41_symlink_cannot_escape_its_volume() {
        let [volume, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let secret = outside.path().join("secret");
        fs::write(&secret, "secret").unwrap();
        fs::write(volume.path().join("file"), "own").unwrap();
        symlink(outside.path(), volume.path().join("folder")).unwrap();
        let root = File::open(volume.path()).unwrap();
        assert!(open_beneath(&root, Path::new("folder/secret")).is_err());
        let before = inspect(volume.path()).unwrap().fingerprint;
        fs::write(&secret, "changed").unwrap();
        assert_eq!(inspect(volume.path()).unwrap().fingerprint, before);

        let file = open_beneath(&root, Path::new("file")).unwrap();
        fs::remove_file(volume.path().join("file")).unwrap();
        symlink(&secret, volume.path().join("file")).unwrap();
        assert_eq!(
            fs::read_to_string(path_of(&file)).unwrap(),
            "own",
            "replaced after it was found"
        );
        assert!(open_beneath(&root, Path::new("file")).unwrap().metadata().unwrap().is_symlink());
    }
}
