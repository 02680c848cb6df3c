//! Authentication and authorization of connections. Both sides present a certificate signed by the cluster's CA.
//! There are no system roots, no session resumption and no early data, and signatures are always verified.
//!
//! Certificate dates are only checked for hosts that are not known here yet. A known member that was not removed is
//! accepted whatever the dates: either its clock or ours is wrong, which must not split the cluster, and as it has the
//! CA's key, it could renew its certificate at any time. Dates are also ignored if the local clock is certainly
//! wrong. The certificate chain and removals are always checked, and so are the dates of operator certificates, as
//! operators do not have the CA's key.
//!
//! Reading order: [`bearer`] parses certificates, [`verifier`] verifies them, and [`protocol`] defines which protocol
//! each peer may use.

mod bearer;
mod verifier;

use std::collections::BTreeMap;
use std::sync::Arc;

use muster_runtime::crypto::provider;
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{Error, SignatureScheme};
use tokio::sync::watch;

use super::clock::WallClock;
use super::identity::{FormerHost, Identity};
use muster_model::HostId;

pub(super) use bearer::{Bearer, BearerRole, bearer_of, cluster_of, host_of, validity};
use verifier::MemberVerifier;
pub(super) use verifier::{Members, PinVerifier, Trust};

/// Between members.
pub(super) const ALPN_MEMBER: &[u8] = b"muster/1";
/// From clients with a token but no certificate: one stream with one request.
pub(super) const ALPN_JOIN: &[u8] = b"muster-join/1";
/// From operators: the API, with one request per stream.
pub(super) const ALPN_API: &[u8] = b"muster-api/1";
/// Between members: container packets ([`super::tunnel`]).
pub(super) const ALPN_TUNNEL: &[u8] = b"muster-tunnel/3";
/// The same with older agents, which send the packets in QUIC datagrams.
pub(super) const ALPN_DATAGRAMS: &[u8] = b"muster-tunnel/1";
/// The protocols of a tunnel, in order of preference.
const TUNNEL_PROTOCOLS: [&[u8]; 2] = [ALPN_TUNNEL, ALPN_DATAGRAMS];
/// Server name used when joining, as the joining host cannot know the issuer's id.
pub(super) const JOIN_NAME: &str = "join.muster";

/// Protocol of an incoming connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Protocol {
    /// Messages and requests from another member.
    Member(HostId),
    /// Container packets from another member.
    Tunnel(HostId),
    /// API requests from an operator.
    Api(Bearer),
    /// A join request from a client with a token.
    Join,
}

/// Returns the protocol that the client may use with its certificate, or `None` if it may not use the requested one.
/// TLS has verified the certificate, if any, but does not know the protocol, so this is the only place that checks it.
pub(super) fn protocol(alpn: Option<&[u8]>, bearer: Option<Bearer>) -> Option<Protocol> {
    match (alpn?, bearer) {
        (ALPN_JOIN, _) => Some(Protocol::Join),
        (ALPN_MEMBER, Some(Bearer { id, role: BearerRole::Member, .. })) => {
            Some(Protocol::Member(id))
        }
        (ALPN_TUNNEL | ALPN_DATAGRAMS, Some(Bearer { id, role: BearerRole::Member, .. })) => {
            Some(Protocol::Tunnel(id))
        }
        (ALPN_API, Some(bearer @ Bearer { role: BearerRole::Operator { .. }, .. })) => {
            Some(Protocol::Api(bearer))
        }
        // Members do not use the API this way, and operators are not hosts.
        (_, _) => None,
    }
}

/// Returns the protocol that was agreed in the handshake of a connection.
pub(super) fn alpn_of(connection: &quinn::Connection) -> Option<Vec<u8>> {
    connection.handshake_data()?.downcast::<quinn::crypto::rustls::HandshakeData>().ok()?.protocol
}

/// The certificates to present, which change on renewal.
pub(super) type SharedCertificates = watch::Receiver<Arc<CertifiedKeys>>;

/// Keys with their certificates.
#[derive(Debug)]
pub(super) struct CertifiedKeys {
    own: Arc<CertifiedKey>,
    /// Certificates of former hosts that this one replaces, by server name. Only for operators: members would confuse
    /// this host with another one.
    former: BTreeMap<String, Arc<CertifiedKey>>,
}

