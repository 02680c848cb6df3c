//! Static IPv4 addresses. Containers get theirs from the cluster's pool. A static address from the
//! file becomes an additional address of the service, which containers on that network can use.
//! Addresses that nobody could reach are refused.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

use crate::scope::Scope;
use crate::service::{is_shared, local_network_mode};
use crate::verdict::{Notes, Verdict};
use muster_compose::project::{Attachment, Ipam, Project, Service};

/// Returns the static address of a service on a network. [`check`] reports invalid ones.
pub(crate) fn static_address(attachment: &Attachment) -> Option<Ipv4Addr> {
    attachment.ipv4_address.as_deref()?.parse().ok()
}

/// Refuses invalid addresses, and those that a service outside the network uses.
pub(crate) fn check(project: &Project, notes: &mut Notes) {
    let mut taken: BTreeMap<(&str, Ipv4Addr), &str> = BTreeMap::new();
    for (name, service) in &project.services {
        for (network, attachment) in &service.networks {
            let Some(text) = attachment.ipv4_address.as_deref() else { continue };
            let problem = match text.parse::<Ipv4Addr>() {
                Err(_) => {
                    Some((format!("`{text}` is not an IPv4 address"), SUBNET_REMEDY.to_owned()))
                }
                Ok(fixed) => {
                    let other = taken.insert((network, fixed), name);
                    invalid_address(project, service, network, fixed)
                        .or_else(|| other.map(|other| duplicate_address(other, network, fixed)))
                        .or_else(|| unreachable_address(project, name, network, fixed))
                }
            };
            if let Some((reason, remedy)) = problem {
                let path = format!("services.{name}.networks.{network}.ipv4_address");
                notes.add(path, Verdict::Refused, reason, &remedy);
            }
        }
    }
}

/// Returns the DNS servers that the host's resolver asks for a service on cluster networks.
pub(crate) fn name_servers(scope: &mut Scope<'_>) -> Vec<IpAddr> {
    let service = scope.service;
    if local_network_mode(service).is_some()
        || service.network_mode.as_deref().is_some_and(is_shared)
    {
        return Vec::new();
    }
    let mut servers = Vec::new();
    for text in &service.dns {
        match text.parse::<IpAddr>() {
            Err(_) => {
                let reason = format!("`{text}` is not the IP address of a DNS server");
                scope.refused("dns", reason, "write an IP address");
            }
            Ok(server) if server.is_loopback() || server.is_unspecified() => scope.approximated(
                "dns",
                format!("`{text}` is the container itself, which the resolver cannot reach"),
                "use another server",
            ),
            Ok(server) if servers.contains(&server) => {}
            Ok(server) => servers.push(server),
        }
    }
    servers
}

const SUBNET_REMEDY: &str = "use an address in the subnet of the network, or remove it";

/// Reason and remedy.
type Problem = (String, String);

fn invalid_address(
    project: &Project,
    service: &Service,
    network: &str,
    fixed: Ipv4Addr,
) -> Option<Problem> {
    let is_reserved = fixed.is_loopback()
        || fixed.is_unspecified()
        || fixed.is_multicast()
        || fixed.is_broadcast()
        || fixed.is_link_local();
    if is_reserved {
        return Some((
            format!("`{fixed}` is not a valid address for a container"),
            SUBNET_REMEDY.to_owned(),
        ));
    }
    let deploy = service.deploy.as_ref();
    if deploy.and_then(|deploy| deploy.endpoint_mode.as_deref()) == Some("dnsrr") {
        return Some((
            "with `endpoint_mode: dnsrr`, the service has no address".to_owned(),
            "remove one of the two".to_owned(),
        ));
    }
    let ipam = project.networks.get(network).and_then(|network| network.ipam.as_ref());
    let subnets = ipam.map(subnets).unwrap_or_default();
    let of_network = |subnet: &Ipv4Net| {
        let reserved = [subnet.network(), subnet.broadcast()];
        subnet.contains(&fixed) && (subnet.prefix_len() > 30 || !reserved.contains(&fixed))
    };
    if !subnets.is_empty() && !subnets.iter().any(of_network) {
        let subnets: Vec<String> = subnets.iter().map(|subnet| format!("`{subnet}`")).collect();
        let reason = format!(
            "`{fixed}` is not in {}, the subnet in `networks.{network}.ipam`",
            subnets.join(" or ")
        );
        return Some((reason, SUBNET_REMEDY.to_owned()));
    }
    let is_gateway = |text: &str| text.parse() == Ok(fixed);
    let gateways = ipam.into_iter().flat_map(|ipam| &ipam.config);
    let mut gateways = gateways.filter_map(|pool| pool.gateway.as_deref());
    gateways
        .any(is_gateway)
        .then(|| (format!("`{fixed}` is the gateway of the network"), SUBNET_REMEDY.to_owned()))
}

