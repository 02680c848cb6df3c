//! The cluster's CA, and the certificates it signs. Uses no clock and stores nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, PublicKeyData,
};
use rustls::pki_types::CertificateDer;

use super::HOST_CERTIFICATE_TTL;
use crate::subject::{NAME_OID, ROLE_MEMBER, host_id_from_spki};
use muster_model::{AuthorityId, HostId, WallSeconds, sha256_hex};

/// Certificates are backdated by this much, to tolerate clock differences between hosts.
pub(super) const BACKDATE_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Lifetime of the CA's certificate. Nobody checks it: the certificate is trusted by its hash.
const AUTHORITY_TTL: Duration = Duration::from_secs(40 * 365 * 24 * 3600);
/// Maximum number of former CAs to keep. A host that was offline for more rotations has to join again.
pub(super) const FORMER_MAX: usize = 16;
/// Subject of every CA. It must never change, as it has to equal the issuer in host certificates.
const AUTHORITY_NAME: &str = "muster cluster authority";

/// The cluster's CA. Whoever has its key can admit hosts.
pub(super) struct Authority {
    pub(super) key: KeyPair,
    /// Its self-signed certificate.
    pub(super) certificate: CertificateDer<'static>,
    /// Its number: 1 for the first, plus one with each rotation.
    pub(super) number: u64,
    /// Cross-signed certificates: this CA's certificate signed by its predecessor, then the predecessor's signed
    /// by the one before, and so on. They let a host that only knows an older CA trust this one.
    pub(super) cross_signed: Vec<CertificateDer<'static>>,
    /// Former CAs, newest first. Their signatures are only valid for the keys in `known`.
    pub(super) former: Vec<CertificateDer<'static>>,
    /// Hosts and operators that existed when the former CA was replaced.
    pub(super) known: BTreeSet<HostId>,
}

/// Subject of a certificate, besides the id.
pub(super) struct Subject<'a> {
    pub(super) cluster: &'a str,
    pub(super) role: &'a str,
    /// Name of an operator.
    pub(super) name: Option<&'a str>,
    pub(super) lifetime: Duration,
}

impl<'a> Subject<'a> {
    /// Returns the subject of a host.
    pub(super) fn member(cluster: &'a str) -> Self {
        Self { cluster, role: ROLE_MEMBER, name: None, lifetime: HOST_CERTIFICATE_TTL }
    }
}

/// An Ed25519 public key.
pub(super) struct PublicKey(pub(super) [u8; 32]);

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &PKCS_ED25519
    }
}

impl Authority {
    pub(super) fn generate(now: WallSeconds) -> Result<Self, rcgen::Error> {
        let key = KeyPair::generate_for(&PKCS_ED25519)?;
        let mut params = Self::params();
        set_validity(&mut params, now, AUTHORITY_TTL);
        let certificate = params.self_signed(&key)?.der().clone();
        let (cross_signed, former, known) = (Vec::new(), Vec::new(), BTreeSet::new());
        Ok(Self { key, certificate, number: 1, cross_signed, former, known })
    }

    /// Creates the next CA. Signatures of this one stay valid only for the keys in `known`.
    pub(super) fn successor(
        &self,
        known: BTreeSet<HostId>,
        now: WallSeconds,
    ) -> Result<Self, rcgen::Error> {
        let generated = Self::generate(now)?;
        let mut params = Self::params();
        // The old CA signs the new one.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        set_validity(&mut params, now, AUTHORITY_TTL);
        let issuer = Issuer::new(Self::params(), &self.key);
        let cross = params.signed_by(&generated.key, &issuer)?.der().clone();
        let before = |first: CertificateDer<'static>, rest: &[CertificateDer<'static>]| {
            std::iter::once(first).chain(rest.iter().cloned()).take(FORMER_MAX).collect()
        };
        Ok(Self {
            number: self.number + 1,
            cross_signed: before(cross, &self.cross_signed),
            former: before(self.certificate.clone(), &self.former),
            known,
            ..generated
        })
    }

    pub(super) fn id(&self) -> AuthorityId {
        AuthorityId { number: self.number, fingerprint: sha256_hex(&self.certificate) }
    }

    fn params() -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, AUTHORITY_NAME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        params
    }

    /// Signs a certificate for this key, with the id derived from it and the data in `subject`.
    pub(super) fn sign(
        &self,
        key: &impl PublicKeyData,
        subject: &Subject<'_>,
        now: WallSeconds,
    ) -> Result<CertificateDer<'static>, rcgen::Error> {
        let Subject { cluster, role, name, lifetime } = *subject;
        let host = host_id_from_spki(&key.subject_public_key_info());
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, host.as_str());
        params.distinguished_name.push(DnType::OrganizationName, cluster);
        params.distinguished_name.push(DnType::OrganizationalUnitName, role);
        if let Some(name) = name {
            params.distinguished_name.push(DnType::CustomDnType(NAME_OID.to_vec()), name);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        // An operator is never a TLS server.
        if role == ROLE_MEMBER {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        set_validity(&mut params, now, lifetime);
        let issuer = Issuer::new(Self::params(), &self.key);
        Ok(params.signed_by(key, &issuer)?.der().clone())
    }
}

fn set_validity(params: &mut CertificateParams, now: WallSeconds, lifetime: Duration) {
    let now = Duration::from_secs(now.0);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(BACKDATE_PERIOD);
    params.not_after = epoch + now + lifetime;
}
