//! Converts between a [`Scope`] and the name constraints of a certificate (RFC 5280, 4.2.1.10). The certificate is the
//! only place that stores them.

use std::net::IpAddr;

use ipnet::IpNet;
use rcgen::{CidrSubnet, GeneralSubtree, NameConstraints};
use x509_parser::extensions::{self, GeneralName};

use crate::x509;
use muster_ingress::certificate;
use muster_logic::ingress::certificates::Scope;
use muster_model::LocalAuthority;

/// Returns the extension for a new CA.
pub fn encode(scope: &Scope) -> NameConstraints {
    let Scope { domains, names, networks } = scope;
    let dns = domains.iter().chain(names).cloned().map(GeneralSubtree::DnsName);
    let subnet = |net: &IpNet| CidrSubnet::from_addr_prefix(net.addr(), net.prefix_len());
    let addresses = networks.iter().map(subnet).map(GeneralSubtree::IpAddress);
    // With a leading dot, a constraint only matches the names below.
    let below = names.iter().map(|name| GeneralSubtree::DnsName(format!(".{name}")));
    NameConstraints {
        permitted_subtrees: dns.chain(addresses).collect(),
        excluded_subtrees: below.collect(),
    }
}

/// Returns the scope of a CA, or `None` if it has no constraints.
pub fn decode(authority: &LocalAuthority) -> Option<Scope> {
    let der = x509::leaf(&authority.pair.chain).ok()?;
    let fields = certificate::fields(&der).ok()?;
    let extensions::NameConstraints { permitted_subtrees, excluded_subtrees } =
        fields.name_constraints().ok()??.value;
    let is_exact = |name: &str| {
        let below = format!(".{name}");
        excluded_subtrees
            .iter()
            .flatten()
            .any(|subtree| subtree.base == GeneralName::DNSName(&below))
    };
    let mut scope = Scope::default();
    for subtree in permitted_subtrees.iter().flatten() {
        match subtree.base {
            GeneralName::DNSName(name) if is_exact(name) => scope.names.extend([name.to_owned()]),
            GeneralName::DNSName(name) => scope.domains.extend([name.to_owned()]),
            GeneralName::IPAddress(bytes) => scope.networks.extend(network(bytes)),
            // `encode` writes no others. The enum is from another crate.
            _ => {}
        }
    }
    Some(scope)
}

/// Parses an address that is followed by its mask.
fn network(bytes: &[u8]) -> Option<IpNet> {
    let ip = |bytes: &[u8]| {
        let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
    };
    let (address, mask) = bytes.split_at(bytes.len() / 2);
    IpNet::with_netmask(ip(address)?, ip(mask)?).ok()
}
