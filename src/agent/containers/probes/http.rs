//! Sends an HTTP request and reads only the status line. Unlike `http_client`, accepts a response whose headers are
//! invalid or never end, as minimal health endpoints send them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::error_message;
use muster_ingress::insecure_tls;

/// Maximum length of the status line in bytes.
const LINE_MAX: usize = 1024;
/// Maximum length of all interim responses in bytes.
const INTERIM_MAX: usize = 64 << 10;

/// Host and path of the request.
#[derive(Debug, Clone)]
pub(super) struct GetRequest {
    pub(super) to: SocketAddr,
    pub(super) path: String,
    pub(super) headers: BTreeMap<String, String>,
}

impl GetRequest {
    /// Returns the request as text. The Compose file's values were already validated.
    pub(super) fn text(&self) -> String {
        let named =
            |wanted: &str| self.headers.keys().any(|name| name.eq_ignore_ascii_case(wanted));
        let mut text = format!("GET {} HTTP/1.1\r\n", self.path);
        if !named("host") {
            text += &format!("Host: {}\r\n", self.to);
        }
        if !named("user-agent") {
            text += "User-Agent: muster\r\n";
        }
        for (name, value) in &self.headers {
            text += &format!("{name}: {value}\r\n");
        }
        text + "Connection: close\r\n\r\n"
    }
}

/// Returns the HTTP status. Has no timeout; the caller sets one.
pub(super) async fn status(get: &GetRequest, tls: bool) -> Result<u16, String> {
    let status = async {
        let stream = TcpStream::connect(get.to).await?;
        if !tls {
            return exchange(get, stream).await;
        }
        // Any certificate is accepted: the request goes to an address of this host and contains no secrets.
        let connector = TlsConnector::from(insecure_tls::config().map_err(io::Error::other)?);
        let name = ServerName::IpAddress(get.to.ip().into());
        exchange(get, connector.connect(name, stream).await?).await
    };
    status.await.map_err(|error| error_message(&error))
}

async fn exchange(
    get: &GetRequest,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<u16> {
    stream.write_all(get.text().as_bytes()).await?;
    stream.flush().await?;
    let mut read = Vec::with_capacity(LINE_MAX);
    loop {
        if let Some(status) = final_status(&read).map_err(io::Error::other)? {
            return Ok(status);
        }
        if stream.read_buf(&mut read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Returns the status of the final response once it has arrived. Skips interim ones, such as `103 Early Hints`.
fn final_status(read: &[u8]) -> Result<Option<u16>, String> {
    let mut rest = read;
    loop {
        let status = first_line(rest)?;
        if !matches!(status, Some(100 | 102..200)) {
            return Ok(status);
        }
        let mut lines = rest.split_inclusive(|byte| *byte == b'\n');
        let mut length = 0;
        let is_complete = lines.any(|line| {
            length += line.len();
            matches!(line, b"\r\n" | b"\n")
        });
        rest = &rest[length..];
        if read.len() - rest.len() > INTERIM_MAX {
            return Err("the interim responses are too long".to_owned());
        }
        if !is_complete {
            return Ok(None);
        }
    }
}

/// Returns the status once the first line is complete.
fn first_line(read: &[u8]) -> Result<Option<u16>, String> {
    let foreign = || "the response is not HTTP".to_owned();
    let Some(end) = read.iter().position(|byte| *byte == b'\n') else {
        return if read.len() >= LINE_MAX { Err(foreign()) } else { Ok(None) };
    };
    let line = String::from_utf8_lossy(&read[..end]);
    let mut words = line.split_ascii_whitespace();
    let is_http = words.next().is_some_and(|word| word.starts_with("HTTP/1."));
    let status = words.next().and_then(|word| word.parse().ok());
    status.filter(|_| is_http).map(Some).ok_or_else(foreign)
}
