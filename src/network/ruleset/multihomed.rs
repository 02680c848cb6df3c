//! Containers on several networks. Pure.
//!
//! Docker gives a container a single default route. So it uses its address on one network for all packets to other
//! hosts and to service addresses, whatever network the receiver is on. The container's own host knows all its
//! addresses: it allows such a packet into every network of the container, and rewrites the source to the container's
//! address there. The receiver sees the same address as on a single Docker host, and other hosts only need to know
//! their own networks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use muster_model::NetworkIntent;

/// A network that containers of this host reach from their address on another network.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JoinedNetwork<'i> {
    /// Its address blocks on all hosts.
    pub(crate) blocks: &'i BTreeSet<Ipv4Net>,
    /// Its first block on this host, from which its chains are named.
    block: Ipv4Net,
    /// Maps the container's other addresses to its address on this network.
    pub(crate) own: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

/// Returns every network that a container of this host reaches from an address on another network.
pub(crate) fn joined_networks(intent: &NetworkIntent) -> Vec<JoinedNetwork<'_>> {
    let several: Vec<_> = intent.containers.iter().filter(|all| all.len() > 1).collect();
    let networks = intent.networks.iter().filter_map(|blocks| {
        let local = blocks.iter().filter(|block| intent.subnet.contains(*block));
        let local: Vec<&Ipv4Net> = local.collect();
        let is_on = |address: &&Ipv4Addr| local.iter().any(|block| block.contains(*address));
        let mut own = BTreeMap::new();
        for container in &several {
            let Some(address) = container.iter().find(is_on) else { continue };
            let others = container.iter().filter(|other| !is_on(other));
            own.extend(others.map(|other| (*other, *address)));
        }
        let block = **local.first()?;
        (!own.is_empty()).then_some(JoinedNetwork { blocks, block, own })
    });
    networks.collect()
}

/// Returns the pairs of blocks of the same network, in both orders, of which one is on this host.
pub(crate) fn block_pairs(intent: &NetworkIntent) -> BTreeSet<(Ipv4Net, Ipv4Net)> {
    let mut together = BTreeSet::new();
    for network in &intent.networks {
        for local in network.iter().filter(|block| intent.subnet.contains(*block)) {
            together.extend(network.iter().flat_map(|block| [(*local, *block), (*block, *local)]));
        }
    }
    together
}

/// Returns the addresses of the containers of this host that are on several networks.
pub(crate) fn multihomed(intent: &NetworkIntent) -> BTreeSet<&Ipv4Addr> {
    intent.containers.iter().filter(|all| all.len() > 1).flatten().collect()
}

/// Returns all addresses of the container with `address`.
pub(crate) fn container_addresses(intent: &NetworkIntent, address: Ipv4Addr) -> BTreeSet<Ipv4Addr> {
    let mut containers = intent.containers.iter();
    let container = containers.find(|container| container.contains(&address));
    container.cloned().unwrap_or_else(|| BTreeSet::from([address]))
}

impl JoinedNetwork<'_> {
    /// Returns the chain that decides which containers on other networks may send to this one.
    pub(crate) fn entry_chain(&self) -> String {
        format!("entry_{}", self.chain_suffix())
    }

    pub(crate) fn entry_rules(&self) -> [String; 2] {
        let senders: Vec<String> = self.own.keys().map(ToString::to_string).collect();
        [format!("ip saddr {{ {} }} return", senders.join(", ")), "goto refuse_sender".to_owned()]
    }

    /// Returns the chain that rewrites the source to the sender's address on this network.
    pub(crate) fn source_chain(&self) -> String {
        format!("source_{}", self.chain_suffix())
    }

    pub(crate) fn source_rules(&self) -> [String; 1] {
        let own: Vec<String> = self.own.iter().map(|(from, to)| format!("{from} : {to}")).collect();
        [format!("snat to ip saddr map {{ {} }}", own.join(", "))]
    }

    /// Returns map elements with `verdict` for each of its blocks.
    pub(crate) fn by_block(&self, verdict: String) -> impl Iterator<Item = String> {
        self.blocks.iter().map(move |block| format!("{block} : {verdict}"))
    }

    fn chain_suffix(&self) -> String {
        self.block.network().to_string().replace('.', "_")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set<T: std::str::FromStr + Ord>(texts: &[&str]) -> BTreeSet<T> {
        texts.iter().filter_map(|text| text.parse().ok()).collect()
    }

    /// Two networks on two hosts, one on this host alone, and one that two projects share here.
    fn intent(containers: &[&[&str]]) -> NetworkIntent {
        let networks: [&[&str]; 4] = [
            &["10.208.0.64/26", "10.208.16.64/26"],
            &["10.208.0.128/26", "10.208.16.128/26"],
            &["10.208.0.192/26"],
            &["10.208.1.0/26", "10.208.1.64/26"],
        ];
        NetworkIntent {
            networks: networks.iter().map(|blocks| set(blocks)).collect(),
            containers: containers.iter().map(|addresses| set(addresses)).collect(),
            ..NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap())
        }
    }

    #[track_caller]
    fn check(containers: &[&[&str]], expected: &[(&str, &[(&str, &str)])]) {
        let intent = intent(containers);
        let found = joined_networks(&intent);
        assert_eq!(found.len(), expected.len(), "{found:?}");
        let address = |text: &str| text.parse::<Ipv4Addr>().unwrap();
        for (network, (block, own)) in found.iter().zip(expected) {
            let own = own.iter().map(|(from, to)| (address(from), address(to)));
            assert_eq!(network.block.to_string(), *block);
            assert_eq!(network.own, own.collect::<BTreeMap<_, _>>());
        }
    }

    #[test]
    fn single_network_container_needs_no_rules() {
        check(&[&["10.208.0.66"], &["10.208.0.130"]], &[]);
    }

    #[test]
    fn container_on_two_networks_reaches_each_from_the_other() {
        check(
            &[&["10.208.0.66", "10.208.0.130"], &["10.208.0.67"]],
            &[
                ("10.208.0.64/26", &[("10.208.0.130", "10.208.0.66")]),
                ("10.208.0.128/26", &[("10.208.0.66", "10.208.0.130")]),
            ],
        );
    }

    #[test]
    fn blocks_of_a_shared_network_are_merged() {
        check(
            &[&["10.208.0.194", "10.208.1.2", "10.208.1.66"]],
            &[
                (
                    "10.208.0.192/26",
                    &[("10.208.1.2", "10.208.0.194"), ("10.208.1.66", "10.208.0.194")],
                ),
                ("10.208.1.0/26", &[("10.208.0.194", "10.208.1.2")]),
            ],
        );
    }

    #[test]
    fn unknown_address_maps_only_to_itself() {
        let intent = intent(&[&["10.208.0.66", "10.208.0.130"]]);
        let addresses_of = |text: &str| container_addresses(&intent, text.parse().unwrap());
        assert_eq!(addresses_of("10.208.0.130"), set(&["10.208.0.66", "10.208.0.130"]));
        assert_eq!(addresses_of("10.208.0.70"), set(&["10.208.0.70"]));
    }
}
