//! Generates the rules that keep restricted containers away from the LAN and the hosts. Pure, and mostly the same for
//! IPv4 and IPv6. The rules for IPv6 have their own table, as link-local addresses exist without `enable_ipv6`.
//!
//! The filters see translated destinations, so services and published ports are in the pool, where `into_pool` decides.
//! IPv4 connections to the published ports and sites of other hosts are served by this host instead: elsewhere, they
//! would arrive with a LAN address, and might reach another program.

use std::collections::BTreeSet;

use ipnet::IpNet;

use crate::listeners::DNS_PORT;
use crate::table::{Ruleset, Table};
use crate::{BRIDGE_PREFIX, nft, ranges};
use muster_model::addresses::resolver_address;
use muster_model::{EgressIntent, NetworkIntent, PublishedRange, ipv6_range};

/// What the ingress sees instead of a restricted container's private address, which `allow: lan` would admit: the dummy
/// address of RFC 7600, and one of the discard prefix of RFC 6666.
const ANONYMOUS: (&str, &str) = ("192.0.0.8", "100::1");

/// What the rules need to know about this host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Surroundings {
    /// The host's on-link subnets. While they are unknown, restricted containers reach nothing outside the cluster.
    pub(crate) subnets: Option<BTreeSet<IpNet>>,
    /// The TCP ports that belong to the ingress.
    pub(crate) web_ports: Vec<u16>,
}

/// Adds the rules for IPv4 to the main table.
pub(super) fn add(table: &mut Table, intent: &NetworkIntent, host: &Surroundings) {
    let Some(egress) = intent.egress.as_deref() else { return };
    let resolver = resolver_address(intent.subnet);
    let dns = format!("ip daddr {resolver} meta l4proto {{ tcp, udp }} th dport {DNS_PORT} accept");
    filters(table, (intent, egress, host), intent.pool.into(), vec![dns]);
    let hosts = egress.hosts.iter().filter(|address| address.is_ipv4());
    table.set("set cluster_hosts", "type ipv4_addr", hosts.map(ToString::to_string));
    let mut rules = unrestricted("ip").to_vec();
    rules.extend(
        [
            // Containers on internal networks gain nothing.
            "ip saddr != @ways_out accept",
            "ip daddr != @cluster_hosts accept",
            "fib daddr type local accept",
            "jump published_ports",
        ]
        .map(str::to_owned),
    );
    rules.extend(host.web_ports.iter().map(|port| format!("tcp dport {port} dnat to {resolver}")));
    table.chain("egress_prerouting", Some("type nat hook prerouting priority -105"), &rules);
}

/// Returns the table for IPv6, which is empty if nothing is restricted.
pub(crate) fn ipv6_table(intent: &NetworkIntent, host: &Surroundings) -> Ruleset {
    let mut table = Table::new(nft::EGRESS_TABLE);
    if let Some(egress) = intent.egress.as_deref() {
        let neighbors = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept".to_owned();
        // Containers connect to the relay of a published port.
        let singles =
            intent.published.iter().map(|it| PublishedRange { first: it.clone(), last: it.port });
        let relayed = singles.chain(intent.ranges.iter().cloned());
        let relayed = relayed.filter_map(|range| ranges::rules::matcher(&range, "ip6"));
        let allowed = relayed.map(|matcher| format!("{matcher} accept")).chain([neighbors]);
        let pool = ipv6_range(intent.pool).into();
        filters(&mut table, (intent, egress, host), pool, allowed.collect());
    }
    table.finish()
}

/// Returns the rules that end a chain for all but restricted containers.
fn unrestricted(ip: &str) -> [String; 3] {
    [
        format!("iifname != \"{BRIDGE_PREFIX}*\" accept"),
        "iifname @open_bridges accept".to_owned(),
        format!("iifname . {ip} saddr @exempt_containers accept"),
    ]
}

/// Adds the chains for the family of `pool`. `allowed` has rules for what this host serves, besides sites.
fn filters(
    table: &mut Table,
    (intent, egress, host): (&NetworkIntent, &EgressIntent, &Surroundings),
    pool: IpNet,
    allowed: Vec<String>,
) {
    sets(table, (intent, egress, host), pool);
    let (ip, icmp, anonymous) = match pool {
        IpNet::V4(_) => ("ip", "icmp", ANONYMOUS.0),
        IpNet::V6(_) => ("ip6", "icmpv6", ANONYMOUS.1),
    };
    let refuse = [
        // A reset would end the connection of a late packet.
        "ct state invalid drop".to_owned(),
        // The container has just started, and may be unrestricted. TCP repeats its first packet.
        format!("{ip} saddr != @restricted_containers drop"),
        "meta l4proto tcp reject with tcp reset".to_owned(),
        format!("reject with {icmp} type admin-prohibited"),
    ];
    table.chain("refuse_egress", None, &refuse);
    let start =
        [&["ct state established,related accept".to_owned()][..], &unrestricted(ip)].concat();
    let forward = [
        format!("oifname \"{BRIDGE_PREFIX}*\" accept"),
        format!("{ip} daddr {pool} accept"),
        format!("{ip} daddr @closed_ranges goto refuse_egress"),
        // While the table is being replaced, lookups may find nothing. Then this one fails too.
        format!("{ip} daddr @all_addresses accept"),
        "drop".to_owned(),
    ];
    let hook = "type filter hook forward priority -9";
    table.chain("egress_forward", Some(hook), &[&start[..], &forward].concat());
    let sites = |action: &str| {
        Vec::from_iter(host.web_ports.iter().map(|port| format!("tcp dport {port} {action}")))
    };
    let input = [start, allowed, sites("accept"), vec!["goto refuse_egress".to_owned()]];
    table.chain("egress_input", Some("type filter hook input priority -9"), &input.concat());
    if !host.web_ports.is_empty() {
        let rules = [unrestricted(ip).to_vec(), sites(&format!("snat to {anonymous}"))].concat();
        table.chain("egress_sites", Some("type nat hook input priority 100"), &rules);
    }
}

