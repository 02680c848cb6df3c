//! Opens and accepts tunnels to other members.

use std::net::SocketAddr;

use bytes::Bytes;
use quinn::Connection;

use super::codes::{BUSY, REFUSED, is_rejection};
use super::incoming::Incoming;
use super::paths::is_alias;
use super::transport::{Shared, Transport, TransportError};
use super::tunnel::Tunnel;
use crate::transport::endpoint;
use muster_model::HostId;

/// Maximum number of tunnels with one member: one dialled by each side, and as many that are dead but not yet timed
/// out.
pub(super) const TUNNELS_PER_PEER_MAX: usize = 4;
/// Twice the maximum number of members in a pool.
const TUNNELS_MAX: usize = 8192;

impl Transport {
    /// Returns the runtime handle of the thread that owns the socket, where packet processing is most efficient.
    pub fn packet_thread(&self) -> &tokio::runtime::Handle {
        self.shared.thread.handle()
    }

    /// Makes one attempt to open a tunnel to a member. The peer receives it as [`Incoming::Tunnel`]. Closed when the
    /// member is removed.
    ///
    /// # Errors
    ///
    /// `Unreachable` after four seconds; `Refused` if one side rejects the other.
    pub async fn tunnel(&self, to: &HostId, address: SocketAddr) -> Result<Tunnel, TransportError> {
        self.shared.open_tunnel(&self.shared.tunnel_client_config, to, address).await
    }
}

impl Shared {
    /// Opens a tunnel with the protocols that `client` offers.
    pub(super) async fn open_tunnel(
        &self,
        client: &quinn::ClientConfig,
        to: &HostId,
        address: SocketAddr,
    ) -> Result<Tunnel, TransportError> {
        let config = |at| endpoint::for_outgoing_tunnel(client, self.tunnel_path(at));
        let connected = self.connect(to, address, config).await;
        let connection = connected.map_err(|error| match is_rejection(&error) {
            true => TransportError::Refused { address, cause: error.into() },
            false => TransportError::Unreachable { address },
        })?;
        let refused = || TransportError::Refused { address, cause: "too many tunnels".into() };
        self.register_tunnel(connection, to.clone()).ok_or_else(refused)
    }

    /// Registers a tunnel, unless the member was removed or has too many.
    fn register_tunnel(&self, connection: Connection, peer: HostId) -> Option<Tunnel> {
        if !self.tunnels.try_add(&peer, &connection, TUNNELS_MAX, TUNNELS_PER_PEER_MAX) {
            connection.close(BUSY, b"too many tunnels");
            return None;
        }
        // Check only now: whoever rejects the member from here on also closes the registered tunnels.
        if self.is_refused(&peer) {
            connection.close(REFUSED, b"removed from the cluster");
            return None;
        }
        Some(Tunnel::new(peer, connection, &self.paths))
    }

    /// Sends an empty packet through the tunnels to a member whose agent may have restarted. The new agent then resets
    /// them, long before the next keep-alive.
    pub(super) fn probe_tunnels(&self, peer: &HostId) {
        let tunnels = self.tunnels.connections(|id| id == peer).into_iter();
        for tunnel in tunnels.filter(|tunnel| is_alias(tunnel.remote_address())) {
            // It may be closed already.
            let _ = tunnel.send_datagram(Bytes::new());
        }
    }

    /// Passes a tunnel opened by a member to the agent. TLS has verified the certificate.
    pub(super) async fn accept_tunnel(&self, connection: Connection, peer: HostId) {
        if let Some(tunnel) = self.register_tunnel(connection, peer) {
            // This only fails when the agent is stopping.
            let _ = self.send_to_agent(Incoming::Tunnel(tunnel)).await;
        }
    }
}
