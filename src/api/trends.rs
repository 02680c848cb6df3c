//! Resource usage over the last day.

/// Resource usage over the last day.
pub trait Trends: Send + Sync + 'static {}
