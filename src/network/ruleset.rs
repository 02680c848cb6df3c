//! Generates the nftables table for an intent. Pure.
//!
//! The chains, in the order in which a packet meets them:
//! - `source_guard` drops packets from outside that are addressed to the pool or to 127.0.0.0/8, or have the source
//!   address of a container. `container_guard` drops those of containers that use a foreign address. See
//!   [`source_filter`]. `host_guard` keeps rehearsals away from this host and its published ports, except for DNS.
//! - `nat_prerouting` (for received packets) and `nat_output` (for packets from this host) choose the endpoint of a new
//!   connection: by service address, or by published port if it is for an address of this host. Both run before
//!   Docker's chains (-100). Containers also reach a service by the static address in its Compose file. Only containers
//!   on the same network know this address, as others may use it for something else.
//! - A packet that is still addressed to a service or published port has no ready endpoint: `filter_forward`,
//!   `filter_output` and `filter_input` reject it immediately. If there is an endpoint, the packet arrived while the
//!   table was being replaced, as the kernel does not switch all chains and maps at the same instant. It is dropped, so
//!   that the sender repeats it.
//! - The first refusal by a replica is dropped if another replica is available; see [`connect_retry`].
//! - `into_pool` drops every packet for a container that no rule allows. `between_containers` rejects connections
//!   between containers that share no network, on this host and on others, unless they use a published port. See
//!   [`multihomed`] for containers on several networks.
//! - The chains of [`egress`] keep restricted containers away from the LAN and the hosts.
//! - `nat_clients` preserves the address of clients outside the cluster; see [`client_ip`].
//! - `nat_postrouting` rewrites the source address where the reply would take another path or the receiver would not
//!   know the sender, and masquerades packets that leave the pool.
//!
//! Tunnels stop with the agent, but rules do not. With tunnels, every datagram of the agent renews an entry in
//! `agent_alive`. While the set is empty, new connections are sent to endpoints on this host if there are any.
//!
//! Containers that are only on internal networks cannot send packets outside the pool: `filter_forward` rejects them
//! unless they reply to a connection from outside. Docker does not know that these networks are internal.
//!
//! All names contain an underscore to avoid keywords of nft, which gains new ones with each version.

pub(crate) mod dns_redirect;
pub(crate) mod egress;
mod filters;
pub(crate) mod load_balancing;
pub(crate) mod multihomed;
pub(crate) mod source_filter;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use self::egress::Surroundings;
use self::filters::{filter_chains, to_stub};
use self::load_balancing::{port_rules, service_rules};
use self::multihomed::JoinedNetwork;
use super::listeners::DNS_PORT;
use super::nft::TABLE;
use super::sysctl::BridgeFiltering;
use super::table::{Port, Ruleset, Table};
use super::{BRIDGE_PREFIX, DEVICE, client_ip, connect_retry, ranges};
use muster_model::addresses::resolver_address;
use muster_model::{NetworkIntent, Published};

/// Time without packets from the agent after which its tunnels are considered down. The agent probes another host every
/// half second.
const HEARTBEAT_TIMEOUT: &str = "2s";

/// Returns the published ports that can be forwarded, with their endpoints.
pub(super) fn ports(intent: &NetworkIntent) -> BTreeMap<Port, &Published> {
    let mut ports = BTreeMap::new();
    for item in &intent.published {
        let Some(address) = v4(item) else { continue };
        // Submits reject a port that another app already uses. If there are two anyway, the first one keeps it.
        ports.entry((address, item.protocol, item.port)).or_insert(item);
    }
    ports
}

/// Returns the IPv4 address of a port: `Some(None)` means all addresses, `None` that it has no IPv4 address.
pub(super) fn v4(item: &Published) -> Option<Option<Ipv4Addr>> {
    match item.host_ip.map(|address| address.to_canonical()) {
        None => Some(None),
        Some(IpAddr::V4(address)) => Some((!address.is_unspecified()).then_some(address)),
        Some(IpAddr::V6(_)) => None,
    }
}

/// Returns true if packets to 127.0.0.1 may have to be forwarded to an endpoint on another host.
pub(super) fn needs_loopback(intent: &NetworkIntent) -> bool {
    intent.first_ports().any(|item| {
        !item.endpoints.is_empty()
            && v4(item).is_some_and(|at| at.is_none_or(|at| at.is_loopback()))
    })
}

