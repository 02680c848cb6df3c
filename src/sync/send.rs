//! Lists a folder, and sends the content that the receiver requests.

use std::collections::{HashMap, VecDeque};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use rustix::fs::{readlinkat, syncfs};

use crate::attributes::Attributes;
use crate::blocks::{BlockReader, Hashes};
use crate::files::{error_context, if_exists, open_folder, open_root};
use crate::index::Stamp;
use crate::open_beneath::{open_beneath, path_of};
use crate::pass::Pass;
use crate::wire::{
    self, BLOCK_SIZE, BLOCK_SIZE_MIN, Item, ListedFile, ReceiverMessage, RelativePath, invalid,
};

/// Size of the buffer for outgoing messages.
const BUFFER_SIZE: usize = 256 * 1024;

/// Sends a folder to [`receive`](crate::receive()). If it may change meanwhile, first syncs its file system.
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
    writer: impl Write,
) -> io::Result<()> {
    let requests = RequestQueue::default();
    let mut writer = BufWriter::with_capacity(BUFFER_SIZE, writer);
    let root = match open(folder, pass).map_err(error_context("read", folder)) {
        Ok(root) => root,
        Err(error) => return fail(&mut writer, error),
    };
    std::thread::scope(|scope| {
        // Read and write at the same time. Otherwise, both sides could wait for each other.
        scope.spawn(|| requests.read(from));
        let mut sender = Sender {
            writer,
            root_path: folder,
            root,
            synced,
            requests: &requests,
            hard_links: HashMap::new(),
        };
        match sender.run() {
            Ok(()) => {
                sender.send(&Item::End)?;
                sender.writer.flush()
            }
            Err(error) => fail(&mut sender.writer, error),
        }
    })
}

fn open(folder: &Path, pass: Pass) -> io::Result<File> {
    let root = open_root(folder)?;
    if pass == Pass::Early {
        syncfs(&root)?;
    }
    Ok(root)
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
fn fail(to: &mut impl Write, error: io::Error) -> io::Result<()> {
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
    /// Path of the folder, for errors.
    root_path: &'s Path,
    root: File,
    /// When its file system began to be written to the disk.
    synced: SystemTime,
    requests: &'s RequestQueue,
    /// Files with several names, by device and inode: the first path.
    hard_links: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Sender<'_, W> {
    fn run(&mut self) -> io::Result<()> {
        let mut folders = vec![PathBuf::new()];
        while let Some(path) = folders.pop() {
            let folder = if_exists(open_folder(&self.root, &path));
            if let Some(folder) = folder.map_err(self.read_error(&path))? {
                self.list(&path, &folder, &mut folders)?;
            }
        }
        // A deleted folder looks like an empty one, which would empty the copy.
        if self.root.metadata().map_err(error_context("read", self.root_path))?.nlink() == 0 {
            return Err(error_context("read", self.root_path)(io::Error::other("it was deleted")));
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

    /// Returns a function that adds a path below the folder to an error.
    fn read_error(&self, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
        move |error| error_context("read", &self.root_path.join(path))(error)
    }

    fn send(&mut self, item: &Item) -> io::Result<()> {
        wire::write(&mut self.writer, item, &[])
    }

    /// Sends the message that lists a path.
    fn send_entry(&mut self, path: &Path, item: &Item) -> io::Result<()> {
        self.send(item).map_err(|error| error_context("send", &self.root_path.join(path))(error))
    }

    /// Lists a folder, and adds the folders in it to `more`.
    fn list(&mut self, path: &Path, folder: &File, more: &mut Vec<PathBuf>) -> io::Result<()> {
        let about = folder.metadata().and_then(|found| Attributes::read(&found, &path_of(folder)));
        let about = about.map_err(self.read_error(path))?;
        self.send_entry(path, &Item::Folder { path: RelativePath(path.to_owned()), about })?;
        let entries = match fs::read_dir(path_of(folder)) {
            Err(_) if folder.metadata().is_ok_and(|found| found.nlink() == 0) => None,
            entries => Some(entries.map_err(self.read_error(path))?),
        };
        for entry in entries.into_iter().flatten() {
            let name = PathBuf::from(entry.map_err(self.read_error(path))?.file_name());
            let path = path.join(&name);
            let item = self.entry(folder, RelativePath(name), &path);
            let Some(item) = item.map_err(self.read_error(&path))? else {
                continue;
            };
            self.send_entry(&path, &item)?;
            if matches!(item, Item::Subfolder { .. }) {
                more.push(path);
            }
            // Answer requests early, so that they do not pile up.
            while let Some(request) = self.requests.next() {
                self.send_content(request)?;
            }
        }
        self.send(&Item::FolderEnd)
    }

    /// Describes an entry of a folder. Returns `None` if it no longer exists.
    fn entry(
        &mut self,
        folder: &File,
        name: RelativePath,
        path: &Path,
    ) -> io::Result<Option<Item>> {
        let Some(file) = if_exists(open_beneath(folder, &name.0))? else {
            return Ok(None);
        };
        let found = file.metadata()?;
        if found.is_dir() {
            return Ok(Some(Item::Subfolder { name }));
        }
        let about = Attributes::read(&found, &path_of(&file))?;
        if found.is_symlink() {
            let target = OsString::from_vec(readlinkat(&file, "", Vec::new())?.into_bytes());
            return Ok(Some(Item::Link { name, target: RelativePath(target.into()), about }));
        }
        if !found.is_file() {
            return Ok(Some(Item::Special { name, device: found.rdev(), about }));
        }
        let linked = found.nlink() > 1;
        let mut first = None;
        if linked {
            let known = self
                .hard_links
                .entry((found.dev(), found.ino()))
                .or_insert_with(|| path.to_owned());
            first = (known != path).then(|| RelativePath(known.clone()));
        }
        let (size, recent) = (found.size(), about.is_recent(self.synced));
        let stamp = Some(Stamp::new(&found, self.synced));
        let allocated = Some(found.blocks().saturating_mul(512)).filter(|bytes| *bytes < size);
        Ok(Some(Item::File(ListedFile {
            name,
            size,
            about,
            recent,
            linked,
            first,
            stamp,
            allocated,
        })))
    }

    /// Opens a file for reading. Returns `None` if it no longer exists.
    fn open_file(&self, path: &Path) -> io::Result<Option<(File, Metadata, Attributes)>> {
        let Some(file) = if_exists(open_beneath(&self.root, path))? else {
            return Ok(None);
        };
        let found = file.metadata()?;
        if !found.is_file() {
            return Ok(None);
        }
        let attributes = Attributes::read(&found, &path_of(&file))?;
        Ok(Some((File::open(path_of(&file))?, found, attributes)))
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
        let opened = self.open_file(&path.0).map_err(self.read_error(&path.0))?;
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
        while let Some((offset, block)) = blocks.read().map_err(self.read_error(&path.0))? {
            self.send_hole(end, offset)?;
            if hashes.get(offset / size as u64).is_none_or(|known| *known != wire::hash(block)) {
                wire::write(&mut self.writer, &Item::Block { offset }, block)?;
            }
            end = offset + block.len() as u64;
        }
        self.send_hole(end, blocks.offset)?;
        let (recent, stamp) = (about.is_recent(self.synced), Some(Stamp::new(&found, self.synced)));
        self.send(&Item::ContentEnd { size: blocks.offset, about: Some(about), recent, stamp })
    }
}
