//! The side of a session that has the originals.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::messages::{Checked, Command, Reply, Status, decode_paths, is_closed, write};
use crate::list::Source;
use crate::pass::Pass;
use crate::send::{fail, send_source};
use crate::watch::{Checkpoint, Cursor, Watcher};
use crate::wire::{self, invalid};

/// Answers a [`Session`](crate::Session) until it ends. `peer` identifies its copies, and `now` dates them.
///
/// # Errors
///
/// Like [`send`](crate::send()).
pub fn serve(
    watcher: Option<&Watcher>,
    (peer, folders): (&str, &[PathBuf]),
    now: impl Fn() -> u64,
    (mut from, mut to): (impl Read + Send, impl Write),
) -> io::Result<()> {
    let (mut sources, mut snapshots): (Vec<Source>, Vec<_>) = Default::default();
    let unknown = || invalid("there is no such folder");
    write(&mut to, &Reply::Ready, &[])?;
    loop {
        let (command, bytes) = match wire::read(&mut from) {
            Err(error) if is_closed(&error) => return Ok(()),
            message => message?,
        };
        match command {
            Command::Check { since, paused } => {
                let (at, pass) = (now(), if paused { Pass::Last } else { Pass::Early });
                let checks = folders.iter().zip(since);
                let checks = checks.map(|(path, since)| check(watcher, path, (peer, since), pass));
                let folders;
                (sources, folders) = match checks.collect() {
                    Ok(found) => found,
                    Err(error) => return fail(&mut to, error),
                };
                let all =
                    sources.iter().map(|source| paused.then(|| source.snapshot()).transpose());
                // Without snapshots, the writers stay paused.
                snapshots = all.collect::<io::Result<_>>().unwrap_or_default();
                let captured = paused && !snapshots.is_empty();
                write(&mut to, &Reply::Checked(Checked { at, folders, captured }), &[])?;
            }
            Command::Send(index) => {
                let snapshot = snapshots.get_mut(index).and_then(Option::take);
                send_source(sources.get(index).ok_or_else(unknown)?, snapshot, &mut from, &mut to)?;
            }
            Command::Mark(index) => {
                let (watcher, path) = watcher.zip(folders.get(index)).ok_or_else(unknown)?;
                watcher.mark(path, decode_paths(&bytes)?);
                write(&mut to, &Reply::Ready, &[])?;
            }
        }
    }
}

fn check(
    watcher: Option<&Watcher>,
    path: &Path,
    reader: (&str, Option<Cursor>),
    pass: Pass,
) -> io::Result<(Source, Status)> {
    let source = Source::open(path, SystemTime::now())?;
    let watcher = watcher.ok_or_else(|| "inotify is not available".to_owned());
    match watcher.and_then(|watcher| watcher.checkpoint((path, &source.root), reader, pass)) {
        Ok(Checkpoint { cursor, changes, synced }) => {
            let status = match &changes {
                Some(changes) if changes.is_empty() => Status::Unchanged(cursor),
                Some(_) => Status::Changed(cursor),
                None => Status::Unknown(cursor),
            };
            Ok((Source { synced, selection: changes, ..source }, status))
        }
        Err(reason) => source.sync().map(|()| (source, Status::Unwatched(reason))),
    }
}
