//! State that all commands share.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::errors::{CliError, CliResult, Kind, Outcome};
use crate::compose_cli::drop_in::Dialect;
use crate::connection::remote::RemoteCluster;
use crate::ui::printer::{self, Level, Printer};
use crate::ui::show;
use muster_api::LogLine;
use muster_api::client::Client;

/// The output, the cluster to use, and how to treat an interruption.
#[derive(Debug)]
pub struct Context {
    /// Writes the output.
    pub(super) printer: Printer,
    /// Socket of the local agent.
    pub(super) socket: PathBuf,
    /// Remote cluster to use instead.
    pub(super) elsewhere: Option<Arc<RemoteCluster>>,
    /// Whether to print data as JSON.
    pub(super) json: bool,
    /// Which command-line conventions to follow.
    pub(super) dialect: Dialect,
    /// Hint for an interruption at this point.
    if_interrupted: Mutex<String>,
    /// Whether the command handles interruptions itself.
    pub(super) is_attached: AtomicBool,
}

impl Context {
    pub(super) fn new(
        printer: Printer,
        (socket, elsewhere): (PathBuf, Option<Arc<RemoteCluster>>),
        json: bool,
        dialect: Dialect,
    ) -> Self {
        let (if_interrupted, is_attached) = (Mutex::default(), AtomicBool::default());
        Self { printer, socket, elsewhere, json, dialect, if_interrupted, is_attached }
    }

    /// Returns a context for the same cluster that prints nothing.
    pub(super) fn silent(&self) -> Self {
        let cluster = (self.socket.clone(), self.elsewhere.clone());
        Self::new(Printer::new(Level::Quiet), cluster, false, self.dialect)
    }

    /// Returns a context for a step that must not add to the JSON output.
    pub(super) fn without_json(&self) -> Self {
        Self { printer: Printer::new(self.printer.level()), ..self.silent() }
    }

    pub(super) fn client(&self) -> Client {
        match &self.elsewhere {
            Some(elsewhere) => elsewhere.client(),
            None => Client::new(&self.socket),
        }
    }

    /// Returns the remote cluster, or `None` for the local agent.
    pub(super) fn remote(&self) -> Option<&RemoteCluster> {
        self.elsewhere.as_deref()
    }

    /// Returns true if lists contain only names.
    pub(super) fn quiet(&self) -> bool {
        self.printer.level() == Level::Quiet
    }

    /// Returns true if details such as ids are shown.
    pub(super) fn verbose(&self) -> bool {
        self.printer.level() == Level::Verbose
    }

    /// Prints a value with `--json`, and nothing otherwise.
    pub(super) fn print_if_json(&self, value: &impl serde::Serialize) -> Result<(), CliError> {
        if self.json { self.printer.json(value) } else { Ok(()) }
    }

    /// Prints a line that a container wrote, as text or as JSON.
    pub(super) fn print_output(&self, line: &LogLine) -> Result<(), CliError> {
        match self.json {
            true => self.printer.json_line(line),
            false => self.printer.output(&format!("{}\n", line.line)),
        }
    }

    /// Tells the user that `--json` has no effect, if it was given.
    pub(super) fn ignore_json(&self, reason: &str) {
        if self.json {
            self.printer.say(&format!("ignoring `--json`: {reason}"));
        }
    }

    /// Ends a command by printing its result as JSON.
    pub(super) fn finish_with_json(&self, value: &impl serde::Serialize) -> CliResult {
        self.printer.json(value).map(|()| Outcome::Done)
    }

    /// Prints a list as JSON, as names, or as a table.
    pub(super) fn print_list<T: serde::Serialize>(
        &self,
        all: &[T],
        name: impl Fn(&T) -> &str,
        columns: &[show::Column<'_>],
        row: impl Fn(&T) -> Vec<String>,
    ) -> Result<(), CliError> {
        if self.json {
            return self.printer.json(&all);
        }
        if self.quiet() {
            return all.iter().try_for_each(|one| self.printer.data(&printer::line(name(one))));
        }
        let rows: Vec<_> = all.iter().map(row).collect();
        self.printer.data(&show::table(columns, &rows, printer::stdout_width()))
    }

    /// Sets the hint for an interruption from now on.
    pub(super) fn set_interrupt_hint(&self, message: impl Into<String>) {
        *self.if_interrupted.lock().expect("nothing panics while holding the lock") =
            message.into();
    }

    /// Waits until the user interrupts a command that does not handle this itself.
    pub(super) async fn interruption(&self) {
        loop {
            // Without a handler, the signal ends the process.
            let _ = tokio::signal::ctrl_c().await;
            if !self.is_attached.load(Ordering::Relaxed) {
                return;
            }
        }
    }

    pub(super) fn interrupted(&self) -> CliError {
        self.with_interrupt_hint(CliError::new(Kind::Interrupted, "interrupted"))
    }

    /// Waits until `limit` has passed, and returns the error for that. Waits forever without a limit.
    pub(super) async fn timeout(&self, limit: Option<Duration>) -> CliError {
        let Some(limit) = limit else { return std::future::pending().await };
        tokio::time::sleep(limit).await;
        let error = CliError::cluster(format!("timed out after {}", show::elapsed(limit)));
        self.with_interrupt_hint(error).hint("the cluster may still finish what was started")
    }

    fn with_interrupt_hint(&self, error: CliError) -> CliError {
        let message = self.if_interrupted.lock().expect("nothing panics while holding the lock");
        if message.is_empty() { error } else { error.hint(message.as_str()) }
    }
}
