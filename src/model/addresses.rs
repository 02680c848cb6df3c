//! Divides the address pool: a /20 subnet for each host, which contains a smaller one for each network on that host,
//! and the last /16 for services. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

pub use crate::deprecated::addresses::*;
use crate::{HostId, stable_hash, weight};

/// Prefix length of a host's subnet.
const SUBNET_PREFIX: u8 = 20;
/// Prefix length of the part of a subnet that the host uses itself.
const HOST_PREFIX: u8 = 26;
/// Prefix lengths of the largest and smallest block of a network on one host, for 509 and 5 containers.
const BLOCK_PREFIXES: (u8, u8) = (23, 29);
/// Prefix length of the part for services, at the end of the pool.
const SERVICE_PREFIX: u8 = 16;

/// Returns true for the loopback, and for link-local addresses such as that of a cloud's metadata service.
pub fn is_host_only(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => v4.is_loopback() || v4.is_unspecified() || v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_loopback() || v6.is_unspecified() || v6.is_unicast_link_local(),
    }
}

/// Returns the `index`-th subnet of the pool, or `None` if it is beyond the end or in the services' part.
pub fn nth_subnet(pool: Ipv4Net, index: u32) -> Option<Ipv4Net> {
    let subnet = pool.subnets(SUBNET_PREFIX).ok()?.nth(index as usize)?;
    (!service_range(pool).contains(&subnet)).then_some(subnet)
}

/// Returns a subnet for a host: always the same if it is free, or else the next free one.
pub fn subnet_for(pool: Ipv4Net, host: &HostId, used: &BTreeSet<Ipv4Net>) -> Option<Ipv4Net> {
    free_subnets(pool, host, used)?.first().copied()
}

/// Returns a subnet that `giver` assigns to `host`. Each free subnet is reserved for one of `members`, and a member
/// first uses its own. So members that know each other never assign the same subnet at the same time.
pub fn subnet_from(
    giver: &HostId,
    members: &[&HostId],
    pool: Ipv4Net,
    host: &HostId,
    used: &BTreeSet<Ipv4Net>,
) -> Option<Ipv4Net> {
    let free = free_subnets(pool, host, used)?;
    let is_own = |subnet: &&Ipv4Net| {
        let name = subnet.to_string();
        let owner = members.iter().max_by_key(|member| (weight(&name, member), **member));
        owner.is_none_or(|owner| *owner == giver)
    };
    free.iter().find(is_own).or(free.first()).copied()
}

/// Returns the free subnets, starting with the preferred one of `host`.
fn free_subnets(pool: Ipv4Net, host: &HostId, used: &BTreeSet<Ipv4Net>) -> Option<Vec<Ipv4Net>> {
    let services = service_range(pool);
    let subnets: Vec<Ipv4Net> =
        pool.subnets(SUBNET_PREFIX).ok()?.filter(|subnet| !services.contains(subnet)).collect();
    let start = stable_hash(&[host.as_str()]) % (subnets.len().max(1) as u64);
    let (before, after) = subnets.split_at_checked(start as usize)?;
    Some(after.iter().chain(before).filter(|subnet| !used.contains(subnet)).copied().collect())
}

/// Returns the part of the pool for service addresses. A pool that is too small for a /16 uses its upper half.
pub fn service_range(pool: Ipv4Net) -> Ipv4Net {
    let prefix = SERVICE_PREFIX.max(pool.prefix_len().saturating_add(1)).min(32);
    pool.subnets(prefix).ok().and_then(Iterator::last).unwrap_or(pool)
}

/// Returns a free block for a network that is expected to have `containers` on this host, or `None` if the subnet is
/// full. It has space for twice as many containers. The first 63 networks get at least a /27, so that they can grow;
/// 190 small ones fit.
pub fn free_block(subnet: Ipv4Net, used: &BTreeSet<Ipv4Net>, containers: u32) -> Option<Ipv4Net> {
    // Used by the host's DNS resolver.
    let own = Ipv4Net::new(subnet.network(), HOST_PREFIX).ok()?;
    let size = |block: &Ipv4Net| 1_u32 << (32 - block.prefix_len());
    let taken: u32 = used.iter().chain([&own]).map(size).sum();
    let free = size(&subnet).saturating_sub(taken);
    let share = match free {
        _ if free > size(&subnet) / 2 => 26,
        _ if free > size(&subnet) / 4 => 27,
        _ => 29,
    };
    // The first and last address and the bridge's are not available to containers.
    let wanted = containers.saturating_mul(2).saturating_add(3).checked_next_power_of_two();
    let wanted = wanted.map_or(0, |wanted| wanted.leading_zeros() + 1);
    let (largest, smallest) = BLOCK_PREFIXES;
    let first = u8::try_from(wanted).unwrap_or(share).min(share).max(largest);
    let is_free = |block: &Ipv4Net| {
        let overlaps = |other: &Ipv4Net| other.contains(block) || block.contains(other);
        !overlaps(&own) && !used.iter().any(overlaps)
    };
    (first..=smallest).find_map(|prefix| subnet.subnets(prefix).ok()?.find(is_free))
}

/// Returns the address of the host's DNS resolver: the first one of its subnet.
pub fn resolver_address(subnet: Ipv4Net) -> Ipv4Addr {
    subnet.hosts().next().unwrap_or(subnet.network())
}

/// Returns an address for a service: always the same for the same name if it is free, or else the next free one.
/// Returns `None` if all are used.
pub fn service_address(
    pool: Ipv4Net,
    parts: &[&str],
    used: &BTreeSet<Ipv4Addr>,
) -> Option<Ipv4Addr> {
    let range = service_range(pool);
    let first = u32::from(range.network()).checked_add(1)?;
    let count = u32::from(range.broadcast()).checked_sub(first)?;
    let start = u32::try_from(stable_hash(parts) % u64::from(count)).ok()?;
    (0..count)
        .map(|step| Ipv4Addr::from(first + (start + step) % count))
        .find(|address| !used.contains(address))
}

