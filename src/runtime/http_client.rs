//! The agent's HTTP client, and deliveries of alerts and logs with it. Error messages contain no credentials.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use data_encoding::BASE64;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use hyper::header::{AUTHORIZATION, HeaderMap, RETRY_AFTER, USER_AGENT};
use hyper::{Method, Request, StatusCode};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use jiff::fmt::rfc2822::DateTimeParser;
use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use url::{Host, Url};

use crate::telemetry::chain;

/// Timeout for one delivery.
pub const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response that is read, in bytes.
const RESPONSE_MAX: usize = 64 << 10;
/// Number of characters of a response in an error message.
const EXCERPT_MAX: usize = 200;

/// Why a delivery failed.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
    /// The server will never accept this content.
    #[error("{0}")]
    Rejected(String),
}

impl SendError {
    /// Describes an error with its causes.
    pub fn from_error(error: impl std::error::Error + 'static) -> Self {
        Self::Failed(chain(&error))
    }
}

/// Runs a delivery with its timeout.
pub async fn with_timeout(
    delivery: impl Future<Output = Result<(), SendError>>,
) -> Result<(), SendError> {
    let late =
        |_| SendError::Failed(format!("no response within {} s", DELIVERY_TIMEOUT.as_secs()));
    tokio::time::timeout(DELIVERY_TIMEOUT, delivery).await.map_err(late)?
}

/// Parses the URL of a server.
///
/// # Errors
///
/// A message for users, if it is invalid or has none of the `schemes`.
pub fn parse(text: &str, schemes: &[&str]) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| schemes.contains(&url.scheme()));
    url.filter(|url| url.host_str().is_some_and(|host| !host.is_empty())).ok_or_else(|| {
        let starts: Vec<String> = schemes.iter().map(|scheme| format!("`{scheme}://`")).collect();
        format!("invalid URL: it must begin with {} and a host name", starts.join(" or "))
    })
}

/// Returns the scheme, host and port of a URL. Everything else may be secret.
pub fn origin(text: &str) -> String {
    let Ok(url) = Url::parse(text) else { return String::new() };
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", url.scheme(), url.host_str().unwrap_or_default())
}

/// Returns the host of a URL, without the brackets of IPv6 addresses.
pub fn host(url: &Url) -> String {
    match url.host() {
        Some(Host::Ipv6(address)) => address.to_string(),
        Some(_) | None => url.host_str().unwrap_or_default().to_owned(),
    }
}

/// Returns the user name and the password in a URL.
pub fn credentials(url: &Url) -> Option<(String, String)> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (user, password) = (url.username(), url.password().unwrap_or_default());
    (!user.is_empty() || !password.is_empty()).then(|| (decode(user), decode(password)))
}

/// An HTTP/1.1 client that follows no redirects and uses no proxy. Callers set their own time and size limits.
pub type HttpClient<B> = Client<HttpsConnector<HttpConnector>, B>;

/// Which servers a client connects to.
pub enum TlsPolicy {
    /// Plain HTTP: no certificate is trusted.
    Plain,
    /// HTTPS only, with the system's root certificates.
    SystemRoots,
    /// HTTPS only, with these root certificates.
    Roots(RootCertStore),
}

impl TlsPolicy {
    fn config(self) -> Result<ClientConfig, rustls::Error> {
        let provider = crate::crypto::provider();
        let builder =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let builder = match self {
            Self::Plain => builder.with_root_certificates(RootCertStore::empty()),
            Self::SystemRoots => builder.with_platform_verifier()?,
            Self::Roots(roots) => builder.with_root_certificates(roots),
        };
        Ok(builder.with_no_client_auth())
    }
}

/// Creates a client. Fails if it needs the system's root certificates and cannot load them.
pub fn new<B: Body<Data: Send> + Send>(tls: TlsPolicy) -> Result<HttpClient<B>, rustls::Error> {
    let is_plain = matches!(tls, TlsPolicy::Plain);
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls.config()?);
    let connector = if is_plain { connector.https_or_http() } else { connector.https_only() };
    Ok(Client::builder(TokioExecutor::new()).build(connector.enable_http1().build()))
}

/// Reads `Retry-After`: a number of seconds, or a date.
pub fn parse_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(value).ok()?;
    SystemTime::try_from(date).ok()?.duration_since(now).ok()
}

/// Starts TLS on a connection to `host`.
pub async fn start_tls(host: String, stream: TcpStream) -> Result<TlsStream<TcpStream>, SendError> {
    let name = ServerName::try_from(host).map_err(SendError::from_error)?;
    let config = TlsPolicy::SystemRoots.config().map_err(SendError::from_error)?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(SendError::from_error)
}

