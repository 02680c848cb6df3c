//! Applies our nftables tables, each in one transaction, and detects changes by other programs. Never modifies other
//! tables.

use nix::libc::NETLINK_NETFILTER;

use super::NetworkError;
use super::netlink::{ACKNOWLEDGE, BlockingSocket, find_attribute};
use super::table::Ruleset;
use crate::subprocess;

/// The nftables command.
pub(super) const PROGRAM: &str = "nft";
/// Family and name of our main table.
pub(super) const TABLE: [&str; 2] = ["ip", "muster"];
/// Family and name of the table for counters, which is not replaced with the main table.
pub(super) const COUNTERS_TABLE: [&str; 2] = ["ip", "muster_counters"];
/// Family and name of the table for clients of other hosts.
pub(super) const CLIENTS_TABLE: [&str; 2] = ["ip", "muster_clients"];
/// Family and name of the table for IPv6.
pub(super) const IPV6_TABLE: [&str; 2] = ["ip6", "muster"];
/// Family and name of the table that leads port ranges to the relay.
pub(super) const RELAY_TABLE: [&str; 2] = ["ip6", "muster_relay"];
/// Family and name of the table that restricts the egress of containers over IPv6.
pub(super) const EGRESS_TABLE: [&str; 2] = ["ip6", "muster_egress"];
/// Table of Docker's nftables backend.
const DOCKER_TABLE: &str = "table ip docker-bridges";

/// Applies our tables, and counts those transactions to distinguish them from external changes.
#[derive(Debug, Default)]
pub(super) struct Writer {
    n_transactions: u32,
    /// How often another program has changed a table.
    pub(super) n_repairs: u64,
}

impl Writer {
    /// Applies a script to one of our tables. Established connections keep their translation, which is stored in
    /// conntrack.
    pub(super) async fn apply(&mut self, ruleset: &Ruleset) -> Result<(), NetworkError> {
        subprocess::run(PROGRAM, &["-f", "-"], Some(&ruleset.text)).await?;
        self.n_transactions = self.n_transactions.wrapping_add(1);
        Ok(())
    }

    /// Returns the kernel's generation ID minus our own transactions. If it is unchanged, callers can skip `nft list`,
    /// which takes 100 ms with 1000 services.
    pub(super) fn generation(&self) -> Option<u32> {
        Some(kernel_generation()?.wrapping_sub(self.n_transactions))
    }
}

/// Returns a number that every transaction increments, or `None` if the kernel does not provide it.
fn kernel_generation() -> Option<u32> {
    /// nf_tables message type: subsystem, then get-generation.
    const GET_GENERATION: u16 = 0xa10;
    /// No family, version 0, no resource id.
    const HEADER: [u8; 4] = [0; 4];
    /// Attribute with the number.
    const ID: u16 = 1;
    let mut generation = None;
    let socket = BlockingSocket::new(NETLINK_NETFILTER).ok()?;
    let take = |body: &[u8]| {
        let id = find_attribute(body.get(HEADER.len()..).unwrap_or_default(), ID);
        generation = id.and_then(|id| id.try_into().ok()).map(u32::from_be_bytes);
    };
    socket.request(GET_GENERATION, ACKNOWLEDGE, &HEADER, take).ok()?;
    generation
}

