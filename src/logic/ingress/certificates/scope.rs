//! Decides which names the cluster's own CA may sign: its X.509 name constraints. Devices that trust the
//! CA enforce them, so a stolen key cannot impersonate other sites. They cannot change without a new CA.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;

use super::{PRIVATE_DOMAINS, is_in_domain};

/// Maximum number of domains, names and networks. The certificate is sent in every handshake, and stored in 64 KiB.
pub const SCOPE_MAX: usize = 120;

/// Loopback addresses. Every scope has them and `localhost`, because a type of name without an entry is unconstrained.
const LOOPBACK: [&str; 2] = ["127.0.0.0/8", "::1/128"];
/// Addresses for local networks (RFC 1918, RFC 4193), and the shared range that many VPNs use (RFC 6598).
const LOCAL_RANGES: [&str; 5] =
    ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];

/// The names that a CA may sign.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Scope {
    /// Domains, each with all names below it.
    pub domains: BTreeSet<String>,
    /// Names without a dot, and nothing below them: `shop` or `dev` is also a public top-level domain.
    pub names: BTreeSet<String>,
    /// Ranges of addresses.
    pub networks: BTreeSet<IpNet>,
}

/// Why a name cannot be added to a scope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScopeError {
    /// It is malformed.
    #[error("`{0}` is not a domain, an address or a network")]
    Invalid(String),
    /// There is no room for it.
    #[error("a CA can have at most {SCOPE_MAX} domains and networks")]
    Full,
}

impl Scope {
    /// Returns the smallest scope.
    pub fn loopback() -> Self {
        let domains = ["localhost".to_owned()].into();
        Self { domains, names: BTreeSet::new(), networks: networks(&LOOPBACK).collect() }
    }

    /// Returns the names and addresses that only exist in local networks, so that new local sites need no new CA.
    pub fn local() -> Self {
        let networks = networks(&LOOPBACK).chain(networks(&LOCAL_RANGES)).collect();
        Self {
            domains: PRIVATE_DOMAINS.map(str::to_owned).into(),
            names: BTreeSet::new(),
            networks,
        }
    }

    /// Adds what a user has asked for: a domain with all names below it, an address, or a network.
    ///
    /// # Errors
    ///
    /// If it is none of these, or the scope is full.
    pub fn permit(&mut self, text: &str) -> Result<(), ScopeError> {
        if self.is_full() {
            return Err(ScopeError::Full);
        }
        let name = text.to_ascii_lowercase();
        let domain = name.strip_prefix("*.").unwrap_or(&name);
        match address(&name).map(IpNet::from).or_else(|| name.parse().ok()) {
            Some(network) => self.networks.insert(network.trunc()),
            None if is_domain(domain) => self.domains.insert(domain.to_owned()),
            None => return Err(ScopeError::Invalid(text.to_owned())),
        };
        Ok(())
    }

    /// Adds the names of sites and hosts in this order, as far as there is room. Users of a project choose them, so
    /// they never add a top-level domain.
    pub fn include<'n>(&mut self, names: impl IntoIterator<Item = &'n String>) {
        for name in names {
            let name = name.to_ascii_lowercase();
            let base = name.strip_prefix("*.").unwrap_or(&name);
            if self.is_full() || self.covers(&name) {
                continue;
            }
            if let Some(address) = address(&name) {
                self.networks.insert(address.into());
            } else if is_domain(base) && base.contains('.') {
                self.domains.insert(base.to_owned());
            } else if is_domain(&name) {
                self.names.insert(name);
            }
        }
        // Excluding everything below such a name would also exclude these domains.
        self.names.retain(|name| !self.domains.iter().any(|domain| is_in_domain(domain, name)));
    }

    /// Returns true if a host name, wildcard or address is inside it.
    pub fn covers(&self, name: &str) -> bool {
        if let Some(address) = address(name) {
            return self.networks.iter().any(|network| network.contains(&address));
        }
        let name = name.to_ascii_lowercase();
        self.names.contains(&name) || self.domains.iter().any(|domain| is_in_domain(&name, domain))
    }

    fn is_full(&self) -> bool {
        self.domains.len() + self.names.len() + self.networks.len() >= SCOPE_MAX
    }
}

fn networks(texts: &[&str]) -> impl Iterator<Item = IpNet> {
    texts.iter().map(|text| text.parse().expect("the constants are networks"))
}

fn address(name: &str) -> Option<IpAddr> {
    name.trim_matches(['[', ']']).parse().ok()
}

/// Returns true if clients accept a name in a constraint. One that they cannot parse invalidates the whole CA.
fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=63).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    name.len() <= 253
        && name.split('.').all(is_label)
        && !name.rsplit('.').next().is_some_and(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(scope: &Scope, inside: &str, outside: &str) {
        inside.split(' ').for_each(|name| assert!(scope.covers(name), "{name} is outside"));
        outside.split(' ').for_each(|name| assert!(!scope.covers(name), "{name} is inside"));
    }

    fn with_sites(sites: &str) -> Scope {
        let mut scope = Scope::local();
        scope.include(&sites.split(' ').map(str::to_owned).collect::<Vec<_>>());
        scope
    }

    #[test]
    fn local_names_and_addresses_are_covered_before_they_are_used() {
        let inside = "nas.lan *.home.arpa NAS.local localhost 192.168.1.9 [fd00::1]";
        check(&Scope::local(), inside, "example.org plan lan.org nas 192.0.2.1 2001:db8::1");
    }

    #[test]
    fn sites_add_their_own_names() {
        let scope = with_sites("photos.example.org *.apps.example.org 192.0.2.1 shop");
        let inside = "photos.example.org *.apps.example.org a.apps.example.org 192.0.2.1 shop";
        check(&scope, inside, "example.org *.example.org myphotos.example.org 192.0.2.2 a.shop");
    }

    #[test]
    fn sites_cannot_add_a_top_level_domain_or_a_malformed_name() {
        assert_eq!(with_sites("* *.com 0.0.0.0/0 a..org -a.org bücher.org 7 arpa"), Scope::local());
        check(&with_sites("nas photos.nas"), "photos.nas", "nas other.nas");
    }

    #[test]
    fn users_add_domains_and_networks() {
        let mut scope = Scope::loopback();
        for text in ["Example.org", "*.corp", "192.0.2.7/24", "[2001:db8::1]"] {
            scope.permit(text).unwrap();
        }
        let inside = "example.org a.b.example.org corp a.corp 192.0.2.200 2001:db8::1";
        check(&scope, inside, "nas.lan 10.0.0.1 2001:db8::2");
        for text in ["", "*", ".org", "https://example.org", "192.0.2.0/33", "192.0.2"] {
            assert_eq!(scope.permit(text), Err(ScopeError::Invalid(text.to_owned())));
        }
    }

    #[test]
    fn names_beyond_the_limit_are_omitted() {
        let sites: Vec<String> = (0..1000).map(|n| format!("site{n}.org")).collect();
        let mut scope = with_sites(&sites.join(" "));
        check(&scope, "site0.org nas.lan", "site999.org");
        assert_eq!(scope.permit("example.org"), Err(ScopeError::Full));
    }
}
