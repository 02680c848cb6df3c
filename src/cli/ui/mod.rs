//! Terminal input and output: messages, tables, progress and interactive sessions.

pub(crate) mod console;
pub(crate) mod destinations;
pub(crate) mod follow_run;
pub(crate) mod format;
pub(crate) mod interactive;
pub(crate) mod logs;
pub(crate) mod paths;
pub mod printer;
pub(crate) mod progress;
pub(crate) mod progress_bars;
pub(crate) mod progress_line;
pub(crate) mod reconnect;
pub(crate) mod show;
pub(crate) mod slow;
mod table;
pub(crate) mod terminal;
pub(crate) mod text_file;
pub(crate) mod wrap;
