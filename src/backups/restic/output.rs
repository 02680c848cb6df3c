//! Reads the output of restic. Pure.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::HOST_ROOT;
use super::errors::{ResticError, RetriedRequest, explain, retried_request};
use muster_model::{AppName, Snapshot, WallSeconds, is_path_name};

/// Maximum size of the output in bytes: the list of a hundred thousand snapshots.
const OUTPUT_MAX: usize = 64 << 20;
/// Size of the last error messages to keep in bytes.
const ERRORS_MAX: usize = 4096;
/// Maximum size of an error message about a file in bytes. Such a message contains the path twice.
const LINE_MAX: usize = 64 << 10;
/// Number of characters shown from each end of a long path.
const PATH_END: usize = 100;
/// Exit code if some files could not be read.
const EXIT_INCOMPLETE: i64 = 3;
/// Exit code of restic 0.17 and later if the repository is locked.
const EXIT_LOCKED: i64 = 11;

/// Output of a call in progress.
#[derive(Debug, Default)]
pub struct Output {
    /// Complete lines, without status messages.
    lines: String,
    partial: Vec<u8>,
    stderr: String,
    partial_error: Vec<u8>,
    skipped: Skipped,
    /// Progress according to the last status message.
    pub percent: Option<u32>,
}

/// Files that a backup has left out.
#[derive(Debug, Default, Clone)]
enum Skipped {
    /// restic has reported none.
    #[default]
    None,
    /// The files no longer exist.
    Removed,
    /// At least one cannot be read. Describes the first.
    Unreadable(String),
}

impl Skipped {
    /// Takes a line with an error message.
    fn add(&mut self, line: &[u8]) {
        if matches!(self, Self::Unreadable(_)) {
            return;
        }
        let Ok(message) = serde_json::from_slice::<Value>(line) else {
            if line.len() >= LINE_MAX {
                *self = Self::Unreadable("cannot read a file with a very long path".to_owned());
            }
            return;
        };
        // The scan only estimates the progress.
        if message["message_type"] != "error" || message["during"] == "scan" {
            return;
        }
        let error = message["error"]["message"].as_str().unwrap_or("unknown error");
        *self = match error.rsplit(": ").next().unwrap_or(error) {
            "no such file or directory" => Self::Removed,
            reason => {
                let path = shorten(message["item"].as_str().unwrap_or_default());
                Self::Unreadable(format!("cannot read `{path}`: {reason}"))
            }
        };
    }
}

/// Leaves out the middle of a long path.
fn shorten(path: &str) -> String {
    let letters: Vec<char> = path.chars().collect();
    if letters.len() <= 2 * PATH_END {
        return path.to_owned();
    }
    let (start, end) = (&letters[..PATH_END], &letters[letters.len() - PATH_END..]);
    start.iter().chain(&['…']).chain(end).collect()
}

/// Messages with `--json`.
#[derive(Deserialize)]
#[serde(tag = "message_type", rename_all = "snake_case")]
enum Message {
    Status {
        #[serde(default)]
        percent_done: f64,
    },
    Summary(Summary),
    #[serde(other)]
    Other,
}

/// Result of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Summary {
    snapshot_id: String,
    total_bytes_processed: u64,
    #[serde(default)]
    data_added: u64,
}

/// A new snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedSnapshot {
    /// The snapshot's id.
    pub id: String,
    /// Size of the snapshot's files in bytes.
    pub size: u64,
    /// Number of bytes added to the repository.
    pub added: u64,
}

impl Summary {
    /// Finds the result in the output of a backup.
    pub fn parse(output: &str) -> Option<SavedSnapshot> {
        let summary = output.lines().rev().find_map(|line| match serde_json::from_str(line) {
            Ok(Message::Summary(summary)) => Some(summary),
            _ => None,
        });
        let Self { snapshot_id, total_bytes_processed, data_added } = summary?;
        Some(SavedSnapshot { id: snapshot_id, size: total_bytes_processed, added: data_added })
    }
}