/// Returns the current content of a table in comparable form, or `None` if it does not exist.
pub(super) async fn listing(table: [&str; 2]) -> Result<Option<Listing>, NetworkError> {
    match subprocess::run(PROGRAM, &["-s", "list", "table", table[0], table[1]], None).await {
        Ok(text) => Ok(Some(Listing::new(&text))),
        Err(NetworkError::Program { detail, .. }) if is_absent(&detail) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Deletes a table if it exists.
pub(super) async fn remove(table: [&str; 2]) -> Result<(), NetworkError> {
    // Deleting a missing table is an error, so add it first.
    let text = format!("add table {0} {1}\ndelete table {0} {1}\n", table[0], table[1]);
    subprocess::run(PROGRAM, &["-f", "-"], Some(&text)).await.map(|_| ())
}

pub(super) async fn docker_uses_nftables() -> Result<bool, NetworkError> {
    let tables = subprocess::run(PROGRAM, &["list", "tables"], None).await?;
    Ok(tables.lines().any(|line| line.trim() == DOCKER_TABLE))
}

fn is_absent(detail: &str) -> bool {
    detail.contains("No such file or directory")
}

/// Normalized output of `nft list table`. Elements of sets and maps are sorted, because the kernel returns them in hash
/// order. Dynamic elements and comments are removed; newer versions of nft write the number of elements into comments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Listing(String);

impl Listing {
    fn new(text: &str) -> Self {
        const START: &str = "elements = {";
        let lines = text.lines().map(|line| line.split_once("\t#").map_or(line, |(line, _)| line));
        let text = lines.flat_map(|line| [line, "\n"]).collect::<String>();
        let mut rest = text.as_str();
        let mut ordered = String::with_capacity(text.len());
        while let Some(start) = rest.find(START) {
            let (before, elements) = rest.split_at(start);
            let elements = &elements[START.len()..];
            let (elements, after) = elements.split_at(elements.find('}').unwrap_or(elements.len()));
            let of_set = before.rsplit('}').next().unwrap_or_default();
            if of_set.contains("flags dynamic") {
                // The line exists as long as there are elements.
                ordered.push_str(before.trim_end());
                rest = after.strip_prefix('}').unwrap_or_default();
                continue;
            }
            ordered.push_str(before);
            ordered.push_str(START);
            let mut elements: Vec<&str> = elements.split(',').map(str::trim).collect();
            elements.sort_unstable();
            ordered.push_str(&elements.join(","));
            rest = after;
        }
        ordered.push_str(rest);
        Self(ordered)
    }

    pub(super) fn contains(&self, text: &str) -> bool {
        self.0.contains(text)
    }

    /// Returns the number of rules in the table: all lines in chains except for braces and hook declarations.
    pub(super) fn n_rules(&self) -> usize {
        let mut in_chain = false;
        let mut n_rules = 0;
        for line in self.0.lines().map(str::trim) {
            match line {
                "}" => in_chain = false,
                _ if line.starts_with("chain ") => in_chain = true,
                _ if line.is_empty() || line.starts_with("type ") => {}
                _ => n_rules += usize::from(in_chain),
            }
        }
        n_rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_LISTING: &str = "table ip muster {\n\tmap services {\n\t\ttype ipv4_addr : verdict\n\
        \t\telements = { 10.0.0.2 : goto b,\n\t\t\t     10.0.0.1 : goto a }\n\t}\n\n\
        \tchain a {\n\t\tdnat to 10.1.0.1\n\t}\n\n\tchain pre {\n\
        \t\ttype nat hook prerouting priority dstnat - 10; policy accept;\n\
        \t\tip daddr vmap @services\n\t}\n}\n";

    #[test]
    fn listing_ignores_element_order() {
        let other = SAMPLE_LISTING.replace(
            "10.0.0.2 : goto b,\n\t\t\t     10.0.0.1 : goto a",
            "10.0.0.1 : goto a, 10.0.0.2 : goto b",
        );
        assert_ne!(SAMPLE_LISTING, other);
        assert_eq!(Listing::new(SAMPLE_LISTING), Listing::new(&other));
    }

    #[test]
    fn listing_ignores_dynamic_set_elements() {
        let dynamic = "\tset alive {\n\t\ttypeof ip version\n\t\tsize 65535\t# count 1\n\
            \t\tflags dynamic,timeout\n\t\telements = { 4 }\n\t}\n";
        let with = SAMPLE_LISTING.replace("\tchain pre", &format!("{dynamic}\tchain pre"));
        let without = with.replace("\t\telements = { 4 }\n", "").replace("count 1", "count 0");
        assert_ne!(with, without);
        assert_eq!(Listing::new(&with), Listing::new(&without));
        assert_ne!(Listing::new(&with), Listing::new(&with.replace("10.0.0.1 :", "10.0.0.3 :")));
    }

    #[test]
    fn listing_detects_a_changed_element_or_rule() {
        for (from, to) in [("10.0.0.2", "10.0.0.3"), ("dnat to 10.1.0.1", "dnat to 10.1.0.2")] {
            assert_ne!(
                Listing::new(SAMPLE_LISTING),
                Listing::new(&SAMPLE_LISTING.replace(from, to))
            );
        }
    }

    #[test]
    fn rules_are_counted_only_in_chains() {
        assert_eq!(Listing::new(SAMPLE_LISTING).n_rules(), 2);
    }
}
