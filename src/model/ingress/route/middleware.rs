//! Filters that several sites share by name, and rate limits. `logic` resolves the names.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddrV4};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Filters, is_default};
use crate::{AppName, RegexRedirect, ServiceName, StoredKind, StoredName};

/// Suffix of references to a middleware that the cluster stores, as for Traefik's file provider.
pub const STORED_SUFFIX: &str = "@file";
/// Suffix of references to a middleware in the labels of a project.
pub const LABELS_SUFFIX: &str = "@docker";
/// Start of the [`StoredName`] of a middleware.
const STORED_PREFIX: &str = "middleware.";
/// Last labels that make `a.b` a DNS name, even if a project is named like them.
const DNS_SUFFIXES: &str =
    "box com example home internal intranet lan local localdomain localhost net org test";

/// Filters with a name. [`Filters::middlewares`] makes it a chain.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Middleware {
    /// What it does to requests and responses.
    pub filters: Filters,
    /// Whether it redirects requests over HTTP to HTTPS.
    #[serde(skip_serializing_if = "is_default")]
    pub https_only: bool,
    /// Redirects for some URLs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub redirects: Vec<RegexRedirect>,
}

impl Middleware {
    /// Returns where the cluster stores the middleware with this name.
    pub fn stored_name(name: &str) -> StoredName {
        StoredName::new(StoredKind::Ingress, &format!("{STORED_PREFIX}{name}"))
    }

    /// Reverses [`Self::stored_name`].
    pub fn name_of(stored: &StoredName) -> Option<&str> {
        stored.name.strip_prefix(STORED_PREFIX).filter(|_| stored.kind == StoredKind::Ingress)
    }
}

/// The stored middleware that applies to all sites.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DefaultMiddleware {
    /// Its name; `None` if there is no default.
    pub name: Option<String>,
    /// Whose sites it does not apply to: `PROJECT` or `PROJECT/SERVICE`.
    #[serde(default)]
    pub except: BTreeSet<String>,
}

impl DefaultMiddleware {
    /// Returns where the cluster stores it.
    pub fn stored_name() -> StoredName {
        StoredName::new(StoredKind::Ingress, "default-middleware")
    }

    /// Returns the name of the middleware, unless a service is exempt.
    pub fn for_service(&self, app: &AppName, service: &ServiceName) -> Option<&str> {
        let is_exempt =
            self.except.contains(app.as_str()) || self.except.contains(&format!("{app}/{service}"));
        self.name.as_deref().filter(|_| !is_exempt)
    }
}

/// A resolved middleware. A request must pass its checks as well as those of the route.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Guard {
    /// The reference, such as `login@file`.
    pub name: String,
    /// Its definition. Changes to paths and headers are already part of the route.
    pub middleware: Middleware,
    /// The ready replicas of its login server; `None` if that is not a service.
    pub servers: Option<Vec<SocketAddrV4>>,
    /// Whether it belongs to the default middleware, which the route's trusted proxies cannot bypass.
    pub is_default: bool,
}

/// A token bucket for each client, on each host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RateLimit {
    /// Average number of requests per period.
    pub requests: u32,
    /// The period in milliseconds.
    pub period_ms: u64,
    /// Number of requests that may arrive at once.
    pub burst: u32,
}

/// Splits `SERVICE`, `SERVICE.PROJECT` or `SERVICE.PROJECT.internal`. Returns `None` for other host names.
pub fn service_reference(host: &str) -> Option<(&str, Option<&str>)> {
    match host.split('.').collect::<Vec<_>>()[..] {
        _ if host.parse::<IpAddr>().is_ok() => None,
        [service] => Some((service, None)),
        [_, last] if last.is_empty() || DNS_SUFFIXES.split(' ').any(|dns| dns == last) => None,
        [service, app] | [service, app, "internal"] => Some((service, Some(app))),
        _ => None,
    }
}
