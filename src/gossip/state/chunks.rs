//! Splits large revisions into chunks. This keeps messages small, and chunks that the receiver already has from another
//! Revision, such as the content of a config, are not sent again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use crate::deprecated::chunks::*;
use muster_model::{AppName, Moment, RevisionId, SealedRevision, sha256_hex};

/// Minimum size of a string in bytes to get its own chunk, since other revisions often contain the same string.
const SHARED_STRING_MIN: usize = 4 * 1024;
/// Maximum bytes of a chunk.
pub const CHUNK_MAX: usize = 128 * 1024;
/// Idle time after which a split revision is dropped from memory.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// Maximum size of all cached revisions in bytes, unless a single one is larger. A host that was offline fetches
/// several of them in turn, and splitting a revision again for each page would take longer than sending the page.
const CACHE_MAX: usize = 64 * 1024 * 1024;

/// The chunks of a revision, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    /// The app.
    pub app: AppName,
    /// The revision.
    pub id: RevisionId,
    /// Its chunks.
    pub chunks: Vec<ChunkInfo>,
}

/// One chunk of an [`Outline`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkInfo {
    /// SHA-256 of its text, in hexadecimal.
    pub hash: String,
    /// Bytes of its text.
    pub size: usize,
}

/// Identifies a chunk by its index in the [`Outline`] of a revision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkId {
    /// The app.
    pub app: AppName,
    /// The revision.
    pub revision: RevisionId,
    /// Index in the outline.
    pub index: usize,
}

/// A Revision split into chunks, with its text.
#[derive(Debug, Clone)]
pub struct ChunkedRevision {
    text: String,
    ranges: Vec<Range<usize>>,
    outline: Outline,
}

impl ChunkedRevision {
    /// Splits a revision.
    pub fn new(revision: &SealedRevision) -> Self {
        let text = revision.text();
        let ranges = chunk_ranges(&text);
        let info = |range: &Range<usize>| {
            let chunk = &text[range.clone()];
            ChunkInfo { hash: sha256_hex(chunk.as_bytes()), size: chunk.len() }
        };
        let chunks = ranges.iter().map(info).collect();
        let outline = Outline { app: revision.app.clone(), id: revision.id().clone(), chunks };
        Self { text, ranges, outline }
    }

    /// Returns the list of chunks.
    pub fn outline(&self) -> &Outline {
        &self.outline
    }

    /// Returns the text of a chunk.
    pub fn chunk(&self, index: usize) -> Option<&str> {
        self.ranges.get(index).map(|range| &self.text[range.clone()])
    }

    /// Returns the text of the chunk with this hash.
    fn find(&self, hash: &str) -> Option<&str> {
        self.chunk(self.outline.chunks.iter().position(|chunk| chunk.hash == hash)?)
    }
}

/// Caches split revisions, with the time of their last use, while other hosts fetch their chunks.
#[derive(Debug, Clone, Default)]
pub struct ChunkCache(BTreeMap<RevisionId, (Moment, ChunkedRevision)>);

impl ChunkCache {
    /// Returns a revision in chunks.
    pub fn cut(&mut self, now: Moment, revision: &SealedRevision) -> &ChunkedRevision {
        if !self.0.contains_key(revision.id()) {
            self.evict_for(revision.size());
        }
        let new = || (now, ChunkedRevision::new(revision));
        let (used, cut) = self.0.entry(revision.id().clone()).or_insert_with(new);
        *used = now;
        cut
    }

    /// Drops the least recently used revisions until another one fits.
    fn evict_for(&mut self, size: usize) {
        while self.0.values().map(|(_, cut)| cut.text.len()).sum::<usize>() + size > CACHE_MAX {
            let oldest = self.0.iter().min_by_key(|(_, (used, _))| *used);
            let Some(oldest) = oldest.map(|(id, _)| id.clone()) else { break };
            self.0.remove(&oldest);
        }
    }

    /// Drops revisions that were not used recently.
    pub fn tidy(&mut self, now: Moment) {
        self.0.retain(|_, (used, _)| now.since(*used) <= CACHE_TTL);
    }
}

/// A Revision that is being received.
#[derive(Debug, Clone)]
pub struct Partial {
    chunks: Vec<ChunkInfo>,
    texts: Vec<Option<String>>,
}

impl Partial {
    /// Creates it with the chunks that are also in `similar`, a revision of this host.
    pub fn new(outline: Outline, similar: Option<&ChunkedRevision>) -> Self {
        let known = |chunk: &ChunkInfo| similar?.find(&chunk.hash).map(str::to_owned);
        let texts = outline.chunks.iter().map(known).collect();
        Self { chunks: outline.chunks, texts }
    }

    /// Returns the indices and sizes of the missing chunks.
    pub fn missing(&self) -> impl Iterator<Item = (usize, usize)> {
        let all = self.chunks.iter().zip(&self.texts).enumerate();
        all.filter(|(_, (_, text))| text.is_none()).map(|(index, (chunk, _))| (index, chunk.size))
    }

    /// Adds a missing chunk. Returns false if it is not missing or does not match the outline.
    pub fn take(&mut self, index: usize, text: String) -> bool {
        let Some(slot) = self.texts.get_mut(index).filter(|slot| slot.is_none()) else {
            return false;
        };
        let is_promised = self.chunks[index].hash == sha256_hex(text.as_bytes());
        if is_promised {
            *slot = Some(text);
        }
        is_promised
    }

