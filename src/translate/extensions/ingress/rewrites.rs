//! Finds out what Traefik's patterns do to requests, by applying them to examples.

use super::conditions::regex;
use muster_model::Redirect;

/// A path with a query that no pattern is made for.
const PROBE_PATH: &str = "/any-path/below?any=1";

/// Returns true if a pattern changes more than particular paths.
pub(super) fn changes_any_path(pattern: &str) -> bool {
    regex(pattern).is_none_or(|pattern| pattern.is_match(PROBE_PATH))
}

/// What a redirect with a pattern does.
#[derive(Debug, PartialEq)]
pub(super) enum Target {
    /// It only concerns other hosts or particular paths, or its target depends on the request.
    Partial,
    /// It redirects from HTTP to HTTPS, as the ingress does anyway.
    Https,
    /// It redirects all requests.
    To(Redirect),
}

/// Returns what a redirect does to requests for a host. `None` if its regular expression is not supported.
pub(super) fn redirect(
    (pattern, replacement): (&str, &str),
    (host, is_secure): (&str, bool),
    permanent: bool,
) -> Option<Target> {
    const LABEL: &str = "any-label";
    let pattern = regex(pattern)?;
    let host = host.replace('*', LABEL);
    let scheme = if is_secure { "https" } else { "http" };
    let url_for = |path: &str| format!("{scheme}://{host}{path}");
    let after = |path: &str| pattern.replace_all(&url_for(path), replacement).into_owned();
    let new = after(PROBE_PATH);
    if new == url_for(PROBE_PATH) {
        return Some(Target::Partial);
    }
    if !is_secure && new == format!("https://{host}{PROBE_PATH}") {
        return Some(Target::Https);
    }
    let is_url = new.starts_with("http://") || new.starts_with("https://");
    if !is_url || new.contains(LABEL) {
        return Some(Target::Partial);
    }
    let (to, keep_path) = match new.strip_suffix(PROBE_PATH) {
        Some(to) => (to.to_owned(), true),
        None if new == after("/") => (new, false),
        None => return Some(Target::Partial),
    };
    Some(Target::To(Redirect { to, keep_path, permanent }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_redirects_are_recognised() {
        let to = |to: &str, keep_path| {
            let to = to.to_owned();
            Some(Target::To(Redirect { to, keep_path, permanent: false }))
        };
        let www = ("^https?://www\\.(.+)", "https://${1}");
        let host = ("^https://a.de/(.*)", "https://b.de/${1}");
        let cases = [
            (www, "www.a.de", true, to("https://a.de", true)),
            (www, "a.de", true, Some(Target::Partial)),
            (www, "*.a.de", true, Some(Target::Partial)),
            (host, "a.de", true, to("https://b.de", true)),
            (host, "a.de", false, Some(Target::Partial)),
            (("^http://(.*)", "https://$1"), "a.de", false, Some(Target::Https)),
            (("^.*$", "https://b.de/new"), "a.de", true, to("https://b.de/new", false)),
            (("(.*)/.well-known/(?:card|cal)dav", "$1/dav"), "a.de", true, Some(Target::Partial)),
            (
                ("^https://([^/]+)/(.*)", "https://b.de/$1/$2"),
                "*.a.de",
                true,
                Some(Target::Partial),
            ),
            (
                ("^https://a.de/(.*)", "https://b.de/new/$1"),
                "a.de",
                true,
                to("https://b.de/new", true),
            ),
            (("^https://a.de/any(.*)", "/x$1"), "a.de", true, Some(Target::Partial)),
            (("[", ""), "a.de", true, None),
        ];
        for (patterns, host, is_secure, expected) in cases {
            assert_eq!(
                redirect(patterns, (host, is_secure), false),
                expected,
                "{patterns:?} {host}"
            );
        }
    }

    #[test]
    fn path_specific_patterns_are_detected() {
        assert!(!changes_any_path("^/.well-known/ca(l|rd)dav"));
        for pattern in ["^/(.*)", "/[^/]+", "["] {
            assert!(changes_any_path(pattern), "{pattern}");
        }
    }
}
