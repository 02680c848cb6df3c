//! Serves metrics for Prometheus over TCP, and nothing else. There is no authentication: the names of apps and hosts
//! are visible to everybody who can reach the address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::Backend;
use super::endpoints::monitoring::metrics::metrics;
use super::router::no_such_endpoint;
use muster_runtime::supervisor::Supervisor;

/// Maximum number of concurrent connections. Further scrapers have to wait.
const CONNECTIONS_MAX: usize = 16;
/// Idle timeout. Scrapers reuse their connection, and may only scrape once a minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Pause after a failed accept, which would fail again immediately if there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A bound address that does not answer requests yet.
#[derive(Debug)]
pub struct Listener(TcpListener);

impl Listener {
    /// Binds the address.
    ///
    /// # Errors
    ///
    /// If the system rejects the address.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        if !address.ip().is_loopback() {
            tracing::warn!(%address, "anybody who can reach this address can read the metrics");
        }
        Ok(Self(listener))
    }

    /// Returns the address with the actual port.
    ///
    /// # Errors
    ///
    /// If the system does not return it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Answers requests in a separate task until `supervisor` stops.
    pub fn serve(self, backend: Arc<dyn Backend>, supervisor: &Supervisor) {
        let tasks = supervisor.clone();
        let handler = get(async move || metrics(&*backend).await);
        let router = Router::new().route("/metrics", handler).fallback(no_such_endpoint);
        supervisor.spawn_until_stop("metrics", self.accept(router, tasks));
    }

    async fn accept(self, router: Router, supervisor: Supervisor) {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await;
            match self.0.accept().await {
                Ok((stream, _)) => {
                    let answer = respond(stream, router.clone());
                    supervisor.spawn_until_stop("scraper", async move {
                        answer.await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }
}

async fn respond(stream: TcpStream, router: Router) {
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    if let Err(error) = connection.await {
        tracing::debug!(%error, "a scraper disconnected early");
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::fake::FakeBackend;

    async fn send_request(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = format!("{request} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn listener_serves_only_metrics() {
        let supervisor = Supervisor::new();
        let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
        let address = listener.address().unwrap();
        listener.serve(Arc::new(FakeBackend::new()), &supervisor);
        let answer = send_request(address, "GET /metrics").await;
        assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
        assert!(answer.contains("content-type: text/plain; version=0.0.4"), "{answer}");
        assert!(answer.ends_with("muster_hosts 3\n"), "{answer}");
        for other in ["GET /v1/status", "POST /v1/init", "GET /"] {
            assert!(send_request(address, other).await.starts_with("HTTP/1.1 404"), "{other}");
        }
        assert!(send_request(address, "POST /metrics").await.starts_with("HTTP/1.1 405"));
        supervisor.stop().await;
    }
}
