//! Sends the listing of a folder, and the content that the receiver requests.

use std::collections::VecDeque;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use crate::blocks::{BlockReader, Hashes};
use crate::files::error_context;
use crate::index::Stamp;
use crate::list::Source;
use crate::pass::Pass;
use crate::snapshot::{Snapshot, open_content};
use crate::wire::{self, BLOCK_SIZE, BLOCK_SIZE_MIN, Item, ReceiverMessage, RelativePath, invalid};

/// Size of the buffer for outgoing messages.
const BUFFER_SIZE: usize = 256 * 1024;

/// Sends a folder to [`receive`](crate::receive()). If it may change meanwhile, first syncs its file system. A
/// regular file is sent as a private folder with the entry [`SINGLE_FILE`](crate::SINGLE_FILE).
///
/// # Errors
///
/// If anything in the folder cannot be read, or the connection breaks. The receiver gets the error as well.
pub fn send(folder: &Path, pass: Pass, from: impl Read + Send, to: impl Write) -> io::Result<()> {
    send_at(SystemTime::now(), folder, pass, from, to)
}

/// Like [`send`], with the current time as `synced`.
pub(crate) fn send_at(
    synced: SystemTime,
    folder: &Path,
    pass: Pass,
    from: impl Read + Send,
    mut writer: impl Write,
) -> io::Result<()> {
    let source = Source::open(folder, synced).and_then(|source| match pass {
        Pass::Early => source.sync().map(|()| source),
        Pass::Last => Ok(source),
    });
    match source {
        Ok(source) => send_source(&source, None, from, writer),
        Err(error) => fail(&mut writer, error),
    }
}

/// Sends a source, from its snapshot if there is one.
pub(crate) fn send_source(
    source: &Source,
    snapshot: Option<Snapshot>,
    from: impl Read + Send,
    writer: impl Write,
) -> io::Result<()> {
    let requests = RequestQueue::default();
    let writer = BufWriter::with_capacity(BUFFER_SIZE, writer);
    std::thread::scope(|scope| {
        // Read and write at the same time. Otherwise, both sides could wait for each other.
        scope.spawn(|| requests.read(from));
        let mut sender = Sender { writer, source, snapshot, requests: &requests };
        match sender.run() {
            Ok(()) => {
                sender.send(&Item::End)?;
                sender.writer.flush()
            }
            Err(error) => fail(&mut sender.writer, error),
        }
    })
}

/// Tells [`receive`](crate::receive()) why there is nothing to copy.
///
/// # Errors
///
/// If the connection breaks.
pub fn refuse(to: &mut impl Write, reason: String) -> io::Result<()> {
    wire::write(to, &Item::Failed { reason }, &[])?;
    to.flush()
}

/// Tells the receiver why the copy failed, and returns the error.
pub(crate) fn fail(to: &mut impl Write, error: io::Error) -> io::Result<()> {
    // If the connection is broken, the receiver fails anyway, and the first error says more.
    refuse(to, error.to_string()).ok();
    Err(error)
}

/// A file that the receiver requests.
#[derive(Debug)]
struct Request {
    path: RelativePath,
    /// Size of the blocks.
    block_size: usize,
    /// Hashes of the blocks that the receiver has.
    hashes: Hashes,
}

/// Requests of the receiver that are not answered yet.
#[derive(Debug, Default)]
struct RequestQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    files: VecDeque<Request>,
    /// Set after the last request, with the error if the connection broke.
    ended: Option<Result<(), String>>,
}

