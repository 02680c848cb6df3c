//! The parts of a request that select its route.

use hyper::http::request::Parts;

use crate::middleware::client::Client;

/// What a route is selected by.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lookup<'r> {
    /// The host name in lower case, without a port.
    pub(crate) host: &'r str,
    /// The path, with its escapes.
    pub(crate) path: &'r str,
    /// The request, for its method, query and headers.
    pub(crate) request: &'r Parts,
    /// The connection.
    pub(crate) client: &'r Client,
    /// Whether the request counts as a request over HTTPS.
    pub(crate) is_secure: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathComparison {
    /// As routes are defined.
    Exact,
    /// Ignoring letter case and a trailing slash, as Express and ASP.NET do.
    Lenient,
}
