//! The order in which Caddy runs the directives of a block.

use super::matchers::NamedMatchers;
use super::syntax::Directive;

/// Caddy's default order, as far as it matters here. Other directives count as the first ones.
const ORDER: [&str; 15] = [
    "header",
    "request_body",
    "redir",
    "rewrite",
    "uri",
    "basic_auth",
    "forward_auth",
    "request_header",
    "handle",
    "route",
    "abort",
    "error",
    "respond",
    "reverse_proxy",
    "file_server",
];
/// Paths of this length and longer ones have the same rank.
const LENGTH_MAX: usize = 4096;
/// Distance between ranks. The branches of one directive get the numbers in between.
const RANK_STEP: i64 = 1000;
/// Rank of the requests that a directive for the whole site protects. They come before those of all other sites.
pub(super) const GUARDED_RANK: i64 = 1 << 40;

fn position(name: &str) -> Option<usize> {
    let name = match name {
        "handle_path" => "handle",
        "basicauth" => "basic_auth",
        name => name,
    };
    ORDER.iter().position(|known| *known == name)
}

/// Sorts directives with their names: by kind, then those with the more specific path first.
pub(super) fn sort<'a>(
    directives: &mut [(&'a str, &Directive<'a>)],
    named: &NamedMatchers<'_, 'a>,
) {
    let is_before = |one: (&str, &Directive<'a>), other: (&str, &Directive<'a>)| {
        if position(one.0) != position(other.0) {
            return position(one.0) < position(other.0);
        }
        let (one, other) = (one.1.split_matcher().0, other.1.split_matcher().0);
        match (named.single_path(one), named.single_path(other)) {
            (Some(one), Some(other)) => specificity(one) > specificity(other),
            _ => !is_catch_all(one) && is_catch_all(other),
        }
    };
    // This is not a total order, so the result depends on the algorithm. Caddy's is an insertion sort.
    for mut at in 1..directives.len() {
        while at > 0 && is_before(directives[at], directives[at - 1]) {
            directives.swap(at, at - 1);
            at -= 1;
        }
    }
}

fn is_catch_all(token: &str) -> bool {
    matches!(token, "" | "*")
}

/// Longer paths come first, and `/a` before `/a*`.
fn specificity(path: &str) -> usize {
    let bare = path.strip_suffix('*');
    2 * bare.unwrap_or(path).len().min(LENGTH_MAX) + usize::from(bare.is_none())
}

/// Returns a number for the place of a directive among those of all sites with the same address, which Caddy merges.
/// The place of a matcher without a single path depends on the other sites: it counts as first if it protects requests.
pub(super) fn rank<'a>(
    (name, directive): (&str, &Directive<'a>),
    named: &NamedMatchers<'_, 'a>,
    is_protected: bool,
) -> i64 {
    let (token, kind_size) = (directive.split_matcher().0, 2 * LENGTH_MAX + 3);
    let within_kind = match named.single_path(token) {
        Some(path) => specificity(path),
        None if is_catch_all(token) => 0,
        None if is_protected => kind_size - 1,
        None => 1,
    };
    let kind = ORDER.len() - position(name).unwrap_or(0);
    i64::try_from(kind * kind_size + within_kind).map_or(GUARDED_RANK, |place| place * RANK_STEP)
}
