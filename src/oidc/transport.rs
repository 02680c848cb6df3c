//! The HTTP client for a provider.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Response;
use hyper::body::Incoming;
use hyper::header::{HeaderValue, USER_AGENT};
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use url::{Host, Url};

use muster_runtime::http_client::{self, TlsPolicy};
use muster_runtime::telemetry::chain;

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response in bytes.
const RESPONSE_MAX: usize = 512 << 10;

/// Trusts the system's CAs, and the one with this certificate in PEM.
pub(crate) struct Transport(pub(crate) Option<String>);

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct TransportError(String);

fn describe(error: impl std::error::Error + 'static) -> TransportError {
    TransportError(chain(&error))
}

/// Returns true unless somebody on the network could answer in the place of the provider.
pub(crate) fn is_secure(url: &Url) -> bool {
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    };
    url.scheme() == "https" || url.scheme() == "http" && is_loopback
}

impl Transport {
    async fn send(&self, mut request: HttpRequest) -> Result<Response<Incoming>, TransportError> {
        let url = Url::parse(&request.uri().to_string()).map_err(describe)?;
        if !is_secure(&url) {
            return Err(TransportError(format!("`{url}` does not use HTTPS")));
        }
        let agent = HeaderValue::from_static(concat!("muster/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let request = request.map(|body| Full::new(Bytes::from(body)));
        let is_plain = url.scheme() == "http";
        if let Some(authority) = self.0.as_ref().filter(|_| !is_plain) {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(
                CertificateDer::pem_slice_iter(authority.as_bytes()).flatten(),
            );
            let client = http_client::new(TlsPolicy::Roots(roots)).map_err(describe)?;
            match client.request(request.clone()).await {
                // Nothing has been sent yet.
                Err(error) if error.is_connect() => {}
                result => return result.map_err(describe),
            }
        }
        let policy = if is_plain { TlsPolicy::Plain } else { TlsPolicy::SystemRoots };
        http_client::new(policy).map_err(describe)?.request(request).await.map_err(describe)
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = TransportError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, TransportError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        let exchange = async {
            let (head, body) = self.send(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_MAX).collect().await;
            let body = body.map_err(|error| TransportError(error.to_string()))?;
            Ok(HttpResponse::from_parts(head, body.to_bytes().to_vec()))
        };
        Box::pin(async {
            let late = |_| TransportError(format!("no response within {} s", TIMEOUT.as_secs()));
            tokio::time::timeout(TIMEOUT, exchange).await.map_err(late)?
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_only_allowed_on_loopback() {
        for (url, expected) in [
            ("https://id.example.org", true),
            ("http://127.0.0.1:3000", true),
            ("http://[::1]", true),
            ("http://localhost", true),
            ("http://localhost.example.org", false),
            ("http://192.168.1.2", false),
            ("javascript:alert(1)", false),
        ] {
            assert_eq!(is_secure(&url.parse().unwrap()), expected, "{url}");
        }
    }
}
