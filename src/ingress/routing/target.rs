//! Determines the host and path of a request, and rewrites the request so that a backend sees exactly these.

use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Uri};

use super::path;

/// Why a request has no target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TargetError {
    /// The host is missing, given twice, or malformed.
    #[error("The request has no valid `Host` header.")]
    Host,
    /// The path is not absolute, or has an invalid escape.
    #[error("The request has no valid path.")]
    Path,
}

/// What is known about a request after normalization.
#[derive(Debug)]
pub(crate) struct Target {
    /// The host name in lower case, without the port.
    pub(crate) host: String,
    /// Whether the path has more than one normal form, of which the request now has one.
    pub(crate) is_ambiguous: bool,
}

/// Normalizes the `Host` header and the URI, which ends up without a scheme and authority.
pub(crate) fn normalize(request: &mut Parts) -> Result<Target, TargetError> {
    let host = normalize_host(request).ok_or(TargetError::Host)?;
    let is_ambiguous = normalize_uri(request).ok_or(TargetError::Path)?;
    Ok(Target { host, is_ambiguous })
}

/// The authority of the URI replaces the header (RFC 9112, section 3.2.2; RFC 9113, section 8.3.1).
fn normalize_host(request: &mut Parts) -> Option<String> {
    let mut headers = request.headers.get_all(HOST).iter();
    let (header, second) = (headers.next(), headers.next());
    let authority = request.uri.authority();
    let text = match (authority, header, second) {
        (_, _, Some(_)) | (None, None, None) => return None,
        (Some(authority), _, None) => authority.as_str(),
        (None, Some(host), None) => host.to_str().ok()?,
    };
    let end = match text.strip_prefix('[') {
        Some(_) => text.find(']')? + 1,
        None => text.find(':').unwrap_or(text.len()),
    };
    let (name, port) = text.split_at(end);
    let host = name.trim_end_matches('.').to_ascii_lowercase();
    let is_port = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    if !is_host(&host) || !(port.is_empty() || port.strip_prefix(':').is_some_and(is_port)) {
        return None;
    }
    if authority.is_some() || host != name {
        let value = HeaderValue::try_from([&host, port].concat()).ok()?;
        request.headers.insert(HOST, value);
    }
    Some(host)
}

fn is_host(host: &str) -> bool {
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<std::net::Ipv6Addr>().is_ok();
    }
    let mut previous = b'.';
    let is_valid = host.bytes().all(|byte| {
        let is_separator = byte == b'.' && previous != b'.';
        previous = byte;
        is_separator || byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_'
    });
    is_valid && !host.is_empty()
}

/// Returns [`Target::is_ambiguous`].
fn normalize_uri(request: &mut Parts) -> Option<bool> {
    let uri = &request.uri;
    let raw = uri.path();
    // A tunnel to a backend would carry requests that the ingress never sees.
    if request.method == Method::CONNECT {
        return None;
    }
    let is_normal = raw.starts_with('/') && path::is_plain(raw);
    let is_guess = !is_normal && path::ends_with_dot_segment(raw);
    if !(is_normal || raw == "*" && request.method == Method::OPTIONS) {
        request.uri = with_path(uri, &path::normalize(raw)?)?;
    } else if uri.authority().is_some() {
        request.uri = match uri.path_and_query() {
            Some(target) if target.as_str().starts_with('/') => Uri::from(target.clone()),
            Some(_) | None => with_path(uri, raw)?,
        };
    }
    Some(is_guess)
}

/// Returns a URI with another path and the same query.
pub(crate) fn with_path(uri: &Uri, path: &str) -> Option<Uri> {
    match uri.query() {
        Some(query) => format!("{path}?{query}").parse().ok(),
        None => path.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use hyper::Request;

    use super::*;

    /// Returns the host for routing, then the `Host` header and the URI that a backend gets.
    fn normalized(line: &str, hosts: &[&str]) -> Result<String, TargetError> {
        let (method, uri) = line.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(uri);
        for host in hosts {
            request = request.header(HOST, *host);
        }
        let mut request = request.body(()).unwrap().into_parts().0;
        let host = normalize(&mut request)?.host;
        Ok(format!("{host} {} {}", request.headers[HOST].to_str().unwrap(), request.uri))
    }

    #[test]
    fn backend_gets_the_host_and_path_that_were_routed() {
        for (line, hosts, expected) in [
            ("GET /", &["A.example:8080"][..], "a.example a.example:8080 /"),
            ("GET /", &["a.example.:80"], "a.example a.example:80 /"),
            ("GET /", &["[FD00::1]:80"], "[fd00::1] [fd00::1]:80 /"),
            ("GET https://b.example/x", &[], "b.example b.example /x"),
            ("GET http://B.example./x?y", &["a.example"], "b.example b.example /x?y"),
            ("GET http://b.example?y", &[], "b.example b.example /?y"),
            ("GET //x/../%61?b=/../%61", &["a"], "a a /a?b=/../%61"),
            ("OPTIONS *", &["a"], "a a *"),
        ] {
            assert_eq!(normalized(line, hosts).as_deref(), Ok(expected), "{line} {hosts:?}");
        }
    }

    #[test]
    fn missing_or_malformed_host_is_rejected() {
        let malformed =
            ["", ".", ".a", "a..b", "a b", "a/b", "a:80@b", "a:b", "a,b", "a%2eb", "[a]", "[::1]a"];
        for host in malformed {
            assert_eq!(normalized("GET /", &[host]), Err(TargetError::Host), "{host}");
        }
        assert_eq!(normalized("GET /", &[]), Err(TargetError::Host));
        assert_eq!(normalized("GET /", &["a", "b"]), Err(TargetError::Host));
        assert_eq!(normalized("GET http://a:1@b/", &["a"]), Err(TargetError::Host));
    }

    #[test]
    fn request_without_an_absolute_path_is_rejected() {
        for line in ["GET *", "GET /%zz", "CONNECT a:80", "CONNECT /"] {
            assert_eq!(normalized(line, &["a"]), Err(TargetError::Path), "{line}");
        }
    }
}
