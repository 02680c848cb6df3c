//! Connections of a worker to replicas. Idle connections are reused.

mod http2;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use muster_model::Upstream;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use self::http2::{Http2Sender, SharedConnections, StreamSlot};
use crate::local_tasks::LocalExecutor;
use crate::queue::Ticket;
use crate::request_body::RequestBody;

/// Maximum time until a replica accepts a connection. A lost packet is repeated after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);
/// How long a replica that did not accept a connection is the last choice.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);
/// How long a connection may have been idle. Servers close idle connections at any time; a request that cannot be
/// repeated only uses a connection that was in use a moment ago.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const NO_RETRY_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The kernel checks idle connections, so that a request does not wait for a dead host. An agent that restarts may
/// interrupt the network for a few seconds.
const KEEP_ALIVE_DELAY: Duration = Duration::from_secs(5);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_PROBES: u32 = 5;
/// Time after which an HTTP/2 connection to a silent host ends. Unlike the probes, it also covers data in flight.
const HTTP2_SILENCE_MAX_MS: u32 = 30_000;
/// Keep-alive settings for WebSockets, which cannot be repeated.
const UPGRADE_KEEP_ALIVE_DELAY: Duration = Duration::from_secs(60);
const UPGRADE_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Imbalance allowed so that consecutive HTTP/2 requests go to one replica and share packets:
/// `min(in_flight / BATCH_DIVISOR, BATCH_MAX)`.
const BATCH_DIVISOR: usize = 3;
const BATCH_MAX: usize = 16;

/// How to talk to a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub(crate) is_http2: bool,
    pub(crate) has_tls: bool,
}

impl From<Upstream> for Protocol {
    fn from(upstream: Upstream) -> Self {
        Self { is_http2: upstream == Upstream::H2c, has_tls: upstream == Upstream::Https }
    }
}

#[derive(Debug)]
pub(crate) struct Pool {
    replicas: RefCell<BTreeMap<SocketAddr, Rc<Replica>>>,
    /// Distributes requests among equally busy replicas.
    round_robin: Cell<usize>,
    /// The replica that got the last request over HTTP/2.
    last_http2: Cell<Option<SocketAddr>>,
    tls: Arc<rustls::ClientConfig>,
    /// Like `tls`, but asks for HTTP/2.
    http2_tls: Arc<rustls::ClientConfig>,
}

/// The connections to one replica.
#[derive(Debug, Default)]
struct Replica {
    idle: RefCell<Vec<(Instant, http1::SendRequest<RequestBody>)>>,
    shared: SharedConnections,
    /// Number of requests in progress.
    in_flight: Cell<usize>,
    avoid_until: Cell<Option<Instant>>,
    /// Notifies requests when the replica has been removed.
    removed: Notify,
}

impl Replica {
    fn record_attempt<T>(&self, result: &io::Result<T>) {
        self.avoid_until.set(result.is_err().then(|| Instant::now() + FAILURE_BACKOFF));
    }
}

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A request that can be repeated.
    Idempotent,
    /// A request that may have taken effect if there is no response.
    NonIdempotent,
    /// A request for another protocol, which then uses the connection.
    Upgrade,
}

/// A connection that is reserved for a request.
#[derive(Debug)]
pub(crate) enum Sender {
    /// HTTP/1.1.
    Http1(http1::SendRequest<RequestBody>),
    /// HTTP/2.
    Http2(Http2Sender),
}

/// A request in progress at a replica.
#[derive(Debug)]
pub(crate) struct ActiveRequest(Rc<Replica>, Option<Ticket>, Option<StreamSlot>);

impl ActiveRequest {
    fn new(replica: &Rc<Replica>) -> Self {
        replica.in_flight.set(replica.in_flight.get() + 1);
        Self(Rc::clone(replica), None, None)
    }

    /// Keeps the place in the queue of the service until the response is complete.
    pub(crate) fn keep(&mut self, ticket: Option<Ticket>) {
        self.1 = ticket;
    }

    /// Completes when the replica is no longer ready, or its host has died.
    pub(crate) async fn wait_until_gone(&self) {
        self.0.removed.notified().await;
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.in_flight.set(self.0.in_flight.get() - 1);
    }
}

