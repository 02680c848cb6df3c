//! Sites and their certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::{ApiError, Principal, StoredChanged};
use muster_model::{AppName, DefaultMiddleware, DnsProvider, ServiceName};
use muster_translate::extensions::ingress::{MiddlewareFile, read_middlewares};

endpoints! {
    /// Sites and their certificates.
    pub trait WebAddresses {
        /// Returns all sites with their certificates and problems.
        fn web_addresses() -> WebAddressesView {
            GET "/v1/ingress", Any, timeout: LOCAL_TIMEOUT, handler: web_addresses;
        }
        /// Returns the ingress CA and the names that it is valid for. This CA signs certificates for names without a
        /// public certificate.
        fn local_authority() -> LocalAuthorityView {
            GET "/v1/ingress/ca", Any, timeout: LOCAL_TIMEOUT, handler: local_authority;
        }
        /// Replaces the ingress CA. All hosts then reissue the certificates that it has signed.
        fn rotate_local_authority(
            principal: &Principal, request: RotateLocalAuthority
        ) -> LocalAuthorityRotated, unsupported: "replace its ingress CA" {
            POST "/v1/ingress/ca/rotate", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Changes the account that gets certificates from a public CA, or registers one. `dns_command` requires the
        /// socket.
        fn set_acme(principal: &Principal, request: SetAcme) -> AcmeView {
            POST "/v1/ingress/set", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Stores a certificate with its key. Replaces other certificates for the same names.
        fn add_certificate(principal: &Principal, request: AddCertificate) -> CertificateAdded {
            POST "/v1/ingress/certificates/add", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes a certificate that a user has added.
        fn remove_certificate(principal: &Principal, request: RemoveCertificate) -> StoredChanged {
            POST "/v1/ingress/certificates/remove", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Returns the stored middlewares without their values, and the default.
        fn middlewares() -> MiddlewaresView, unsupported: "store middlewares" {
            GET "/v1/ingress/middlewares", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Stores or removes middlewares, or sets the default for all sites.
        fn change_middlewares(
            principal: &Principal, request: MiddlewareChange
        ) -> MiddlewaresChanged, unsupported: "store middlewares" {
            POST "/v1/ingress/middlewares/change", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// Response to `muster ingress middleware ls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MiddlewaresView {
    /// The stored middlewares, sorted by name.
    pub middlewares: Vec<MiddlewareView>,
    /// The middleware that applies to all sites.
    pub default: DefaultMiddleware,
}

/// A stored middleware.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MiddlewareView {
    /// The middleware's name, without `@file`.
    pub name: String,
    /// The keys that the middleware sets, and the middlewares that it refers to.
    pub settings: Vec<String>,
    /// Why the middleware closes the sites that use it.
    pub problem: Option<String>,
}

/// `muster ingress middleware add`, `rm` and `default`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MiddlewareChange {
    /// Stores the middlewares in this YAML text, and replaces stored middlewares with the same names.
    Add(String),
    /// Removes the middleware with this name.
    Remove(String),
    /// Replaces the default.
    Default(DefaultMiddleware),
}

impl MiddlewareChange {
    /// Parses the text of [`Self::Add`].
    ///
    /// # Errors
    ///
    /// The first mistake.
    pub fn parse(text: &str) -> Result<MiddlewareFile, ApiError> {
        let invalid =
            |reason: &str| ApiError::user(format!("invalid file of middlewares: {reason}"));
        let documents = muster_compose::print::yaml_documents(text).map_err(|why| invalid(&why))?;
        let [document] = &documents[..] else {
            return Err(invalid("it must contain exactly one YAML document"));
        };
        read_middlewares(document)
            .map_err(|it| invalid(&format!("`{}`: {}", it.key, it.reason)).hint(it.remedy))
    }
}

impl fmt::Debug for MiddlewareChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("MiddlewareChange").finish_non_exhaustive()
    }
}

/// Response to [`MiddlewareChange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MiddlewaresChanged {
    /// The middlewares concerned.
    pub names: Vec<String>,
    /// Settings without effect, and sites that are closed now.
    pub warnings: Vec<String>,
    /// Where the change is stored.
    #[serde(flatten)]
    pub stored: StoredChanged,
}

/// Response to `muster ingress ls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct WebAddressesView {
    /// The account with a CA; `None` if only the cluster's own CA issues certificates.
    pub acme: Option<AcmeView>,
    /// All host names with their services, sorted by name.
    pub sites: Vec<SiteView>,
    /// Certificates that users have added.
    pub certificates: Vec<OwnCertificateView>,
    /// Why hosts do not serve sites completely, by the name of the host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub problems: BTreeMap<String, Vec<String>>,
    /// The host names of the dashboard, which hosts serve on the dashboard's own port. Their app is `muster`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dashboard: Vec<SiteView>,
}

/// An account with a CA, without keys.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct AcmeView {
    /// Email address; `None` if there is no account.
    pub email: Option<String>,
    /// URL of the authority's directory.
    pub directory: Option<String>,
    /// Program that changes DNS records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_command: Option<String>,
    /// Name of the DNS provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_provider: Option<String>,
    /// Wildcards whose certificates sites share.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub wildcards: BTreeSet<String>,
}

