//! The side of a session that has the copies.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::messages::{Checked, Command, Reply, Status, encode_paths, is_closed, write};
use crate::checksum::Checksum;
use crate::files::{allocated_size, open_root};
use crate::journal::{Journal, set_checksums};
use crate::pass::Pass;
use crate::receive::Progress;
use crate::record::{Findings, Listing};
use crate::watch::Cursor;
use crate::wire::{self, RelativePath, invalid};

/// The time between two full scans is this multiple of the duration of a scan, within the bounds below. Full scans find
/// what the watcher cannot see, and damage to the copy.
const SCAN_INTERVAL_FACTOR: u32 = 1000;
const SCAN_INTERVAL_MIN: Duration = Duration::from_secs(600);
const SCAN_INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);

/// How far a copy has followed its original. Start over with a new position if anything else changes the copy.
#[derive(Debug, Clone, Default)]
pub struct Position {
    copy: PathBuf,
    cursor: Option<Cursor>,
    next_scan: Option<Instant>,
    /// Size of the files in bytes, without holes. An estimate between full scans.
    pub size: u64,
    /// Whether `size` is from a scan, and so includes changes that the copy does not have yet.
    is_size_ahead: bool,
    /// The checksum that the copy should have. `None` from a comparison of all files until [`record_checksums`].
    pub(super) checksum: Option<Checksum>,
    pub(super) next_check: Option<Instant>,
    /// Why each update has to compare all files.
    pub unwatched: Option<String>,
}

impl Position {
    /// Returns the position of a copy about which nothing is known. The copy's folder must exist.
    pub fn new(copy: PathBuf) -> Self {
        Self { copy, ..Self::default() }
    }

    /// Returns an upper bound on the copy's size after applying the journal.
    pub fn size_after(&self, journal: &Journal) -> u64 {
        self.size + if self.is_size_ahead { 0 } else { journal.size_of(&self.copy) }
    }

    /// Returns true if [`Self::is_damaged`] would look at the files again.
    pub fn is_check_due(&self) -> bool {
        self.checksum.is_some() && is_due(self.next_check)
    }

    /// Returns true if a check is due, and finds that the copy no longer has its checksum.
    ///
    /// # Errors
    ///
    /// If the copy cannot be read.
    pub fn is_damaged(&mut self) -> io::Result<bool> {
        Ok(self.is_check_due() && Some(self.read_checksum()?) != self.checksum)
    }

    /// Returns the actual checksum of the copy. This is cheaper than a scan, so it is repeated sooner.
    fn read_checksum(&mut self) -> io::Result<Checksum> {
        let start = Instant::now();
        let checksum = Checksum::read(&self.copy)?;
        self.next_check = Some(Instant::now() + start.elapsed() * SCAN_INTERVAL_FACTOR);
        Ok(checksum)
    }

    /// Returns the size and checksum of the files at some paths, as far as they are needed to keep the totals current.
    fn measure(&self, paths: &[PathBuf]) -> io::Result<(u64, Checksum)> {
        let (root, mut size, mut checksum) = (open_root(&self.copy)?, 0, Checksum::default());
        for path in paths {
            if !self.is_size_ahead {
                size += allocated_size(&root, path)?;
            }
            if self.checksum.is_some() {
                checksum = checksum + Checksum::of_subtree(&root, path)?;
            }
        }
        Ok((size, checksum))
    }
}

fn is_due(at: Option<Instant>) -> bool {
    at.is_none_or(|at| at <= Instant::now())
}

/// Stores the checksums of the copies, for [`Summary::mismatch`](crate::Summary::mismatch). Call it after each update.
/// `root` and `at` are the folders of the [`Journal`].
///
/// # Errors
///
/// If a copy cannot be read, or `at` cannot be written.
pub fn record_checksums(root: &Path, at: &Path, positions: &mut [Position]) -> io::Result<()> {
    let mut checksums = Vec::new();
    for position in positions {
        let checksum = position.checksum.map_or_else(|| position.read_checksum(), Ok)?;
        position.checksum = Some(checksum);
        let path = position.copy.strip_prefix(root).unwrap_or(&position.copy);
        checksums.push((RelativePath(path.to_owned()), checksum));
    }
    set_checksums(at, checksums)
}

/// One attempt to update copies from [`serve`](crate::serve). All methods block. After an error, continue with a new
/// session from [`Session::positions`].
#[derive(Debug)]
pub struct Session<R, W> {
    from: R,
    to: W,
    /// The copies, in the order of the sender's folders.
    pub positions: Vec<Position>,
    /// Number of bytes of content that were received.
    pub received: u64,
    checked: Checked,
    /// For each copy, the paths that the last pass replaces.
    touched: Vec<Vec<PathBuf>>,
}

impl<R: Read, W: Write> Session<R, W> {
    /// Waits for the sender. Returns `None` if it closes the stream instead, as older versions do.
    pub fn open((from, to): (R, W), mut positions: Vec<Position>) -> io::Result<Option<Self>> {
        for position in &mut positions {
            if is_due(position.next_scan) || position.is_damaged()? {
                position.cursor = None;
            }
        }
        let (checked, touched) = Default::default();
        let mut session = Self { from, to, positions, received: 0, checked, touched };
        match session.read() {
            Err(error) if is_closed(&error) => Ok(None),
            reply => reply.map(|_| Some(session)),
        }
    }

