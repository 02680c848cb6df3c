//! Passes the log and its confirmations between a socket and another host. Each commit waits for this, so it runs on the
//! thread of the transport: waking another thread takes longer than the work.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{
    AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional_with_sizes, copy_buf, join,
};
use tokio::time::timeout;
use tokio_util::io::InspectReader;
use tokio_util::task::AbortOnDropHandle;

use super::shared::Link;
use crate::cluster::Cluster;
use muster_postgres::Confirmations;

/// How long a receiver may be silent before its session ends. Receivers report every second.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// Size of the buffer for the log.
const LOG_BUFFER: usize = 128 << 10;
/// Size of the buffer for confirmations.
const REPLY_BUFFER: usize = 4096;

/// Why a server's relay ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The server or the receiver has closed the connection. When a server shuts down, either can be first.
    Closed,
    /// The standby host no longer responds.
    Lost,
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        // The transport's error for a lost connection, as opposed to a stream that the peer has closed.
        if error.kind() == io::ErrorKind::NotConnected { Self::Lost } else { Self::Closed }
    }
}

/// Relays a server's log until either side disconnects or the receiver times out.
pub(super) async fn for_server(cluster: &Cluster, socket: UnixStream, link: Link) -> End {
    let (mut send, mut receive) = link;
    let relay = run(cluster, async move {
        let (from_server, mut to_server) = tokio::net::UnixStream::from_std(socket)?.into_split();
        let mut from_server = BufReader::with_capacity(LOG_BUFFER, from_server);
        let replies = async {
            let mut buffer = [0; REPLY_BUFFER];
            while let Ok(read) = timeout(SILENCE_MAX, receive.read(&mut buffer)).await {
                match read? {
                    0 => return Ok(End::Closed),
                    n_bytes => to_server.write_all(&buffer[..n_bytes]).await?,
                }
            }
            Ok(End::Lost)
        };
        tokio::select! {
            copied = copy_buf(&mut from_server, &mut send) => copied.map(|_| End::Closed),
            end = replies => end,
        }
    });
    relay.await.unwrap_or_else(End::from)
}

/// Connects a receiver, until either side ends the connection. Stores each position in `confirmed` before the server
/// learns of it.
pub(super) async fn for_receiver(
    cluster: &Cluster,
    socket: UnixStream,
    (send, receive): Link,
    confirmed: Arc<AtomicU64>,
) -> io::Result<()> {
    let relay = run(cluster, async move {
        let mut confirmations = Confirmations::default();
        let inspect = |bytes: &[u8]| confirmed.store(confirmations.feed(bytes), Ordering::SeqCst);
        let mut socket = InspectReader::new(tokio::net::UnixStream::from_std(socket)?, inspect);
        let mut link = join(receive, send);
        copy_bidirectional_with_sizes(&mut socket, &mut link, REPLY_BUFFER, LOG_BUFFER).await
    });
    relay.await.map(drop)
}

/// Runs a relay until it ends, or this future is dropped.
async fn run<T: Send + 'static>(
    cluster: &Cluster,
    relay: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    AbortOnDropHandle::new(cluster.transport.packet_thread().spawn(relay)).await?
}
