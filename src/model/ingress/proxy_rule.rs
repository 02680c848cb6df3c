//! What a route from the labels of Traefik or Caddy needs beyond hosts and paths to behave as it does in that proxy.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The rule of a route from labels. With it, a path prefix is a string prefix: `/api` also matches `/apis`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ProxyRule {
    /// Precedence among the routes from labels of the same proxy: the highest one that matches gets the request.
    pub rank: i64,
    /// The requests that match, if paths cannot express them. It replaces the paths of the route, which then only
    /// describe it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matcher: Option<Matcher>,
    /// Redirects for some of the requests. The first one that matches applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub redirects: Vec<RegexRedirect>,
}

/// A redirect for the URLs that match a regular expression.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegexRedirect {
    /// The regular expression, for the whole URL.
    pub regex: String,
    /// What replaces each match. `${1}` stands for the first group.
    pub replacement: String,
    /// Whether clients may remember it.
    pub permanent: bool,
}

/// A condition on a request. Regular expressions match anywhere in their subject, unless they have anchors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Matcher {
    /// All conditions hold. An empty list matches every request.
    All(Vec<Matcher>),
    /// One of the conditions holds. An empty list matches no request.
    Any(Vec<Matcher>),
    /// The condition does not hold.
    Not(Box<Matcher>),
    /// The host name, in the form that [`host_matches`] takes.
    Host(String),
    /// A regular expression for the host name in lower case.
    HostRegex(String),
    /// The whole path.
    Path(String),
    /// The start of the path.
    PathPrefix(String),
    /// A regular expression for the path.
    PathRegex(String),
    /// The method, in upper case.
    Method(String),
    /// The network of the client.
    Client(IpNet),
    /// The name of a header, and a regular expression for one of its values.
    Header(String, String),
    /// The name of a query parameter, and a regular expression for one of its values.
    Query(String, String),
}

/// Maximum size of a compiled regular expression, in bytes. The time for a match grows with it.
pub const REGEX_SIZE_MAX: usize = 64 << 10;

impl Matcher {
    /// Returns the condition that every request meets, or that none does.
    pub fn constant(is_match: bool) -> Self {
        if is_match { Self::All(Vec::new()) } else { Self::Any(Vec::new()) }
    }

    /// Returns true if this is the condition that [`Self::constant`] returns.
    pub fn is_constant(&self, is_match: bool) -> bool {
        *self == Self::constant(is_match)
    }

    /// Returns the number of its regular expressions.
    pub fn n_regexes(&self) -> u64 {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().map(Self::n_regexes).sum(),
            Self::Not(inner) => inner.n_regexes(),
            Self::HostRegex(_) | Self::PathRegex(_) | Self::Header(..) | Self::Query(..) => 1,
            Self::Host(_)
            | Self::Path(_)
            | Self::PathPrefix(_)
            | Self::Method(_)
            | Self::Client(_) => 0,
        }
    }

    /// Returns true if it tests the value of a header or query parameter, which may be a credential.
    pub fn tests_values(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::tests_values),
            Self::Not(inner) => inner.tests_values(),
            Self::Header(..) | Self::Query(..) => true,
            Self::Host(_)
            | Self::HostRegex(_)
            | Self::Path(_)
            | Self::PathPrefix(_)
            | Self::PathRegex(_)
            | Self::Method(_)
            | Self::Client(_) => false,
        }
    }

    /// Returns true if it only tests the host name.
    pub fn is_host_only(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().all(Self::is_host_only),
            Self::Not(inner) => inner.is_host_only(),
            Self::Host(_) | Self::HostRegex(_) => true,
            Self::Path(_)
            | Self::PathPrefix(_)
            | Self::PathRegex(_)
            | Self::Method(_)
            | Self::Client(_)
            | Self::Header(..)
            | Self::Query(..) => false,
        }
    }
}

/// Returns true if a pattern includes a host name or another pattern. `*.example.org` stands for exactly one more
/// label, and `*` for every name.
pub fn host_matches(pattern: &str, host: &str) -> bool {
    let parent = host.find('.').map(|at| &host[at..]);
    pattern == host || pattern == "*" || parent.is_some() && pattern.strip_prefix('*') == parent
}