/// A host name that leads to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteView {
    /// The host name.
    pub host: String,
    /// The app.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// Where the site's certificate comes from.
    pub certificate: CertificateOrigin,
    /// Name of the CA that issued the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// When the certificate expires, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
    /// What is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Time of the next attempt to get a certificate, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<u64>,
    /// Why muster does not serve the site as configured: it belongs to another reverse proxy, a middleware or login
    /// server is missing, or a host is too old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withheld: Option<String>,
}

/// Where a certificate comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CertificateOrigin {
    /// There is none: the address uses HTTP.
    None,
    /// The service has its own certificate.
    Service,
    /// The cluster's CA.
    Local,
    /// A public CA, or another CA that supports ACME.
    Acme,
    /// A user has added the certificate.
    Own,
}

/// A certificate that a user has added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnCertificateView {
    /// The certificate's name in `muster ingress certificate rm`: the first host name.
    pub name: String,
    /// All host names.
    pub hosts: BTreeSet<String>,
    /// Name of the CA that issued the certificate.
    pub issuer: String,
    /// When the certificate expires, in seconds since 1970.
    pub expires: u64,
}

/// `muster ingress set`. Fields that are `None` keep their values. Failed orders are repeated at once.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SetAcme {
    /// Email address for the account.
    #[serde(default)]
    pub email: Option<String>,
    /// URL of the authority's directory.
    #[serde(default)]
    pub directory: Option<String>,
    /// Certificates in PEM that verify the CA's server.
    #[serde(default)]
    pub directory_ca: Option<String>,
    /// Account with the CA outside ACME.
    #[serde(default)]
    pub external: Option<ExternalAccount>,
    /// Program that changes DNS records; an empty one removes it. Only accepted from the host itself.
    #[serde(default)]
    pub dns_command: Option<String>,
    /// DNS provider, which replaces `dns_command`; one with an empty name removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_provider: Option<DnsProvider>,
    /// Domains whose sites share a wildcard certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wildcards: Option<Vec<String>>,
    /// Removes the settings. Existing certificates are used until they expire.
    #[serde(default)]
    pub off: bool,
}

impl fmt::Debug for SetAcme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("SetAcme").finish_non_exhaustive()
    }
}

/// An account with a CA outside ACME (external account binding).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExternalAccount {
    /// Id of the account's key.
    pub id: String,
    /// The key in Base64, with the alphabet for URLs.
    pub key: String,
}

/// Response to `muster ingress ca`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalAuthorityView {
    /// The CA's certificate in PEM.
    pub certificate: String,
    /// When the CA expires, in seconds since 1970.
    pub expires: u64,
    /// The CA's name constraints; `None` if it is valid for every name.
    #[serde(default)]
    pub permitted: Option<PermittedNames>,
    /// Names of sites and the dashboard that need the CA, but are outside its constraints. Empty for members.
    #[serde(default)]
    pub uncovered: Vec<String>,
}

/// What the cluster's ingress CA is valid for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PermittedNames {
    /// Domains, each with all names below it.
    pub domains: Vec<String>,
    /// Names without a dot, and nothing below them.
    pub names: Vec<String>,
    /// Ranges of addresses, such as `10.0.0.0/8`.
    pub networks: Vec<String>,
}

/// `muster ingress ca rotate`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RotateLocalAuthority {
    /// Domains, addresses and networks to permit, besides the local ones and those already in use.
    #[serde(default)]
    pub names: Vec<String>,
    /// Permits only `names`, and the loopback name and addresses.
    #[serde(default)]
    pub only: bool,
}

/// Response to [`RotateLocalAuthority`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalAuthorityRotated {
    /// The new CA.
    #[serde(flatten)]
    pub authority: LocalAuthorityView,
    /// Where the CA is stored.
    #[serde(flatten)]
    pub stored: StoredChanged,
}

/// `muster ingress certificate add`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddCertificate {
    /// The certificate in PEM, followed by the certificates of its CAs.
    pub certificate: String,
    /// The certificate's private key in PEM.
    pub key: String,
}

impl fmt::Debug for AddCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep keys out of logs.
        f.debug_struct("AddCertificate").finish_non_exhaustive()
    }
}

/// Response to [`AddCertificate`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateAdded {
    /// The certificate.
    #[serde(flatten)]
    pub certificate: OwnCertificateView,
    /// Where the certificate is stored.
    #[serde(flatten)]
    pub stored: StoredChanged,
}

/// `muster ingress certificate rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveCertificate {
    /// Name of the certificate.
    pub name: String,
}

async fn web_addresses(cx: RequestContext) -> Response {
    json(cx.backend.web_addresses().await.map(|all| {
        if !cx.permissions.is_member() {
            return all;
        }
        let sites = all.sites.into_iter().filter(|site| cx.permissions.sees(&site.app)).collect();
        WebAddressesView { sites, ..WebAddressesView::default() }
    }))
}

async fn local_authority(cx: RequestContext) -> Response {
    json(cx.backend.local_authority().await.map(|authority| match cx.permissions.is_member() {
        true => LocalAuthorityView { uncovered: Vec::new(), ..authority },
        false => authority,
    }))
}
