//! Updates the copies of several folders over one connection, and lists only what has changed.
//!
//! The receiver holds a cursor into the sender's change log for each copy. A copy differs from its original at most in
//! the paths that were logged after its cursor. Without a valid cursor, the receiver takes a new one, compares all files
//! while writers run, and has the differences added to the log. So a pause never needs a full scan of a watched folder.

mod client;
mod messages;
mod server;
#[cfg(test)]
mod tests;

pub use self::client::{Position, Session, record_checksums};
pub use self::server::serve;
