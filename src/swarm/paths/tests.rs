//! Tables on a simulated network with routers, in virtual time; and real transports that relay on loopback.

mod handshakes;
mod heartbeats;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::peer::PathAddress;
use super::table::{Outbox, Route, Table, index_of};
use super::wire::Hop;
use super::wire::{self, HEADER_LEN, Kind, LocalKey};
use crate::incoming::Incoming;
use crate::testing::{Host, assert_delivers, founder, member, tunnel_pair, with_timeout};
use muster_model::{Contact, HostId};

const TICK_INTERVAL: Duration = Duration::from_millis(10);

/// What is between a host and the internet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Router {
    None,
    /// Uses one port for all destinations, and lets in their replies.
    Cone,
    /// Uses another port for each destination.
    Symmetric,
}

struct Node {
    table: Table,
    router: Router,
    /// Last byte of its public address.
    last_octet: u8,
    /// Port and destination of each mapping of its router.
    mappings: BTreeSet<(u16, SocketAddr)>,
}

/// Packets take one step.
struct Network {
    now: Instant,
    nodes: Vec<Node>,
    blocked: BTreeSet<(usize, usize)>,
    in_flight: Vec<(usize, Hop, Vec<u8>)>,
    n_bytes: usize,
}

fn id(n: usize) -> HostId {
    HostId::new(format!("h{n}"))
}

fn public(at: u8, port: u16) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, at], port))
}

impl Network {
    fn new(routers: &[Router]) -> Self {
        let node = |(n, router): (usize, &Router)| Node {
            table: Table::new(&id(n), LocalKey::new([n as u8 + 1; 32]), (n as u64) << 32),
            router: *router,
            last_octet: n as u8,
            mappings: BTreeSet::new(),
        };
        let nodes = routers.iter().enumerate().map(node).collect();
        let (now, blocked, in_flight) = (Instant::now(), BTreeSet::new(), Vec::new());
        let mut network = Self { now, nodes, blocked, in_flight, n_bytes: 0 };
        let contact = |(n, node): (usize, &Node)| {
            let (key, addresses) = (node.table.public_key(), vec![public(node.last_octet, 7400)]);
            (id(n), Contact { key, addresses, names: Vec::new() })
        };
        let all: BTreeMap<HostId, Contact> =
            network.nodes.iter().enumerate().map(contact).collect();
        for (n, node) in network.nodes.iter_mut().enumerate() {
            let mut others = all.clone();
            others.remove(&id(n));
            node.table.set_contacts(now, &others);
        }
        network.run(Duration::from_secs(5), false);
        network
    }

    /// Lets time pass. With `talk`, all hosts also send QUIC packets to each other.
    fn run(&mut self, time: Duration, talk: bool) {
        let end = self.now + time;
        while self.now < end {
            self.now += TICK_INTERVAL;
            for (from, hop, packet) in std::mem::take(&mut self.in_flight) {
                self.deliver(from, hop, packet);
            }
            for n in 0..self.nodes.len() {
                let mut out = Outbox::new();
                self.nodes[n].table.tick(self.now, &mut out);
                for other in (0..self.nodes.len() - 1).filter(|_| talk) {
                    let hop = self.nodes[n].table.outgoing(self.now, other);
                    out.extend(hop.map(|hop| (hop, b"quic".to_vec())));
                }
                self.send(n, out);
            }
        }
    }

    fn send(&mut self, from: usize, out: Outbox) {
        for (hop, packet) in out {
            let header = hop.relayed_to.map(|tag| wire::header(Kind::Forward, tag));
            let packet = header.into_iter().flatten().chain(packet).collect();
            self.in_flight.push((from, hop, packet));
        }
    }

    fn deliver(&mut self, from: usize, hop: Hop, packet: Vec<u8>) {
        // With the headers of IP and UDP.
        self.n_bytes += 28 + packet.len();
        let sender = &mut self.nodes[from];
        let known = sender.mappings.iter().find(|(_, to)| *to == hop.to).map(|(port, _)| *port);
        let port = match sender.router {
            Router::Symmetric => known.unwrap_or(40_000 + sender.mappings.len() as u16),
            Router::None | Router::Cone => 7400,
        };
        sender.mappings.insert((port, hop.to));
        let source = public(sender.last_octet, port);
        let accepts = |node: &Node| {
            let is_open = node.router == Router::None && hop.to.port() == 7400;
            public(node.last_octet, hop.to.port()) == hop.to
                && (is_open || node.mappings.contains(&(hop.to.port(), source)))
        };
        let Some(to) = self.nodes.iter().position(accepts) else { return };
        if self.blocked.contains(&(from, to)) {
            return;
        }
        let (now, table, mut out) = (self.now, &mut self.nodes[to].table, Outbox::new());
        match wire::parse(&packet) {
            None => _ = table.incoming(source),
            Some((Kind::Probe, _)) => {
                table.handle_probe(now, (PathAddress::Direct(source), None), &packet, &mut out);
            }
            Some((Kind::Forward, target)) => {
                let relayed =
                    |tag| [&wire::header(Kind::Forwarded, tag), &packet[HEADER_LEN..]].concat();
                out.extend(
                    table.forward(now, source, target).map(|(hop, tag)| (hop, relayed(tag))),
                );
            }
            Some((Kind::Forwarded, tag)) => {
                table.handle_relayed(now, (source, tag), &packet[HEADER_LEN..], &mut out);
            }
        }
        self.send(to, out);
    }

