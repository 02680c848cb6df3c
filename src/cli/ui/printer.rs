//! Writes to the terminal; nothing else does. Data goes to standard output, and messages to
//! standard error. Output is understandable without colours, and control characters from outside
//! are escaped. On a terminal, messages wrap at spaces.

mod text;

use std::io::{self, IsTerminal, Write};

use anstream::ColorChoice;
use indicatif::{MultiProgress, ProgressDrawTarget};
use serde::Serialize;

pub(crate) use self::text::file;
pub use self::text::{Paint, block, coloured, line, uncoloured};
use super::{console, wrap};
use crate::errors::{CliError, Kind};
use muster_model::TerminalSize;

/// Verbosity of standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Only errors.
    Quiet,
    /// Normal messages.
    Normal,
    /// Also details.
    Verbose,
}

/// Writes data and messages.
#[derive(Debug)]
pub struct Printer {
    level: Level,
    bars: MultiProgress,
}

impl Printer {
    /// Creates a printer with a verbosity.
    pub fn new(level: Level) -> Self {
        // Without a terminal, the draw target hides progress bars.
        let target = match level {
            Level::Quiet => ProgressDrawTarget::hidden(),
            Level::Normal | Level::Verbose => ProgressDrawTarget::stderr(),
        };
        Self { level, bars: MultiProgress::with_draw_target(target) }
    }

    /// Returns the verbosity.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns the progress bars on standard error.
    pub fn bars(&self) -> &MultiProgress {
        &self.bars
    }

    /// Returns true if progress bars are shown.
    pub fn can_move(&self) -> bool {
        self.level > Level::Quiet && io::stderr().is_terminal()
    }

    /// Returns true if standard error supports colours.
    pub fn has_colours(&self) -> bool {
        stderr_has_colours()
    }

    /// Writes one or more lines of data.
    ///
    /// # Errors
    ///
    /// If the output is closed or the disk is full.
    pub fn data(&self, text: &str) -> Result<(), CliError> {
        self.write(&text::block(text))
    }

    /// Like [`Self::data`], for sentences, which wrap on a terminal.
    pub(crate) fn prose(&self, text: &str) -> Result<(), CliError> {
        self.write(&fit(text::block(text), stdout_width()))
    }

    /// Like [`Self::data`], but keeps tabs.
    pub(crate) fn tab_separated(&self, text: &str) -> Result<(), CliError> {
        self.write(&text.split('\t').map(text::block).collect::<Vec<_>>().join("\t"))
    }

    /// Writes the output of a container. A terminal only gets its colours, and no other control characters.
    pub(crate) fn output(&self, text: &str) -> Result<(), CliError> {
        if io::stdout().is_terminal() { self.raw(&text::output(text)) } else { self.raw(text) }
    }

    /// Writes a text with its control characters.
    ///
    /// # Errors
    ///
    /// If the output is closed or the disk is full.
    pub fn raw(&self, text: &str) -> Result<(), CliError> {
        Ok(self.bars.suspend(|| {
            let mut out = io::stdout().lock();
            out.write_all(text.as_bytes()).and_then(|()| out.flush())
        })?)
    }

    /// Writes a value as JSON.
    ///
    /// # Errors
    ///
    /// If the output is closed or the disk is full.
    pub fn json(&self, value: &impl Serialize) -> Result<(), CliError> {
        let text = serde_json::to_string_pretty(value)
            .map_err(|error| CliError::cluster(format!("cannot write the output: {error}")))?;
        self.write(&text::json(&text))
    }

    /// Writes a value as JSON in one line.
    ///
    /// # Errors
    ///
    /// If the output is closed or the disk is full.
    pub fn json_line(&self, value: &impl Serialize) -> Result<(), CliError> {
        let text = serde_json::to_string(value)
            .map_err(|error| CliError::cluster(format!("cannot write a line: {error}")))?;
        self.write(&text::json(&text))
    }

    /// Prints a message of one line.
    pub fn say(&self, text: &str) {
        if self.level >= Level::Normal {
            self.write_stderr(text::message(text));
        }
    }

    /// Prints a text of several lines, such as a table.
    pub fn say_lines(&self, text: &str) {
        if self.level >= Level::Normal {
            self.write_stderr(text::block(text));
        }
    }