fn subnets(ipam: &Ipam) -> Vec<Ipv4Net> {
    let texts = ipam.config.iter().filter_map(|pool| pool.subnet.as_deref());
    texts.filter_map(|text| text.parse().ok()).collect()
}

fn duplicate_address(other: &str, network: &str, fixed: Ipv4Addr) -> Problem {
    let reason = format!("`{fixed}` is already the address of `{other}` on `{network}`");
    (reason, "use a different address for each service".to_owned())
}

/// Refuses an address that a service uses without being on its network.
fn unreachable_address(
    project: &Project,
    name: &str,
    network: &str,
    fixed: Ipv4Addr,
) -> Option<Problem> {
    if project.networks.get(network).is_some_and(super::lan::is_lan) {
        return None;
    }
    let outside =
        project.services.iter().filter(|(_, user)| !is_on_network(project, user, network));
    let (user, key) = outside.into_iter().find_map(|(user, service)| {
        Some((user, candidate_strings(service).find(|(_, text)| mentions(text, fixed))?.0))
    })?;
    let reason = format!(
        "`{fixed}` is only reachable on network `{network}`, but `services.{user}.{key}` uses it \
         from outside"
    );
    Some((
        reason,
        format!("add `{user}` to `{network}`, or use the name `{name}` instead of the address"),
    ))
}

/// Returns true if a service is on a network, either itself or through `network_mode: service:x`.
fn is_on_network(project: &Project, service: &Service, network: &str) -> bool {
    let main = service.network_mode.as_deref().and_then(|mode| mode.strip_prefix("service:"));
    let led_by = main.and_then(|main| project.services.get(main));
    led_by.unwrap_or(service).networks.contains_key(network)
}

/// Returns the texts that can contain an address of another service, with their keys.
fn candidate_strings(service: &Service) -> impl Iterator<Item = (&'static str, &str)> {
    let environment = service.environment.values().flatten().map(|text| ("environment", text));
    let command = service.command.iter().flatten().map(|text| ("command", text));
    let entrypoint = service.entrypoint.iter().flatten().map(|text| ("entrypoint", text));
    let hosts = service.extra_hosts.iter().map(|text| ("extra_hosts", text));
    let dns = service.dns.iter().map(|text| ("dns", text));
    let all = environment.chain(command).chain(entrypoint).chain(hosts).chain(dns);
    all.map(|(key, text)| (key, text.as_str()))
}

/// Returns true if a text contains the address itself, and not a longer one or a subnet such as
/// `172.20.0.0/24`.
fn mentions(text: &str, address: Ipv4Addr) -> bool {
    let address = address.to_string();
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '.';
    let is_digit = |c: char| c.is_ascii_digit();
    text.match_indices(&address).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + address.len()..]);
        let in_url = before.ends_with(['/', '@']);
        let is_longer = after.starts_with(is_digit)
            || after.strip_prefix('.').is_some_and(|rest| rest.starts_with(is_part))
            || !in_url && after.strip_prefix('/').is_some_and(|rest| rest.starts_with(is_digit));
        !before.ends_with(is_part) && !is_longer
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_matches_only_as_a_whole_token() {
        let at = |text: &str| mentions(text, Ipv4Addr::new(172, 20, 0, 5));
        for text in [
            "172.20.0.5",
            "http://172.20.0.5:80",
            "db:172.20.0.5,x",
            "at 172.20.0.5.",
            "redis://172.20.0.5/0",
        ] {
            assert!(at(text), "{text}");
        }
        for text in ["172.20.0.50", "1172.20.0.5", "172.20.0.5.6", "172.20.0.5/24", "172.20.0.6"] {
            assert!(!at(text), "{text}");
        }
    }
}
