//! Settings and sessions of the dashboard.
