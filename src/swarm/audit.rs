//! Audit log of one host: who changed what, and with which result. Append-only, one line per mutation. Each line
//! contains the hash of the previous line, so edited or deleted lines are detected. Truncation at the end is only
//! detected by somebody who noted the latest hash.
//!
//! Every call blocks on disk I/O. The log contains no secrets, only hashes and names.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use muster_model::{HostId, WallSeconds, sha256_hex};

/// The current file. Rotated files have a number.
const FILE: &str = "audit.jsonl";
/// File size at which the log is rotated.
const FILE_MAX: u64 = 4 * 1024 * 1024;
/// Number of rotated files to keep; 20 MiB in total.
const ROTATED_FILES_MAX: usize = 4;
/// Maximum length of a field. Longer fields are truncated, as names come from other hosts.
const FIELD_MAX: usize = 256;
/// Maximum length of a line: seven fields, each at most six times as long once escaped.
const LINE_MAX: u64 = 16 * 1024;
/// The previous hash in the very first line.
const INITIAL_HASH: &str = "";

/// A mutation that was made or rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mutation {
    /// Who requested the change: `local` for the command line of this host, a host id, or the name of an operator with
    /// the id of its key.
    pub who: String,
    /// Source of the request: an address, or `socket`.
    pub from: String,
    /// The operation, such as `access token create`.
    pub what: String,
    /// The state before: a hash or an id.
    #[serde(default)]
    pub old: String,
    /// The state after.
    #[serde(default)]
    pub new: String,
    /// `done`, or the error.
    pub result: String,
}

/// The requester of a mutation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// See [`Mutation::who`].
    pub who: String,
    /// See [`Mutation::from`].
    pub from: String,
}

impl Actor {
    /// A user of this host's socket.
    pub fn local() -> Self {
        Self { who: "local".to_owned(), from: "socket".to_owned() }
    }

    /// Another host, identified by its certificate.
    pub fn host(host: &HostId) -> Self {
        Self { who: host.to_string(), from: "quic".to_owned() }
    }

    /// A requester on another host, as reported by that host.
    #[must_use]
    pub fn via(self, host: &HostId) -> Self {
        Self { from: format!("{} via {host}", self.from), ..self }
    }
}

/// A line of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Line number, from 1 without gaps.
    pub number: u64,
    /// Time by this host's clock.
    pub at: WallSeconds,
    /// The mutation.
    #[serde(flatten)]
    pub mutation: Mutation,
    /// SHA-256 of the previous line, in hexadecimal.
    pub previous: String,
}

/// Result of reading and verifying the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedLog {
    /// The latest lines, oldest first.
    pub entries: Vec<Entry>,
    /// SHA-256 of the latest line. Recording this hash makes later truncation detectable.
    pub head: String,
    /// Describes the first place where the hash chain is broken.
    pub broken: Option<String>,
}

/// The audit log of one host. Clones write to the same file.
#[derive(Debug, Clone)]
pub struct Audit {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    open: Mutex<Option<OpenLog>>,
}

#[derive(Debug)]
struct OpenLog {
    file: File,
    length: u64,
    number: u64,
    head: String,
}

impl Audit {
    /// Returns the log in this data directory. Does not access the disk yet.
    pub fn new(dir: &Path) -> Self {
        Self { inner: Arc::new(Inner { dir: dir.to_owned(), open: Mutex::new(None) }) }
    }

    /// Appends a line and waits for the disk. If this fails, logs the error instead of returning it, because the
    /// mutation has already happened.
    pub fn record(&self, at: WallSeconds, mutation: Mutation) {
        if let Err(error) = self.append(at, truncate(mutation)) {
            tracing::error!(%error, "cannot write the audit log");
        }
    }

    fn append(&self, at: WallSeconds, mutation: Mutation) -> io::Result<()> {
        // A panic leaves no partial state behind the lock: the file is reopened.
        let mut state = self.inner.open.lock().unwrap_or_else(PoisonError::into_inner);
        let mut open = match state.take() {
            Some(open) => open,
            None => OpenLog::open(&self.inner.dir)?,
        };
        if open.length >= FILE_MAX {
            open = open.rotate(&self.inner.dir)?;
        }
        let entry = Entry { number: open.number + 1, at, mutation, previous: open.head.clone() };
        let mut line = serde_json::to_vec(&entry)?;
        open.head = sha256_hex(&line);
        line.push(b'\n');
        open.file.write_all(&line)?;
        open.file.sync_data()?;
        open.length += line.len() as u64;
        open.number = entry.number;
        *state = Some(open);
        Ok(())
    }

