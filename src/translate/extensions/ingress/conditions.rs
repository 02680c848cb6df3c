//! Combines matchers, and reduces them to the hosts and paths of routes. Shared by the readers of labels.

use std::collections::BTreeSet;

use regex_lite::{Regex, RegexBuilder};

use super::values::{is_host, is_path};
use muster_model::{Matcher, PathMatch, ProxyRule, REGEX_SIZE_MAX, Route, host_matches};

/// Maximum number of paths that a condition is reduced to. One with more stays a matcher.
const PATHS_MAX: usize = 100;
/// Regular expressions that match every label of a host name.
const ANY_LABEL: [&str; 4] = [".+", ".*", "[^.]+", "[^.]*"];

/// Returns the condition that all parts hold.
pub(super) fn all(parts: impl IntoIterator<Item = Matcher>) -> Matcher {
    combine(parts, true)
}

/// Returns the condition that one of the parts holds.
pub(super) fn any(parts: impl IntoIterator<Item = Matcher>) -> Matcher {
    combine(parts, false)
}

fn combine(parts: impl IntoIterator<Item = Matcher>, is_all: bool) -> Matcher {
    let mut flat = Vec::new();
    for part in parts {
        match (part, is_all) {
            (part, _) if part.is_constant(!is_all) => return part,
            (Matcher::All(inner), true) | (Matcher::Any(inner), false) => flat.extend(inner),
            (part, _) => flat.push(part),
        }
    }
    match (flat.len(), is_all) {
        (1, _) => flat.remove(0),
        (_, true) => Matcher::All(flat),
        (_, false) => Matcher::Any(flat),
    }
}

/// Returns the opposite of a condition. Only single conditions are negated in the result.
pub(super) fn not(matcher: Matcher) -> Matcher {
    match matcher {
        Matcher::All(parts) => any(parts.into_iter().map(not)),
        Matcher::Any(parts) => all(parts.into_iter().map(not)),
        Matcher::Not(inner) => *inner,
        single => Matcher::Not(Box::new(single)),
    }
}

/// Compiles a regular expression in the syntax of Go. Returns `None` if the ingress would read it differently or not
/// at all.
pub(super) fn regex(pattern: &str) -> Option<Regex> {
    // In Go, these are literal characters, and case is also ignored outside of ASCII.
    let has_word_boundary = pattern.contains(r"\<") || pattern.contains(r"\>");
    if has_word_boundary || !pattern.is_ascii() && pattern.contains("(?") {
        return None;
    }
    RegexBuilder::new(pattern).size_limit(REGEX_SIZE_MAX).build().ok()
}

/// Returns the regular expression for exactly this text.
pub(super) fn literal(text: &str) -> String {
    format!("^{}$", regex_lite::escape(text))
}

/// Returns host names and wildcards that include all hosts for which a condition can hold.
pub(super) fn hosts(matcher: &Matcher) -> BTreeSet<String> {
    let every = || BTreeSet::from(["*".to_owned()]);
    match matcher {
        Matcher::Any(parts) => parts.iter().flat_map(hosts).collect(),
        Matcher::All(parts) => parts.iter().map(hosts).fold(every(), |one, other| {
            let within = |inner: &BTreeSet<String>, outer: &BTreeSet<String>| {
                let is_inside =
                    |host: &&String| outer.iter().any(|pattern| host_matches(pattern, host));
                inner.iter().filter(is_inside).cloned().collect::<BTreeSet<_>>()
            };
            &within(&one, &other) | &within(&other, &one)
        }),
        Matcher::Host(host) => [host.clone()].into(),
        // The wildcard gets a certificate, but the expression may also match other names.
        Matcher::HostRegex(pattern) => {
            let wildcard = split_wildcard(pattern).map(|(_, wildcard)| wildcard);
            every().into_iter().chain(wildcard).collect()
        }
        _ => every(),
    }
}

/// Splits `^.+\.example\.org$` into the expression for the first label and `*.example.org`.
fn split_wildcard(pattern: &str) -> Option<(&str, String)> {
    let bare = pattern.trim_start_matches('^').trim_end_matches('$');
    let (label, parent) = bare.split_once(r"\.")?;
    let label = label.strip_prefix("(?:").and_then(|it| it.strip_suffix(')')).unwrap_or(label);
    let wildcard = format!("*.{}", parent.replace(r"\.", ".").replace(r"\-", "-"));
    let is_wide = regex(&format!("^(?:{label})$"))
        .is_some_and(|label| ["a", "shop", "example"].iter().all(|sample| label.is_match(sample)));
    (is_wide && is_host(&wildcard)).then_some((label, wildcard))
}

