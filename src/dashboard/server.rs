//! Accepts connections of browsers, with or without TLS.

#![cfg_attr(not(target_os = "linux"), allow(unused_imports, reason = "only agents serve TLS"))]

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tower::Service;

use super::routes::{Browser, router};
use super::session::Sessions;
use muster_api::client::Duplex;
#[cfg(target_os = "linux")]
use muster_ingress::certificate;
use muster_model::KeyPair;
use muster_runtime::supervisor::Supervisor;

/// Maximum number of connections. A browser opens up to six.
const CONNECTIONS_MAX: usize = 512;
/// Maximum number of connections from one address, so that one client cannot lock out the others.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 128;
/// Timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the headers of a request, which also closes idle connections. With HTTP/2, the interval of pings.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause after a failed accept, which would fail again immediately if there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Name of HTTP/2 in the handshake. HTTP/2 loads the page over one connection, and allows more than six open log
/// streams.
const ALPN_H2: &[u8] = b"h2";
/// Maximum number of concurrent requests on an HTTP/2 connection.
const STREAMS_MAX: u32 = 100;

/// The certificates of a server.
#[derive(Debug, Clone)]
pub struct Tls(Arc<ServerConfig>);

#[cfg(target_os = "linux")]
impl Tls {
    /// Parses a certificate with its key.
    ///
    /// # Errors
    ///
    /// The reason why they cannot be used.
    pub fn new(pair: &KeyPair) -> Result<Self, String> {
        Self::with_names(pair, &BTreeMap::new())
    }

    /// Like [`Self::new`], with other certificates for clients that ask for these host names.
    ///
    /// # Errors
    ///
    /// The reason why `default` cannot be used. `default` replaces any other certificate that cannot be used.
    pub fn with_names(
        default: &KeyPair,
        named: &BTreeMap<String, KeyPair>,
    ) -> Result<Self, String> {
        let parse =
            |pair: &KeyPair| certificate::with_key(certificate::chain(&pair.chain)?, &pair.key);
        let usable = named.iter().filter_map(|(name, pair)| {
            let warn = |reason: &String| tracing::warn!(name, reason, "cannot use a certificate");
            Some((name.clone(), parse(pair).inspect_err(warn).ok()?))
        });
        let certificates = Certificates { default: parse(default)?, named: usable.collect() };
        let builder = ServerConfig::builder_with_provider(muster_runtime::crypto::provider());
        let builder = builder.with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?.with_no_client_auth();
        let mut config = builder.with_cert_resolver(Arc::new(certificates));
        config.alpn_protocols = vec![ALPN_H2.to_vec(), b"http/1.1".to_vec()];
        Ok(Self(Arc::new(config)))
    }
}

/// Chooses a certificate by the name in the handshake.
#[cfg(target_os = "linux")]
#[derive(Debug)]
struct Certificates {
    default: Arc<CertifiedKey>,
    named: BTreeMap<String, Arc<CertifiedKey>>,
}

#[cfg(target_os = "linux")]
impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.named.get(name));
        Some(Arc::clone(named.unwrap_or(&self.default)))
    }
}

/// Serves the dashboard in separate tasks until `supervisor` stops. New connections use the latest value of `tls`.
pub fn serve(
    listener: TcpListener,
    tls: Option<watch::Receiver<Tls>>,
    sessions: Arc<dyn Sessions>,
    supervisor: &Supervisor,
) {
    let router = router(sessions, supervisor.stop_token());
    let tasks = supervisor.clone();
    supervisor.spawn_until_stop("dashboard", async move {
        let mut limits = ConnectionLimiter::default();
        loop {
            match listener.accept().await {
                Ok((stream, address)) => {
                    let Some(browser) = limits.admit(address) else { continue };
                    let tls = tls.as_ref().map(|tls| tls.borrow().clone());
                    let answer = serve_connection(
                        stream,
                        tls,
                        router.clone(),
                        browser,
                        TaskExecutor(tasks.clone()),
                    );
                    tasks.spawn_until_stop("browser", answer);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    });
}

/// Counts open connections.
struct ConnectionLimiter {
    all: Arc<Semaphore>,
    by_address: HashMap<IpAddr, Arc<Semaphore>>,
}

impl Default for ConnectionLimiter {
    fn default() -> Self {
        Self { all: Arc::new(Semaphore::new(CONNECTIONS_MAX)), by_address: HashMap::new() }
    }
}

impl ConnectionLimiter {
    /// Returns `None` if there are too many connections.
    fn admit(&mut self, address: SocketAddr) -> Option<Browser> {
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        self.by_address.retain(|_, own| own.available_permits() < CONNECTIONS_PER_ADDRESS_MAX);
        let own = self.by_address.entry(address.ip());
        let own = own.or_insert_with(|| Arc::new(Semaphore::new(CONNECTIONS_PER_ADDRESS_MAX)));
        let take = |permits: &Arc<Semaphore>| Arc::clone(permits).try_acquire_owned().ok();
        Some(Browser { address, _permits: Arc::new([take(own)?, take(&self.all)?]) })
    }
}

/// Runs the requests of HTTP/2 connections.
#[derive(Clone)]
struct TaskExecutor(Supervisor);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for TaskExecutor {
    fn execute(&self, request: F) {
        self.0.spawn_until_stop("browser request", request);
    }
}

async fn serve_connection(
    stream: TcpStream,
    tls: Option<Tls>,
    router: Router,
    browser: Browser,
    tasks: TaskExecutor,
) {
    // Without this option, responses are only slower.
    let _ = stream.set_nodelay(true);
    let (is_http_2, stream): (bool, Box<dyn Duplex>) = match tls {
        None => (false, Box::new(stream)),
        Some(Tls(config)) => {
            let accepted =
                timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(config).accept(stream)).await;
            let Ok(Ok(stream)) = accepted else { return };
            (stream.get_ref().1.alpn_protocol() == Some(ALPN_H2), Box::new(stream))
        }
    };
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(browser.clone());
        // A router is always ready.
        router.clone().call(request)
    });
    let (stream, timer) = (TokioIo::new(stream), TokioTimer::new());
    let result = if is_http_2 {
        let mut builder = http2::Builder::new(tasks);
        builder.timer(timer).max_concurrent_streams(STREAMS_MAX).keep_alive_interval(READ_TIMEOUT);
        builder.serve_connection(stream, service).await
    } else {
        let mut builder = http1::Builder::new();
        builder.timer(timer).header_read_timeout(READ_TIMEOUT);
        builder.serve_connection(stream, service).with_upgrades().await
    };
    if let Err(error) = result {
        tracing::debug!(%error, "a browser disconnected early");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_all_connections() {
        let mut limits = ConnectionLimiter::default();
        let mut admit = |n: u8| limits.admit(SocketAddr::from(([192, 0, 2, n], 1)));
        let mut open: Vec<Browser> = std::iter::from_fn(|| admit(1)).collect();
        assert_eq!(open.len(), CONNECTIONS_PER_ADDRESS_MAX);
        assert!(admit(2).is_some());
        open.pop();
        assert!(admit(1).is_some());
    }
}
