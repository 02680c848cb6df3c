//! Apps that follow a Git branch.

/// Apps that follow a Git branch.
pub trait GitDeploys: Send + Sync + 'static {}
