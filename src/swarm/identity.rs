//! Identity of a host: an Ed25519 key generated on the host, and a certificate for it from the cluster's own CA.
//!
//! Every member has the CA's private key, so any member can admit a host, and no member is indispensable. The
//! key is only sent to hosts that present a valid token, and to members when the CA is rotated. A host
//! certificate is valid for thirty days, and the host renews it itself after half that time: it holds the CA's
//! key, so a request to another host would prove nothing. Membership ends when the cluster [rejects a
//! host](super::Transport::set_refused), not when a certificate expires.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use rcgen::{KeyPair, PKCS_ED25519, PublicKeyData, SigningKey};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

use super::clock;
use super::subject::host_id_from_spki;
use super::tls::Trust;
use crate::store::encryption::recovery_hint;
use muster_model::{HostId, WallSeconds, sha256_hex};

mod authority;
mod backup;
mod credentials;
mod deploy_token;
mod file;
mod rotation;

pub(super) use self::backup::FormerHost;
pub use self::backup::SavedKeys;
pub use self::deploy_token::DeployToken;
pub use self::rotation::Succession;
use authority::{Authority, BACKDATE_PERIOD, PublicKey, Subject};
pub use credentials::{Credentials, Grant};
use file::FORMAT_ENCRYPTED;
pub(super) use file::key_file;

/// Lifetime of a host certificate, which is renewed after half of it.
pub(super) const HOST_CERTIFICATE_TTL: Duration = Duration::from_secs(30 * 24 * 3600);
/// Why the identity cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file could not be read or written. The previous file, if any, is unchanged.
    #[error("cannot {doing} `{path}`")]
    File {
        /// `read` or `write`.
        doing: &'static str,
        /// Which file.
        path: PathBuf,
        /// The cause.
        #[source]
        cause: std::io::Error,
    },
    /// The file has invalid content.
    #[error("`{path}` does not contain a valid identity")]
    Broken {
        /// Which file.
        path: PathBuf,
        /// The cause.
        #[source]
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The file was encrypted with another key.
    #[error("the state key in `{key_file}` does not decrypt `{path}`")]
    Locked {
        /// Which file.
        path: PathBuf,
        /// File with the key that was tried.
        key_file: PathBuf,
    },
    /// The file was written by a newer version of muster.
    #[error(
        "`{path}` was written by a newer muster (format {format}, this version supports up to \
         {FORMAT_ENCRYPTED})"
    )]
    Newer {
        /// Which file.
        path: PathBuf,
        /// The file's format version.
        format: u32,
    },
    /// The host already has an identity, which was not changed.
    #[error("this host already has an identity in `{path}`")]
    Exists {
        /// Which file.
        path: PathBuf,
    },
    /// A key or certificate could not be created or used.
    #[error("cannot create or use a key or certificate")]
    Crypto(#[from] rcgen::Error),
}

impl IdentityError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Self::File { .. } => "check that the data directory exists and is writable",
            Self::Broken { .. } => {
                "restore the file from a backup, or delete it and join the host again"
            }
            Self::Locked { path, .. } => {
                return Some(recovery_hint(path.parent().unwrap_or(path)));
            }
            Self::Newer { .. } => "start the newer muster version on this host",
            Self::Exists { .. } => {
                "the host already belongs to a cluster; run `muster host ls` to see its hosts"
            }
            Self::Crypto(_) => return None,
        };
        Some(hint.to_owned())
    }
}

/// The identity of this host. Cheap to clone.
#[derive(Clone)]
pub struct Identity {
    inner: Arc<Inner>,
}

struct Inner {
    host: HostId,
    cluster: String,
    key: KeyPair,
    certificate: CertificateDer<'static>,
    authority: Authority,
    /// Keys of former hosts for which this one answers operators after a restore.
    former_hosts: Vec<String>,
}

