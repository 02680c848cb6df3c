//! Logs, events, metrics and alerts.

pub(crate) mod alerts;
pub(crate) mod delivery_failures;
pub(crate) mod destinations;
pub(crate) mod events;
pub(crate) mod log_sinks;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod spans;
pub(crate) mod stats;
pub(crate) mod trends;
