//! Lists and hashes the files of one side of a transfer. Changes none.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::changes::batches;
use super::listing::{self, Entry, FORMAT, Kind, Listing};
use crate::error::{Error, Result};
use crate::shell::{Script, Shell};

/// The magic numbers of ext4, XFS and Btrfs. After a sync, they record the time of the next change to a file, even
/// through mapped memory.
const RELIABLE_FILE_SYSTEMS: [&str; 3] = ["ef53", "58465342", "9123683e"];
/// Maximum number of processes that hash the files of a tree.
const HASHERS_MAX: usize = 4;

/// A folder or file in a container.
pub(crate) struct Tree {
    pub(super) shell: Rc<dyn Shell>,
    /// Describes it in errors.
    pub(super) name: String,
    folder: String,
    /// `.` for the whole folder, or `./NAME`.
    pub(super) start: Vec<u8>,
    pub(super) listing: Listing,
}

/// A time in seconds before which all changes on a device have a timestamp.
#[derive(Debug, Clone, Copy)]
pub(super) struct SyncPoint {
    time: i64,
    device: u64,
}

impl SyncPoint {
    /// Returns true if any later change to the file will change its stamp. File times lag behind the clock by a tick.
    pub(super) fn covers(self, entry: &Entry) -> bool {
        entry.stamp.device == self.device && entry.stamp.ctime < self.time - 1
    }
}

impl Tree {
    pub(crate) fn new(
        shell: Rc<dyn Shell>,
        name: String,
        folder: String,
        file: Option<&str>,
    ) -> Self {
        let start = file.map_or_else(|| ".".to_owned(), |file| format!("./{file}")).into_bytes();
        Self { shell, name, folder, start, listing: Listing::new() }
    }

    pub(super) fn script(&self) -> Script {
        Script::within(&self.folder)
    }

    fn invalid_output(&self) -> Error {
        Error::failed(format!("read {}", self.name), "the helper container sent invalid output")
    }

    /// Runs a script. While the source runs, files may disappear at any time.
    async fn read(&self, script: &Script, is_live: bool) -> Result<Vec<u8>> {
        let action = format!("read {}", self.name);
        let (exit, output) = script.attempt(&*self.shell, &action).await?;
        let is_gone =
            |line: &String| line.contains("No such file") || line.contains("Not a directory");
        if !(is_live && exit.lines().iter().all(is_gone)) {
            exit.check(&action)?;
        }
        Ok(output)
    }

    /// Returns the used space in bytes.
    pub(crate) async fn size(&self) -> Result<u64> {
        let output = self.read(self.script().line("du -sk {}", &[&self.start]), true).await?;
        let output = String::from_utf8_lossy(&output);
        let kib = output.split_whitespace().next().and_then(|size| size.parse::<u64>().ok());
        kib.map(|kib| kib * 1024).ok_or_else(|| self.invalid_output())
    }

    /// Returns true if there is more than empty folders and sockets.
    pub(crate) async fn has_files(&self) -> Result<bool> {
        let find = "find {} ! -type d ! -type s -print -quit";
        Ok(!self.read(self.script().line(find, &[&self.start]), false).await?.is_empty())
    }

    /// Returns the files as a tar archive.
    pub(crate) async fn archive(&self) -> Result<Vec<u8>> {
        self.read(self.script().line("tar -c -h -f - {}", &[&self.start]), false).await
    }

    /// Writes all changes to disk. Returns `None` if the timestamps of the file system prove nothing.
    pub(super) async fn sync(&self) -> Result<Option<SyncPoint>> {
        let line = "date +%s; stat -c %d {}; stat -f -c %t {}; sync -f {}";
        let output = self.read(self.script().line(line, &[&self.start]), false).await?;
        let output = String::from_utf8_lossy(&output);
        let [time, device, kind] = output.lines().collect::<Vec<_>>()[..] else {
            return Err(self.invalid_output());
        };
        let point = time.parse().ok().zip(device.parse().ok());
        Ok(point
            .filter(|_| RELIABLE_FILE_SYSTEMS.contains(&kind))
            .map(|(time, device)| SyncPoint { time, device }))
    }

