//! Headers between a client and a replica.

use hyper::header::{
    CONNECTION, COOKIE, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};

pub(super) const FORWARDED: HeaderName = HeaderName::from_static("forwarded");
pub(super) const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Headers that only concern one connection (RFC 9110, section 7.6.1).
static HOP_BY_HOP: [HeaderName; 7] = [
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];
/// Values of `Connection` that remove no header of that name. `Keep-Alive` is always removed, and a visitor must not
/// hide the address that a proxy has added.
const IGNORED_CONNECTION_TOKENS: [&str; 7] =
    ["keep-alive", "", "te", "host", "x-forwarded-for", "x-real-ip", "forwarded"];
/// Headers from which some frameworks and authentication servers take the path, instead of from the request.
static PATH_OVERRIDES: [HeaderName; 4] = [
    HeaderName::from_static("x-forwarded-prefix"),
    HeaderName::from_static("x-forwarded-uri"),
    HeaderName::from_static("x-original-url"),
    HeaderName::from_static("x-rewrite-url"),
];

/// Joins the lines of headers that we, or many backends, only read once. HTTP/2 clients send one line per cookie (RFC
/// 9113, section 8.2.3). HAProxy adds the client's address as a new line, after any that the client sent.
pub(crate) fn join_repeated(headers: &mut HeaderMap) {
    if headers.len() == headers.keys_len() {
        return;
    }
    let lists = [(COOKIE, "; "), (X_FORWARDED_FOR, ", "), (FORWARDED, ", "), (CONNECTION, ", ")];
    for (name, separator) in lists {
        let lines: Vec<&[u8]> = headers.get_all(&name).iter().map(HeaderValue::as_bytes).collect();
        if lines.len() > 1 {
            let joined = HeaderValue::try_from(lines.join(separator.as_bytes()));
            headers.insert(name, joined.expect("each line is valid"));
        }
    }
}

/// Removes the headers with which a client could name another path than the one that was authorized.
pub(crate) fn strip_path_overrides(headers: &mut HeaderMap) {
    remove_all(headers, &PATH_OVERRIDES);
}

/// Removes headers that few messages have. Comparing all names is faster than hashing each of these.
fn remove_all(headers: &mut HeaderMap, names: &[HeaderName]) {
    if headers.keys().any(|name| names.contains(name)) {
        for name in names {
            headers.remove(name);
        }
    }
}

/// Removes the headers that only concern one connection. Returns the protocol of a requested upgrade, but never HTTP/2,
/// whose further requests would reach the backend unchecked.
pub(crate) fn strip_hop_by_hop(headers: &mut HeaderMap) -> Option<HeaderValue> {
    let mut upgrade = None;
    if let Some(connection) = headers.remove(CONNECTION) {
        let names = connection.to_str().unwrap_or_default().split(',').map(str::trim);
        for name in names {
            if name.eq_ignore_ascii_case("upgrade") {
                upgrade = headers.get(UPGRADE).filter(|to| !contains_h2c(to)).cloned();
            } else if !IGNORED_CONNECTION_TOKENS
                .iter()
                .any(|other| name.eq_ignore_ascii_case(other))
            {
                headers.remove(name);
            }
        }
    }
    remove_all(headers, &HOP_BY_HOP);
    // gRPC needs this value, which every hop may keep.
    if headers.get(TE).is_some_and(|value| !value.as_bytes().eq_ignore_ascii_case(b"trailers")) {
        headers.remove(TE);
    }
    upgrade
}

fn contains_h2c(upgrade: &HeaderValue) -> bool {
    upgrade.as_bytes().windows(3).any(|name| name.eq_ignore_ascii_case(b"h2c"))
}

/// Asks for an upgrade again.
pub(crate) fn request_upgrade(headers: &mut HeaderMap, to: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, to);
}

/// Sets or removes headers.
pub(crate) fn apply_changes(
    headers: &mut HeaderMap,
    changes: &[(HeaderName, Option<HeaderValue>)],
) {
    for (name, value) in changes {
        match value {
            Some(value) => _ = headers.insert(name, value.clone()),
            None => _ = headers.remove(name),
        }
    }
}

/// Returns the value of a cookie.
pub(crate) fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let all =
        headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = all.filter_map(|pair| str::from_utf8(pair).ok()?.split_once('='));
    pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(all: &[(&'static str, &'static str)]) -> HeaderMap {
        let pair = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        all.iter().map(pair).collect()
    }

    #[test]
    fn hop_by_hop_headers_are_stripped() {
        let mut all = headers(&[
            ("connection", "keep-alive, X-Secret, Upgrade"),
            ("upgrade", "websocket"),
            ("x-secret", "1"),
            ("keep-alive", "timeout=5"),
            ("te", "trailers"),
            ("transfer-encoding", "chunked"),
            ("accept", "*/*"),
        ]);
        assert_eq!(strip_hop_by_hop(&mut all).unwrap(), "websocket");
        assert_eq!(all, headers(&[("te", "trailers"), ("accept", "*/*")]));
        let mut all = headers(&[("upgrade", "h2c"), ("te", "gzip")]);
        assert_eq!(strip_hop_by_hop(&mut all), None, "nobody asked for the upgrade");
        assert!(all.is_empty());
        let mut all =
            headers(&[("connection", "upgrade, host"), ("upgrade", "H2C"), ("host", "a")]);
        assert_eq!(strip_hop_by_hop(&mut all), None);
        assert_eq!(all, headers(&[("host", "a")]));
    }

    #[test]
    fn cookie_is_found_by_name() {
        let all = headers(&[("cookie", "a=1; replica=2;b=3")]);
        assert_eq!((cookie(&all, "replica"), cookie(&all, "c")), (Some("2"), None));
    }
}
