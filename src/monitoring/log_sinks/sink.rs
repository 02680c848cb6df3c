//! Delivers log lines to a syslog server, Loki or a file.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use futures_util::FutureExt;
use tokio::fs::OpenOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use url::Url;

use super::formats::{self, Entry};
use muster_api::client::Duplex;
use muster_runtime::http_client::{self, Endpoint, SendError};

/// Supported URL schemes, besides `file`.
const SCHEMES: &[&str] = &["syslog+tcp", "syslog+tls", "syslog+udp", "loki+http", "loki+https"];
/// Default ports of syslog.
const SYSLOG_PORT: u16 = 514;
const SYSLOG_TLS_PORT: u16 = 6514;
/// Loki's push API, unless the URL has a path.
const LOKI_PUSH_PATH: &str = "/loki/api/v1/push";
/// The tenant that Loki itself uses without `auth_enabled`.
const DEFAULT_TENANT: &str = "fake";
/// Maximum size of a syslog message over UDP in bytes, which is rsyslog's default. Longer ones are truncated.
const DATAGRAM_MAX: usize = 8096;

/// A parsed sink URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// Syslog over UDP, to a host and port.
    SyslogUdp(String, u16),
    /// Syslog over TCP.
    SyslogTcp {
        /// Name or address of the server.
        host: String,
        /// Its port.
        port: u16,
        /// Whether to use TLS.
        tls: bool,
    },
    /// Loki's push API.
    Loki(Url),
    /// A file on this host.
    File(PathBuf),
}

impl Target {
    /// # Errors
    ///
    /// A message for users.
    pub fn parse(text: &str) -> Result<Self, String> {
        if let Some(path) = text.strip_prefix("file://").filter(|path| path.starts_with('/')) {
            return Ok(Self::File(path.into()));
        }
        let url = http_client::parse(text, SCHEMES).map_err(|_| {
            let schemes = SCHEMES.join(", ");
            format!("invalid URL: use `file:///PATH`, or `SCHEME://HOST` with one of {schemes}")
        })?;
        let (host, port) = (http_client::host(&url), url.port());
        Ok(match url.scheme() {
            "syslog+udp" => Self::SyslogUdp(host, port.unwrap_or(SYSLOG_PORT)),
            "syslog+tcp" => Self::SyslogTcp { host, port: port.unwrap_or(SYSLOG_PORT), tls: false },
            "syslog+tls" => {
                Self::SyslogTcp { host, port: port.unwrap_or(SYSLOG_TLS_PORT), tls: true }
            }
            _ => {
                let http_url = url.as_str().trim_start_matches("loki+");
                let mut url = http_client::parse(http_url, &["http", "https"])?;
                if url.path() == "/" {
                    url.set_path(LOKI_PUSH_PATH);
                }
                Self::Loki(url)
            }
        })
    }
}

/// Returns the tenant, which Loki requires by default. With a login, the gateway in front of Loki sets it.
fn tenant(url: &Url) -> Option<String> {
    let tenant = url.query_pairs().find(|(key, _)| key == "tenant").map(|(_, name)| name.into());
    tenant.or_else(|| url.username().is_empty().then(|| DEFAULT_TENANT.to_owned()))
}

/// Returns the URL of a sink without credentials.
pub fn redacted_url(url: &str) -> String {
    if url.starts_with("file://") { url.to_owned() } else { http_client::origin(url) }
}

/// A target with its connection.
pub struct Sink {
    target: Target,
    stream: Option<Box<dyn Duplex>>,
    endpoint: Option<Endpoint>,
}

impl Sink {
    /// Creates a sink without connecting to it.
    pub fn new(target: Target) -> Self {
        Self { target, stream: None, endpoint: None }
    }

