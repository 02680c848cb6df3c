//! Passes a request to a replica. If one does not respond, another one gets the request, unless it may already have
//! taken effect.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::body::{Body, Incoming};
use hyper::header::{HOST, UPGRADE};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, Scheme};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::middleware::headers::cookie;
use crate::pages::accepts_html;
use crate::pool::{ActiveRequest, Protocol, Purpose, Sender};
use crate::queue::Ticket;
use crate::request_body::{RequestBody, TooLarge};
use crate::routing::table::Site;
use crate::worker::Worker;

/// How long a request waits for a replica of a service that runs.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for a service that has to start first.
const COLD_START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a browser gets a page that reloads automatically.
const WAIT_PAGE_DELAY: Duration = Duration::from_secs(10);
/// How long a request that cannot be repeated waits for an unreachable host.
const UNREACHABLE_GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Interval and timeout of checks whether the host of a removed replica is reachable.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// How long a request waits in the queue before more replicas are requested. A shorter wait is only a hiccup.
const BURST_DELAY: Duration = Duration::from_millis(50);
/// Pause after all replicas have failed.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The response of a replica.
#[derive(Debug)]
pub(crate) struct UpstreamResponse {
    pub(crate) response: Response<Incoming>,
    /// Number of the replica.
    pub(crate) replica: u32,
    /// Keeps the replica busy until the response is complete.
    pub(crate) active: ActiveRequest,
    /// Whether the client has to be told to stay with this replica.
    pub(crate) needs_cookie: bool,
}

/// Why there is no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// No replica is ready. True if the service is starting.
    NotReady(bool),
    /// The client gets this status.
    Status(StatusCode),
}

/// Passes a request to a replica of a site.
pub(crate) async fn forward(
    worker: &Rc<Worker>,
    site: &Arc<Site>,
    mut parts: Parts,
    body: RequestBody,
) -> Result<UpstreamResponse, Failure> {
    // A request that changes nothing can be repeated.
    let purpose = match parts.method.is_safe() && body.is_end_stream() {
        _ if parts.headers.contains_key(UPGRADE) => Purpose::Upgrade,
        true => Purpose::Idempotent,
        false => Purpose::NonIdempotent,
    };
    let upstream = protocol(site, &parts);
    let sticky_cookie = site.route.filters.sticky.as_deref();
    let chosen = sticky_cookie.and_then(|name| cookie(&parts.headers, name)?.parse::<u32>().ok());
    match upstream.is_http2 {
        true => for_http2(&mut parts, upstream.has_tls),
        false => parts.version = Version::HTTP_11,
    }
    let spare = (purpose == Purpose::Idempotent).then(|| parts.clone());
    let mut request = Request::from_parts(parts, body);
    let start = Instant::now();
    let (mut site, mut tried) = (Arc::clone(site), Vec::new());
    let mut ticket = site.is_queued.then(|| site.counters.queue.enter());
    // A WebSocket counts as load, but would keep its slot for hours.
    if let Some(ticket) = ticket.as_mut().filter(|_| purpose != Purpose::Upgrade) {
        if site.replicas.is_empty() {
            site = Box::pin(await_replica(worker, &site, &request, start)).await?;
        }
        site = await_turn(worker, site, ticket).await?;
    }
    let mut is_overloaded = false;
    loop {
        let own = site.replicas.iter().find(|(n, at)| Some(*n) == chosen && !tried.contains(at));
        let next = own.copied().or_else(|| worker.pool.choose(&site.replicas, &tried));
        let Some((replica, address)) = next else {
            if !tried.is_empty() {
                if start.elapsed() > REPLICA_TIMEOUT {
                    return Err(if is_overloaded {
                        Failure::NotReady(false)
                    } else {
                        Failure::Status(StatusCode::BAD_GATEWAY)
                    });
                }
                tried.clear();
                sleep(RETRY_DELAY).await;
            }
            site = Box::pin(await_replica(worker, &site, &request, start)).await?;
            continue;
        };
        tried.push(address);
        let is_full = ticket.as_mut().is_some_and(|ticket| !ticket.try_assign(address));
        // Sticky sessions bypass the per-replica limit.
        if is_full && site.is_queued && chosen != Some(replica) {
            is_overloaded = true;
            continue;
        }
        let Ok((mut sender, mut active)) = worker.pool.connect(address, upstream, purpose).await
        else {
            continue;
        };
        let result = tokio::select! {
            biased;
            result = send(&mut sender, request) => result,
            () = wait_until_lost(address, &active, purpose) => Err((None, None)),
            () = deadline(site.route.filters.timeout_ms) => Err((Some(StatusCode::GATEWAY_TIMEOUT), None)),
        };
        match result {
            Ok(response) => {
                if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                    worker.pool.release(address, sender);
                }
                active.keep(ticket);
                let needs_cookie = sticky_cookie.is_some() && chosen != Some(replica);
                return Ok(UpstreamResponse { response, replica, active, needs_cookie });
            }
            // The request was not sent.
            Err((_, Some(unsent))) => request = unsent,
            Err((Some(status), None)) => return Err(Failure::Status(status)),
            Err((None, None)) => {
                let Some(parts) = &spare else {
                    return Err(Failure::Status(StatusCode::BAD_GATEWAY));
                };
                request = Request::from_parts(parts.clone(), RequestBody::Empty);
            }
        }
    }
}

