//! Sequences the disk operations of moves, standby copies and failovers.
//!
//! The core decides which step is due. Each step runs against a [`Host`] and is safe to rerun after a crash. The agent
//! implements that trait with Docker and real disks. The simulator implements it in memory, and interleaves other events
//! and crashes between any two calls.

pub mod copies;
pub mod damage;
pub mod fallback;
mod host;
pub mod incoming;
pub mod legacy;
pub mod moves;
pub mod recovery;
pub mod retire;
pub mod round;
pub mod takeover;
pub mod update;

use std::time::Duration;

pub use self::host::{Content, Host, Place, StoredCopy, request};

/// Maximum wait for an interrupted copy of a volume. A connection to a failed host times out sooner.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
