//! Leads queries to the resolver while it leaves port 53 to another program. Pure.

use crate::table::Table;
use muster_model::NetworkIntent;
use muster_model::addresses::resolver_address;

/// The resolver's port in that case.
pub const DNS_FALLBACK_PORT: u16 = 7453;

pub(super) fn add(table: &mut Table, intent: &NetworkIntent) {
    if !intent.yields_dns_port {
        return;
    }
    let (resolver, port) = (resolver_address(intent.subnet), DNS_FALLBACK_PORT);
    let both = |rule: String| ["udp", "tcp"].map(|protocol| rule.replace("PROTOCOL", protocol));
    let redirect = |to: String| both(format!("{to} PROTOCOL dport 53 dnat to {resolver}:{port}"));
    let mut rules = redirect(format!("ip daddr {resolver}")).to_vec();
    table.chain("dns_output", Some("type nat hook output priority -115"), &rules);
    for former in &intent.former_resolvers {
        rules.extend(redirect(format!("iifname \"{}*\" ip daddr {former}", crate::BRIDGE_PREFIX)));
    }
    table.chain("dns_prerouting", Some("type nat hook prerouting priority -115"), &rules);
    // Host firewalls allow port 53, so the packets have that port again while they pass the filters.
    for (chain, priority, from, to) in
        [("dns_before_filters", -140, port, 53), ("dns_after_filters", 90, 53, port)]
    {
        let rules = both(format!(
            "ip daddr {resolver} PROTOCOL dport {from} ct status dnat PROTOCOL dport set {to}"
        ));
        table.chain(chain, Some(&format!("type filter hook input priority {priority}")), &rules);
    }
}
