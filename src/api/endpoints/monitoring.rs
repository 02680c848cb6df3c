//! Logs, events, resource usage and alerts.

pub(crate) mod alerts;
pub(crate) mod events;
pub(crate) mod log_sinks;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod stats;
pub(crate) mod trends;
