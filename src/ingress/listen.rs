//! Accepts connections, and speaks HTTP with the clients.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream as Stream};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::local_tasks::LocalExecutor;
use crate::middleware::client::Client;
use crate::middleware::filter::admit_address;
use crate::proxy_header;
use crate::routing::table::Site;
use crate::serve::serve;
use crate::tls::passthrough::ReplayStream;
use crate::tls::{ALPN_ACME, proxy_protocol};
use crate::tunnel::copy_bidirectional;
use crate::worker::{Shared, Worker};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time until a client has sent the head of a request, also of the next request on the same connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of the head of a request.
const HEAD_MAX: usize = 64 << 10;
/// Interval between checks whether an idle client still exists.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// How much a client may send over HTTP/2 before a replica has taken it, for each request and for all requests
/// together.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;
/// Maximum number of requests at the same time on a connection.
const STREAMS_MAX: u32 = 250;
/// Pause after the kernel has refused a connection, for example because there are too many.
const ACCEPT_ERROR_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Accepted {
    stream: Stream,
    from: IpAddr,
    is_secure: bool,
}

/// Accepts connections on a socket, and distributes them among the workers, until another process takes over.
pub(crate) async fn accept(
    listener: TcpListener,
    is_secure: bool,
    workers: Vec<mpsc::UnboundedSender<Accepted>>,
    mut closing: watch::Receiver<bool>,
) -> io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let mut rotation = workers.iter().cycle();
    loop {
        let accepted = tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => return Ok(()),
            accepted = listener.accept() => accepted,
        };
        match accepted.and_then(|(stream, from)| Ok((stream.into_std()?, from))) {
            Ok((stream, from)) => {
                let accepted = Accepted { stream, from: from.ip().to_canonical(), is_secure };
                // A worker only ends with the process.
                _ = rotation.next().map(|worker| worker.send(accepted));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_ERROR_DELAY).await;
            }
        }
    }
}

/// Serves the connections that a worker gets.
pub(crate) async fn serve_connections(
    worker: Rc<Worker>,
    mut accepted: mpsc::UnboundedReceiver<Accepted>,
) {
    while let Some(accepted) = accepted.recv().await {
        let worker = Rc::clone(&worker);
        LocalExecutor.spawn(async move {
            let _open = worker.shared.counters.connections.open();
            if let Err(error) = serve_client(worker, accepted).await {
                tracing::debug!(%error, "a connection ended");
            }
        });
    }
}

async fn serve_client(worker: Rc<Worker>, accepted: Accepted) -> io::Result<()> {
    let Accepted { stream, from, is_secure } = accepted;
    let mut stream = TcpStream::from_std(stream)?;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEP_ALIVE_INTERVAL)?;
    let client = Client::new(from, is_secure, Arc::clone(&worker.shared.hosts.borrow()));
    // From anybody else, a PROXY header is an invalid request or handshake.
    let is_proxy = client.is_in(&worker.table().proxies);
    let named = match is_proxy {
        true => timeout(HEADER_TIMEOUT, proxy_header::read(&mut stream)).await??,
        false => None,
    };
    let client = Rc::new(client.on_behalf_of(named.map(|(visitor, _)| visitor.ip())));
    if !is_secure {
        // gRPC clients without TLS start with HTTP/2's preface (RFC 9113, section 3.3).
        let mut start = [0; 4];
        timeout(HEADER_TIMEOUT, stream.peek(&mut start)).await??;
        return match &start {
            b"PRI " => serve_http2(worker, client, stream).await,
            _ => serve_http1(worker, client, stream).await,
        };
    }
    if !worker.table().has_passthrough {
        return serve_tls(worker, client, stream).await;
    }
    let addresses = named.unwrap_or((stream.peer_addr()?, stream.local_addr()?));
    let (name, stream) =
        timeout(HANDSHAKE_TIMEOUT, ReplayStream::read_server_name(stream)).await??;
    match name.and_then(|name| worker.table().passthrough(&name)) {
        Some(site) => serve_passthrough(&worker, &site, &client, addresses, stream).await,
        None => serve_tls(worker, client, stream).await,
    }
}

