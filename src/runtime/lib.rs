//! Shared by all parts of the agent that perform I/O: settings, supervised tasks, logging, HTTP and subprocesses.

pub mod config;
pub mod crypto;
#[cfg(target_os = "linux")]
pub mod detached;
pub mod http_client;
#[cfg(target_os = "linux")]
pub mod messages;
pub mod procfs;
pub mod subprocess;
pub mod supervisor;
pub mod telemetry;
pub mod timers;
pub mod unix_socket;
pub mod version;
