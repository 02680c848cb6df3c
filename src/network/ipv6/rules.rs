//! Generates the nftables table for IPv6. Pure. It follows the table for IPv4 ([`crate::ruleset`]), except for
//! published ports: only clients outside the cluster are translated here. Hosts and containers connect to
//! [`crate::relay`], so hosts need no IPv6 address in the pool.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

use crate::overlay::DEVICE as TUN;
use crate::ruleset::load_balancing::spread;
use crate::ruleset::{multihomed, source_filter};
use crate::sysctl::BridgeFiltering;
use crate::table::{Ruleset, Table};
use crate::{BRIDGE_PREFIX, client_ip, nft, ranges};
use muster_model::{NetworkIntent, Protocol, Published, ipv6_range, ipv6_subnet};

const PAIRS: &str = "type ipv6_addr . ipv6_addr\n  flags interval";
/// Destinations that never leave a bridge.
const ON_LINK: &str = "fe80::/10, ff00::/8";

/// Generates the table for an intent. See [`client_ip::docker_bridges`] for `bridges`.
pub(crate) fn ruleset(
    intent: &NetworkIntent,
    bridged: BridgeFiltering,
    bridges: &BTreeSet<String>,
) -> Ruleset {
    let mut table = Table::new(nft::IPV6_TABLE);
    client_ip::docker_bridges(&mut table, bridges);
    sets(&mut table, intent);
    services(&mut table, intent);
    nat_chains(&mut table, intent, bridged);
    filter_chains(&mut table, intent);
    let ranges = (ipv6_range(intent.pool).into(), ipv6_range(intent.subnet).into());
    client_ip::mark(&mut table, ranges);
    table.finish()
}

/// Maps IPv4 addresses to IPv6, skipping those that have none.
fn ipv6<'a>(
    intent: &'a NetworkIntent,
    addresses: impl IntoIterator<Item = &'a Ipv4Addr>,
) -> impl Iterator<Item = &'a Ipv6Addr> {
    addresses.into_iter().filter_map(|address| intent.ipv6.get(address))
}

fn sets(table: &mut Table, intent: &NetworkIntent) {
    let known = ipv6(intent, intent.containers.iter().flatten());
    table.set("set local_containers", "type ipv6_addr", known.map(ToString::to_string));
    let way_out = |net: &Ipv4Net| match net.prefix_len() {
        32 => intent.ipv6.get(&net.addr()).map(ToString::to_string),
        _ => Some(ipv6_subnet(*net).to_string()),
    };
    let ways_out = intent.ways_out.iter().filter_map(way_out);
    table.set("set ways_out", "type ipv6_addr\n  flags interval", ways_out);
    let contacts = intent.routes.values().filter_map(|hop| hop.contact.as_ref());
    let hosts = contacts.flat_map(|contact| &contact.addresses).filter(|at| at.is_ipv6());
    let hosts: BTreeSet<String> = hosts.map(|at| at.ip().to_string()).collect();
    table.set("set other_hosts", "type ipv6_addr", hosts.into_iter());
    let itself = intent.containers.iter().flat_map(|all| {
        ipv6(intent, all).flat_map(move |a| ipv6(intent, all).map(move |b| format!("{a} . {b}")))
    });
    let itself: BTreeSet<String> = itself.collect();
    table.set("set same_container", "type ipv6_addr . ipv6_addr", itself.into_iter());

    let sources = sources(intent);
    let pair = |(from, to): &(Ipv6Addr, Ipv6Net)| format!("{from} . {to}");
    table.set("set other_networks", PAIRS, sources.keys().map(pair));
    let kind = "type ipv6_addr . ipv6_addr : ipv6_addr\n  flags interval";
    table.set(
        "map sources",
        kind,
        sources.iter().map(|(key, own)| format!("{} : {own}", pair(key))),
    );
    let together = multihomed::block_pairs(intent).into_iter();
    let together = together.map(|(a, b)| format!("{} . {}", ipv6_subnet(a), ipv6_subnet(b)));
    table.set("set same_network", PAIRS, together);
    // As for IPv4, the kernel fills this set last.
    let all = ["::/1", "8000::/1"].map(|half| format!("{} . {half}", ipv6_range(intent.pool)));
    table.set("set sets_filled", PAIRS, all.into_iter());
}

/// For containers on several networks, returns the source address to use, by their other address and the destination.
fn sources(intent: &NetworkIntent) -> BTreeMap<(Ipv6Addr, Ipv6Net), Ipv6Addr> {
    let mut sources = BTreeMap::new();
    for network in multihomed::joined_networks(intent) {
        for (other, own) in &network.own {
            let (Some(other), Some(own)) = (intent.ipv6.get(other), intent.ipv6.get(own)) else {
                continue;
            };
            sources.extend(network.blocks.iter().map(|to| ((*other, ipv6_subnet(*to)), *own)));
        }
    }
    sources
}

