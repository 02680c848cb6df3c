//! Members and limits of projects.

/// Members and limits of projects.
pub trait Projects: Send + Sync + 'static {}
