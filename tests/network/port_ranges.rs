//! Large ranges of published ports, over both address families.

use std::net::{TcpListener, UdpSocket};

use muster::model::{Affinity, NetworkIntent, Protocol, Published, PublishedRange};

use crate::lab::{A1, B1, CLIENT, HOST_A, HOST_A_6, Lab, PORT, intent_a, query_on, wait_until};

/// Publishes 16,384 ports from `port`, of which the eleventh leads to the server.
fn with_ranges(port: u16, endpoints: &[&str]) -> NetworkIntent {
    let ranges = [Protocol::Tcp, Protocol::Udp].map(|protocol| {
        let endpoints = endpoints.iter().map(|at| (at.parse().unwrap(), PORT - 10)).collect();
        let first =
            Published { host_ip: None, port, protocol, endpoints, affinity: Affinity::None };
        PublishedRange { first, last: port + 16_383 }
    });
    NetworkIntent { ranges: ranges.into(), ..intent_a() }
}

#[track_caller]
fn check_both_families(lab: &Lab, port: u16, server: &str) {
    for (from, ipv4, ipv6) in [("client", HOST_A, HOST_A_6), ("a", "127.0.0.1", "::1")] {
        for (to, socket) in [(ipv4, lab.udp(from)), (ipv6, lab.udp6(from))] {
            wait_until(&format!("TCP to {to}"), || lab.reaches((from, to, port), server));
            // A connected socket only accepts replies from the published port.
            socket.connect((to, port)).unwrap();
            for _ in 0..2 {
                wait_until(&format!("UDP to {to}"), || {
                    query_on(&socket, to, port).is_ok_and(|reply| reply.0 == server)
                });
            }
        }
    }
}

#[test]
fn large_port_range_takes_one_rule_and_no_sockets_per_port() {
    let lab = Lab::new();
    let agents = lab.agents(&with_ranges(PORT - 10, &[A1]));
    check_both_families(&lab, PORT, "a1");
    lab.check_answer(("client", HOST_A, PORT), "a1", CLIENT);
    let rules = lab.exec("a", "nft list chain ip muster port_ranges");
    assert!(rules.matches("dnat").count() == 2 && rules.len() < 500, "{rules}");
    assert!(lab.exec("a", "ss -Hlntu").lines().count() < 20);

    let steady = lab.udp("client");
    assert_eq!(query_on(&steady, HOST_A, PORT).unwrap().0, "a1");
    agents.0.apply(&with_ranges(PORT - 10, &[B1]));
    check_both_families(&lab, PORT, "b1");
    wait_until("the flow moves", || {
        query_on(&steady, HOST_A, PORT).is_ok_and(|reply| reply.0 == "b1")
    });

    agents.0.apply(&with_ranges(PORT - 10, &[]));
    for to in [HOST_A, HOST_A_6] {
        wait_until("it no longer answers", || lab.query("client", to, PORT).is_err());
        lab.check_refused("client", to, PORT);
    }
}

#[test]
fn shifted_range_leaves_busy_and_ephemeral_ports_to_the_host() {
    let lab = Lab::new();
    let _other = lab.in_namespace("a", || TcpListener::bind("0.0.0.0:49155").unwrap());
    let agents = lab.agents(&with_ranges(49_152, &[A1]));
    check_both_families(&lab, 49_162, "a1");
    lab.connect_from("client", 0, HOST_A, 49_155).expect("the other program keeps its port");
    let ephemeral = || UdpSocket::bind("0.0.0.0:0").unwrap().local_addr().unwrap().port();
    assert!(lab.in_namespace("a", || (0..100).all(|_| ephemeral() < 49_152)));
    agents.0.apply(&intent_a());
    wait_until("nothing is left", || {
        lab.exec("a", "sysctl -n net.ipv4.ip_local_reserved_ports").trim().is_empty()
            && !lab.exec("a", "nft list tables").contains("muster_relay")
    });
}