/// Sends requests to one URL, with its credentials as basic authentication.
#[derive(Debug)]
pub struct Endpoint {
    client: HttpClient<Full<Bytes>>,
    url: Url,
}

impl Endpoint {
    /// Does not connect yet.
    pub fn new(url: Url) -> Result<Self, SendError> {
        let tls = if url.scheme() == "https" { TlsPolicy::SystemRoots } else { TlsPolicy::Plain };
        Ok(Self { client: new(tls).map_err(SendError::from_error)?, url })
    }

    /// Sends a body.
    pub async fn post(
        &self,
        content_type: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<(), SendError> {
        let headers = [&[("content-type", content_type)], headers].concat();
        self.request(Method::POST, &headers, body).await
    }

    /// Requests the URL, and discards the response.
    pub async fn get(&self) -> Result<(), SendError> {
        self.request(Method::GET, &[], String::new()).await
    }

    /// Follows no redirects, which could pass the credentials to others.
    async fn request(
        &self,
        method: Method,
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<(), SendError> {
        let address = &self.url[url::Position::BeforeHost..url::Position::AfterQuery];
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}://{address}", self.url.scheme()))
            .header(USER_AGENT, concat!("muster/", env!("CARGO_PKG_VERSION")));
        if let Some((user, password)) = credentials(&self.url) {
            let login = BASE64.encode(format!("{user}:{password}").as_bytes());
            request = request.header(AUTHORIZATION, format!("Basic {login}"));
        }
        let request = headers.iter().fold(request, |all, (name, value)| all.header(*name, *value));
        let request = request.body(Full::from(body)).map_err(SendError::from_error)?;
        let response = self.client.request(request).await.map_err(SendError::from_error)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_MAX).collect().await;
        if status.is_success() {
            return Ok(());
        }
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        Err(response_error(status, &String::from_utf8_lossy(&body), self.url.path()))
    }
}

/// Describes an error response. Servers often repeat the `path`, which may be a token.
fn response_error(status: StatusCode, body: &str, path: &str) -> SendError {
    let line = body.lines().next().filter(|line| !line.starts_with('<')).unwrap_or_default();
    let line = if path.len() > 1 { line.replace(path, "/…") } else { line.to_owned() };
    let line: String = line.trim().chars().take(EXCERPT_MAX).collect();
    let colon = if line.is_empty() { "" } else { ": " };
    let message = format!("the server responded with {status}{colon}{line}");
    match status {
        StatusCode::BAD_REQUEST
        | StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::UNPROCESSABLE_ENTITY => SendError::Rejected(message),
        _ => SendError::Failed(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_accepts_seconds_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_445_412_400);
        let read = |value: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap())]);
            parse_retry_after(&headers, now).map(|pause| pause.as_secs())
        };
        assert_eq!(read("120"), Some(120));
        assert_eq!(read("Wed, 21 Oct 2015 07:28:00 GMT"), Some(80));
        for other in ["Wed, 21 Oct 2014 07:28:00 GMT", "soon", "-1", ""] {
            assert_eq!(read(other), None, "{other}");
        }
    }

    #[test]
    fn only_the_url_origin_is_shown() {
        assert_eq!(origin("https://me:word@chat.example/hooks/1?key=2"), "https://chat.example");
        assert_eq!(origin("smtp://me%40example.org:word@[::1]:2525"), "smtp://[::1]:2525");
    }

    #[test]
    fn credentials_are_decoded() {
        let credentials_of = |text| credentials(&Url::parse(text).unwrap());
        assert_eq!(
            credentials_of("smtp://me%40example.org:a%2Fb@mail"),
            Some(("me@example.org".into(), "a/b".into()))
        );
        assert_eq!(
            credentials_of("https://:token@ntfy.example/topic"),
            Some((String::new(), "token".into()))
        );
        assert_eq!(credentials_of("https://ntfy.example/topic"), None);
    }

    #[test]
    fn url_requires_a_known_scheme_and_a_host() {
        for wrong in ["", "chat.example/hook", "ftp://chat.example", "syslog://", "syslog:x"] {
            let error = parse(wrong, &["https", "syslog"]).unwrap_err();
            assert!(error.ends_with("`https://` or `syslog://` and a host name"), "{error}");
        }
    }

    #[test]
    fn error_response_redacts_the_path() {
        let error =
            response_error(StatusCode::NOT_FOUND, "no route /hooks/token\nmore", "/hooks/token");
        assert_eq!(error.to_string(), "the server responded with 404 Not Found: no route /…");
    }
}
