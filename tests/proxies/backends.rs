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
                respond(
                    stream,
                    200,
                    "",
                    &format!("{MARKER}{name} {} /{path}", has(head, PASSWORD)),
                );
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
        let mut words = self.text.split_once(MARKER)?.1.splitn(3, ' ');
        Some(ReceivedRequest {
            service: words.next()?,
            has_password: words.next()?,
            path: words.next()?,
        })
    }
}

impl ReceivedRequest<'_> {
    /// Returns true if both proxies passed on the same. Caddy forwards paths without normalizing them.
    pub(crate) fn is_equivalent(&self, other: &Self, request: &Request) -> bool {
        (self.service, self.has_password) == (other.service, other.has_password)
            && (self.path == other.path || !request.is_plain())
    }
}
