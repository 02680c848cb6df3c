//! Applies a site's filters before a request is forwarded: allowed networks, rate limits, redirects, passwords,
//! forward authentication, and changes to paths and headers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use hyper::header::{
    AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue,
    RETRY_AFTER, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use muster_model::{Filters, ForwardAuth, HttpUrl, Redirect, Upstream};
use tokio::time::timeout;

use super::client::{Client, Visitor, X_FORWARDED_HOST};
use super::headers::{strip_hop_by_hop, strip_path_overrides};
use super::rewrite::rewrite;
use super::{headers, password};
use crate::body::ResponseBody;
use crate::pages::{plain, redirect};
use crate::pool::{Purpose, Sender};
use crate::request_body::RequestBody;
use crate::routing::table::{Layer, Site};
use crate::routing::target::{TargetError, with_path};
use crate::worker::Worker;

/// Maximum time for the response of an authentication server.
const AUTH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of times that a request is passed to a machine outside a cluster.
const HOPS_MAX: usize = 3;
/// Addresses by which `allow: lan` is recognized, since routes only store its networks.
const LAN_SAMPLES: [IpAddr; 5] = [
    IpAddr::V4(Ipv4Addr::new(10, 255, 0, 1)),
    IpAddr::V4(Ipv4Addr::new(192, 168, 255, 1)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 0, 1)),
    IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1)),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];

/// The response to a request that is rejected.
pub(crate) type Rejection = Box<Response<ResponseBody>>;

/// Applies the site's filters to a request, and sets the headers that describe the visitor. Returns the user if the site
/// requires a password.
///
/// # Errors
///
/// The response to send if the request is rejected.
pub(crate) async fn admit(
    worker: &Rc<Worker>,
    site: &Arc<Site>,
    request: &mut Parts,
    (client, visitor): (&Client, &Visitor),
) -> Result<Option<String>, Rejection> {
    let (mut user, has_filters) = (None, site.route.filters != Filters::default());
    let default = site.layers.iter().find(|layer| layer.is_default);
    let for_default = default.map(|layer| client.visitor(&request.headers, &layer.filters.trusted));
    if has_filters {
        admit_address(site, client, &request.headers)?;
    }
    client.set_forwarded(&mut request.headers, visitor);
    if site.route.server.is_some() {
        count_hop(&mut request.headers)?;
    }
    if !has_filters {
        return Ok(user);
    }
    for layer in &site.layers {
        if let Some(other) = for_default.as_ref().filter(|it| layer.is_default && *it != visitor) {
            // Otherwise, a site could let clients tell the default login server any address or URL.
            let mut direct = request.clone();
            client.set_forwarded(&mut direct.headers, other);
            Box::pin(authenticate(worker, layer, &mut direct)).await?;
        }
        // Boxed to keep the per-request future small.
        user = Box::pin(authenticate(worker, layer, request)).await?.or(user);
    }
    if let Some(path) = rewrite(&site.route, request.uri.path()) {
        let invalid = || plain(StatusCode::BAD_REQUEST, &TargetError::Path.to_string());
        request.uri = with_path(&request.uri, &path).ok_or_else(invalid)?;
    }
    headers::apply_changes(&mut request.headers, &site.request_headers);
    Ok(user)
}

/// Ends a loop through a `server` that leads back to the ingress (RFC 8586).
fn count_hop(headers: &mut HeaderMap) -> Result<(), Rejection> {
    let lines = headers.get_all("cdn-loop").iter().filter_map(|line| line.to_str().ok());
    if lines.flat_map(|line| line.matches("muster")).count() >= HOPS_MAX {
        return Err(plain(
            StatusCode::LOOP_DETECTED,
            "This site's upstream server loops back to the site.",
        )
        .into());
    }
    headers.append("cdn-loop", HeaderValue::from_static("muster"));
    Ok(())
}

