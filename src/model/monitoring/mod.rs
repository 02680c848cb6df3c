//! Alerts and log sinks.

pub(crate) mod alert;
pub(crate) mod log_sink;
