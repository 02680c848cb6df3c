//! Chooses the certificate for a connection.

pub(crate) mod passthrough;
pub(crate) mod proxy_protocol;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, PoisonError, RwLock};

use muster_model::{Challenge, KeyPair};
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ServerConfig, version};
use sha2::{Digest, Sha256};

use crate::certificate;

/// The protocol in which CAs ask for a challenge (RFC 8737).
pub(crate) const ALPN_ACME: &[u8] = b"acme-tls/1";
const PROTOCOLS: [&[u8]; 3] = [b"h2", b"http/1.1", ALPN_ACME];

/// The certificates of all sites.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    current: RwLock<CertificateSet>,
}

#[derive(Debug, Default)]
struct CertificateSet {
    /// By name. Those of `*.example.org` are under that name.
    by_name: HashMap<String, Arc<CertifiedKey>>,
    /// For clients that do not name a host.
    fallback: Option<Arc<CertifiedKey>>,
    /// Certificates that answer challenges, by name.
    challenges: HashMap<String, Arc<CertifiedKey>>,
}

impl Certificates {
    /// Returns the settings for accepting connections with these certificates.
    ///
    /// # Errors
    ///
    /// If the cryptographic library rejects them.
    pub(crate) fn config(self: &Arc<Self>) -> Result<Arc<ServerConfig>, rustls::Error> {
        let provider = muster_runtime::crypto::provider();
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_protocol_versions(&[&version::TLS13, &version::TLS12])?;
        let resolver: Arc<dyn ResolvesServerCert> = Arc::<Self>::clone(self);
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = PROTOCOLS.iter().map(|name| name.to_vec()).collect();
        // Without a ticket, each connection of a browser takes a full handshake.
        config.ticketer = ring::Ticketer::new()?;
        Ok(Arc::new(config))
    }

    /// Replaces all certificates. The first one wins for a name that several cover. Returns what is wrong; a
    /// certificate with an error is left out.
    pub(crate) fn set(&self, certificates: &[KeyPair]) -> Vec<String> {
        let mut problems = Vec::new();
        let (mut by_name, mut first) = (HashMap::new(), None);
        for pair in certificates {
            match parse_certified_key(pair) {
                Ok((key, names)) => {
                    first.get_or_insert_with(|| Arc::clone(&key));
                    for name in names {
                        by_name.entry(name).or_insert_with(|| Arc::clone(&key));
                    }
                }
                Err(reason) => problems.push(format!("a certificate is invalid: {reason}")),
            }
        }
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        (current.by_name, current.fallback) = (by_name, first);
        problems
    }

    /// Replaces all answers to challenges.
    pub(crate) fn set_challenges(&self, challenges: &[Challenge]) -> Vec<String> {
        let mut problems = Vec::new();
        let mut proofs = HashMap::new();
        for challenge in challenges {
            match challenge_certificate(challenge) {
                Ok(key) => _ = proofs.insert(challenge.host.clone(), key),
                Err(reason) => problems.push(format!("cannot answer a challenge: {reason}")),
            }
        }
        self.current.write().unwrap_or_else(PoisonError::into_inner).challenges = proofs;
        problems
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        let Some(name) = hello.server_name().map(str::to_ascii_lowercase) else {
            return current.fallback.clone();
        };
        if hello.alpn().is_some_and(|mut names| names.any(|name| name == ALPN_ACME)) {
            return current.challenges.get(&name).cloned();
        }
        let wildcard = || Some(format!("*.{}", name.split_once('.')?.1));
        let found = current.by_name.get(&name).or_else(|| current.by_name.get(&wildcard()?));
        found.cloned()
    }
}

/// Parses a certificate and its key. Also returns the names that it is valid for.
fn parse_certified_key(pair: &KeyPair) -> Result<(Arc<CertifiedKey>, BTreeSet<String>), String> {
    let chain = certificate::chain(&pair.chain)?;
    let names = certificate::names(&certificate::fields(&chain[0])?);
    Ok((certificate::with_key(chain, &pair.key)?, names))
}

/// Creates the certificate that proves control over a name (RFC 8737, section 3).
fn challenge_certificate(challenge: &Challenge) -> Result<Arc<CertifiedKey>, String> {
    let answer = Sha256::digest(challenge.answer.as_bytes());
    let key = rcgen::KeyPair::generate().map_err(|error| error.to_string())?;
    let params = rcgen::CertificateParams::new(vec![challenge.host.clone()]);
    let mut params = params.map_err(|error| error.to_string())?;
    params.custom_extensions = vec![rcgen::CustomExtension::new_acme_identifier(&answer)];
    let certificate = params.self_signed(&key).map_err(|error| error.to_string())?;
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let key = ring::sign::any_supported_type(&key).map_err(|error| error.to_string())?;
    Ok(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], key)))
}
