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
    pub(crate) method: &'static str,
    pub(crate) host: String,
    pub(crate) path: String,
    /// Empty, or starts with `?`.
    pub(crate) query: &'static str,
    pub(crate) headers: Vec<&'static str>,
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

    pub(crate) fn try_send(&self, to: Listeners, body: &str) -> io::Result<Response> {
        let Self { from, is_secure, method, host, path, query, headers } = self;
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
