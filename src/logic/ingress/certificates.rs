//! Decides about certificates for sites: which names need one, which of the stored ones is used, and what the
//! host that orders certificates does next.

mod orders;
mod scope;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

pub use self::orders::{Order, Step, Window, failed, steps};
pub use self::scope::{SCOPE_MAX, Scope, ScopeError};
use crate::membership::coordinator::coordinator;
use crate::view::ClusterView;
use muster_model::{
    AcmeAccount, AppName, Certificate, CertificateEntry, HostId, Liveness, RouteTls, Sites,
    WallSeconds,
};

/// Name by which the host that orders certificates is chosen, like the coordinator of an app.
const RENDEZVOUS_KEY: &str = "muster.certificates";

/// Names and suffixes that the public DNS does not know.
const PRIVATE_DOMAINS: [&str; 11] = [
    "localhost",
    "localdomain",
    "local",
    "lan",
    "home",
    "home.arpa",
    "internal",
    "intranet",
    "test",
    "example",
    "invalid",
];

/// Users are warned this long before a certificate expires that they have to replace.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(14 * 24 * 3600);

/// What the cluster stores about certificates, by host name.
pub type Entries = BTreeMap<String, CertificateEntry>;

/// Who knows a name, which determines the CAs that can issue a certificate for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    /// The ACME server may be able to resolve it, so its certificate is ordered.
    Public,
    /// Only the cluster's own CA can issue one.
    Local,
}

/// Returns the host names that need a certificate, in a cluster without a private ACME server.
pub fn needed(sites: &Sites) -> BTreeMap<String, Visibility> {
    needed_with(sites, None)
}

/// Returns the host names that need a certificate. A private ACME server also knows names such as `nas.lan`.
pub fn needed_with(sites: &Sites, account: Option<&AcmeAccount>) -> BTreeMap<String, Visibility> {
    let is_known = match account.is_some_and(is_private_server) {
        true => is_dns_name,
        false => is_public,
    };
    let mut all: BTreeMap<String, Visibility> = BTreeMap::new();
    for route in sites.routes.iter().map(|site| &site.route) {
        let requested = match route.tls {
            RouteTls::Https => Visibility::Public,
            RouteTls::Local => Visibility::Local,
            RouteTls::Http | RouteTls::Passthrough => continue,
        };
        // A route for all names uses the certificates of other routes.
        for host in route.hosts.iter().filter(|host| *host != "*") {
            let visibility = if is_known(host) { requested } else { Visibility::Local };
            // If routes of the same name differ, the explicit setting wins.
            let known = all.entry(host.clone()).or_insert(visibility);
            *known = visibility.max(*known);
        }
    }
    for wildcard in
        account.iter().flat_map(|account| &account.wildcards).filter(|name| is_known(name))
    {
        all.entry(wildcard.clone()).or_insert(Visibility::Public);
    }
    all
}

/// Returns true if the public DNS may know a name.
fn is_public(name: &str) -> bool {
    let name = name.strip_prefix("*.").unwrap_or(name);
    is_dns_name(name) && !PRIVATE_DOMAINS.into_iter().any(|domain| is_in_domain(name, domain))
}

/// Returns true for a qualified name that means the same on every machine.
fn is_dns_name(name: &str) -> bool {
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    name.contains('.') && !is_address && !is_in_domain(name, "localhost")
}

/// Returns true for a server with a CA of its own, or without a public name.
fn is_private_server(account: &AcmeAccount) -> bool {
    let host = account.directory.trim_start_matches("https://").split([':', '/']).next();
    account.directory_ca.is_some() || !host.is_some_and(is_public)
}

/// Returns true if a name is a domain, or ends with it.
fn is_in_domain(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Returns true if `name`, which may start with `*.`, covers a host.
fn covers(name: &str, host: &str) -> bool {
    let parent = host.split_once('.').filter(|(label, _)| *label != "*").map(|(_, parent)| parent);
    name == host || name.strip_prefix("*.").is_some_and(|rest| parent == Some(rest))
}

/// Returns the stored certificate that a host name uses: one that a user added, if any covers it, or else one that was
/// ordered. `None` means one of the cluster's own CA.
pub fn chosen<'e>(
    entries: &'e Entries,
    host: &str,
    visibility: Visibility,
    now: WallSeconds,
) -> Option<&'e Certificate> {
    let all = entries.values().filter_map(|entry| entry.certificate.as_ref());
    let usable = all.filter(|cert| {
        let may = cert.ordered.is_none() || visibility == Visibility::Public;
        may && cert.ends > now && cert.names.iter().any(|name| covers(name, host))
    });
    usable.max_by_key(|cert| (cert.ordered.is_none(), cert.names.contains(host), cert.ends))
}

