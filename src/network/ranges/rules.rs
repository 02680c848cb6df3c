//! The nftables rules for port ranges. Pure.

use std::net::IpAddr;

use ipnet::Ipv4Net;

use crate::ruleset::load_balancing::{service_rules, spread};
use muster_model::{NetworkIntent, Protocol, PublishedRange};

/// Matches the packets for a range, or returns `None` if it has no address in the family `ip` or `ip6`.
pub(crate) fn matcher(range: &PublishedRange, ip: &str) -> Option<String> {
    let address = range.first.host_ip.as_ref().map(IpAddr::to_canonical);
    if address.is_some_and(|address| address.is_ipv4() != (ip == "ip"))
        || ip == "ip6" && range.first.protocol == Protocol::Sctp
    {
        return None;
    }
    let at = address.filter(|address| !address.is_unspecified());
    let at = at.map(|address| format!("{ip} daddr {address} ")).unwrap_or_default();
    let (protocol, first) = (range.first.protocol.as_str(), range.first.port);
    let last = if range.last > first { format!("-{}", range.last) } else { String::new() };
    Some(format!("{at}{protocol} dport {first}{last}"))
}

/// Returns the end of a `dnat` statement, or `None` without endpoints. nft cannot add an offset to a port.
fn port_map(range: &PublishedRange) -> Option<String> {
    let (_, target) = *range.first.endpoints.first()?;
    if target == range.first.port {
        return Some(String::new());
    }
    let pairs = range.ports().zip(target..=u16::MAX).map(|(from, to)| format!("{from} : {to}"));
    Some(format!(" : th dport map {{ {} }}", Vec::from_iter(pairs).join(", ")))
}

/// Returns the rules that choose the endpoints for IPv4.
pub(crate) fn translate(intent: &NetworkIntent, local_subnet: Option<Ipv4Net>) -> Vec<String> {
    let rules = intent.ranges.iter().filter_map(|range| {
        let (matcher, ports) = (matcher(range, "ip")?, port_map(range)?);
        let endpoints = range.first.endpoints.iter().map(|(address, _)| *address).collect();
        let rules = service_rules(&endpoints, range.first.affinity, local_subnet).into_iter();
        Some(rules.map(move |rule| format!("{matcher} {rule}{ports}")))
    });
    rules.flatten().collect()
}

/// Returns the rules for endpoints with IPv6.
pub(crate) fn translate_ipv6(intent: &NetworkIntent) -> impl Iterator<Item = String> {
    intent.ranges.iter().filter_map(|range| {
        let endpoints = range.first.endpoints.iter().filter_map(|(at, _)| intent.ipv6.get(at));
        let mut endpoints = endpoints.map(ToString::to_string).peekable();
        endpoints.peek()?;
        let chosen = spread(endpoints, range.first.affinity, "ip6");
        Some(format!("{} dnat to {chosen}{}", matcher(range, "ip6")?, port_map(range)?))
    })
}

/// Returns the rules for untranslated packets; see [`crate::ruleset`].
pub(crate) fn refuse(intent: &NetworkIntent) -> impl Iterator<Item = String> {
    intent.ranges.iter().filter_map(|range| {
        let verdict =
            if range.first.endpoints.is_empty() { "jump refuse_connection" } else { "drop" };
        Some(format!("ct state new {} {verdict}", matcher(range, "ip")?))
    })
}
