//! Members and limits of projects.

use super::handle::Agent;
use crate::api::Projects;
use crate::docker::Engine;

impl<E: Engine> Projects for Agent<E> {}
