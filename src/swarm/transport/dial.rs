//! Opens connections to members on the paths that [`crate::paths`] finds, or else at their last known address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::{ClientConfig, Connection, ConnectionError};

use super::endpoint::{self, CONNECT_TIMEOUT, IDLE_TIMEOUT, TunnelPath};
use super::{Shared, Transport};
use crate::codes::{DUPLICATE, UNRESPONSIVE};
use crate::paths::{HEADER_LEN as RELAY_OVERHEAD, Paths, is_alias};
use muster_model::HostId;
use muster_runtime::timers::next_tick;

/// How long an attempt waits for a path before it tries the last known address.
const PATH_SEARCH_TIMEOUT: Duration = Duration::from_millis(250);
/// Interval between checks for outdated connections, in case one was opened during the last check.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const QUIET_SWEEP_INTERVAL: Duration = Duration::from_secs(15);
/// Loss is reported for the current period and the one before.
const LOSS_PERIOD: Duration = Duration::from_secs(60);
/// Extra size of an IPv6 header over IPv4, in bytes.
const IPV6_OVERHEAD: u16 = 20;

impl Transport {
    /// Returns the paths to the other members.
    pub fn paths(&self) -> &Paths {
        &self.shared.paths
    }

    /// Returns the number of packets sent to a member and lost in the last minute or two.
    pub fn sent_and_lost(&self, host: &HostId) -> Option<(u64, u64)> {
        Some(self.shared.peer(host).link()?.sent_and_lost())
    }
}

impl Shared {
    /// Makes one attempt to connect to a host that is believed to be at `hint`. `config` returns the settings for the
    /// address that is dialled.
    pub(crate) async fn connect(
        &self,
        host: &HostId,
        hint: SocketAddr,
        config: impl Fn(SocketAddr) -> ClientConfig,
    ) -> Result<Connection, ConnectionError> {
        let (paths, mut changes) = (&self.paths, self.paths.changes());
        let found = async { drop(changes.wait_for(|_| !paths.is_searching(host)).await) };
        let _ = tokio::time::timeout(PATH_SEARCH_TIMEOUT, found).await;
        let attempts = async {
            loop {
                let target = paths.target(host, hint);
                let outdated =
                    async { drop(changes.wait_for(|_| paths.target(host, hint) != target).await) };
                let Some(address) = target else {
                    outdated.await;
                    continue;
                };
                // Both branches are cancel-safe.
                tokio::select! {
                    result = endpoint::try_connect(&self.endpoint, config(address), host, address) => {
                        return result;
                    }
                    () = outdated => {}
                }
            }
        };
        tokio::time::timeout(CONNECT_TIMEOUT, attempts)
            .await
            .unwrap_or(Err(ConnectionError::TimedOut))
    }

    /// Returns the settings for a connection between agents.
    pub(crate) fn member_config(&self, address: SocketAddr) -> ClientConfig {
        if is_alias(address) {
            endpoint::for_alias(&self.client_config)
        } else {
            self.client_config.clone()
        }
    }

    /// Describes the path of a tunnel to `address`. Its packets leave room for the headers of other paths, because QUIC
    /// takes seconds to notice that they have become too large.
    pub(crate) fn tunnel_path(&self, address: SocketAddr) -> TunnelPath {
        let Some((hop, may_use_ipv6)) = self.paths.next_hop(address) else {
            return TunnelPath {
                packet_max: endpoint::route_packet_max(address),
                is_monitored: false,
            };
        };
        let family = if may_use_ipv6 && hop.is_ipv4() { IPV6_OVERHEAD } else { 0 };
        let packet_max = endpoint::route_packet_max(hop) - RELAY_OVERHEAD as u16 - family;
        TunnelPath { packet_max, is_monitored: true }
    }

    /// Keeps past outages out of [`Transport::sent_and_lost`].
    pub(crate) async fn rotate_loss_periods(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LOSS_PERIOD).await;
            let links: Vec<_> = self.peers().values().filter_map(|peer| peer.link()).collect();
            links.iter().for_each(|link| link.start_period());
        }
    }

    /// Closes the connections that this host dialled at a real address, once packets from there arrive with an alias.
    /// QUIC clients ignore packets from another address than the one they dialled. Also closes the connections to an
    /// alias that has been silent for [`IDLE_TIMEOUT`].
    pub(crate) async fn close_outdated(self: Arc<Self>) {
        let (mut changes, mut changed_at) = (self.paths.changes(), Instant::now());
        loop {
            let is_recent = changed_at.elapsed() < IDLE_TIMEOUT;
            let period = if is_recent || !self.paths.is_quiet() {
                SWEEP_INTERVAL
            } else {
                QUIET_SWEEP_INTERVAL
            };
            if tokio::time::timeout_at(next_tick(period), changes.changed()).await.is_ok() {
                changed_at = Instant::now();
            }
            let links: Vec<_> = self.peers().values().flat_map(|peer| peer.connections()).collect();
            for connection in links.into_iter().chain(self.tunnels.connections(|_| true)) {
                let address = connection.remote_address();
                if connection.side().is_client() && self.paths.is_owned(address) {
                    connection.close(DUPLICATE, b"there is a better connection");
                } else if self.paths.unanswered_for(address) >= IDLE_TIMEOUT {
                    connection.close(UNRESPONSIVE, b"no response");
                }
            }
        }
    }
}