    /// Formats a part of a progress bar. Removes colours if the terminal does not support them.
    pub fn moving(&self, text: &str) -> String {
        let text = text::message(text);
        if self.has_colours() { text } else { anstream::adapter::strip_str(&text).to_string() }
    }

    /// Prints a prompt without a line break, even with `--quiet`.
    pub fn ask(&self, question: &str) {
        // Ignore a closed terminal; reading the answer will fail.
        let _ = self.bars.suspend(|| {
            let mut out = anstream::stderr();
            write!(out, "{}", fit(text::block(question), stderr_width())).and_then(|()| out.flush())
        });
    }

    /// Prints a message with `--verbose`.
    pub fn detail(&self, text: &str) {
        if self.level >= Level::Verbose {
            self.write_stderr(text::message(&Paint::Dim.on(text)));
        }
    }

    /// Prints a warning.
    pub fn warn(&self, text: &str) {
        self.say(&format!("{} {text}", Paint::Yellow.on("warning:")));
    }

    /// Prints why a command failed.
    pub fn error(&self, error: &CliError) {
        match error.kind {
            Kind::BrokenPipe => return,
            // The user ended `logs --follow`, for example, which needs no message.
            Kind::Interrupted if error.complaints.iter().all(|message| message.hint.is_none()) => {
                return;
            }
            Kind::User | Kind::Usage | Kind::Cluster | Kind::Interrupted => {}
        }
        self.write_stderr(format_error(error));
    }

    /// Removes the progress bars.
    pub fn clear(&self) {
        // Ignore a closed terminal.
        let _ = self.bars.clear();
    }

    /// Writes formatted text to standard output.
    fn write(&self, text: &str) -> Result<(), CliError> {
        Ok(self.bars.suspend(|| writeln!(anstream::stdout(), "{text}"))?)
    }

    /// Writes formatted text to standard error.
    fn write_stderr(&self, text: String) {
        let text = fit(text, stderr_width());
        // Ignore a closed terminal.
        let _ = self.bars.suspend(|| writeln!(anstream::stderr(), "{text}"));
    }
}

/// Wraps formatted text for a terminal. Other output stays as it is.
fn fit(text: String, width: Option<u16>) -> String {
    match width {
        Some(width) => wrap::message(&text, width.into()),
        None => text,
    }
}

/// Formats an error for the terminal.
fn format_error(error: &CliError) -> String {
    let mut lines: Vec<String> = error.excerpt.iter().map(|excerpt| text::block(excerpt)).collect();
    for complaint in &error.complaints {
        let message = line(complaint.message.trim_end());
        lines.push(text::block(&format!("{} {message}", Paint::Red.on("error:"))));
        if let Some(hint) = &complaint.hint {
            let hint = line(hint.trim_end());
            lines.push(text::block(&format!("  {} {hint}", Paint::Cyan.on("hint:"))));
        }
    }
    lines.join("\n")
}

/// Applies the value of `--ansi`. Values other than `never` and `always` have no effect.
pub fn choose_colours(choice: &str) {
    match choice {
        "never" => ColorChoice::Never.write_global(),
        "always" => ColorChoice::AlwaysAnsi.write_global(),
        _ => {}
    }
}

/// Returns true if standard error supports colours.
pub fn stderr_has_colours() -> bool {
    has_colours(anstream::AutoStream::choice(&io::stderr()))
}

/// Returns true if standard output supports colours.
pub fn stdout_has_colours() -> bool {
    has_colours(anstream::AutoStream::choice(&io::stdout()))
}

fn has_colours(choice: ColorChoice) -> bool {
    match choice {
        ColorChoice::Always | ColorChoice::AlwaysAnsi => true,
        ColorChoice::Auto | ColorChoice::Never => false,
    }
}

/// Returns the width of the terminal on standard output, if it is one.
pub fn stdout_width() -> Option<u16> {
    width(console::size_of(io::stdout())?)
}

/// Returns the width of the terminal on standard error, if it is one.
pub fn stderr_width() -> Option<u16> {
    width(console::size_of(io::stderr())?)
}

fn width(size: TerminalSize) -> Option<u16> {
    (size.columns > 0).then_some(size.columns)
}

#[cfg(test)]
mod tests;
