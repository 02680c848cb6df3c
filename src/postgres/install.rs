//! Adds a stream of the write-ahead log to a copy of a data directory, so that crash recovery replays it.
//!
//! Copy and stream are both beginnings of the same log, and the longer one has every confirmed commit. Mixing them
//! would lose commits: a segment of a stream that is behind would cut off the copy's own log.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use crate::Folder;
use crate::wal::{Layout, Reader, Record, number, parse_name, segment_name, segment_size};

/// Value of `state` in `pg_control` after a clean shutdown. Such a server replays nothing.
const SHUT_DOWN: u64 = 1;
/// PostgreSQL keeps the content of `pg_control` within one sector.
const CONTROL_MAX: u64 = 512;
/// Name of a segment until it is complete.
const TEMPORARY: &str = "muster.tmp";

/// A received log.
#[derive(Debug, Clone, Copy)]
pub struct Received<'a> {
    /// The folder of the stream.
    pub folder: &'a Path,
    /// A position that the receiver has [confirmed](crate::Confirmations). Without it, a log that has lost its end would
    /// look complete.
    pub confirmed: u64,
}

/// Adds as much of `log` as continues the data directory at `path` in `volume`. Returns why confirmed commits may be
/// missing nevertheless. Can be repeated after a crash.
///
/// # Errors
///
/// If a disk fails or is full, so that another attempt may succeed.
pub fn install(volume: &Path, path: &str, log: Received<'_>) -> io::Result<Option<String>> {
    with_log(volume, path, log, Log::install)
}

/// Like [`install`], but changes nothing.
///
/// # Errors
///
/// If a disk fails.
pub fn check(volume: &Path, path: &str, log: Received<'_>) -> io::Result<Option<String>> {
    with_log(volume, path, log, |log| log.read(Stream::Ended)?.result())
}

/// Like [`check`], for a log that is still being received. Ignores whatever follows the confirmed position.
///
/// # Errors
///
/// If a disk fails.
pub fn check_live(volume: &Path, path: &str, log: Received<'_>) -> io::Result<Option<String>> {
    with_log(volume, path, log, |log| log.read(Stream::Live)?.result())
}

fn with_log(
    volume: &Path,
    path: &str,
    log: Received<'_>,
    action: fn(&Log) -> io::Result<()>,
) -> io::Result<Option<String>> {
    let run = || {
        let data = Folder::open(volume)?.below(path)?;
        action(&Log::open(&data, Folder::open(log.folder)?, log.confirmed)?)
    };
    match run() {
        Ok(()) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(Some(error.to_string())),
        Err(error) if is_missing(&error) => Ok(Some(format!("cannot open the log: {error}"))),
        Err(error) => Err(error),
    }
}

/// Returns true if a folder is gone, or something else is in its place.
fn is_missing(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let expected = [Errno::NOENT, Errno::NOTDIR, Errno::LOOP, Errno::XDEV];
    Errno::from_io_error(error).is_some_and(|errno| expected.contains(&errno))
}

/// Returns true if the content of `pg_control` ends in its checksum. The length differs between versions.
fn has_valid_checksum(control: &[u8]) -> bool {
    let mut lengths = (52..control.len().saturating_sub(3)).step_by(4);
    lengths.any(|at| u64::from(crc32c::crc32c(&control[..at])) == number(&control[at..at + 4]))
}

fn damage(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

struct Log {
    /// The copy's `pg_wal`.
    own: Folder,
    stream: Folder,
    /// See [`Received::confirmed`].
    confirmed: u64,
    layout: Layout,
    /// Where recovery of the copy begins.
    redo: u64,
    is_shut_down: bool,
}

/// Whether the receiver is still writing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stream {
    Live,
    Ended,
}

/// What a stream adds to a copy.
struct Continuation {
    /// The last record in the copy's own log.
    copied: Record,
    /// The last record that recovery would reach with the stream.
    last: Record,
    /// Why commits may be missing after that.
    problem: Option<String>,
}

impl Continuation {
    fn result(self) -> io::Result<()> {
        self.problem.map_or(Ok(()), |problem| Err(damage(problem)))
    }
}

impl Log {
    fn open(data: &Folder, stream: Folder, confirmed: u64) -> io::Result<Self> {
        let mut control = Vec::new();
        if let Some(file) = data.read("global/pg_control")? {
            file.take(CONTROL_MAX).read_to_end(&mut control)?;
        }
        let own = data.below("pg_wal")?;
        let name = own.names()?.into_iter().find(|name| segment_name(name).is_some());
        let file = name.map(|name| own.read(&name)).transpose()?.flatten();
        let size = file.map(|file| file.metadata()).transpose()?.map(|it| it.len());
        let Some(segment_size) = size.and_then(segment_size).filter(|_| !control.is_empty()) else {
            return Err(damage("the copy has no data directory"));
        };
        if !has_valid_checksum(&control) {
            return Err(damage("the copy's `pg_control` is damaged"));
        }
        let (system, timeline) = (number(&control[..8]), number(&control[48..52]) as u32);
        let (redo, is_shut_down) =
            (number(&control[40..48]), number(&control[16..20]) == SHUT_DOWN);
        Ok(Self {
            own,
            stream,
            confirmed,
            layout: Layout { system, timeline, segment_size },
            redo,
            is_shut_down,
        })
    }

