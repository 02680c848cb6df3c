//! The chains that accept, drop or reject packets after their destination is translated. Pure.

use crate::listeners::{DNS_PORT, STUB_RESOLVERS};
use crate::overlay::DEVICE as TUN;
use crate::table::Table;
use crate::{BRIDGE_PREFIX, connect_retry, ranges};
use muster_model::NetworkIntent;
use muster_model::addresses::{resolver_address, service_range};

/// Adds the chains that decide who may reach a container.
fn access_chains(table: &mut Table, intent: &NetworkIntent) {
    let pool = intent.pool;
    let into_pool = [
        "ct state related return".to_owned(),
        "ip saddr . ip daddr @same_network return".to_owned(),
        "ip saddr @host_addresses return".to_owned(),
        // Published ports.
        format!("ct status dnat ct original ip daddr != {pool} return"),
        format!("ct state new ip saddr {pool} goto between_containers"),
        // A client of a port that another host publishes.
        format!("ip saddr != {pool} iifname \"{TUN}\" return"),
        // `container_guard` has checked that it stays on its bridge.
        format!("ip saddr != {pool} iifname \"{BRIDGE_PREFIX}*\" return"),
        "drop".to_owned(),
    ];
    table.chain("into_pool", None, &into_pool);
    let between = [
        "ip daddr vmap @entry_chains",
        // The map contains it, unless the table is being replaced.
        "ip daddr @joined_blocks drop",
        "goto refuse_sender",
    ];
    table.chain("between_containers", None, &between.map(str::to_owned));
}

pub(super) fn filter_chains(table: &mut Table, intent: &NetworkIntent, tunnels: Option<u16>) {
    let (pool, subnet) = (intent.pool, intent.subnet);
    let resolver = resolver_address(subnet);
    let services = service_range(pool);
    table.chain(
        "refuse_connection",
        None,
        &[
            "meta l4proto tcp reject with tcp reset".to_owned(),
            // nft on Debian 11 requires the keyword `type`.
            "reject with icmp type port-unreachable".to_owned(),
        ],
    );
    table.chain(
        "refuse_sender",
        None,
        &[
            // The container has just started, and its networks are not known yet. TCP repeats its first packet after a
            // second, while many programs do not retry after a refusal.
            format!("ip saddr {subnet} ip saddr != @local_containers drop"),
            "goto refuse_connection".to_owned(),
        ],
    );
    table.chain(
        "refuse_way_out",
        None,
        &[
            // As above: it may also be on a network with external access.
            "ip saddr != @local_containers drop".to_owned(),
            "reject with icmp type net-unreachable".to_owned(),
        ],
    );
    access_chains(table, intent);
    let refuse = [
        "ip daddr @services_served drop".to_owned(),
        format!("ip daddr {services} jump refuse_connection"),
    ];
    let mut forward = Vec::new();
    if tunnels.is_some() {
        // Containers do not know that the path MTU is lower than their network's, and not every TCP implementation
        // discovers it. The response to a first packet already belongs to an established connection.
        let first = "tcp flags & (syn | rst) == syn";
        forward.push(format!("oifname \"{TUN}\" {first} tcp option maxseg size set rt mtu"));
    }
    forward.push(connect_retry::rule());
    // Nearly all packets match here. The following rules are for new connections.
    forward.push("ct state established accept".to_owned());
    // After replacing the table, the kernel needs some time to fill sets with concatenated ranges. Until then,
    // containers of the same network appear unrelated. TCP repeats its first packet.
    forward.push(format!("ct state new ip saddr {pool} ip saddr . ip daddr != @sets_filled drop"));
    forward.extend_from_slice(&refuse);
    forward.push("ip saddr . ip daddr @fixed_served drop".to_owned());
    forward.push("ip saddr . ip daddr @fixed_all jump refuse_connection".to_owned());
    forward.push(format!("ip daddr {pool} jump into_pool"));
    // The container has just started and may be on that network. Otherwise the packet would leave the pool, and
    // conntrack would keep sending the connection there.
    forward.push(format!(
        "ct state new ip saddr {subnet} ip saddr != @local_containers ip daddr @fixed_addresses drop"
    ));
    forward.push(format!(
        "ct state != related ip saddr {subnet} ip saddr != @ways_out ip daddr != {pool} \
         goto refuse_way_out"
    ));
    table.chain("filter_forward", Some("type filter hook forward priority -10"), &forward);
    let mut local = refuse.to_vec();
    if let Some(port) = tunnels {
        // This table does not see IPv6, so an agent with such paths also sends datagrams to itself.
        let sent = [format!("udp sport {port}"), format!("ip daddr 127.0.0.1 udp dport {port}")];
        local.extend(sent.map(|sent| format!("{sent} update @agent_alive {{ ip version }}")));
    }
    table.chain("filter_output", Some("type filter hook output priority -10"), &local);
    let at = "ct state new ip daddr . meta l4proto . th dport";
    let any = format!("ct state new ip daddr != {resolver} meta l4proto . th dport");
    let mut input = vec![
        connect_retry::rule(),
        format!("{} accept", to_stub()),
        format!("{at} @served_at drop"),
        format!("{any} @served_any drop"),
        format!("{at} @refused_at jump refuse_connection"),
        format!("{any} @refused_any jump refuse_connection"),
    ];
    input.extend(ranges::rules::refuse(intent));
    table.chain("filter_input", Some("type filter hook input priority -10"), &input);
}

/// Matches queries to systemd-resolved.
pub(super) fn to_stub() -> String {
    let [first, second] = STUB_RESOLVERS;
    format!("ip daddr {{ {first}, {second} }} meta l4proto {{ tcp, udp }} th dport {DNS_PORT}")
}
