//! Key-value tables that survive a crash at any byte, stored as files of [`frame`]s. Does not interpret the values, and
//! accesses files only through [`Files`].
//!
//! Each file is a *generation*: a snapshot of the state at its creation, followed by changes, each in a frame. When
//! most of the file is obsolete, a new generation starts. The two newest are kept, so that damage to the newest
//! snapshot can be repaired from the previous one.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

pub use super::batch::Batch;
use super::encryption::Encryption;
use super::format::{self, ENCRYPTED, INTERNAL_KEY, Position, WrongKey};
use super::frame::{self, FrameWriter, Frames, Kind};

/// A new generation starts when the file exceeds its live data by this many bytes, …
const GARBAGE_BYTES_MIN: u64 = 1024 * 1024;
/// … plus this fraction of the live data.
const GARBAGE_SHARE: u64 = 4;
/// Approximate frame size of a snapshot in bytes, which limits memory use.
const CHUNK_SIZE: usize = 256 * 1024;

/// File system operations for a journal. Files are identified by their generation.
pub trait Files {
    /// Lists the existing generations in any order.
    ///
    /// # Errors
    ///
    /// Any I/O error. The same applies to all other methods.
    fn list(&self) -> io::Result<Vec<u64>>;
    /// Reads a whole file.
    fn read(&self, generation: u64) -> io::Result<Vec<u8>>;
    /// Reads part of a file.
    fn read_at(&self, generation: u64, range: Range<u64>) -> io::Result<Vec<u8>>;
    /// Creates a file that only becomes visible with [`Files::publish`]. Discards an unpublished one.
    fn begin(&mut self, generation: u64) -> io::Result<()>;
    /// Appends at the offset `at`. Not durable before `sync`.
    fn append(&mut self, generation: u64, at: u64, bytes: &[u8]) -> io::Result<()>;
    /// Syncs a created file and gives it its final name atomically.
    fn publish(&mut self, generation: u64) -> io::Result<()>;
    /// Waits until all appended data is on disk.
    fn sync(&mut self, generation: u64) -> io::Result<()>;
    /// Truncates a file.
    fn truncate(&mut self, generation: u64, length: u64) -> io::Result<()>;
    /// Discards a created file that was not published.
    fn abandon(&mut self) -> io::Result<()>;
    /// Deletes a file. It is harmless if the file reappears after a crash.
    fn remove(&mut self, generation: u64) -> io::Result<()>;
}

/// Why a journal cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// It was written by a newer version of muster.
    #[error("its format is {0}, but this version supports only formats up to {ENCRYPTED}")]
    Newer(u32),
    /// It is encrypted with another key, or no key was given.
    #[error("the state key does not decrypt it")]
    Locked,
    /// There are files, but nothing in them can be read.
    #[error("none of its files can be read")]
    Unreadable,
    /// An I/O error.
    #[error("I/O error")]
    Io(#[from] io::Error),
}

/// Key-value tables. Table 0 is for internal use.
#[derive(Debug)]
pub struct Journal<F> {
    files: F,
    encryption: Encryption,
    generation: u64,
    /// Whether the newest file is encrypted.
    is_encrypted: bool,
    /// Length of the newest file.
    end: u64,
    /// Length that is known to be on disk.
    synced: u64,
    places: BTreeMap<(u8, String), Position>,
    /// Size of the live data in bytes.
    live: u64,
    /// Changes that [`Journal::write`] failed to write.
    unwritten: Batch,
    /// Changes since the last sync. If the next one fails, they may be missing in the file.
    unsynced: Batch,
    /// The newest file is unreliable, so the next change starts a new generation.
    spoiled: bool,
}

impl<F: Files> Journal<F> {
    /// Opens or creates a journal. Also returns whether synced data was lost. Encrypts or decrypts existing files if
    /// they do not match `encryption`.
    ///
    /// # Errors
    ///
    /// If the journal is too new or completely unreadable, or an I/O error occurs.
    pub fn open(files: F, encryption: Encryption) -> Result<(Self, bool), OpenError> {
        let mut generations = files.list()?;
        generations.sort_unstable();
        let mut journal = Self {
            files,
            encryption,
            generation: 0,
            is_encrypted: false,
            end: 0,
            synced: 0,
            places: BTreeMap::new(),
            live: 0,
            unwritten: Batch::default(),
            unsynced: Batch::default(),
            spoiled: false,
        };
        let damaged = match *generations.as_slice() {
            [] => {
                journal.rotate()?;
                false
            }
            [.., before, newest] => journal.load(Some(before), newest)?,
            [newest] => journal.load(None, newest)?,
        };
        if let Err(error) = journal.convert() {
            // The existing files are still usable, and a host with a full disk has to start.
            let encrypts = journal.encryption.is_on();
            tracing::warn!(
                %error, encrypts,
                "cannot convert the store; retrying at the next start"
            );
        }
        Ok((journal, damaged))
    }

