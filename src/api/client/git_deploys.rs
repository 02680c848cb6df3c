//! Apps that follow a Git branch.
