//! Shared by all parts of the agent that perform I/O: settings, supervised tasks, and logging.

pub mod config;
pub mod supervisor;
pub mod telemetry;
pub mod version;