/// Returns the name of the Linux bridge for an app's network: stable, and at most 15 bytes long.
pub fn bridge_name(app: &str, network: &str) -> String {
    format!("mst{:012x}", stable_hash(&[app, network]) & 0xffff_ffff_ffff)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> Ipv4Net {
        text.parse().unwrap()
    }

    #[test]
    fn subnets_are_consecutive_and_exclude_the_service_range() {
        let pool = net("10.208.0.0/12");
        assert_eq!(nth_subnet(pool, 0), Some(net("10.208.0.0/20")));
        assert_eq!(nth_subnet(pool, 17), Some(net("10.209.16.0/20")));
        assert_eq!(nth_subnet(pool, 239), Some(net("10.222.240.0/20")));
        assert_eq!(nth_subnet(pool, 240), None, "10.223/16 is the services'");
        assert_eq!(service_range(pool), net("10.223.0.0/16"));
    }

    #[test]
    fn allocated_subnet_or_block_is_not_reused() {
        let pool = net("10.208.0.0/12");
        let host = HostId::from("ab12");
        let first = subnet_for(pool, &host, &BTreeSet::new()).unwrap();
        assert_eq!(subnet_for(pool, &host, &BTreeSet::new()), Some(first));
        let second = subnet_for(pool, &host, &BTreeSet::from([first])).unwrap();
        assert_ne!(first, second);
        let all: BTreeSet<Ipv4Net> = (0..240).filter_map(|n| nth_subnet(pool, n)).collect();
        assert!(all.contains(&first) && all.contains(&second));
        assert_eq!(subnet_for(pool, &host, &all), None);
        let used = BTreeSet::from([net("10.208.0.64/26")]);
        assert_eq!(free_block(net("10.208.0.0/20"), &used, 1), Some(net("10.208.0.128/26")));
    }

    #[test]
    fn connected_members_never_allocate_the_same_subnet() {
        let pool = net("10.208.0.0/12");
        let members: Vec<HostId> = (0..5).map(|n| HostId::new(format!("m{n}"))).collect();
        let known: Vec<&HostId> = members.iter().collect();
        let mut used = BTreeSet::new();
        for round in 0..20 {
            // All five admit a host before they learn about the others' assignments.
            let allocated = members.iter().enumerate().map(|(n, giver)| {
                let host = HostId::new(format!("h{round}.{n}"));
                subnet_from(giver, &known, pool, &host, &used).unwrap()
            });
            let allocated: BTreeSet<Ipv4Net> = allocated.collect();
            assert_eq!(allocated.len(), 5, "round {round}");
            used.extend(allocated);
        }
        // A member without a free subnet uses one reserved for another member.
        let last = nth_subnet(pool, 7).unwrap();
        let all = (0..240).filter_map(|n| nth_subnet(pool, n)).filter(|subnet| *subnet != last);
        let all = all.collect();
        for giver in &members {
            assert_eq!(subnet_from(giver, &known, pool, &"h".into(), &all), Some(last));
        }
    }

    /// Assigns blocks to networks with this many containers until the subnet is full.
    fn fill(containers: u32) -> Vec<Ipv4Net> {
        let subnet = net("10.208.0.0/20");
        let mut used = BTreeSet::new();
        let mut allocated = Vec::new();
        while let Some(block) = free_block(subnet, &used, containers) {
            let overlaps = |other: &Ipv4Net| other.contains(&block) || block.contains(other);
            assert!(subnet.contains(&block) && !used.iter().any(overlaps), "{block}");
            assert!(!block.contains(&resolver_address(subnet)), "{block}");
            used.insert(block);
            allocated.push(block);
        }
        allocated
    }

    #[test]
    fn blocks_shrink_to_fit_many_networks() {
        let allocated = fill(2);
        let lengths = |n: usize| allocated[..n].iter().map(Ipv4Net::prefix_len).max();
        assert_eq!((lengths(31), lengths(63), allocated.len()), (Some(26), Some(27), 191));
        assert_eq!(
            allocated.iter().map(|block| 1 << (32 - block.prefix_len())).sum::<u32>(),
            4096 - 64
        );
    }

    #[test]
    fn block_size_fits_the_container_count() {
        for (containers, prefix) in [(0, 26), (30, 26), (31, 25), (62, 25), (63, 24), (10_000, 23)]
        {
            assert_eq!(fill(containers)[0].prefix_len(), prefix, "{containers}");
        }
        let allocated = fill(20);
        assert_eq!(allocated[40].prefix_len(), 26, "also when the slice is rather full");
        // The rest of the subnet is used too.
        assert_eq!(
            allocated.iter().map(|block| 1 << (32 - block.prefix_len())).sum::<u32>(),
            4096 - 64
        );
    }

    #[test]
    fn service_address_is_stable_and_skips_used_addresses() {
        let pool = net("10.208.0.0/12");
        let first = service_address(pool, &["shop", "default", "web"], &BTreeSet::new()).unwrap();
        assert!(service_range(pool).contains(&first));
        assert_eq!(
            service_address(pool, &["shop", "default", "web"], &BTreeSet::new()),
            Some(first)
        );
        let second = service_address(pool, &["shop", "default", "web"], &BTreeSet::from([first]));
        assert_ne!(second, Some(first));
    }

    #[test]
    fn bridge_names_fit_the_linux_limit() {
        assert!(bridge_name("a-very-long-application-name", "backend").len() <= 15);
        assert_ne!(bridge_name("ab", "c"), bridge_name("a", "bc"));
    }
}