/// Generates the table for an intent. `tunnels` is the UDP source port of the tunnels to other hosts, or `None` if
/// routes are used instead.
pub(super) fn ruleset(
    intent: &NetworkIntent,
    tunnels: Option<u16>,
    bridged: BridgeFiltering,
    host: &Surroundings,
) -> Ruleset {
    let ports = ports(intent);
    let mut table = Table::new(TABLE);
    sets(&mut table, intent, &ports);
    network_sets(&mut table, intent);
    let joined = multihomed::joined_networks(intent);
    sender_sets(&mut table, intent, &joined);
    connect_retry::prepare(&mut table, intent);
    guards(&mut table, intent, tunnels.is_some());
    let local_subnet = tunnels.map(|_| intent.subnet);
    if tunnels.is_some() {
        // The agent is running while it applies this table.
        let kind =
            format!("typeof ip version\n  flags dynamic,timeout\n  timeout {HEARTBEAT_TIMEOUT}");
        table.set("set agent_alive", &kind, std::iter::once("4".to_owned()));
        client_ip::preserve_sources(&mut table, intent);
    }
    egress::add(&mut table, intent, host);
    // Matches any packet of a container. This must be the last set, as the kernel fills them in this order. Two halves
    // instead of /0 are ordinary prefixes for every version of nft.
    let kind = "type ipv4_addr . ipv4_addr\n  flags interval";
    let all = ["0.0.0.0/1", "128.0.0.0/1"].map(|half| format!("{} . {half}", intent.pool));
    table.set("set sets_filled", kind, all.into_iter());
    for (address, endpoints) in &intent.services {
        let affinity = intent.affinity(*address);
        if !endpoints.is_empty() {
            let rules = service_rules(endpoints, affinity, local_subnet);
            table.chain(&service_chain(*address), None, &rules);
        }
    }
    for (port, item) in ports.iter().filter(|(_, item)| !item.endpoints.is_empty()) {
        table.chain(&port_chain(port), None, &port_rules(item, local_subnet));
    }
    for network in &joined {
        table.chain(&network.entry_chain(), None, &network.entry_rules());
        table.chain(&network.source_chain(), None, &network.source_rules());
    }
    table.chain("port_ranges", None, &ranges::rules::translate(intent, local_subnet));
    nat_chains(&mut table, intent, bridged);
    dns_redirect::add(&mut table, intent);
    filter_chains(&mut table, intent, tunnels);
    table.finish()
}

fn sets(table: &mut Table, intent: &NetworkIntent, ports: &BTreeMap<Port, &Published>) {
    let ready = intent.services.iter().filter(|(_, endpoints)| !endpoints.is_empty());
    let (served, jumps): (Vec<_>, Vec<_>) = ready
        .map(|(at, _)| (at.to_string(), format!("{at} : goto {}", service_chain(*at))))
        .unzip();
    table.set("map service_chains", "type ipv4_addr : verdict", jumps.into_iter());
    table.set("set services_served", "type ipv4_addr", served.into_iter());
    static_address_sets(table, intent);

    let (at, any): (Vec<_>, Vec<_>) =
        ports.iter().partition(|((address, ..), _)| address.is_some());
    let jump = |(port, item): &(&Port, &&Published)| {
        (!item.endpoints.is_empty())
            .then(|| format!("{} : goto {}", port_key(port), port_chain(port)))
    };
    let one = "type inet_proto . inet_service";
    let two = "type ipv4_addr . inet_proto . inet_service";
    table.set("map port_chains_at", &format!("{two} : verdict"), at.iter().filter_map(jump));
    table.set("map port_chains_any", &format!("{one} : verdict"), any.iter().filter_map(jump));
    let keys = |served: bool| {
        move |(port, item): &(&Port, &&Published)| {
            (item.endpoints.is_empty() != served).then(|| port_key(port))
        }
    };
    for (name, served) in [("served", true), ("refused", false)] {
        table.set(&format!("set {name}_at"), two, at.iter().filter_map(keys(served)));
        table.set(&format!("set {name}_any"), one, any.iter().filter_map(keys(served)));
    }

    let endpoints = intent.services.values().flatten().copied();
    let published = intent.first_ports().flat_map(|item| item.endpoints.iter().map(|(at, _)| *at));
    let local: BTreeSet<Ipv4Addr> =
        endpoints.chain(published).filter(|at| intent.subnet.contains(at)).collect();
    let itself = local.iter().flat_map(|endpoint| {
        let sources = multihomed::container_addresses(intent, *endpoint);
        sources.into_iter().map(move |source| format!("{source} . {endpoint}"))
    });
    table.set("set same_container", "type ipv4_addr . ipv4_addr", itself);
}

