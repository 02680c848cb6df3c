//! Headers between a client and a replica.

use std::net::IpAddr;

use hyper::header::{
    CONNECTION, COOKIE, HOST, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};

const FORWARDED: HeaderName = HeaderName::from_static("forwarded");
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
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
/// Values of `Connection` that remove no header of that name. `Keep-Alive` is always removed.
const IGNORED_CONNECTION_TOKENS: [&str; 4] = ["keep-alive", "", "te", "host"];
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

/// Appends an element to a comma-separated header, which need not be ASCII.
fn append(list: Option<&HeaderValue>, element: HeaderValue) -> HeaderValue {
    let Some(list) = list else { return element };
    let joined = [list.as_bytes(), b", ", element.as_bytes()].concat();
    HeaderValue::try_from(joined).expect("both parts are valid")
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

/// Removes the headers that only concern one connection. Returns the protocol to which it is to be upgraded. That is
/// never HTTP/2, whose further requests would reach the backend unchecked.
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

/// What a replica is told about the client's connection.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    text: HeaderValue,
    /// The start of its element in `Forwarded` (RFC 7239).
    forwarded: String,
    proto: HeaderValue,
    port: HeaderValue,
}

impl Client {
    pub(crate) fn new(address: IpAddr, is_secure: bool) -> Self {
        let address = address.to_canonical();
        let value = |text: &str| HeaderValue::from_str(text).expect("it is an address");
        let (proto, port) = if is_secure { ("https", "443") } else { ("http", "80") };
        let forwarded = match address {
            IpAddr::V4(address) => format!("for={address};proto={proto}"),
            IpAddr::V6(address) => format!("for=\"[{address}]\";proto={proto}"),
        };
        let text = value(&address.to_string());
        Self { address, text, forwarded, proto: value(proto), port: value(port) }
    }

    /// Returns true if the client uses TLS.
    pub(crate) fn is_secure(&self) -> bool {
        self.proto == "https"
    }

    /// Returns the address of the person behind a trusted proxy, or of the client itself.
    pub(crate) fn origin(&self, headers: &HeaderMap, is_trusted: bool) -> IpAddr {
        let header = headers.get_all(X_FORWARDED_FOR).iter().next_back().filter(|_| is_trusted);
        // The client controls everything before the last element, and can make it invalid text.
        let last = header.and_then(|header| header.as_bytes().rsplit(|byte| *byte == b',').next());
        last.and_then(|last| str::from_utf8(last).ok()?.trim().parse().ok()).unwrap_or(self.address)
    }

    /// Tells the replica where the request comes from. What untrusted clients claim is removed.
    pub(crate) fn set_forwarded(&self, headers: &mut HeaderMap, is_trusted: bool) {
        let before = headers.remove(FORWARDED).filter(|_| is_trusted);
        // Grow once for the headers below. This only fails for a map that is far larger than any request.
        let _ = headers.try_reserve(6);
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let own = match host.filter(|host| !host.contains(['"', '\\'])) {
            Some(host) => [&self.forwarded, ";host=\"", host, "\""].concat(),
            None => self.forwarded.clone(),
        };
        if let Ok(own) = HeaderValue::try_from(own) {
            headers.insert(FORWARDED, append(before.as_ref(), own));
        }
        if is_trusted {
            let chain = append(headers.get(X_FORWARDED_FOR), self.text.clone());
            headers.insert(X_FORWARDED_FOR, chain);
            headers.entry(X_FORWARDED_PROTO).or_insert_with(|| self.proto.clone());
            headers.entry(X_FORWARDED_PORT).or_insert_with(|| self.port.clone());
            headers.entry(X_REAL_IP).or_insert_with(|| self.text.clone());
        } else {
            headers.insert(X_FORWARDED_FOR, self.text.clone());
            headers.insert(X_FORWARDED_PROTO, self.proto.clone());
            headers.insert(X_FORWARDED_PORT, self.port.clone());
            headers.insert(X_REAL_IP, self.text.clone());
            headers.remove(X_FORWARDED_HOST);
        }
        if let Some(host) = headers.get(HOST).cloned() {
            headers.entry(X_FORWARDED_HOST).or_insert(host);
        }
    }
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
    fn forwarded_headers_are_kept_only_from_trusted_proxies() {
        let claims = [("x-forwarded-for", "1.1.1.1"), ("host", "a"), ("x-forwarded-proto", "ftp")];
        let (mut all, address) = (headers(&claims), IpAddr::from([10, 0, 0, 1]));
        let client = Client::new(address, true);
        assert_eq!(client.origin(&all, false), address);
        client.set_forwarded(&mut all, false);
        assert_eq!(
            (&all["x-forwarded-for"], &all["x-forwarded-proto"]),
            (&"10.0.0.1".parse().unwrap(), &"https".parse().unwrap())
        );
        assert_eq!(all["x-forwarded-host"], "a");
        assert_eq!(all["forwarded"], "for=10.0.0.1;proto=https;host=\"a\"");
        let mut all = headers(&claims);
        assert_eq!(client.origin(&all, true), IpAddr::from([1, 1, 1, 1]));
        client.set_forwarded(&mut all, true);
        assert_eq!(all["x-forwarded-for"], "1.1.1.1, 10.0.0.1");
        assert_eq!(all["x-forwarded-proto"], "ftp");
        let mut all = headers(&[("forwarded", "for=1.1.1.1"), ("host", "a\"")]);
        Client::new("2001:db8::1".parse().unwrap(), false).set_forwarded(&mut all, true);
        assert_eq!(all["forwarded"], "for=1.1.1.1, for=\"[2001:db8::1]\";proto=http");
    }

    #[test]
    fn client_cannot_hide_its_address_behind_a_trusted_proxy() {
        let proxy = Client::new(IpAddr::from([10, 0, 0, 1]), true);
        for claim in [&b"10.0.0.9"[..], b"\xff"] {
            let mut all = HeaderMap::new();
            for line in [claim, b"192.0.2.7"] {
                all.append(X_FORWARDED_FOR, HeaderValue::from_bytes(line).unwrap());
            }
            join_repeated(&mut all);
            assert_eq!(proxy.origin(&all, true), IpAddr::from([192, 0, 2, 7]));
            proxy.set_forwarded(&mut all, true);
            assert_eq!(all[X_FORWARDED_FOR].as_bytes(), [claim, b", 192.0.2.7, 10.0.0.1"].concat());
        }
    }

    #[test]
    fn cookie_is_found_by_name() {
        let all = headers(&[("cookie", "a=1; replica=2;b=3")]);
        assert_eq!((cookie(&all, "replica"), cookie(&all, "c")), (Some("2"), None));
    }
}
