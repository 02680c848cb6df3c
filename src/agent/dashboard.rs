//! Settings and sessions of the dashboard.

use super::handle::Agent;
use crate::api::Dashboard;
use crate::docker::Engine;

impl<E: Engine> Dashboard for Agent<E> {}

pub(super) fn start<E: Engine>(_: &Agent<E>, _: &std::sync::Arc<super::cluster::Cluster<E>>) {}
