//! Counts connections per service and endpoint in the kernel. Uses a separate table with a single rule, which only
//! processes the first packet of each connection. The table is not replaced with the other rules, so counts are
//! preserved.
//!
//! The rule is in a NAT chain, which the kernel only consults for the first packet of a connection, and runs before
//! masquerading. At that point the endpoint is known, and rejected packets are gone, so they are not counted. For UDP,
//! a connection is a conntrack flow. When the set is full, new pairs are not counted, but their packets are forwarded.

use std::io;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use nix::libc::NETLINK_NETFILTER;

use super::netlink::{BlockingSocket, DUMP, attributes, find_attribute};
use super::nft::COUNTERS_TABLE;
use super::table::Ruleset;

/// Name of the set: requested address and chosen endpoint.
const SET: &str = "handed_out";
/// The counting chain. Like all our names, it contains an underscore to avoid nft keywords; `count` is one on Debian
/// 11.
const CHAIN: &str = "count_handed";
/// Maximum number of counted pairs. Each takes about 200 bytes of kernel memory.
const PAIRS_MAX: u32 = 65_536;
/// A pair without new connections is deleted after this time. The agent reads the counters far more often.
const ENTRY_TTL: &str = "1d";

/// nf_tables message type: subsystem, then get-elements.
const GET_ELEMENTS: u16 = 0xa0d;
/// Family IPv4, version 0, no resource id.
const HEADER: [u8; 4] = [2, 0, 0, 0];
/// Attributes of an element list, of its elements, and their nested attributes.
const LIST_TABLE: u16 = 1;
const LIST_SET: u16 = 2;
const LIST_ELEMENTS: u16 = 3;
const KEY: u16 = 1;
const EXPRESSION: u16 = 7;
const EXPRESSIONS: u16 = 11;
const EXPRESSION_DATA: u16 = 2;
const COUNTER_PACKETS: u16 = 2;

/// Number of connections from one requested address to one endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionCount {
    /// Address of a service, or an address of this host with a published port.
    pub asked: Ipv4Addr,
    /// The container that received the connections.
    pub endpoint: Ipv4Addr,
    /// Number of connections. Only increases, unless another program deletes the table or there are no connections for
    /// a day.
    pub connections: u64,
}

/// Returns the script for the table. Applying it again keeps the counts.
pub(super) fn table(pool: Ipv4Net) -> Ruleset {
    let [family, name] = COUNTERS_TABLE;
    let text = format!(
        "add table {family} {name}\n\
         add set {family} {name} {SET} {{ type ipv4_addr . ipv4_addr; flags dynamic,timeout; \
         timeout {ENTRY_TTL}; size {PAIRS_MAX}; }}\n\
         add chain {family} {name} {CHAIN} {{ type nat hook postrouting priority 80; policy accept; }}\n\
         flush chain {family} {name} {CHAIN}\n\
         add rule {family} {name} {CHAIN} ct status dnat ip daddr {pool} \
         update @{SET} {{ ct original ip daddr . ip daddr counter }}\n"
    );
    Ruleset { table: COUNTERS_TABLE, text, n_rules: 1 }
}

/// Reads the counters. Blocks for a few milliseconds.
///
/// # Errors
///
/// Any kernel error, such as `NotFound` if the table does not exist.
pub fn connection_counts() -> io::Result<Vec<ConnectionCount>> {
    let mut body = HEADER.to_vec();
    push_name(&mut body, LIST_TABLE, COUNTERS_TABLE[1]);
    push_name(&mut body, LIST_SET, SET);
    let mut all = Vec::new();
    let socket = BlockingSocket::new(NETLINK_NETFILTER)?;
    socket.request(GET_ELEMENTS, DUMP, &body, |message| all.extend(elements(message)))?;
    Ok(all)
}

/// Appends a string attribute.
fn push_name(body: &mut Vec<u8>, kind: u16, name: &str) {
    let length = 4 + name.len() + 1;
    body.extend(u16::try_from(length).expect("names are short").to_ne_bytes());
    body.extend(kind.to_ne_bytes());
    body.extend(name.as_bytes());
    body.resize(body.len() + 1 + (length.next_multiple_of(4) - length), 0);
}

