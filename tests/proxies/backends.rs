//! The containers behind the proxies, and an authentication server. Each backend reports what it received.

use std::collections::BTreeMap;

use crate::http::{Request, Response, respond, serve, target};
use crate::process::listen;

/// Names of the services.
pub(crate) const SERVICES: [&str; 2] = ["one", "two"];
/// The hash of the password in [`PASSWORD`].
pub(crate) const HASH: &str = "$2y$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy";
/// `anna:open sesame`.
pub(crate) const PASSWORD: &str = "Authorization: Basic YW5uYTpvcGVuIHNlc2FtZQ==";
/// What the authentication server admits.
pub(crate) const TOKEN: &str = "X-Token: right";
/// Marks the response of a backend.
const MARKER: &str = "served-by ";

/// Ports on the loopback interface.
pub(crate) struct Backends {
    pub(crate) ports: BTreeMap<&'static str, u16>,
    pub(crate) auth_port: u16,
}

/// What a backend received.
#[derive(Debug, PartialEq)]
pub(crate) struct ReceivedRequest<'r> {
    service: &'r str,
    has_password: &'r str,
    /// The client and the host, according to the proxy.
    visitor: &'r str,
    scheme: &'r str,
    path: &'r str,
}

impl Backends {
    pub(crate) fn start() -> Self {
        let has =
            |head: &str, line: &str| head.lines().any(|found| found.eq_ignore_ascii_case(line));
        let start = |name: &'static str| {
            let (listener, address) = listen();
            serve(listener, move |head, stream| {
                let path = target(head).split('?').next().unwrap();
                // Caddy sends `x` for `/apix` without the prefix `/api`.
                let path = path.strip_prefix('/').unwrap_or(path);
                let header = |name| {
                    let mut all = head.lines().filter_map(|line| line.split_once(": "));
                    Some(all.find(|(key, _)| key.eq_ignore_ascii_case(name))?.1)
                };
                // Caddy sets no `X-Real-Ip`, but passes on the client's.
                let real = header("x-forwarded-port").and(header("x-real-ip"));
                let client = real.or(header("x-forwarded-for")).unwrap();
                let host = header("x-forwarded-host").unwrap().to_lowercase();
                let (scheme, has_password) =
                    (header("x-forwarded-proto").unwrap(), has(head, PASSWORD));
                let body =
                    format!("{MARKER}{name} {has_password} {client}@{host} {scheme} /{path}");
                respond(stream, 200, "", &body);
            });
            (name, address.port())
        };
        let (listener, address) = listen();
        serve(listener, move |head, stream| {
            respond(stream, if has(head, TOKEN) { 200 } else { 401 }, "", "");
        });
        Self { ports: SERVICES.map(start).into(), auth_port: address.port() }
    }
}

impl Response {
    /// Returns what the backend received, if one sent this response.
    pub(crate) fn served(&self) -> Option<ReceivedRequest<'_>> {
        let mut words = self.text.split_once(MARKER)?.1.splitn(5, ' ');
        Some(ReceivedRequest {
            service: words.next()?,
            has_password: words.next()?,
            visitor: words.next()?,
            scheme: words.next()?,
            path: words.next()?,
        })
    }
}

impl ReceivedRequest<'_> {
    /// Returns true if muster, as `other`, passed on the same. Caddy forwards paths without normalizing them.
    pub(crate) fn is_equivalent(&self, other: &Self, request: &Request) -> bool {
        (self.service, self.has_password, self.visitor)
            == (other.service, other.has_password, other.visitor)
            && other.scheme == if request.is_secure { "https" } else { "http" }
            && (self.path == other.path || !request.is_plain())
    }
}
