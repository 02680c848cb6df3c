//! Verifies certificates of clients, of servers, and of the issuer of a token.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use tokio::sync::watch;

use super::bearer::{Bearer, BearerRole, bad_certificate, bearer_of, validity};
use super::{TlsContext, algorithms, provider, server_name_for};
use crate::clock;
use muster_model::{HostId, WallSeconds};

/// Implements the checks of handshake signatures, which are the same for all verifiers.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            rustls::crypto::verify_tls12_signature(message, cert, dss, &algorithms())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            rustls::crypto::verify_tls13_signature(message, cert, dss, &algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
        }
    };
}

/// What is known about hosts and operators besides their certificates.
#[derive(Debug, Clone, Default)]
pub(crate) struct Members {
    /// Members, which are accepted whatever the dates of their certificates.
    pub(crate) known: BTreeSet<HostId>,
    /// Removed hosts and operators, which are rejected despite valid certificates.
    pub(crate) revoked: BTreeSet<HostId>,
}

/// The CAs whose signatures are trusted.
#[derive(Debug, Clone)]
pub(crate) struct Trust {
    cluster: String,
    current: Roots,
    /// Former CAs, which are trusted for these keys only.
    former: Option<(Roots, Arc<BTreeSet<HostId>>)>,
}

/// Authorities, as roots for server and client verification.
#[derive(Debug, Clone)]
struct Roots {
    store: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Roots {
    fn new(authorities: &[CertificateDer<'static>]) -> Result<Self, Error> {
        let mut store = RootCertStore::empty();
        for authority in authorities {
            store.add(authority.clone())?;
        }
        let store = Arc::new(store);
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&store), provider())
            .build()
            .map_err(|error| Error::General(error.to_string()))?;
        Ok(Self { store, clients })
    }
}

impl Trust {
    /// Trusts this CA of `cluster`, and the `former` ones for the keys in `known`.
    pub(crate) fn new(
        cluster: &str,
        authority: &CertificateDer<'static>,
        former: &[CertificateDer<'static>],
        known: BTreeSet<HostId>,
    ) -> Result<Self, Error> {
        let current = Roots::new(std::slice::from_ref(authority))?;
        let former = match former {
            [] => None,
            former => Some((Roots::new(former)?, Arc::new(known))),
        };
        Ok(Self { cluster: cluster.to_owned(), current, former })
    }

    /// Runs `check` with the current CA, then with former ones if they are still trusted for this key.
    fn verify_with<T>(
        &self,
        certificate: &CertificateDer<'_>,
        check: impl Fn(&Roots) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let judged = check(&self.current);
        let Some((roots, known)) = self.former.as_ref().filter(|_| judged.is_err()) else {
            return judged;
        };
        let id = bearer_of(certificate, None)?.id;
        if known.contains(&id) { check(roots) } else { judged }
    }
}

/// Accepts members of this cluster, and as clients also operators.
#[derive(Debug)]
pub(super) struct MemberVerifier {
    trust: watch::Receiver<Trust>,
    members: watch::Receiver<Members>,
    /// Certificate CAs announced to clients. The names are the same for every CA.
    hints: Vec<DistinguishedName>,
}

impl MemberVerifier {
    pub(super) fn new(context: &TlsContext) -> Self {
        let TlsContext { trust, certificates: _, members, clock: _ } = context;
        let hints = trust.borrow().current.clients.root_hint_subjects().to_vec();
        Self { trust: trust.clone(), members: members.clone(), hints }
    }

    /// Returns the time for checking a certificate; one within its validity period if its dates do not matter.
    fn time(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Result<UnixTime, Error> {
        let (begins, not_after) = validity(certificate).ok_or_else(bad_certificate)?;
        let Bearer { id, role, public_key: _ } = bearer_of(certificate, None)?;
        let time = clock::plausible_time(WallSeconds(now.as_secs()));
        if time.is_some_and(|now| begins <= now.0 && now.0 <= not_after) {
            return Ok(now);
        }
        let is_known = role == BearerRole::Member && self.members.borrow().known.contains(&id);
        if time.is_some() && !is_known {
            return Ok(now);
        }
        tracing::warn!(
            %id, now = now.as_secs(), begins, not_after,
            "the certificate is not valid at this time: the peer's clock or ours is wrong"
        );
        Ok(UnixTime::since_unix_epoch(Duration::from_secs(begins)))
    }

    /// Checks what the signature does not prove: that the bearer belongs to this cluster and was not removed.
    fn check_membership(
        &self,
        certificate: &CertificateDer<'_>,
        cluster: &str,
    ) -> Result<Bearer, Error> {
        let bearer = bearer_of(certificate, Some(cluster))?;
        if self.members.borrow().revoked.contains(&bearer.id) {
            return Err(Error::InvalidCertificate(CertificateError::Revoked));
        }
        Ok(bearer)
    }
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trust = self.trust.borrow().clone();
        let at = self.time(end_entity, now)?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let all = algorithms().all;
        trust.verify_with(end_entity, |roots| {
            let roots = &roots.store;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, at, all)
        })?;
        let Bearer { id, role, public_key: _ } =
            self.check_membership(end_entity, &trust.cluster)?;
        let right = match server_name {
            ServerName::DnsName(name) => name.as_ref() == server_name_for(&id),
            // `ServerName` is non-exhaustive. Other variants never name a host.
            _ => false,
        };
        if role != BearerRole::Member {
            return Err(Error::InvalidCertificate(CertificateError::InvalidPurpose));
        }
        if !right {
            return Err(Error::General(format!("the address belongs to another host: `{id}`")));
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for MemberVerifier {
    /// A joining host has no certificate. TLS requests it before the protocol is known, so [`super::protocol`] checks
    /// afterwards which protocol is allowed.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let trust = self.trust.borrow().clone();
        let at = self.time(end_entity, now)?;
        let verified = trust.verify_with(end_entity, |roots| {
            roots.clients.verify_client_cert(end_entity, intermediates, at)
        })?;
        self.check_membership(end_entity, &trust.cluster)?;
        Ok(verified)
    }

    verify_signatures!();
}

/// Accepts a member of the cluster whose CA has the pinned hash.
#[derive(Debug)]
pub(crate) struct PinVerifier {
    pin: [u8; 32],
    /// A host with another CA answered.
    mismatch: AtomicBool,
}

impl PinVerifier {
    pub(crate) fn new(pin: [u8; 32]) -> Self {
        Self { pin, mismatch: AtomicBool::new(false) }
    }

    /// Returns true if a host of another cluster answered.
    pub(crate) fn saw_other_cluster(&self) -> bool {
        self.mismatch.load(Ordering::Relaxed)
    }
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use sha2::Digest as _;
        let pinned = |shown: &&CertificateDer<'_>| sha2::Sha256::digest(shown)[..] == self.pin;
        let Some(authority) = intermediates.iter().find(pinned) else {
            self.mismatch.store(true, Ordering::Relaxed);
            return Err(Error::InvalidCertificate(CertificateError::UnknownIssuer));
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        // The token proves more than a date does, and a joining host may not know the time.
        let (begins, _) = validity(end_entity).ok_or_else(bad_certificate)?;
        let at = UnixTime::since_unix_epoch(Duration::from_secs(begins));
        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], at, algorithms().all)?;
        match bearer_of(end_entity, None)?.role {
            BearerRole::Member => Ok(ServerCertVerified::assertion()),
            BearerRole::Operator { .. } => {
                Err(Error::InvalidCertificate(CertificateError::InvalidPurpose))
            }
        }
    }

    verify_signatures!();
}
