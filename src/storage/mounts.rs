//! Reads the mount table: file servers and mount points.

use std::fs;

/// File systems that other hosts can also mount.
const NETWORK_FILE_SYSTEMS: &[&str] = &[
    "9p",
    "beegfs",
    "ceph",
    "cifs",
    "fuse.glusterfs",
    "fuse.sshfs",
    "lustre",
    "nfs",
    "nfs4",
    "smb3",
];

/// The mounts that this process sees.
pub const MOUNT_TABLE: &str = "/proc/self/mountinfo";

/// Returns the paths on which something is mounted.
pub fn mount_points(mounts: &str) -> impl Iterator<Item = String> {
    mounts.lines().filter_map(|line| line.split(' ').nth(4).map(unescape))
}

/// Returns the location of a path on a file server, if it is on one. It is the same for every host that mounts it.
/// `mounts` is the content of `/proc/self/mountinfo`. Only blocks if an automounter has yet to mount the path.
pub fn share(path: &str, mounts: &str) -> Option<String> {
    let mut found = file_system(path, mounts)?;
    if found.0 == "autofs" {
        // The access makes it mount the share, also if the path does not exist.
        let _ = fs::metadata(format!("{path}/."));
        found = file_system(path, &fs::read_to_string(MOUNT_TABLE).ok()?)?;
    }
    let (kind, source) = found;
    NETWORK_FILE_SYSTEMS.contains(&kind.as_str()).then(|| format!("{kind} {source}"))
}

/// Returns the type of the file system with a path, and the source of the path.
fn file_system(path: &str, mounts: &str) -> Option<(String, String)> {
    let all = mounts.lines().filter_map(|line| {
        let (own, of_type) = line.split_once(" - ")?;
        let (mut own, mut of_type) = (own.split(' ').skip(3), of_type.split(' '));
        let (root, at) = (unescape(own.next()?), unescape(own.next()?));
        let (kind, source) = (of_type.next()?, unescape(of_type.next()?));
        let rest = path.strip_prefix(at.trim_end_matches('/'));
        let rest = rest.filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
        Some((at.len(), (kind.to_owned(), format!("{source}{}{rest}", root.trim_end_matches('/')))))
    });
    // If several file systems are mounted on one path, the last one is visible.
    all.max_by_key(|(length, _)| *length).map(|(_, found)| found)
}

/// Decodes the kernel's escapes, such as `\040` for a space.
fn unescape(text: &str) -> String {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.iter().fold(text.to_owned(), |text, (escape, plain)| text.replace(escape, plain))
}