/// What a joining host receives, besides the agent's own data.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Admission {
    certificate: String,
    #[serde(flatten)]
    succession: Succession,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep keys out of logs.
        f.debug_struct("Identity")
            .field("host", &self.inner.host)
            .field("cluster", &self.inner.cluster)
            .finish_non_exhaustive()
    }
}

impl Identity {
    /// Creates a new cluster with this host as its first member. Certificates are valid from `now`. Does not write to
    /// disk.
    ///
    /// # Errors
    ///
    /// If no key can be generated.
    pub fn make(now: WallSeconds) -> Result<Self, IdentityError> {
        let authority = Authority::generate(now)?;
        let key = HostKey::generate()?;
        let cluster = cluster_of(&authority.certificate);
        let certificate = authority.sign(&key.0, &Subject::member(&cluster), now)?;
        Ok(Self::assemble(key, certificate, cluster, authority))
    }

    /// Returns the id of this host.
    pub fn host(&self) -> &HostId {
        &self.inner.host
    }

    /// Returns the cluster id: the first 16 hexadecimal digits of the SHA-256 of its first CA's certificate.
    pub fn cluster(&self) -> &str {
        &self.inner.cluster
    }

    /// Returns the SHA-256 of the CA's certificate, which join tokens contain.
    pub fn pin(&self) -> [u8; 32] {
        digest(&self.inner.authority.certificate)
    }

    /// Returns the CAs whose signatures are trusted.
    pub(super) fn trust(&self) -> Result<Trust, rustls::Error> {
        let Authority { certificate, former, known, .. } = &self.inner.authority;
        Trust::new(&self.inner.cluster, certificate, former, known.clone())
    }

    /// Returns the certificate chain of this host: its certificate, the CA's, and the cross-signed certificates that
    /// link former CAs to the current CA.
    pub(super) fn chain(&self) -> Vec<CertificateDer<'static>> {
        let Authority { certificate, cross_signed, .. } = &self.inner.authority;
        let shown = [&self.inner.certificate, certificate].into_iter().chain(cross_signed);
        shown.cloned().collect()
    }

    /// Returns this host's private key for TLS.
    pub(super) fn private_key(&self) -> PrivateKeyDer<'static> {
        private(&self.inner.key)
    }

    /// Derives a secret that stays the same across restarts and that no other host can compute.
    pub(super) fn derived_secret(&self, purpose: &str) -> [u8; 32] {
        let mut bytes = purpose.as_bytes().to_vec();
        bytes.push(0);
        bytes.extend_from_slice(self.inner.key.serialized_der());
        digest(&bytes)
    }

    /// Returns the identity with a new certificate if the old certificate has passed half of its lifetime or its dates
    /// are implausible. Returns `None` if the old certificate is still good, or if the time is unknown.
    ///
    /// # Errors
    ///
    /// If the certificate cannot be created.
    pub fn renewed(&self, now: WallSeconds) -> Result<Option<Self>, IdentityError> {
        let Some(now) = clock::plausible_time(now) else { return Ok(None) };
        let inner = &self.inner;
        let due = super::tls::validity(&inner.certificate).is_none_or(|(begins, ends)| {
            let lifetime = ends.saturating_sub(begins);
            let longest = (HOST_CERTIFICATE_TTL + BACKDATE_PERIOD).as_secs();
            now.0 < begins || now.0 >= begins + lifetime / 2 || lifetime > longest
        });
        if !due {
            return Ok(None);
        }
        let subject = Subject::member(&inner.cluster);
        let certificate = inner.authority.sign(&inner.key, &subject, now)?;
        let again = Admission { certificate: BASE64.encode(&certificate), ..self.to_admission() };
        let key =
            HostKey(read_key(&BASE64.encode(inner.key.serialized_der())).map_err(unexpected)?);
        let renewed = Self::from_admission(key, &again).map_err(unexpected)?;
        Ok(Some(renewed.with_former_hosts(inner.former_hosts.clone())))
    }

    /// Issues a member certificate for this Ed25519 key, valid from `now`. The host's request influences nothing but
    /// the key.
    pub(super) fn admit(
        &self,
        public_key: [u8; 32],
        now: WallSeconds,
    ) -> Result<Admission, IdentityError> {
        let subject = Subject::member(&self.inner.cluster);
        let certificate = self.inner.authority.sign(&PublicKey(public_key), &subject, now)?;
        Ok(Admission { certificate: BASE64.encode(&certificate), ..self.to_admission() })
    }

    fn to_admission(&self) -> Admission {
        let certificate = BASE64.encode(&self.inner.certificate);
        Admission { certificate, succession: self.succession() }
    }

    /// Returns the identity of a host with `key` after its admission, or from disk.
    pub(super) fn from_admission(
        key: HostKey,
        admission: &Admission,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let certificate = CertificateDer::from(BASE64.decode(admission.certificate.as_bytes())?);
        let (cluster, authority) = admission.succession.read()?;
        let identity = Self::assemble(key, certificate, cluster, authority);
        identity.check_keys()?;
        Ok(identity)
    }

    fn assemble(
        key: HostKey,
        certificate: CertificateDer<'static>,
        cluster: String,
        authority: Authority,
    ) -> Self {
        let host = key.host();
        let former_hosts = Vec::new();
        let inner = Inner { host, cluster, key: key.0, certificate, authority, former_hosts };
        Self { inner: Arc::new(inner) }
    }

    /// Checks that the keys match the certificates.
    fn check_keys(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let inner = &self.inner;
        if super::tls::host_of(&inner.certificate)? != inner.host {
            return Err("the certificate belongs to another key".into());
        }
        let authority = rustls::server::ParsedCertificate::try_from(&inner.authority.certificate)?;
        if *authority.subject_public_key_info() != *inner.authority.key.subject_public_key_info() {
            return Err("the CA's certificate belongs to another key".into());
        }
        Ok(())
    }
}