async fn serve_tls<T>(worker: Rc<Worker>, client: Rc<Client>, stream: T) -> io::Result<()>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let acceptor = TlsAcceptor::from(Arc::clone(&worker.shared.tls));
    let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
    match stream.get_ref().1.alpn_protocol() {
        Some(b"h2") => serve_http2(worker, client, stream).await,
        // The certificate was the answer.
        Some(name) if name == ALPN_ACME => Ok(()),
        Some(_) | None => serve_http1(worker, client, stream).await,
    }
}

async fn serve_http1<T>(worker: Rc<Worker>, client: Rc<Client>, stream: T) -> io::Result<()>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let shared = Arc::clone(&worker.shared);
    let service = service_fn(move |request| serve(Rc::clone(&worker), Rc::clone(&client), request));
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(HEAD_MAX * 4);
    builder.max_header_size(HEAD_MAX);
    let connection = builder.serve_connection(TokioIo::new(stream), service).with_upgrades();
    until_closed(connection, &shared, http1::UpgradeableConnection::graceful_shutdown).await
}

async fn serve_http2<T>(worker: Rc<Worker>, client: Rc<Client>, stream: T) -> io::Result<()>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let shared = Arc::clone(&worker.shared);
    // Boxed, because each request becomes a task, and spawning one copies its future several times.
    let service =
        service_fn(move |request| Box::pin(serve(Rc::clone(&worker), Rc::clone(&client), request)));
    let mut builder = http2::Builder::new(LocalExecutor);
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .max_concurrent_streams(STREAMS_MAX);
    builder
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    builder.max_header_list_size(HEAD_MAX as u32);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    until_closed(connection, &shared, http2::Connection::graceful_shutdown).await
}

/// Serves a connection until it ends. If another process takes over, the connection ends after its last request.
async fn until_closed<C>(
    connection: C,
    shared: &Shared,
    shut_down: fn(Pin<&mut C>),
) -> io::Result<()>
where
    C: Future<Output = hyper::Result<()>>,
{
    let mut connection = pin!(connection);
    let mut closing = shared.closing.subscribe();
    let result = tokio::select! {
        ended = connection.as_mut() => ended,
        // The sender lives as long as the process.
        _ = closing.wait_for(|closing| *closing) => {
            shut_down(connection.as_mut());
            connection.await
        }
    };
    result.map_err(io::Error::other)
}

/// Connects a client with a container that terminates TLS. `addresses` are the visitor's address, and the one that
/// it connected to.
async fn serve_passthrough<T>(
    worker: &Worker,
    site: &Site,
    client: &Client,
    addresses: (SocketAddr, SocketAddr),
    stream: T,
) -> io::Result<()>
where
    T: AsyncRead + AsyncWrite + Unpin,
{
    if site.layers.iter().any(|layer| layer.filters.reads_requests())
        || client.is_untrusted_proxy(&site.route.filters.trusted)
        || admit_address(site, client, &HeaderMap::new()).is_err()
    {
        return Err(io::Error::other("the site is closed"));
    }
    let _open = site.counters.open();
    let mut tried: Vec<SocketAddr> = Vec::new();
    while let Some((_, address)) = worker.pool.choose(&site.replicas, &tried) {
        if let Ok(Ok(mut upstream)) = timeout(HANDSHAKE_TIMEOUT, TcpStream::connect(address)).await
        {
            upstream.set_nodelay(true)?;
            if site.route.filters.proxy_protocol {
                upstream.write_all(&proxy_protocol::header(addresses.0, addresses.1)).await?;
            }
            return copy_bidirectional(stream, upstream).await;
        }
        tried.push(address);
    }
    Err(io::Error::other("no replica is accepting connections"))
}
