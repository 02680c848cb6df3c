//! Published ports: from outside, from the host itself, and to the containers of another host.

use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};

use muster::model::{NetworkIntent, PortMode, Protocol, PublishedPort};
use muster::network::ports_taken;

use crate::lab::{
    A1, A3, Agent, B1, CLIENT, HOST_A, HOST_A_6, HOST_B, Lab, RESOLVER_A, intent_a, publish,
    query_on, wait_until,
};

const PUBLISHED_PORT: u16 = 8080;
const TCP: (Option<&str>, u16, Protocol) = (None, PUBLISHED_PORT, Protocol::Tcp);
const LOOPBACK: &str = "127.0.0.1";

fn requested(host_ip: Option<&str>) -> PublishedPort {
    PublishedPort {
        host_ip: host_ip.map(|text| text.parse().unwrap()),
        published: PUBLISHED_PORT,
        target: 80,
        protocol: Protocol::Tcp,
        mode: PortMode::Ingress,
    }
}

/// Starts both agents, with `change` applied to A's intent.
fn agents(lab: &Lab, change: impl FnOnce(&mut NetworkIntent)) -> (Agent, Agent) {
    let mut intent = intent_a();
    change(&mut intent);
    lab.agents(&intent)
}

#[test]
fn local_container_sees_the_client_address() {
    let lab = Lab::new();
    let _agents = agents(&lab, |intent| publish(intent, TCP, &[A1]));
    wait_until("it answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_ok());
    lab.check_answer(("client", HOST_A, PUBLISHED_PORT), "a1", CLIENT);
    lab.check_answer(("a", HOST_A, PUBLISHED_PORT), "a1", HOST_A);
    lab.check_answer(("a", LOOPBACK, PUBLISHED_PORT), "a1", RESOLVER_A);
    // From a container: of the same network, of another one, and of another host.
    assert_eq!(lab.query("a2", HOST_A, PUBLISHED_PORT).unwrap().0, "a1");
    assert_eq!(lab.query("a1", HOST_A, PUBLISHED_PORT).unwrap().0, "a1");
    assert_eq!(lab.query("a3", HOST_A, PUBLISHED_PORT).unwrap().0, "a1");
    lab.check_answer(("b1", HOST_A, PUBLISHED_PORT), "a1", HOST_B);
}

#[test]
fn published_port_reaches_a_remote_container() {
    let lab = Lab::new();
    let _agents = agents(&lab, |intent| publish(intent, TCP, &[B1]));
    wait_until("it answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_ok());
    for from in ["client", "a"] {
        lab.check_answer((from, HOST_A, PUBLISHED_PORT), "b1", RESOLVER_A);
    }
    lab.check_answer(("a", LOOPBACK, PUBLISHED_PORT), "b1", RESOLVER_A);
    // From a container too, whichever network it is on.
    for from in ["a1", "a3"] {
        lab.check_answer((from, HOST_A, PUBLISHED_PORT), "b1", RESOLVER_A);
    }
}

#[test]
fn udp_is_published_too() {
    let lab = Lab::new();
    let udp = (None, 5300, Protocol::Udp);
    let agents = agents(&lab, |intent| publish(intent, udp, &[A1]));
    wait_until("it answers", || lab.query_udp("client", HOST_A, 5300).is_ok());
    let seen = |from: &str, to: &str| lab.query_udp(from, to, 5300).unwrap();
    assert_eq!(seen("client", HOST_A), ("a1".to_owned(), CLIENT.to_owned()));
    assert_eq!(seen("a", LOOPBACK), ("a1".to_owned(), RESOLVER_A.to_owned()));
    // One client that never changes its port follows the endpoint.
    let socket = lab.udp("client");
    assert_eq!(query_on(&socket, HOST_A, 5300).unwrap().0, "a1");
    let mut moved = intent_a();
    publish(&mut moved, udp, &[B1]);
    agents.0.apply(&moved);
    wait_until("the flow moves", || {
        query_on(&socket, HOST_A, 5300).is_ok_and(|answer| answer.0 == "b1")
    });
}

#[test]
fn port_without_endpoints_is_refused_at_once() {
    let lab = Lab::new();
    let agents = agents(&lab, |intent| publish(intent, TCP, &[A1]));
    wait_until("it answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_ok());
    let mut empty = intent_a();
    publish(&mut empty, TCP, &[]);
    agents.0.apply(&empty);
    wait_until("it no longer answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_err());
    for from in ["client", "a", "a1"] {
        lab.check_refused(from, HOST_A, PUBLISHED_PORT);
    }
    lab.check_refused("a", LOOPBACK, PUBLISHED_PORT);
}

#[test]
fn port_bound_to_one_address_is_closed_on_others() {
    let lab = Lab::new();
    let agents = agents(&lab, |intent| {
        publish(intent, (Some(LOOPBACK), 8081, Protocol::Tcp), &[A1]);
        publish(intent, (Some(HOST_A), 8082, Protocol::Tcp), &[A3]);
        publish(intent, (Some(HOST_B), 8083, Protocol::Tcp), &[A3]);
    });
    wait_until("it answers", || lab.query("a", LOOPBACK, 8081).is_ok());
    lab.check_refused("client", HOST_A, 8081);
    lab.check_refused("a", HOST_A, 8081);
    lab.check_answer(("client", HOST_A, 8082), "a3", CLIENT);
    lab.check_refused("a", LOOPBACK, 8082);
    lab.check_refused("client", HOST_A, 8083);
    // A neighbour that sends the host packets for 127.0.0.1 is blocked, specifically by the guard rule.
    lab.ip("client", "address del 127.0.0.1/8 dev lo");
    lab.exec("client", "sysctl -qw net.ipv4.conf.eth0.route_localnet=1");
    lab.ip("client", &format!("route add 127.0.0.1/32 via {HOST_A}"));
    assert!(lab.query("client", LOOPBACK, 8081).is_err());
    drop(agents);
    lab.exec("a", "nft flush chain ip muster source_guard");
    lab.check_answer(("client", LOOPBACK, 8081), "a1", CLIENT);
}

#[test]
fn published_port_is_reserved_and_conflicts_name_the_holder() {
    let lab = Lab::new();
    let port = requested(None);
    let taken = || lab.in_namespace("a", || ports_taken(std::slice::from_ref(&port)));
    assert_eq!(taken(), []);
    let other = lab.in_namespace("a", || TcpListener::bind(("0.0.0.0", PUBLISHED_PORT)).unwrap());
    let message = taken().remove(0).1;
    assert!(message.contains(&format!("(process {})", std::process::id())), "{message}");
    // While another program listens on the port, it gets the traffic.
    let agents = agents(&lab, |intent| {
        publish(intent, TCP, &[A1]);
        publish(intent, (None, 8081, Protocol::Tcp), &[A1]);
    });
    wait_until("the other port answers", || lab.query("client", HOST_A, 8081).is_ok());
    let to = (HOST_A.parse::<Ipv4Addr>().unwrap(), PUBLISHED_PORT);
    let client = lab.in_namespace("client", || TcpStream::connect(to).unwrap());
    let (mut accepted, from) = other.accept().unwrap();
    assert_eq!(from, client.local_addr().unwrap());
    // The client closes first, so that no connection state remains on the host.
    drop(client);
    assert_eq!(std::io::Read::read(&mut accepted, &mut [0]).unwrap(), 0);
    drop((accepted, other));
    wait_until("the port is ours", || lab.reaches(("client", HOST_A, PUBLISHED_PORT), "a1"));
    wait_until("the port is kept for us", || taken().len() == 1);
    drop(agents);
    assert_eq!(taken(), []);
}

#[test]
fn ipv6_port_is_published_on_exactly_its_address() {
    let lab = Lab::new();
    let (udp, loopback6) = (Protocol::Udp, "::1");
    let agents = agents(&lab, |intent| {
        publish(intent, TCP, &[A1]);
        publish(intent, (Some(loopback6), 8081, Protocol::Tcp), &[A1]);
        publish(intent, (Some("0.0.0.0"), 8082, Protocol::Tcp), &[A1]);
        publish(intent, (Some("::"), 8083, Protocol::Tcp), &[B1]);
        publish(intent, (None, 5300, udp), &[A1]);
    });
    wait_until("it answers", || lab.query("client", HOST_A_6, PUBLISHED_PORT).is_ok());
    // A local container sees this host's bridge address, and a remote one its pool address.
    for (from, to) in [("client", HOST_A_6), ("a", HOST_A_6), ("a", loopback6)] {
        lab.check_answer((from, to, PUBLISHED_PORT), "a1", "10.208.0.65");
        lab.check_answer((from, to, 8083), "b1", RESOLVER_A);
    }
    lab.check_answer(("client", HOST_A, PUBLISHED_PORT), "a1", CLIENT);
    lab.check_answer(("a", loopback6, 8081), "a1", "10.208.0.65");
    for (from, to, port) in [
        ("client", HOST_A_6, 8081),
        ("a", HOST_A_6, 8081),
        ("a", LOOPBACK, 8081),
        ("client", HOST_A_6, 8082),
        ("client", HOST_A, 8083),
    ] {
        lab.check_refused(from, to, port);
    }
    for (from, to) in [("client", HOST_A_6), ("a", loopback6)] {
        wait_until("it answers over UDP", || {
            let answer = query_on(&lab.udp6(from), to, 5300);
            answer.is_ok_and(|answer| answer == ("a1".to_owned(), "10.208.0.65".to_owned()))
        });
    }
    check_ipv6_endpoint_changes(&lab, &agents.0);
}

/// Open connections survive while endpoints are replaced, removed and added again.
fn check_ipv6_endpoint_changes(lab: &Lab, agent: &Agent) {
    let want = |endpoints: &[&str]| {
        let mut intent = intent_a();
        publish(&mut intent, TCP, endpoints);
        publish(&mut intent, (None, 5300, Protocol::Udp), endpoints);
        agent.apply(&intent);
    };
    let responder = |port| lab.query("client", HOST_A_6, port).map(|answer| answer.0);
    let mut established = lab.connection("client", HOST_A_6, PUBLISHED_PORT);
    let socket = lab.udp6("client");
    want(&[B1]);
    wait_until("it moves", || responder(PUBLISHED_PORT).is_ok_and(|responder| responder == "b1"));
    wait_until("datagrams move", || {
        query_on(&socket, HOST_A_6, 5300).is_ok_and(|answer| answer.0 == "b1")
    });
    assert!(established.is_alive());
    want(&[]);
    wait_until("it no longer answers", || responder(PUBLISHED_PORT).is_err());
    lab.check_refused("client", HOST_A_6, PUBLISHED_PORT);
    assert!(established.is_alive(), "a connection that stands is not cut");
    want(&[A3]);
    wait_until("it answers again", || {
        responder(PUBLISHED_PORT).is_ok_and(|responder| responder == "a3")
    });
    agent.apply(&intent_a());
    wait_until("it is published no more", || responder(PUBLISHED_PORT).is_err());
    assert!(established.is_alive(), "nor when its port is published no more");
    let other = lab.in_namespace("a", || TcpListener::bind(("::", PUBLISHED_PORT)).is_ok());
    assert!(other, "another program can have the port");
}

#[test]
fn ipv6_only_port_conflict_is_reported_and_ipv4_still_works() {
    let lab = Lab::new();
    let other = lab.in_namespace("a", || TcpListener::bind((HOST_A_6, PUBLISHED_PORT)).unwrap());
    let taken = |port: PublishedPort| lab.in_namespace("a", || ports_taken(&[port]).len());
    assert_eq!(taken(requested(None)), 1);
    assert_eq!(taken(requested(Some(HOST_A_6))), 1);
    for host_ip in ["0.0.0.0", "::1", LOOPBACK] {
        assert_eq!(taken(requested(Some(host_ip))), 0, "{host_ip}");
    }
    let _agents = agents(&lab, |intent| publish(intent, TCP, &[A1]));
    wait_until("it answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_ok());
    lab.in_namespace("client", || TcpStream::connect((HOST_A_6, PUBLISHED_PORT)).unwrap());
    other.accept().unwrap();
    drop(other);
    wait_until("the port is ours", || lab.query("client", HOST_A_6, PUBLISHED_PORT).is_ok());
}

#[test]
fn host_without_ipv6_publishes_over_ipv4() {
    let lab = Lab::new();
    lab.exec("a", "sysctl -qw net.ipv6.conf.all.disable_ipv6=1");
    let _agents = agents(&lab, |intent| {
        publish(intent, TCP, &[A1]);
        publish(intent, (Some("::1"), 8081, Protocol::Tcp), &[A1]);
        publish(intent, (None, 5300, Protocol::Udp), &[A1]);
    });
    wait_until("it answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_ok());
    assert_eq!(lab.query_udp("client", HOST_A, 5300).unwrap().0, "a1");
}

/// The kernel accepts the rules whether or not containers support SCTP, and other ports are unaffected.
#[test]
fn sctp_rules_load_alongside_others() {
    let lab = Lab::new();
    let _agents = agents(&lab, |intent| {
        publish(intent, TCP, &[A1]);
        publish(intent, (None, 3868, Protocol::Sctp), &[A1, B1]);
        publish(intent, (Some(HOST_A), 3869, Protocol::Sctp), &[]);
    });
    wait_until("it answers", || lab.query("client", HOST_A, PUBLISHED_PORT).is_ok());
    let table = lab.exec("a", "nft list table ip muster");
    for part in ["sctp . 3868 : goto port_sctp_3868", "10.99.0.1 . sctp . 3869"] {
        assert!(table.contains(part), "`{part}` is not in {table}");
    }
}

#[test]
fn steady_udp_client_gets_through_once_the_port_is_published() {
    let lab = Lab::new();
    let early_client = |port| {
        let socket = lab.udp("client");
        assert!(query_on(&socket, HOST_A, port).is_err());
        move || query_on(&socket, HOST_A, port).is_ok()
    };
    let mut intent = intent_a();
    publish(&mut intent, (None, 5140, Protocol::Udp), &[A1]);
    // Like Docker, turn NAT on before the agent starts.
    lab.exec("a", "iptables -t nat -A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE");
    let is_answered = early_client(5140);
    let agents = lab.agents(&intent);
    wait_until("it is answered after a boot", is_answered);

    let is_answered = early_client(5141);
    publish(&mut intent, (None, 5141, Protocol::Udp), &[B1]);
    agents.0.apply(&intent);
    wait_until("it is answered after `up`", is_answered);

    let socket = lab.udp("client");
    lab.exec("a", "nft delete table ip muster");
    wait_until("it is answered after a repair", || query_on(&socket, HOST_A, 5140).is_ok());
}

#[test]
fn broadcast_and_multicast_addresses_are_not_held() {
    let all = [HOST_A, HOST_A_6, HOST_B, "10.99.0.255", "255.255.255.255", "224.0.0.1"]
        .map(|text| text.parse().unwrap());
    let held = Lab::new().in_namespace("a", || muster::network::addresses_held(&all.into()));
    assert_eq!(held, [all[0], all[1]].into());
}

#[test]
fn queries_reach_the_resolver_through_a_firewall_while_another_program_has_port_53() {
    let lab = Lab::new();
    let listen = |at: (&str, u16)| {
        lab.in_namespace("a", || (UdpSocket::bind(at).unwrap(), TcpListener::bind(at).unwrap()))
    };
    lab.ip("a", &format!("address add {RESOLVER_A}/32 dev lo label lo:muster"));
    let _other = listen(("0.0.0.0", 53));
    let (udp, tcp) = listen((RESOLVER_A, muster::network::DNS_FALLBACK_PORT));
    udp.set_nonblocking(true).unwrap();
    lab.exec("a", "iptables -A INPUT ! -i lo -j DROP");
    let _agents = agents(&lab, |intent| intent.yields_dns_port = true);
    for from in ["a1", "a"] {
        let client = lab.udp(from);
        client.connect((RESOLVER_A, 53)).unwrap();
        wait_until("the resolver answers from port 53", || {
            udp.recv_from(&mut [0; 64]).and_then(|(_, to)| udp.send_to(b"resolver", to)).ok();
            query_on(&client, RESOLVER_A, 53).is_ok()
        });
        let _stream = lab.connect_from(from, 0, RESOLVER_A, 53).unwrap();
        tcp.set_nonblocking(true).unwrap();
        wait_until("it gets the connection", || tcp.accept().is_ok());
    }
}