/// Applies allowed networks and rate limits. They come first, so that they also slow down guesses of passwords.
pub(crate) fn admit_address(
    site: &Site,
    peer: &Client,
    headers: &HeaderMap,
) -> Result<(), Rejection> {
    let trusted = &site.route.filters.trusted;
    let origin = peer.origin(headers, trusted);
    // The proxies of a site cannot speak to the default middleware.
    let client = |layer: &Layer| match layer.is_default {
        true => peer.origin(headers, &layer.filters.trusted),
        false => origin,
    };
    for layer in site.layers.iter().filter(|layer| !layer.filters.clients.is_empty()) {
        let allows = |address| layer.filters.clients.iter().any(|net| net.contains(&address));
        if !allows(origin) || !allows(client(layer)) {
            return Err(plain(StatusCode::FORBIDDEN, "Access denied.").into());
        }
        // A list of addresses without `trust` may be meant for the proxy itself.
        let is_for_visitors = !trusted.is_empty() || LAN_SAMPLES.into_iter().all(allows);
        let proxies = if layer.is_default { &layer.filters.trusted } else { trusted };
        if is_for_visitors
            && !peer.hidden_visitors(headers, client(layer), proxies).into_iter().all(allows)
        {
            let text = "Access denied: a proxy has forwarded this request from outside the allowed networks.";
            return Err(plain(StatusCode::FORBIDDEN, text).into());
        }
    }
    for layer in &site.layers {
        if let Some(Err(wait)) = layer.limiter.as_ref().map(|limiter| limiter.admit(client(layer)))
        {
            let mut response = plain(StatusCode::TOO_MANY_REQUESTS, "Too many requests.");
            response.headers_mut().insert(RETRY_AFTER, wait.as_secs().saturating_add(1).into());
            return Err(response.into());
        }
    }
    Ok(())
}