    /// Reads the whole log, verifies the hash chain, and returns the latest `limit` lines.
    ///
    /// # Errors
    ///
    /// If a file cannot be read.
    pub fn check(&self, limit: usize) -> io::Result<VerifiedLog> {
        let mut checked = VerifiedLog { entries: Vec::new(), head: String::new(), broken: None };
        let mut before: Option<u64> = None;
        for path in files(&self.inner.dir) {
            let file = match File::open(&path) {
                Ok(file) => file,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let mut lines = BufReader::new(file);
            for index in 1.. {
                let mut line = Vec::new();
                lines.by_ref().take(LINE_MAX).read_until(b'\n', &mut line)?;
                // A crash may have left a partial last line.
                if line.pop() != Some(b'\n') {
                    break;
                }
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let mut blame = |what: &str| {
                    checked
                        .broken
                        .get_or_insert_with(|| format!("line {index} of `{name}` {what}"));
                };
                let Ok(entry) = serde_json::from_slice::<Entry>(&line) else {
                    blame("is unreadable");
                    continue;
                };
                if before.is_some_and(|before| entry.number != before + 1) {
                    blame("does not follow the previous line: lines are missing");
                } else if before.is_some() && entry.previous != checked.head {
                    blame("does not follow the previous line, which was modified");
                }
                before = Some(entry.number);
                checked.head = sha256_hex(&line);
                checked.entries.push(entry);
                if checked.entries.len() > limit {
                    checked.entries.remove(0);
                }
            }
        }
        Ok(checked)
    }
}

impl OpenLog {
    /// Opens the log in `dir` at its end. Removes a partial line left by a crash; its mutation was never confirmed.
    fn open(dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let mut options = OpenOptions::new();
        // Only agents write the log.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.read(true).append(true).create(true).open(dir.join(FILE))?;
        let end = file.seek(SeekFrom::End(0))?;
        let tail = end.saturating_sub(LINE_MAX);
        file.seek(SeekFrom::Start(tail))?;
        let mut text = Vec::new();
        file.read_to_end(&mut text)?;
        let whole = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let length = tail + whole as u64;
        file.set_len(length)?;
        let line = last_line(&text[..whole]);
        let last = match line {
            Some(line) => Some(line.to_vec()),
            // A new file continues the chain of the rotated file.
            None => std::fs::read(dir.join(rotated_path(1)))
                .ok()
                .and_then(|text| last_line(&text).map(<[u8]>::to_vec)),
        };
        let number = last.as_deref().and_then(|line| serde_json::from_slice::<Entry>(line).ok());
        Ok(Self {
            file,
            length,
            number: number.map_or(0, |entry| entry.number),
            head: last.map_or_else(|| INITIAL_HASH.to_owned(), |line| sha256_hex(&line)),
        })
    }

    /// Rotates the log and deletes the oldest file.
    fn rotate(self, dir: &Path) -> io::Result<Self> {
        for number in (1..ROTATED_FILES_MAX).rev() {
            let (from, to) = (dir.join(rotated_path(number)), dir.join(rotated_path(number + 1)));
            match std::fs::rename(from, to) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => result?,
            }
        }
        std::fs::rename(dir.join(FILE), dir.join(rotated_path(1)))?;
        Self::open(dir)
    }
}

fn rotated_path(number: usize) -> String {
    format!("audit.{number}.jsonl")
}

/// Returns the files, oldest first.
fn files(dir: &Path) -> Vec<PathBuf> {
    let old = (1..=ROTATED_FILES_MAX).rev().map(|number| dir.join(rotated_path(number)));
    old.chain([dir.join(FILE)]).collect()
}

fn last_line(text: &[u8]) -> Option<&[u8]> {
    let text = text.strip_suffix(b"\n")?;
    text.rsplit(|byte| *byte == b'\n').next()
}

