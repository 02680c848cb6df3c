//! The cluster's own ingress CA. Every host has its key, and signs certificates for itself.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

use crate::{constraints, x509};
use muster_logic::ingress::certificates::Scope;
use muster_model::{Certificate, LocalAuthority, WallSeconds};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Certificates are backdated by this much, to tolerate clock differences.
const BACKDATE_PERIOD: Duration = DAY;
/// Lifetime of the CA's certificate. Users install it by hand, so it should outlast their devices.
const CA_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// A new CA replaces one that expires within this time.
const CA_RENEWAL_WINDOW: Duration = Duration::from_secs(30 * 24 * 3600);
/// Lifetime of the certificates that it signs. They are renewed after half of it.
const LEAF_LIFETIME: Duration = Duration::from_secs(8 * 24 * 3600);

/// Returns true if there is no CA yet, or the current one expires soon.
pub fn is_due(authority: Option<&LocalAuthority>, now: WallSeconds) -> bool {
    authority.is_none_or(|authority| authority.ends.0 < now.0 + CA_RENEWAL_WINDOW.as_secs())
}

/// Creates a CA that is valid for servers with the names in `scope`.
///
/// # Errors
///
/// If the system has no randomness.
pub fn create(
    cluster: &str,
    scope: &Scope,
    now: WallSeconds,
) -> Result<LocalAuthority, rcgen::Error> {
    // The time lets users tell it from the one that it replaces.
    let time = jiff::Timestamp::from_second(i64::try_from(now.0).unwrap_or_default());
    let subject = format!("muster web addresses {cluster} {}", time.unwrap_or_default());
    let (key, mut params) = (KeyPair::generate()?, authority_params(&subject));
    params.name_constraints = Some(constraints::encode(scope));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let ends = set_validity(&mut params, now, CA_LIFETIME);
    let chain = params.self_signed(&key)?.pem();
    let pair = muster_model::KeyPair { chain, key: key.serialize_pem() };
    Ok(LocalAuthority { subject, pair, ends })
}

/// Signs a certificate for a host name or address.
///
/// # Errors
///
/// The error message if it is no valid name.
pub fn sign(
    authority: &LocalAuthority,
    host: &str,
    now: WallSeconds,
) -> Result<Certificate, String> {
    let pair = sign_pair(authority, &[host.to_owned()], now).map_err(|error| error.to_string())?;
    x509::parse(pair, None)
}

/// Signs one certificate for those of several host names or addresses that the CA is valid for. If there are
/// none, the certificate is self-signed: browsers let users accept that, but not a violation of name constraints.
pub fn sign_pair(
    authority: &LocalAuthority,
    hosts: &[String],
    now: WallSeconds,
) -> Result<muster_model::KeyPair, rcgen::Error> {
    let scope = constraints::decode(authority);
    let is_covered = |host: &&String| scope.as_ref().is_none_or(|scope| scope.covers(host));
    let covered: Vec<&String> = hosts.iter().filter(is_covered).collect();
    let is_self_signed = covered.is_empty();
    let hosts = if is_self_signed { hosts.iter().collect() } else { covered };
    // Addresses are written in brackets in URLs, but not in certificates.
    let hosts: Vec<_> = hosts.iter().map(|host| host.trim_matches(['[', ']']).to_owned()).collect();
    let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(hosts)?);
    // No common name: some clients check it against the constraints.
    params.distinguished_name = distinguished_name(DnType::OrganizationName, "muster");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Strict clients, such as Python 3.13, require it.
    params.use_authority_key_identifier_extension = true;
    set_validity(&mut params, now, LEAF_LIFETIME);
    let chain = if is_self_signed {
        params.self_signed(&key)?.pem()
    } else {
        let issuer = KeyPair::from_pem(&authority.pair.key)?;
        let issuer = Issuer::new(authority_params(&authority.subject), issuer);
        format!("{}{}", params.signed_by(&key, &issuer)?.pem(), authority.pair.chain)
    };
    Ok(muster_model::KeyPair { chain, key: key.serialize_pem() })
}

fn authority_params(subject: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name(DnType::CommonName, subject);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn distinguished_name(kind: DnType, name: &str) -> DistinguishedName {
    let mut all = DistinguishedName::new();
    all.push(kind, name);
    all
}

/// Sets the validity, and returns its end.
fn set_validity(
    params: &mut CertificateParams,
    now: WallSeconds,
    lifetime: Duration,
) -> WallSeconds {
    let now = Duration::from_secs(now.0);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(BACKDATE_PERIOD);
    params.not_after = epoch + now + lifetime;
    WallSeconds((now + lifetime).as_secs())
}
