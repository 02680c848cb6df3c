//! Resumes log and event streams after a disconnect: what to request again, and which lines are duplicates. Pure.
//! Used by the CLI for its agent, and by agents for other agents and their containers.
//!
//! Docker puts a timestamp before each line, but timestamps are not unique. So a reader remembers the last timestamp
//! of each output and the lines that had it. After a disconnect it requests everything from shortly before that
//! time, and drops older lines and the remembered ones.

mod item;

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

pub use self::item::{FollowItem, HostNote};
use super::{ClusterEvent, EventsQuery, LogLine, LogsQuery};
use muster_docker::leading_time;
use muster_model::ReplicaId;

/// Maximum number of remembered outputs. The ones idle for longest are dropped first: containers that exited long
/// ago, such as job runs, write nothing more.
const CURSORS_MAX: usize = 10_000;
/// Maximum number of containers in a request, which must fit into the 64 KiB header of a stream between hosts.
/// Others are read from the start, and known lines are dropped.
const RESUMED_MAX: usize = 1_000;
/// Maximum number of remembered lines with the same timestamp: one second of a busy program, if timestamps have no
/// fractions.
const LINES_MAX: usize = 100_000;
/// Tolerance for lines out of order, because stdout and stderr are written concurrently.
const OVERLAP_SECONDS: u64 = 1;
const SECOND: i128 = 1_000_000_000;

/// Number of occurrences of each line, by hash.
type LineCounts = BTreeMap<u64, u32>;

/// Read position in one output.
#[derive(Debug, Clone, Default)]
struct Cursor {
    /// Timestamp of the last line, in nanoseconds since 1970.
    at: i128,
    /// Lines with that timestamp.
    lines: LineCounts,
    /// After a disconnect, the ones that have not been received again yet.
    to_skip: Option<LineCounts>,
    /// Timestamp of the previous line, new or not.
    previous: i128,
}

impl Cursor {
    /// Returns true if a line was not read before the last disconnect. A line without a timestamp gets that of the
    /// previous line.
    fn is_new(&mut self, at: Option<i128>, line: u64) -> bool {
        let at = at.unwrap_or(self.previous);
        self.previous = at;
        if let Some(left) = &mut self.to_skip {
            if at < self.at {
                return false;
            }
            if at == self.at && advance(left, line) {
                if left.is_empty() {
                    // The last known line. Everything after it is new, even if the clock was set back.
                    self.to_skip = None;
                }
                return false;
            }
            if at > self.at {
                self.to_skip = None;
            }
        }
        if at != self.at {
            self.at = at;
            self.lines.clear();
        }
        if self.lines.len() < LINES_MAX {
            *self.lines.entry(line).or_default() += 1;
        }
        true
    }
}

fn advance(lines: &mut LineCounts, line: u64) -> bool {
    let Some(n) = lines.get_mut(&line) else { return false };
    *n -= 1;
    if *n == 0 {
        lines.remove(&line);
    }
    true
}

/// Read positions in several outputs.
#[derive(Debug, Clone)]
struct Cursors<K>(BTreeMap<K, Cursor>);

impl<K: Ord + Clone> Cursors<K> {
    fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// The stream was reopened and may repeat lines.
    fn rewind(&mut self) {
        for cursor in self.0.values_mut() {
            cursor.to_skip = Some(cursor.lines.clone());
        }
    }

    fn is_new(&mut self, key: K, at: Option<i128>, line: u64) -> bool {
        if self.0.len() >= CURSORS_MAX && !self.0.contains_key(&key) {
            let oldest = self.0.iter().min_by_key(|(_, cursor)| cursor.at);
            let oldest = oldest.map(|(of, _)| of.clone());
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        self.0.entry(key).or_default().is_new(at, line)
    }
}

fn hash_of(line: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    line.hash(&mut hasher);
    hasher.finish()
}

/// Source of a line. Older agents do not report the container of a replica.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Container(String),
    Replica(String, ReplicaId),
}