    /// Returns how `a` reaches `b`, which must be the same in both directions.
    #[track_caller]
    fn route(&self, a: usize, b: usize) -> String {
        let route = |from: usize, to| match &self.nodes[from].table.paths()[&id(to)].route {
            None => "none".to_owned(),
            Some(Route::Direct(_)) => "direct".to_owned(),
            Some(Route::Relayed(relay)) => format!("via {relay}"),
        };
        assert_eq!(route(a, b), route(b, a));
        route(a, b)
    }
}

#[test]
fn hosts_behind_nat_connect_directly_unless_ports_are_remapped() {
    use Router::{Cone, None, Symmetric};
    for (a, b, expected) in [
        (None, None, "direct"),
        (None, Symmetric, "direct"),
        (Cone, Cone, "direct"),
        (Cone, Symmetric, "via h0"),
        (Symmetric, Symmetric, "via h0"),
    ] {
        assert_eq!(Network::new(&[None, a, b]).route(1, 2), expected, "{a:?} and {b:?}");
    }
    assert_eq!(Network::new(&[Symmetric, Symmetric]).route(0, 1), "none");
}

#[test]
fn broken_path_fails_over_and_is_reused_after_recovery() {
    for blocked in [vec![(1, 2), (2, 1)], vec![(1, 2)], vec![(2, 1)]] {
        let mut network = Network::new(&[Router::None; 3]);
        network.blocked.extend(&blocked);
        network.run(Duration::from_secs(2), true);
        assert_eq!(network.route(1, 2), "via h0", "{blocked:?}");
        network.run(Duration::from_secs(60), true);
        network.blocked.clear();
        network.run(Duration::from_secs(11), true);
        assert_eq!(network.route(1, 2), "direct", "{blocked:?}");
    }
}

#[test]
fn single_working_relay_is_found_among_many() {
    let mut routers = [Router::Symmetric; 12];
    routers[..8].fill(Router::None);
    let mut network = Network::new(&routers);
    network.blocked.extend((0..7).flat_map(|relay| [(relay, 11), (11, relay)]));
    network.run(Duration::from_secs(10), true);
    assert_eq!(network.route(10, 11), "via h7");
}

#[test]
fn roaming_host_stays_reachable_and_keeps_its_alias() {
    let mut network = Network::new(&[Router::None, Router::Cone]);
    let alias = network.nodes[0].table.incoming(public(1, 7400));
    assert!(index_of(alias).is_some());
    network.nodes[1].last_octet = 99;
    network.nodes[1].mappings.clear();
    network.run(Duration::from_secs(2), true);
    let table = &mut network.nodes[0].table;
    assert_eq!(table.paths()[&id(1)].route, Some(Route::Direct(public(99, 7400))));
    assert_eq!(table.incoming(public(99, 7400)), alias);
    assert_eq!(network.nodes[1].table.paths()[&id(0)].seen, Some(public(99, 7400)));
    network.run(Duration::from_secs(100), false);
    let old = public(1, 7400);
    assert_eq!(network.nodes[0].table.incoming(old), old, "somebody else may get that address");
}

#[test]
fn replayed_probes_and_unknown_hosts_get_no_path_or_relay() {
    let mut network = Network::new(&[Router::None; 3]);
    network.nodes[1].table.restart_search(network.now);
    let mut recorded = Vec::new();
    for _ in 0..5 {
        network.run(TICK_INTERVAL, false);
        recorded.extend(network.in_flight.iter().map(|(.., packet)| packet.clone()));
    }
    assert!(recorded.len() >= 4, "pings and pongs");
    let (now, stranger) = (network.now, public(66, 7400));
    for node in &mut network.nodes {
        let before = node.table.paths();
        for packet in &recorded {
            node.table.handle_probe(
                now,
                (PathAddress::Direct(stranger), None),
                packet,
                &mut Outbox::new(),
            );
        }
        assert_eq!((node.table.incoming(stranger), node.table.paths()), (stranger, before));
        assert_eq!(node.table.forward(now, stranger, wire::Tag::from_host(&id(1))), None);
    }
}