impl Pool {
    /// Creates a pool that uses these settings for replicas with TLS.
    pub(crate) fn new(tls: Arc<rustls::ClientConfig>) -> Self {
        let mut http2_tls = rustls::ClientConfig::clone(&tls);
        http2_tls.alpn_protocols = vec![b"h2".to_vec()];
        Self {
            http2_tls: Arc::new(http2_tls),
            replicas: RefCell::default(),
            round_robin: Cell::new(0),
            last_http2: Cell::new(None),
            tls,
        }
    }

    /// Chooses the least busy replica that was not tried yet.
    pub(crate) fn choose(
        &self,
        replicas: &[(u32, SocketAddr)],
        tried: &[SocketAddr],
    ) -> Option<(u32, SocketAddr)> {
        let rotation = self.round_robin.get().wrapping_add(1);
        self.round_robin.set(rotation);
        let by_address = self.replicas.borrow();
        let n = replicas.len();
        let in_turn = (0..n).map(|at| replicas[(at + rotation) % n]);
        let open = in_turn.filter(|(_, address)| !tried.contains(address));
        open.min_by_key(|(_, address)| {
            let Some(replica) = by_address.get(address) else { return (false, 0) };
            let is_bad = replica.avoid_until.get().is_some_and(|until| Instant::now() < until);
            let (load, is_last) =
                (replica.in_flight.get(), self.last_http2.get() == Some(*address));
            let slack = if is_last { (load / BATCH_DIVISOR).min(BATCH_MAX) } else { 0 };
            (is_bad, load - slack)
        })
    }

    fn replica(&self, address: SocketAddr) -> Rc<Replica> {
        Rc::clone(self.replicas.borrow_mut().entry(address).or_default())
    }

    /// Returns a connection to a replica.
    pub(crate) async fn connect(
        &self,
        address: SocketAddr,
        protocol: Protocol,
        purpose: Purpose,
    ) -> io::Result<(Sender, ActiveRequest)> {
        let replica = self.replica(address);
        let mut busy = ActiveRequest::new(&replica);
        if protocol.is_http2 {
            self.last_http2.set(Some(address));
            let open = async || {
                let opened = Box::pin(self.open_http2(address, protocol)).await;
                replica.record_attempt(&opened);
                opened
            };
            let sender = busy.2.insert(replica.shared.reserve()).sender(open).await?;
            return Ok((Sender::Http2(sender), busy));
        }
        if purpose != Purpose::Upgrade {
            let max = if purpose == Purpose::NonIdempotent {
                NO_RETRY_IDLE_TIMEOUT
            } else {
                IDLE_TIMEOUT
            };
            let mut idle = replica.idle.borrow_mut();
            while let Some((since, sender)) = idle.pop() {
                if sender.is_ready() && since.elapsed() < max {
                    return Ok((Sender::Http1(sender), busy));
                }
            }
        }
        // Boxed to keep the TLS handshake state out of the per-request future.
        let opened = Box::pin(self.open_http1(address, protocol, purpose)).await;
        replica.record_attempt(&opened);
        opened.map(|sender| (sender, busy))
    }

    async fn open_http1(
        &self,
        address: SocketAddr,
        protocol: Protocol,
        purpose: Purpose,
    ) -> io::Result<Sender> {
        let stream = open_tcp(address, purpose).await?;
        if !protocol.has_tls {
            return handshake_http1(stream).await;
        }
        let tls = TlsConnector::from(Arc::clone(&self.tls));
        handshake_http1(timeout(CONNECT_TIMEOUT, tls.connect(address.ip().into(), stream)).await??)
            .await
    }

    async fn open_http2(&self, address: SocketAddr, protocol: Protocol) -> io::Result<Http2Sender> {
        let stream = open_tcp(address, Purpose::NonIdempotent).await?;
        sockopt::set_tcp_user_timeout(&stream, HTTP2_SILENCE_MAX_MS)?;
        if !protocol.has_tls {
            return http2::handshake(stream).await;
        }
        let tls = TlsConnector::from(Arc::clone(&self.http2_tls));
        let stream = timeout(CONNECT_TIMEOUT, tls.connect(address.ip().into(), stream)).await??;
        http2::handshake(stream).await
    }

