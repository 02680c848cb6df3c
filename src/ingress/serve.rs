//! Serves a request: finds its site, applies what the site demands, and passes the request on.

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

use hyper::body::{Body, Incoming};
use hyper::header::{HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::upgrade::{OnUpgrade, on};
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use muster_model::Guard;

use crate::access::Entry;
use crate::body::ResponseBody;
use crate::counters::GaugeGuard;
use crate::forward::{Failure, UpstreamResponse, forward};
use crate::local_tasks::LocalExecutor;
use crate::middleware::client::{Client, claims_https};
use crate::middleware::compress::AcceptedEncodings;
use crate::middleware::filter::{self, Rejection};
use crate::middleware::headers::{
    apply_changes, join_repeated, request_upgrade, strip_hop_by_hop, strip_path_overrides,
};
use crate::pages::{accepts_html, not_ready, plain, redirect};
use crate::pool::ActiveRequest;
use crate::request_body::RequestBody;
use crate::routing::ambiguity::is_ambiguous;
use crate::routing::lookup::{Lookup, PathComparison};
use crate::routing::table::{RouteMatch, Site, Table};
use crate::routing::target::{self, Target};
use crate::tunnel::copy_bidirectional;
use crate::worker::Worker;

/// Path of the answers to challenges of CAs (RFC 8555, section 8.3).
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

/// Serves a request of a client.
pub(crate) async fn serve(
    worker: Rc<Worker>,
    client: Rc<Client>,
    mut request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let is_secure = client.is_secure();
    let upgrade = on(&mut request);
    let (mut parts, body) = request.into_parts();
    let target = match target::normalize(&mut parts) {
        Ok(target) => target,
        Err(error) => return Ok(plain(StatusCode::BAD_REQUEST, &error.to_string())),
    };
    if let Some(answer) = challenge(&worker, &parts, &target.host, is_secure) {
        return Ok(plain(StatusCode::OK, answer.trim_end()));
    }
    let site = match route(&worker.table(), &client, &target, &mut parts) {
        Ok(site) => site,
        Err(refusal) => return Ok(*refusal),
    };
    join_repeated(&mut parts.headers);
    let visitor = client.visitor(&parts.headers, &site.route.filters.trusted);
    let head = (&parts.method, &parts.uri, parts.version, &parts.headers);
    let mut entry = Box::new(Entry::new(&worker.log, &site, visitor.address, &target.host, head));
    let accepted =
        site.route.filters.compress.then(|| AcceptedEncodings::from_headers(&parts.headers));
    let protocol = strip_hop_by_hop(&mut parts.headers);
    parts.extensions.clear();
    let (mut response, tunnel) =
        match filter::admit(&worker, &site, &mut parts, (&client, &visitor)).await {
            Err(refusal) => (*refusal, None),
            Ok(user) => {
                entry.user = user;
                let upgrade_request = protocol.map(|protocol| (protocol, upgrade));
                let (response, replica, tunnel) =
                    respond(&worker, &site, (parts, body), upgrade_request).await;
                entry.replica = replica;
                (response, tunnel)
            }
        };
    if let Some(accepted) = accepted.filter(|_| tunnel.is_none()) {
        response = Box::pin(accepted.compress(response)).await;
    }
    apply_changes(response.headers_mut(), &site.response_headers);
    entry.status = response.status().as_u16();
    match tunnel {
        Some(tunnel) => LocalExecutor.spawn(tunnel.run(entry)),
        None => response.body_mut().entry = Some(entry),
    }
    Ok(response)
}

/// Returns the site of a normalized request.
fn route(
    table: &Table,
    client: &Client,
    target: &Target,
    request: &mut Parts,
) -> Result<Arc<Site>, Rejection> {
    let (host, is_divided) = (target.host.as_str(), table.routes_by_path(&target.host));
    let ambiguous = || {
        let text = "The path is ambiguous: the service could read it as a protected one.";
        Err(plain(StatusCode::BAD_REQUEST, text).into())
    };
    if is_divided && target.is_ambiguous {
        return ambiguous();
    }
    let lookup =
        Lookup { host, path: request.uri.path(), request, client, is_secure: client.is_secure() };
    if client.is_secure() && table.passthrough(host).is_some() {
        let text = "This site needs a TLS connection for its own name.";
        return Err(plain(StatusCode::MISDIRECTED_REQUEST, text).into());
    }
    let (found, lookup) = find(table, lookup);
    let site = match found {
        RouteMatch::Site(site)
            if lookup.is_secure
                || https_guards(site).next().is_none()
                || believes_https(site, lookup) =>
        {
            site
        }
        RouteMatch::Site(_) | RouteMatch::HttpsRequired => {
            return Err(redirect(StatusCode::PERMANENT_REDIRECT, &https_url(lookup)).into());
        }
        RouteMatch::NotFound => return Err(error_response(StatusCode::NOT_FOUND).into()),
    };
    if client.is_untrusted_proxy(&site.route.filters.trusted) {
        let text = "Access denied: this site does not trust the proxy that forwarded the request.";
        return Err(plain(StatusCode::FORBIDDEN, text).into());
    }
    if is_ambiguous(table, lookup, &site.route, is_divided) {
        return ambiguous();
    }
    let lookup = Lookup { is_secure: lookup.is_secure || believes_https(site, lookup), ..lookup };
    if let Some((status, to)) = site.redirects.iter().find_map(|redirect| redirect.apply(lookup)) {
        return Err(redirect(status, &to).into());
    }
    let needs_true_path =
        is_divided || site.layers.iter().any(|layer| layer.filters.forward_auth.is_some());
    if needs_true_path && !client.is_in(&site.route.filters.trusted) {
        strip_path_overrides(&mut request.headers);
    }
    Ok(Arc::clone(site))
}

/// Finds the route of a request. If a trusted proxy has terminated TLS, a redirect to HTTPS would loop, so the route for
/// HTTPS applies. Any other route for HTTP comes first: it may have protection just for the proxy's visitors.
fn find<'t, 'r>(table: &'t Table, lookup: Lookup<'r>) -> (RouteMatch<'t>, Lookup<'r>) {
    let found = table.find(lookup, PathComparison::Exact);
    if lookup.is_secure || claims_https(&lookup.request.headers) != Some(true) {
        return (found, lookup);
    }
    let would_loop = match found {
        RouteMatch::Site(site) => redirects_to_https(site, lookup),
        RouteMatch::HttpsRequired => true,
        RouteMatch::NotFound => false,
    };
    let secure = Lookup { is_secure: true, ..lookup };
    match table.find(secure, PathComparison::Exact) {
        RouteMatch::Site(site)
            if would_loop
                && believes_https(site, lookup)
                && table.passthrough(lookup.host).is_none() =>
        {
            (RouteMatch::Site(site), secure)
        }
        // The route for HTTP may be open because it only redirects.
        RouteMatch::Site(_) if would_loop => (RouteMatch::HttpsRequired, lookup),
        RouteMatch::Site(_) | RouteMatch::HttpsRequired | RouteMatch::NotFound => (found, lookup),
    }
}

/// Returns true if a proxy that the site trusts says that its visitor uses HTTPS.
fn believes_https(site: &Site, lookup: Lookup<'_>) -> bool {
    let mut defaults = https_guards(site).filter(|guard| guard.is_default);
    lookup.client.is_in(&site.route.filters.trusted)
        && claims_https(&lookup.request.headers) == Some(true)
        && defaults.all(|guard| lookup.client.is_in(&guard.middleware.filters.trusted))
}

/// Returns the middlewares of a site that redirect to HTTPS.
fn https_guards(site: &Site) -> impl Iterator<Item = &Guard> {
    site.route.filters.guards.iter().filter(|guard| guard.middleware.https_only)
}

/// Returns true if a site answers a request with a redirect to the same URL with HTTPS.
fn redirects_to_https(site: &Site, lookup: Lookup<'_>) -> bool {
    let by_pattern = site.redirects.iter().find_map(|redirect| redirect.apply(lookup));
    let fixed = site.route.filters.redirect.as_ref();
    https_guards(site).next().is_some()
        || by_pattern.is_some_and(|(_, to)| to == https_url(lookup))
        || fixed
            .is_some_and(|to| filter::redirect_target(to, &lookup.request.uri) == https_url(lookup))
}

fn https_url(lookup: Lookup<'_>) -> String {
    let path = lookup.request.uri.path_and_query().map_or("/", |path| path.as_str());
    format!("https://{}{path}", lookup.host)
}

fn challenge(worker: &Worker, parts: &Parts, host: &str, is_secure: bool) -> Option<String> {
    let token = parts.uri.path().strip_prefix(CHALLENGE_PATH).filter(|_| !is_secure)?;
    worker.shared.challenge_response(host, token)
}

/// Returns the response of a replica with its number, or the ingress's own response if no replica answers.
async fn respond(
    worker: &Rc<Worker>,
    site: &Arc<Site>,
    (mut parts, body): (Parts, Incoming),
    upgrade: Option<(HeaderValue, OnUpgrade)>,
) -> (Response<ResponseBody>, Option<u32>, Option<Tunnel>) {
    let max = site.route.filters.body_max;
    if max.is_some_and(|max| body.size_hint().lower() > max) {
        return (error_response(StatusCode::PAYLOAD_TOO_LARGE), None, None);
    }
    let is_page = accepts_html(&parts.headers);
    let upgrade = upgrade.filter(|_| parts.version == Version::HTTP_11).map(|(to, client)| {
        request_upgrade(&mut parts.headers, to);
        client
    });
    match forward(worker, site, parts, RequestBody::new(body, max)).await {
        Err(Failure::NotReady(is_starting)) => (not_ready(is_page, is_starting), None, None),
        Err(Failure::Status(status)) => (error_response(status), None, None),
        Ok(mut served) => {
            let replica = Some(served.replica);
            let has_switched = served.response.status() == StatusCode::SWITCHING_PROTOCOLS;
            match upgrade.filter(|_| has_switched) {
                Some(client) => {
                    let upstream = on(&mut served.response);
                    let response = served.response.map(|_| ResponseBody::text(""));
                    let _connection = worker.shared.counters.connections.open();
                    let tunnel = Tunnel { client, upstream, _busy: served.active, _connection };
                    (response, replica, Some(tunnel))
                }
                None => (client_response(site, served), replica, None),
            }
        }
    }
}

/// Returns the response of the ingress with this status.
fn error_response(status: StatusCode) -> Response<ResponseBody> {
    let text = match status {
        StatusCode::GATEWAY_TIMEOUT => "The service did not respond in time.",
        StatusCode::PAYLOAD_TOO_LARGE => "The request is too large.",
        StatusCode::BAD_REQUEST => "The request is invalid.",
        StatusCode::NOT_FOUND => "There is no site at this address.",
        _ => "The service does not respond.",
    };
    plain(status, text)
}

fn client_response(site: &Site, served: UpstreamResponse) -> Response<ResponseBody> {
    let UpstreamResponse { mut response, replica, active, needs_cookie } = served;
    strip_hop_by_hop(response.headers_mut());
    // The client's connection has a version of its own.
    *response.version_mut() = Version::default();
    if needs_cookie
        && let Some(name) = &site.route.filters.sticky
        && let Ok(cookie) =
            HeaderValue::from_str(&format!("{name}={replica}; Path=/; HttpOnly; SameSite=Lax"))
    {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    response.map(|body| ResponseBody::replica(body, active))
}

/// A client and a replica that have agreed to another protocol.
struct Tunnel {
    client: OnUpgrade,
    upstream: OnUpgrade,
    _busy: ActiveRequest,
    /// The connection is in use until the tunnel ends.
    _connection: GaugeGuard,
}

impl Tunnel {
    /// Passes data until either side disconnects. Then the request is over.
    async fn run(self, _entry: Box<Entry>) {
        if let (Ok(client), Ok(upstream)) = tokio::join!(self.client, self.upstream) {
            // A broken connection is the usual end of a WebSocket.
            _ = copy_bidirectional(TokioIo::new(client), TokioIo::new(upstream)).await;
        }
    }
}
