//! Copies files between this machine and containers or volumes, for `cp`, `watch` and `up`.
//!
//! [`download`] copies files out of a container, and [`upload`] copies them into one. [`wire`] handles the connection.
//! [`batch`] copies individual files for `muster watch`, and [`volume`] whole folders to new volumes.

mod batch;
pub(crate) mod download;
pub(crate) mod upload;
mod volume;
pub(crate) mod wire;

use indicatif::{ProgressBar, ProgressStyle};

pub(crate) use self::batch::write_each;
pub(crate) use self::volume::fill;
use crate::Context;
use crate::errors::CliError;
use muster_files::copy::{CopyStats, Ownership};

/// Maximum number of skipped files to list.
const SKIPPED_LISTED_MAX: usize = 5;

/// Options for copying files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyOptions {
    pub(crate) owners: Ownership,
    pub(crate) follows: bool,
}

pub(crate) fn warn_of_skipped(done: &CopyStats, context: &Context) {
    let n = done.left_out.len();
    if n == 0 {
        return;
    }
    let names = done.left_out.iter().take(SKIPPED_LISTED_MAX).map(|name| format!("`{name}`"));
    let more = (n > SKIPPED_LISTED_MAX).then(|| format!("and {} more", n - SKIPPED_LISTED_MAX));
    let names: Vec<String> = names.chain(more).collect();
    let message = "skipped, because they are neither files, folders nor links";
    context.printer.warn(&format!("{message}: {}", names.join(", ")));
}

/// Creates a progress bar that counts bytes.
pub(crate) fn bar(context: &Context, message: &str) -> ProgressBar {
    if !context.printer.can_move() {
        return ProgressBar::hidden();
    }
    let template = "{spinner} {msg}  {binary_bytes}  {binary_bytes_per_sec}";
    let style = ProgressStyle::with_template(template).expect("the template is a constant");
    let bar = context.printer.bars().add(ProgressBar::new_spinner());
    bar.set_style(style);
    bar.set_message(message.to_owned());
    bar.tick();
    bar
}

/// Returns the error of a copy that was interrupted.
fn incomplete(error: CliError) -> CliError {
    let message = format!("the copy was interrupted and may be incomplete: {error}");
    let hint = error.complaints.into_iter().find_map(|message| message.hint);
    CliError::new(error.kind, message).hint_if(hint)
}
