//! Apps that follow a Git branch.

use super::handle::Agent;
use crate::api::GitDeploys;
use crate::docker::Engine;

impl<E: Engine> GitDeploys for Agent<E> {}

pub(super) fn start<E: Engine>(_: &Agent<E>, _: &std::sync::Arc<super::cluster::Cluster<E>>) {}
