//! The steps of a build, decoded from BuildKit's progress messages. Does not print.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use prost::Message;

/// Number of output lines to keep for each step. If it fails, they usually contain the reason.
const TAIL_LINES: usize = 20;
/// Maximum length of a line in bytes. Programs can write without line breaks.
const LINE_MAX: usize = 16 * 1024;

/// `moby.buildkit.v1.StatusResponse`. Field numbers are those of BuildKit's `control.proto`.
#[derive(Clone, PartialEq, Message)]
pub struct Report {
    /// Steps that changed.
    #[prost(message, repeated, tag = "1")]
    pub vertexes: Vec<Vertex>,
    /// Transfers that changed.
    #[prost(message, repeated, tag = "2")]
    pub statuses: Vec<Transfer>,
    /// Output of steps.
    #[prost(message, repeated, tag = "3")]
    pub logs: Vec<Log>,
    /// Warnings.
    #[prost(message, repeated, tag = "4")]
    pub warnings: Vec<Warning>,
}

/// `moby.buildkit.v1.Vertex`
#[derive(Clone, PartialEq, Message)]
pub struct Vertex {
    /// Id of the step.
    #[prost(string, tag = "1")]
    pub digest: String,
    /// Name such as `[2/3] RUN make`.
    #[prost(string, tag = "3")]
    pub name: String,
    /// Whether the result was in the cache.
    #[prost(bool, tag = "4")]
    pub cached: bool,
    /// Start time.
    #[prost(message, optional, tag = "5")]
    pub started: Option<Timestamp>,
    /// End time.
    #[prost(message, optional, tag = "6")]
    pub completed: Option<Timestamp>,
    /// Why it failed.
    #[prost(string, tag = "7")]
    pub error: String,
}

/// `moby.buildkit.v1.VertexStatus`
#[derive(Clone, PartialEq, Message)]
pub struct Transfer {
    /// Id of the transfer.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Id of the step.
    #[prost(string, tag = "2")]
    pub vertex: String,
    /// Transferred bytes.
    #[prost(int64, tag = "4")]
    pub current: i64,
    /// Total bytes; 0 if unknown.
    #[prost(int64, tag = "5")]
    pub total: i64,
}

/// `moby.buildkit.v1.VertexLog`
#[derive(Clone, PartialEq, Message)]
pub struct Log {
    /// Id of the step.
    #[prost(string, tag = "1")]
    pub vertex: String,
    /// The output.
    #[prost(bytes = "vec", tag = "4")]
    pub message: Vec<u8>,
}

/// `moby.buildkit.v1.VertexWarning`
#[derive(Clone, PartialEq, Message)]
pub struct Warning {
    /// The warning in one line.
    #[prost(bytes = "vec", tag = "3")]
    pub short: Vec<u8>,
}

/// `google.protobuf.Timestamp`
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Timestamp {
    /// Seconds since 1970.
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    /// Nanoseconds.
    #[prost(int32, tag = "2")]
    pub nanos: i32,
}

impl Timestamp {
    fn since(self, start: Self) -> Duration {
        let nanos = |time: Self| i128::from(time.seconds) * 1_000_000_000 + i128::from(time.nanos);
        Duration::from_nanos(u64::try_from(nanos(self) - nanos(start)).unwrap_or_default())
    }
}

/// State of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// The step is running.
    Running,
    /// The result was in the cache.
    Cached,
    /// Finished after this time.
    Done(Duration),
    /// Failed for this reason.
    Failed(String),
}

/// A step of a build.
#[derive(Debug, Clone)]
pub struct Step {
    /// Its number, from 1.
    pub number: usize,
    /// Name such as `[2/3] RUN make`.
    pub name: String,
    /// Its state.
    pub state: State,
    /// Last lines of its output.
    pub output: VecDeque<String>,
    started: Option<Timestamp>,
    /// Output after the last line break.
    partial: Vec<u8>,
    /// Current and total bytes by transfer.
    transfers: BTreeMap<String, (u64, u64)>,
}

impl Step {
    /// Returns the transferred bytes and their total, which is 0 if it is unknown.
    pub fn transferred(&self) -> (u64, u64) {
        self.transfers.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }
}

/// A change that can be shown to users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The step with this index started.
    Began(usize),
    /// It wrote a line.
    Printed(usize, String),
    /// Its transfers made progress.
    Moved(usize),
    /// It ended. See [`Step::state`].
    Ended(usize),
    /// The build continues with a warning.
    Warned(String),
}