fn services(table: &mut Table, intent: &NetworkIntent) {
    let mut chains = Vec::new();
    for (service, endpoints) in &intent.services {
        let endpoints: Vec<String> = ipv6(intent, endpoints).map(ToString::to_string).collect();
        let Some(address) = intent.ipv6.get(service).filter(|_| !endpoints.is_empty()) else {
            continue;
        };
        let affinity = intent.affinity(*service);
        let chain = format!("service_{}", u32::from(*service));
        let rule = format!("dnat to {}", spread(endpoints.into_iter(), affinity, "ip6"));
        table.chain(&chain, None, &[rule]);
        chains.push(format!("{address} : goto {chain}"));
    }
    table.set("map service_chains", "type ipv6_addr : verdict", chains.into_iter());
}

/// Returns the rule for a published port, or `None` if it has no IPv6 address or no endpoint with one.
fn port_rule(intent: &NetworkIntent, item: &Published) -> Option<String> {
    let at = match item.host_ip.map(|address| address.to_canonical()) {
        Some(IpAddr::V4(_)) => return None,
        Some(IpAddr::V6(address)) if !address.is_unspecified() => format!("ip6 daddr {address} "),
        Some(IpAddr::V6(_)) | None => String::new(),
    };
    let endpoints = item.endpoints.iter();
    let endpoints =
        endpoints.filter_map(|(at, port)| Some(format!("{} . {port}", intent.ipv6.get(at)?)));
    let endpoints: Vec<String> = endpoints.collect();
    (!endpoints.is_empty() && item.protocol != Protocol::Sctp).then(|| {
        let (protocol, port) = (item.protocol.as_str(), item.port);
        let chosen = spread(endpoints.into_iter(), item.affinity, "ip6");
        format!("{at}{protocol} dport {port} dnat ip6 addr . port to {chosen}")
    })
}

fn nat_chains(table: &mut Table, intent: &NetworkIntent, bridged: BridgeFiltering) {
    let (pool, subnet) = (ipv6_range(intent.pool), ipv6_range(intent.subnet));
    // Ports with an address of their own are last in the set, and take precedence.
    let ports = intent.published.iter().rev().filter_map(|item| port_rule(intent, item));
    let ports = ports.chain(ranges::rules::translate_ipv6(intent));
    table.chain("published_ports", None, &ports.collect::<Vec<_>>());
    let translate = [
        "ip6 daddr vmap @service_chains".to_owned(),
        // A container on another host could not reply to that host's own address through us.
        format!(
            "ip6 saddr != {{ {pool}, fe80::/10 }} ip6 saddr != @other_hosts \
             iifname != @docker_bridges fib daddr type local jump published_ports"
        ),
    ];
    table.chain("nat_prerouting", Some("type nat hook prerouting priority -110"), &translate);
    let mut rules = vec!["ip6 saddr . ip6 daddr @same_container masquerade".to_owned()];
    if bridged == BridgeFiltering::Unfiltered {
        rules.push(format!("ct status dnat ip6 saddr {subnet} ip6 daddr {subnet} masquerade"));
    }
    rules.push("snat to ip6 saddr . ip6 daddr map @sources".to_owned());
    rules.push(format!(
        "ip6 saddr {subnet} ip6 daddr != {{ {pool}, {ON_LINK} }} oifname != \"{BRIDGE_PREFIX}*\" \
         masquerade"
    ));
    table.chain("nat_postrouting", Some("type nat hook postrouting priority 90"), &rules);
}

fn filter_chains(table: &mut Table, intent: &NetworkIntent) {
    let (pool, subnet) = (ipv6_range(intent.pool), ipv6_range(intent.subnet));
    let outside = source_filter::from_outside(pool.into(), true);
    table.chain("source_guard", Some("type filter hook prerouting priority -300"), &outside);
    let multihomed = ipv6(intent, multihomed::multihomed(intent)).map(ToString::to_string);
    source_filter::from_containers(table, pool.into(), &[pool.to_string()], multihomed);
    let refuse = [
        // The container has just started, and its networks are not known yet.
        format!("ip6 saddr {subnet} ip6 saddr != @local_containers drop"),
        "meta l4proto tcp reject with tcp reset".to_owned(),
        "reject with icmpv6 type no-route".to_owned(),
    ];
    table.chain("refuse_sender", None, &refuse);
    let into_pool = [
        // Published ports.
        format!("ct status dnat ct original ip6 daddr != {pool} return"),
        // A client of a port that another host publishes.
        format!("ip6 saddr != {pool} iifname \"{TUN}\" return"),
        // `container_guard` has checked that it stays on its bridge.
        format!("ip6 saddr != {pool} iifname \"{BRIDGE_PREFIX}*\" return"),
        "ip6 saddr . ip6 daddr != @sets_filled drop".to_owned(),
        "ip6 saddr . ip6 daddr @same_network return".to_owned(),
        "ip6 saddr . ip6 daddr @other_networks return".to_owned(),
        "ct state new goto refuse_sender".to_owned(),
        "drop".to_owned(),
    ];
    table.chain("into_pool", None, &into_pool);
    let forward = [
        format!(
            "oifname \"{TUN}\" tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"
        ),
        // Neighbour discovery is untracked.
        "ct state established,related,untracked accept".to_owned(),
        format!("ip6 daddr {pool} jump into_pool"),
        format!(
            "ip6 saddr {subnet} ip6 saddr != @ways_out ip6 daddr != {{ {pool}, {ON_LINK} }} \
             goto refuse_sender"
        ),
    ];
    table.chain("filter_forward", Some("type filter hook forward priority -10"), &forward);
}