fn sets(
    table: &mut Table,
    (intent, egress, host): (&NetworkIntent, &EgressIntent, &Surroundings),
    pool: IpNet,
) {
    let is_ipv4 = pool.addr().is_ipv4();
    let (kind, halves) = match is_ipv4 {
        true => ("ipv4_addr", ["0.0.0.0/1", "128.0.0.0/1"]),
        false => ("ipv6_addr", ["::/1", "8000::/1"]),
    };
    let address = |address| match is_ipv4 {
        true => Some(format!("{address}")),
        false => intent.ipv6.get(address).map(ToString::to_string),
    };
    let open = egress.open_bridges.iter().map(|name| format!("\"{name}\""));
    table.set("set open_bridges", "type ifname", open);
    let exempt = egress.exempt.iter();
    let exempt = exempt.filter_map(|(bridge, at)| Some(format!("\"{bridge}\" . {}", address(at)?)));
    table.set("set exempt_containers", &format!("type ifname . {kind}"), exempt);
    let restricted = egress.restricted.iter().filter_map(address);
    table.set("set restricted_containers", &format!("type {kind}"), restricted);
    let closed = egress.closed_ranges().chain(host.subnets.iter().flatten().copied());
    let closed = closed.filter(|range| range.addr().is_ipv4() == is_ipv4).collect();
    // nft rejects overlapping intervals.
    let closed = IpNet::aggregate(&closed).into_iter().map(|range| range.to_string());
    let intervals = format!("type {kind}\n  flags interval");
    table.set("set closed_ranges", &intervals, closed);
    let all = halves.into_iter().filter(|_| host.subnets.is_some()).map(str::to_owned);
    table.set("set all_addresses", &intervals, all);
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::{Affinity, Protocol, Published};

    fn intent() -> NetworkIntent {
        let hosts = ["198.51.100.7", "10.0.0.2", "2001:db8:7::1"].map(|it| it.parse().unwrap());
        NetworkIntent {
            egress: Some(EgressIntent { hosts: hosts.into(), ..EgressIntent::default() }.into()),
            ..NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap())
        }
    }

    fn host() -> Surroundings {
        let subnets = ["203.0.113.0/28", "10.0.0.0/24", "2001:db8:1::/64"];
        Surroundings {
            subnets: Some(subnets.map(|it| it.parse().unwrap()).into()),
            web_ports: vec![],
        }
    }

    /// Returns the tables for IPv4 and IPv6.
    fn tables(intent: &NetworkIntent, host: &Surroundings) -> [String; 2] {
        let mut table = Table::new(nft::TABLE);
        add(&mut table, intent, host);
        [table.finish().text, ipv6_table(intent, host).text]
    }

    fn elements(table: &str, set: &str) -> Vec<IpNet> {
        let (_, rest) = table.split_once(&format!("set {set} {{")).unwrap();
        let (body, _) = rest.split_once("\n }").unwrap();
        body.split([' ', ',']).filter_map(|word| word.parse().ok()).collect()
    }

    #[test]
    fn private_ranges_hosts_and_their_subnets_are_closed_without_overlaps() {
        let closed = tables(&intent(), &host()).map(|it| elements(&it, "closed_ranges")).concat();
        let n_matches = |address: &str| {
            let address: std::net::IpAddr = address.parse().unwrap();
            closed.iter().filter(|range| range.contains(&address)).count()
        };
        let private = "10.0.0.2 172.31.0.1 192.168.1.1 100.64.0.1 169.254.77.1 127.0.0.1 224.0.0.251 \
                       255.255.255.255 198.51.100.7 203.0.113.14 ::1 fd00::1 fe80::1 ff02::1 \
                       2001:db8:1::9 2001:db8:7::1";
        for address in private.split(' ') {
            assert_eq!(n_matches(address), 1, "{address}");
        }
        for address in ["198.51.100.8", "203.0.113.16", "2001:db8:2::1", "64:ff9b::cb00:7110"] {
            assert_eq!(n_matches(address), 0, "{address}");
        }
    }

    #[test]
    fn nothing_is_forwarded_until_the_subnets_of_the_host_are_known() {
        let n_ranges =
            |host| tables(&intent(), &host).map(|it| elements(&it, "all_addresses").len());
        assert_eq!((n_ranges(host()), n_ranges(Surroundings::default())), ([2, 2], [0, 0]));
    }

    #[test]
    fn web_ports_are_only_open_while_the_ingress_has_them() {
        assert!(!tables(&intent(), &host()).concat().contains("dport 443"));
        for table in tables(&intent(), &Surroundings { web_ports: vec![443], ..host() }) {
            assert!(table.contains("tcp dport 443 accept"), "{table}");
            assert!(table.contains("tcp dport 443 snat to"), "{table}");
        }
    }

    #[test]
    fn only_relayed_ports_are_open_over_ipv6() {
        let mut intent = intent();
        let port = |host_ip, port| Published {
            host_ip,
            port,
            protocol: Protocol::Tcp,
            endpoints: BTreeSet::new(),
            affinity: Affinity::None,
        };
        intent.published = [port(None, 8080), port(Some([0, 0, 0, 0].into()), 8081)].into();
        let [_, table] = tables(&intent, &host());
        assert!(table.contains("tcp dport 8080 accept") && !table.contains("8081"), "{table}");
    }

    #[test]
    fn cluster_without_restrictions_has_no_rules() {
        let intent = NetworkIntent { egress: None, ..intent() };
        assert!(!tables(&intent, &host()).concat().contains("chain"));
    }
}
