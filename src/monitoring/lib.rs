//! Reads, stores, formats and delivers logs, events, metrics and alerts. The tasks and API calls, which need a running
//! cluster, are in the agent's `monitoring` under the same names.

pub mod alerts;
pub mod custom_metrics;
pub mod delivery_failures;
pub mod events;
pub mod log_sinks;
pub mod logs;
pub mod machine;
pub mod metrics;
pub mod spans;
pub mod trends;
