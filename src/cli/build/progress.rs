//! Shows the steps of a build. A terminal shows the running steps with their last line of output, below the finished
//! ones. Otherwise, every line is printed.

use std::collections::BTreeMap;

use indicatif::{ProgressBar, ProgressStyle};

use crate::ui::printer::{self, Level, Paint, Printer};
use crate::ui::show;
use muster_docker::steps::{Change, State, Step, Steps};

/// Number of output lines to show if the classic builder fails with `--quiet`.
const TAIL_LINES: usize = 20;
/// Maximum number of running steps to show.
const RUNNING_MAX: usize = 10;

/// Progress of one build.
pub(super) struct Progress<'p> {
    printer: &'p Printer,
    steps: Steps,
    /// Running steps by index.
    bars: BTreeMap<usize, ProgressBar>,
    /// The last lines that the classic builder printed.
    tail: Vec<String>,
}

impl<'p> Progress<'p> {
    pub(super) fn new(printer: &'p Printer) -> Self {
        Self { printer, steps: Steps::default(), bars: BTreeMap::new(), tail: Vec::new() }
    }

    /// Prints output of the classic builder.
    pub(super) fn print(&mut self, text: &str) {
        // Docker can send a line break as a separate message.
        for line in text.lines().map(str::trim_end).filter(|line| !line.is_empty()) {
            let line = printer::uncoloured(line);
            self.printer.say(&Paint::Dim.on(&line));
            if self.printer.level() == Level::Quiet {
                self.tail.push(line);
                self.tail.drain(..self.tail.len().saturating_sub(TAIL_LINES));
            }
        }
    }

    /// Shows the changes in a progress message of BuildKit.
    pub(super) fn update(&mut self, message: &[u8]) {
        for change in self.steps.read(message) {
            if self.printer.can_move() && self.printer.level() < Level::Verbose {
                self.draw(&change);
            } else if let Some(line) = self.steps.line(&change) {
                self.printer.say(&Paint::Dim.on(printer::uncoloured(&line)));
            }
        }
    }

    fn draw(&mut self, change: &Change) {
        match change {
            Change::Began(index) if self.bars.len() < RUNNING_MAX => {
                let step = self.steps.step(*index);
                let bar = self.printer.bars().add(ProgressBar::new_spinner());
                let style = ProgressStyle::with_template("{spinner} {prefix} {wide_msg}");
                bar.set_style(style.expect("the template is a constant"));
                bar.set_prefix(self.printer.moving(&printer::uncoloured(&step.name)));
                bar.tick();
                self.bars.insert(*index, bar);
            }
            Change::Began(_) => {}
            Change::Printed(index, line) => {
                let line = Paint::Dim.on(printer::uncoloured(line));
                self.set_status(*index, &line);
            }
            Change::Moved(index) => {
                let message = match self.steps.step(*index).transferred() {
                    (0, _) => return,
                    (current, 0) => show::bytes(current),
                    (current, total) => {
                        format!("{} of {}", show::bytes(current), show::bytes(total))
                    }
                };
                self.set_status(*index, &message);
            }
            Change::Ended(index) => {
                if let Some(bar) = self.bars.remove(index) {
                    bar.finish_and_clear();
                }
                self.printer.say(&describe_finished(self.steps.step(*index)));
            }
            Change::Warned(message) => self.printer.warn(&printer::uncoloured(message)),
        }
    }

    fn set_status(&self, index: usize, message: &str) {
        if let Some(bar) = self.bars.get(&index) {
            bar.set_message(self.printer.moving(message));
            bar.tick();
        }
    }

    /// Removes the progress display. Returns the last output if the build failed and the output has not been shown.
    pub(super) fn finish(self, has_failed: bool) -> Option<String> {
        self.bars.values().for_each(ProgressBar::finish_and_clear);
        if !self.bars.is_empty() {
            self.printer.clear();
        }
        let is_shown = self.printer.level() == Level::Verbose
            || (self.printer.level() == Level::Normal && !self.printer.can_move());
        if !has_failed || is_shown {
            return None;
        }
        let of_step = self.steps.failed().map(|step| {
            let output =
                step.output.iter().map(|line| format!("\n  {}", printer::uncoloured(line)));
            format!("{}:{}", printer::uncoloured(&step.name), output.collect::<String>())
        });
        of_step.or_else(|| (!self.tail.is_empty()).then(|| self.tail.join("\n")))
    }
}

/// Describes a finished step.
fn describe_finished(step: &Step) -> String {
    let name = printer::uncoloured(&step.name);
    match &step.state {
        State::Running => name,
        State::Cached => format!("{} {name}  {}", Paint::Green.on("✓"), Paint::Dim.on("cached")),
        State::Done(took) => {
            let took = format!("{:.1} s", took.as_secs_f64());
            format!("{} {name}  {}", Paint::Green.on("✓"), Paint::Dim.on(&took))
        }
        State::Failed(_) => format!("{} {name}", Paint::Red.on("✗")),
    }
}