/// Reads the output of an app across disconnects.
#[derive(Debug, Clone)]
pub struct LogsReader {
    query: LogsQuery,
    began: u64,
    has_requested: bool,
    /// By source and whether it is stderr.
    cursors: Cursors<(Source, bool)>,
}

impl LogsReader {
    /// Creates a reader for `query`. `began` is the current time in seconds since 1970.
    pub fn new(query: LogsQuery, began: u64) -> Self {
        Self { query, began, has_requested: false, cursors: Cursors::new() }
    }

    /// Returns the next request: the original one at first, later only the part that is missing.
    pub fn ask(&mut self) -> LogsQuery {
        let mut query = LogsQuery { notes: true, ..self.query.clone() };
        if !query.follow {
            return query;
        }
        query.timestamps = true;
        if !std::mem::replace(&mut self.has_requested, true) {
            return query;
        }
        self.cursors.rewind();
        // The tail was read already. Request everything since then.
        if query.tail.take().is_some() {
            query.since = query.since.max(Some(self.began));
        }
        for ((source, _), cursor) in &self.cursors.0 {
            if let Source::Container(container) = source {
                let second = u64::try_from(cursor.at / SECOND).unwrap_or_default();
                let from = query.resume.entry(container.clone()).or_default();
                *from = (*from).max(second.saturating_sub(OVERLAP_SECONDS));
            }
        }
        if query.resume.len() > RESUMED_MAX {
            let mut newest: Vec<_> = query.resume.into_iter().collect();
            newest.sort_by_key(|(_, from)| std::cmp::Reverse(*from));
            query.resume = newest.into_iter().take(RESUMED_MAX).collect();
        }
        query
    }

    /// Marks the output of a container up to this line as read. The line must have a timestamp.
    pub fn skip(&mut self, line: &LogLine) {
        self.has_requested = true;
        // The time applies to both outputs, because this is the last line of either.
        for stderr in [false, true] {
            self.take(LogLine { stderr, ..line.clone() });
        }
    }

    /// Returns the line in the requested form, or `None` if it was read before.
    pub fn take(&mut self, mut line: LogLine) -> Option<LogLine> {
        let container = line.container.clone();
        line.container = line.container.filter(|_| self.query.notes);
        if !self.query.follow {
            return Some(line);
        }
        let source = match container {
            Some(container) => Source::Container(container),
            None => Source::Replica(line.host.clone(), line.replica.clone()),
        };
        let time = leading_time(line.line.as_bytes());
        let text = &line.line[time.map_or(0, |(_, length)| length)..];
        let at = time.map(|(at, _)| at.as_nanosecond());
        if !self.cursors.is_new((source, line.stderr), at, hash_of(text)) {
            return None;
        }
        if !self.query.timestamps {
            line.line = text.to_owned();
        }
        Some(line)
    }
}

/// Reads events across disconnects.
#[derive(Debug, Clone)]
pub struct EventsReader {
    query: EventsQuery,
    /// By the reporting host; `None` for events that every host reports.
    cursors: Cursors<Option<String>>,
}

impl EventsReader {
    /// Creates a reader for `query`.
    pub fn new(query: EventsQuery) -> Self {
        Self { query, cursors: Cursors::new() }
    }

    /// Returns the next request.
    pub fn ask(&mut self) -> EventsQuery {
        self.cursors.rewind();
        EventsQuery { notes: true, ..self.query.clone() }
    }

    /// Returns true if the event was not read before.
    pub fn take(&mut self, event: &ClusterEvent) -> bool {
        let ClusterEvent { at, host, kind, subject, app: _, message } = event;
        let reporter = (!kind.is_seen_by_all()).then(|| host.clone());
        let at = i128::from(*at) * SECOND;
        self.cursors.is_new(reporter, Some(at), hash_of((subject, message)))
    }
}

#[cfg(test)]
mod tests;
