//! What muster has to know about PostgreSQL 13 to 18 for synchronous replication. Knows no cluster and no Docker.
//!
//! [`server`] has the commands that run in the service's container. [`stream`] is the folder into which
//! `pg_receivewal` writes, and [`install()`] adds that to a copy of the data directory. Containers write all of these
//! files, so [`Folder`] follows no link. All functions block.

mod confirmations;
mod folder;
mod install;
pub mod server;
pub mod stream;
mod wal;

pub use self::confirmations::Confirmations;
pub use self::folder::Folder;
pub use self::install::{Received, check, check_live, install};

#[cfg(test)]
mod tests;
