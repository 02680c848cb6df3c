//! Certificates for sites, and the CAs that issue them. The cluster stores them, and only agents can read
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{KeyPair, WallSeconds};

/// An account with a CA that supports ACME (RFC 8555), such as Let's Encrypt.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// Email address of the person who is responsible.
    pub email: String,
    /// URL of the authority's directory.
    pub directory: String,
    /// Certificates in PEM that verify the CA's server. `None` means those of the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_ca: Option<String>,
    /// Program that changes DNS records. Installed on every host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_command: Option<String>,
    /// The provider whose DNS records lego changes. Replaces `dns_command`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_provider: Option<DnsProvider>,
    /// Wildcards such as `*.example.org`, whose certificates all sites below them share.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub wildcards: BTreeSet<String>,
    /// URL of the account.
    pub url: String,
    /// Its private key: PKCS #8 in Base64.
    pub key: String,
    /// Time of the last change by a user. Orders that failed earlier are repeated at once.
    pub changed: WallSeconds,
}

impl AcmeAccount {
    /// Returns true if the cluster can answer challenges with DNS records.
    pub fn has_dns(&self) -> bool {
        self.dns_command.is_some() || self.dns_provider.is_some()
    }
}

/// A DNS provider of lego with its credentials.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct DnsProvider {
    /// Its code in lego, such as `cloudflare`.
    pub name: String,
    /// The variables that lego needs for it.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// DNS servers with which lego finds the zone and checks records, as `HOST[:PORT]`; empty means the host's.
    #[serde(default)]
    pub resolvers: Vec<String>,
    /// Image of lego 4; `None` means the default.
    #[serde(default)]
    pub image: Option<String>,
}

impl fmt::Debug for AcmeAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep keys out of logs.
        f.debug_struct("AcmeAccount").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// The cluster's own ingress CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalAuthority {
    /// Common name in its certificate.
    pub subject: String,
    /// Its certificate and key.
    #[serde(flatten)]
    pub pair: KeyPair,
    /// When the certificate expires.
    pub ends: WallSeconds,
}

/// How the cluster proves to a CA that it controls a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Proof {
    /// With a page on port 80 (HTTP-01).
    Http,
    /// With a certificate on port 443 (TLS-ALPN-01).
    Tls,
    /// With a DNS record (DNS-01).
    Dns,
}

/// A certificate for sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The certificate and its key.
    #[serde(flatten)]
    pub pair: KeyPair,
    /// Host names in lower case. `*.example.org` covers every name with exactly one more label.
    pub names: BTreeSet<String>,
    /// Start of its validity.
    pub begins: WallSeconds,
    /// When it expires.
    pub ends: WallSeconds,
    /// Name of the CA that issued it.
    pub issuer: String,
    /// How muster ordered it; `None` for those that a user added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered: Option<Ordered>,
}

/// How a certificate was ordered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ordered {
    /// URL of the authority's directory.
    pub directory: String,
    /// The proof that the CA accepted.
    pub proof: Proof,
}

/// What the cluster stores under a host name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CertificateEntry {
    /// The certificate, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<Certificate>,
    /// Why the last order failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<OrderFailure>,
}

/// A failed order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderFailure {
    /// Number of failures in a row.
    pub times: u32,
    /// Time of the last one.
    pub at: WallSeconds,
    /// Earliest time of the next attempt.
    pub retry: WallSeconds,
    /// Why it failed.
    pub reason: String,
}
