//! Reads the mount table: file servers and mount points.

use std::fs;
use std::io;
use std::path::Path;

use muster_model::is_within;
use muster_sync::if_exists;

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

/// Returns true if a mount table has a disk at this path.
pub fn is_mounted(disk: &str, mounts: &str) -> bool {
    // In a chroot, the table lacks the root.
    disk == "/" || mount_points(mounts).any(|at| at == disk)
}

/// Returns the paths on which something is mounted.
pub fn mount_points(mounts: &str) -> impl Iterator<Item = String> {
    mounts.lines().filter_map(|line| line.split(' ').nth(4).map(unescape))
}

/// Returns true if something is mounted on a path. Blocks.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let real = if_exists(path.canonicalize())?.filter(|_| !path.is_symlink());
    let Some(real) = real else { return Ok(false) };
    Ok(mount_points(&fs::read_to_string(MOUNT_TABLE)?).any(|at| real == Path::new(&at)))
}

/// Returns the mount point above a path without links.
pub(crate) fn mount_above(real: &str, mounts: &str) -> String {
    let above = mount_points(mounts).filter(|at| is_within(real, at));
    above.max_by_key(String::len).unwrap_or_else(|| "/".to_owned())
}

/// Returns the mount point of the file system that has a path, or would have it. Blocks.
pub(crate) fn disk_at(path: &Path, mounts: &str) -> io::Result<String> {
    let mut existing = path.ancestors().filter_map(|it| if_exists(it.canonicalize()).transpose());
    Ok(mount_above(&existing.next().transpose()?.unwrap_or_default().to_string_lossy(), mounts))
}

/// Returns the location of a path on a file server, if it is on one. The location is the same on every host that mounts
/// the share. `mounts` is the content of `/proc/self/mountinfo`. Only blocks if an automounter has yet to mount the
/// path.
pub fn share(path: &str, mounts: &str) -> Option<String> {
    let mut found = file_system(path, mounts)?;
    if found.kind == "autofs" {
        // The access makes the automounter mount the share, also if the path does not exist.
        let _ = fs::metadata(format!("{path}/."));
        found = file_system(path, &fs::read_to_string(MOUNT_TABLE).ok()?)?;
    }
    let FileSystem { kind, source, .. } = found;
    NETWORK_FILE_SYSTEMS.contains(&kind.as_str()).then(|| format!("{kind} {source}"))
}

/// Returns true if a path without links is on a file system that a reboot empties.
pub fn is_in_memory(path: &str, mounts: &str) -> bool {
    file_system(path, mounts)
        .is_some_and(|found| matches!(&*found.kind, "tmpfs" | "ramfs" | "rootfs"))
}

/// Returns the mount points of file systems that accept no writes, whatever the options of each mount. After an error,
/// ext4 has `emergency_ro` since Linux 6.15.
pub fn read_only_disks(mounts: &str) -> impl Iterator<Item = String> {
    let is_read_only = |line: &&str| {
        let options = line.split_once(" - ").and_then(|(_, of_type)| of_type.split(' ').nth(2));
        options.is_some_and(|all| all.split(',').any(|one| matches!(one, "ro" | "emergency_ro")))
    };
    mounts.lines().filter(is_read_only).flat_map(mount_points)
}

/// Returns the mount option that a share lacks, if its server lets a dead client keep the files that it had open.
pub fn option_against_leases(path: &str, mounts: &str) -> Option<&'static str> {
    let FileSystem { kind, options, .. } = file_system(path, mounts)?;
    match &*kind {
        "cifs" | "smb3" if options.split(',').all(|option| option != "nolease") => Some("nolease"),
        "nfs4" => Some("vers=3"),
        _ => None,
    }
}

/// The file system with a path.
struct FileSystem {
    kind: String,
    /// The source of the path itself, not of the mount.
    source: String,
    options: String,
}

fn file_system(path: &str, mounts: &str) -> Option<FileSystem> {
    let all = mounts.lines().filter_map(|line| {
        let (own, of_type) = line.split_once(" - ")?;
        let (mut own, mut of_type) = (own.split(' ').skip(3), of_type.split(' '));
        let (root, at) = (unescape(own.next()?), unescape(own.next()?));
        let (kind, source) = (of_type.next()?, unescape(of_type.next()?));
        let rest = path.strip_prefix(at.trim_end_matches('/'));
        let rest = rest.filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
        let source = format!("{source}{}{rest}", root.trim_end_matches('/'));
        let options = of_type.next().unwrap_or_default().to_owned();
        Some((at.len(), FileSystem { kind: kind.to_owned(), source, options }))
    });
    // If several file systems are mounted on one path, the last one is visible.
    all.max_by_key(|(length, _)| *length).map(|(_, found)| found)
}

/// Decodes the kernel's escapes, such as `\040` for a space.
fn unescape(text: &str) -> String {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.iter().fold(text.to_owned(), |text, (escape, plain)| text.replace(escape, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_read_only_by_its_own_options() {
        let mounts = "1 0 8:1 / / ro - ext4 /dev/sda1 rw,errors=remount-ro
2 1 8:2 / /old rw - ext4 /dev/sda2 ro,errors=remount-ro
3 1 8:3 / /new rw - ext4 /dev/sda3 rw,errors=remount-ro,emergency_ro";
        assert_eq!(Vec::from_iter(read_only_disks(mounts)), ["/old", "/new"]);
    }

    #[test]
    fn shares_with_leases_lack_an_option() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:40 / /smb rw - cifs //nas/a rw,vers=3.1.1,cache=strict
3 1 0:41 / /smb/good rw - cifs //nas/b rw,vers=3.1.1,nolease,cache=strict
4 1 0:42 / /nfs rw - nfs4 nas:/c rw,vers=4.2
5 1 0:43 / /nfs3 rw - nfs nas:/d rw,vers=3";
        let paths = ["/srv", "/smb/a", "/smb/good", "/nfs", "/nfs3/a"];
        let options = paths.map(|path| option_against_leases(path, mounts));
        assert_eq!(options, [None, Some("nolease"), None, Some("vers=3"), None]);
    }
}