impl From<CertifiedKey> for CertifiedKeys {
    fn from(own: CertifiedKey) -> Self {
        Self { own: Arc::new(own), former: BTreeMap::new() }
    }
}

/// Everything that the TLS configurations of this host are built from.
#[derive(Debug, Clone)]
pub(super) struct TlsContext {
    pub(super) trust: watch::Receiver<Trust>,
    pub(super) certificates: SharedCertificates,
    pub(super) members: watch::Receiver<Members>,
    pub(super) clock: WallClock,
}

/// Returns the certificates to present for `identity`.
pub(super) fn certified_keys(identity: &Identity) -> Result<Arc<CertifiedKeys>, Error> {
    let own = certified_key(&identity.private_key(), identity.chain())?;
    let former = identity.former_hosts().map_err(|error| Error::General(error.to_string()))?;
    let former = former.into_iter().map(|FormerHost { id, key, chain }| {
        Ok((server_name_for(&id), Arc::new(certified_key(&key, chain)?)))
    });
    Ok(Arc::new(CertifiedKeys {
        own: Arc::new(own),
        former: former.collect::<Result<_, Error>>()?,
    }))
}

/// Returns a key with its certificates.
pub(super) fn certified_key(
    key: &PrivateKeyDer<'static>,
    chain: Vec<CertificateDer<'static>>,
) -> Result<CertifiedKey, Error> {
    Ok(CertifiedKey::new(chain, ring::sign::any_supported_type(key)?))
}

/// Returns the server name for a host, so that its certificate is checked against its id.
pub(super) fn server_name_for(host: &HostId) -> String {
    format!("{host}.muster")
}

/// Returns the server configuration for connections from members, operators and clients with a token.
pub(super) fn server(context: &TlsContext) -> Result<rustls::ServerConfig, Error> {
    server_config(context, &[ALPN_MEMBER, ALPN_JOIN, ALPN_API])
}

pub(super) fn tunnel_server(context: &TlsContext) -> Result<rustls::ServerConfig, Error> {
    server_config(context, &TUNNEL_PROTOCOLS)
}

pub(super) fn tunnel_client(context: &TlsContext) -> Result<rustls::ClientConfig, Error> {
    let mut config = client(context, ALPN_TUNNEL)?;
    config.alpn_protocols = TUNNEL_PROTOCOLS.map(<[u8]>::to_vec).into();
    Ok(config)
}

fn server_config(context: &TlsContext, protocols: &[&[u8]]) -> Result<rustls::ServerConfig, Error> {
    let verifier = MemberVerifier::new(context);
    let mut config = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(CertificateResolver(context.certificates.clone())));
    config.time_provider = Arc::new(context.clock.clone());
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    // Resumption would skip the check whether the host is still a member.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

/// Returns the client configuration for connecting to members, as a member ([`ALPN_MEMBER`], [`ALPN_TUNNEL`]) or as an
/// operator ([`ALPN_API`]).
pub(super) fn client(context: &TlsContext, alpn: &[u8]) -> Result<rustls::ClientConfig, Error> {
    let verifier = MemberVerifier::new(context);
    let mut config = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(CertificateResolver(context.certificates.clone())));
    config.time_provider = Arc::new(context.clock.clone());
    config.alpn_protocols = vec![alpn.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

/// Returns the client configuration for joining, without a certificate and with only the pin to verify the issuer.
pub(super) fn join_client(verifier: Arc<PinVerifier>) -> Result<rustls::ClientConfig, Error> {
    let mut config = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN_JOIN.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// Returns true if `signature` over `message` was made with this Ed25519 key.
pub(super) fn verify_signature(public_key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    let algorithms = algorithms();
    let ed25519 = algorithms.mapping.iter().find(|(s, _)| *s == SignatureScheme::ED25519);
    ed25519.is_some_and(|(_, all)| {
        all.iter().any(|a| a.verify_signature(public_key, message, signature).is_ok())
    })
}

/// Presents the current certificate of this host.
#[derive(Debug)]
struct CertificateResolver(SharedCertificates);

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let shown = self.0.borrow();
        let is_operator = hello.alpn().is_some_and(|mut all| all.any(|one| one == ALPN_API));
        let name = hello.server_name().filter(|_| is_operator);
        let former = name.and_then(|name| shown.former.get(name));
        Some(Arc::clone(former.unwrap_or(&shown.own)))
    }
}

impl ResolvesClientCert for CertificateResolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.borrow().own))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests;
