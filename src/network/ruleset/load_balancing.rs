//! Load balancing: nftables expressions that choose the endpoint of a new connection. Pure.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use muster_model::{Affinity, Published, stable_hash};

/// Matches while the agent is alive. Every packet has the same IP version, so the set acts as a flag with a timeout.
const AGENT_ALIVE: &str = "ip version @agent_alive";

/// Returns the rules that choose the endpoint for a service. With tunnels, `local_subnet` is this host's subnet.
pub(crate) fn service_rules(
    endpoints: &BTreeSet<Ipv4Addr>,
    affinity: Affinity,
    local_subnet: Option<Ipv4Net>,
) -> Vec<String> {
    let to = |endpoints: &[&Ipv4Addr]| {
        format!("dnat to {}", spread(endpoints.iter().map(ToString::to_string), affinity, "ip"))
    };
    choose(endpoints, local_subnet, |endpoint| *endpoint, to)
}

/// Returns the rules that choose the endpoint for a published port.
pub(crate) fn port_rules(item: &Published, local_subnet: Option<Ipv4Net>) -> Vec<String> {
    let to = |endpoints: &[&(Ipv4Addr, u16)]| {
        let endpoints = endpoints.iter().map(|(address, port)| format!("{address} . {port}"));
        let protocol = item.protocol.as_str();
        // Newer versions of nft do not need `addr . port`, but the one on Debian 11 does.
        format!(
            "meta l4proto {protocol} dnat ip addr . port to {}",
            spread(endpoints, item.affinity, "ip")
        )
    };
    choose(&item.endpoints, local_subnet, |(address, _)| *address, to)
}

/// Chooses among all `endpoints`, or among those on this host while the agent is down and cannot reach the others.
fn choose<T>(
    endpoints: &BTreeSet<T>,
    local_subnet: Option<Ipv4Net>,
    address: impl Fn(&T) -> Ipv4Addr,
    to: impl Fn(&[&T]) -> String,
) -> Vec<String> {
    let all: Vec<&T> = endpoints.iter().collect();
    let is_near =
        |endpoint: &&T| local_subnet.is_some_and(|subnet| subnet.contains(&address(endpoint)));
    let near: Vec<&T> = endpoints.iter().filter(is_near).collect();
    if near.is_empty() || near.len() == all.len() {
        return vec![to(&all)];
    }
    vec![format!("{AGENT_ALIVE} {}", to(&all)), to(&near)]
}

/// Chooses one of `targets` with equal probability. `ip` is `ip` or `ip6`.
pub(crate) fn spread(
    targets: impl Iterator<Item = String>,
    affinity: Affinity,
    ip: &str,
) -> String {
    let targets: Vec<String> = targets.collect();
    let (chosen, targets) = match affinity {
        Affinity::None => (format!("numgen random mod {}", targets.len()), targets),
        Affinity::Client => {
            (format!("jhash {ip} saddr mod {N_BUCKETS} seed {SEED}"), assign_buckets(&targets))
        }
    };
    let numbered =
        targets.iter().enumerate().map(|(number, target)| format!("{number} : {target}"));
    format!("{chosen} map {{ {} }}", numbered.collect::<Vec<_>>().join(", "))
}

/// Number of buckets for client addresses.
const N_BUCKETS: u32 = 256;
/// An arbitrary seed, which must be the same on all hosts because a client may connect through any of them.
const SEED: &str = "0x6d757374";

/// Assigns each bucket to an endpoint by rendezvous hashing (Thaler and Ravishankar 1998). When an endpoint is removed,
/// only its clients move.
fn assign_buckets(targets: &[String]) -> Vec<String> {
    let owner = |share: u32| {
        let draw = |target: &&String| stable_hash(&[&share.to_be_bytes(), target.as_bytes()]);
        targets.iter().max_by_key(draw).cloned()
    };
    (0..N_BUCKETS).filter_map(owner).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn affinity_survives_removal_of_another_endpoint() {
        let targets = ["10.208.0.66", "10.208.16.70", "10.208.32.71"].map(str::to_owned);
        let (all, left) = (assign_buckets(&targets), assign_buckets(&targets[..2]));
        assert_eq!((all.len(), left.len()), (256, 256));
        for (before, after) in all.iter().zip(&left) {
            assert!(before == after || *before == targets[2], "from {before} to {after}");
        }
        for target in &targets {
            let n = all.iter().filter(|owner| *owner == target).count();
            assert!((60..110).contains(&n), "{target} has {n} of 256 parts");
        }
    }
}
