//! IPv6 addresses of containers and services. They mirror the IPv4 pool, so they need no allocation of their own: a
//! fixed unique local prefix (RFC 4193) is followed by the 32 bits of an IPv4 block or service address.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

/// The first 32 bits of all addresses: `fd6d:7573::/32`.
const PREFIX: u32 = 0xfd6d_7573;

fn start(address: Ipv4Addr) -> u128 {
    u128::from(PREFIX) << 96 | u128::from(u32::from(address)) << 64
}

/// Returns the IPv6 range that belongs to a part of the pool.
pub fn ipv6_range(part: Ipv4Net) -> Ipv6Net {
    Ipv6Net::new_assert(start(part.network()).into(), 32 + part.prefix_len())
}

/// Returns the /64 for the containers of a block.
pub fn ipv6_subnet(block: Ipv4Net) -> Ipv6Net {
    Ipv6Net::new_assert(start(block.network()).into(), 64)
}

/// Returns the IPv6 address of a service, or of the gateway of the block that starts at `address`.
pub fn ipv6_address(address: Ipv4Addr) -> Ipv6Addr {
    (start(address) | 1).into()
}

/// Returns the IPv4 address that an IPv6 address is derived from, or `None` if it is not one of ours.
pub fn ipv4_origin(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let bits = u128::from(address);
    (bits >> 96 == u128::from(PREFIX)).then(|| Ipv4Addr::from((bits >> 64) as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_map_back_to_their_block() {
        let net = |text: &str| text.parse::<Ipv4Net>().unwrap();
        assert_eq!(ipv6_range(net("10.208.0.0/12")).to_string(), "fd6d:7573:ad0::/44");
        let block = net("10.208.16.64/26");
        assert_eq!(ipv6_subnet(block).to_string(), "fd6d:7573:ad0:1040::/64");
        assert!(ipv6_range(net("10.208.16.0/20")).contains(&ipv6_subnet(block)));
        assert_eq!(ipv4_origin(ipv6_subnet(block).broadcast()), Some(block.network()));
        assert_eq!(ipv6_address([10, 223, 0, 9].into()).to_string(), "fd6d:7573:adf:9::1");
        assert_eq!(ipv4_origin("2001:db8::1".parse().unwrap()), None);
    }
}
