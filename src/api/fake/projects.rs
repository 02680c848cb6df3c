//! Members and limits of projects.

use super::FakeBackend;
use crate::api::Projects;

impl Projects for FakeBackend {}
