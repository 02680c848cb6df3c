//! A witness in an S3 bucket. Every upload is conditional, so that a delayed one cannot undo a claim.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::ETAG;
use hyper::{Method, Request, Response, StatusCode};
use jiff::Timestamp;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use url::{Position, Url};

use crate::Settings;
use crate::error::{FILE_MAX, TIMEOUT, WitnessError};
use crate::signature::{Headers, Signer};
use muster_runtime::http_client::{self, HttpClient, TlsPolicy};
use muster_runtime::telemetry::chain;

/// Maximum length of an error code of the server, such as `NoSuchBucket`.
const CODE_MAX: usize = 64;
/// Cloudflare R2 accepts one upload per second for each object.
const THROTTLE_DELAY: Duration = Duration::from_millis(1100);

pub(crate) struct Bucket {
    client: HttpClient<Full<Bytes>>,
    /// The bucket and the cluster's prefix in it.
    url: Url,
    signer: Signer,
    /// The last known ETag of each object.
    tags: BTreeMap<String, String>,
    /// Whether the server has refused a current ETag in quotes, as Ceph does. Other servers require the quotes.
    strips_quotes: bool,
}

impl Bucket {
    pub(crate) fn new(
        address: &str,
        name: &str,
        settings: &Settings,
    ) -> Result<Self, WitnessError> {
        let mut url = parse(address).map_err(WitnessError::Location)?;
        url.set_path(&format!("{}/{name}", url.path().trim_end_matches('/')));
        let signer = Signer::new(&settings.environment, url.host_str().unwrap_or_default())?;
        let tls = match &settings.ca_certificate {
            _ if url.scheme() == "http" => TlsPolicy::Plain,
            None => TlsPolicy::SystemRoots,
            Some(pem) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(
                    CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok),
                );
                if roots.is_empty() {
                    return Err(WitnessError::Certificate);
                }
                TlsPolicy::Roots(roots)
            }
        };
        let client = http_client::new(tls).map_err(connection)?;
        Ok(Self { client, url, signer, tags: BTreeMap::new(), strips_quotes: false })
    }

    /// Checks that the server refuses to create an object twice, and to replace one that has changed.
    pub(crate) async fn check_conditions(&mut self, name: &str) -> Result<(), WitnessError> {
        self.write(name, b"first".to_vec()).await?;
        let outdated = self.tags.get(name).cloned();
        self.write(name, b"second".to_vec()).await?;
        for tag in [None, outdated] {
            let response = self.put(name, tag, b"third".to_vec()).await?;
            if response.status() != StatusCode::PRECONDITION_FAILED {
                return check(&response).and(Err(WitnessError::Unconditional));
            }
        }
        Ok(())
    }

    pub(crate) async fn write(&mut self, name: &str, content: Vec<u8>) -> Result<(), WitnessError> {
        if !self.tags.contains_key(name) {
            self.read(name).await?;
        }
        // After a failure, the object may have either content.
        let tag = self.tags.remove(name);
        let mut response = self.put(name, tag.clone(), content.clone()).await?;
        if response.status() == StatusCode::PRECONDITION_FAILED && !self.strips_quotes {
            self.read(name).await?;
            self.strips_quotes = tag.is_some() && self.tags.remove(name) == tag;
            if self.strips_quotes {
                response = self.put(name, tag, content).await?;
                self.strips_quotes = response.status().is_success();
            }
        }
        self.remember_tag(name, &response)
    }

    pub(crate) async fn read(&mut self, name: &str) -> Result<Option<Vec<u8>>, WitnessError> {
        let response = self.request(Method::GET, name, Headers::new(), Vec::new()).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.remember_tag(name, &response)?;
        Ok(Some(response.into_body().into()))
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), WitnessError> {
        check(&self.request(Method::DELETE, name, Headers::new(), Vec::new()).await?)
    }

    fn remember_tag(&mut self, name: &str, response: &Response<Bytes>) -> Result<(), WitnessError> {
        check(response)?;
        let tag = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok());
        self.tags.insert(name.to_owned(), tag.ok_or(WitnessError::Unconditional)?.to_owned());
        Ok(())
    }

    /// Replaces the object with this ETag, or creates the object.
    async fn put(
        &self,
        name: &str,
        tag: Option<String>,
        content: Vec<u8>,
    ) -> Result<Response<Bytes>, WitnessError> {
        let tag = tag.map(|tag| if self.strips_quotes { tag.replace('"', "") } else { tag });
        let condition = tag.map_or(("if-none-match", "*".to_owned()), |tag| ("if-match", tag));
        self.request(Method::PUT, name, [condition].into(), content).await
    }

    async fn request(
        &self,
        method: Method,
        name: &str,
        mut headers: Headers,
        body: Vec<u8>,
    ) -> Result<Response<Bytes>, WitnessError> {
        headers.insert("host", self.url[Position::BeforeHost..Position::AfterPort].to_owned());
        let path = format!("{}/{name}", self.url.path());
        self.signer.sign((method.as_str(), &path), &body, Timestamp::now(), &mut headers);
        let request = Request::builder().method(method).uri(format!("{}/{name}", self.url));
        let request =
            headers.into_iter().fold(request, |all, (name, value)| all.header(name, value));
        let request = request.body(Full::from(body)).map_err(connection)?;
        let exchange = async {
            // Servers close idle connections, and MinIO also connections with a refused upload. Conditions make a retry
            // safe.
            let response = match self.client.request(request.clone()).await {
                Err(error) if !error.is_connect() => self.client.request(request).await,
                Ok(response) if response.status() == StatusCode::TOO_MANY_REQUESTS => {
                    tokio::time::sleep(THROTTLE_DELAY).await;
                    self.client.request(request).await
                }
                response => response,
            };
            let (head, body) = response.map_err(connection)?.into_parts();
            let body = Limited::new(body, FILE_MAX).collect().await;
            let body = body.map_err(|error| WitnessError::Connection(error.to_string()))?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        tokio::time::timeout(TIMEOUT, exchange).await.map_err(|_| WitnessError::Timeout)?
    }
}