    /// Returns the text of the revision if no chunk is missing.
    pub fn text(&self) -> Option<String> {
        let is_complete = self.texts.iter().all(Option::is_some);
        is_complete.then(|| self.texts.iter().flatten().map(String::as_str).collect())
    }
}

/// Returns the ranges of the chunks in a JSON text. Long strings get their own chunks; other text is split at the
/// maximum size.
fn chunk_ranges(text: &str) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let (mut begin, mut at) = (0, 0);
    while let Some(open) = find(text, at, b'"') {
        let close = end_of_string(text, open + 1);
        if close - open > SHARED_STRING_MIN {
            split(text, begin..open + 1, &mut ranges);
            split(text, open + 1..close, &mut ranges);
            begin = close;
        }
        at = close + 1;
    }
    split(text, begin..text.len(), &mut ranges);
    ranges
}

fn find(text: &str, from: usize, byte: u8) -> Option<usize> {
    let rest = text.as_bytes().get(from..)?;
    rest.iter().position(|one| *one == byte).map(|found| from + found)
}

/// Returns the position of the closing quotation mark of a string.
fn end_of_string(text: &str, begin: usize) -> usize {
    let mut escaped = false;
    let end = text.as_bytes()[begin..].iter().position(|byte| {
        let is_closing = *byte == b'"' && !escaped;
        escaped = *byte == b'\\' && !escaped;
        is_closing
    });
    end.map_or(text.len(), |end| begin + end)
}

/// Adds a range, split into parts of at most the chunk size.
fn split(text: &str, range: Range<usize>, ranges: &mut Vec<Range<usize>>) {
    let mut begin = range.start;
    while begin < range.end {
        let mut end = range.end.min(begin + CHUNK_MAX);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        ranges.push(begin..end);
        begin = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::testing::{deployment, revision};
    use muster_model::{FileSpec, Revision};

    /// A Revision with configs of these lengths. Each repeats a different character.
    fn with_configs(replicas: u32, configs: &[(char, usize)]) -> SealedRevision {
        let mut web = deployment("web", replicas);
        let file = |(letter, length): &(char, usize)| FileSpec {
            target: format!("/{letter}"),
            content: std::iter::repeat_n(letter, *length).collect(),
            uid: 0,
            gid: 0,
            mode: 0o444,
            secret: false,
            external: None,
            mount: None,
        };
        web.container.files = configs.iter().map(file).collect();
        let revision: Revision = revision(1, &[("web", web)]);
        revision.into()
    }

    #[track_caller]
    fn check(text: &str, sizes: &[usize]) {
        let ranges = chunk_ranges(text);
        assert_eq!(ranges.iter().map(|range| &text[range.clone()]).collect::<String>(), text);
        assert_eq!(ranges.iter().map(Range::len).collect::<Vec<_>>(), sizes);
    }

    #[test]
    fn long_strings_get_separate_chunks_without_loss() {
        let long = "x".repeat(SHARED_STRING_MIN);
        check("", &[]);
        check(r#"{"a":"b"}"#, &[9]);
        check(&format!(r#"{{"a":"{long}"}}"#), &[6, SHARED_STRING_MIN, 2]);
        check(
            &format!(r#"["{long}","\"{long}\\","c"]"#),
            &[2, SHARED_STRING_MIN, 3, SHARED_STRING_MIN + 4, 6],
        );
        // Not in the middle of a character.
        let wide = "é".repeat(CHUNK_MAX / 2);
        check(&format!(r#"["{wide}é"]"#), &[2, CHUNK_MAX, 2, 2]);
        check(&format!(r#"["x{wide}"]"#), &[2, CHUNK_MAX - 1, 2, 2]);
        check(&format!("\"{long}"), &[1, SHARED_STRING_MIN]);
    }

    #[test]
    fn cache_evicts_by_idle_time_and_size() {
        let large = |letter| with_configs(1, &[(letter, CACHE_MAX / 3)]);
        let [a, b, c] = ['a', 'b', 'c'].map(large);
        let mut cutter = ChunkCache::default();
        let kept =
            |cutter: &ChunkCache| [&a, &b, &c].map(|revision| cutter.0.contains_key(revision.id()));
        for (at, revision) in [(1, &a), (2, &b), (3, &a), (4, &c)] {
            cutter.cut(Moment(at), revision);
        }
        assert_eq!(kept(&cutter), [true, false, true]);
        cutter.cut(Moment(9_000), &c);
        cutter.tidy(Moment(3) + CACHE_TTL + Duration::from_millis(1));
        assert_eq!(kept(&cutter), [false, false, true]);
    }

    #[test]
    fn revision_is_assembled_from_local_and_received_chunks() {
        let before = with_configs(1, &[('a', 20_000), ('b', 20_000)]);
        let after = with_configs(2, &[('a', 20_000), ('c', 500_000)]);
        let (old, new) = (ChunkedRevision::new(&before), ChunkedRevision::new(&after));
        let mut partial = Partial::new(new.outline().clone(), Some(&old));
        let missing: Vec<_> = partial.missing().collect();
        let bytes: usize = missing.iter().map(|(_, size)| size).sum();
        assert!((500_000..510_000).contains(&bytes), "{bytes}");
        assert!(missing.iter().all(|(_, size)| *size <= CHUNK_MAX));
        for (index, _) in &missing {
            assert_eq!(partial.text(), None);
            assert!(!partial.take(*index, "something else".to_owned()));
            assert!(partial.take(*index, new.chunk(*index).unwrap().to_owned()));
        }
        assert!(!partial.take(usize::MAX, String::new()));
        assert_eq!(SealedRevision::read(&partial.text().unwrap()), Some(after));
    }
}