    /// Sends lines once. After an error, some of them may have arrived.
    pub async fn send(&mut self, entries: &[Entry]) -> Result<(), SendError> {
        let Self { target, stream, endpoint } = self;
        let delivery = async {
            match &*target {
                Target::SyslogUdp(host, port) => {
                    send_datagrams((host, *port), entries).await.map_err(SendError::from_error)
                }
                Target::SyslogTcp { host, port, tls } => {
                    let mut open = match stream.take().and_then(still_open) {
                        Some(open) => open,
                        None => connect(host, *port, *tls).await?,
                    };
                    // Each message begins with its length, as in RFC 6587.
                    let framed =
                        entries.iter().map(Entry::syslog).map(|one| format!("{} {one}", one.len()));
                    let text: String = framed.collect();
                    open.write_all(text.as_bytes()).await.map_err(SendError::from_error)?;
                    open.flush().await.map_err(SendError::from_error)?;
                    *stream = Some(open);
                    Ok(())
                }
                Target::Loki(url) => {
                    let endpoint = match endpoint {
                        Some(endpoint) => endpoint,
                        None => endpoint.insert(Endpoint::new(url.clone())?),
                    };
                    let tenant = tenant(url);
                    let header = tenant.as_deref().map(|tenant| ("X-Scope-OrgID", tenant));
                    endpoint
                        .post("application/json", header.as_slice(), formats::loki(entries))
                        .await
                }
                Target::File(path) => append(path, entries).await.map_err(|error| {
                    SendError::Failed(format!("cannot write `{}`: {error}", path.display()))
                }),
            }
        };
        http_client::with_timeout(delivery).await
    }
}

/// Returns `None` if the server has closed the connection. Writing to it would succeed once, and lose the lines.
fn still_open(mut stream: Box<dyn Duplex>) -> Option<Box<dyn Duplex>> {
    let has_ended = matches!(stream.read(&mut [0; 64]).now_or_never(), Some(Ok(0) | Err(_)));
    (!has_ended).then_some(stream)
}

async fn connect(host: &str, port: u16, tls: bool) -> Result<Box<dyn Duplex>, SendError> {
    let stream = TcpStream::connect((host, port)).await.map_err(SendError::from_error)?;
    Ok(match tls {
        true => Box::new(http_client::start_tls(host.to_owned(), stream).await?),
        false => Box::new(stream),
    })
}

async fn send_datagrams(server: (&str, u16), entries: &[Entry]) -> io::Result<()> {
    let server = lookup_host(server).await?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let socket = match server {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
    };
    socket.connect(server).await?;
    for message in entries.iter().map(Entry::syslog) {
        socket.send(&message.as_bytes()[..message.len().min(DATAGRAM_MAX)]).await?;
    }
    // A closed port is reported later, and possibly not at all.
    socket.take_error()?.map_or(Ok(()), Err)
}

/// Opens the file each time, so that `logrotate` can move it.
async fn append(path: &Path, entries: &[Entry]) -> io::Result<()> {
    let mut file = OpenOptions::new().append(true).create(true).mode(0o640).open(path).await?;
    let text: String = entries.iter().map(Entry::json).collect();
    file.write_all(text.as_bytes()).await?;
    file.flush().await?;
    file.sync_data().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_default_ports_and_paths() {
        let loki = |url| Target::Loki(Url::parse(url).unwrap());
        for (text, target) in [
            ("syslog+udp://nas", Target::SyslogUdp("nas".into(), 514)),
            (
                "syslog+tcp://[::1]:601",
                Target::SyslogTcp { host: "::1".into(), port: 601, tls: false },
            ),
            ("syslog+tls://nas", Target::SyslogTcp { host: "nas".into(), port: 6514, tls: true }),
            ("loki+http://nas:3100", loki("http://nas:3100/loki/api/v1/push")),
            ("loki+https://1:key@nas/insert/push", loki("https://1:key@nas/insert/push")),
            ("file:///var/log/all.jsonl", Target::File("/var/log/all.jsonl".into())),
        ] {
            assert_eq!(Target::parse(text), Ok(target), "{text}");
        }
        for wrong in ["", "nas:514", "http://nas:3100", "file://all.jsonl", "syslog+tcp://"] {
            assert!(Target::parse(wrong).unwrap_err().starts_with("invalid URL: use"), "{wrong}");
        }
    }

    #[test]
    fn loki_gets_a_tenant_unless_a_login_implies_one() {
        for (url, expected) in [
            ("http://nas:3100", Some("fake")),
            ("http://nas:3100?tenant=home", Some("home")),
            ("https://1:key@nas", None),
            ("https://1:key@nas/push?tenant=home", Some("home")),
        ] {
            assert_eq!(tenant(&Url::parse(url).unwrap()).as_deref(), expected, "{url}");
        }
    }
}
