//! Lets clients outside the cluster keep their address when they connect through one host to a container
//! of another: `H1:8080` to a container on H2, for example. Only where tunnels connect the hosts.
//!
//! - H1 translates the destination and leaves the source as it is ([`preserve_sources`]).
//! - H2 marks the connection when its first packet leaves the tunnel ([`accept`]). Marked packets use a separate
//!   routing table, [`super::routes::REPLY_TABLE`], whose default route leads into the tunnels. [`crate::overlay`]
//!   finds the host that the reply has to go to.
//! - H1's connection tracking recognizes the reply and translates it back.
//!
//! H1 masquerades a client with its own pool address, as `super::ruleset` does for all others, if H2 does not support
//! this, or if H2 also has the client's address: H2's kernel drops packets whose source is one of its own addresses.
//! It also masquerades containers on its other Docker bridges: Docker 28 drops replies that are routed to them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{Handle, RuleMessageBuilder};

use super::floating::interfaces::is_floating;
use super::netlink::{dump, failed, list_addresses, with_handle};
use super::nft::{self, CLIENTS_TABLE};
use super::table::{Ruleset, Table};
use super::{NetworkError, routes, sysctl};
use crate::overlay::DEVICE as TUN;
use muster_model::NetworkIntent;
use muster_model::addresses::resolver_address;

/// Bit used in packet and connection marks. Kubernetes, Tailscale and WireGuard use other bits.
const MARK: u32 = 0x0800_0000;
/// Priority of the rule that selects the table: before the rules of VPN programs (5000 and above).
const PRIORITY: u32 = 1770;
/// Runs before the rules in [`super::ruleset`] that masquerade clients.
const POSTROUTING: &str = "type nat hook postrouting priority 85";

/// Adds H1's rules to the main table. Every agent version replaces that table as a whole. So an older agent, which
/// cannot route the replies, removes these rules when it starts.
pub(super) fn preserve_sources(table: &mut Table, intent: &NetworkIntent) {
    let pool = intent.pool;
    let capable = || {
        let hops = intent.routes.iter();
        hops.filter_map(|(subnet, hop)| Some((subnet, hop.own_addresses.as_ref()?)))
    };
    let subnets = capable().map(|(subnet, _)| subnet.to_string());
    table.set("set able_hosts", "type ipv4_addr\n  flags interval", subnets);
    let own = capable()
        .flat_map(|(subnet, own)| own.iter().map(move |address| format!("{address} . {subnet}")));
    table.set("set own_addresses", "type ipv4_addr . ipv4_addr\n  flags interval", own);
    table.chain("keep_source", None, &identity_snat());
    let clients = format!(
        "ip saddr != {{ {pool}, 127.0.0.0/8 }} ct original ip daddr != {pool} ip daddr @able_hosts \
         ip saddr . ip daddr != @own_addresses jump keep_source"
    );
    table.chain("nat_clients", Some(POSTROUTING), &[clients]);
}

/// Adds the set of the bridges for containers that muster does not manage.
pub(super) fn docker_bridges(table: &mut Table, names: &BTreeSet<String>) {
    // A name may contain characters that nft cannot quote.
    let is_plain =
        |name: &&String| name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let names = names.iter().filter(is_plain).map(|name| format!("\"{name}\""));
    table.set("set docker_bridges", "type ifname", names);
}

/// Returns H2's rules, and H1's exception for containers on `bridges`, in a table of their own.
pub(super) fn accept(intent: &NetworkIntent, bridges: &BTreeSet<String>) -> Ruleset {
    let mut table = Table::new(CLIENTS_TABLE);
    docker_bridges(&mut table, bridges);
    let resolver = resolver_address(intent.subnet);
    let masquerade = format!("iifname @docker_bridges oifname \"{TUN}\" snat to {resolver}");
    table.chain("nat_containers", Some("type nat hook postrouting priority 80"), &[masquerade]);
    mark(&mut table, (intent.pool.into(), intent.subnet.into()));
    table.chain("keep_source", None, &identity_snat());
    let marked = format!("ct mark & {MARK:#x} == {MARK:#x} jump keep_source");
    table.chain("nat_clients", Some(POSTROUTING), &[marked]);
    table.finish()
}

/// Adds the chains that mark the connections of clients, given the pool and this host's subnet.
pub(super) fn mark(table: &mut Table, (pool, subnet): (IpNet, IpNet)) {
    let ip = if pool.addr().is_ipv4() { "ip" } else { "ip6" };
    let prerouting = [
        // Nearly all packets match here, so they skip the more expensive rules below.
        format!("{ip} saddr {pool} {ip} daddr {pool} accept"),
        format!("ct mark & {MARK:#x} == {MARK:#x} meta mark set meta mark | {MARK:#x}"),
        format!("iifname \"{TUN}\" ct state new,invalid jump first_packet"),
    ];
    let begins = [
        // A reply to a connection that is not ours or has ended.
        format!("{ip} daddr != {subnet} drop"),
        // Ports are published for containers, not for processes on this host.
        "fib daddr type local drop".to_owned(),
        format!("ct mark set ct mark | {MARK:#x}"),
        format!("meta mark set meta mark | {MARK:#x}"),
    ];
    table.chain("first_packet", None, &begins);
    let hook = "type filter hook prerouting priority -150";
    table.chain("mark_clients", Some(hook), &prerouting);
}