/// The steps of a build, in the order of their start.
#[derive(Debug, Default)]
pub struct Steps {
    steps: Vec<Step>,
    by_digest: BTreeMap<String, usize>,
}

impl Steps {
    /// Returns the step of a [`Change`] by its index.
    pub fn step(&self, index: usize) -> &Step {
        &self.steps[index]
    }

    /// Returns the step that failed.
    pub fn failed(&self) -> Option<&Step> {
        // Other steps that were running at the time have been cancelled.
        let failed = self.steps.iter().filter(|step| matches!(step.state, State::Failed(_)));
        failed.max_by_key(|step| !step.output.is_empty())
    }

    /// Reads a message. Ignores one that is invalid: the progress does not affect the result of the build.
    pub fn read(&mut self, message: &[u8]) -> Vec<Change> {
        let Report { vertexes, statuses, logs, warnings } =
            Report::decode(message).unwrap_or_default();
        let mut changes = Vec::new();
        let (exited, running): (Vec<_>, Vec<_>) =
            vertexes.into_iter().partition(|vertex| vertex.completed.is_some());
        for vertex in running.iter().chain(&exited) {
            self.begin(vertex, &mut changes);
        }
        for Transfer { id, vertex, current, total } in statuses {
            if let Some(&index) = self.by_digest.get(&vertex) {
                let bytes = |number: i64| u64::try_from(number).unwrap_or_default();
                self.steps[index].transfers.insert(id, (bytes(current), bytes(total)));
                changes.push(Change::Moved(index));
            }
        }
        for Log { vertex, message } in logs {
            if let Some(&index) = self.by_digest.get(&vertex) {
                self.print(index, &message, &mut changes);
            }
        }
        // A step's last output arrives in the same message as its end.
        for vertex in &exited {
            self.end(vertex, &mut changes);
        }
        let warnings = warnings.into_iter();
        let warnings = warnings.map(|warning| String::from_utf8_lossy(&warning.short).into_owned());
        changes.extend(warnings.map(Change::Warned));
        changes
    }

    /// Adds a step when it starts. Steps that are skipped never start.
    fn begin(&mut self, vertex: &Vertex, changes: &mut Vec<Change>) {
        let is_known = self.by_digest.contains_key(&vertex.digest);
        if is_known || (vertex.started.is_none() && vertex.completed.is_none()) {
            return;
        }
        let index = self.steps.len();
        self.by_digest.insert(vertex.digest.clone(), index);
        self.steps.push(Step {
            number: index + 1,
            name: vertex.name.lines().next().unwrap_or_default().to_owned(),
            state: State::Running,
            output: VecDeque::new(),
            started: vertex.started,
            partial: Vec::new(),
            transfers: BTreeMap::new(),
        });
        changes.push(Change::Began(index));
    }

    /// Sets the result of a step. BuildKit may start a step again and repeat its end. Only a new error is reported
    /// then.
    fn end(&mut self, vertex: &Vertex, changes: &mut Vec<Change>) {
        let Some(&index) = self.by_digest.get(&vertex.digest) else { return };
        self.print(index, b"\n", changes);
        let step = &mut self.steps[index];
        let is_running = step.state == State::Running;
        let has_failed = !vertex.error.is_empty() && !matches!(step.state, State::Failed(_));
        if !is_running && !has_failed {
            return;
        }
        step.state = match (vertex.started.or(step.started), vertex.completed) {
            _ if !vertex.error.is_empty() => State::Failed(vertex.error.clone()),
            _ if vertex.cached => State::Cached,
            (Some(started), Some(completed)) => State::Done(completed.since(started)),
            (None, _) | (_, None) => State::Done(Duration::ZERO),
        };
        changes.push(Change::Ended(index));
    }

    /// Splits output into lines, and keeps the last ones.
    fn print(&mut self, index: usize, bytes: &[u8], changes: &mut Vec<Change>) {
        let step = &mut self.steps[index];
        for byte in bytes {
            if *byte != b'\n' && step.partial.len() < LINE_MAX {
                step.partial.push(*byte);
                continue;
            }
            let line = std::mem::take(&mut step.partial);
            step.partial.extend((*byte != b'\n').then_some(*byte));
            let line = String::from_utf8_lossy(&line);
            // A progress bar overwrites its line; only the last state counts.
            let line = line.trim_end().rsplit('\r').next().unwrap_or_default().to_owned();
            if line.is_empty() {
                continue;
            }
            step.output.push_back(line.clone());
            if step.output.len() > TAIL_LINES {
                step.output.pop_front();
            }
            changes.push(Change::Printed(index, line));
        }
    }