/// Key of a host that is not a member yet.
pub(super) struct HostKey(KeyPair);

impl HostKey {
    pub(super) fn generate() -> Result<Self, IdentityError> {
        Ok(Self(KeyPair::generate_for(&PKCS_ED25519)?))
    }

    /// Returns the public key (32 bytes).
    pub(super) fn public_key(&self) -> &[u8] {
        self.0.der_bytes()
    }

    pub(super) fn host(&self) -> HostId {
        host_id_from_spki(&self.0.subject_public_key_info())
    }

    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, IdentityError> {
        Ok(self.0.sign(message)?)
    }

    /// Returns the private key for TLS.
    fn private_key(&self) -> PrivateKeyDer<'static> {
        private(&self.0)
    }

    fn copy(&self) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Self(read_key(&BASE64.encode(self.0.serialized_der()))?))
    }
}

/// Returns the id of the cluster whose first CA has this certificate.
fn cluster_of(authority: &CertificateDer<'_>) -> String {
    sha256_hex(authority)[..16].to_owned()
}

/// Returns the id of the host with this Ed25519 key.
pub(super) fn host_id_from_key(public_key: [u8; 32]) -> HostId {
    host_id_from_spki(&PublicKey(public_key).subject_public_key_info())
}

fn private(key: &KeyPair) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(key.serialized_der().to_vec()).into()
}

/// Converts an error that cannot occur for a validated identity.
fn unexpected(error: Box<dyn std::error::Error + Send + Sync>) -> IdentityError {
    tracing::error!(error, "bug: this host's own key cannot be used");
    IdentityError::Crypto(rcgen::Error::CouldNotParseKeyPair)
}

fn read_key(text: &str) -> Result<KeyPair, Box<dyn std::error::Error + Send + Sync>> {
    let der = BASE64.decode(text.as_bytes())?;
    let der = PrivatePkcs8KeyDer::from(der);
    Ok(KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519)?)
}

fn digest(bytes: &[u8]) -> [u8; 32] {
    use sha2::Digest as _;
    sha2::Sha256::digest(bytes).into()
}

#[cfg(test)]
mod tests;
