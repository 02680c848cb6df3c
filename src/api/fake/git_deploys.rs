//! Apps that follow a Git branch.

use super::FakeBackend;
use crate::api::GitDeploys;

impl GitDeploys for FakeBackend {}
