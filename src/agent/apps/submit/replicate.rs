//! Copies a change to the disks of other hosts before it is confirmed.

use futures_util::{StreamExt, stream};

use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, live_members};
use muster_api::ApiError;
use muster_logic::Delta;

/// Number of hosts that must have a revision on disk before `up` succeeds, if enough are alive.
const REPLICATION_FACTOR: u32 = 2;

impl Cluster {
    /// Sends data to other hosts until enough of them have it on disk. Returns the number of hosts that have it, and of
    /// live hosts.
    pub(crate) async fn replicate(&self, delta: Delta) -> Result<(u32, u32), ApiError> {
        let peers = self.core.query(live_members).await?;
        let live = peers.len() as u32;
        let mut stored = 1;
        let request = &calls::Store(Box::new(delta));
        let others: Vec<_> = peers.into_iter().filter(|peer| *peer != self.host).collect();
        // Two at a time, so that a hanging host does not block the rest.
        let mut answers = stream::iter(others)
            .map(|peer| async move {
                let answer = self.call(&peer, request, RPC_TIMEOUT).await;
                (peer, answer)
            })
            .buffer_unordered(REPLICATION_FACTOR as usize);
        while stored < REPLICATION_FACTOR.min(live)
            && let Some((peer, answer)) = answers.next().await
        {
            match answer {
                Ok(_) => stored += 1,
                Err(error) => tracing::warn!(%peer, %error, "cannot store a copy on another host"),
            }
        }
        Ok((stored, live))
    }
}