#[test]
fn removed_member_gets_no_relay() {
    let mut network = Network::new(&[Router::None; 3]);
    let (now, table) = (network.now, &mut network.nodes[0].table);
    let target = wire::Tag::from_host(&id(2));
    assert!(table.forward(now, public(1, 7400), target).is_some());
    let key = LocalKey::new([3; 32]).public().map(|byte| format!("{byte:02x}")).concat();
    let contact = Contact { key, addresses: vec![public(2, 7400)], names: Vec::new() };
    table.set_contacts(now, &[(id(2), contact)].into());
    assert_eq!(table.forward(now, public(1, 7400), target), None);
}

#[test]
fn idle_paths_cost_a_few_bytes_per_second() {
    let mut network = Network::new(&[Router::None, Router::Cone, Router::Cone]);
    network.n_bytes = 0;
    network.run(Duration::from_secs(600), false);
    let per_path = network.n_bytes / 600 / 6;
    assert!((1..12).contains(&per_path), "{per_path} bytes per second");
}

/// Gives each host the keys of all others, but only the addresses for which `knows` is true.
fn introduce(hosts: &[&Host], knows: impl Fn(usize, usize) -> bool) {
    for (n, host) in hosts.iter().enumerate() {
        let others = hosts.iter().enumerate().filter(|(m, _)| *m != n).map(|(m, other)| {
            let addresses = knows(n, m).then(|| other.address()).into_iter().collect();
            let key = other.transport.paths().key();
            (other.id().clone(), Contact { key, addresses, names: Vec::new() })
        });
        host.transport.paths().set_contacts(&others.collect());
    }
}

async fn await_route(from: &Host, to: &Host, route: Route) {
    let (paths, route) = (from.transport.paths(), Some(route));
    let mut changes = paths.changes();
    with_timeout("the route", changes.wait_for(|_| paths.all()[to.id()].route == route))
        .await
        .unwrap();
}

#[tokio::test]
async fn stream_migrates_from_relay_to_direct_path() {
    let mut relay = founder();
    let (a, mut b) = (member(&relay), member(&relay));
    introduce(&[&relay, &a, &b], |_, of| of == 0);
    await_route(&a, &b, Route::Relayed(relay.id().clone())).await;
    let nowhere = "127.0.0.1:9".parse().unwrap();
    let (mut send, _receive) = a.transport.open(b.id(), nowhere, Bytes::new()).await.unwrap();
    let Some(Incoming::Stream { mut receive, send: _send, .. }) =
        with_timeout("the stream", b.inbox.recv()).await
    else {
        panic!("not a stream");
    };
    let sent: Vec<u8> = (0..2_000_000_u32).map(|n| (n % 251) as u8).collect();
    let mut received = vec![0; sent.len()];
    for is_direct in [false, true] {
        if is_direct {
            introduce(&[&relay, &a, &b], |_, _| true);
            await_route(&a, &b, Route::Direct(b.address())).await;
            await_route(&b, &a, Route::Direct(a.address())).await;
            assert!(relay.inbox.try_recv().is_err(), "the relay took no part in the connection");
            relay.stop().await;
        }
        let both =
            async { tokio::try_join!(send.write_all(&sent), receive.read_exact(&mut received)) };
        with_timeout("the data", both).await.unwrap();
        assert!(received == sent);
    }
}

#[tokio::test]
async fn tunnel_migrates_from_relay_to_direct_path() {
    let mut relay = founder();
    let (a, mut b) = (member(&relay), member(&relay));
    introduce(&[&relay, &a, &b], |_, of| of == 0);
    await_route(&a, &b, Route::Relayed(relay.id().clone())).await;
    await_route(&b, &a, Route::Relayed(relay.id().clone())).await;
    let (at_a, at_b) = tunnel_pair(&a, &mut b).await;
    assert_delivers(&at_a, &at_b, &[1100; 70]).await;
    assert_delivers(&at_b, &at_a, &[1100, 1100, 40, 40]).await;
    introduce(&[&relay, &a, &b], |_, _| true);
    await_route(&a, &b, Route::Direct(b.address())).await;
    await_route(&b, &a, Route::Direct(a.address())).await;
    relay.stop().await;
    assert_delivers(&at_a, &at_b, &[1100; 70]).await;
}

#[tokio::test]
async fn messages_continue_during_path_key_exchange() {
    let a = founder();
    let mut b = member(&a);
    for round in ["before", "after"] {
        a.transport.send(b.id(), b.address(), Bytes::from(round));
        // A message may be repeated when its connection is replaced.
        while b.message().await.1 != round {}
        introduce(&[&a, &b], |_, _| true);
        await_route(&a, &b, Route::Direct(b.address())).await;
    }
}
