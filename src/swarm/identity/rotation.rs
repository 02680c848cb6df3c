//! Rotation of the cluster's CA: creating the next one, sending it to members, and adopting it.
//!
//! Once a host has the new CA, signatures of the old one are only valid for keys that were known at the
//! rotation. A stolen old key therefore cannot admit anybody.

use std::collections::BTreeSet;
use std::fmt;

use data_encoding::BASE64;
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use super::authority::{Authority, FORMER_MAX, Subject};
use super::{HostKey, Identity, IdentityError, cluster_of, read_key, unexpected};
use muster_model::{AuthorityId, HostId, WallSeconds};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A CA with its private key, as stored on disk and sent to joining hosts and members. Secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct Succession {
    authority_key: String,
    authority_certificate: String,
    /// The cluster id, or `None` if this is the cluster's first CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    #[serde(default = "one")]
    number: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    crosses: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    known: BTreeSet<HostId>,
}

fn one() -> u64 {
    1
}

impl fmt::Debug for Succession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the key out of logs.
        f.debug_struct("Succession").field("number", &self.number).finish_non_exhaustive()
    }
}

impl Succession {
    #[cfg(test)]
    pub(crate) fn read_id(&self) -> AuthorityId {
        self.read().unwrap().1.id()
    }

    /// Parses the cluster id and its CA.
    pub(super) fn read(&self) -> Result<(String, Authority), BoxError> {
        let der = |text: &String| -> Result<CertificateDer<'static>, BoxError> {
            Ok(BASE64.decode(text.as_bytes())?.into())
        };
        let certificate = der(&self.authority_certificate)?;
        let cluster = self.cluster.clone().unwrap_or_else(|| cluster_of(&certificate));
        let authority = Authority {
            key: read_key(&self.authority_key)?,
            certificate,
            number: self.number,
            cross_signed: self.crosses.iter().map(der).collect::<Result<_, _>>()?,
            former: self.former.iter().map(der).collect::<Result<_, _>>()?,
            known: self.known.clone(),
        };
        Ok((cluster, authority))
    }
}

impl Identity {
    /// Returns the id of the CA that this host uses.
    pub fn authority_id(&self) -> AuthorityId {
        self.inner.authority.id()
    }

    /// Returns the validity period of the CA's certificate, in seconds since 1970.
    pub fn authority_dates(&self) -> Option<(u64, u64)> {
        crate::tls::validity(&self.inner.authority.certificate)
    }

    /// Returns the CA with its key, to send to another member.
    pub fn succession(&self) -> Succession {
        let inner = &self.inner;
        let Authority { key, certificate, number, cross_signed, former, known } = &inner.authority;
        let base64 = |all: &[CertificateDer<'static>]| {
            all.iter().map(|der| BASE64.encode(der)).collect::<Vec<_>>()
        };
        Succession {
            authority_key: BASE64.encode(key.serialized_der()),
            authority_certificate: BASE64.encode(certificate),
            cluster: (*number > 1).then(|| inner.cluster.clone()),
            number: *number,
            crosses: base64(cross_signed),
            former: base64(former),
            known: known.clone(),
        }
    }

    /// Returns this host's identity under a newly created CA. Signatures of the old one stay valid for `known`.
    /// Does not write to disk.
    ///
    /// # Errors
    ///
    /// If keys or certificates cannot be created.
    pub fn rotated(
        &self,
        known: BTreeSet<HostId>,
        now: WallSeconds,
    ) -> Result<Self, IdentityError> {
        let known = known.into_iter().chain(self.inner.authority.known.iter().cloned()).collect();
        let next = self.inner.authority.successor(known, now)?;
        self.certified_by(next, now)
    }

    /// Returns this host's identity under a CA received from another member, or `None` if its own takes
    /// precedence. `local_hosts` are the keys known to this host. Does not write to disk.
    ///
    /// # Errors
    ///
    /// If it belongs to another cluster or is inconsistent.
    pub fn adopting(
        &self,
        succession: &Succession,
        local_hosts: BTreeSet<HostId>,
        now: WallSeconds,
    ) -> Result<Option<Self>, IdentityError> {
        let own = &self.inner.authority;
        let (cluster, mut next) = succession.read().map_err(unexpected)?;
        if cluster != self.inner.cluster {
            return Err(unexpected("the CA belongs to another cluster".into()));
        }
        if next.id() <= own.id() {
            return Ok(None);
        }
        if next.number == own.number {
            // Two CAs were created on the two sides of a partition. Keys that were admitted by ours in the
            // meantime stay valid.
            next.known.extend(local_hosts);
        }
        next.known.extend(own.known.iter().cloned());
        let ours = std::iter::once(&own.certificate).chain(&own.former);
        for certificate in ours {
            if !next.former.contains(certificate) && next.former.len() < FORMER_MAX {
                next.former.push(certificate.clone());
            }
        }
        self.certified_by(next, now).map(Some)
    }

    /// Returns this host's identity, certified by this CA.
    fn certified_by(&self, authority: Authority, now: WallSeconds) -> Result<Self, IdentityError> {
        let inner = &self.inner;
        let subject = Subject::member(&inner.cluster);
        let certificate = authority.sign(&inner.key, &subject, now)?;
        let key =
            HostKey(read_key(&BASE64.encode(inner.key.serialized_der())).map_err(unexpected)?);
        let identity = Self::assemble(key, certificate, inner.cluster.clone(), authority);
        identity.check_keys().map_err(unexpected)?;
        Ok(identity.with_former_hosts(inner.former_hosts.clone()))
    }
}
