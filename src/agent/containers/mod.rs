//! The containers of this host: runs operations on the engine, and reports their state, health and resource usage.

pub(crate) mod adoption;
pub(crate) mod devices;
pub(crate) mod docker_api;
pub(crate) mod executor;
pub(crate) mod observer;
pub(crate) mod probes;
pub(crate) mod processes;
pub(crate) mod tool;
pub(crate) mod usage;

pub use muster_engine_requests as requests;
