//! Resource usage over the last day.

use super::handle::Agent;
use crate::api::Trends;
use crate::docker::Engine;

impl<E: Engine> Trends for Agent<E> {}
