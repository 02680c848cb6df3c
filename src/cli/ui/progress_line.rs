//! Shows the progress of concurrent tasks: on a terminal, one line for each task, otherwise one line for each step.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::printer::{Paint, Printer};
use crate::errors::CliError;

/// Refresh interval of the spinner.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// Progress of one task.
pub(crate) struct ProgressLine<'p> {
    printer: &'p Printer,
    task: String,
    bar: Option<ProgressBar>,
}

impl<'p> ProgressLine<'p> {
    pub(crate) fn new(printer: &'p Printer, task: &str) -> Self {
        let bar = printer.can_move().then(|| {
            let style = ProgressStyle::with_template("{spinner} {prefix}  {msg}");
            let bar = ProgressBar::new_spinner().with_prefix(task.to_owned());
            let bar = bar.with_style(style.expect("the template is valid"));
            let bar = printer.bars().add(bar);
            bar.enable_steady_tick(TICK_INTERVAL);
            bar
        });
        Self { printer, task: task.to_owned(), bar }
    }

    pub(crate) fn set_message(&self, message: &str) {
        match &self.bar {
            Some(bar) => bar.set_message(message.to_owned()),
            None => self.printer.say(&format!("{}: {message}", self.task)),
        }
    }

    pub(crate) fn warn(&self, message: &str) {
        self.printer.warn(&format!("{}: {message}", self.task));
    }

    /// Replaces the line with the result.
    pub(crate) fn finish(self, result: &Result<(), CliError>) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        let symbol = if result.is_ok() { Paint::Green.on("✓") } else { Paint::Red.on("✗") };
        self.printer.say(&format!("{symbol} {}", self.task));
    }
}
