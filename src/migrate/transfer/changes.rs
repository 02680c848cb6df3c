//! Decides how to make the target equal to the source. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::listing::{Entry, Kind, Listing};

/// The sum of a block of zeros. Such blocks stay holes in a new file.
const ZERO_BLOCK: u128 = 0xb5cf_a9d6_c8fe_bd61_8f91_ac28_43d5_0a1c;
/// Maximum bytes of paths in a script, which is below the limit for the arguments of a program.
const PATH_BYTES_MAX: usize = 100_000;
/// Maximum bytes of data in a batch, so that it ends within the timeout on a slow line.
const DATA_BYTES_MAX: u64 = 256 << 20;

/// Changes to names and contents, in the order in which they are made.
#[derive(Debug, Default)]
pub(super) struct Changes<'a> {
    pub(super) removed: Vec<Vec<u8>>,
    pub(super) folders: Vec<&'a [u8]>,
    /// Large files that are new or have another size.
    pub(super) resized: Vec<(&'a [u8], u64)>,
    /// Entries that are sent as a whole, with their sizes.
    pub(super) whole: Vec<(&'a [u8], u64)>,
    /// The path, index and length of blocks.
    pub(super) blocks: Vec<(&'a [u8], usize, u64)>,
    /// The existing and the new name of hard links.
    pub(super) links: Vec<[&'a [u8]; 2]>,
}

pub(super) fn of_content<'a>(source: &'a Listing, target: &Listing) -> Changes<'a> {
    let (mut changes, mut kept) = (Changes::default(), BTreeSet::new());
    for (path, entry) in source {
        let old = target.get(path).filter(|old| match &entry.kind {
            Kind::HardLink(first) => old.kind == entry.kind && kept.contains(first),
            Kind::Folder | Kind::File | Kind::Symlink | Kind::Special(..) => {
                entry.is_large() && old.is_large() || has_same_content(entry, old)
            }
        });
        kept.extend(old.map(|_| path));
        if entry.is_large() {
            if old.is_none_or(|old| old.stamp.size != entry.stamp.size) {
                changes.resized.push((path, entry.stamp.size));
            }
            for (index, sum) in entry.sums.iter().enumerate() {
                if sum != old.and_then(|old| old.sums.get(index)).unwrap_or(&Some(ZERO_BLOCK)) {
                    changes.blocks.push((path, index, entry.block_len(index)));
                }
            }
        } else if old.is_none() {
            match &entry.kind {
                Kind::Folder => changes.folders.push(path),
                Kind::HardLink(first) => changes.links.push([first, path]),
                Kind::File | Kind::Symlink | Kind::Special(..) => {
                    changes.whole.push((path, entry.stamp.size))
                }
            }
        }
    }
    changes.removed = target.keys().filter(|path| !kept.contains(path)).cloned().collect();
    changes
}

fn has_same_content(a: &Entry, b: &Entry) -> bool {
    a.kind == b.kind && a.sums == b.sums && !a.sums.contains(&None)
}

/// An attribute to set. A new owner clears the setuid bit, so it comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Attribute {
    Owner((u32, u32)),
    Mode(u32),
    Time(i64),
}

/// Returns the paths that need each attribute.
pub(super) fn of_attributes<'a>(
    source: &'a Listing,
    target: &Listing,
) -> BTreeMap<Attribute, Vec<&'a [u8]>> {
    let mut all = BTreeMap::<_, Vec<&[u8]>>::new();
    for (path, entry) in source {
        let old = target.get(path).filter(|old| old.kind == entry.kind);
        for attribute in old.into_iter().flat_map(|old| missing_attributes(entry, old)) {
            all.entry(attribute).or_default().push(path);
        }
    }
    all
}

fn missing_attributes(entry: &Entry, old: &Entry) -> impl Iterator<Item = Attribute> {
    let is_link = matches!(entry.kind, Kind::Symlink | Kind::HardLink(_));
    let has_new_owner = entry.owner != old.owner;
    // Neither `tar` nor every file system can store other times.
    let is_usual_time = (0..=i32::MAX.into()).contains(&entry.stamp.mtime);
    let all = [
        (has_new_owner, Attribute::Owner(entry.owner)),
        (!is_link && (has_new_owner || entry.mode != old.mode), Attribute::Mode(entry.mode)),
        (
            !is_link && is_usual_time && entry.stamp.mtime != old.stamp.mtime,
            Attribute::Time(entry.stamp.mtime),
        ),
    ];
    all.into_iter().filter_map(|(is_missing, attribute)| is_missing.then_some(attribute))
}

/// Returns true if an entry is a verified copy of another.
pub(super) fn is_copy(entry: &Entry, copy: &Entry) -> bool {
    has_same_content(entry, copy) && missing_attributes(entry, copy).next().is_none()
}

/// Returns a path that only one listing has, or at which they differ.
pub(super) fn first_difference(
    a: &Listing,
    b: &Listing,
    is_equal: impl Fn(&Entry, &Entry) -> bool,
) -> Option<String> {
    let differs =
        |path: &&Vec<u8>| a.get(*path).zip(b.get(*path)).is_none_or(|(a, b)| !is_equal(a, b));
    // Backwards, to name a file rather than its folder.
    a.keys()
        .chain(b.keys())
        .rev()
        .find(differs)
        .map(|path| String::from_utf8_lossy(path).into_owned())
}

/// Splits work into scripts. `weigh` returns the bytes of paths and of data of an item.
pub(super) fn batches<T>(all: &[T], weigh: impl Fn(&T) -> (usize, u64)) -> Vec<&[T]> {
    let (mut batches, mut start, mut path_bytes, mut data_bytes) = (Vec::new(), 0, 0, 0);
    for (index, item) in all.iter().enumerate() {
        let (path, data) = weigh(item);
        path_bytes += path + size_of::<usize>() + 1;
        data_bytes += data;
        if path_bytes >= PATH_BYTES_MAX || data_bytes >= DATA_BYTES_MAX || index + 1 == all.len() {
            batches.push(&all[start..=index]);
            (start, path_bytes, data_bytes) = (index + 1, 0, 0);
        }
    }
    batches
}
