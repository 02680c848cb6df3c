//! Local files of the command line. Needs neither a terminal nor a connection.
//!
//! [`copy`] packs and unpacks the archives of `cp`, [`context`] packs and hashes build contexts, and [`watch`] finds
//! the changes for `muster watch`.

pub mod context;
pub mod copy;
mod error;
pub mod watch;

pub use self::error::{FileError, FileErrorKind};