    pub(super) async fn list(&self, is_live: bool) -> Result<Listing> {
        let line = format!("[ ! -e {{}} ] || find {{}} -print0 | xargs -0 stat -c '{FORMAT}'");
        let output = self.read(self.script().line(&line, &[&self.start]), is_live).await?;
        listing::parse(&output).ok_or_else(|| self.invalid_output())
    }

    /// Lists the files again, and hashes all except those for which `is_known` accepts the old and the new entry.
    pub(super) async fn scan(
        &mut self,
        is_live: bool,
        is_known: impl Fn(&Entry, &Entry) -> bool,
    ) -> Result<()> {
        let mut listing = self.list(is_live).await?;
        let mut missing = Vec::new();
        for (path, entry) in &mut listing {
            if let Some(old) = self
                .listing
                .remove(path)
                .filter(|old| old.kind == entry.kind && is_known(old, entry))
            {
                entry.sums.iter_mut().zip(old.sums).for_each(|(new, old)| *new = old);
            }
            let unknown = (0..entry.sums.len()).filter(|index| entry.sums[*index].is_none());
            missing.extend(unknown.map(|index| (path.clone(), index)));
        }
        self.listing = listing;
        let batches =
            batches(&missing, |(path, index)| (path.len(), self.listing[path].block_len(*index)));
        let sums = stream::iter(batches).map(|batch| self.hash(batch, is_live));
        let sums: Vec<Option<u128>> = sums.buffered(HASHERS_MAX).try_concat().await?;
        for ((path, index), sum) in missing.iter().zip(sums) {
            self.listing.get_mut(path).expect("the path is from this listing").sums[*index] = sum;
        }
        Ok(())
    }

    /// Returns the sum of each block. The script prints `SUM  PATH` for files with plain names, which share a process,
    /// and `SUM  -NUMBER` for the rest.
    async fn hash(&self, blocks: &[(Vec<u8>, usize)], is_live: bool) -> Result<Vec<Option<u128>>> {
        let (mut script, mut plain, mut keys) = (self.script(), Vec::new(), Vec::new());
        for (number, (path, index)) in blocks.iter().enumerate() {
            let entry = &self.listing[path];
            let reader = if entry.kind == Kind::Symlink {
                "readlink {}".to_owned()
            } else if entry.is_large() || path.iter().any(|byte| b"\n\r\\".contains(byte)) {
                read_block(*index, entry.block_len(*index))
            } else {
                plain.push(path.as_slice());
                keys.push(path.clone());
                continue;
            };
            script.line(
                &format!("sum=$({reader} | md5sum) && echo \"$sum\"{number} || failed=1"),
                &[path],
            );
            keys.push(format!("-{number}").into_bytes());
        }
        if !plain.is_empty() {
            script.line("md5sum {}", &plain);
        }
        let output = self.read(script.line("exit ${failed:-0}", &[]), is_live).await?;
        let sums = output.split(|byte| *byte == b'\n').filter_map(|line| {
            let (sum, key) = line.split_at_checked(32)?;
            Some((
                key.strip_prefix(b"  ")?,
                u128::from_str_radix(str::from_utf8(sum).ok()?, 16).ok()?,
            ))
        });
        let sums: BTreeMap<&[u8], u128> = sums.collect();
        Ok(keys.iter().map(|key| sums.get(key.as_slice()).copied()).collect())
    }
}

/// Returns the command that prints a block.
pub(super) fn read_block(index: usize, len: u64) -> String {
    let offset = index as u64 * listing::BLOCK_SIZE;
    format!("dd if={{}} bs=64k skip={offset} count={len} iflag=skip_bytes,count_bytes status=none")
}
