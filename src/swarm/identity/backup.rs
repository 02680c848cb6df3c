//! The part of an identity that is saved in a backup, and the identity of the first host of a restored cluster.
//!
//! That host has a new key, so it cannot be confused with a host that is still alive. Operators identify hosts only by
//! their keys. So the backup contains the key of the host that made it, and the new host also answers with that key,
//! but only to operators.

use std::fmt;
use std::sync::Arc;

use data_encoding::BASE64;
use rcgen::PublicKeyData;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde::{Deserialize, Serialize};

use super::authority::{BACKDATE_PERIOD, Subject};
use super::{HostKey, Identity, IdentityError, Inner, Succession, private, read_key};
use crate::subject::host_id_from_spki;
use crate::tls;
use muster_model::{HostId, WallSeconds};

/// Maximum number of keys of former hosts: one per restore, newest first. Operators who missed more restores need a new
/// invitation.
const FORMER_MAX: usize = 16;

/// The CA, and the keys by which operators identify the cluster. Secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct SavedKeys {
    authority: Succession,
    /// Key of the host that made the backup, then those of the former hosts for which it answers.
    #[serde(default)]
    hosts: Vec<String>,
}

impl fmt::Debug for SavedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep keys out of logs.
        f.debug_struct("SavedKeys").field("authority", &self.authority).finish_non_exhaustive()
    }
}

/// A former host for which this one answers operators.
pub(crate) struct FormerHost {
    pub(crate) id: HostId,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

impl Identity {
    /// Returns the part that is saved in a backup.
    pub fn saved_keys(&self) -> SavedKeys {
        let key = BASE64.encode(self.inner.key.serialized_der());
        let hosts = std::iter::once(key).chain(self.inner.former_hosts.iter().cloned());
        SavedKeys { authority: self.succession(), hosts: hosts.take(FORMER_MAX).collect() }
    }

    /// Creates the identity of a new host in the cluster of `saved`. Does not write it to disk.
    ///
    /// # Errors
    ///
    /// If keys are invalid or do not match each other.
    pub fn restored(saved: &SavedKeys, now: WallSeconds) -> Result<Self, IdentityError> {
        let (cluster, authority) = saved.authority.read().map_err(unusable)?;
        let key = HostKey::generate()?;
        let certificate = authority.sign(&key.0, &Subject::member(&cluster), now)?;
        let identity = Self::assemble(key, certificate, cluster, authority);
        let identity = identity.with_former_hosts(saved.hosts.clone());
        identity.check_keys().map_err(unusable)?;
        identity.former_hosts()?;
        Ok(identity)
    }

    /// Returns true if this host restored the cluster.
    pub fn is_restored(&self) -> bool {
        !self.inner.former_hosts.is_empty()
    }

    /// Returns this identity with the keys of former hosts for which it answers operators.
    pub(super) fn with_former_hosts(self, former_hosts: Vec<String>) -> Self {
        let inner = Arc::into_inner(self.inner).expect("it was created just now");
        Self { inner: Arc::new(Inner { former_hosts, ..inner }) }
    }

    /// Returns the former hosts for which this one answers operators. Their certificates are valid as long as its own.
    pub(crate) fn former_hosts(&self) -> Result<Vec<FormerHost>, IdentityError> {
        let Inner { cluster, certificate, authority, former_hosts, .. } = &*self.inner;
        let (begins, _) = tls::validity(certificate).unwrap_or_default();
        let issued_at = WallSeconds(begins + BACKDATE_PERIOD.as_secs());
        let [_, shown @ ..] = &self.chain()[..] else { return Ok(Vec::new()) };
        let hosts = former_hosts.iter().map(|text| {
            let key = read_key(text).map_err(unusable)?;
            let own_certificate = authority.sign(&key, &Subject::member(cluster), issued_at)?;
            let id = host_id_from_spki(&key.subject_public_key_info());
            let chain = std::iter::once(own_certificate).chain(shown.iter().cloned()).collect();
            Ok(FormerHost { id, key: private(&key), chain })
        });
        hosts.collect()
    }
}

/// Logs the cause of an error that a backup made by muster cannot have.
fn unusable(error: Box<dyn std::error::Error + Send + Sync>) -> IdentityError {
    tracing::warn!(error, "keys from a backup cannot be used");
    IdentityError::Crypto(rcgen::Error::CouldNotParseKeyPair)
}
