//! Moves this host to another subnet of the pool if another host has the same one, which happens if two members admit
//! hosts at the same moment. [`muster_logic::core::Core::next_subnet`] decides which host moves, and where.
//!
//! The agent restarts with the new subnet. The observer then replaces the networks of this host while their containers
//! stay.

use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;

use crate::cluster::{Cluster, Settings};
use crate::event_loop::exit_reason::ExitReason;
use crate::handle::Agent;
use crate::rpc::encode;
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_runtime::telemetry::chain;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks until this host has to move, then restarts its agent.
pub(crate) async fn watch(agent: Agent, cluster: Arc<Cluster>) {
    loop {
        cluster.core.pause(CHECK_INTERVAL).await;
        // The core stops with the agent.
        let Ok(next) = cluster.core.query(Core::next_subnet).await else { return };
        let Some(next) = next else { continue };
        let before = cluster.settings.subnet;
        match save(&cluster, next).await {
            Ok(()) => {
                tracing::warn!(
                    %before, %next,
                    "another host has the same subnet; switching to a new one"
                );
                agent.exit.send_replace(Some(ExitReason::SubnetChanged));
                // The supervisor would take a return for a failure, and restart this task.
                return std::future::pending().await;
            }
            Err(error) => tracing::warn!(%error, "cannot change the subnet yet"),
        }
    }
}

async fn save(cluster: &Cluster, subnet: Ipv4Net) -> Result<(), ApiError> {
    let settings = cluster.settings.clone().moved_to(subnet);
    let store = cluster.store.clone();
    let saved = tokio::task::spawn_blocking(move || store.save_settings(&encode(&settings))).await;
    let saved = saved.map_err(|error| ApiError::cluster(error.to_string()))?;
    saved.map_err(|error| ApiError::cluster(chain(&error)))
}

impl Settings {
    /// Returns the settings of this host with another subnet.
    fn moved_to(mut self, subnet: Ipv4Net) -> Self {
        let before = std::mem::replace(&mut self.subnet, subnet);
        self.former_subnets.retain(|former| *former != subnet);
        // Newest first.
        self.former_subnets.insert(0, before);
        self
    }
}
