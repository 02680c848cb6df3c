//! Reads what all hosts share: the account, the cluster's CA, and certificates with their keys.

use std::collections::BTreeSet;

use crate::apps::stored::managed::decode;
use crate::cluster::Cluster;
use muster_api::ApiError;
use muster_certificates::ca::is_due;
use muster_logic::ingress::certificates::Entries;
use muster_logic::state::State;
use muster_model::{
    AcmeAccount, CertificateEntry, LocalAuthority, StoredKind, StoredName, WallSeconds,
};

/// Name of the [`AcmeAccount`].
const ACCOUNT: &str = "acme";
/// Name of the [`LocalAuthority`].
const AUTHORITY: &str = "authority";

/// Contents in Base64; `None` while a part has not arrived yet.
pub(super) type EncodedObjects = Vec<(StoredName, Option<String>)>;

/// What the cluster stores.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoredCertificates {
    pub(super) account: Option<AcmeAccount>,
    pub(super) authority: Option<LocalAuthority>,
    pub(super) entries: Entries,
    /// What has not arrived completely.
    pub(super) missing: BTreeSet<StoredName>,
}

/// Returns the contents, to be read outside the core's task.
pub(super) fn encoded_objects(state: &State) -> EncodedObjects {
    let is_ours =
        |name: &&StoredName| matches!(name.kind, StoredKind::Ingress | StoredKind::Certificate);
    let names = state.stored().map(|(name, _)| name).filter(is_ours);
    names.map(|name| (name.clone(), state.stored_text(name))).collect()
}

pub(super) fn account() -> StoredName {
    StoredName { kind: StoredKind::Ingress, name: ACCOUNT.to_owned() }
}

/// Returns the name of the cluster's CA.
pub(super) fn authority() -> StoredName {
    StoredName { kind: StoredKind::Ingress, name: AUTHORITY.to_owned() }
}

/// Returns the name of the certificate for a host name.
pub(super) fn certificate(host: &str) -> StoredName {
    StoredName { kind: StoredKind::Certificate, name: host.to_owned() }
}

impl StoredCertificates {
    pub(super) fn read(texts: &EncodedObjects) -> Self {
        let mut stored = Self::default();
        for (name, text) in texts {
            let Some(text) = text else {
                stored.missing.insert(name.clone());
                continue;
            };
            match (name.kind, name.name.as_str()) {
                (StoredKind::Certificate, host) => {
                    stored.entries.extend(decode(text).map(|entry| (host.to_owned(), entry)));
                }
                (_, ACCOUNT) => stored.account = decode(text),
                (_, AUTHORITY) => stored.authority = decode(text),
                // Of a newer version.
                (_, _) => {}
            }
        }
        stored
    }

    /// Returns true if the cluster has no CA, or it expires soon. One that is still being received counts.
    pub(super) fn needs_authority(&self, now: WallSeconds) -> bool {
        !self.missing.contains(&authority()) && is_due(self.authority.as_ref(), now)
    }

    /// Reads everything that a host knows.
    pub(super) async fn load(cluster: &Cluster) -> Result<Self, ApiError> {
        Ok(Self::read(&cluster.core.query(|core| encoded_objects(core.state())).await?))
    }
}

/// Reads one entry of a certificate.
pub(super) fn entry(state: &State, name: &StoredName) -> Option<CertificateEntry> {
    decode(&state.stored_text(name)?)
}
