//! Decides which certificates to order from an ACME CA, when to renew them, and when to try again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Entries, Visibility, chosen, covers};
use muster_model::{
    AcmeAccount, Certificate, CertificateEntry, OrderFailure, Ordered, Proof, WallSeconds,
    stable_hash,
};

/// Pauses after the first failure, the second one and so on. Let's Encrypt accepts five failures per name and hour.
const RETRY_DELAYS: [Duration; 5] = [
    Duration::from_secs(60),
    Duration::from_secs(10 * 60),
    Duration::from_secs(3600),
    Duration::from_secs(6 * 3600),
    Duration::from_secs(24 * 3600),
];
/// Longest pause that a CA can ask for. Let's Encrypt has limits per week.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// An order of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// The host name.
    pub host: String,
    /// How the cluster proves that it controls the name.
    pub proof: Proof,
    /// Whether the name has a certificate of the same CA.
    pub renews: bool,
}

/// What the ordering host does about a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Orders a certificate.
    Order(Order),
    /// Asks the CA when it wants the certificate to be renewed.
    AskWindow(String),
}

impl Step {
    /// Returns the host name.
    pub fn host(&self) -> &str {
        match self {
            Self::Order(order) => &order.host,
            Self::AskWindow(host) => host,
        }
    }
}

/// When a CA wants a certificate to be renewed (RFC 9773).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// When the certificate expires, which identifies it.
    pub of: WallSeconds,
    /// Start and end; `None` if the CA does not say.
    pub suggested: Option<(WallSeconds, WallSeconds)>,
    /// When to ask again.
    pub until: WallSeconds,
}

/// Returns the name whose certificate a host uses. With a program for DNS, that can be a wildcard of another site.
pub(super) fn certificate_name<'h>(
    account: &AcmeAccount,
    needed: &'h BTreeMap<String, Visibility>,
    host: &'h str,
) -> &'h str {
    let public = needed.iter().filter(|(_, visibility)| **visibility == Visibility::Public);
    let mut wildcards = public.map(|(name, _)| name.as_str()).filter(|name| *name != host);
    let wildcard = wildcards.find(|name| covers(name, host));
    wildcard.filter(|_| account.has_dns()).unwrap_or(host)
}

/// Returns true if a certificate can only be ordered with a program for DNS.
pub(super) fn needs_dns_hook(account: &AcmeAccount, host: &str) -> bool {
    host.starts_with("*.") && !account.has_dns()
}

/// Returns what has to be done now. Orders of names with few failures come first, so that others never block them.
pub fn steps(
    account: &AcmeAccount,
    needed: &BTreeMap<String, Visibility>,
    entries: &Entries,
    windows: &BTreeMap<String, Window>,
    now: WallSeconds,
) -> Vec<Step> {
    let public = needed.iter().filter(|(_, visibility)| **visibility == Visibility::Public);
    let names = public.map(|(host, _)| host).filter(|host| {
        let is_own = |cert: &Certificate| cert.ordered.is_none();
        certificate_name(account, needed, host) == *host
            && !needs_dns_hook(account, host)
            && !chosen(entries, host, Visibility::Public, now).is_some_and(is_own)
    });
    let none = CertificateEntry::default();
    let failures = |host: &str| {
        let failure = entries.get(host).and_then(|entry| entry.failure.as_ref());
        failure.map_or(0, |failure| failure.times)
    };
    let step = |host: &String| {
        step(account, host, entries.get(host).unwrap_or(&none), windows.get(host), now)
    };
    let mut steps: Vec<Step> = names.filter_map(step).collect();
    steps.sort_by_key(|step| (matches!(step, Step::AskWindow(_)), failures(step.host())));
    steps
}

fn step(
    account: &AcmeAccount,
    host: &str,
    entry: &CertificateEntry,
    window: Option<&Window>,
    now: WallSeconds,
) -> Option<Step> {
    let is_same = |ordered: &Ordered| ordered.directory == account.directory;
    let known = entry.certificate.as_ref();
    let known = known.filter(|cert| cert.ends > now && cert.ordered.as_ref().is_some_and(is_same));
    let window = window.filter(|window| known.is_some_and(|known| known.ends == window.of));
    if known.is_some_and(|known| now < renewal_time(known, window)) {
        let is_outdated = window.is_none_or(|window| window.until <= now);
        return is_outdated.then(|| Step::AskWindow(host.to_owned()));
    }
    // A failure in the future comes from a clock that was wrong.
    let waits = |failure: &OrderFailure| {
        failure.at >= account.changed && (failure.at..failure.retry).contains(&now)
    };
    if entry.failure.as_ref().is_some_and(waits) {
        return None;
    }
    let order = Order {
        host: host.to_owned(),
        proof: next_challenge(account, entry),
        renews: known.is_some(),
    };
    Some(Step::Order(order))
}

/// Returns the proof for the next attempt. Only one of the two ports may be reachable, so a failure is followed by an
/// attempt with the other.
fn next_challenge(account: &AcmeAccount, entry: &CertificateEntry) -> Proof {
    if account.has_dns() {
        return Proof::Dns;
    }
    let ordered = entry.certificate.as_ref().and_then(|cert| cert.ordered.as_ref());
    let (usual, other) = match ordered.map(|ordered| ordered.proof) {
        Some(Proof::Tls) => (Proof::Tls, Proof::Http),
        Some(Proof::Http | Proof::Dns) | None => (Proof::Http, Proof::Tls),
    };
    let times = entry.failure.as_ref().map_or(0, |failure| failure.times);
    if times.is_multiple_of(2) { usual } else { other }
}

/// Returns when to renew a certificate: within the window that the CA suggests, or else after two thirds of its
/// time.
fn renewal_time(certificate: &Certificate, window: Option<&Window>) -> WallSeconds {
    let Certificate { names, begins, ends, .. } = certificate;
    let lifetime = ends.0.saturating_sub(begins.0);
    let within = |(start, end): (WallSeconds, WallSeconds)| {
        let names: Vec<&String> = names.iter().collect();
        // A different time for each certificate, as the CA asks for.
        start.0 + stable_hash(&names) % (end.0.saturating_sub(start.0) + 1)
    };
    let suggested = window.and_then(|window| window.suggested).map(within);
    let latest = ends.0 - lifetime / 10;
    WallSeconds(suggested.unwrap_or(ends.0 - lifetime / 3).min(latest))
}

/// Returns the failure of an order, with the time of the next attempt.
pub fn failed(
    before: Option<&OrderFailure>,
    now: WallSeconds,
    reason: String,
    retry_after: Option<Duration>,
) -> OrderFailure {
    let times = before.map_or(0, |before| before.times).saturating_add(1);
    let index = usize::try_from(times).unwrap_or(usize::MAX).min(RETRY_DELAYS.len()) - 1;
    let pause = RETRY_DELAYS[index].max(retry_after.unwrap_or_default().min(RETRY_DELAY_MAX));
    let retry = WallSeconds(now.0.saturating_add(pause.as_secs()));
    OrderFailure { times, at: now, retry, reason }
}