fn elements(message: &[u8]) -> Vec<ConnectionCount> {
    let lists = attributes(message.get(HEADER.len()..).unwrap_or_default());
    let lists = lists.filter(|(kind, ..)| *kind == LIST_ELEMENTS);
    lists.flat_map(|(_, list, _)| attributes(list)).filter_map(|(_, one, _)| element(one)).collect()
}

fn element(bytes: &[u8]) -> Option<ConnectionCount> {
    let (mut pair, mut connections) = (None, None);
    for (kind, value, _) in attributes(bytes) {
        match kind {
            // Its only attribute is the value.
            KEY => pair = attributes(value).next().map(|(_, value, _)| value),
            EXPRESSION => connections = packet_count(value),
            EXPRESSIONS => {
                connections = attributes(value).find_map(|(_, one, _)| packet_count(one))
            }
            // Timeouts and flags.
            _ => {}
        }
    }
    let address = |bytes: &[u8]| <[u8; 4]>::try_from(bytes).ok().map(Ipv4Addr::from);
    let pair = pair?;
    Some(ConnectionCount {
        asked: address(pair.get(..4)?)?,
        endpoint: address(pair.get(4..8)?)?,
        connections: connections?,
    })
}

/// Returns the packet count of a counter.
fn packet_count(expression: &[u8]) -> Option<u64> {
    let packets = find_attribute(find_attribute(expression, EXPRESSION_DATA)?, COUNTER_PACKETS)?;
    packets.try_into().ok().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(u16::try_from(4 + value.len()).unwrap().to_ne_bytes());
        bytes.extend(kind.to_ne_bytes());
        bytes.extend(value);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    fn counter(packets: u64) -> Vec<u8> {
        let bytes_then_packets =
            [attribute(1, &77u64.to_be_bytes()), attribute(2, &packets.to_be_bytes())].concat();
        [attribute(1, b"counter\0"), attribute(2, &bytes_then_packets)].concat()
    }

    fn element_of(pair: [u8; 8], expression: (u16, Vec<u8>)) -> Vec<u8> {
        let key = attribute(KEY, &attribute(1, &pair));
        attribute(1, &[key, attribute(4, &[0; 8]), attribute(expression.0, &expression.1)].concat())
    }

    #[test]
    fn set_elements_are_parsed_from_netlink() {
        let one = element_of([10, 223, 0, 7, 10, 208, 0, 66], (EXPRESSION, counter(5)));
        let several = attribute(1, &counter(1 << 40));
        let other = element_of([192, 0, 2, 1, 10, 208, 0, 67], (EXPRESSIONS, several));
        let list = attribute(LIST_ELEMENTS | 0x8000, &[one, other].concat());
        let message = [HEADER.to_vec(), attribute(LIST_SET, b"handed\0"), list].concat();
        let expected =
            [([10, 223, 0, 7], [10, 208, 0, 66], 5), ([192, 0, 2, 1], [10, 208, 0, 67], 1 << 40)];
        let expected = expected.map(|(asked, endpoint, connections)| ConnectionCount {
            asked: asked.into(),
            endpoint: endpoint.into(),
            connections,
        });
        assert_eq!(elements(&message), expected);
        // Truncated data must never yield wrong values.
        for end in 0..message.len() {
            let read = elements(&message[..end]);
            assert!(read.iter().all(|count| expected.contains(count)), "{end}: {read:?}");
        }
    }

    #[test]
    fn names_are_padded() {
        let mut body = Vec::new();
        push_name(&mut body, 1, "abc");
        push_name(&mut body, 2, "handed");
        let names: Vec<_> = attributes(&body).map(|(kind, value, _)| (kind, value)).collect();
        assert_eq!(names, [(1, b"abc\0".as_slice()), (2, b"handed\0".as_slice())]);
    }

    #[test]
    fn script_never_deletes_the_table() {
        let text = table("10.208.0.0/12".parse().unwrap()).text;
        assert!(!text.contains("delete"), "{text}");
        assert!(text.contains("ip daddr 10.208.0.0/12 update @handed"), "{text}");
    }
}
