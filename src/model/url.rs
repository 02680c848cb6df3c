//! URLs of pages that agents fetch: only plain HTTP.
//!
//! The `url` crate would normalise hosts and paths. Here, a host is a case-sensitive service name, and agents of all
//! versions must read a stored URL alike.

/// A URL such as `http://host:port/path`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpUrl {
    /// A host name or address; IPv6 addresses without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The path with the query.
    pub path: String,
}

impl HttpUrl {
    /// Parses a URL.
    ///
    /// # Errors
    ///
    /// The error message for users.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let Some(rest) = text.strip_prefix("http://") else {
            return Err("it does not begin with `http://`");
        };
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("it contains invalid characters");
        }
        let rest = rest.split('#').next().unwrap_or_default();
        let at = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(at);
        let path = match path {
            "" => "/".to_owned(),
            path if path.starts_with('?') => format!("/{path}"),
            path => path.to_owned(),
        };
        if authority.contains('@') {
            return Err("user names are not supported");
        }
        let (host, port) = match authority.strip_prefix('[') {
            Some(rest) => rest.split_once(']').ok_or("a bracket is missing")?,
            None => authority.split_at(authority.find(':').unwrap_or(authority.len())),
        };
        if host.is_empty() {
            return Err("it has no host name");
        }
        let port = match port.strip_prefix(':') {
            Some(port) => port.parse().ok().filter(|port| *port > 0).ok_or("invalid port")?,
            None if port.is_empty() => 80,
            None => return Err("invalid port"),
        };
        Ok(Self { host: host.to_owned(), port, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_parses_into_host_port_and_path() {
        let cases = [
            ("http://queue", ("queue", 80, "/")),
            ("http://queue:9090/metrics?a=b#c", ("queue", 9090, "/metrics?a=b")),
            ("http://queue?a=b", ("queue", 80, "/?a=b")),
            ("http://[fd00::1]:80/x", ("fd00::1", 80, "/x")),
            ("http://10.0.0.1:1/", ("10.0.0.1", 1, "/")),
        ];
        for (text, (host, port, path)) in cases {
            let expected = HttpUrl { host: host.to_owned(), port, path: path.to_owned() };
            assert_eq!(HttpUrl::parse(text), Ok(expected), "{text}");
        }
        for wrong in [
            "",
            "queue",
            "https://queue",
            "http://",
            "http:///x",
            "http://a:b",
            "http://a:0",
            "http://a:99999",
            "http://me@a",
            "http://a b",
            "http://[fd00::1",
            "http://[::1]x",
            "http://ä",
        ] {
            assert!(HttpUrl::parse(wrong).is_err(), "{wrong}");
        }
    }
}