    /// Rewrites the files if they are encrypted and should not be, or the reverse. A crash leaves either the old or the
    /// new ones.
    fn convert(&mut self) -> io::Result<()> {
        // Two generations are kept.
        for _ in 0..2 {
            let has_other_format = |generation| {
                let head =
                    self.files.read_at(generation, 0..format::HEADER_LEN).unwrap_or_default();
                let format = format::format_of(&head, &frame::read(&head));
                (format == Some(ENCRYPTED)) != self.encryption.is_on()
            };
            if self.files.list()?.into_iter().any(has_other_format) {
                self.rotate()?;
            }
        }
        Ok(())
    }

    fn load(&mut self, before: Option<u64>, newest: u64) -> Result<bool, OpenError> {
        self.generation = newest;
        let bytes = self.files.read(newest)?;
        let read = frame::read(&bytes);
        let whole = format::is_complete(&bytes, &read);
        if !whole && let Some(before) = before {
            let bytes = self.files.read(before)?;
            self.replay(before, &bytes, &frame::read(&bytes))?;
        }
        self.replay(newest, &bytes, &read)?;
        let damaged = !whole || !read.damage.is_empty();
        if damaged && self.places.is_empty() {
            return Err(OpenError::Unreadable);
        }
        self.end = read.end as u64;
        if damaged {
            self.spoiled = true;
        } else if read.end < bytes.len() {
            self.files.truncate(newest, self.end)?;
        }
        Ok(damaged)
    }

    fn replay(&mut self, generation: u64, bytes: &[u8], read: &Frames) -> Result<(), OpenError> {
        let key = self.encryption.key().cloned();
        let format = format::format_of(bytes, read);
        if let Some(format) = format.filter(|format| *format > ENCRYPTED) {
            return Err(OpenError::Newer(format));
        }
        self.is_encrypted = format == Some(ENCRYPTED);
        if self.is_encrypted && key.is_none() {
            return Err(OpenError::Locked);
        }
        for frame in &read.frames {
            if matches!(frame.kind, Kind::Header | Kind::SnapshotEnd) {
                continue;
            }
            for entry in &frame.entries {
                let located = format::locate(generation, bytes, entry, key.as_ref());
                let (key, position) = located.map_err(|WrongKey| OpenError::Locked)?;
                self.update_index(key, position);
            }
        }
        Ok(())
    }

    fn update_index(&mut self, key: (u8, String), position: Option<Position>) {
        if let Some(position) = &position {
            self.live += position.cost(&key.1);
        }
        let before = match position {
            Some(place) => self.places.insert(key.clone(), place),
            None => self.places.remove(&key),
        };
        if let Some(before) = before {
            self.live -= before.cost(&key.1);
        }
    }

    /// Returns the value of a key.
    ///
    /// # Errors
    ///
    /// If it cannot be read, or its checksum is wrong.
    pub fn get(&self, table: u8, key: &str) -> io::Result<Option<Vec<u8>>> {
        let position = self.places.get(&(table, key.to_owned()));
        position.map(|position| self.value(position)).transpose()
    }

    /// Returns all keys and values of a table, sorted by key.
    ///
    /// # Errors
    ///
    /// If a value cannot be read, or its checksum is wrong.
    pub fn scan(&self, table: u8) -> impl Iterator<Item = io::Result<(&str, Vec<u8>)>> {
        let places = self.places.range((table, String::new())..);
        let places = places.take_while(move |((of, _), _)| *of == table);
        places.map(|((_, key), place)| Ok((key.as_str(), self.value(place)?)))
    }

