//! Logs, events, statistics and alerts.

mod alerts;
mod log_archive;
pub(crate) mod receivers;
mod reconnects;
mod status;