/// Source NAT to the unchanged address, so that later masquerade rules do not apply. The port changes only if another
/// connection uses it, and privileged ports stay privileged.
fn identity_snat() -> Vec<String> {
    let rules = ["tcp", "udp"].into_iter().flat_map(|protocol| {
        [
            format!("meta l4proto {protocol} th sport < 1024 snat to :1-1023"),
            format!("meta l4proto {protocol} snat to :1024-65535"),
        ]
    });
    rules.collect()
}

/// Returns the intent without preserved client addresses, for an agent that is about to stop. The next one may be too
/// old to route the replies.
pub(super) fn masqueraded(mut intent: NetworkIntent) -> NetworkIntent {
    for hop in intent.routes.values_mut() {
        hop.own_addresses = None;
    }
    intent
}

/// Adds the routing rule that sends marked packets to their own table.
pub(super) async fn ensure(handle: &Handle, family: AddressFamily) -> Result<(), NetworkError> {
    if rules(handle, family).await?.is_empty() {
        let rule =
            RuleMessageBuilder::<IpAddr>::new().action(RuleAction::ToTable).priority(PRIORITY);
        let mut rule =
            rule.table_id(routes::REPLY_TABLE.into()).fw_mark(MARK).fw_mask(MARK).build();
        rule.header.family = family;
        let added = handle.rule().add(rule).execute().await;
        added.map_err(failed("add the routing rule for replies to clients of other hosts"))?;
    }
    Ok(())
}

/// Accepts packets of clients from the tunnel device. Returns the addresses of this host outside the pool.
pub(super) async fn admit(
    handle: &Handle,
    pool: Ipv4Net,
) -> Result<BTreeSet<Ipv4Addr>, NetworkError> {
    // Strict `rp_filter` requires the route back to a client to use the device its packets arrived on, which is only
    // true with the mark.
    sysctl::enable_src_valid_mark(TUN)?;
    let addresses = list_addresses(handle).await?;
    let addresses = addresses
        .iter()
        .filter(|message| !is_floating(message))
        .flat_map(|message| &message.attributes);
    let addresses = addresses.filter_map(|attribute| match attribute {
        AddressAttribute::Local(IpAddr::V4(address)) => Some(*address),
        _ => None,
    });
    Ok(addresses.filter(|address| !address.is_loopback() && !pool.contains(address)).collect())
}

/// Removes the table and the routing rule.
pub(super) async fn remove() -> Result<(), NetworkError> {
    let table = nft::remove(CLIENTS_TABLE).await;
    let rule = with_handle(|handle| async move { remove_rule(&handle, AddressFamily::Inet).await });
    table.and(rule.await)
}

pub(super) async fn remove_rule(
    handle: &Handle,
    family: AddressFamily,
) -> Result<(), NetworkError> {
    for rule in rules(handle, family).await? {
        let deleted = handle.rule().del(rule).execute().await;
        deleted.map_err(failed("remove the routing rule for replies to clients"))?;
    }
    Ok(())
}

/// Returns our routing rule, if it exists.
async fn rules(handle: &Handle, family: AddressFamily) -> Result<Vec<RuleMessage>, NetworkError> {
    let all = dump(|| handle.rule().dump().match_family(family).execute()).await;
    let all = all.map_err(failed("list the routing rules"))?;
    let is_ours = |rule: &RuleMessage| {
        let wanted = [RuleAttribute::Priority(PRIORITY), RuleAttribute::FwMark(MARK)];
        wanted.iter().all(|attribute| rule.attributes.contains(attribute))
    };
    Ok(all.into_iter().filter(is_ours).collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use muster_model::{HostId, NextHop};

    #[test]
    fn client_address_is_preserved_for_hosts_that_accept_it() {
        let hop = |own: Option<&str>| NextHop {
            host: HostId::new("b"),
            address: "192.0.2.2:7400".parse().unwrap(),
            own_addresses: own.map(|address| [address.parse().unwrap()].into()),
            contact: None,
        };
        let intent = NetworkIntent {
            routes: BTreeMap::from([
                ("10.208.16.0/20".parse().unwrap(), hop(Some("192.0.2.2"))),
                ("10.208.32.0/20".parse().unwrap(), hop(None)),
            ]),
            ..NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap())
        };
        let elements = |intent: &NetworkIntent| {
            let mut table = Table::new(nft::TABLE);
            preserve_sources(&mut table, intent);
            let text = table.finish().text;
            let lines = text.lines().map(str::trim).filter(|line| line.starts_with("elements"));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        let expected =
            ["elements = { 10.208.16.0/20 }", "elements = { 192.0.2.2 . 10.208.16.0/20 }"];
        assert_eq!(elements(&intent), expected);
        assert!(elements(&masqueraded(intent)).is_empty(), "not while the agent stops");
    }
}
