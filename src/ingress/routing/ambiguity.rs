//! Detects requests that a backend could read as one for a path with other protection.

use std::borrow::Cow;

use muster_model::Route;

use super::lookup::{Lookup, PathComparison};
use super::path::{escapes_root, interpretations, is_plain};
use super::table::{RouteMatch, Table};
use crate::middleware::rewrite::split;

/// Returns true if the request that `route` matched must be rejected: under another reading of its path, the request
/// would need other credentials or would not be served at all. `is_divided` is the result of [`Table::routes_by_path`].
pub(crate) fn is_ambiguous(
    table: &Table,
    lookup: Lookup<'_>,
    route: &Route,
    is_divided: bool,
) -> bool {
    let path = lookup.path;
    let (removed, rest) = split(route, path);
    let is_rewritten = !removed.is_empty() || !route.filters.add_prefix.is_empty();
    if !is_divided && !is_rewritten {
        return false;
    }
    let differs = |path: &str, spelling| match table.find(Lookup { path, ..lookup }, spelling) {
        RouteMatch::Site(other) => {
            let mut limits = other.route.filters.layers().filter_map(|layer| layer.rate_limit);
            other.route.is_protected() && !other.route.protects_like(route)
                || limits
                    .any(|limit| route.filters.layers().all(|own| own.rate_limit != Some(limit)))
        }
        RouteMatch::HttpsRequired | RouteMatch::NotFound => true,
    };
    // Without the string prefix `/api`, the backend reads `/apiadmin` as it reads `/api/admin`.
    let is_joined = !removed.is_empty() && !rest.is_empty() && !rest.starts_with('/');
    let rest = if is_joined { Cow::Owned(format!("/{rest}")) } else { Cow::Borrowed(rest) };
    if is_plain(path) && !is_joined {
        return is_divided && differs(path, PathComparison::Lenient);
    }
    let is_unsafe =
        |path: &str| differs(path, PathComparison::Exact) || differs(path, PathComparison::Lenient);
    // A backend would get such a path with its prefix, and so reach what only longer, maybe protected paths lead to.
    let keeps_prefix = |path: &str| match table
        .find(Lookup { path, ..lookup }, PathComparison::Exact)
    {
        RouteMatch::Site(other) => removed.is_empty() && !split(&other.route, path).0.is_empty(),
        RouteMatch::HttpsRequired | RouteMatch::NotFound => false,
    };
    if is_divided
        && interpretations(path)
            .is_none_or(|all| all.iter().any(|path| is_unsafe(path) || keeps_prefix(path)))
    {
        return true;
    }
    // The backend only sees the rest, so `..` in the rest can leave the prefix that the route confines requests to.
    let leaves_prefix = |rest: &String| escapes_root(rest) || is_unsafe(&[removed, rest].concat());
    is_rewritten
        && !rest.is_empty()
        && interpretations(&rest).is_none_or(|all| all.iter().any(leaves_prefix))
}