impl RequestQueue {
    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, from: impl Read) {
        let mut from = BufReader::new(from);
        loop {
            let request = read_request(&mut from);
            let mut waiting = self.lock();
            match request {
                Ok(Some(request)) => waiting.files.push_back(request),
                Ok(None) => waiting.ended = Some(Ok(())),
                Err(error) => waiting.ended = Some(Err(error.to_string())),
            }
            self.changed.notify_one();
            if waiting.ended.is_some() {
                return;
            }
        }
    }

    fn next(&self) -> Option<Request> {
        self.lock().files.pop_front()
    }

    /// Waits for the next request. Returns `None` if there will be no more.
    fn wait(&self) -> io::Result<Option<Request>> {
        let mut waiting = self.lock();
        loop {
            if let Some(file) = waiting.files.pop_front() {
                return Ok(Some(file));
            }
            if let Some(outcome) = &waiting.ended {
                return outcome.clone().map(|()| None).map_err(io::Error::other);
            }
            waiting = self.changed.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

/// Reads the next request. Returns `None` after the last one.
fn read_request(from: &mut impl Read) -> io::Result<Option<Request>> {
    let (ReceiverMessage::Content { path, block, runs }, hashes) = wire::read(from)? else {
        return Ok(None);
    };
    if !(BLOCK_SIZE_MIN..=BLOCK_SIZE).contains(&block) {
        return Err(invalid("the size of a block is invalid"));
    }
    Ok(Some(Request { path, block_size: block, hashes: Hashes::decode(&hashes, runs)? }))
}

struct Sender<'s, W: Write> {
    writer: BufWriter<W>,
    source: &'s Source,
    snapshot: Option<Snapshot>,
    requests: &'s RequestQueue,
}

impl<W: Write> Sender<'_, W> {
    fn run(&mut self) -> io::Result<()> {
        let source = self.source;
        match &self.snapshot {
            Some(snapshot) => self.writer.write_all(&snapshot.listing)?,
            None => source.list(|path, item| self.send_entry(path, item))?,
        }
        self.send(&Item::ListEnd)?;
        loop {
            self.writer.flush()?;
            let Some(request) = self.requests.wait()? else {
                return Ok(());
            };
            self.send_content(request)?;
        }
    }

    fn send(&mut self, item: &Item) -> io::Result<()> {
        wire::write(&mut self.writer, item, &[])
    }

    /// Sends the message that lists a path.
    fn send_entry(&mut self, path: &Path, item: &Item) -> io::Result<()> {
        self.send(item)
            .map_err(|error| error_context("send", &self.source.path.join(path))(error))?;
        // Answer requests early, so that they do not pile up.
        while let Some(request) = self.requests.next() {
            self.send_content(request)?;
        }
        Ok(())
    }

    /// Sends the zeros between two offsets, if there are any.
    fn send_hole(&mut self, offset: u64, end: u64) -> io::Result<()> {
        match end - offset {
            0 => Ok(()),
            length => self.send(&Item::Hole { offset, length }),
        }
    }

    /// Sends the blocks of a file that the receiver does not have.
    fn send_content(
        &mut self,
        Request { path, block_size: size, hashes }: Request,
    ) -> io::Result<()> {
        let source = self.source;
        let opened = match &mut self.snapshot {
            Some(snapshot) => snapshot.take(&path.0),
            None => open_content(&source.root, &path.0).map_err(source.read_error(&path.0))?,
        };
        self.send(&Item::Content { path: path.clone() })?;
        let Some((file, found, about)) = opened else {
            return self.send(&Item::ContentEnd {
                size: 0,
                about: None,
                recent: true,
                stamp: None,
            });
        };
        let (mut blocks, mut end) = (BlockReader::new(&file, size), 0);
        while let Some((offset, block)) = blocks.read().map_err(source.read_error(&path.0))? {
            self.send_hole(end, offset)?;
            if hashes.get(offset / size as u64).is_none_or(|known| *known != wire::hash(block)) {
                wire::write(&mut self.writer, &Item::Block { offset }, block)?;
            }
            end = offset + block.len() as u64;
        }
        self.send_hole(end, blocks.offset)?;
        let (recent, stamp) =
            (about.is_recent(source.synced), Some(Stamp::new(&found, source.synced)));
        self.send(&Item::ContentEnd { size: blocks.offset, about: Some(about), recent, stamp })
    }
}
