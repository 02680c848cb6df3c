//! Copies a folder or file between two containers, and later only what has changed. `muster-sync` needs muster on
//! both sides; this only needs BusyBox, so it works on nodes of any architecture.
//!
//! Both sides list and hash their files. Small files travel with `tar`, and blocks of large ones with `dd`. The target
//! hashes what it has written, so a pass relies neither on the transport nor on an earlier pass.

mod changes;
mod listing;
#[cfg(test)]
mod tests;
mod tree;

use self::changes::{Attribute, Changes, batches, first_difference, is_copy};
use self::listing::{BLOCK_SIZE, Entry};
pub(crate) use self::tree::Tree;
use self::tree::{SyncPoint, read_block};
use crate::error::{Error, Problem, Result};
use crate::frontend::Event;
use crate::shell::pipe;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pass {
    /// The source may change, so the copy may be inconsistent.
    Live,
    /// Nothing may write to the source. The copy is verified and on disk afterwards.
    Last,
}

/// The copy of one volume or path.
pub(crate) struct Transfer {
    name: String,
    source: Tree,
    target: Tree,
    /// The sync before the last scan of the source.
    synced: Option<SyncPoint>,
}

/// A line of a script, and its paths.
type Line<'a> = (String, &'a [&'a [u8]]);

impl Transfer {
    pub(crate) fn new(name: String, source: Tree, target: Tree) -> Self {
        Self { name, source, target, synced: None }
    }

    /// Sends what differs, and returns the number of bytes.
    pub(crate) async fn pass(&mut self, pass: Pass, show: &dyn Fn(Event<'_>)) -> Result<u64> {
        let (name, is_live) = (self.name.clone(), pass == Pass::Live);
        show(Event::Status(&format!("looking for changes in `{name}`")));
        let earlier = self.synced.take();
        if is_live {
            self.synced = self.source.sync().await?;
        }
        let is_unchanged = |old: &Entry, new: &Entry| old.stamp == new.stamp;
        let is_known = |old: &Entry, new: &Entry| {
            is_unchanged(old, new) && earlier.is_some_and(|point| point.covers(old))
        };
        tokio::try_join!(
            self.source.scan(is_live, is_known),
            self.target.scan(false, is_unchanged)
        )?;
        if !self.source.listing.contains_key(&self.source.start) {
            return Err(Error::failed(format!("read `{name}`"), "it no longer exists"));
        }

        let changes = changes::of_content(&self.source.listing, &self.target.listing);
        self.make_room(&changes).await?;
        let sent = self.send(&changes, pass, show).await?;
        // The first name may have disappeared. The comparison finds other failures.
        self.edit(
            changes.links.iter().map(|names| ("ln {} || :".to_owned(), &names[..])).collect(),
        )
        .await?;
        for path in &changes.removed {
            self.target.listing.remove(path);
        }
        for (path, index, _) in changes.blocks {
            self.target.listing.get_mut(path).and_then(|entry| entry.sums.get_mut(index)?.take());
        }

        show(Event::Status(&format!("checking the copy of `{name}`")));
        self.target.scan(false, |_, _| true).await?;
        self.set_attributes().await?;
        self.target.sync().await?;
        if !is_live {
            if let Some(path) =
                first_difference(&self.source.listing, &self.source.list(true).await?, is_unchanged)
            {
                return Err(Problem::StillWritten { name, path }.into());
            }
            if let Some(path) =
                first_difference(&self.source.listing, &self.target.listing, is_copy)
            {
                return Err(Problem::Mismatch { name, path }.into());
            }
        }
        show(Event::Copied {
            name: &name,
            sent,
            n_verified: (!is_live).then_some(self.source.listing.len()),
        });
        Ok(sent)
    }

    /// Runs commands in the target.
    async fn edit(&self, lines: Vec<Line<'_>>) -> Result<()> {
        let weigh = |(line, paths): &Line<'_>| {
            (line.len() + paths.iter().map(|path| path.len()).sum::<usize>(), 0)
        };
        for batch in batches(&lines, weigh) {
            let mut script = self.target.script();
            for (line, paths) in batch {
                script.line(line, paths);
            }
            script.call(&*self.target.shell, &format!("write to {}", self.target.name)).await?;
        }
        Ok(())
    }

    async fn make_room(&self, changes: &Changes<'_>) -> Result<()> {
        let removed: Vec<&[u8]> = changes.removed.iter().map(Vec::as_slice).collect();
        let mut lines = for_all("rm -rf", &removed);
        lines.extend(for_all("mkdir -p", &changes.folders));
        for (path, size) in &changes.resized {
            lines.push((format!("truncate -s {size} {{}}"), std::slice::from_ref(path)));
        }
        self.edit(lines).await
    }

    async fn send(
        &self,
        changes: &Changes<'_>,
        pass: Pass,
        show: &dyn Fn(Event<'_>),
    ) -> Result<u64> {
        let Self { name, source, target, synced: _ } = self;
        let whole =
            batches(&changes.whole, |(path, size)| (path.len(), *size)).into_iter().map(|batch| {
                let paths: Vec<&[u8]> = batch.iter().map(|(path, _)| *path).collect();
                let (mut reader, mut writer) = (source.script(), target.script());
                reader.line("tar -c -f - --no-recursion {}", &paths);
                writer.line("tar -x -f - --numeric-owner", &[]);
                (reader, writer)
            });
        let blocks = batches(&changes.blocks, |(path, _, len)| (path.len(), *len)).into_iter().map(
            |batch| {
                let (mut reader, mut writer) = (source.script(), target.script());
                for (path, index, len) in batch {
                    // Zeros in place of a file that has disappeared keep the later blocks aligned.
                    reader.line(
                        &format!("{} || head -c {len} /dev/zero", read_block(*index, *len)),
                        &[path],
                    );
                    let range = format!("seek={} count={len}", *index as u64 * BLOCK_SIZE);
                    let flags =
                        "iflag=fullblock,count_bytes oflag=seek_bytes conv=notrunc status=none";
                    writer.line(&format!("dd of={{}} bs=64k {range} {flags}"), &[path]);
                }
                (reader, writer)
            },
        );
        let sizes = changes.whole.iter().map(|(_, size)| size);
        let total: u64 = sizes.chain(changes.blocks.iter().map(|(_, _, len)| len)).sum();
        let (action, mut sent) = (format!("copy `{name}` to {}", target.name), 0);
        if total > 0 {
            show(Event::Sending(name, 0, total));
        }
        for (reader, writer) in whole.chain(blocks) {
            let count = |bytes| {
                sent += bytes;
                show(Event::Sending(name, total.min(sent), total));
            };
            let (read, written) =
                pipe((&*source.shell, &reader), (&*target.shell, &writer), &action, count).await?;
            // `tar` gives up on a file that shrinks. The next pass sends the rest.
            if pass == Pass::Last || read.is_success {
                read.check(&action)?;
                written.check(&action)?;
            }
        }
        Ok(total)
    }

    async fn set_attributes(&mut self) -> Result<()> {
        let missing = changes::of_attributes(&self.source.listing, &self.target.listing);
        if missing.is_empty() {
            return Ok(());
        }
        let command = |attribute: &Attribute| match attribute {
            Attribute::Owner((uid, gid)) => format!("chown -h {uid}:{gid}"),
            Attribute::Mode(mode) => format!("chmod {mode:05o}"),
            Attribute::Time(time) => format!("touch -c -d @{time}"),
        };
        self.edit(
            missing
                .iter()
                .flat_map(|(attribute, paths)| for_all(&command(attribute), paths))
                .collect(),
        )
        .await?;
        self.target.scan(false, |_, _| true).await
    }
}

/// Returns the lines that run a command on any number of paths.
fn for_all<'a>(command: &str, paths: &'a [&'a [u8]]) -> Vec<Line<'a>> {
    let batches = batches(paths, |path| (path.len(), 0));
    batches.into_iter().map(|paths| (format!("{command} {{}}"), paths)).collect()
}
