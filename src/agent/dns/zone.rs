//! Derives the resolver's zone and client allowlist from the address pool.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use muster_dns::{Network, Zone};

use muster_model::{NameTable, ipv6_range};

pub(super) fn allowed(pool: Ipv4Net) -> Network {
    Network::new(IpAddr::V4(pool.addr()), pool.prefix_len())
        .expect("the prefix of an IPv4 network is at most 32")
}

/// Returns the zone that the resolver at `own` serves, and logs invalid names.
pub(super) fn zone(table: &NameTable, pool: Ipv4Net, own: Ipv4Addr) -> Zone {
    let (mut ranges, ipv6) = (vec![allowed(pool)], ipv6_range(pool));
    ranges.extend(Network::new(ipv6.addr().into(), ipv6.prefix_len()));
    let (zone, problems) = super::records::build(table, &ranges, own);
    for problem in problems {
        tracing::warn!(%problem, "skipping an invalid name");
    }
    zone
}