    /// Keeps a connection for the next request, as soon as the response was received.
    pub(crate) fn release(self: &Rc<Self>, address: SocketAddr, sender: Sender) {
        let Sender::Http1(mut sender) = sender else { return };
        let pool = Rc::clone(self);
        let keep =
            move |sender| pool.replica(address).idle.borrow_mut().push((Instant::now(), sender));
        // Fast path: the body arrived with the headers, so the connection is already reusable.
        if sender.is_ready() {
            return keep(sender);
        }
        LocalExecutor.spawn(async move {
            if sender.ready().await.is_ok() {
                keep(sender);
            }
        });
    }

    /// Closes idle connections that are old or lead to replicas that no longer serve, and tells requests that wait for
    /// such replicas.
    pub(crate) fn prune(&self, serving: &BTreeSet<SocketAddr>) {
        let is_used = |address: &SocketAddr, replica: &mut Rc<Replica>| {
            let mut idle = replica.idle.borrow_mut();
            idle.retain(|(since, sender)| !sender.is_closed() && since.elapsed() < IDLE_TIMEOUT);
            replica.shared.prune();
            if serving.contains(address) {
                return true;
            }
            replica.removed.notify_waiters();
            idle.clear();
            replica.in_flight.get() > 0
        };
        self.replicas.borrow_mut().retain(is_used);
    }
}

async fn open_tcp(address: SocketAddr, purpose: Purpose) -> io::Result<TcpStream> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    let (after, every) = match purpose {
        Purpose::Upgrade => (UPGRADE_KEEP_ALIVE_DELAY, UPGRADE_KEEP_ALIVE_INTERVAL),
        Purpose::NonIdempotent | Purpose::Idempotent => (KEEP_ALIVE_DELAY, KEEP_ALIVE_INTERVAL),
    };
    sockopt::set_tcp_keepidle(&stream, after)?;
    sockopt::set_tcp_keepintvl(&stream, every)?;
    sockopt::set_tcp_keepcnt(&stream, KEEP_ALIVE_PROBES)?;
    Ok(stream)
}

async fn handshake_http1<T>(stream: T) -> io::Result<Sender>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    LocalExecutor.spawn(async move { _ = connection.with_upgrades().await });
    Ok(Sender::Http1(sender))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use tokio::runtime::Builder;
    use tokio::task::LocalSet;

    use super::*;

    #[tokio::test]
    async fn concurrent_requests_share_one_http2_connection() {
        let pool = Pool::new(crate::insecure_tls::config().unwrap());
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let connect = || {
            pool.connect(socket.local_addr().unwrap(), Upstream::H2c.into(), Purpose::Idempotent)
        };
        let all = async { tokio::try_join!(connect(), connect(), connect()) };
        LocalSet::new().run_until(all).await.unwrap();
        socket.accept().unwrap();
        socket.set_nonblocking(true).unwrap();
        assert_eq!(socket.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn http2_batching_limits_the_imbalance() {
        let pool = Pool::new(crate::insecure_tls::config().unwrap());
        let [last, other] = [1, 2].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        pool.last_http2.set(Some(last));
        for (loads, expected) in [
            ((1, 0), other),
            ((2, 1), other),
            ((40, 30), last),
            ((48, 30), other),
            ((317, 300), other),
        ] {
            pool.replica(last).in_flight.set(loads.0);
            pool.replica(other).in_flight.set(loads.1);
            assert_eq!(
                pool.choose(&[(0, last), (1, other)], &[]).unwrap().1,
                expected,
                "{loads:?}"
            );
        }
    }

    #[test]
    fn recovered_replica_is_no_longer_avoided() {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        LocalSet::new().block_on(&runtime, async {
            for upstream in [Upstream::Http, Upstream::H2c].map(Protocol::from) {
                let pool = Pool::new(crate::insecure_tls::config().unwrap());
                let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
                let address = socket.local_addr().unwrap();
                let other = (Ipv4Addr::LOCALHOST, 1).into();
                let chosen = || pool.choose(&[(0, address), (1, other)], &[]).unwrap().0;
                drop(socket);
                assert!(pool.connect(address, upstream, Purpose::NonIdempotent).await.is_err());
                assert_eq!([chosen(), chosen()], [1, 1]);
                let _socket = TcpListener::bind(address).unwrap();
                drop(pool.connect(address, upstream, Purpose::NonIdempotent).await.unwrap());
                assert_ne!(chosen(), chosen());
            }
        });
    }
}
