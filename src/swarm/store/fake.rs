//! In-memory files that simulate disk failures: interrupted writes, lost or torn data that was not synced, full disks,
//! and flipped bits. For tests and the simulator.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::rc::Rc;

use super::journal::Files;

/// In-memory files. Clones share the same files, like two processes.
#[derive(Debug, Clone, Default)]
pub struct FakeFiles {
    disk: Rc<RefCell<Disk>>,
}

#[derive(Debug, Default)]
struct Disk {
    files: BTreeMap<u64, FakeFile>,
    staged: Option<(u64, FakeFile)>,
    /// Number of calls that succeed before the power fails.
    calls_until_crash: Option<u64>,
    /// Free space in bytes.
    free_bytes: Option<usize>,
    read_only: bool,
    /// Whether the next sync fails and loses its data.
    sync_fails: bool,
    /// Whether the next file is renamed successfully but an error is returned.
    publish_fails: bool,
}

#[derive(Debug, Clone, Default)]
struct FakeFile {
    content: Vec<u8>,
    /// Length of the synced data.
    synced: usize,
}

impl FakeFiles {
    /// Simulates a power failure after this many calls. The last one is partially executed. All calls fail until
    /// [`FakeFiles::restart`].
    pub fn power_for(&self, calls: u64) {
        self.disk.borrow_mut().calls_until_crash = Some(calls);
    }

    /// Returns true if the power is off.
    pub fn is_off(&self) -> bool {
        self.disk.borrow().calls_until_crash == Some(0)
    }

    /// Restarts the machine. `draw(n)` returns a number up to `n`, which determines how much unsynced data is on disk,
    /// and how much of that is torn.
    pub fn restart(&self, mut draw: impl FnMut(u64) -> u64) {
        let mut disk = self.disk.borrow_mut();
        disk.calls_until_crash = None;
        disk.staged = None;
        disk.sync_fails = false;
        for file in disk.files.values_mut() {
            let unsynced = file.content.len() - file.synced;
            if unsynced == 0 {
                continue;
            }
            let kept = file.synced + draw(unsynced as u64) as usize;
            file.content.truncate(kept);
            // Blocks are written in any order. A missing one contains zeros.
            let torn = file.synced + draw((kept - file.synced) as u64) as usize;
            let length = draw(64) as usize;
            let end = (torn + length).min(kept);
            file.content[torn..end].fill(0);
            file.synced = kept;
        }
    }

    /// Sets the free space in bytes; `None` means unlimited.
    pub fn set_room(&self, capacity: Option<usize>) {
        self.disk.borrow_mut().free_bytes = capacity;
    }

    /// Makes all writes fail.
    pub fn set_read_only(&self, read_only: bool) {
        self.disk.borrow_mut().read_only = read_only;
    }

    /// Makes the next sync fail and lose its data.
    pub fn fail_next_sync(&self) {
        self.disk.borrow_mut().sync_fails = true;
    }

    /// Renames the next file successfully but returns an error.
    pub fn fail_next_publish(&self) {
        self.disk.borrow_mut().publish_fails = true;
    }

    /// Modifies the newest file.
    pub fn corrupt(&self, damage: impl FnOnce(&mut Vec<u8>)) {
        if let Some(mut newest) = self.disk.borrow_mut().files.last_entry() {
            let file = newest.get_mut();
            damage(&mut file.content);
            file.synced = file.content.len();
        }
    }

    /// Returns the contents of the files, oldest generation first.
    pub fn contents(&self) -> BTreeMap<u64, Vec<u8>> {
        let disk = self.disk.borrow();
        disk.files.iter().map(|(number, file)| (*number, file.content.clone())).collect()
    }

    /// Creates synced files with these contents.
    pub fn of(contents: BTreeMap<u64, Vec<u8>>) -> Self {
        let file = |content: Vec<u8>| FakeFile { synced: content.len(), content };
        let files = contents.into_iter().map(|(number, content)| (number, file(content)));
        let disk = Disk { files: files.collect(), ..Disk::default() };
        Self { disk: Rc::new(RefCell::new(disk)) }
    }
}

