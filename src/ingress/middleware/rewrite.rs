//! Removes and adds path prefixes on the way to a backend.

use muster_model::{Route, RouteOrigin};

use crate::routing::path::{decode, leading_escape};
use crate::routing::pattern::has_string_prefixes;

/// Returns the path that the backend gets, or `None` if the route leaves it as it is.
pub(crate) fn rewrite(route: &Route, path: &str) -> Option<String> {
    let (removed, rest) = split(route, path);
    let added = route.filters.add_prefix.trim_end_matches('/');
    let slash = if rest.starts_with('/') { "" } else { "/" };
    (!removed.is_empty() || !added.is_empty()).then(|| format!("{added}{slash}{rest}"))
}

/// Splits a path into the prefix that the route removes, which may be empty, and the rest.
pub(crate) fn split<'p>(route: &Route, path: &'p str) -> (&'p str, &'p str) {
    let found = route.filters.strip_prefixes.iter().find_map(|prefix| {
        let is_string = has_string_prefixes(route);
        let prefix = if is_string { prefix } else { prefix.trim_end_matches('/') };
        let (removed, rest) = split_prefix(path, prefix, route.origin == RouteOrigin::Caddy)?;
        // A slash between the two belongs to the rest.
        let (removed, rest) = match removed.strip_suffix('/') {
            Some(removed) => path.split_at(removed.len()),
            None => (removed, rest),
        };
        (is_string || rest.is_empty() || rest.starts_with('/')).then_some((removed, rest))
    });
    found.unwrap_or(("", path))
}

/// Splits a path after a prefix, however the two encode their characters.
fn split_prefix<'p>(path: &'p str, prefix: &str, ignores_case: bool) -> Option<(&'p str, &'p str)> {
    let mut end = 0;
    for expected in decode(prefix).bytes() {
        let rest = path.as_bytes().get(end..)?;
        let (byte, length) = leading_escape(rest).map_or((*rest.first()?, 1), |byte| (byte, 3));
        if byte != expected && !(ignores_case && byte.eq_ignore_ascii_case(&expected)) {
            return None;
        }
        end += length;
    }
    path.split_at_checked(end)
}

#[cfg(test)]
mod tests {
    use muster_model::Filters;

    use super::*;

    #[test]
    fn prefixes_are_removed_and_added() {
        for (strip, add, path, expected) in [
            (&["/api"][..], "", "/api/v1", Some("/v1")),
            (&["/api/"], "", "/api", Some("/")),
            (&["/x", "/api"], "/v2", "/api/a", Some("/v2/a")),
            (&[], "/v2/", "/a", Some("/v2/a")),
            (&["/caf%c3%a9"], "", "/caf%C3%A9/a%2Fb", Some("/a%2Fb")),
            (&["/api"], "", "/apis", None),
        ] {
            let filters = Filters {
                strip_prefixes: strip.iter().map(|prefix| (*prefix).to_owned()).collect(),
                add_prefix: add.to_owned(),
                ..Filters::default()
            };
            let route = Route { filters, ..Route::default() };
            assert_eq!(rewrite(&route, path).as_deref(), expected, "{strip:?} {add} {path}");
        }
    }
}
