//! Encodes and delivers lines to syslog, Loki or a file, and remembers what has arrived.

pub mod cursors;
pub mod formats;
pub mod sink;
