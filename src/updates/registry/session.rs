//! The requests about one repository. Credentials only go to the registry and the token server that it names, and over
//! plain HTTP only if the engine allows that for this registry.

use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use hyper::{Method, Request, Response, StatusCode};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;
use serde_json::Value;
use url::Url;

use super::RegistryError;
use super::auth::{Challenge, basic, token_parameters};
use muster_docker::ImageConfig;
use muster_model::{
    DOCKER_HUB, RegistryLogin, full_reference, platform_fits, registry_of_image, sha256_hex,
    split_tag,
};
use muster_runtime::http_client::{self, HttpClient, TlsPolicy, parse_retry_after};
use muster_runtime::telemetry::chain;

const HUB_HOST: &str = "registry-1.docker.io";
/// If a request accepts all of these types, the registry returns the digest that Docker records, which is the index's
/// digest if there is an index.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json";
const DIGEST_HEADER: &str = "docker-content-digest";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response in bytes. Some registries list all tags at once.
const RESPONSE_MAX: usize = 16 << 20;
const REDIRECTS_MAX: usize = 4;
/// Pause after status 429 without `Retry-After`.
const PAUSE_DEFAULT: Duration = Duration::from_secs(3600);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

/// A connection for one repository.
pub(super) struct Session {
    registry: String,
    /// The repository without its registry.
    path: String,
    /// Ends with `/v2/PATH/`.
    base: Url,
    login: Option<RegistryLogin>,
    /// Trusts the registry's own CAs, if it has any. They do not vouch for other hosts.
    private: Option<HttpClient<Full<Bytes>>>,
    /// Trusts the system's root certificates, which may be missing on a host with only a local registry.
    pub(super) public: Result<HttpClient<Full<Bytes>>, String>,
    /// `None` unless the registry is insecure.
    http: Option<HttpClient<Full<Bytes>>>,
    authorization: Option<String>,
    has_responded: bool,
    /// What the registry has last said about its rate limit.
    pub(super) pulls_left: Option<u64>,
}

#[derive(Deserialize)]
struct TagPage {
    tags: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
}

impl Session {
    /// Does not connect yet. `certificates` has a folder with CAs for each private registry.
    pub(super) async fn open(
        repository: &str,
        login: Option<RegistryLogin>,
        certificates: &Path,
        is_insecure: bool,
    ) -> Result<Self, RegistryError> {
        let (registry, full) =
            (registry_of_image(repository).to_owned(), full_reference(repository));
        let path = split_tag(&full).0.split_once('/').map_or("", |(_, path)| path).to_owned();
        let host = if registry == DOCKER_HUB { HUB_HOST } else { &registry };
        let base = Url::parse(&format!("https://{host}/v2/{path}/")).ok();
        let Some(base) = base.filter(|_| is_name(host, ".-:[]") && is_name(&path, "._-/")) else {
            return Err(RegistryError::Unexpected(registry, "has no such repository".to_owned()));
        };
        let client = |tls| http_client::new(tls).map_err(|error| chain(&error));
        let roots = own_roots(&certificates.join(&registry)).await;
        let public = client(TlsPolicy::SystemRoots);
        let private = (!roots.is_empty()).then(|| client(TlsPolicy::Roots(roots)).ok()).flatten();
        let http = is_insecure.then(|| client(TlsPolicy::Plain).ok()).flatten();
        let (authorization, has_responded, pulls_left) = (None, false, None);
        Ok(Self {
            registry,
            path,
            base,
            login,
            private,
            public,
            http,
            authorization,
            has_responded,
            pulls_left,
        })
    }

