//! Generates the rules that check where a packet comes from, before its destination is translated. Pure, and the same
//! for IPv4 and IPv6.
//!
//! The other rules identify a sender by its address. These drop spoofed source addresses, and packets for the pool
//! from outside the cluster. External clients must use a published port on a host address.

use ipnet::IpNet;

use crate::overlay::DEVICE as TUN;
use crate::table::Table;
use crate::{BRIDGE_PREFIX, DEVICE};

/// Returns the name of the address family of `pool` in rules.
fn family(pool: IpNet) -> &'static str {
    if pool.addr().is_ipv4() { "ip" } else { "ip6" }
}

/// Returns the rules for packets that arrive on a device that is not ours. They need no connection tracking: replies to
/// containers are still addressed to the host at this point.
pub(crate) fn from_outside(pool: IpNet, has_tunnels: bool) -> [String; 2] {
    let ip = family(pool);
    let outside =
        format!("iifname != {{ \"lo\", \"{DEVICE}\", \"{TUN}\" }} iifname != \"{BRIDGE_PREFIX}*\"");
    let forged = match has_tunnels {
        // Packets of other hosts only arrive through tunnels.
        true => format!("{outside} {ip} saddr {pool} drop"),
        // Routed packets carry no proof of their origin, and a host with two cards on one network may receive them on
        // either. But they never come from a bridge for other containers or virtual machines.
        false => format!(
            "meta iifkind \"bridge\" {outside} {ip} saddr {pool} fib saddr . iif oif missing drop"
        ),
    };
    [forged, format!("{ip} saddr != {pool} {ip} daddr {pool} {outside} drop")]
}

/// Adds the chains that drop new connections from our bridges with the source address of another network.
/// `destinations` are the addresses to protect, and `multihomed` those of containers on several networks.
pub(crate) fn from_containers(
    table: &mut Table,
    pool: IpNet,
    destinations: &[String],
    multihomed: impl Iterator<Item = String>,
) {
    let ip = family(pool);
    let kind = if pool.addr().is_ipv4() { "type ipv4_addr" } else { "type ipv6_addr" };
    table.set("set multihomed_addresses", kind, multihomed);
    let check = [
        "fib saddr . iif oif exists return".to_owned(),
        // Such a container sends through the bridge of its default route, whichever address a socket is bound to.
        format!("{ip} saddr @multihomed_addresses return"),
        // On its own bridge, a container may use any address, as a VPN gateway does.
        "fib daddr . iif oif exists return".to_owned(),
        "drop".to_owned(),
    ];
    table.chain("check_source", None, &check);
    let rules = destinations.iter().map(|to| {
        format!(
            "ct state new,invalid iifname \"{BRIDGE_PREFIX}*\" {ip} daddr {to} jump check_source"
        )
    });
    let hook = "type filter hook prerouting priority -160";
    table.chain("container_guard", Some(hook), &rules.collect::<Vec<_>>());
}