    /// Returns a change as a line in the format of `docker build --progress plain`, or `None` if it is not shown there.
    pub fn line(&self, change: &Change) -> Option<String> {
        let at = |index: usize| &self.steps[index];
        Some(match change {
            Change::Began(index) => format!("#{} {}", at(*index).number, at(*index).name),
            Change::Printed(index, line) => format!("#{} {line}", at(*index).number),
            Change::Moved(_) => return None,
            Change::Ended(index) => {
                let number = at(*index).number;
                match &at(*index).state {
                    State::Running => return None,
                    State::Cached => format!("#{number} CACHED"),
                    State::Done(took) => format!("#{number} DONE {:.1}s", took.as_secs_f64()),
                    State::Failed(reason) => {
                        format!("#{number} ERROR: {}", reason.lines().next().unwrap_or_default())
                    }
                }
            }
            Change::Warned(message) => format!("warning: {message}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64, nanos: i32) -> Option<Timestamp> {
        Some(Timestamp { seconds, nanos })
    }

    fn vertex(digest: &str, started: Option<Timestamp>, completed: Option<Timestamp>) -> Vertex {
        let name = format!("step {digest}");
        Vertex { digest: digest.to_owned(), name, started, completed, ..Vertex::default() }
    }

    fn log(vertex: &str, text: &str) -> Log {
        Log { vertex: vertex.to_owned(), message: text.as_bytes().to_vec() }
    }

    /// Returns the lines for some messages.
    fn lines(reports: &[Report]) -> Vec<String> {
        let mut steps = Steps::default();
        let mut lines = Vec::new();
        for report in reports {
            let changes = steps.read(&report.encode_to_vec());
            lines.extend(changes.iter().filter_map(|change| steps.line(change)));
        }
        lines
    }

    #[test]
    fn steps_are_numbered_when_they_start_and_end_once() {
        let cached = Vertex { cached: true, ..vertex("b", at(1, 0), at(1, 0)) };
        let done = vertex("a", at(1, 0), at(3, 250_000_000));
        let reports = [
            Report {
                vertexes: vec![vertex("c", None, None), vertex("a", at(1, 0), None)],
                ..Report::default()
            },
            Report { vertexes: vec![cached.clone(), done.clone()], ..Report::default() },
            Report { vertexes: vec![cached, done], ..Report::default() },
        ];
        let expected = ["#1 step a", "#2 step b", "#2 CACHED", "#1 DONE 2.2s"];
        assert_eq!(lines(&reports), expected);
    }

    #[test]
    fn output_is_split_into_lines_before_the_step_ends() {
        let start = vertex("a", at(1, 0), None);
        let failed =
            Vertex { error: "exit code: 7\nmore".to_owned(), ..vertex("a", at(1, 0), at(1, 0)) };
        let reports = [
            Report { vertexes: vec![start], logs: vec![log("a", "one\ntw")], ..Report::default() },
            Report {
                vertexes: vec![failed],
                logs: vec![log("a", "o\n1 %\r2 %\n\nthree"), log("unknown", "x\n")],
                ..Report::default()
            },
        ];
        let expected =
            ["#1 step a", "#1 one", "#1 two", "#1 2 %", "#1 three", "#1 ERROR: exit code: 7"];
        assert_eq!(lines(&reports), expected);
    }

    #[test]
    fn long_line_is_split_without_losing_a_byte() {
        let logs = vec![log("a", &format!("{}end\n", "x".repeat(LINE_MAX)))];
        let report =
            Report { vertexes: vec![vertex("a", at(1, 0), None)], logs, ..Report::default() };
        assert_eq!(lines(&[report])[2], "#1 end");
    }

    #[test]
    fn failed_step_keeps_its_last_lines() {
        let mut steps = Steps::default();
        let text: String = (0..100).map(|n| format!("line {n}\n")).collect();
        let cancelled = Vertex { error: "cancelled".to_owned(), ..vertex("b", at(1, 0), at(1, 0)) };
        let failed = Vertex { error: "no".to_owned(), ..vertex("a", at(1, 0), at(1, 0)) };
        let report = Report {
            vertexes: vec![failed, cancelled],
            logs: vec![log("a", &text)],
            ..Report::default()
        };
        steps.read(&report.encode_to_vec());
        let output = &steps.failed().unwrap().output;
        assert_eq!((output.len(), output.back().unwrap().as_str()), (TAIL_LINES, "line 99"));
        assert_eq!(steps.read(b"rubbish"), []);
    }
}
