//! Reads, hashes and writes the blocks of files. Holes are skipped, and zeros are written as holes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use rustix::io::Errno;

use crate::wire::{self, BLOCK_SIZE, HASH_LEN, PAYLOAD_MAX, invalid};

/// Size of the smallest hole in bytes.
const PAGE_SIZE: usize = 4096;
/// Size of the header of an encoded run in bytes: its first block and its length.
const RUN_HEADER_LEN: usize = 16;

static ZEROS: [u8; BLOCK_SIZE] = [0; BLOCK_SIZE];

fn is_zeros(bytes: &[u8]) -> bool {
    *bytes == ZEROS[..bytes.len()]
}

/// Number of zero bytes in a row after which the reader seeks the end of the hole. On ZFS, each seek makes the writers of
/// the file wait for its pending changes.
const SEEK_THRESHOLD: u64 = 1 << 20;

/// Reads the non-zero blocks of a file.
pub(crate) struct BlockReader<'f> {
    file: &'f File,
    block: Vec<u8>,
    /// Offset of the next block. After the last block, the size of the file.
    pub(crate) offset: u64,
    is_at_end: bool,
}

impl<'f> BlockReader<'f> {
    /// Starts at the beginning of a file. `size` is the size of a block, at most [`BLOCK_SIZE`].
    pub(crate) fn new(file: &'f File, size: usize) -> Self {
        Self { file, block: vec![0; size], offset: 0, is_at_end: false }
    }

    /// Returns the next block and its offset.
    pub(crate) fn read(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        let mut zeros_start = self.offset;
        while !self.is_at_end {
            let (offset, length) = (self.offset, self.fill()?);
            self.offset += length as u64;
            self.is_at_end = length < self.block.len();
            if !is_zeros(&self.block[..length]) {
                return Ok(Some((offset, &self.block[..length])));
            }
            if !self.is_at_end && self.offset - zeros_start >= SEEK_THRESHOLD {
                self.skip_hole()?;
                zeros_start = self.offset;
            }
        }
        Ok(None)
    }

    /// Reads a whole block, or less at the end of the file.
    fn fill(&mut self) -> io::Result<usize> {
        let mut length = 0;
        while length < self.block.len() {
            match self.file.read_at(&mut self.block[length..], self.offset + length as u64) {
                Ok(0) => break,
                Ok(more) => length += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(length)
    }

    /// Advances to the next block that may have data, or to the last one.
    fn skip_hole(&mut self) -> io::Result<()> {
        let data = match seek(self.file, SeekFrom::Data(self.offset)) {
            Ok(data) => data,
            Err(Errno::NXIO) => self.file.metadata()?.len(),
            // The file system does not report holes, so they are read.
            Err(Errno::INVAL | Errno::OPNOTSUPP) => self.offset,
            Err(error) => return Err(error.into()),
        };
        self.offset = self.offset.max(data - data % self.block.len() as u64);
        Ok(())
    }
}

/// Block hashes of a file. Omitting one is safe, because blocks without a hash are always sent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Hashes {
    /// Runs of consecutive blocks, by the index of the first one.
    runs: BTreeMap<u64, Vec<[u8; HASH_LEN]>>,
}

impl Hashes {
    /// Hashes the non-zero blocks of a file.
    pub(crate) fn compute(file: &File, size: usize) -> io::Result<Self> {
        let (mut hashes, mut blocks) = (Self::default(), BlockReader::new(file, size));
        while let Some((offset, block)) = blocks.read()? {
            hashes.set(offset / size as u64, wire::hash(block));
        }
        Ok(hashes)
    }

    pub(crate) fn get(&self, index: u64) -> Option<&[u8; HASH_LEN]> {
        let (first, run) = self.runs.range(..=index).next_back()?;
        run.get(usize::try_from(index - first).ok()?)
    }

    pub(crate) fn set(&mut self, index: u64, hash: [u8; HASH_LEN]) {
        match self.runs.range_mut(..=index).next_back() {
            Some((first, run)) if index - first < run.len() as u64 => {
                run[(index - first) as usize] = hash;
            }
            Some((first, run)) if index - first == run.len() as u64 => run.push(hash),
            Some(_) | None => _ = self.runs.insert(index, vec![hash]),
        }
    }

    /// Encodes as many hashes as fit into a message. Without `as_runs`, it has a place for every block, which older
    /// senders expect.
    pub(crate) fn encode(&self, as_runs: bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (first, run) in &self.runs {
            let start = match as_runs {
                true => (bytes.len() + RUN_HEADER_LEN) as u64,
                false => first.saturating_mul(HASH_LEN as u64),
            };
            let hashes_max = u64::from(PAYLOAD_MAX).saturating_sub(start) as usize / HASH_LEN;
            let run = &run[..run.len().min(hashes_max)];
            if run.is_empty() {
                break;
            }
            match as_runs {
                true => bytes.extend([*first, run.len() as u64].map(u64::to_be_bytes).concat()),
                false => bytes.resize(start as usize, 0),
            }
            bytes.extend_from_slice(run.as_flattened());
        }
        bytes
    }

    /// Reverses [`Self::encode`].
    pub(crate) fn decode(mut bytes: &[u8], as_runs: bool) -> io::Result<Self> {
        if !as_runs {
            return Ok(Self { runs: [(0, bytes.as_chunks().0.to_vec())].into() });
        }
        let truncated = || invalid("a list of hashes is truncated");
        let mut runs = BTreeMap::new();
        while let Some((first, rest)) = bytes.split_first_chunk() {
            let (length, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
            let length = usize::try_from(u64::from_be_bytes(*length)).map_err(|_| truncated())?;
            let run = rest.as_chunks().0.get(..length).ok_or_else(truncated)?;
            runs.insert(u64::from_be_bytes(*first), run.to_vec());
            bytes = &rest[length * HASH_LEN..];
        }
        Ok(Self { runs })
    }
}

/// Writes a block, with holes for its pages of zeros. Zeros at the end do not extend the file.
pub(crate) fn write(file: &File, mut offset: u64, mut block: &[u8]) -> io::Result<()> {
    while let Some(is_hole) = block.chunks(PAGE_SIZE).next().map(is_zeros) {
        let alike = block.chunks(PAGE_SIZE).take_while(|page| is_zeros(page) == is_hole);
        let (part, rest) = block.split_at(alike.map(<[u8]>::len).sum());
        match is_hole {
            true => punch_hole(file, offset, part.len() as u64)?,
            false => file.write_all_at(part, offset)?,
        }
        (offset, block) = (offset.saturating_add(part.len() as u64), rest);
    }
    Ok(())
}

/// Replaces a part of a file with zeros, as a hole if the file system supports this. Does not extend the file.
pub(crate) fn punch_hole(file: &File, offset: u64, length: u64) -> io::Result<()> {
    let length = length.min(file.metadata()?.len().saturating_sub(offset));
    if length == 0 {
        return Ok(());
    }
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match fallocate(file, flags, offset, length) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => zero_fill(file, offset, offset + length),
        result => Ok(result?),
    }
}

/// Writes zeros over the data in a part of a file, and leaves its holes alone.
pub(crate) fn zero_fill(file: &File, start: u64, end: u64) -> io::Result<()> {
    let mut blocks = BlockReader { offset: start, ..BlockReader::new(file, PAGE_SIZE) };
    while let Some((offset, block)) = blocks.read()?.filter(|(offset, _)| *offset < end) {
        let length = (block.len() as u64).min(end - offset) as usize;
        file.write_all_at(&ZEROS[..length], offset)?;
    }
    Ok(())
}