    fn install(&self) -> io::Result<()> {
        let (size, found) = (self.layout.segment_size, self.read(Stream::Ended)?);
        let (start, end) = (found.copied.start, found.last.end);
        if end > found.copied.end {
            // In this order, each step leaves a longer beginning of the log.
            (start / size..=(end - 1) / size).try_for_each(|segment| self.add(segment, end))?;
        }
        found.result()
    }

    fn read(&self, stream: Stream) -> io::Result<Continuation> {
        let mut reader = Reader::new(self.layout, self.redo, |segment| self.own_segment(segment));
        let mut copied = None;
        while let Some(record) = reader.next()? {
            copied = Some(record);
        }
        let copied = copied.ok_or_else(|| damage("the copy's own log has no checkpoint"))?;
        let (last, problem) = self.follow(copied, stream)?;
        if last.end > copied.end && self.is_shut_down {
            return Err(damage("the log is from after the server in the copy was shut down"));
        }
        Ok(Continuation { copied, last, problem })
    }

    /// Returns true if the stream has been truncated or rolled back, so that the log stops at `end`. What is left would be
    /// a valid log.
    fn lacks_end(&self, end: u64) -> io::Result<bool> {
        let (size, names) = (self.layout.segment_size, self.stream.names()?);
        let newest = names.iter().filter_map(|name| parse_name(name, size)).max();
        let file = newest.map(|(_, segment)| self.streamed_segment(segment)).transpose()?.flatten();
        let length = file.map(|file| file.metadata()).transpose()?.map(|found| found.len());
        Ok(length != Some(size) || end < self.confirmed)
    }

    /// Reads the log as recovery would with the stream's segments. Returns its last record, and what is wrong with the
    /// log.
    fn follow(&self, copied: Record, stream: Stream) -> io::Result<(Record, Option<String>)> {
        let first = copied.start / self.layout.segment_size;
        let open = |segment| match self.streamed_segment(segment)?.filter(|_| segment >= first) {
            Some(file) => Ok(Some(file)),
            None => self.own_segment(segment),
        };
        let (mut reader, mut last) = (Reader::new(self.layout, self.redo, open), copied);
        let mut is_continued = false;
        while let Some(record) = reader.next()? {
            is_continued |= record == copied;
            if !is_continued && record.end > copied.start {
                return Ok((copied, Some("the log does not continue the copy".to_owned())));
            }
            last = record;
        }
        let (position, size) = (reader.position, self.layout.segment_size);
        // The receiver may be in the middle of writing a record that ends after the confirmed position.
        let is_verified =
            position > self.confirmed || position == self.confirmed && !reader.is_corrupt;
        if stream == Stream::Live && is_verified {
            return Ok((last, None));
        }
        // What follows the end of the copy's own log is arbitrary.
        let is_corrupt = reader.is_corrupt && self.streamed_segment(position / size)?.is_some();
        if is_corrupt || self.continues_after(position)? {
            let (high, low) = (last.end >> 32, last.end as u32);
            return Ok((
                last,
                Some(format!("the log is damaged or has a gap after {high:X}/{low:X}")),
            ));
        }
        // The server's positions include the padding after a record.
        let lacks_end = self.lacks_end(position.max(copied.end.next_multiple_of(8)))?;
        Ok((last, lacks_end.then(|| "the end of the log is missing".to_owned())))
    }

    /// Returns true if the stream has anything from a position on. `pg_receivewal` fills new segments with zeros.
    fn continues_after(&self, position: u64) -> io::Result<bool> {
        let (size, names) = (self.layout.segment_size, self.stream.names()?);
        let segments = Vec::from_iter(names.iter().filter_map(|name| parse_name(name, size)));
        if segments.is_empty() || segments.iter().any(|it| it.0 != self.layout.timeline) {
            return Err(damage("the log is empty, or of another timeline"));
        }
        let mut buffer = vec![0; 1 << 20];
        for (_, segment) in segments.into_iter().filter(|(_, it)| *it >= position / size) {
            let Some(file) = self.streamed_segment(segment)? else { continue };
            let mut offset = position.saturating_sub(segment * size);
            while offset < size {
                match file.read_at(&mut buffer, offset)? {
                    0 => break,
                    n_bytes if buffer[..n_bytes].iter().any(|byte| *byte != 0) => return Ok(true),
                    n_bytes => offset += n_bytes as u64,
                }
            }
        }
        Ok(false)
    }

    /// Puts a segment of the stream into the copy, with zeros from `end` on.
    fn add(&self, segment: u64, end: u64) -> io::Result<()> {
        let Some(source) = self.streamed_segment(segment)? else { return Ok(()) };
        let (folder, size) = (self.own.path(), self.layout.segment_size);
        let (temporary, owner) = (folder.join(TEMPORARY), fs::metadata(&folder)?);
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let n_bytes = io::copy(&mut source.take(size.min(end - segment * size)), &mut file)?;
        io::copy(&mut io::repeat(0).take(size - n_bytes), &mut file)?;
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
        file.sync_all()?;
        fs::rename(temporary, folder.join(self.layout.file_name(segment)))?;
        File::open(folder)?.sync_all()
    }

    fn own_segment(&self, segment: u64) -> io::Result<Option<File>> {
        self.own.read(&self.layout.file_name(segment))
    }

    fn streamed_segment(&self, segment: u64) -> io::Result<Option<File>> {
        let name = self.layout.file_name(segment);
        // A segment loses its suffix once it is complete, which may happen between these two reads.
        match self.stream.read(&format!("{name}.partial"))? {
            Some(file) => Ok(Some(file)),
            None => self.stream.read(&name),
        }
    }
}
