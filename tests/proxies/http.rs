//! Sends HTTP/1.1 requests exactly as they are spelled, and serves simple ones.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use rustix::net::{AddressFamily, SocketType};

use crate::Listeners;
use crate::process::TIMEOUT;

/// A request.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The client's address on the loopback interface.
    pub(crate) from: Ipv4Addr,
    pub(crate) is_secure: bool,
    /// How the request reaches muster. The other proxy gets it directly.
    pub(crate) via: Via,
    pub(crate) method: &'static str,
    pub(crate) host: String,
    pub(crate) path: String,
    /// Empty, or starts with `?`.
    pub(crate) query: &'static str,
    pub(crate) headers: Vec<&'static str>,
}

/// The address of the proxy that muster trusts.
pub(crate) const PROXY: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// The way from a client to the ingress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Via {
    Direct,
    /// Through [`PROXY`], which keeps the scheme.
    Proxy,
    /// Through [`PROXY`], which always uses HTTP.
    Tunnel,
}

/// A response.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The status line, headers and body.
    pub(crate) text: String,
}

impl Request {
    /// Returns a plain request for the root of a host.
    pub(crate) fn get(host: &str) -> Self {
        Self {
            from: Ipv4Addr::LOCALHOST,
            is_secure: false,
            via: Via::Direct,
            method: "GET",
            host: host.to_owned(),
            path: "/".to_owned(),
            query: "",
            headers: Vec::new(),
        }
    }

    pub(crate) fn send(&self, to: Listeners) -> Response {
        self.try_send(to, "").unwrap_or_else(|error| panic!("{self:?} to {to:?}: {error}"))
    }

    /// Returns the request as it arrives at the ingress. As tunnels do, the proxy keeps what the client claims.
    pub(crate) fn forwarded(&self) -> Self {
        if self.via == Via::Direct {
            return self.clone();
        }
        let mut headers = self.headers.clone();
        headers.retain(|line| !line.starts_with("X-Forwarded-Proto"));
        headers.extend([
            if self.from.octets()[3] == 1 {
                "X-Forwarded-For: 127.0.0.1"
            } else {
                "X-Forwarded-For: 127.0.0.2"
            },
            if self.is_secure { "X-Forwarded-Proto: https" } else { "X-Forwarded-Proto: http" },
        ]);
        Self {
            from: PROXY,
            is_secure: self.is_secure && self.via == Via::Proxy,
            headers,
            ..self.clone()
        }
    }

    pub(crate) fn try_send(&self, to: Listeners, body: &str) -> io::Result<Response> {
        let Self { from, is_secure, via: _, method, host, path, query, headers } = self;
        let headers: String = headers.iter().flat_map(|line| [line, "\r\n"]).collect();
        let text = format!(
            "{method} {path}{query} HTTP/1.1\r\nHost: {host}\r\n{headers}Content-Length: {}\r\nConnection: \
             close\r\n\r\n{body}",
            body.len()
        );
        let stream = connect(*from, to.https.filter(|_| *is_secure).unwrap_or(to.http))?;
        if !is_secure {
            return exchange(stream, &text);
        }
        let config = muster::ingress::insecure_tls::config().unwrap();
        // A name that the ingress has a certificate for.
        let client = rustls::ClientConnection::new(config, "a.test".try_into().unwrap()).unwrap();
        exchange(rustls::StreamOwned::new(client, stream), &text)
    }
}

impl Response {
    /// Returns true if the response redirects to the same host with HTTPS, for another reason than the middleware
    /// `moved`.
    pub(crate) fn redirects_to(&self, request: &Request) -> bool {
        let host = request.host.split(':').next().unwrap().to_lowercase();
        self.text.contains(&format!("location: https://{host}/")) && !self.text.contains("/new/")
    }
}

fn connect(from: Ipv4Addr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    rustix::net::bind(&socket, &SocketAddrV4::new(from, 0))?;
    rustix::net::connect(&socket, &to)?;
    let stream = TcpStream::from(socket);
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<Response> {
    stream.write_all(request.as_bytes())?;
    let mut bytes = Vec::new();
    // A server may close a TLS connection without notice.
    let end = stream.read_to_end(&mut bytes);
    let text = String::from_utf8_lossy(&bytes).into_owned();
    match text.split(' ').nth(1).and_then(|status| status.parse().ok()) {
        Some(status) => Ok(Response { status, text }),
        None => Err(end.err().unwrap_or_else(|| io::Error::other("no response"))),
    }
}

/// Passes the head of each request without a body to `handle`, in a thread for each connection.
pub(crate) fn serve(
    listener: TcpListener,
    handle: impl Fn(&str, TcpStream) + Send + Sync + 'static,
) {
    let handle = Arc::new(handle);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let handle = Arc::clone(&handle);
            thread::spawn(move || {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                if !head.is_empty() {
                    handle(&head.join("\n"), stream);
                }
            });
        }
    });
}

/// Sends a response. `headers` are whole lines.
pub(crate) fn respond(mut stream: TcpStream, status: u16, headers: &str, body: &str) {
    let length = body.len();
    let text = format!(
        "HTTP/1.1 {status} Test\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    // The client may have left.
    _ = stream.write_all(text.as_bytes());
}

/// Returns the target of a request.
pub(crate) fn target(head: &str) -> &str {
    head.split(' ').nth(1).unwrap()
}