impl Output {
    /// Adds standard output.
    pub fn add(&mut self, bytes: &[u8]) -> Result<(), ResticError> {
        for byte in bytes {
            if *byte != b'\n' {
                self.partial.push(*byte);
                continue;
            }
            self.end_line();
        }
        if self.lines.len() + self.partial.len() > OUTPUT_MAX {
            return Err(ResticError::NotRun("its output is too large".to_owned()));
        }
        Ok(())
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.partial);
        let line = String::from_utf8_lossy(&line);
        if let Ok(Message::Status { percent_done }) = serde_json::from_str(&line) {
            self.percent = Some((percent_done * 100.0) as u32);
            return;
        }
        self.lines.push_str(&line);
        self.lines.push('\n');
    }

    /// Adds error messages, and keeps the last ones.
    pub fn add_errors(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if *byte == b'\n' {
                self.skipped.add(&std::mem::take(&mut self.partial_error));
            } else if self.partial_error.len() < LINE_MAX {
                self.partial_error.push(*byte);
            }
        }
        self.stderr.push_str(&String::from_utf8_lossy(bytes));
        let excess = self.stderr.len().saturating_sub(ERRORS_MAX);
        let start = (excess..self.stderr.len()).find(|at| self.stderr.is_char_boundary(*at));
        self.stderr.drain(..start.unwrap_or_default());
    }

    /// Returns what restic is repeating.
    pub fn retried_request(&self) -> Option<RetriedRequest> {
        retried_request(&self.stderr)
    }

    /// Returns the whole output after the program has exited.
    pub fn finish(mut self, code: i64) -> RunResult {
        if !self.partial.is_empty() {
            self.end_line();
        }
        RunResult { code, stdout: self.lines, stderr: self.stderr, skipped: self.skipped }
    }
}

/// The result of a call.
#[derive(Debug, Default)]
pub struct RunResult {
    /// The exit code.
    pub code: i64,
    /// Standard output without status messages.
    pub stdout: String,
    stderr: String,
    skipped: Skipped,
}

impl RunResult {
    /// Returns true if a backup has only left out files that no longer exist.
    pub fn only_lacks_removed_files(&self) -> bool {
        self.code == EXIT_INCOMPLETE && matches!(self.skipped, Skipped::Removed)
    }

    /// Returns true if another program has locked the repository.
    pub fn is_locked(&self) -> bool {
        self.code == EXIT_LOCKED || self.code != 0 && self.stderr.contains("already locked")
    }

    /// Returns the reason for the exit code.
    pub fn error(&self) -> ResticError {
        match &self.skipped {
            Skipped::Unreadable(reason) if self.code == EXIT_INCOMPLETE => {
                ResticError::Incomplete(reason.clone())
            }
            Skipped::None | Skipped::Removed | Skipped::Unreadable(_) => {
                explain(self.code, &self.stderr)
            }
        }
    }
}

/// Reads the id of a repository from the output of `cat config`.
pub fn repository_id(output: &str) -> Option<String> {
    let config: Value = serde_json::from_str(&output[output.find('{')?..]).ok()?;
    config["id"].as_str().map(str::to_owned)
}

#[derive(Deserialize)]
struct ListedSnapshot {
    id: String,
    time: String,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    tags: Vec<String>,
    #[serde(default)]
    paths: Vec<String>,
    /// Since restic 0.17.
    summary: Option<Size>,
}

#[derive(Deserialize)]
struct Size {
    total_bytes_processed: Option<u64>,
    total_files_processed: Option<u64>,
}

