//! Sites of services: which requests from outside the cluster a service gets (`x-ingress`, or labels of Traefik
//! and Caddy), and what happens to them on the way.

mod middleware;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

pub use self::middleware::*;
use self::stored::StoredRoute;
use crate::{Matcher, ProxyRule, host_matches};

/// Requests that a service gets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "StoredRoute", into = "StoredRoute")]
pub struct Route {
    /// Host names in lower case. `*.example.org` matches every name with exactly one more label.
    pub hosts: BTreeSet<String>,
    /// Paths; empty means all.
    pub paths: Vec<PathMatch>,
    /// The port on which the container listens; `None` means the first one that its image exposes.
    pub port: Option<u16>,
    /// The protocol that the container speaks.
    pub upstream: Upstream,
    /// How clients connect.
    pub tls: RouteTls,
    /// Decides between several routes for the same request: the highest one wins. By default, the length of the path.
    pub priority: Option<u32>,
    /// What happens to requests and responses on the way.
    pub filters: Filters,
    /// From which setting it was created.
    pub origin: RouteOrigin,
    /// How the proxy of its labels matches requests.
    pub rule: Option<ProxyRule>,
    /// A machine outside the cluster that gets the requests instead of the container.
    pub server: Option<SocketAddrV4>,
}

impl Route {
    /// Returns the URLs under which it can be reached.
    pub fn urls(&self) -> Vec<String> {
        if self.is_closed() {
            return Vec::new();
        }
        let scheme = match self.tls {
            RouteTls::Https | RouteTls::Local => "https://",
            RouteTls::Http => "http://",
            // The protocol is only known to the container.
            RouteTls::Passthrough => "",
        };
        let paths = match &self.paths[..] {
            [] => vec![""],
            paths => paths.iter().map(|path| path.text().trim_end_matches('/')).collect(),
        };
        let all = self.hosts.iter().flat_map(|host| paths.iter().map(move |path| (host, path)));
        all.map(|(host, path)| format!("{scheme}{host}{path}")).collect()
    }

    /// Returns the condition that replaces its paths.
    pub fn matcher(&self) -> Option<&Matcher> {
        self.rule.as_ref()?.matcher.as_ref()
    }

    /// Returns true if it only exists to keep other routes from serving its requests.
    pub fn is_closed(&self) -> bool {
        self.filters.clients == Filters::deny_all().clients
    }

    /// Returns true if it has a host name in common with another route.
    pub fn shares_host_with(&self, other: &Self) -> bool {
        let overlap = |own: &str, other: &str| host_matches(own, other) || host_matches(other, own);
        self.hosts.iter().any(|own| other.hosts.iter().any(|other| overlap(own, other)))
    }

    /// Returns true if some requests that it matches never reach the container. The default middleware does not count:
    /// it must not change which of two routes wins.
    pub fn is_protected(&self) -> bool {
        let mut named = self.filters.guards.iter().filter(|guard| !guard.is_default);
        self.filters.may_reject() || named.any(|guard| guard.middleware.filters.may_reject())
    }

    /// Returns true if hosts without [`HostFacts::middlewares`](crate::HostFacts::middlewares) cannot serve it safely.
    pub fn needs_middlewares(&self) -> bool {
        let Filters { rate_limit, middlewares, foreign_auth, has_default, clients, .. } =
            &self.filters;
        self.server.is_some()
            || rate_limit.is_some()
            || !middlewares.is_empty()
            || *foreign_auth
            || *has_default
            || self.tls == RouteTls::Passthrough && !clients.is_empty() && !self.is_closed()
    }

    /// Returns true if it admits the same clients as another route.
    pub fn protects_like(&self, other: &Self) -> bool {
        let (own, other) = (&self.filters, &other.filters);
        (&own.redirect, &own.clients, &own.trusted, &own.users, &own.forward_auth)
            == (&other.redirect, &other.clients, &other.trusted, &other.users, &other.forward_auth)
            && (&own.middlewares, &own.guards) == (&other.middlewares, &other.guards)
    }

    /// Returns its priority for requests that match this path.
    pub fn priority_of(&self, path: Option<&PathMatch>) -> u32 {
        let length = path.map_or(0, |path| path.text().len());
        self.priority.unwrap_or(u32::try_from(length).unwrap_or(u32::MAX))
    }
}

/// Which paths match.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathMatch {
    /// The path itself and those below it: `/api` matches `/api` and `/api/v1`, but not `/apis`.
    Prefix(String),
    /// Only this path.
    Exact(String),
}

impl PathMatch {
    /// Returns the path.
    pub fn text(&self) -> &str {
        match self {
            Self::Prefix(text) | Self::Exact(text) => text,
        }
    }

    /// Returns true if a request for `path`, without its query, matches.
    pub fn matches(&self, path: &str) -> bool {
        match self {
            Self::Prefix(prefix) => is_below(path, prefix),
            Self::Exact(exact) => path == exact,
        }
    }
}

/// Returns true if a path is a prefix or below it.
pub fn is_below(path: &str, prefix: &str) -> bool {
    let prefix = prefix.trim_end_matches('/');
    let rest = path.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The protocol that a container speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Upstream {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2 without TLS, as gRPC servers do.
    H2c,
    /// HTTP/1.1 with TLS. The certificate is not verified, because containers create their own.
    Https,
}

/// How clients connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteTls {
    /// With HTTPS. Requests over HTTP are redirected, unless a route for HTTP matches them and does not bypass
    /// the protection of this one.
    #[default]
    Https,
    /// The same with a certificate of the cluster's own CA, for names that the public DNS does not know.
    Local,
    /// With HTTP only.
    Http,
    /// With any protocol over TLS, which the container terminates. Connections are assigned by the name that the client
    /// asks for, so there are no paths or filters.
    Passthrough,
}

