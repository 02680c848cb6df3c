//! Follows the records of a write-ahead log by the rules of PostgreSQL's `xlogreader.c`. PostgreSQL has no way to say
//! that a log ends too early: recovery stops at the first record that is not valid, and succeeds.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Size of a page. The official images and distributions use the default.
pub(crate) const PAGE_SIZE: u64 = 8192;
/// Size of the header of a page, and of the first one of a segment.
const PAGE_HEADERS: (u64, u64) = (24, 40);
/// Size of the header of a record, whose last four bytes are its checksum.
const RECORD_HEADER: usize = 24;
/// Flag of a page that begins with the rest of a record.
const CONTINUES: u64 = 1;
/// Type of the record after which the log goes on in the next segment.
const SWITCH: u8 = 0x40;

/// What all segments of a log have in common.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) system: u64,
    pub(crate) timeline: u32,
    pub(crate) segment_size: u64,
}

/// A valid record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) start: u64,
    /// The position after the record's last byte.
    pub(crate) end: u64,
    pub(crate) checksum: u64,
}

/// Reads records in order. `open` returns the file of a segment by its number.
pub(crate) struct Reader<F> {
    layout: Layout,
    open: F,
    segment: Option<(u64, File)>,
    page: Option<(u64, Vec<u8>)>,
    previous: Option<u64>,
    /// How far the log has been read. After its end, a log that was cut off has only zeros from here on.
    pub(crate) position: u64,
    /// Whether the reader has ended at a whole record that is not valid.
    pub(crate) is_corrupt: bool,
}

impl Layout {
    pub(crate) fn file_name(self, segment: u64) -> String {
        let per_log = (1 << 32) / self.segment_size;
        format!("{:08X}{:08X}{:08X}", self.timeline, segment / per_log, segment % per_log)
    }
}

/// Returns the timeline and the number of the segment with this file name.
pub(crate) fn parse_name(name: &str, segment_size: u64) -> Option<(u32, u64)> {
    let name = segment_name(name)?;
    let part = |n: usize| u32::from_str_radix(&name[8 * n..8 * n + 8], 16).ok();
    let first = u64::from(part(1)?) * ((1 << 32) / segment_size);
    Some((part(0)?, first + u64::from(part(2)?)))
}

/// Returns the name of a segment without the suffix that it has while it is received. Such names sort by position.
pub(crate) fn segment_name(name: &str) -> Option<&str> {
    let name = name.strip_suffix(".partial").unwrap_or(name);
    (name.len() == 24 && name.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(name)
}

/// Returns a size if segments can have it.
pub(crate) fn segment_size(size: u64) -> Option<u64> {
    (size.is_power_of_two() && (1 << 20..=1 << 30).contains(&size)).then_some(size)
}

/// Reads a little-endian number.
pub(crate) fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

impl<F: FnMut(u64) -> io::Result<Option<File>>> Reader<F> {
    pub(crate) fn new(layout: Layout, position: u64, open: F) -> Self {
        let (segment, page, previous) = (None, None, None);
        Self { layout, open, segment, page, previous, position, is_corrupt: false }
    }

    /// Returns the next record, or `None` at the end of the log.
    pub(crate) fn next(&mut self) -> io::Result<Option<Record>> {
        self.position = self.position.next_multiple_of(8);
        let mut header = Vec::with_capacity(RECORD_HEADER);
        // Records are aligned, so their length is never split.
        if !self.read(4, None, |bytes| header.extend(bytes))? {
            return Ok(None);
        }
        let (start, length) = (self.position - 4, number(&header));
        let Some(body) = length.checked_sub(RECORD_HEADER as u64) else {
            self.position = start;
            return Ok(None);
        };
        let mut checksum = 0;
        if !self.read(20, Some(length - 4), |bytes| header.extend(bytes))?
            || !self.read(body, Some(body), |it| checksum = crc32c::crc32c_append(checksum, it))?
        {
            return Ok(None);
        }
        let checksum = u64::from(crc32c::crc32c_append(checksum, &header[..20]));
        self.is_corrupt = checksum != number(&header[20..])
            || self.previous.is_some_and(|previous| previous != number(&header[8..16]));
        if self.is_corrupt {
            return Ok(None);
        }
        let record = Record { start, end: self.position, checksum };
        if (header[16] & 0xF0, header[17]) == (SWITCH, 0) {
            self.position = self.position.next_multiple_of(self.layout.segment_size);
        }
        self.previous = Some(start);
        Ok(Some(record))
    }

    /// Passes `count` bytes to `take`. `rest` is the number of bytes that are left of a record which has begun. Returns
    /// false at a page that is missing or does not belong here.
    fn read(
        &mut self,
        mut count: u64,
        mut rest: Option<u64>,
        mut take: impl FnMut(&[u8]),
    ) -> io::Result<bool> {
        while count > 0 {
            let mut offset = self.position % PAGE_SIZE;
            let address = self.position - offset;
            self.load(address)?;
            let Some((_, page)) = &self.page else { return Ok(false) };
            if offset == 0 {
                let continues = number(&page[2..4]) & CONTINUES != 0;
                if continues.then(|| number(&page[16..20])) != rest {
                    return Ok(false);
                }
                let is_first = address.is_multiple_of(self.layout.segment_size);
                offset = if is_first { PAGE_HEADERS.1 } else { PAGE_HEADERS.0 };
            }
            let n_bytes = count.min(PAGE_SIZE - offset);
            take(&page[offset as usize..(offset + n_bytes) as usize]);
            (self.position, count) = (address + offset + n_bytes, count - n_bytes);
            rest = rest.map(|rest| rest - n_bytes);
        }
        Ok(true)
    }

    /// Loads the page at an address, or none if it is not valid. Recycled segments have pages with older addresses.
    fn load(&mut self, address: u64) -> io::Result<()> {
        if self.page.as_ref().is_some_and(|(loaded, _)| *loaded == address) {
            return Ok(());
        }
        self.page = None;
        let Layout { system, segment_size, .. } = self.layout;
        let (segment, offset) = (address / segment_size, address % segment_size);
        if self.segment.as_ref().is_none_or(|(open, _)| *open != segment) {
            self.segment = (self.open)(segment)?.map(|file| (segment, file));
        }
        let Some((_, file)) = &self.segment else { return Ok(()) };
        let mut page = vec![0; PAGE_SIZE as usize];
        match file.read_exact_at(&mut page, offset) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            result => result?,
        }
        let is_valid =
            number(&page[8..16]) == address && (offset > 0 || number(&page[24..32]) == system);
        self.page = is_valid.then_some((address, page));
        Ok(())
    }
}