/// Reads the output of `snapshots --json`. Ignores snapshots of other programs.
pub fn snapshots(output: &str) -> Result<Vec<Snapshot>, ResticError> {
    let listed: Option<Vec<ListedSnapshot>> = serde_json::from_str(output)
        .map_err(|error| ResticError::NotRun(format!("unexpected output: {error}")))?;
    let one = |snapshot: ListedSnapshot| {
        let tagged = |key: &str| {
            let values = snapshot.tags.iter().filter_map(|tag| tag.strip_prefix(key));
            values.map(str::to_owned).collect::<Vec<String>>()
        };
        let at = snapshot.time.parse::<Timestamp>().ok()?.as_second();
        Some(Snapshot {
            at: WallSeconds(u64::try_from(at).ok()?),
            volume: match snapshot
                .paths
                .first()?
                .strip_prefix(HOST_ROOT)
                .filter(|path| is_path_name(path))
            {
                Some(path) => path.to_owned(),
                None => tagged("volume=").pop()?,
            },
            apps: tagged("app=").into_iter().map(AppName::new).collect::<BTreeSet<_>>(),
            size: snapshot.summary.as_ref().and_then(|summary| summary.total_bytes_processed),
            path: snapshot.paths.first()?.clone(),
            cluster: tagged("cluster=").pop().unwrap_or_default(),
            host: snapshot.hostname.clone(),
            id: snapshot.id.clone(),
            files: snapshot.summary.as_ref().and_then(|summary| summary.total_files_processed),
            run: tagged("run=").pop().and_then(|run| run.parse().ok()).map(WallSeconds),
            origin: tagged("origin=").pop(),
            predecessor: tagged("predecessor=").pop(),
        })
    };
    let mut all: Vec<Snapshot> = listed.unwrap_or_default().into_iter().filter_map(one).collect();
    all.sort_by_key(|snapshot| snapshot.at);
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_result(code: i64, output: &[&str], errors: &str) -> RunResult {
        let mut all = Output::default();
        output.iter().for_each(|piece| all.add(piece.as_bytes()).unwrap());
        all.add_errors(errors.as_bytes());
        all.finish(code)
    }

    #[test]
    fn backup_result_is_parsed_from_the_last_line() {
        let pieces = [
            r#"{"message_type":"status","percent_done":0.25,"total_files":3}"#,
            "\n{\"message_type\":\"summary\",\"files_new\":1,\"data_added\":7,",
            "\"total_bytes_processed\":42,\"snapshot_id\":\"abcd\"}\n",
        ];
        let result = run_result(0, &pieces, "");
        let saved = SavedSnapshot { id: "abcd".to_owned(), size: 42, added: 7 };
        assert_eq!(Summary::parse(&result.stdout), Some(saved));
        assert_eq!(Summary::parse("no files\n"), None);
        let mut output = Output::default();
        output.add(format!("{}\n", pieces[0]).as_bytes()).unwrap();
        assert_eq!((output.percent, output.lines.as_str()), (Some(25), ""));
    }

    #[test]
    fn only_deleted_files_may_be_skipped() {
        let error = |path: &str, reason: &str| {
            let error = serde_json::json!({"message": format!("lstat {path}: {reason}")});
            let line = serde_json::json!({
                "message_type": "error", "error": error, "during": "archival", "item": path
            });
            format!("{line}\n")
        };
        let removed = error("/data/tmp", "no such file or directory").repeat(100);
        assert!(run_result(3, &[], &removed).only_lacks_removed_files());
        assert!(!run_result(3, &[], "unknown\n").only_lacks_removed_files());
        let long = format!("/data/{}/end", "é".repeat(5000));
        let shown = format!("/data/{}…{}/end", "é".repeat(94), "é".repeat(96));
        for (path, shown) in [("/data/photo", "/data/photo"), (&long, &shown)] {
            let errors = format!("{removed}{}{removed}", error(path, "input/output error"));
            let output = run_result(3, &[], &errors);
            assert!(!output.only_lacks_removed_files());
            let expected = format!("cannot read `{shown}`: input/output error");
            assert_eq!(output.error().to_string(), expected);
        }
    }

    #[test]
    fn locked_repository_is_detected() {
        let locked = "unable to create lock in backend: repository is already locked by PID 1";
        assert!(run_result(1, &[], locked).is_locked() && run_result(11, &[], "").is_locked());
        assert!(!run_result(0, &[], locked).is_locked() && !run_result(1, &[], "no").is_locked());
    }

    #[test]
    fn long_errors_keep_their_tail() {
        let output = run_result(1, &[], &format!("{}\nlast", "é".repeat(ERRORS_MAX)));
        assert!(output.stderr.len() <= ERRORS_MAX && output.stderr.ends_with("\nlast"));
    }

    #[test]
    fn volume_snapshots_are_sorted_by_time() {
        let text = r#"[
            {"time": "2026-12-24T03:00:00.5+01:00", "paths": ["/shop_data"], "hostname": "h1",
             "tags": ["muster", "cluster=x", "app=shop", "volume=shop_data"], "id": "bb",
             "summary": {"total_bytes_processed": 42}},
            {"time": "2026-12-23T02:00:00Z", "paths": ["/shop_data"], "hostname": "h2",
             "tags": ["muster", "volume=shop_data"], "id": "aa"},
            {"time": "2026-12-23T02:00:00Z", "paths": ["/home"], "id": "other", "tags": ["muster"]}
        ]"#;
        let all = snapshots(text).unwrap();
        let ids: Vec<&str> = all.iter().map(|snapshot| snapshot.id.as_str()).collect();
        assert_eq!(ids, ["aa", "bb"]);
        assert_eq!((all[1].size, all[1].at.0 % 86_400), (Some(42), 2 * 3600));
        assert_eq!(all[1].apps, ["shop".into()].into());
        assert_eq!([&*all[0].cluster, &*all[1].cluster], ["", "x"]);
        assert_eq!(snapshots("null").unwrap(), []);
        assert!(snapshots("[").is_err());
    }
}