/// What happens to requests and responses.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Filters {
    /// Answers with a redirect instead of asking the container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<Redirect>,
    /// Networks of clients that may send requests; empty means all.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub clients: BTreeSet<IpNet>,
    /// Networks of other proxies in front of the ingress. They may say on whose behalf they send requests.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub trusted: BTreeSet<IpNet>,
    /// Users that may sign in with a password, as lines of an `htpasswd` file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// Another server that decides on each request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth: Option<ForwardAuth>,
    /// Prefixes that are removed from the path; the first match counts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strip_prefixes: Vec<String>,
    /// A prefix that is added to the path afterwards.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub add_prefix: String,
    /// Headers of the request to set. An empty value removes one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub request_headers: BTreeMap<String, String>,
    /// The same for the response.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub response_headers: BTreeMap<String, String>,
    /// Maximum size of a request body in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body_max: Option<u64>,
    /// How long to wait for the headers of a response, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Name of a cookie by which a client stays with the same replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky: Option<String>,
    /// Whether to compress text in responses.
    #[serde(skip_serializing_if = "is_default")]
    pub compress: bool,
    /// Whether to send the client's address with the PROXY protocol to a container that terminates TLS.
    #[serde(skip_serializing_if = "is_default")]
    pub proxy_protocol: bool,
    /// Maximum rate of requests from each client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    /// Middlewares that are defined elsewhere: `NAME@file` or `NAME@docker`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub middlewares: Vec<String>,
    /// Whether `forward_auth` may name a service of another app.
    #[serde(skip_serializing_if = "is_default")]
    pub foreign_auth: bool,
    /// Whether the default middleware applied when the revision was made. Keeps hosts that do not know the default from
    /// serving the route.
    #[serde(skip_serializing_if = "is_default")]
    pub has_default: bool,
    /// The resolved middleware chain, including the default. Computed on each host; ignored in revisions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<Guard>,
    /// Why these filters deny all requests, if a middleware or login server is unusable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Filters {
    /// Returns filters that deny access to every client for a reason.
    pub fn closed(problem: String) -> Self {
        Self { problem: Some(problem), ..Self::deny_all() }
    }

    /// Returns the filters of the guards, and then these.
    pub fn layers(&self) -> impl Iterator<Item = &Self> {
        self.guards.iter().map(|guard| &guard.middleware.filters).chain([self])
    }

    /// Returns true if they have to read a request to decide on it.
    pub fn reads_requests(&self) -> bool {
        self.redirect.is_some() || !self.users.is_empty() || self.forward_auth.is_some()
    }

    fn may_reject(&self) -> bool {
        self.reads_requests() || !self.clients.is_empty() || !self.middlewares.is_empty()
    }

    /// Returns filters that deny access to every client.
    pub fn deny_all() -> Self {
        // No connection comes from the broadcast address.
        let nobody = IpNet::from(IpAddr::from(Ipv4Addr::BROADCAST));
        Self { clients: [nobody].into(), ..Self::default() }
    }
}

/// A redirect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    /// The target, such as `https://example.org`.
    pub to: String,
    /// Whether the path and query of the request are appended.
    #[serde(default)]
    pub keep_path: bool,
    /// Whether clients may remember it.
    #[serde(default)]
    pub permanent: bool,
}

/// A server that decides on each request, such as Authelia or oauth2-proxy. It gets the headers of the request, with
/// `X-Forwarded-Method`, `-Proto`, `-Host`, `-Uri` and `-For`. A status of 2xx admits the request; otherwise, the
/// client gets its response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// Its URL. The host may be a service.
    pub address: String,
    /// Headers of its response that the container gets.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub headers: BTreeSet<String>,
}

/// The setting from which a route was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteOrigin {
    /// `x-ingress`.
    #[default]
    Extension,
    /// Labels of Traefik.
    Traefik,
    /// Labels of caddy-docker-proxy.
    Caddy,
}

impl fmt::Display for RouteOrigin {
    /// Formats it for users.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Extension => "x-ingress",
            Self::Traefik => "labels of Traefik",
            Self::Caddy => "labels of caddy-docker-proxy",
        })
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_ends_at_a_slash() {
        let api = PathMatch::Prefix("/api".to_owned());
        for (path, matches) in
            [("/api", true), ("/api/", true), ("/api/v1", true), ("/apis", false), ("/", false)]
        {
            assert_eq!(api.matches(path), matches, "{path}");
        }
        let slash = PathMatch::Prefix("/api/".to_owned());
        assert!(slash.matches("/api/v1") && slash.matches("/api"));
        assert!(PathMatch::Prefix("/".to_owned()).matches("/anything"));
        let exact = PathMatch::Exact("/api".to_owned());
        assert!(exact.matches("/api") && !exact.matches("/api/"));
    }

    #[test]
    fn every_name_and_path_has_a_url() {
        let hosts = ["a.example".to_owned(), "b.example".to_owned()].into();
        let paths = vec![PathMatch::Prefix("/api/".to_owned())];
        let route = Route { hosts, paths, ..Route::default() };
        assert_eq!(route.urls(), ["https://a.example/api", "https://b.example/api"]);
        let route = Route { paths: Vec::new(), tls: RouteTls::Http, ..route };
        assert_eq!(route.urls(), ["http://a.example", "http://b.example"]);
    }

    #[test]
    fn minimal_route_serializes_compactly() {
        let route = Route { hosts: ["a.example".to_owned()].into(), ..Route::default() };
        let json = serde_json::to_value(&route).unwrap();
        assert_eq!(json, serde_json::json!({"hosts": ["a.example"]}));
        assert_eq!(serde_json::from_value::<Route>(json).unwrap(), route);
    }
}
