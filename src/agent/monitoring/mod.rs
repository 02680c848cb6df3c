//! Tasks and API calls for logs, metrics and alerts. [`muster_monitoring`] has the parts that need no running cluster.

pub(crate) mod alerts;
pub(crate) mod destinations;
pub(crate) mod log_sinks;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod stats;
pub(crate) mod trends;
