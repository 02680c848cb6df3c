//! Shared by all parts of the agent that perform I/O: settings, supervised tasks, logging, HTTP and subprocesses.

pub mod config;
pub mod http_client;
pub mod subprocess;
pub mod supervisor;
pub mod telemetry;
pub mod unix_socket;
pub mod version;