    /// Asks for the changes. For the last pass, the writers must be paused.
    pub fn check(&mut self, pass: Pass) -> io::Result<()> {
        let since = self.positions.iter().map(|position| position.cursor).collect();
        write(&mut self.to, &Command::Check { since, paused: pass == Pass::Last }, &[])?;
        match self.read()? {
            Reply::Checked(checked) if checked.folders.len() == self.positions.len() => {
                self.checked = checked
            }
            _ => return Err(invalid("unexpected response")),
        }
        Ok(())
    }

    /// Returns the sender's time before the last check.
    pub fn checked_at(&self) -> u64 {
        self.checked.at
    }

    /// Returns true if the last check found no changes.
    pub fn is_unchanged(&self) -> bool {
        self.checked.folders.iter().all(|status| matches!(status, Status::Unchanged(_)))
    }

    /// Returns true if the last check calls for a full scan that later passes need not repeat.
    pub fn needs_scan(&self) -> bool {
        self.checked.folders.iter().any(|status| matches!(status, Status::Unknown(_)))
    }

    /// Returns true if the last check has taken a snapshot, so that the writers can resume before the last pass.
    pub fn is_captured(&self) -> bool {
        self.checked.captured
    }

    /// Collects changed blocks while writers run. Returns true if the copies were current at the last check.
    pub fn early_pass(&mut self, journal: &mut Journal) -> io::Result<bool> {
        let mut is_current = true;
        for (index, status) in self.checked.folders.clone().into_iter().enumerate() {
            is_current &= match status {
                Status::Unchanged(_) => true,
                Status::Changed(_) => {
                    self.receive(journal, index, (Pass::Early, Listing::Changes)).map(|_| false)?
                }
                Status::Unknown(cursor) => self.scan(journal, index, Ok(cursor))?,
                Status::Unwatched(reason) => self.scan(journal, index, Err(reason))?,
            };
        }
        Ok(is_current)
    }

    /// Compares all files of a copy. Returns true if none differs.
    fn scan(
        &mut self,
        journal: &mut Journal,
        index: usize,
        cursor: Result<Cursor, String>,
    ) -> io::Result<bool> {
        let start = Instant::now();
        self.positions[index].cursor = None;
        let paths =
            self.receive(journal, index, (Pass::Early, Listing::Scan))?.differences.into_paths();
        if let (Some(paths), Ok(cursor)) = (&paths, &cursor) {
            write(&mut self.to, &Command::Mark(index), &encode_paths(paths))?;
            self.read()?;
            self.positions[index].cursor = Some(*cursor);
        }
        let is_same = paths.is_some_and(|paths| paths.is_empty());
        let interval =
            (start.elapsed() * SCAN_INTERVAL_FACTOR).clamp(SCAN_INTERVAL_MIN, SCAN_INTERVAL_MAX);
        let position = &mut self.positions[index];
        position.next_scan = Some(Instant::now() + interval);
        (position.unwatched, position.is_size_ahead) = (cursor.err(), !is_same);
        Ok(is_same)
    }

    /// Writes the changes that the last check found to the journal.
    pub fn last_pass(&mut self, journal: &mut Journal) -> io::Result<()> {
        self.touched.clear();
        for index in 0..self.positions.len() {
            let listing = match self.checked.folders.get(index) {
                Some(Status::Unchanged(_) | Status::Changed(_)) => Listing::Changes,
                Some(Status::Unknown(_) | Status::Unwatched(_)) | None => Listing::All,
            };
            let findings = self.receive(journal, index, (Pass::Last, listing))?;
            self.touched.push(findings.roots());
        }
        Ok(())
    }

    /// Ends the session after its last pass. Calls `apply` to apply the journal, and returns the new positions.
    pub fn finish(self, apply: impl FnOnce() -> io::Result<()>) -> io::Result<Vec<Position>> {
        let Self { mut positions, checked, touched, .. } = self;
        let measure = || -> io::Result<Vec<(u64, Checksum)>> {
            positions
                .iter()
                .zip(&touched)
                .map(|(position, paths)| position.measure(paths))
                .collect()
        };
        let before = measure()?;
        apply()?;
        let changes = before.into_iter().zip(measure()?);
        for ((position, status), ((old_size, old), (new_size, new))) in
            positions.iter_mut().zip(checked.folders).zip(changes)
        {
            (position.size, position.is_size_ahead) =
                ((position.size + new_size).saturating_sub(old_size), false);
            position.checksum = position.checksum.map(|total| total + new - old);
            position.cursor = match status {
                Status::Unchanged(cursor) | Status::Changed(cursor) | Status::Unknown(cursor) => {
                    Some(cursor)
                }
                Status::Unwatched(_) => None,
            };
        }
        Ok(positions)
    }

    fn receive(
        &mut self,
        journal: &mut Journal,
        index: usize,
        (pass, listing): (Pass, Listing),
    ) -> io::Result<Findings> {
        write(&mut self.to, &Command::Send(index), &[])?;
        let (position, progress) = (&mut self.positions[index], Progress::default());
        let findings = journal.receive_listing(
            &position.copy,
            (pass, listing),
            (&mut self.from, &mut self.to),
            &progress,
        )?;
        self.received += progress.received.load(Ordering::Relaxed);
        if listing != Listing::Changes {
            (position.size, position.checksum) = (progress.total.load(Ordering::Relaxed), None);
        }
        Ok(findings)
    }

    fn read(&mut self) -> io::Result<Reply> {
        match wire::read(&mut self.from)?.0 {
            Reply::Failed { reason } => Err(io::Error::other(reason)),
            reply => Ok(reply),
        }
    }
}
