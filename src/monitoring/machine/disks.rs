//! Finds and measures local file systems. Leaves out network mounts, which can hang and belong to another machine.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use muster_api::UsedBytes;

/// Maximum number of file systems in a report. The fullest are kept.
const DISKS_MAX: usize = 32;

/// A source and its mount point.
type Mount = (String, String);

/// Caches the local mounts, because every container adds lines to the mount table.
#[derive(Debug, Default)]
pub(super) struct DiskSampler {
    mountinfo: Option<File>,
    mounts: Vec<Mount>,
}

impl DiskSampler {
    /// Returns the usage by mount point. Blocks.
    pub(super) fn measure(&mut self) -> BTreeMap<String, UsedBytes> {
        if self.mountinfo.as_ref().is_none_or(has_changed) {
            let (file, mut text) = (File::open("/proc/self/mountinfo").ok(), Vec::new());
            self.mountinfo = file.filter(|mut file| file.read_to_end(&mut text).is_ok());
            self.mounts = local_mounts(&String::from_utf8_lossy(&text));
        }
        collect(&self.mounts, |path| {
            let found = rustix::fs::statvfs(path).ok().filter(|_| Path::new(path).is_dir())?;
            let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
            let used = bytes(found.f_blocks.saturating_sub(found.f_bfree));
            Some(UsedBytes { used, total: used.saturating_add(bytes(found.f_bavail)) })
        })
    }
}

/// The kernel reports mount table changes with `POLLPRI`; see proc_pid_mounts(5).
fn has_changed(mountinfo: &File) -> bool {
    poll(&mut [PollFd::new(mountinfo, PollFlags::PRI)], Some(&Timespec::default())) != Ok(0)
}

/// Returns mounts sorted by source, with the shortest mount point first.
fn local_mounts(mountinfo: &str) -> Vec<Mount> {
    // A later mount hides an earlier one at the same place.
    let visible: BTreeMap<_, _> = mountinfo.lines().filter_map(parse).collect();
    let mut mounts: Vec<_> =
        visible.into_iter().filter_map(|(path, source)| Some((source?, path))).collect();
    mounts.sort_by_key(|(source, path)| (*source, path.len()));
    mounts.into_iter().map(|(source, path)| (source.to_owned(), path)).collect()
}

/// Lists each device once, under its first mount point.
fn collect(
    mounts: &[Mount],
    space: impl Fn(&str) -> Option<UsedBytes>,
) -> BTreeMap<String, UsedBytes> {
    let mut disks: BTreeMap<&str, (String, UsedBytes)> = BTreeMap::new();
    for same in mounts.chunk_by(|a, b| a.0 == b.0) {
        let measured = same.iter().find_map(|(source, path)| Some((source, path, space(path)?)));
        let Some((source, path, bytes)) = measured.filter(|(.., bytes)| bytes.total > 0) else {
            continue;
        };
        // The datasets of a ZFS pool (`tank/photos`) share its free space.
        let pool = source.split('/').next().filter(|pool| !pool.is_empty()).unwrap_or(source);
        let add = |(_, sum): &mut (String, UsedBytes)| {
            *sum = UsedBytes { used: sum.used + bytes.used, total: sum.total + bytes.used };
        };
        disks.entry(pool).and_modify(add).or_insert((path.clone(), bytes));
    }
    let mut disks: Vec<_> = disks.into_values().collect();
    disks.sort_by(|a, b| b.1.percent().total_cmp(&a.1.percent()));
    disks.into_iter().take(DISKS_MAX).collect()
}

/// Returns a mount point, with its source if that is local and writable. Read-only images are always full.
fn parse(line: &str) -> Option<(String, Option<&str>)> {
    let (mount, file_system) = line.split_once(" - ")?;
    let path = mount.split(' ').nth(4)?.replace(r"\040", " ").replace(r"\134", r"\");
    let mut fields = file_system.split(' ');
    let (kind, source, options) = (fields.next()?, fields.next()?, fields.next()?);
    let is_device = source.starts_with("/dev/") && source != "/dev/fuse";
    let is_local = is_device || kind == "zfs" || path == "/";
    Some((path, (is_local && options.starts_with("rw")).then_some(source)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_writable_local_device_or_pool_is_listed_once() {
        let mountinfo = r"1 0 8:1 /srv /var/lib/docker rw - ext4 /dev/sda1 rw
2 0 8:1 / / ro shared:1 - ext4 /dev/sda1 rw,discard
3 2 8:17 / /mnt/my\040photos rw - xfs /dev/sdb1 rw
4 2 7:0 / /snap/core ro - squashfs /dev/loop0 ro
5 2 8:33 / /mnt/nas rw - ext4 /dev/sdc1 rw
6 5 0:40 / /mnt/nas rw - nfs4 nas:/data rw
7 2 0:41 / /run rw - tmpfs tmpfs rw
8 2 0:42 / /tank rw - zfs tank rw
9 8 0:43 / /tank/films rw - zfs tank/films rw
cut off";
        let found = collect(&local_mounts(mountinfo), |_| Some(UsedBytes { used: 10, total: 100 }));
        let found: Vec<_> =
            found.iter().map(|(path, it)| (path.as_str(), it.used, it.total)).collect();
        assert_eq!(found, [("/", 10, 100), ("/mnt/my photos", 10, 100), ("/tank", 20, 110)]);
    }
}
