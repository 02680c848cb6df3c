//! Compares the path of a request with that of a route.

use muster_core::model::PathMatch;

use crate::path::{decode, for_routing, normalize};
use crate::table::Spelling;

/// The path of a route, prepared for comparisons.
#[derive(Debug)]
pub(crate) struct Pattern {
    /// In the same form as the paths of requests.
    text: String,
    /// Without any escapes.
    decoded: String,
    is_prefix: bool,
}

impl Pattern {
    /// Prepares a path.
    pub(crate) fn new(path: &PathMatch) -> Self {
        let normal = normalize(path.text()).unwrap_or_else(|| path.text().to_owned());
        let is_prefix = matches!(path, PathMatch::Prefix(_));
        let normal = if is_prefix { normal.trim_end_matches('/') } else { &normal };
        let decoded = decode(normal).trim_end_matches('/').to_owned();
        Self { text: for_routing(normal).into_owned(), decoded, is_prefix }
    }

    /// Returns true if a path in the form of [`for_routing`] matches.
    pub(crate) fn matches(&self, path: &str, spelling: Spelling) -> bool {
        let is_lenient = spelling == Spelling::Lenient;
        let rest = path.strip_prefix(&self.text);
        let is_match =
            rest.is_some_and(|rest| rest.is_empty() || self.is_prefix && rest.starts_with('/'));
        if is_match || !is_lenient {
            return is_match;
        }
        let rest = strip_prefix_ignoring_case(path, &self.decoded);
        rest.is_some_and(|rest| matches!(rest, "" | "/") || self.is_prefix && rest.starts_with('/'))
    }
}

fn strip_prefix_ignoring_case<'p>(path: &'p str, prefix: &str) -> Option<&'p str> {
    let (start, rest) = path.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}