/// Parses an address as restic does: `[SCHEME://]HOST/BUCKET[/PREFIX]`.
fn parse(address: &str) -> Result<Url, &'static str> {
    if address.contains(['@', '?', '#']) {
        return Err("the address must not contain credentials or a query");
    }
    let address = match address.contains("://") {
        true => address.to_owned(),
        false => format!("https://{}", address.trim_start_matches('/')),
    };
    let url = http_client::parse(&address, &["http", "https"])
        .map_err(|_| "the address names no HTTP or HTTPS server")?;
    if url.path().trim_matches('/').is_empty() {
        return Err("the address names no bucket");
    }
    if !url.path().bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte)) {
        return Err("the bucket and prefix may only contain letters, digits and `/-_.`");
    }
    Ok(url)
}

/// Fails unless a response is a success. Only quotes the error code, because servers repeat keys in their messages.
fn check(response: &Response<Bytes>) -> Result<(), WitnessError> {
    if response.status().is_success() {
        return Ok(());
    }
    let region = response.headers().get("x-amz-bucket-region").and_then(|it| it.to_str().ok());
    if let Some(region) = region.filter(|_| response.status().is_redirection()) {
        return Err(WitnessError::Region(region.chars().take(CODE_MAX).collect()));
    }
    let body = String::from_utf8_lossy(response.body());
    let code = body.split_once("<Code>").map(|(_, rest)| {
        let code: String =
            rest.chars().take_while(char::is_ascii_alphanumeric).take(CODE_MAX).collect();
        format!(" ({code})")
    });
    Err(WitnessError::Refused(format!("{}{}", response.status(), code.unwrap_or_default())))
}

fn connection(error: impl std::error::Error + 'static) -> WitnessError {
    WitnessError::Connection(chain(&error))
}

#[cfg(test)]
mod tests;
