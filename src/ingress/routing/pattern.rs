//! Compares the path of a request with that of a route, by the rules of the route's origin.

use muster_model::{PathMatch, Route, RouteOrigin};

use super::lookup::PathComparison;
use super::path::{decode, for_routing, normalize};

/// The path of a route, prepared for comparisons.
#[derive(Debug)]
pub(crate) struct Pattern {
    /// In the same form as the paths of requests.
    text: String,
    /// For [`PathComparison::Lenient`]: without escapes and a trailing slash. `None` for labels, which keep the rules
    /// of their proxy.
    lenient: Option<String>,
    extent: Extent,
    ignores_case: bool,
}

/// What may follow the text of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Extent {
    Exact,
    SegmentPrefix,
    Prefix,
}

/// Returns true if the prefix `/api` of a route includes `/apis`. Earlier releases stored both `/api/*` and `/api*` of
/// Caddy as `/api`, and without a rule.
pub(crate) fn has_string_prefixes(route: &Route) -> bool {
    route.origin == RouteOrigin::Traefik || route.rule.is_some()
}

impl Pattern {
    /// Prepares a path of a route.
    pub(crate) fn new(path: &PathMatch, route: &Route) -> Self {
        let extent = match path {
            PathMatch::Exact(_) => Extent::Exact,
            PathMatch::Prefix(_) if has_string_prefixes(route) => Extent::Prefix,
            PathMatch::Prefix(_) => Extent::SegmentPrefix,
        };
        // The string prefix `/.` stands for all hidden files, not for `/`.
        let normal = (extent != Extent::Prefix).then(|| normalize(path.text())).flatten();
        let normal = normal.as_deref().unwrap_or(path.text());
        let bare = normal.trim_end_matches('/');
        Self {
            text: for_routing(if extent == Extent::SegmentPrefix { bare } else { normal })
                .into_owned(),
            lenient: (route.origin == RouteOrigin::Extension).then(|| decode(bare).into_owned()),
            extent,
            ignores_case: route.origin == RouteOrigin::Caddy,
        }
    }

    /// Returns true if a path in the form of [`for_routing`] matches.
    pub(crate) fn matches(&self, path: &str, spelling: PathComparison) -> bool {
        let may_follow = |rest: &str| match self.extent {
            Extent::Exact => rest.is_empty(),
            Extent::SegmentPrefix => rest.is_empty() || rest.starts_with('/'),
            Extent::Prefix => true,
        };
        let lenient = self.lenient.as_ref().filter(|_| spelling == PathComparison::Lenient);
        let lenient = lenient.and_then(|text| strip_prefix(path, text, true));
        strip_prefix(path, &self.text, self.ignores_case).is_some_and(may_follow)
            || lenient.is_some_and(|rest| rest == "/" || may_follow(rest))
    }
}

fn strip_prefix<'p>(path: &'p str, prefix: &str, ignores_case: bool) -> Option<&'p str> {
    let (start, rest) = path.split_at_checked(prefix.len())?;
    (start == prefix || ignores_case && start.eq_ignore_ascii_case(prefix)).then_some(rest)
}
