//! Connections from operators. Each stream is an API connection, which the agent serves and authorizes.

use std::net::SocketAddr;
use std::sync::Arc;

use quinn::Connection;

use super::{Shared, endpoint};
use crate::codes::{BUSY, REFUSED};
use crate::incoming::{Caller, Incoming};
use crate::stream::CallStream;
use crate::tls::{Bearer, BearerRole};

/// Maximum number of connections from all operators. Others are told to retry.
const CONNECTIONS_MAX: usize = 64;
/// Maximum number of connections per operator: enough for several terminals, but not for a runaway script.
const CONNECTIONS_PER_OPERATOR_MAX: usize = 16;

impl Shared {
    /// Passes the streams of an operator to the agent until the connection is closed. TLS has verified the certificate.
    pub(crate) async fn serve_operator(&self, connection: Connection, bearer: Bearer) {
        let Bearer { id, public_key, role: standing } = bearer;
        let BearerRole::Operator { role, name } = standing else { return };
        if !self.operators.try_add(&id, &connection, CONNECTIONS_MAX, CONNECTIONS_PER_OPERATOR_MAX)
        {
            connection.close(BUSY, b"too many connections");
            return;
        }
        // Check only now: whoever rejects the operator from here on also closes the registered connections.
        if self.is_refused(&id) {
            connection.close(REFUSED, b"removed from the cluster");
            return;
        }
        endpoint::set_operator_limits(&connection);
        while let Ok((send, receive)) = connection.accept_bi().await {
            let seen = connection.remote_address();
            let address = SocketAddr::new(seen.ip().to_canonical(), seen.port());
            let caller = Caller { id: id.clone(), public_key, name: name.clone(), role, address };
            let stream = CallStream::new(send, receive, Arc::new(()));
            // This only fails when the agent is stopping. Dropping the stream then resets it.
            let _ = self.send_to_agent(Incoming::Call { caller, stream }).await;
        }
        self.operators.remove(&connection);
    }
}

#[cfg(test)]
mod tests;
