//! The task that owns the core ([`driver`]), the handle through which other tasks use it, and recovery from panics.

pub(crate) mod changes;
pub(crate) mod clock;
pub(crate) mod core_handle;
pub(crate) mod counters;
pub(crate) mod driver;
pub(crate) mod effect_queue;
pub(crate) mod exit_reason;
mod heartbeats;
pub(crate) mod panics;
mod parker;
pub(crate) mod progress;
pub(crate) mod watchdog;
