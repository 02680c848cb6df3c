//! Extracts the names, issuer and validity of certificates.

use rustls::pki_types::CertificateDer;
use x509_parser::time::ASN1Time;

use muster_ingress::certificate;
use muster_model::{Certificate, KeyPair, Ordered, WallSeconds};

/// Returns the first certificate in PEM, which is that of the server.
///
/// # Errors
///
/// An error message if there is none.
pub fn leaf(chain: &str) -> Result<CertificateDer<'static>, String> {
    certificate::chain(chain).map(|mut all| all.swap_remove(0))
}

/// Parses a certificate, and checks that its key matches.
///
/// # Errors
///
/// An error message for users.
pub fn parse(pair: KeyPair, ordered: Option<Ordered>) -> Result<Certificate, String> {
    let chain = certificate::chain(&pair.chain)?;
    let fields = certificate::fields(&chain[0])?;
    let names = certificate::names(&fields);
    if names.is_empty() {
        return Err("the certificate has no host names (`subjectAltName`)".to_owned());
    }
    let issuer = fields.issuer();
    let issuer = issuer.iter_organization().chain(issuer.iter_common_name()).next();
    let issuer = issuer.and_then(|name| name.as_str().ok()).unwrap_or("unknown").to_owned();
    let seconds = |time: ASN1Time| WallSeconds(u64::try_from(time.timestamp()).unwrap_or(0));
    let (begins, ends) =
        (seconds(fields.validity().not_before), seconds(fields.validity().not_after));
    certificate::with_key(chain, &pair.key)?;
    Ok(Certificate { pair, names, begins, ends, issuer, ordered })
}
