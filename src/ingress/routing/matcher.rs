//! Evaluates the rules of routes from labels: conditions on requests, and redirects by regular expression.

use std::collections::BTreeSet;

use hyper::StatusCode;
use hyper::header::{HOST, HeaderName};
use ipnet::IpNet;
use muster_model::{Matcher, PathMatch, REGEX_SIZE_MAX, RegexRedirect, Route, host_matches};
use regex_lite::{Regex, RegexBuilder};

use super::lookup::{Lookup, PathComparison};
use super::path::decode;
use super::pattern::Pattern;

/// A [`Matcher`] with its paths and regular expressions compiled.
#[derive(Debug)]
pub(crate) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Host(String),
    HostRegex(Regex),
    Path(Pattern),
    PathRegex(Regex),
    Method(String),
    Client(IpNet),
    Header(HeaderName, Regex),
    Query(String, Regex),
}

/// A [`RegexRedirect`] with its regular expression compiled.
#[derive(Debug)]
pub(crate) struct UrlRedirect {
    regex: Regex,
    replacement: String,
    status: StatusCode,
}

/// Compiles the matcher and the redirects of a route.
///
/// # Errors
///
/// What is wrong with a regular expression or the name of a header.
pub(crate) fn compile(route: &Route) -> Result<(Option<Condition>, Vec<UrlRedirect>), String> {
    let matcher = route.matcher().map(|matcher| Condition::new(matcher, route)).transpose()?;
    let redirects = route.rule.iter().flat_map(|rule| &rule.redirects);
    let shared = route.filters.guards.iter().flat_map(|guard| &guard.middleware.redirects);
    let redirects = shared.chain(redirects).map(UrlRedirect::new);
    Ok((matcher, redirects.collect::<Result<_, _>>()?))
}

fn regex(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(pattern).size_limit(REGEX_SIZE_MAX).build().map_err(|error| error.to_string())
}

impl Condition {
    fn new(matcher: &Matcher, route: &Route) -> Result<Self, String> {
        let each = |parts: &[Matcher]| {
            parts.iter().map(|part| Self::new(part, route)).collect::<Result<Vec<_>, _>>()
        };
        let path = |path| Self::Path(Pattern::new(&path, route));
        Ok(match matcher {
            Matcher::All(parts) => Self::All(each(parts)?),
            Matcher::Any(parts) => Self::Any(each(parts)?),
            Matcher::Not(inner) => Self::Not(Box::new(Self::new(inner, route)?)),
            Matcher::Host(host) => Self::Host(host.clone()),
            Matcher::HostRegex(pattern) => Self::HostRegex(regex(pattern)?),
            Matcher::Path(text) => path(PathMatch::Exact(text.clone())),
            Matcher::PathPrefix(text) => path(PathMatch::Prefix(text.clone())),
            Matcher::PathRegex(pattern) => Self::PathRegex(regex(pattern)?),
            Matcher::Method(method) => Self::Method(method.clone()),
            Matcher::Client(network) => Self::Client(*network),
            Matcher::Header(name, pattern) => {
                let name = name.parse().map_err(|_| format!("`{name}` is not a header"))?;
                Self::Header(name, regex(pattern)?)
            }
            Matcher::Query(name, pattern) => Self::Query(name.clone(), regex(pattern)?),
        })
    }

    /// Returns true if the condition holds for a request whose path has the form of
    /// [`for_routing`](super::path::for_routing). `trusted` are the proxies that may name the client.
    pub(crate) fn matches(&self, lookup: Lookup<'_>, trusted: &BTreeSet<IpNet>) -> bool {
        let Lookup { host, path, request, client, is_secure: _ } = lookup;
        match self {
            Self::All(parts) => parts.iter().all(|part| part.matches(lookup, trusted)),
            Self::Any(parts) => parts.iter().any(|part| part.matches(lookup, trusted)),
            Self::Not(inner) => !inner.matches(lookup, trusted),
            Self::Host(pattern) => host_matches(pattern, host),
            Self::HostRegex(regex) => regex.is_match(host),
            Self::Path(pattern) => pattern.matches(path, PathComparison::Exact),
            Self::PathRegex(regex) => regex.is_match(path),
            Self::Method(method) => request.method.as_str() == method,
            Self::Client(network) => network.contains(&client.origin(&request.headers, trusted)),
            Self::Header(name, regex) => {
                let mut values = request.headers.get_all(name).iter();
                values.any(|value| regex.is_match(&String::from_utf8_lossy(value.as_bytes())))
            }
            Self::Query(name, regex) => {
                let text = |part: &str| decode(&part.replace('+', " ")).into_owned();
                // Traefik also separates parameters with semicolons.
                let pairs = request.uri.query().unwrap_or_default().split(['&', ';']);
                let mut pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
                pairs.any(|(key, value)| text(key) == *name && regex.is_match(&text(value)))
            }
        }
    }
}

impl UrlRedirect {
    fn new(from: &RegexRedirect) -> Result<Self, String> {
        let status = match from.permanent {
            true => StatusCode::PERMANENT_REDIRECT,
            false => StatusCode::TEMPORARY_REDIRECT,
        };
        Ok(Self { regex: regex(&from.regex)?, replacement: from.replacement.clone(), status })
    }

    /// Returns the status and target for a normalized request, unless its URL stays the same.
    pub(crate) fn apply(&self, lookup: Lookup<'_>) -> Option<(StatusCode, String)> {
        let scheme = if lookup.is_secure { "https" } else { "http" };
        let host = lookup.request.headers.get(HOST)?.to_str().ok()?;
        let url = format!("{scheme}://{host}{}", lookup.request.uri);
        let to = self.regex.replace(&url, &self.replacement);
        (to != url).then(|| (self.status, to.into_owned()))
    }
}
