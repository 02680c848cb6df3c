//! The services that a migration needs from the command line: progress messages, and writing the export.

use crate::error::Result;
use muster_kubernetes::{Disk, Migration};

/// Progress of a migration.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// One of the five steps begins.
    Step(u8, &'a str),
    /// The current activity, which the next event replaces.
    Status(&'a str),
    /// A result, or a change to the source or the target.
    Message(&'a str),
    /// The name of some data, and the sent and total bytes of the current pass.
    Sending(&'a str, u64, u64),
    /// A pass has ended.
    Copied {
        /// The volume or path.
        name: &'a str,
        /// Bytes of this pass.
        sent: u64,
        /// Number of files and folders that were compared, after the last pass.
        n_verified: Option<usize>,
    },
}

/// The caller of a migration.
pub trait Frontend {
    /// Shows progress.
    fn show(&self, event: Event<'_>);

    /// Writes the export with the mounted files on `disk`.
    ///
    /// # Errors
    ///
    /// If the folder cannot be written.
    fn export(&self, disk: &dyn Disk) -> Result<Migration>;
}