    fn value(&self, position: &Position) -> io::Result<Vec<u8>> {
        let bytes = self.files.read_at(position.generation, position.range.clone())?;
        let is_same = crc32fast::hash(&bytes) == position.checksum;
        let value = match position.is_encrypted {
            true => format::value(&bytes, self.encryption.key()),
            false => Some(bytes),
        };
        value.filter(|_| is_same).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, "a stored value has a bad checksum")
        })
    }

    /// Like [`Journal::commit`], but keeps failed changes and writes them with the next call.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    pub fn write(&mut self, batch: Batch, sync: bool) -> io::Result<()> {
        self.unwritten.add(batch);
        let batch = std::mem::take(&mut self.unwritten);
        self.commit(&batch, sync).inspect_err(|_| self.unwritten = batch)
    }

    /// Writes changes atomically. With `sync`, they are on disk when this returns.
    ///
    /// # Errors
    ///
    /// Any I/O error. Then nothing was changed.
    pub fn commit(&mut self, batch: &Batch, sync: bool) -> io::Result<()> {
        if self.spoiled {
            self.rotate()?;
        }
        self.append(batch, sync)?;
        if self.end > GARBAGE_BYTES_MIN + self.live + self.live / GARBAGE_SHARE
            && let Err(error) = self.rotate()
        {
            // The current file contains all live data, and it can grow until there is enough space.
            tracing::debug!(%error, "cannot start a new generation of the store");
        }
        Ok(())
    }

    fn append(&mut self, batch: &Batch, sync: bool) -> io::Result<()> {
        let mut writer = FrameWriter::new(Kind::Change);
        let mut places = Vec::with_capacity(batch.changes.len());
        let key = self.encryption.key().filter(|_| self.is_encrypted);
        for ((table, name), value) in &batch.changes {
            let (range, checksum) =
                format::push(&mut writer, key, (*table, name), value.as_deref());
            let position = value.is_some().then(|| Position {
                generation: self.generation,
                range: self.end + range.start as u64..self.end + range.end as u64,
                checksum,
                is_encrypted: self.is_encrypted,
            });
            places.push(((*table, name.clone()), position));
        }
        let bytes = writer.finish(self.synced);
        let end = self.end + bytes.len() as u64;
        if let Err(error) = self.files.append(self.generation, self.end, &bytes) {
            // The next write must not follow a partial frame.
            self.spoiled = self.files.truncate(self.generation, self.end).is_err();
            return Err(error);
        }
        if sync {
            // After a failed sync, the kernel may have dropped the data, and a second sync would falsely succeed. So
            // stop using this file.
            self.files.sync(self.generation).inspect_err(|_| self.spoiled = true)?;
            self.synced = end;
            self.unsynced = Batch::default();
        } else {
            self.unsynced.add(batch.clone());
        }
        self.end = end;
        for (key, position) in places {
            self.update_index(key, position);
        }
        Ok(())
    }

    /// Starts a new generation with all live data. It is on disk when this returns.
    fn rotate(&mut self) -> io::Result<()> {
        let written = self.write_generation(self.generation + 1);
        if written.is_err() {
            // It would take up space that the current file needs. The next attempt discards it as well.
            let _ = self.files.abandon();
        }
        written
    }

    fn write_generation(&mut self, generation: u64) -> io::Result<()> {
        self.files.begin(generation)?;
        let is_encrypted = self.encryption.is_on();
        let mut file = NewFile { generation, is_encrypted, end: 0, positions: BTreeMap::new() };
        file.write(&mut self.files, format::header_frame(is_encrypted), Vec::new())?;
        let mut writer = FrameWriter::new(Kind::Snapshot);
        let mut entries = Vec::new();
        let mut n_entries = 0_u64;
        for (of, position) in &self.places {
            let (table, key) = of;
            let value = match self.unsynced.changes.get(of) {
                Some(Some(value)) => value.clone(),
                _ => match self.value(position) {
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                        // Skip it: aborting would lose all other entries too.
                        tracing::error!(table, key, "lost a store entry");
                        continue;
                    }
                    value => value?,
                },
            };
            n_entries += 1;
            let writing_key = self.encryption.writing_key();
            let (range, checksum) =
                format::push(&mut writer, writing_key, (*table, key), Some(&value));
            entries.push(((*table, key.clone()), range, checksum));
            if writer.len() >= CHUNK_SIZE {
                let full = std::mem::replace(&mut writer, FrameWriter::new(Kind::Snapshot));
                file.write(&mut self.files, full, std::mem::take(&mut entries))?;
            }
        }
        file.write(&mut self.files, writer, entries)?;
        let mut end = FrameWriter::new(Kind::SnapshotEnd);
        end.push(INTERNAL_KEY.0, INTERNAL_KEY.1, Some(&n_entries.to_le_bytes()));
        file.write(&mut self.files, end, Vec::new())?;
        self.files.sync(generation)?;
        // The file may already have its final name, and would take precedence over later changes to the current one.
        self.files.publish(generation).inspect_err(|_| self.spoiled = true)?;
        self.places = file.positions;
        self.unsynced = Batch::default();
        self.live = self.places.iter().map(|((_, key), place)| place.cost(key)).sum();
        self.generation = generation;
        self.is_encrypted = is_encrypted;
        self.end = file.end;
        self.synced = file.end;
        self.spoiled = false;
        for old in self.files.list()?.into_iter().filter(|old| *old + 1 < generation) {
            // The old file is harmless, and the next rotation tries again.
            let _ = self.files.remove(old);
        }
        Ok(())
    }
}

/// A generation that is being written.
struct NewFile {
    generation: u64,
    is_encrypted: bool,
    end: u64,
    positions: BTreeMap<(u8, String), Position>,
}

impl NewFile {
    fn write<F: Files>(
        &mut self,
        files: &mut F,
        writer: FrameWriter,
        entries: Vec<((u8, String), Range<usize>, u32)>,
    ) -> io::Result<()> {
        let bytes = writer.finish(self.end);
        files.append(self.generation, self.end, &bytes)?;
        for (key, range, checksum) in entries {
            let range = self.end + range.start as u64..self.end + range.end as u64;
            let (generation, is_encrypted) = (self.generation, self.is_encrypted);
            self.positions.insert(key, Position { generation, range, checksum, is_encrypted });
        }
        self.end += bytes.len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
