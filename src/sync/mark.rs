//! Tells a folder from another folder at the same path, and from an earlier state of itself.
//!
//! The label is an extended attribute of the folder, because programs such as PostgreSQL refuse a folder that contains
//! a file of ours. Where no label can be written, the folder's creation time or inode has to do.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, XattrFlags, fsetxattr, getxattr, statx};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::files::is_on_fuse;

/// Names of the attribute. Containers cannot see the first, but only root outside a user namespace can write it.
pub(crate) const ATTRIBUTES: [&str; 2] = ["trusted.muster.id", "user.muster.id"];
/// Maximum length of a label's value in bytes.
const LABEL_MAX: usize = 64;

/// The identity of a folder or file at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    label: Option<Label>,
    /// Creation time in seconds since 1970 and nanoseconds, if the file system has one.
    pub created: Option<(i64, u32)>,
    inode: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Label {
    id: u64,
    sequence: u64,
}

/// How a folder relates to one that was seen before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Likeness {
    /// The folder that was seen before.
    Same,
    /// An earlier state of the folder that was seen before.
    Older,
    /// A different folder.
    Other,
}

impl Mark {
    /// Reads the mark of a folder or file. Follows links, as a bind mount does.
    ///
    /// # Errors
    ///
    /// If it does not exist, or its disk fails.
    pub fn read(path: &Path) -> io::Result<Self> {
        let (created, inode) =
            match statx(CWD, path, AtFlags::empty(), StatxFlags::BTIME | StatxFlags::INO) {
                Ok(found) => {
                    let is_known = found.stx_mask & StatxFlags::BTIME.bits() != 0;
                    let created = (found.stx_btime.tv_sec, found.stx_btime.tv_nsec);
                    (is_known.then_some(created), found.stx_ino)
                }
                Err(Errno::NOSYS) => (None, rustix::fs::stat(path)?.st_ino),
                Err(error) => return Err(error.into()),
            };
        Ok(Self { label: Label::read(path)?, created, inode })
    }

    /// Labels a folder, or raises its sequence number. Returns the mark once it is on the disk. A file is not labelled,
    /// because editors replace it, and a disk that is full or read-only keeps the label that it has.
    ///
    /// # Errors
    ///
    /// Like [`Mark::read`].
    pub fn advance(path: &Path) -> io::Result<Self> {
        if !path.metadata()?.is_dir() {
            return Self::read(path);
        }
        let folder = File::open(path)?;
        let (label, flags) = match Label::read(path)? {
            // A FUSE server may ignore the sync, so that a power cut would look like a rollback.
            Some(_) if is_on_fuse(&folder)? => return Self::read(path),
            Some(Label { id, sequence }) => {
                (Label { id, sequence: sequence.saturating_add(1) }, XattrFlags::REPLACE)
            }
            None => {
                (Label { id: RandomState::new().hash_one(()), sequence: 1 }, XattrFlags::CREATE)
            }
        };
        let value = format!("{:016x} {}", label.id, label.sequence);
        for name in ATTRIBUTES {
            // If the attribute exists, somebody has labelled the folder through another path meanwhile.
            if matches!(
                fsetxattr(&folder, name, value.as_bytes(), flags),
                Ok(()) | Err(Errno::EXIST)
            ) {
                folder.sync_all()?;
                break;
            }
        }
        Self::read(path)
    }

    /// Returns true if [`Mark::advance`] has labelled the folder.
    pub fn is_labelled(&self) -> bool {
        self.label.is_some()
    }

    /// Returns true if the folder that is found now was created at another time. With the same label, the folder is a
    /// copy.
    pub fn is_recreated(&self, found: &Self) -> bool {
        self.created.zip(found.created).is_some_and(|(before, now)| before != now)
    }

    /// Compares what is found now with this earlier mark.
    pub fn compare(&self, found: &Self) -> Likeness {
        let is_same = match (self.label, found.label) {
            (Some(known), Some(now)) if known.id == now.id && now.sequence < known.sequence => {
                return Likeness::Older;
            }
            (Some(known), now) => now.is_some_and(|now| now.id == known.id),
            // Some file systems renumber inodes on every mount.
            (None, _) if self.created.is_some() => self.created == found.created,
            (None, _) => self.inode == found.inode,
        };
        if is_same { Likeness::Same } else { Likeness::Other }
    }
}

impl Label {
    fn read(path: &Path) -> io::Result<Option<Self>> {
        let mut value = [0; LABEL_MAX];
        for name in ATTRIBUTES {
            match getxattr(path, name, value.as_mut_slice()) {
                Ok(length) => return Ok(Self::parse(&value[..length])),
                Err(
                    Errno::NODATA | Errno::OPNOTSUPP | Errno::PERM | Errno::ACCESS | Errno::RANGE,
                ) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }

    fn parse(value: &[u8]) -> Option<Self> {
        let (id, sequence) = str::from_utf8(value).ok()?.split_once(' ')?;
        Some(Self { id: u64::from_str_radix(id, 16).ok()?, sequence: sequence.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn mark(label: Option<(u64, u64)>, created: Option<i64>, inode: u64) -> Mark {
        let label = label.map(|(id, sequence)| Label { id, sequence });
        Mark { label, created: created.map(|seconds| (seconds, 0)), inode }
    }

    #[test]
    fn label_decides_before_creation_time_and_inode() {
        let cases = [
            (mark(Some((1, 5)), Some(1), 1), mark(Some((1, 6)), Some(2), 2), Likeness::Same),
            (mark(Some((1, 5)), Some(1), 1), mark(Some((1, 4)), Some(1), 1), Likeness::Older),
            (mark(Some((1, 5)), Some(1), 1), mark(Some((2, 5)), Some(1), 1), Likeness::Other),
            (mark(Some((1, 5)), Some(1), 1), mark(None, Some(1), 1), Likeness::Other),
            (mark(None, Some(1), 1), mark(Some((1, 1)), Some(1), 2), Likeness::Same),
            (mark(None, Some(1), 1), mark(None, Some(2), 1), Likeness::Other),
            (mark(None, None, 1), mark(None, None, 1), Likeness::Same),
            (mark(None, None, 1), mark(None, None, 2), Likeness::Other),
        ];
        for (known, found, expected) in cases {
            assert_eq!(known.compare(&found), expected, "{known:?} {found:?}");
        }
    }

    #[test]
    fn mark_follows_a_renamed_folder_and_adds_no_file() {
        let top = tempfile::tempdir().unwrap();
        let [data, moved] = ["data", "moved"].map(|name| top.path().join(name));
        fs::create_dir(&data).unwrap();
        let [first, second] = [(); 2].map(|()| Mark::advance(&data).unwrap());
        assert_eq!(second.compare(&first), Likeness::Older);
        assert_eq!(fs::read_dir(&data).unwrap().count(), 0);

        fs::rename(&data, &moved).unwrap();
        fs::create_dir(&data).unwrap();
        assert_eq!(first.compare(&Mark::read(&moved).unwrap()), Likeness::Same);
        assert_eq!(first.compare(&Mark::read(&data).unwrap()), Likeness::Other);
    }
}
