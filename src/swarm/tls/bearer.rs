//! Reads the bearer from a certificate. Does not verify the certificate.

use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error};
use x509_parser::oid_registry::Oid;
use x509_parser::x509::AttributeTypeAndValue;

use crate::subject::{NAME_OID, ROLE_MEMBER, host_id_from_spki, unit_of};
use muster_model::{HostId, Role};

/// The bearer of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bearer {
    /// Id derived from the key.
    pub(crate) id: HostId,
    /// The Ed25519 key.
    pub(crate) public_key: [u8; 32],
    /// Its role in the cluster.
    pub(crate) role: BearerRole,
}

/// Role of a certificate bearer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BearerRole {
    /// A host.
    Member,
    /// A person on a machine that is not a host.
    Operator {
        /// The operator's role.
        role: Role,
        /// Name from the invitation.
        name: String,
    },
}

/// Returns the validity period of a certificate, in seconds since 1970.
pub(crate) fn validity(certificate: &CertificateDer<'_>) -> Option<(u64, u64)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = |time: x509_parser::time::ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
    let dates = parsed.validity();
    Some((seconds(dates.not_before), seconds(dates.not_after)))
}

/// Returns the id derived from the certificate's key.
pub(crate) fn host_of(certificate: &CertificateDer<'_>) -> Result<HostId, Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    Ok(host_id_from_spki(&parsed.subject_public_key_info()))
}

/// Returns the bearer of a certificate. The subject must contain the bearer's id, a known role, and the `cluster` if
/// given.
pub(crate) fn bearer_of(
    certificate: &CertificateDer<'_>,
    cluster: Option<&str>,
) -> Result<Bearer, Error> {
    let id = host_of(certificate)?;
    let (_, parsed) =
        x509_parser::parse_x509_certificate(certificate).map_err(|_| bad_certificate())?;
    let subject = parsed.subject();
    let named = single_attribute(subject.iter_common_name()) == Some(id.as_str());
    let inside = cluster.is_none_or(|c| single_attribute(subject.iter_organization()) == Some(c));
    let key = parsed.public_key().subject_public_key.data.as_ref().try_into();
    let standing = match single_attribute(subject.iter_organizational_unit()) {
        Some(ROLE_MEMBER) => Some(BearerRole::Member),
        Some(word) => {
            let name = Oid::from(NAME_OID)
                .ok()
                .and_then(|oid| single_attribute(subject.iter_by_oid(&oid)));
            let role = Role::ALL.into_iter().find(|role| unit_of(*role) == word);
            let operator = role.zip(name);
            operator.map(|(role, name)| BearerRole::Operator { role, name: name.to_owned() })
        }
        None => None,
    };
    match (standing, key) {
        (Some(standing), Ok(public_key)) if named && inside => {
            Ok(Bearer { id, public_key, role: standing })
        }
        (_, _) => Err(Error::InvalidCertificate(CertificateError::InvalidPurpose)),
    }
}

/// Returns the cluster id in a certificate.
pub(crate) fn cluster_of(certificate: &CertificateDer<'_>) -> Result<String, Error> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(certificate).map_err(|_| bad_certificate())?;
    let cluster = single_attribute(parsed.subject().iter_organization()).map(str::to_owned);
    cluster.ok_or(Error::InvalidCertificate(CertificateError::InvalidPurpose))
}

/// Returns the text of an attribute that occurs exactly once.
fn single_attribute<'a>(
    mut found: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
) -> Option<&'a str> {
    let value = found.next()?.as_str().ok()?;
    found.next().is_none().then_some(value)
}

pub(super) fn bad_certificate() -> Error {
    Error::InvalidCertificate(CertificateError::BadEncoding)
}