/// Static addresses of services, each with the containers that may use it.
fn static_address_sets(table: &mut Table, intent: &NetworkIntent) {
    let is_ready = |service: &Ipv4Addr| intent.services.get(service).is_some_and(|e| !e.is_empty());
    let all =
        intent.fixed.iter().map(|((block, at), service)| (format!("{block} . {at}"), service));
    let all: Vec<(String, &Ipv4Addr)> = all.collect();
    let ready = || all.iter().filter(|(_, service)| is_ready(service));
    let jumps = ready().map(|(key, service)| format!("{key} : goto {}", service_chain(**service)));
    let kind = "type ipv4_addr . ipv4_addr";
    table.set("map fixed_chains", &format!("{kind} : verdict\n  flags interval"), jumps);
    let kind = format!("{kind}\n  flags interval");
    table.set("set fixed_all", &kind, all.iter().map(|(key, _)| key.clone()));
    table.set("set fixed_served", &kind, ready().map(|(key, _)| key.clone()));
}

/// Which containers on this host may communicate with each other and with those on other hosts.
fn network_sets(table: &mut Table, intent: &NetworkIntent) {
    let kind = "type ipv4_addr . ipv4_addr\n  flags interval";
    let together = multihomed::block_pairs(intent).into_iter().map(|(a, b)| format!("{a} . {b}"));
    table.set("set same_network", kind, together);
    let subnets = intent.routes.keys().chain([&intent.subnet]);
    let hosts = subnets.map(|subnet| resolver_address(*subnet).to_string());
    table.set("set host_addresses", "type ipv4_addr", hosts);
}

