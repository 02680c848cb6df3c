//! Clients outside the cluster that reach a container of one host through another one.

use std::collections::BTreeSet;

use muster::model::{NetworkIntent, Protocol};

use crate::lab::{
    Agent, B1, CLIENT, HOST_A, HOST_B, Lab, RESOLVER_A, intent_a, intent_b, publish, query_on,
    wait_until,
};

const PUBLISHED_PORT: u16 = 8080;
const UDP_PORT: u16 = 5300;
const TUNNEL_PORT: Option<u16> = Some(7400);

/// Returns host A's intent. `is_capable` is whether B accepts forwarded client packets.
fn published(is_capable: bool) -> NetworkIntent {
    let mut intent = intent_a();
    publish(&mut intent, (None, PUBLISHED_PORT, Protocol::Tcp), &[B1]);
    publish(&mut intent, (None, UDP_PORT, Protocol::Udp), &[B1]);
    for hop in intent.routes.values_mut() {
        hop.own_addresses = is_capable.then(|| BTreeSet::from([HOST_B.parse().unwrap()]));
    }
    intent
}

fn agents(lab: &Lab) -> (Agent, Agent) {
    let agents = (lab.agent_with("a", TUNNEL_PORT), lab.agent_with("b", TUNNEL_PORT));
    agents.0.apply(&published(true));
    agents.1.apply(&intent_b());
    agents
}

/// Who answers a client at host A, and which address it sees.
fn response(lab: &Lab, from: &str, to: &str) -> Option<String> {
    let (responder, sees) = lab.query(from, to, PUBLISHED_PORT).ok()?;
    assert_eq!(responder, "b1");
    Some(sees)
}

#[test]
fn client_address_is_preserved_across_hosts() {
    let lab = Lab::new();
    lab.tunnel();
    for host in ["a", "b"] {
        lab.exec(host, "sysctl -qw net.ipv4.conf.all.rp_filter=1");
        // As on a host that is a router as well.
        lab.exec(host, "iptables -t nat -A POSTROUTING -s 10.99.0.0/24 -j MASQUERADE");
    }
    let running = agents(&lab);
    wait_until("it is seen", || response(&lab, "client", HOST_A).as_deref() == Some(CLIENT));
    let answered = lab.query_udp("client", HOST_A, UDP_PORT).unwrap();
    assert_eq!(answered, ("b1".to_owned(), CLIENT.to_owned()));
    // The container's host would reject its own address as a remote source.
    for (from, to, sees) in [
        ("a", HOST_A, HOST_A),
        ("a", "127.0.0.1", RESOLVER_A),
        ("b", HOST_A, RESOLVER_A),
        ("a1", HOST_A, RESOLVER_A),
    ] {
        assert_eq!(response(&lab, from, to).as_deref(), Some(sees), "{from} to {to}");
    }

    // Forwarding continues after the agents stop.
    let mut connection = lab.connection("client", HOST_A, PUBLISHED_PORT);
    let socket = lab.udp("client");
    assert_eq!(query_on(&socket, HOST_A, UDP_PORT).unwrap().1, CLIENT);
    drop(running);
    assert!(connection.is_alive());
    assert_eq!(query_on(&socket, HOST_A, UDP_PORT).unwrap().1, CLIENT);
    assert_eq!(response(&lab, "client", HOST_A).as_deref(), Some(CLIENT));

    // State that another program removes is restored.
    let (a, _b) = agents(&lab);
    let rules = lab.ip("b", "rule list");
    lab.ip("b", "rule del pref 1770");
    lab.ip("b", "route flush table 177");
    wait_until("the rule is back", || lab.ip("b", "rule list") == rules);
    wait_until("it is seen again", || response(&lab, "client", HOST_A).as_deref() == Some(CLIENT));
    assert!(connection.is_alive());

    // An older host gets packets in the form that it supports.
    a.apply(&published(false));
    wait_until("the host is seen", || {
        response(&lab, "client", HOST_A).as_deref() == Some(RESOLVER_A)
    });
    assert!(connection.is_alive(), "a connection keeps the address it has");

    // Without the device, replies do not leave by another one.
    lab.ip("b", "link set muster1 down");
    let routes = lab.ip("b", "route show table 177");
    assert!(routes.contains("unreachable default") && !routes.contains("dev"), "{routes}");
}

#[test]
fn client_routing_is_removed_when_a_host_leaves() {
    let lab = Lab::new();
    lab.tunnel();
    let before = lab.ip("b", "rule list");
    let agents = agents(&lab);
    wait_until("it is seen", || response(&lab, "client", HOST_A).as_deref() == Some(CLIENT));
    assert_ne!(lab.ip("b", "rule list"), before);
    drop(agents);
    lab.remove_all("b").unwrap();
    assert_eq!(lab.ip("b", "rule list"), before);
    assert_eq!(lab.exec("b", "nft list tables ip").matches("muster").count(), 0);
    let routes = lab.ip("b", "route show table all");
    assert!(!routes.contains("muster") && !routes.contains("table 177"), "{routes}");
}
