//! Gives clients a second try when a replica refuses their connection. A replica that has just stopped refuses
//! connections until every host knows about it. The kernel drops the first refusal, so the client repeats its first
//! packet after a second. By then, the replica is no longer an endpoint, its conntrack entry is deleted (see
//! [`super::conntrack`]), and another replica gets the connection.
//!
//! If there is no other replica, the client is refused immediately.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::table::Table;
use muster_model::NetworkIntent;

/// How long a refusal is remembered. Clients repeat the first packet after one second, and again after two more.
const REFUSAL_TTL: &str = "5s";

/// Adds the sets and chains that [`rule`] needs.
pub(super) fn prepare(table: &mut Table, intent: &NetworkIntent) {
    let replaceable = replaceable(intent);
    table.set(
        "set replaceable_endpoints",
        "type ipv4_addr",
        replaceable.iter().map(ToString::to_string),
    );
    let kind =
        format!("type ipv4_addr . inet_service\n  flags dynamic,timeout\n  timeout {REFUSAL_TTL}");
    table.set("set refused_once", &kind, std::iter::empty());
    let rules = [
        // A reset of an established connection: the client would not repeat its data.
        "ct status assured return",
        "ip daddr . tcp dport @refused_once return",
        "add @refused_once { ip daddr . tcp dport } drop",
    ];
    table.chain("first_refusal", None, &rules.map(str::to_owned));
}

/// Returns the rule for packets to a client on this host or routed through it.
pub(super) fn rule() -> String {
    "tcp flags & rst == rst ip saddr @replaceable_endpoints ct status dnat jump first_refusal"
        .to_owned()
}

/// Returns the endpoints whose service or port has at least one more.
fn replaceable(intent: &NetworkIntent) -> BTreeSet<Ipv4Addr> {
    let published =
        intent.first_ports().map(|item| item.endpoints.iter().map(|(at, _)| *at).collect());
    let all = intent.services.values().cloned().chain(published);
    all.filter(|endpoints: &BTreeSet<Ipv4Addr>| endpoints.len() > 1).flatten().collect()
}
