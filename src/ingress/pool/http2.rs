//! The HTTP/2 connections to one replica, which the requests of all clients share.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OnceCell;

use crate::local_tasks::LocalExecutor;
use crate::request_body::RequestBody;

/// Requests per connection. Servers accept at least so many (RFC 9113, section 6.5.2), and let further requests wait.
const STREAMS_MAX: usize = 100;
/// How much of a response is buffered for a slow client. The connection's window has room for all streams, so that such
/// clients cannot stall the others.
const STREAM_WINDOW: u32 = 1 << 20;
/// Pings detect a frozen process; TCP detects a dead one or a dead host much sooner. gRPC servers close the connection
/// of a client that pings more often than every 5 minutes.
const PING_INTERVAL: Duration = Duration::from_secs(6 * 60);
/// A container may be paused for a snapshot meanwhile.
const PING_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type Http2Sender = SendRequest<RequestBody>;
/// Concurrent requests wait for a single connection attempt.
type Connection = OnceCell<Result<Http2Sender, io::ErrorKind>>;

#[derive(Debug, Default)]
pub(super) struct SharedConnections(RefCell<Vec<Rc<Connection>>>);

/// The place of a request on a connection, until it is dropped.
#[derive(Debug)]
pub(super) struct StreamSlot(Rc<Connection>);

impl SharedConnections {
    /// Reserves a place on a connection, which may not be open yet.
    pub(super) fn reserve(&self) -> StreamSlot {
        let mut all = self.0.borrow_mut();
        all.retain(|it| it.get().is_none_or(|last| last.as_ref().is_ok_and(|it| !it.is_closed())));
        if let Some(free) = all.iter().find(|it| Rc::strong_count(it) <= STREAMS_MAX) {
            return StreamSlot(Rc::clone(free));
        }
        let new = Rc::default();
        all.push(Rc::clone(&new));
        StreamSlot(new)
    }

    /// Closes the idle connections, except for the first one.
    pub(super) fn prune(&self) {
        let mut is_first = true;
        self.0.borrow_mut().retain(|it| std::mem::take(&mut is_first) || Rc::strong_count(it) > 1);
    }
}

impl StreamSlot {
    /// Returns the slot's connection. The first request calls `open`.
    pub(super) async fn sender(
        &self,
        open: impl AsyncFnOnce() -> io::Result<Http2Sender>,
    ) -> io::Result<Http2Sender> {
        let open = || async { open().await.map_err(|error| error.kind()) };
        Ok(self.0.get_or_init(open).await.clone()?)
    }
}

pub(super) async fn handshake<T>(stream: T) -> io::Result<Http2Sender>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = Builder::new(LocalExecutor);
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    builder.initial_stream_window_size(STREAM_WINDOW);
    builder.initial_connection_window_size(STREAM_WINDOW * STREAMS_MAX as u32);
    let (sender, connection) =
        builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    LocalExecutor.spawn(async move { _ = connection.await });
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::Pin;

    use hyper::Request;
    use hyper::body::Body;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::task::LocalSet;
    use tokio::time::{Instant, timeout};

    use super::*;

    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const PING: u8 = 6;
    const HOUR: Duration = Duration::from_secs(3600);

    /// A replica that writes its own frames.
    struct Server(DuplexStream);

    impl Server {
        async fn start() -> (Self, Http2Sender) {
            let (near, far) = duplex(64 << 10);
            let (sender, mut server) = (handshake(near).await.unwrap(), Self(far));
            server.0.read_exact(&mut [0; 24]).await.unwrap();
            server.send(SETTINGS, 0, 0, &[]).await;
            (server, sender)
        }

        async fn send(&mut self, kind: u8, flags: u8, stream: u32, body: &[u8]) {
            let length = u32::try_from(body.len()).unwrap().to_be_bytes();
            let frame = [&length[1..], &[kind, flags], &stream.to_be_bytes(), body].concat();
            self.0.write_all(&frame).await.unwrap();
        }

        /// Returns the stream and the body of the next frame of this kind.
        async fn receive(&mut self, kind: u8) -> (u32, Vec<u8>) {
            loop {
                let head = self.0.read_u32().await.unwrap();
                let (flags, stream) =
                    (self.0.read_u8().await.unwrap(), self.0.read_u32().await.unwrap());
                let mut body = vec![0; head as usize >> 8];
                self.0.read_exact(&mut body).await.unwrap();
                match head.to_be_bytes()[3] {
                    found if found == kind => return (stream, body),
                    SETTINGS if flags == 0 => self.send(SETTINGS, 1, 0, &[]).await,
                    _ => {}
                }
            }
        }

        /// Answers a request with the status 200. Returns the stream, and the body that the ingress reads.
        async fn call(&mut self, sender: &mut Http2Sender) -> (u32, hyper::body::Incoming) {
            let request = Request::post("http://a/").body(RequestBody::Empty).unwrap();
            let response = sender.send_request(request);
            let (stream, _) = self.receive(HEADERS).await;
            self.send(HEADERS, 4, stream, &[0x88]).await;
            (stream, response.await.unwrap().into_body())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn quiet_stream_obeys_the_ping_policy_of_grpc_and_ends_if_the_replica_freezes() {
        let test = async {
            let (mut server, mut sender) = Server::start().await;
            let (_, mut body) = server.call(&mut sender).await;
            for _ in 0..5 {
                let start = Instant::now();
                let (_, ping) = server.receive(PING).await;
                assert!(start.elapsed() > Duration::from_secs(300), "{:?}", start.elapsed());
                server.send(PING, 1, 0, &ping).await;
            }
            let end = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
            assert!(end.unwrap().is_err());
        };
        LocalSet::new().run_until(timeout(HOUR, test)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn unread_responses_leave_room_for_others() {
        let test = async {
            let (mut server, mut sender) = Server::start().await;
            let mut bodies = Vec::new();
            // More than hyper's default window for a connection.
            for _ in 0..8 {
                let (stream, body) = server.call(&mut sender).await;
                for _ in 0..STREAM_WINDOW >> 14 {
                    server.send(DATA, 0, stream, &[0; 1 << 14]).await;
                }
                bodies.push(body);
            }
            drop(server.call(&mut sender).await);
        };
        LocalSet::new().run_until(timeout(HOUR, test)).await.unwrap();
    }
}