/// Returns true if a host name relies on the cluster's own CA: it has no other certificate, and none is ordered.
pub fn relies_on_local(
    account: Option<&AcmeAccount>,
    entries: &Entries,
    host: &str,
    visibility: Visibility,
    now: WallSeconds,
) -> bool {
    let is_ordered = account.is_some() && visibility == Visibility::Public;
    !is_ordered && chosen(entries, host, visibility, now).is_none()
}

/// Returns the host that orders certificates and creates the local CA: the first live one in rendezvous order
/// that serves sites.
pub fn orderer<'v>(view: &ClusterView<'v>) -> Option<&'v HostId> {
    let eligible = view
        .hosts
        .iter()
        .filter(|(_, host)| host.liveness != Liveness::Dead && host.facts.ingress)
        .map(|(id, _)| *id);
    coordinator(&AppName::from(RENDEZVOUS_KEY), eligible)
}

/// Why a name has no certificate that everybody trusts, or will soon have none.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// A wildcard can only be ordered with a program.
    #[error(
        "a wildcard certificate needs a way to update DNS records: run `muster ingress \
         set --dns-provider NAME`, or use `--dns-command PROGRAM`"
    )]
    NeedsProgram,
    /// The last order failed.
    #[error("{reason}")]
    Failed {
        /// Why.
        reason: String,
        /// Earliest time of the next attempt.
        retry: WallSeconds,
    },
    /// A certificate that a user added expires soon.
    #[error("your certificate expires soon: replace it with `muster ingress certificate add`")]
    Expires,
    /// A certificate that a user added has expired.
    #[error("your certificate has expired: replace it with `muster ingress certificate add`")]
    Expired,
    /// The name is outside the [`Scope`] of the cluster's CA.
    #[error(
        "the cluster's CA is not valid for this name, so the certificate is self-signed: \
         run `muster ingress ca rotate`"
    )]
    OutOfScope,
}

/// Returns the problem of a host name, if it has one.
pub fn problem(
    account: Option<&AcmeAccount>,
    needed: &BTreeMap<String, Visibility>,
    entries: &Entries,
    host: &str,
    now: WallSeconds,
) -> Option<Problem> {
    let visibility = *needed.get(host)?;
    let current = chosen(entries, host, visibility, now);
    if let Some(own) = current.filter(|cert| cert.ordered.is_none()) {
        return expires_soon(own.ends, now).then_some(Problem::Expires);
    }
    let account = account.filter(|_| visibility == Visibility::Public);
    if let Some(account) = account {
        let name = orders::certificate_name(account, needed, host);
        if orders::needs_dns_hook(account, name) {
            return Some(Problem::NeedsProgram);
        }
        if let Some(failure) = entries.get(name).and_then(|entry| entry.failure.clone()) {
            return Some(Problem::Failed { reason: failure.reason, retry: failure.retry });
        }
    }
    let all = entries.values().filter_map(|entry| entry.certificate.as_ref());
    let mut own = all.filter(|cert| cert.ordered.is_none());
    let has_expired = own.any(|cert| cert.names.iter().any(|name| covers(name, host)));
    (has_expired && current.is_none()).then_some(Problem::Expired)
}

/// Returns true if users should be warned that a certificate they added expires soon.
pub fn expires_soon(not_after: WallSeconds, now: WallSeconds) -> bool {
    not_after.0.saturating_sub(now.0) < EXPIRY_WARNING_PERIOD.as_secs()
}

/// Returns the names of entries that can be deleted: ordered certificates that have expired, and failed orders, of
/// names without a site. Certificates of users are kept until they remove them.
pub fn obsolete(
    needed: &BTreeMap<String, Visibility>,
    entries: &Entries,
    now: WallSeconds,
) -> Vec<String> {
    let is_kept = |(host, entry): &(&String, &CertificateEntry)| {
        let of_use = |cert: &Certificate| cert.ordered.is_none() || cert.ends > now;
        needed.get(*host) == Some(&Visibility::Public)
            || entry.certificate.as_ref().is_some_and(of_use)
    };
    entries.iter().filter(|one| !is_kept(one)).map(|(host, _)| host.clone()).collect()
}

/// Returns true if a certificate of the cluster's own CA has to be renewed: half of its time is over, or it was
/// created by a clock that was wrong.
pub fn is_local_due(certificate: &Certificate, now: WallSeconds) -> bool {
    let (begins, not_after) = (certificate.begins.0, certificate.ends.0);
    now.0 < begins || now.0 >= begins + not_after.saturating_sub(begins) / 2
}

#[cfg(test)]
mod tests;
