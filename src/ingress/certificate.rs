//! Parses certificates and private keys.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Parses a private key in PEM, and checks that it matches the first certificate of a chain.
///
/// # Errors
///
/// An error message for users.
pub fn with_key(
    chain: Vec<CertificateDer<'static>>,
    key: &str,
) -> Result<Arc<CertifiedKey>, String> {
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|error| match error {
        PemError::NoItemsFound => "there is no private key in PEM without a passphrase".to_owned(),
        other => format!("the private key is not valid PEM: {other}"),
    })?;
    let certified = CertifiedKey::from_der(chain, key, &muster_runtime::crypto::provider());
    certified.map(Arc::new).map_err(|error| match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            "the private key does not match the first certificate in the file".to_owned()
        }
        other => format!("the private key cannot be used: {other}"),
    })
}

/// Parses a certificate chain in PEM. It starts with the server's certificate.
///
/// # Errors
///
/// An error message for users if the chain is invalid or empty.
pub fn chain(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match all {
        Ok(all) if all.is_empty() => Err("there is no certificate in PEM".to_owned()),
        Ok(all) => Ok(all),
        Err(error) => Err(format!("the certificate is not valid PEM: {error}")),
    }
}

/// Parses the fields of a certificate.
///
/// # Errors
///
/// An error message for users.
pub fn fields(certificate: &[u8]) -> Result<X509Certificate<'_>, String> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, fields)| fields).map_err(|error| format!("the certificate is invalid: {error}"))
}

/// Returns the host names and addresses that a certificate is valid for.
pub fn names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|names| &names.value.general_names);
    names.filter_map(name).collect()
}

fn name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => match <[u8; 4]>::try_from(*bytes) {
            Ok(bytes) => Some(Ipv4Addr::from(bytes).to_string()),
            Err(_) => <[u8; 16]>::try_from(*bytes).ok().map(|ip| Ipv6Addr::from(ip).to_string()),
        },
        // Email addresses and others are no names of servers. The enum is from another crate.
        _ => None,
    }
}
