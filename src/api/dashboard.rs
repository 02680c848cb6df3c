//! Settings and sessions of the dashboard.

/// Settings and sessions of the dashboard.
pub trait Dashboard: Send + Sync + 'static {}
