//! HTTPS client for CAs. Limits the time of each request, and remembers how long the server wants
//! to be left alone.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use hyper::{Request, StatusCode};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::time::timeout;

use muster_runtime::http_client::{self, TlsPolicy, parse_retry_after};
use muster_runtime::telemetry::chain;

/// Timeout for the headers of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A client for one CA.
#[derive(Clone)]
pub struct AcmeHttpClient {
    client: http_client::HttpClient<BodyWrapper<Bytes>>,
    retry_after: Arc<Mutex<Option<Duration>>>,
}

impl AcmeHttpClient {
    /// Creates a client that trusts the certificates of the system, or only those in `roots`.
    ///
    /// # Errors
    ///
    /// The error message for users.
    pub fn new(roots: Option<&str>) -> Result<Self, String> {
        let tls =
            roots.map(parse_roots).transpose()?.map_or(TlsPolicy::SystemRoots, TlsPolicy::Roots);
        let client = http_client::new(tls).map_err(|error| {
            format!("cannot use the system's trusted certificates: {}", chain(&error))
        })?;
        Ok(Self { client, retry_after: Arc::default() })
    }

    /// Returns how long the server wanted to be left alone in its last refusal.
    pub fn retry_after(&self) -> Option<Duration> {
        *self.retry_after.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads certificates in PEM.
fn parse_roots(pem: &str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("invalid certificate: {error}"))?;
        roots.add(certificate).map_err(|error| format!("invalid certificate: {error}"))?;
    }
    if roots.is_empty() {
        return Err("the file contains no PEM certificate".to_owned());
    }
    Ok(roots)
}

type ResponseFuture = Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>>;

impl HttpClient for AcmeHttpClient {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> ResponseFuture {
        let (sent, retry_after) = (self.client.request(request), Arc::clone(&self.retry_after));
        Box::pin(async move {
            let answer = timeout(RESPONSE_TIMEOUT, sent).await.map_err(|_| {
                Error::Other(format!("no response within {} s", RESPONSE_TIMEOUT.as_secs()).into())
            })?;
            let answer = answer.map_err(|error| Error::Other(Box::new(error)))?;
            let refuses = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE];
            if refuses.contains(&answer.status()) {
                let pause = parse_retry_after(answer.headers(), SystemTime::now());
                *retry_after.lock().unwrap_or_else(PoisonError::into_inner) = pause;
            }
            Ok(BytesResponse::from(answer))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certificates_are_trusted() {
        let none = AcmeHttpClient::new(Some("PEM")).err().unwrap();
        assert_eq!(none, "the file contains no PEM certificate");
        let pem = "-----BEGIN CERTIFICATE-----\naGVsbG8=\n-----END CERTIFICATE-----\n";
        assert!(AcmeHttpClient::new(Some(pem)).err().unwrap().contains("invalid certificate"));
    }
}