/// The containers of this host, and the networks that some of them reach from an address on another network.
fn sender_sets(table: &mut Table, intent: &NetworkIntent, joined: &[JoinedNetwork<'_>]) {
    let known: BTreeSet<&Ipv4Addr> = intent.containers.iter().flatten().collect();
    table.set("set local_containers", "type ipv4_addr", known.iter().map(ToString::to_string));
    let ways_out = intent.ways_out.iter().map(ToString::to_string);
    table.set("set ways_out", "type ipv4_addr\n  flags interval", ways_out);
    let internal = intent.internal.iter().map(ToString::to_string);
    table.set("set internal_blocks", "type ipv4_addr\n  flags interval", internal);
    let fixed: BTreeSet<&Ipv4Addr> = intent.fixed.keys().map(|(_, address)| address).collect();
    table.set("set fixed_addresses", "type ipv4_addr", fixed.iter().map(ToString::to_string));
    let kind = "type ipv4_addr : verdict\n  flags interval";
    let entries = joined.iter().flat_map(|to| to.by_block(format!("goto {}", to.entry_chain())));
    table.set("map entry_chains", kind, entries);
    let sources = joined.iter().flat_map(|to| to.by_block(format!("jump {}", to.source_chain())));
    table.set("map source_chains", kind, sources);
    let blocks = joined.iter().flat_map(|network| network.blocks).map(ToString::to_string);
    table.set("set joined_blocks", "type ipv4_addr\n  flags interval", blocks);
}

fn nat_chains(table: &mut Table, intent: &NetworkIntent, bridged: BridgeFiltering) {
    let (pool, subnet) = (intent.pool, intent.subnet);
    let resolver = resolver_address(subnet);
    table.chain(
        "published_ports",
        None,
        &[
            "ip daddr . meta l4proto . th dport vmap @port_chains_at".to_owned(),
            format!("{} return", to_stub()),
            "meta l4proto . th dport vmap @port_chains_any".to_owned(),
            "goto port_ranges".to_owned(),
        ],
    );
    // The resolver's address is only for DNS, so that a published port 53 does not take its packets.
    let translate = [
        "ip daddr vmap @service_chains".to_owned(),
        format!("ip daddr != {resolver} fib daddr type local jump published_ports"),
    ];
    let fixed = ["ip saddr . ip daddr vmap @fixed_chains".to_owned()];
    // Docker sets a container's DNS server when the container is created, so the server may be a former address of this
    // host.
    let former = intent.former_resolvers.iter().map(|former| {
        format!(
            "iifname \"{BRIDGE_PREFIX}*\" ip daddr {former} meta l4proto {{ tcp, udp }} \
             th dport 53 dnat to {resolver}"
        )
    });
    let first: Vec<String> = former.chain(fixed).chain(translate.iter().cloned()).collect();
    table.chain("nat_prerouting", Some("type nat hook prerouting priority -110"), &first);
    table.chain("nat_output", Some("type nat hook output priority -110"), &translate);

    let mut rules = vec![
        // For traffic to containers on other hosts from outside the pool: replies have to come back through this host,
        // and the other host only accepts our pool address.
        format!("ip daddr {pool} ip daddr != {subnet} ip saddr != {pool} snat to {resolver}"),
        // A container may use a published port to reach a container without a common network, but the other host could
        // not tell.
        format!(
            "ct status dnat ct original ip daddr != {pool} ip daddr {pool} ip daddr != {subnet} \
             ip saddr . ct original ip daddr != @fixed_all snat to {resolver}"
        ),
        format!("ip daddr {subnet} ip saddr 127.0.0.0/8 snat to {resolver}"),
        // Otherwise, a container that connects to itself would reply directly, bypassing these rules.
        format!("ip saddr . ip daddr @same_container snat to {resolver}"),
    ];
    if bridged == BridgeFiltering::Unfiltered {
        rules
            .push(format!("ct status dnat ip saddr {subnet} ip daddr {subnet} snat to {resolver}"));
    }
    rules.push("ip daddr vmap @source_chains".to_owned());
    // `filter_forward` accepted this packet, so the map had its source: the table was replaced in between.
    rules.push(format!(
        "ip saddr @local_containers ip daddr @joined_blocks ip saddr . ip daddr != @same_network \
         ct original ip daddr {pool} drop"
    ));
    // Leave 224.0.0.0/4 unchanged: nobody replies to a multicast address.
    rules.push(format!(
        "ip saddr {subnet} ip daddr != {pool} ip daddr != 224.0.0.0/4 \
         oifname != \"{BRIDGE_PREFIX}*\" masquerade"
    ));
    table.chain("nat_postrouting", Some("type nat hook postrouting priority 90"), &rules);
}

fn guards(table: &mut Table, intent: &NetworkIntent, has_tunnels: bool) {
    let (pool, subnet) = (intent.pool, intent.subnet);
    let mut rules = vec![
        "iifname != \"lo\" ip daddr 127.0.0.0/8 drop".to_owned(),
        format!(
            "iifname != \"lo\" iifname != \"{BRIDGE_PREFIX}*\" iifname != \"{DEVICE}\" \
             ip saddr {subnet} drop"
        ),
        // Packets with the address of a host are accepted by every network.
        format!("iifname \"{BRIDGE_PREFIX}*\" ip saddr @host_addresses drop"),
    ];
    rules.extend(source_filter::from_outside(pool.into(), has_tunnels));
    table.chain("source_guard", Some("type filter hook prerouting priority -300"), &rules);
    let rules = [
        format!(
            "ip daddr {} meta l4proto {{ tcp, udp }} th dport {DNS_PORT} return",
            resolver_address(subnet)
        ),
        format!(
            "ct state new ip saddr {subnet} ip saddr != @ways_out ip saddr != @internal_blocks \
             iifname \"{BRIDGE_PREFIX}*\" fib daddr type local drop"
        ),
    ];
    table.chain("host_guard", Some("type filter hook prerouting priority -150"), &rules);
    let destinations = [pool.to_string(), "@fixed_addresses".to_owned()];
    let multihomed = multihomed::multihomed(intent).into_iter().map(ToString::to_string);
    source_filter::from_containers(table, pool.into(), &destinations, multihomed);
}

fn service_chain(address: Ipv4Addr) -> String {
    format!("service_{}", chain_suffix(address))
}

fn port_chain((address, protocol, port): &Port) -> String {
    match address {
        None => format!("port_{}_{port}", protocol.as_str()),
        Some(address) => format!("port_{}_{port}_at_{}", protocol.as_str(), chain_suffix(*address)),
    }
}

fn chain_suffix(address: Ipv4Addr) -> String {
    address.to_string().replace('.', "_")
}

fn port_key((address, protocol, port): &Port) -> String {
    let address = address.map(|address| format!("{address} . ")).unwrap_or_default();
    format!("{address}{} . {port}", protocol.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::{Affinity, Protocol};

    fn ruleset(intent: &NetworkIntent, tunnels: Option<u16>, bridged: BridgeFiltering) -> Ruleset {
        super::ruleset(intent, tunnels, bridged, &Surroundings::default())
    }

    fn intent() -> NetworkIntent {
        NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap())
    }

    fn address(text: &str) -> Ipv4Addr {
        text.parse().unwrap()
    }

    fn published(host_ip: Option<&str>, port: u16, endpoints: &[(&str, u16)]) -> Published {
        Published {
            host_ip: host_ip.map(|text| text.parse().unwrap()),
            port,
            protocol: Protocol::Tcp,
            endpoints: endpoints.iter().map(|(text, port)| (address(text), *port)).collect(),
            affinity: Affinity::None,
        }
    }

    #[test]
    fn containers_from_a_former_subnet_reach_the_resolver() {
        let mut intent = intent();
        let rule = |intent: &NetworkIntent| {
            let lines = lines(intent, BridgeFiltering::Filtered);
            lines.into_iter().find(|line| line.contains("10.209.16.1"))
        };
        assert_eq!(rule(&intent), None);
        intent.former_resolvers.insert(address("10.209.16.1"));
        let rule = rule(&intent).unwrap();
        assert!(rule.ends_with("th dport 53 dnat to 10.208.0.1"), "{rule}");
    }

    /// Returns the table's lines without indentation.
    fn lines(intent: &NetworkIntent, bridged: BridgeFiltering) -> Vec<String> {
        let text = ruleset(intent, None, bridged).text;
        text.lines().map(|line| line.trim().to_owned()).collect()
    }

    #[track_caller]
    fn assert_contains(intent: &NetworkIntent, line: &str) {
        let lines = lines(intent, BridgeFiltering::Filtered);
        assert!(lines.iter().any(|found| found == line), "`{line}` is not in {lines:#?}");
    }

    #[track_caller]
    fn assert_lacks(intent: &NetworkIntent, part: &str) {
        let text = ruleset(intent, None, BridgeFiltering::Filtered).text;
        assert!(!text.contains(part), "`{part}` is in {text}");
    }

    #[test]
    fn service_address_is_balanced_across_endpoints() {
        let mut intent = intent();
        let endpoints = BTreeSet::from([address("10.208.0.66"), address("10.208.16.70")]);
        intent.services.insert(address("10.223.0.1"), endpoints);
        assert_contains(&intent, "elements = { 10.223.0.1 : goto service_10_223_0_1 }");
        assert_contains(
            &intent,
            "dnat to numgen random mod 2 map { 0 : 10.208.0.66, 1 : 10.208.16.70 }",
        );
    }

    #[test]
    fn service_without_endpoints_falls_through_to_reject() {
        let mut intent = intent();
        intent.services.insert(address("10.223.0.1"), BTreeSet::new());
        assert_lacks(&intent, "10.223.0.1");
        assert_contains(&intent, "ip daddr 10.223.0.0/16 jump refuse_connection");
    }

    #[test]
    fn static_address_reaches_the_service_for_allowed_containers() {
        let mut intent = intent();
        let block = "10.208.0.64/26".parse().unwrap();
        let (known, unready) = (address("172.20.0.5"), address("172.20.0.6"));
        let endpoints = BTreeSet::from([address("10.208.16.70")]);
        intent.services.insert(address("10.223.0.1"), endpoints);
        intent.services.insert(address("10.223.0.2"), BTreeSet::new());
        intent.fixed.insert((block, known), address("10.223.0.1"));
        intent.fixed.insert((block, unready), address("10.223.0.2"));
        assert_contains(
            &intent,
            "elements = { 10.208.0.64/26 . 172.20.0.5 : goto service_10_223_0_1 }",
        );
        assert_contains(
            &intent,
            "elements = { 10.208.0.64/26 . 172.20.0.5, 10.208.0.64/26 . 172.20.0.6 }",
        );
        assert_contains(&intent, "ip saddr . ip daddr @fixed_all jump refuse_connection");
        // Untranslated packets to a service with endpoints are repeated by the sender.
        assert_contains(&intent, "elements = { 10.208.0.64/26 . 172.20.0.5 }");
        assert_contains(&intent, "ip saddr . ip daddr @fixed_served drop");
    }

    #[test]
    fn published_port_maps_to_the_container_port() {
        let mut intent = intent();
        intent.published.insert(published(None, 8080, &[("10.208.0.66", 80)]));
        assert_contains(&intent, "elements = { tcp . 8080 : goto port_tcp_8080 }");
        assert_contains(
            &intent,
            "meta l4proto tcp dnat ip addr . port to numgen random mod 1 map { 0 : 10.208.0.66 . 80 }",
        );
    }

    #[test]
    fn published_port_with_no_endpoint_is_refused() {
        let mut intent = intent();
        intent.published.insert(published(None, 8080, &[]));
        intent.published.insert(published(Some("192.0.2.1"), 81, &[]));
        assert_contains(&intent, "elements = { tcp . 8080 }");
        assert_contains(&intent, "elements = { 192.0.2.1 . tcp . 81 }");
        assert_lacks(&intent, "chain port_tcp");
    }

    #[test]
    fn host_address_is_matched_exactly() {
        let mut intent = intent();
        intent.published.insert(published(Some("127.0.0.1"), 8080, &[("10.208.0.66", 80)]));
        assert_contains(
            &intent,
            "elements = { 127.0.0.1 . tcp . 8080 : goto port_tcp_8080_at_127_0_0_1 }",
        );
        assert!(needs_loopback(&intent));
    }

    #[test]
    fn wildcard_address_forms_are_equivalent() {
        for host_ip in [None, Some("0.0.0.0"), Some("::ffff:0.0.0.0")] {
            let mut intent = intent();
            intent.published.insert(published(host_ip, 8080, &[("10.208.0.66", 80)]));
            assert_contains(&intent, "elements = { tcp . 8080 : goto port_tcp_8080 }");
        }
    }

    #[test]
    fn ipv6_address_has_no_rule() {
        for host_ip in ["2001:db8::1", "::1", "::"] {
            let mut intent = intent();
            intent.published.insert(published(Some(host_ip), 8080, &[("10.208.0.66", 80)]));
            assert_lacks(&intent, "8080");
            assert!(!needs_loopback(&intent));
        }
    }

    #[test]
    fn sctp_is_forwarded_like_tcp_and_udp() {
        let mut intent = intent();
        let item = published(None, 3868, &[("10.208.0.66", 3868)]);
        let sctp = |item| Published { protocol: Protocol::Sctp, ..item };
        intent.published.insert(sctp(item));
        intent.published.insert(sctp(published(Some("192.0.2.1"), 3869, &[])));
        assert_contains(&intent, "elements = { sctp . 3868 : goto port_sctp_3868 }");
        assert_contains(&intent, "elements = { 192.0.2.1 . sctp . 3869 }");
        assert_contains(
            &intent,
            "meta l4proto sctp dnat ip addr . port to numgen random mod 1 map { 0 : 10.208.0.66 . 3868 }",
        );
    }

    #[test]
    fn hairpin_applies_only_to_local_endpoints() {
        let mut intent = intent();
        let endpoints = BTreeSet::from([address("10.208.0.66"), address("10.208.16.70")]);
        intent.services.insert(address("10.223.0.1"), endpoints);
        assert_contains(&intent, "elements = { 10.208.0.66 . 10.208.0.66 }");
    }

    #[test]
    fn local_traffic_is_masqueraded_only_without_bridge_filtering() {
        let rule =
            "ct status dnat ip saddr 10.208.0.0/20 ip daddr 10.208.0.0/20 snat to 10.208.0.1";
        let has = |bridged| lines(&intent(), bridged).iter().any(|line| line == rule);
        assert!(!has(BridgeFiltering::Filtered));
        assert!(has(BridgeFiltering::Unfiltered));
    }

    #[test]
    fn network_blocks_are_paired_only_if_one_is_local() {
        let mut intent = intent();
        let network = |blocks: &[&str]| blocks.iter().map(|text| text.parse().unwrap()).collect();
        intent.networks = BTreeSet::from([
            network(&["10.208.0.64/26", "10.208.16.64/26", "10.208.32.64/26"]),
            network(&["10.208.16.128/26", "10.208.32.128/26"]),
        ]);
        assert_contains(
            &intent,
            "elements = { 10.208.0.64/26 . 10.208.0.64/26, 10.208.0.64/26 . 10.208.16.64/26, \
             10.208.0.64/26 . 10.208.32.64/26, 10.208.16.64/26 . 10.208.0.64/26, \
             10.208.32.64/26 . 10.208.0.64/26 }",
        );
    }

    /// Two networks on two hosts, and a container of this host on both.
    fn intent_with_joined() -> NetworkIntent {
        let mut intent = intent();
        let network = |blocks: [&str; 2]| blocks.map(|text| text.parse().unwrap()).into();
        let networks =
            [["10.208.0.64/26", "10.208.16.64/26"], ["10.208.0.128/26", "10.208.16.128/26"]];
        intent.networks = networks.map(network).into();
        intent.containers = [["10.208.0.66", "10.208.0.130"].map(address).into()].into();
        intent
    }

    #[test]
    fn multihomed_container_uses_its_address_on_each_network() {
        let intent = intent_with_joined();
        assert_contains(
            &intent,
            "elements = { 10.208.0.64/26 : goto entry_10_208_0_64, \
             10.208.16.64/26 : goto entry_10_208_0_64, \
             10.208.0.128/26 : goto entry_10_208_0_128, \
             10.208.16.128/26 : goto entry_10_208_0_128 }",
        );
        assert_contains(&intent, "ip saddr { 10.208.0.66 } return");
        assert_contains(&intent, "snat to ip saddr map { 10.208.0.66 : 10.208.0.130 }");
        assert_contains(&intent, "snat to ip saddr map { 10.208.0.130 : 10.208.0.66 }");
    }

    #[test]
    fn egress_is_limited_to_allowed_addresses() {
        let mut intent = intent_with_joined();
        intent.ways_out = ["10.208.0.64/26", "10.208.0.130/32"].map(|n| n.parse().unwrap()).into();
        assert_contains(&intent, "elements = { 10.208.0.64/26, 10.208.0.130/32 }");
        assert_contains(
            &intent,
            "ct state != related ip saddr 10.208.0.0/20 ip saddr != @ways_out \
             ip daddr != 10.208.0.0/12 goto refuse_way_out",
        );
    }

    #[test]
    fn multihomed_container_hairpins_on_either_address() {
        let mut intent = intent_with_joined();
        intent.services.insert(address("10.223.0.1"), [address("10.208.0.130")].into());
        assert_contains(
            &intent,
            "elements = { 10.208.0.66 . 10.208.0.130, 10.208.0.130 . 10.208.0.130 }",
        );
    }

    #[test]
    fn names_never_collide_with_nft_keywords() {
        let mut intent = intent_with_joined();
        intent.services.insert(address("10.223.0.1"), [address("10.208.0.130")].into());
        intent.published.insert(published(None, 8080, &[("10.208.0.66", 80)]));
        let text = ruleset(&intent, Some(7400), BridgeFiltering::Unfiltered).text;
        let names = text.lines().filter_map(|line| {
            let (kind, name) = line.trim().strip_suffix(" {")?.split_once(' ')?;
            ["set", "map", "chain"].contains(&kind).then_some(name)
        });
        let names: Vec<&str> = names.collect();
        assert!(names.len() > 20, "{names:?}");
        let without: Vec<_> = names.iter().filter(|name| !name.contains('_')).collect();
        assert!(without.is_empty(), "no underscore in {without:?}");
    }

    #[test]
    fn tunnel_mode_drops_unencrypted_container_traffic() {
        let clear = |tunnels| {
            let text = ruleset(&intent(), tunnels, BridgeFiltering::Filtered).text;
            let rule = |line: &&str| line.contains("ip saddr 10.208.0.0/12 drop");
            let clamp = text.contains("oifname \"muster1\" tcp flags & (syn | rst) == syn");
            (text.lines().filter(rule).count(), clamp)
        };
        assert_eq!(clear(Some(7400)), (1, true));
        assert_eq!(clear(None), (0, false));
    }

    #[test]
    fn local_endpoints_are_preferred_while_the_agent_is_down() {
        let mut intent = intent();
        let near_and_far = ["10.208.0.66", "10.208.16.70"].map(address);
        intent.services.insert(address("10.223.0.1"), BTreeSet::from(near_and_far));
        intent.services.insert(address("10.223.0.2"), BTreeSet::from([near_and_far[1]]));
        let endpoints = [("10.208.0.66", 80), ("10.208.16.70", 80)];
        intent.published.insert(published(None, 8080, &endpoints));
        let rules = |tunnels| {
            let text = ruleset(&intent, tunnels, BridgeFiltering::Filtered).text;
            let lines = text.lines().map(|line| line.trim().to_owned());
            lines.filter(|line| line.contains("dnat")).collect::<Vec<_>>()
        };
        let of_both = "dnat to numgen random mod 2 map { 0 : 10.208.0.66, 1 : 10.208.16.70 }";
        assert_eq!(
            rules(Some(7400))[..5],
            [
                &format!("ip version @agent_alive {of_both}"),
                "dnat to numgen random mod 1 map { 0 : 10.208.0.66 }",
                "dnat to numgen random mod 1 map { 0 : 10.208.16.70 }",
                "ip version @agent_alive meta l4proto tcp dnat ip addr . port to numgen random mod 2 map \
                 { 0 : 10.208.0.66 . 80, 1 : 10.208.16.70 . 80 }",
                "meta l4proto tcp dnat ip addr . port to numgen random mod 1 map { 0 : 10.208.0.66 . 80 }",
            ]
        );
        assert_eq!(rules(None)[0], of_both);
        assert_eq!(rules(None).iter().filter(|line| line.contains("alive")).count(), 0);
    }

    #[test]
    fn client_affinity_is_opt_in() {
        let mut intent = intent();
        for at in ["10.223.0.1", "10.223.0.2"] {
            intent.services.insert(address(at), BTreeSet::from([address("10.208.0.66")]));
        }
        intent.by_client.insert(address("10.223.0.1"));
        let endpoints = [("10.208.0.66", 80)];
        let sticky = Published { affinity: Affinity::Client, ..published(None, 81, &endpoints) };
        intent.published = BTreeSet::from([sticky, published(None, 80, &endpoints)]);
        let lines = lines(&intent, BridgeFiltering::Filtered);
        let rule_of = |chain: &str| {
            let at = lines.iter().position(|line| *line == format!("chain {chain} {{")).unwrap();
            lines[at + 1].contains("jhash ip saddr mod 256 seed")
        };
        let chains = ["service_10_223_0_1", "service_10_223_0_2", "port_tcp_81", "port_tcp_80"];
        assert_eq!(chains.map(rule_of), [true, false, true, false]);
    }

    #[test]
    fn rules_are_counted() {
        let empty = ruleset(&intent(), None, BridgeFiltering::Filtered).n_rules;
        let mut intent = intent();
        intent.published.insert(published(None, 8080, &[("10.208.0.66", 80)]));
        assert_eq!(ruleset(&intent, None, BridgeFiltering::Filtered).n_rules, empty + 1);
    }

    #[test]
    fn table_is_replaced_in_one_transaction() {
        let text = ruleset(&intent(), None, BridgeFiltering::Filtered).text;
        let start = "add table ip muster\ndelete table ip muster\ntable ip muster {\n";
        assert!(text.starts_with(start), "{text}");
    }
}
