//! DNS over TCP (RFC 7766): a limited number of connections with timeouts, each answered in order. Never reads queries
//! from disallowed networks.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::shared::{Shared, Step, increment};
use crate::wire::{self, Incoming, QUERY_SIZE_MAX};

/// Pause after a failed accept, for example because there are no free file descriptors.
const ERROR_DELAY: Duration = Duration::from_millis(100);

enum Event {
    Connection(TcpStream, IpAddr),
    Failed(std::io::Error),
    Closed,
    Stop,
}

/// Accepts connections until told to stop, then waits for pending responses.
pub(crate) async fn serve(
    listener: TcpListener,
    shared: Arc<Shared>,
    mut stopped: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    let stops = stopped.clone();
    loop {
        let event = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => Event::Stop,
            Some(_) = connections.join_next() => Event::Closed, // Cancel-safe: see `join_next`.
            // Cancel-safe: see `accept`.
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => Event::Connection(stream, from.ip().to_canonical()),
                Err(error) => Event::Failed(error),
            },
        };
        match event {
            Event::Connection(stream, source) => {
                if !shared.allows(source) {
                    increment(&shared.counters.refused);
                    continue;
                }
                let Some(permit) = shared.connect(source) else {
                    tracing::debug!(%source, "too many connections");
                    increment(&shared.counters.limited);
                    continue;
                };
                let (shared, stops) = (shared.clone(), stops.clone());
                connections.spawn(async move {
                    serve_connection(stream, source, &shared, stops).await;
                    drop(permit);
                });
            }
            Event::Failed(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ERROR_DELAY).await;
            }
            Event::Closed => {}
            Event::Stop => break,
        }
    }
    while connections.join_next().await.is_some() {}
}

/// Answers queries in order until the client closes the connection, is idle, sends invalid data, or exceeds its limit.
async fn serve_connection(
    mut stream: TcpStream,
    source: IpAddr,
    shared: &Arc<Shared>,
    mut stopped: watch::Receiver<bool>,
) {
    let idle = shared.limits.tcp_idle;
    loop {
        let query = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => None,
            question = timeout(idle, read_query(&mut stream)) => question.ok().flatten(),
        };
        // Not cancel-safe: if interrupted while reading a query, the connection is closed.
        let Some(query) = query else { return };
        if !shared.within_rate(source, true) {
            return;
        }
        let Some(bytes) = reply(&query, source, shared).await else { return };
        match timeout(idle, stream.write_all(&bytes)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return,
        }
    }
}

/// Reads a query without its length prefix. Returns `None` if the client closed the connection or sent invalid data.
async fn read_query(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let length = usize::from(stream.read_u16().await.ok()?);
    if length > QUERY_SIZE_MAX {
        return None;
    }
    let mut query = vec![0; length];
    stream.read_exact(&mut query).await.ok()?;
    Some(query)
}

/// Returns the response with its length prefix, or `None` to close the connection.
async fn reply(query: &[u8], source: IpAddr, shared: &Arc<Shared>) -> Option<Vec<u8>> {
    let message = match wire::read(query) {
        Incoming::Ignore => {
            increment(&shared.counters.malformed);
            return None;
        }
        Incoming::Reply(message) => {
            increment(&shared.counters.malformed);
            *message
        }
        Incoming::Query(request) => {
            let reply = match shared.step(&request, source) {
                Step::Reply(reply) => reply,
                Step::Forward(_permit) => shared.forward(&request, source).await,
                Step::Wait(_permit) => shared.reply_when_known(&request, source).await,
            };
            request.reply(reply, shared.can_forward(source))
        }
    };
    let encoded = wire::encode(message, u16::MAX)?;
    if encoded.truncated {
        increment(&shared.counters.truncated);
    }
    let length = u16::try_from(encoded.bytes.len()).expect("encode respects its limit");
    Some([&length.to_be_bytes()[..], &encoded.bytes].concat())
}
