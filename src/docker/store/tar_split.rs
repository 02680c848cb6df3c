//! Restores the tar archive of a layer from its files and the metadata that Docker stores with them
//! (`tar-split.json.gz`, the format of github.com/vbatts/tar-split). The metadata has the original headers and padding,
//! and the names of the files whose content goes in between.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Take};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use data_encoding::BASE64;
use flate2::read::GzDecoder;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use serde::Deserialize;
use serde_json::StreamDeserializer;
use serde_json::de::IoRead;

use super::invalid;

const FILE: u8 = 1;
const SEGMENT: u8 = 2;

/// A part of an archive.
#[derive(Debug, Deserialize)]
struct Entry {
    #[serde(rename = "type")]
    kind: u8,
    #[serde(default)]
    name: String,
    /// The file name in base64 if it is not valid UTF-8.
    #[serde(default)]
    name_raw: String,
    /// Size of the file's content.
    #[serde(default)]
    size: u64,
    /// A segment's bytes in base64, or a file's checksum.
    #[serde(default)]
    payload: Option<String>,
}

impl Entry {
    fn segment(&self) -> io::Result<Vec<u8>> {
        let payload = self.payload.as_deref().unwrap_or_default();
        BASE64.decode(payload.as_bytes()).map_err(|error| invalid(&error.to_string()))
    }

    fn file_name(&self) -> io::Result<Vec<u8>> {
        if self.name_raw.is_empty() {
            return Ok(self.name.clone().into_bytes());
        }
        BASE64.decode(self.name_raw.as_bytes()).map_err(|error| invalid(&error.to_string()))
    }
}

type Entries = StreamDeserializer<'static, IoRead<BufReader<GzDecoder<File>>>, Entry>;

/// A layer whose archive can be restored.
#[derive(Debug)]
pub(super) struct SplitLayer {
    metadata: PathBuf,
    files: PathBuf,
    size: u64,
}

impl SplitLayer {
    /// Reads the metadata once to determine the size of the archive.
    pub(super) fn open(metadata: PathBuf, files: PathBuf) -> io::Result<Self> {
        let mut split = Self { metadata, files, size: 0 };
        for entry in split.entries()? {
            let entry = entry?;
            split.size += match entry.kind {
                FILE => entry.size,
                SEGMENT => entry.segment()?.len() as u64,
                other => return Err(invalid(&format!("unknown type {other} in tar-split"))),
            };
        }
        Ok(split)
    }

    /// Returns the size of the archive in bytes.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    fn entries(&self) -> io::Result<Entries> {
        let metadata = BufReader::new(GzDecoder::new(File::open(&self.metadata)?));
        Ok(serde_json::Deserializer::from_reader(metadata).into_iter())
    }

    /// Returns the archive.
    pub(super) fn read(&self) -> io::Result<impl Read + use<>> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let files = openat2(CWD, &self.files, flags, Mode::empty(), ResolveFlags::empty())?;
        Ok(Archive { entries: self.entries()?, files, part: Part::Segment(Cursor::default()) })
    }
}

enum Part {
    Segment(Cursor<Vec<u8>>),
    File(Take<File>),
}

struct Archive {
    entries: Entries,
    /// The folder with the layer's files.
    files: OwnedFd,
    part: Part,
}

impl Archive {
    /// Moves on to the next part. Returns false at the end.
    fn advance(&mut self) -> io::Result<bool> {
        let Some(entry) = self.entries.next() else { return Ok(false) };
        let entry = entry?;
        self.part = match entry.kind {
            FILE if entry.size > 0 => Part::File(self.open(&entry)?.take(entry.size)),
            FILE => Part::Segment(Cursor::default()),
            _ => Part::Segment(Cursor::new(entry.segment()?)),
        };
        Ok(true)
    }

    /// Opens a file of the layer. Does not follow symbolic links, which could point to files of the host.
    fn open(&self, entry: &Entry) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let file = openat2(&self.files, entry.file_name()?, flags, Mode::empty(), resolve)?;
        Ok(File::from(file))
    }
}

impl Read for Archive {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let n_read = match &mut self.part {
                Part::Segment(segment) => segment.read(buffer)?,
                Part::File(file) => match file.read(buffer)? {
                    0 if file.limit() > 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    n_read => n_read,
                },
            };
            if n_read > 0 || buffer.is_empty() || !self.advance()? {
                return Ok(n_read);
            }
        }
    }
}