impl Disk {
    /// Determines whether a call is executed completely, partially, or not at all.
    fn consume_power(&mut self) -> io::Result<bool> {
        match &mut self.calls_until_crash {
            None => Ok(true),
            Some(0) => Err(io::Error::other("the power is off")),
            Some(calls) => {
                *calls -= 1;
                Ok(*calls > 0)
            }
        }
    }

    fn write(&mut self) -> io::Result<bool> {
        if self.read_only {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        self.consume_power()
    }

    fn file(&mut self, generation: u64) -> io::Result<&mut FakeFile> {
        match &mut self.staged {
            Some((start, file)) if *start == generation => Ok(file),
            _ => self.files.get_mut(&generation).ok_or_else(|| io::ErrorKind::NotFound.into()),
        }
    }

    fn used(&self) -> usize {
        let start = self.staged.iter().map(|(_, file)| file);
        self.files.values().chain(start).map(|file| file.content.len()).sum()
    }
}

fn power_off_error() -> io::Error {
    io::Error::other("the power went")
}

impl Files for FakeFiles {
    fn list(&self) -> io::Result<Vec<u64>> {
        Ok(self.disk.borrow().files.keys().copied().collect())
    }

    fn read(&self, generation: u64) -> io::Result<Vec<u8>> {
        Ok(self.disk.borrow_mut().file(generation)?.content.clone())
    }

    fn read_at(&self, generation: u64, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut disk = self.disk.borrow_mut();
        let file = disk.file(generation)?;
        let bytes = file.content.get(range.start as usize..range.end as usize);
        bytes.map(<[u8]>::to_vec).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn begin(&mut self, generation: u64) -> io::Result<()> {
        let mut disk = self.disk.borrow_mut();
        disk.write()?;
        disk.staged = Some((generation, FakeFile::default()));
        Ok(())
    }

    fn append(&mut self, generation: u64, at: u64, bytes: &[u8]) -> io::Result<()> {
        let mut disk = self.disk.borrow_mut();
        let whole = disk.write()?;
        let free = disk.free_bytes.map_or(usize::MAX, |free| free.saturating_sub(disk.used()));
        let content = &mut disk.file(generation)?.content;
        debug_assert_eq!(at, content.len() as u64, "it is not the end");
        let fits = bytes.len().min(free);
        let n = if whole { fits } else { fits / 2 };
        content.extend(&bytes[..n]);
        match (whole, fits < bytes.len()) {
            (false, _) => Err(power_off_error()),
            (true, true) => Err(io::ErrorKind::StorageFull.into()),
            (true, false) => Ok(()),
        }
    }

    fn publish(&mut self, generation: u64) -> io::Result<()> {
        self.sync(generation)?;
        let mut disk = self.disk.borrow_mut();
        let whole = disk.write()?;
        let (number, file) = disk.staged.take().ok_or(io::ErrorKind::NotFound)?;
        debug_assert_eq!(number, generation);
        disk.files.insert(number, file);
        if std::mem::take(&mut disk.publish_fails) {
            return Err(io::Error::other("the disk is failing"));
        }
        if whole { Ok(()) } else { Err(power_off_error()) }
    }

    fn sync(&mut self, generation: u64) -> io::Result<()> {
        let mut disk = self.disk.borrow_mut();
        let whole = disk.write()?;
        let fails = std::mem::take(&mut disk.sync_fails);
        let file = disk.file(generation)?;
        if fails {
            let synced = file.synced;
            file.content[synced..].fill(0);
            return Err(io::Error::other("the disk is failing"));
        }
        file.synced = file.content.len();
        if whole { Ok(()) } else { Err(power_off_error()) }
    }

    fn truncate(&mut self, generation: u64, length: u64) -> io::Result<()> {
        let mut disk = self.disk.borrow_mut();
        disk.write()?;
        let file = disk.file(generation)?;
        file.content.truncate(length as usize);
        file.synced = file.synced.min(file.content.len());
        Ok(())
    }

    fn remove(&mut self, generation: u64) -> io::Result<()> {
        let mut disk = self.disk.borrow_mut();
        disk.write()?;
        disk.files.remove(&generation);
        Ok(())
    }

    fn abandon(&mut self) -> io::Result<()> {
        self.disk.borrow_mut().staged = None;
        Ok(())
    }
}