/// HTTP/2 has the host name in the address instead of a header.
fn for_http2(parts: &mut Parts, has_tls: bool) {
    let host = parts.headers.remove(HOST);
    let authority = host.and_then(|host| Authority::from_maybe_shared(host).ok());
    let mut address = std::mem::take(&mut parts.uri).into_parts();
    address.scheme = Some(if has_tls { Scheme::HTTPS } else { Scheme::HTTP });
    address.authority = authority;
    parts.uri = Uri::from_parts(address).unwrap_or_default();
    parts.version = Version::HTTP_2;
}

/// Returns the protocol for a request. gRPC only exists over HTTP/2, unlike gRPC-Web, and upgrades only over HTTP/1.1.
fn protocol(site: &Site, parts: &Parts) -> Protocol {
    let kind = parts.headers.get("content-type").map(|kind| kind.as_bytes());
    let rest = kind.and_then(|kind| kind.strip_prefix(b"application/grpc"));
    let is_grpc = matches!(rest, Some([] | [b'+' | b';', ..]));
    let usual = Protocol::from(site.route.upstream);
    let is_http2 = (usual.is_http2 || is_grpc) && !parts.headers.contains_key(UPGRADE);
    Protocol { is_http2, ..usual }
}

/// What happened to a request without a response: the status that the client gets, or nothing if the connection broke;
/// and the request, if it was not sent.
type SendError = (Option<StatusCode>, Option<Request<RequestBody>>);

/// Waits until a replica has been removed and its host is unreachable. While the host responds, the replica may still
/// be finishing its requests.
async fn wait_until_lost(address: SocketAddr, busy: &ActiveRequest, purpose: Purpose) {
    busy.wait_until_gone().await;
    while Box::pin(is_reachable(address)).await {
        sleep(PROBE_INTERVAL).await;
    }
    if purpose != Purpose::Idempotent {
        sleep(UNREACHABLE_GRACE_PERIOD).await;
    }
}

/// Returns true if a host responds, even if the replica accepts no more connections.
async fn is_reachable(address: SocketAddr) -> bool {
    match timeout(PROBE_INTERVAL, TcpStream::connect(address)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
        Err(_) => false,
    }
}

/// Sends a request and waits for the response headers.
#[expect(clippy::result_large_err, reason = "an unsent request is handed back for a retry")]
async fn send(
    sender: &mut Sender,
    request: Request<RequestBody>,
) -> Result<Response<Incoming>, SendError> {
    let answer = match sender {
        Sender::Http1(sender) => sender.try_send_request(request).await,
        Sender::Http2(sender) => sender.try_send_request(request).await,
    };
    answer.map_err(|mut error| {
        let unsent = error.take_message();
        (status_of(error.error()), unsent)
    })
}

/// Completes when the timeout expires, or never if there is none.
async fn deadline(timeout_ms: Option<u64>) {
    match timeout_ms {
        Some(ms) => sleep(Duration::from_millis(ms)).await,
        None => std::future::pending().await,
    }
}

/// Returns the status for an error that is not the replica's fault.
fn status_of(error: &hyper::Error) -> Option<StatusCode> {
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        if error.is::<TooLarge>() {
            return Some(StatusCode::PAYLOAD_TOO_LARGE);
        }
        cause = error.source();
    }
    error.is_user().then_some(StatusCode::BAD_REQUEST)
}

/// Waits until a replica has spare capacity. Returns the current route.
async fn await_turn(
    worker: &Worker,
    site: Arc<Site>,
    ticket: &mut Ticket,
) -> Result<Arc<Site>, Failure> {
    let report = async {
        sleep(BURST_DELAY).await;
        let _waiting = site.counters.waiting();
        worker.shared.wake();
        sleep(REPLICA_TIMEOUT).await;
    };
    let before = worker.table();
    tokio::select! {
        biased;
        () = ticket.wait() => {}
        () = report => return Err(Failure::NotReady(false)),
    }
    match worker.table() {
        table if Arc::ptr_eq(&table, &before) => Ok(site),
        table => table.refresh(&site).ok_or(Failure::Status(StatusCode::NOT_FOUND)),
    }
}

/// Waits until a service has a ready replica. Returns the current route.
async fn await_replica(
    worker: &Rc<Worker>,
    site: &Arc<Site>,
    request: &Request<RequestBody>,
    start: Instant,
) -> Result<Arc<Site>, Failure> {
    let _waiting = site.counters.waiting();
    let mut changes = worker.shared.table.subscribe();
    let mut site = Arc::clone(site);
    loop {
        site = worker.table().refresh(&site).ok_or(Failure::Status(StatusCode::NOT_FOUND))?;
        if !site.replicas.is_empty() {
            return Ok(site);
        }
        if site.sleeps {
            worker.shared.wake();
        }
        let longest = if site.sleeps { COLD_START_TIMEOUT } else { REPLICA_TIMEOUT };
        let is_page = request.method() == Method::GET && accepts_html(request.headers());
        let longest = if is_page { longest.min(WAIT_PAGE_DELAY) } else { longest };
        let left = longest.saturating_sub(start.elapsed());
        if left.is_zero() || !matches!(timeout(left, changes.changed()).await, Ok(Ok(()))) {
            return Err(Failure::NotReady(site.sleeps));
        }
    }
}
