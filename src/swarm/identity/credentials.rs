//! Credentials of an operator on a machine that is not a member: a key generated there that never leaves it, its
//! certificate, and the certificate of the cluster's CA. Never contains the CA's private key.

use std::fmt;
use std::time::Duration;

use data_encoding::BASE64;
use rcgen::PublicKeyData;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use super::authority::{PublicKey, Subject};
use super::{HostKey, Identity, IdentityError, read_key};
use crate::subject::unit_of;
use crate::tls::{self, Bearer, BearerRole};
use muster_model::{HostId, Role, WallSeconds};

/// Lifetime of an operator certificate, which is renewed after half of it. Once expired, a new invitation is needed,
/// because somebody who was inactive that long may have left.
const CERTIFICATE_TTL: Duration = Duration::from_secs(90 * 24 * 3600);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// What an invited operator receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Grant {
    certificate: String,
    authority_certificate: String,
}

impl Identity {
    /// Issues an operator certificate for this Ed25519 key, valid from `now`.
    ///
    /// # Errors
    ///
    /// If the certificate cannot be created.
    pub fn grant(
        &self,
        public_key: [u8; 32],
        name: &str,
        role: Role,
        now: WallSeconds,
    ) -> Result<Grant, IdentityError> {
        self.grant_for(public_key, name, role, (now, CERTIFICATE_TTL))
    }

    pub(super) fn grant_for(
        &self,
        public_key: [u8; 32],
        name: &str,
        role: Role,
        (now, lifetime): (WallSeconds, Duration),
    ) -> Result<Grant, IdentityError> {
        let cluster = self.cluster();
        let subject = Subject { cluster, role: unit_of(role), name: Some(name), lifetime };
        let authority = &self.inner.authority;
        let certificate = authority.sign(&PublicKey(public_key), &subject, now)?;
        Ok(Grant {
            certificate: BASE64.encode(&certificate),
            authority_certificate: BASE64.encode(&authority.certificate),
        })
    }
}

/// The file format.
#[derive(Serialize, Deserialize)]
struct CredentialsFile {
    key: String,
    #[serde(flatten)]
    grant: Grant,
}

/// An operator's key and certificates. Whoever has them can act as the operator.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "CredentialsFile", into = "CredentialsFile")]
pub struct Credentials {
    key: HostKey,
    grant: Grant,
    certificate: CertificateDer<'static>,
    authority: CertificateDer<'static>,
    id: HostId,
    name: String,
    role: Role,
    cluster: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the key out of logs.
        f.debug_struct("Credentials")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}

impl Clone for Credentials {
    fn clone(&self) -> Self {
        let key = self.key.copy().expect("it was validated when the credentials were created");
        Self::new(key, self.grant.clone()).expect("it was derived from the same key before")
    }
}

impl TryFrom<CredentialsFile> for Credentials {
    type Error = BoxError;

    fn try_from(kept: CredentialsFile) -> Result<Self, BoxError> {
        Self::new(HostKey(read_key(&kept.key)?), kept.grant)
    }
}

impl From<Credentials> for CredentialsFile {
    fn from(credentials: Credentials) -> Self {
        let key = BASE64.encode(credentials.key.0.serialized_der());
        Self { key, grant: credentials.grant }
    }
}

impl Credentials {
    /// Combines `key` with its grant.
    pub(crate) fn new(key: HostKey, grant: Grant) -> Result<Self, BoxError> {
        let certificate = CertificateDer::from(BASE64.decode(grant.certificate.as_bytes())?);
        let authority = BASE64.decode(grant.authority_certificate.as_bytes())?.into();
        let Bearer { id, role: standing, public_key } = tls::bearer_of(&certificate, None)?;
        let BearerRole::Operator { role, name } = standing else {
            return Err("the certificate does not belong to an operator".into());
        };
        if public_key != *key.0.der_bytes() {
            return Err("the certificate belongs to another key".into());
        }
        let cluster = tls::cluster_of(&certificate)?;
        Ok(Self { key, grant, certificate, authority, id, name, role, cluster })
    }

    /// Returns the credentials with a new certificate.
    ///
    /// # Errors
    ///
    /// If the grant is invalid or for another key.
    pub fn renewed(&self, grant: Grant) -> Result<Self, BoxError> {
        Self::new(self.key.copy()?, grant)
    }

    /// Returns true if the certificate should be renewed.
    pub fn is_due(&self, now: WallSeconds) -> bool {
        tls::validity(&self.certificate)
            .is_none_or(|(begins, ends)| now.0 >= begins + ends.saturating_sub(begins) / 2)
    }

    /// Returns the expiry time of the certificate.
    pub fn ends(&self) -> WallSeconds {
        WallSeconds(tls::validity(&self.certificate).map_or(0, |(_, ends)| ends))
    }

    /// Returns the id of the key.
    pub fn id(&self) -> &HostId {
        &self.id
    }

    /// Returns the name from the invitation.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the operator's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Returns the id of its cluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the CA's certificate.
    pub(crate) fn authority(&self) -> &CertificateDer<'static> {
        &self.authority
    }

    /// Returns the key and certificates to present to members.
    pub(crate) fn certified_key(&self) -> Result<CertifiedKey, rustls::Error> {
        tls::certified_key(&self.key.private_key(), vec![self.certificate.clone()])
    }
}