    /// Returns the digest of a tag or digest, or `None` if the registry does not have it.
    pub(super) async fn digest(
        &mut self,
        reference: &str,
    ) -> Result<Option<String>, RegistryError> {
        if !is_name(reference, "._-:") {
            return Ok(None);
        }
        let path = format!("manifests/{reference}");
        let mut response = self.request(Method::HEAD, &path).await?;
        let is_get = response.status() != StatusCode::NOT_FOUND
            && header(&response, DIGEST_HEADER).is_none();
        // Some registries and proxies refuse `HEAD`, or omit the header.
        if is_get {
            response = self.request(Method::GET, &path).await?;
        }
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        // The header looks like `76;w=21600`.
        let left = header(&response, "ratelimit-remaining").and_then(|it| it.split(';').next());
        self.pulls_left = left.and_then(|left| left.trim().parse().ok());
        let digest = header(&response, DIGEST_HEADER).filter(|digest| {
            let hex = digest.strip_prefix("sha256:").unwrap_or_default();
            hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit())
        });
        let is_manifest = || {
            serde_json::from_slice(response.body()).is_ok_and(|it: Value| it["schemaVersion"] == 2)
        };
        let computed = || is_manifest().then(|| digest_of(response.body()));
        let digest = digest.map(str::to_owned).or_else(computed);
        digest.map(Some).ok_or_else(|| self.unexpected("sent no digest"))
    }

    /// Returns the configuration of the image with this digest for a platform, if the registry has it.
    pub(super) async fn config(
        &mut self,
        digest: &str,
        platform: &str,
    ) -> Result<Option<ImageConfig>, RegistryError> {
        let mut manifest = self.document("manifests", digest).await?;
        if let Some(all) = manifest["manifests"].as_array() {
            let fits = |entry: &&Value| {
                let parts =
                    ["os", "architecture", "variant"].map(|key| entry["platform"][key].as_str());
                let offered = Vec::from_iter(parts.into_iter().flatten()).join("/");
                offered.is_empty() || platform_fits(platform, &offered)
            };
            let entry = all.iter().find(fits).and_then(|entry| entry["digest"].as_str());
            manifest = self.document("manifests", entry.unwrap_or_default()).await?;
        }
        let blob = manifest["config"]["digest"].as_str().unwrap_or_default();
        let config = self.document("blobs", blob).await?;
        Ok(config.is_object().then(|| ImageConfig::from_json(&config)))
    }

    /// Returns the manifest or blob with a digest as JSON, or `null` if the registry does not have it.
    async fn document(&mut self, kind: &str, digest: &str) -> Result<Value, RegistryError> {
        if !is_name(digest, ":") {
            return Ok(Value::Null);
        }
        let response = self.request(Method::GET, &format!("{kind}/{digest}")).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(Value::Null);
        }
        serde_json::from_slice(response.body())
            .map_err(|_| self.unexpected("sent an invalid image"))
    }

    /// Returns a page of the tag list, and the query for the next page.
    pub(super) async fn tags(
        &mut self,
        query: &str,
    ) -> Result<(Vec<String>, Option<String>), RegistryError> {
        let response = self.request(Method::GET, &format!("tags/list?{query}")).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok((Vec::new(), None));
        }
        let page: TagPage = serde_json::from_slice(response.body())
            .map_err(|_| self.unexpected("sent an invalid list of tags"))?;
        let is_tag = |tag: &String| tag.len() <= 128 && is_name(tag, "._-");
        // Only the query is taken from the link, so that it cannot lead elsewhere.
        let links = header(&response, "link").unwrap_or_default().split('<');
        let next =
            links.filter_map(|link| link.split_once('>')).find(|(_, rel)| rel.contains("next"));
        let next = next.and_then(|(url, _)| Some(url.split_once('?')?.1.to_owned()));
        Ok((page.tags.into_iter().flatten().filter(is_tag).collect(), next))
    }

    /// Returns a response with a success, status 404, or 405 to `HEAD`. Authenticates if the registry requires it.
    async fn request(
        &mut self,
        method: Method,
        path: &str,
    ) -> Result<Response<Bytes>, RegistryError> {
        let mut result = self.follow(&method, path).await;
        if result.is_err() && !self.has_responded && self.http.is_some() {
            // Like Docker, try HTTPS first.
            self.base = Url::parse(&self.base.as_str().replacen("https", "http", 1))
                .expect("only the scheme differs");
            result = self.follow(&method, path).await;
        }
        let (mut response, is_own) = result?;
        self.has_responded = true;
        if response.status() == StatusCode::UNAUTHORIZED && is_own {
            let challenge = header(&response, "www-authenticate").and_then(Challenge::parse);
            self.authorization = Some(self.authorize(challenge).await?);
            (response, _) = self.follow(&method, path).await?;
        }
        let refuses_head =
            method == Method::HEAD && response.status() == StatusCode::METHOD_NOT_ALLOWED;
        if response.status() != StatusCode::NOT_FOUND && !refuses_head {
            self.check_status(&response)?;
        }
        Ok(response)
    }

    /// Sends a request and follows redirects. Also returns whether the registry itself has responded.
    async fn follow(
        &self,
        method: &Method,
        path: &str,
    ) -> Result<(Response<Bytes>, bool), RegistryError> {
        let mut url = self.base.join(path);
        for _ in 0..=REDIRECTS_MAX {
            let Ok(current) = url else { break };
            let is_own = current.origin() == self.base.origin();
            let authorization = self.authorization.as_deref().filter(|_| is_own);
            let response = self.send(method, &current, authorization, None).await?;
            match header(&response, "location").filter(|_| response.status().is_redirection()) {
                Some(location) => url = current.join(location),
                None => return Ok((response, is_own)),
            }
        }
        Err(self.unexpected("sent an invalid redirect"))
    }

    /// Returns the `Authorization` header that answers a challenge.
    async fn authorize(&self, challenge: Option<Challenge>) -> Result<String, RegistryError> {
        let (login, denied) =
            (self.login.as_ref(), || RegistryError::Denied(self.registry.clone()));
        let Challenge::Bearer { mut realm, service } = challenge.ok_or_else(denied)? else {
            return login.map(basic).ok_or_else(denied);
        };
        let refresh_token = login.and_then(|login| login.identity_token.as_deref());
        let parameters = token_parameters(&service, &self.path, refresh_token);
        let response = if refresh_token.is_some() {
            self.send(&Method::POST, &realm, None, Some(parameters)).await?
        } else {
            let query = realm.query().map(|own| format!("{own}&{parameters}"));
            realm.set_query(Some(&query.unwrap_or(parameters)));
            self.send(&Method::GET, &realm, login.map(basic).as_deref(), None).await?
        };
        self.check_status(&response)?;
        let token = serde_json::from_slice(response.body()).ok();
        let token = token.and_then(|it: Token| it.token.or(it.access_token));
        token.map(|token| format!("Bearer {token}")).ok_or_else(|| self.unexpected("sent no token"))
    }

    async fn send(
        &self,
        method: &Method,
        url: &Url,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<Response<Bytes>, RegistryError> {
        let is_own_host = url.host() == self.base.host();
        let unreachable =
            |cause| RegistryError::Unreachable { registry: self.registry.clone(), cause };
        let (client, fallback) = match (url.scheme(), &self.http) {
            ("https", _) => match self.private.as_ref().filter(|_| is_own_host) {
                // Docker adds the registry's CAs to the system's.
                Some(private) => (private, self.public.as_ref().ok()),
                None => (self.public.as_ref().map_err(|cause| unreachable(cause.clone()))?, None),
            },
            ("http", Some(client)) if is_own_host => (client, None),
            (_, _) => return Err(self.unexpected("referred to a server without HTTPS")),
        };
        let mut request = Request::builder()
            .method(method)
            .uri(url.as_str())
            .header(
                ACCEPT,
                if url.path().rsplit('/').nth(1) == Some("manifests") {
                    MANIFEST_TYPES
                } else {
                    "application/json"
                },
            )
            .header(USER_AGENT, concat!("muster/", env!("CARGO_PKG_VERSION")));
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if form.is_some() {
            request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let request = request.body(Full::from(form.unwrap_or_default()));
        let request = request.map_err(|_| self.unexpected("sent an invalid token or address"))?;
        let exchange = async {
            let result = match (client.request(request.clone()).await, fallback) {
                (Err(error), Some(other)) if error.is_connect() => other.request(request).await,
                (result, _) => result,
            };
            let (head, body) = result.map_err(|error| chain(&error))?.into_parts();
            let body = Limited::new(body, RESPONSE_MAX)
                .collect()
                .await
                .map_err(|error| error.to_string())?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        let late = |_| Err(format!("no response within {} s", REQUEST_TIMEOUT.as_secs()));
        tokio::time::timeout(REQUEST_TIMEOUT, exchange)
            .await
            .unwrap_or_else(late)
            .map_err(unreachable)
    }

    fn check_status(&self, response: &Response<Bytes>) -> Result<(), RegistryError> {
        let registry = self.registry.clone();
        Err(match (response.status(), parse_retry_after(response.headers(), SystemTime::now())) {
            (status, _) if status.is_success() => return Ok(()),
            (StatusCode::TOO_MANY_REQUESTS, None) => {
                RegistryError::Throttled(registry, PAUSE_DEFAULT)
            }
            (_, Some(pause)) => RegistryError::Throttled(registry, pause.min(PAUSE_MAX)),
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, None) => {
                RegistryError::Denied(registry)
            }
            (status, None) => self.unexpected(&format!("responded with {status}")),
        })
    }

    fn unexpected(&self, what: &str) -> RegistryError {
        RegistryError::Unexpected(self.registry.clone(), what.to_owned())
    }
}

fn digest_of(content: &[u8]) -> String {
    format!("sha256:{}", sha256_hex(content))
}

fn header<'r>(response: &'r Response<Bytes>, name: &str) -> Option<&'r str> {
    response.headers().get(name)?.to_str().ok()
}

/// Returns true if a text is safe as a part of a URL or a path.
fn is_name(text: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !text.is_empty() && !text.contains("..") && text.chars().all(is_allowed)
}

/// Reads the CAs that Docker trusts for a registry.
async fn own_roots(folder: &Path) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    let Ok(mut entries) = tokio::fs::read_dir(folder).await else { return roots };
    while let Ok(Some(entry)) = entries.next_entry().await {
        if entry.path().extension().is_some_and(|extension| extension == "crt") {
            let pem = tokio::fs::read(entry.path()).await.unwrap_or_default();
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
        }
    }
    roots
}
