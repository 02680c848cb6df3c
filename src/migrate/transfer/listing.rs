//! The files of one side of a transfer, as `stat` reports them. Pure.

use std::collections::BTreeMap;

/// Larger files are compared and sent in blocks of this many bytes. Each block costs two processes.
pub(super) const BLOCK_SIZE: u64 = 4 << 20;
/// The format for `stat`. A path can contain any byte, but never two slashes in a row.
pub(super) const FORMAT: &str = "%f %u %g %s %Y %Z %d %i %h %t:%T %n//";
const TYPE_MASK: u32 = 0o170_000;
const SOCKET: u32 = 0o140_000;

/// Entries by path, which starts with `.`. A folder comes before its content.
pub(super) type Listing = BTreeMap<Vec<u8>, Entry>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Folder,
    File,
    Symlink,
    /// A further name of the file at this path.
    HardLink(Vec<u8>),
    /// A pipe or device, with its type and numbers.
    Special(u32, String),
}

/// The values that show whether a file has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) size: u64,
    pub(super) mtime: i64,
    pub(super) ctime: i64,
    pub(super) device: u64,
    inode: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) kind: Kind,
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    pub(super) stamp: Stamp,
    /// The MD5 sum of each block, or of the target of a link. `None` until it is known.
    pub(super) sums: Vec<Option<u128>>,
}

impl Entry {
    pub(super) fn is_large(&self) -> bool {
        self.sums.len() > 1
    }

    pub(super) fn block_len(&self, index: usize) -> u64 {
        (self.stamp.size - index as u64 * BLOCK_SIZE).min(BLOCK_SIZE)
    }
}

/// Parses the output of `stat`. Leaves out sockets, which are useless without their server.
pub(super) fn parse(mut output: &[u8]) -> Option<Listing> {
    let (mut listing, mut linked) = (Listing::new(), BTreeMap::<_, Vec<&[u8]>>::new());
    while !output.is_empty() {
        let end = output.windows(3).position(|bytes| bytes == b"//\n")?;
        let (fields, path) =
            output[..end].split_at(output[..end].iter().position(|byte| *byte == b'.')?);
        output = &output[end + 3..];
        let fields: Vec<&str> = str::from_utf8(fields).ok()?.split_whitespace().collect();
        let [mode, uid, gid, size, mtime, ctime, device, inode, n_links, numbers] = fields[..]
        else {
            return None;
        };
        let mode = u32::from_str_radix(mode, 16).ok()?;
        // BusyBox prints times before 1970 as unsigned numbers.
        let time = |text: &str| text.parse::<i128>().ok().map(|time| time as i64);
        let stamp = Stamp {
            size: size.parse().ok()?,
            mtime: time(mtime)?,
            ctime: time(ctime)?,
            device: device.parse().ok()?,
            inode: inode.parse().ok()?,
        };
        let (kind, n_sums) = match mode & TYPE_MASK {
            0o040_000 => (Kind::Folder, 0),
            0o100_000 => (Kind::File, stamp.size.div_ceil(BLOCK_SIZE).try_into().ok()?),
            0o120_000 => (Kind::Symlink, 1),
            SOCKET => continue,
            other => (Kind::Special(other, numbers.to_owned()), 0),
        };
        if kind != Kind::Folder && n_links != "1" {
            linked.entry((stamp.device, stamp.inode)).or_default().push(path);
        }
        let owner = (uid.parse().ok()?, gid.parse().ok()?);
        listing.insert(
            path.to_vec(),
            Entry { kind, mode: mode & !TYPE_MASK, owner, stamp, sums: vec![None; n_sums] },
        );
    }
    for paths in linked.values() {
        let first = paths.iter().min()?;
        for path in paths.iter().filter(|path| *path != first) {
            let entry = listing.get_mut(*path)?;
            (entry.kind, entry.sums) = (Kind::HardLink(first.to_vec()), Vec::new());
        }
    }
    Some(listing)
}
