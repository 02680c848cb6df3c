//! Helpers that only these tests use. [`crate::harness`] is shared with `tests/compat`.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};

use muster::api::{ApiError, LogLine};
use muster::model::{Held, ReplicaId, Revision};

use crate::harness::{Cluster, Ended, Sandbox, wait_until};

impl Ended {
    /// Parses standard output, whatever the exit code.
    #[track_caller]
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout).expect("it is JSON")
    }
}

impl Sandbox {
    pub(crate) fn run_with_input(&self, args: &str, input: &(impl AsRef<[u8]> + ?Sized)) -> Ended {
        let mut child = self.command(args).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_ref()).unwrap();
        self.end_of(child)
    }
}

impl Cluster {
    /// Like [`Self::running`], with `up -q`.
    #[track_caller]
    pub(crate) fn running_quietly(file: &str) -> Self {
        let cluster = Self::new(file);
        cluster.succeeds("up -q");
        cluster
    }

    pub(crate) fn last_revision(&self) -> Revision {
        self.agent.state().submitted.last().unwrap().revision.open().unwrap()
    }

    /// Returns the services of the last revision, and whether they are stopped or paused.
    pub(crate) fn hold_states(&self) -> Vec<(String, Option<Held>)> {
        let all = self.last_revision().deployments.into_iter();
        all.map(|(name, service)| (name.to_string(), service.held.map(|hold| hold.state))).collect()
    }
}

/// Returns a line that a replica of `shop` wrote to standard output.
pub(crate) fn log_line(
    service: &str,
    index: u32,
    host: &str,
    text: &str,
) -> Result<LogLine, ApiError> {
    let replica = ReplicaId { app: "shop".into(), service: service.into(), index };
    let (host, line) = (host.to_owned(), text.to_owned());
    Ok(LogLine { replica, host, stderr: false, line, container: None })
}

/// A command that runs until it is dropped.
pub(crate) struct RunningCommand {
    child: Child,
    pub(crate) out: Capture,
    pub(crate) err: Capture,
}

impl RunningCommand {
    pub(crate) fn new(sandbox: &Sandbox, args: &str) -> Self {
        let mut child = sandbox.command(args).spawn().unwrap();
        let out = Capture::new(child.stdout.take().unwrap());
        let err = Capture::new(child.stderr.take().unwrap());
        Self { child, out, err }
    }

    #[track_caller]
    pub(crate) fn await_line(&self, needle: &str) {
        wait_until(needle, || self.out.text().contains(needle));
    }

    #[track_caller]
    pub(crate) fn await_message(&self, message: &str) {
        wait_until(message, || self.err.text().contains(message));
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        if std::thread::panicking() {
            let (out, err) = (self.out.text(), self.err.text());
            let shown = format!("--- stdout ---\n{out}--- stderr ---\n{err}");
            std::io::stderr().write_all(shown.as_bytes()).unwrap();
        }
    }
}

/// The lines read from a stream so far.
pub(crate) struct Capture(Arc<Mutex<String>>);

impl Capture {
    fn new(from: impl Read + Send + 'static) -> Self {
        let text = Arc::new(Mutex::new(String::new()));
        let into = Arc::clone(&text);
        std::thread::spawn(move || {
            for line in BufReader::new(from).lines() {
                into.lock().unwrap().push_str(&(line.unwrap() + "\n"));
            }
        });
        Self(text)
    }

    pub(crate) fn text(&self) -> String {
        self.0.lock().unwrap().clone()
    }

    /// Counts the lines that contain `needle`.
    pub(crate) fn count(&self, needle: &str) -> usize {
        self.text().lines().filter(|line| line.contains(needle)).count()
    }
}