/// Applies the redirect, password and login server of a layer. Returns the user of the password.
async fn authenticate(
    worker: &Rc<Worker>,
    layer: &Layer,
    request: &mut Parts,
) -> Result<Option<String>, Rejection> {
    let (filters, mut user) = (&layer.filters, None);
    if let Some(to) = &filters.redirect {
        return Err(redirect_to(to, &request.uri).into());
    }
    if !filters.users.is_empty() {
        user = basic_auth(worker, &filters.users, &request.headers).await;
        if user.is_none() {
            let mut response = plain(StatusCode::UNAUTHORIZED, "A password is required.");
            let realm = HeaderValue::from_static("Basic realm=\"muster\", charset=\"UTF-8\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, realm);
            return Err(response.into());
        }
    }
    if let Some(auth) = &filters.forward_auth {
        // Boxed to keep the per-request future small.
        Box::pin(forward_auth(worker, layer, auth, request)).await?;
    }
    Ok(user)
}

/// Returns the URL to which a request is redirected.
pub(crate) fn redirect_target(to: &Redirect, uri: &Uri) -> String {
    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    match to.keep_path {
        true => format!("{}{path}", to.to.trim_end_matches('/')),
        false => to.to.clone(),
    }
}

fn redirect_to(to: &Redirect, uri: &Uri) -> Response<ResponseBody> {
    let status = match to.permanent {
        true => StatusCode::PERMANENT_REDIRECT,
        false => StatusCode::TEMPORARY_REDIRECT,
    };
    redirect(status, &redirect_target(to, uri))
}

/// Returns the user if the password is right.
async fn basic_auth(worker: &Rc<Worker>, lines: &[String], headers: &HeaderMap) -> Option<String> {
    let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = header.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(BASE64.decode(encoded.trim().as_bytes()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    let line = lines.iter().find(|line| line.split(':').next() == Some(user))?.clone();
    let (user, password) = (user.to_owned(), password.to_owned());
    let seen = worker.passwords.hash(&(&line, &password));
    if worker.passwords.contains(seen) {
        return Some(user);
    }
    // Password hashes are slow by design, so other requests must not wait for the check.
    let name = user.clone();
    let check = move || password::verify(&line, &name, &password);
    let is_right = tokio::task::spawn_blocking(check).await.unwrap_or(false);
    is_right.then(|| {
        worker.passwords.insert(seen);
        user
    })
}

/// Asks an authentication server about a request. If the server rejects the request, the client gets the server's
/// response, such as a redirect to a login page.
async fn forward_auth(
    worker: &Rc<Worker>,
    layer: &Layer,
    auth: &ForwardAuth,
    request: &mut Parts,
) -> Result<(), Rejection> {
    let failed = |reason: &str| {
        // The query may contain a token.
        tracing::warn!(
            server = auth.address.split('?').next(),
            reason,
            "forward authentication failed"
        );
        let text = "The authentication server is not responding.";
        Rejection::from(plain(StatusCode::BAD_GATEWAY, text))
    };
    let url = HttpUrl::parse(&auth.address).map_err(failed)?;
    let subrequest = auth_request(&url, request);
    let authority = format!("{}:{}", url.host, url.port);
    let address = match &layer.servers {
        Some(replicas) => *replicas.first().ok_or_else(|| failed("no replica is ready"))?,
        // The host's resolver knows other things by the name of a service, such as `localhost`.
        None if !url.host.contains(['.', ':']) => return Err(failed("there is no such service")),
        None => {
            let mut found =
                tokio::net::lookup_host(&authority).await.map_err(|_| failed("no address"))?;
            found.next().ok_or_else(|| failed("no address"))?
        }
    };
    let answer = async {
        let connected =
            worker.pool.connect(address, Upstream::Http.into(), Purpose::NonIdempotent).await;
        let (sender, busy) = connected.map_err(|error| error.to_string())?;
        let Sender::Http1(mut sender) = sender else { return Err("wrong protocol".to_owned()) };
        let response = sender.send_request(subrequest).await.map_err(|error| error.to_string())?;
        worker.pool.release(address, Sender::Http1(sender));
        Ok(response.map(|body| ResponseBody::replica(body, busy)))
    };
    let response =
        timeout(AUTH_TIMEOUT, answer).await.map_err(|_| failed("it does not respond"))?;
    let mut response = response.map_err(|reason| failed(&reason))?;
    if response.status().is_success() {
        for name in &auth.headers {
            let Ok(name) = HeaderName::from_bytes(name.as_bytes()) else { continue };
            request.headers.remove(&name);
            if let Some(value) = response.headers().get(&name) {
                request.headers.insert(name, value.clone());
            }
        }
        return Ok(());
    }
    strip_hop_by_hop(response.headers_mut());
    Err(response.into())
}

/// Returns the request for [`forward_auth`].
fn auth_request(url: &HttpUrl, request: &Parts) -> Request<RequestBody> {
    let mut subrequest = Request::new(RequestBody::Empty);
    *subrequest.method_mut() = Method::GET;
    *subrequest.version_mut() = Version::HTTP_11;
    *subrequest.uri_mut() = url.path.parse().unwrap_or_default();
    let headers = subrequest.headers_mut();
    headers.clone_from(&request.headers);
    for name in [CONTENT_LENGTH, CONTENT_TYPE] {
        headers.remove(name);
    }
    // The server must judge the host and path that were routed. Tunnels pass on any other host and path that a visitor
    // names.
    strip_path_overrides(headers);
    if let Some(host) = request.headers.get(HOST) {
        let claimed = request.headers.get(X_FORWARDED_HOST).filter(|it| only_adds_port(it, host));
        headers.insert(X_FORWARDED_HOST, claimed.unwrap_or(host).clone());
    }
    let path = request.uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let forwarded = [
        (HOST, format!("{}:{}", url.host, url.port)),
        (HeaderName::from_static("x-forwarded-method"), request.method.to_string()),
        (HeaderName::from_static("x-forwarded-uri"), path.to_owned()),
    ];
    for (name, value) in forwarded {
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(name, value);
        }
    }
    subrequest
}

/// Returns true if `claimed` is `host` with the port of a proxy.
fn only_adds_port(claimed: &HeaderValue, host: &HeaderValue) -> bool {
    let port = claimed.as_bytes().strip_prefix(host.as_bytes());
    matches!(port, Some([b':', digits @ ..]) if digits.iter().all(u8::is_ascii_digit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_can_keep_the_path() {
        let to = |keep_path, permanent| {
            let to = Redirect { to: "https://b.example/".to_owned(), keep_path, permanent };
            let response = redirect_to(&to, &"/x?y".parse().unwrap());
            (
                response.status().as_u16(),
                response.headers()["location"].to_str().unwrap().to_owned(),
            )
        };
        assert_eq!(to(true, true), (308, "https://b.example/x?y".to_owned()));
        assert_eq!(to(false, false), (307, "https://b.example/".to_owned()));
    }
}
