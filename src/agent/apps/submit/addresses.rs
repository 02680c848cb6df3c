//! Checks that the addresses of published ports exist.

use super::fan_out::query_all;
use super::ports;
use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_logic::network::floating;
use muster_model::{HostId, PublishedPort};

impl Cluster {
    /// Returns those of `ports` whose address no live host has. Hosts that do not respond or do not support the request
    /// may have it.
    pub(super) async fn unknown_addresses(
        &self,
        peers: &[HostId],
        ports: &[PublishedPort],
    ) -> Vec<PublishedPort> {
        let mut left = ports::addresses(ports);
        let mut held = muster_network::addresses_held(&left);
        held.extend(
            self.core.query(|core| floating::addresses(core.state())).await.unwrap_or_default(),
        );
        left.retain(|address| !held.contains(address));
        if left.is_empty() {
            return Vec::new();
        }
        let request = &calls::CheckAddresses(left.clone());
        let others = peers.iter().filter(|peer| **peer != self.host);
        let query_host = |peer| self.call(peer, request, RPC_TIMEOUT);
        for answer in query_all(others, RPC_TIMEOUT, query_host).await {
            let Some(Ok(held)) = answer else { return Vec::new() };
            left.retain(|address| !held.contains(address));
        }
        let is_left = |port: &&PublishedPort| {
            port.host_ip.is_some_and(|at| left.contains(&at.to_canonical()))
        };
        ports.iter().filter(is_left).cloned().collect()
    }
}