fn truncate(mutation: Mutation) -> Mutation {
    let Mutation { who, from, what, old, new, result } = mutation;
    let short = |text: String| text.chars().take(FIELD_MAX).collect::<String>();
    let (who, from, what) = (short(who), short(from), short(what));
    Mutation { who, from, what, old: short(old), new: short(new), result: short(result) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutation(what: &str) -> Mutation {
        Mutation {
            who: "local".to_owned(),
            from: "socket".to_owned(),
            what: what.to_owned(),
            old: String::new(),
            new: "abc".to_owned(),
            result: "done".to_owned(),
        }
    }

    /// Returns a log with `n` lines, each written after a restart of the agent.
    fn log(lines: u64) -> (tempfile::TempDir, Audit) {
        let dir = tempfile::tempdir().unwrap();
        for number in 0..lines {
            Audit::new(dir.path()).record(WallSeconds(number), mutation(&format!("m{number}")));
        }
        let audit = Audit::new(dir.path());
        (dir, audit)
    }

    fn edit(dir: &tempfile::TempDir, change: impl FnOnce(&mut Vec<String>)) {
        let path = dir.path().join(FILE);
        let text = std::fs::read_to_string(&path).unwrap();
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        change(&mut lines);
        std::fs::write(&path, lines.join("\n") + "\n").unwrap();
    }

    #[test]
    fn lines_are_numbered_and_chained_across_restarts() {
        let (_dir, audit) = log(5);
        let checked = audit.check(3).unwrap();
        assert_eq!(checked.broken, None);
        let numbers: Vec<u64> = checked.entries.iter().map(|entry| entry.number).collect();
        assert_eq!(numbers, [3, 4, 5], "the newest ones");
        assert_eq!(checked.head.len(), 64);
        let empty = Audit::new(tempfile::tempdir().unwrap().path()).check(9).unwrap();
        assert_eq!((empty.entries.len(), empty.broken), (0, None));
    }

    #[test]
    fn modified_or_missing_line_is_detected() {
        let (dir, audit) = log(5);
        edit(&dir, |lines| lines[2] = lines[2].replace("m2", "m9"));
        let broken = audit.check(9).unwrap().broken.expect("it was changed");
        assert_eq!(
            broken,
            "line 4 of `audit.jsonl` does not follow the previous line, which was modified"
        );
        let (dir, audit) = log(5);
        edit(&dir, |lines| drop(lines.remove(2)));
        let broken = audit.check(9).unwrap().broken.expect("it was taken out");
        assert!(broken.ends_with("lines are missing"), "{broken}");
        let (dir, audit) = log(5);
        edit(&dir, |lines| lines[2] = "{}".to_owned());
        let broken = audit.check(9).unwrap().broken.expect("it was replaced");
        assert_eq!(broken, "line 3 of `audit.jsonl` is unreadable");
    }

    #[test]
    fn partial_line_is_truncated_and_the_chain_continues() {
        let (dir, audit) = log(3);
        let path = dir.path().join(FILE);
        let whole = std::fs::read(&path).unwrap();
        let third = whole.len() - last_line(&whole).unwrap().len() - 1;
        for length in third..whole.len() {
            std::fs::write(&path, &whole[..length]).unwrap();
            Audit::new(dir.path()).record(WallSeconds(9), mutation("after"));
            let checked = audit.check(9).unwrap();
            let numbers: Vec<u64> = checked.entries.iter().map(|entry| entry.number).collect();
            assert_eq!((checked.broken, numbers.as_slice()), (None, &[1, 2, 3][..]), "{length}");
        }
    }

    #[test]
    fn rotation_deletes_the_oldest_file_and_preserves_the_chain() {
        let (dir, audit) = log(1);
        for round in 0..2 * ROTATED_FILES_MAX {
            // Simulates a file that has reached its maximum size.
            audit
                .inner
                .open
                .lock()
                .unwrap()
                .get_or_insert(OpenLog::open(dir.path()).unwrap())
                .length = FILE_MAX;
            audit.record(WallSeconds(1), mutation(&format!("round {round}")));
        }
        let n_files = std::fs::read_dir(dir.path()).unwrap().count();
        assert_eq!(n_files, ROTATED_FILES_MAX + 1);
        let checked = audit.check(99).unwrap();
        assert_eq!((checked.broken, checked.entries.len()), (None, ROTATED_FILES_MAX + 1));
    }

    #[test]
    fn untrusted_fields_cannot_exceed_the_line_limit() {
        let (dir, audit) = log(0);
        let long = "\u{1}\"\\\n".repeat(100_000);
        audit.record(WallSeconds(1), Mutation { who: long.clone(), ..mutation(&long) });
        let length = std::fs::metadata(dir.path().join(FILE)).unwrap().len();
        assert!(length < LINE_MAX, "{length}");
        assert_eq!(audit.check(9).unwrap().broken, None);
        assert_eq!(std::fs::read_to_string(dir.path().join(FILE)).unwrap().lines().count(), 1);
    }
}
