//! Sends requests that exceed the transport's message size, such as an app with many configs, over a stream.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{StreamHeader, encode};
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_model::HostId;
use muster_swarm::{MESSAGE_MAX, RecvStream, SendStream, Transport, TransportError};

/// Maximum size of a request in bytes: twice what the API accepts from users.
const REQUEST_MAX: u64 = 128 * 1024 * 1024;
/// Slowest link that a large request is expected to use, in bytes per second. Determines its timeout.
const RATE_MIN: usize = 256 * 1024;

/// Sends a request of any size and returns the answer. `limit` is the timeout for a small one.
///
/// # Errors
///
/// See [`Transport::request`].
pub(crate) async fn request(
    transport: &Transport,
    to: &HostId,
    address: SocketAddr,
    bytes: Bytes,
    limit: Duration,
) -> Result<Bytes, TransportError> {
    if bytes.len() <= MESSAGE_MAX {
        return transport.request(to, address, bytes, limit).await;
    }
    let limit = limit + Duration::from_secs((bytes.len() / RATE_MIN) as u64);
    let streams = transport.open(to, address, encode(&StreamHeader::Request)).await?;
    let answer = tokio::time::timeout(limit, exchange(streams, &bytes)).await;
    let answer = answer.map_err(|_| TransportError::Late { address, limit })?;
    answer.map_err(|cause| TransportError::Lost { address, cause: cause.into() })
}

async fn exchange(
    (mut send, receive): (SendStream, RecvStream),
    request: &[u8],
) -> std::io::Result<Bytes> {
    send.write_all(request).await?;
    send.shutdown().await?;
    read(receive, MESSAGE_MAX as u64).await
}

async fn read(stream: RecvStream, max: u64) -> std::io::Result<Bytes> {
    let mut bytes = Vec::new();
    let n = stream.take(max + 1).read_to_end(&mut bytes).await?;
    if n as u64 > max {
        return Err(std::io::Error::other(format!("the message exceeds {max} bytes")));
    }
    Ok(bytes.into())
}

impl Agent {
    /// Answers a request received on a stream.
    pub(crate) async fn serve_request(
        &self,
        cluster: &Arc<Cluster>,
        from: HostId,
        (mut send, receive): (SendStream, RecvStream),
    ) {
        let answered = async {
            let request = read(receive, REQUEST_MAX).await?;
            let answer = self.handle_encoded(cluster, from.clone(), &request).await;
            drop(request);
            send.write_all(&answer).await?;
            send.shutdown().await
        };
        if let Err(error) = answered.await {
            tracing::warn!(%from, %error, "a large request failed");
        }
    }
}