/// Returns what remains of a condition for the requests of one host name or wildcard.
pub(super) fn for_host(matcher: &Matcher, host: &str) -> Matcher {
    let each =
        |parts: &[Matcher]| parts.iter().map(|part| for_host(part, host)).collect::<Vec<_>>();
    match matcher {
        Matcher::All(parts) => all(each(parts)),
        Matcher::Any(parts) => any(each(parts)),
        Matcher::Not(inner) => not(for_host(inner, host)),
        Matcher::Host(pattern) if host_matches(pattern, host) => Matcher::constant(true),
        Matcher::Host(pattern) if !host_matches(host, pattern) => Matcher::constant(false),
        Matcher::HostRegex(pattern) if !host.starts_with('*') => regex(pattern)
            .map_or_else(|| matcher.clone(), |it| Matcher::constant(it.is_match(host))),
        Matcher::HostRegex(pattern) if matches_whole_wildcard(pattern, host) => {
            Matcher::constant(true)
        }
        other => other.clone(),
    }
}

fn matches_whole_wildcard(pattern: &str, host: &str) -> bool {
    let bare = pattern.trim_start_matches('^').trim_end_matches('$');
    let is_every_name = matches!(bare, ".+" | ".*" | "(?:.+)" | "(?:.*)");
    let wildcard = split_wildcard(pattern);
    is_every_name || wildcard.is_some_and(|(label, it)| it == host && ANY_LABEL.contains(&label))
}

/// Returns a route with the paths and the rule for a condition, without hosts.
pub(super) fn route(matcher: &Matcher, rank: i64) -> Route {
    let Paths { list, is_exact } = paths(matcher);
    let is_exact = is_exact && list.as_ref().is_none_or(|list| !list.is_empty());
    let matcher = (!is_exact).then(|| matcher.clone());
    let rule = Some(ProxyRule { rank, matcher, redirects: Vec::new() });
    Route { paths: list.unwrap_or_default(), rule, ..Route::default() }
}

/// Returns true if no request meets a condition, as far as its paths show.
pub(super) fn is_impossible(matcher: &Matcher) -> bool {
    paths(matcher).list.is_some_and(|list| list.is_empty())
}

/// The paths for which a condition can hold. Prefixes are string prefixes.
struct Paths {
    /// `None` means all.
    list: Option<Vec<PathMatch>>,
    /// Whether it holds for every request with such a path.
    is_exact: bool,
}

fn paths(matcher: &Matcher) -> Paths {
    let only = |path| Paths { list: Some(vec![path]), is_exact: true };
    let every = |is_exact| Paths { list: None, is_exact };
    let found = match matcher {
        Matcher::PathPrefix(prefix) if prefix == "/" => every(true),
        Matcher::PathPrefix(prefix) if is_path(prefix) => only(PathMatch::Prefix(prefix.clone())),
        Matcher::Path(path) if is_path(path) => only(PathMatch::Exact(path.clone())),
        Matcher::All(parts) => parts.iter().map(paths).fold(every(true), |one, other| {
            let list = match (one.list, other.list) {
                (Some(own), Some(others)) => {
                    let pairs =
                        own.iter().flat_map(|a| others.iter().filter_map(|b| narrower(a, b)));
                    Some(unique(pairs.cloned()))
                }
                (own, others) => own.or(others),
            };
            Paths { list, is_exact: one.is_exact && other.is_exact }
        }),
        Matcher::Any(parts) => {
            let each: Vec<Paths> = parts.iter().map(paths).collect();
            let is_exact = each.iter().all(|paths| paths.is_exact);
            let lists: Option<Vec<_>> = each.into_iter().map(|paths| paths.list).collect();
            Paths { list: lists.map(|lists| unique(lists.into_iter().flatten())), is_exact }
        }
        _ => every(false),
    };
    if found.list.as_ref().is_some_and(|list| list.len() > PATHS_MAX) {
        every(false)
    } else {
        found
    }
}

fn unique(paths: impl Iterator<Item = PathMatch>) -> Vec<PathMatch> {
    let mut seen = BTreeSet::new();
    paths.filter(|path| seen.insert(path.clone())).collect()
}

/// Returns the one of two paths that the other includes.
fn narrower<'a>(one: &'a PathMatch, other: &'a PathMatch) -> Option<&'a PathMatch> {
    let includes = |wide: &PathMatch, narrow: &PathMatch| match wide {
        PathMatch::Prefix(prefix) => narrow.text().starts_with(prefix),
        PathMatch::Exact(_) => wide == narrow,
    };
    includes(one, other).then_some(other).or_else(|| includes(other, one).then_some(one))
}

/// Merges routes that only differ in their hosts.
pub(super) fn group_by_hosts(routes: impl IntoIterator<Item = Route>) -> Vec<Route> {
    let mut groups: Vec<(Route, BTreeSet<String>)> = Vec::new();
    for mut route in routes {
        let hosts = std::mem::take(&mut route.hosts);
        match groups.iter_mut().find(|(other, _)| *other == route) {
            Some((_, all)) => all.extend(hosts),
            None => groups.push((route, hosts)),
        }
    }
    groups.into_iter().map(|(route, hosts)| Route { hosts, ..route }).collect()
}
