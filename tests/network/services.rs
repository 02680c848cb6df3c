//! Service addresses: load balancing, source addresses, and endpoint removal.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpListener;

use muster::model::Protocol;

use crate::lab::{
    A1, A2, A3, Agent, B1, B2, CLIENT, HOST_A, HOST_B, Lab, PORT, REFUSAL_TIMEOUT, RESOLVER_A,
    SERVICE, intent_a, intent_b, publish, query_on, serve, wait_until,
};

/// Both hosts' agents, with these endpoints behind the service on both.
fn agents(lab: &Lab, endpoints: &[&str]) -> (Agent, Agent) {
    let agents = (lab.agent("a"), lab.agent("b"));
    set_endpoints(&agents, endpoints);
    agents
}

fn set_endpoints((a, b): &(Agent, Agent), endpoints: &[&str]) {
    let (mut for_a, mut for_b) = (intent_a(), intent_b());
    serve(&mut for_a, endpoints);
    serve(&mut for_b, endpoints);
    a.apply(&for_a);
    b.apply(&for_b);
}

#[test]
fn service_balances_over_ready_endpoints_only() {
    let lab = Lab::new();
    let _agents = agents(&lab, &[A2, B1]);
    for (from, sees) in [("a1", A1), ("a", RESOLVER_A)] {
        let mut seen = BTreeSet::new();
        wait_until("both endpoints have answered", || {
            if let Ok(answer) = lab.query(from, SERVICE, PORT) {
                seen.insert(answer);
            }
            seen.len() >= 2
        });
        // Enough tries to reveal a third endpoint: the chance of missing it is (2/3)^40.
        for _ in 0..40 {
            seen.insert(lab.query(from, SERVICE, PORT).unwrap());
        }
        let expected = ["a2", "b1"].map(|responder| (responder.to_owned(), sees.to_owned()));
        assert_eq!(seen, BTreeSet::from(expected), "asked from {from}");
    }
    let answered = lab.query_udp("a1", SERVICE, PORT).unwrap();
    assert_eq!(answered.1, A1, "over UDP the asker is seen as well");
}

/// The service's static address, in a range that belongs to somebody else outside the cluster.
const STATIC_IP: &str = "172.28.5.5";

#[test]
fn static_service_address_works_only_on_its_network() {
    let lab = Lab::new();
    let agents = (lab.agent("a"), lab.agent("b"));
    let want = |endpoints: &[&str]| {
        let of_a = (&agents.0, intent_a(), "10.208.0.64/26");
        for (agent, mut intent, block) in [of_a, (&agents.1, intent_b(), "10.208.16.64/26")] {
            serve(&mut intent, endpoints);
            let fixed = (block.parse().unwrap(), STATIC_IP.parse().unwrap());
            intent.fixed.insert(fixed, SERVICE.parse().unwrap());
            agent.apply(&intent);
        }
    };
    want(&[B1]);
    wait_until("the endpoint answers", || lab.query("a1", STATIC_IP, PORT).is_ok());
    lab.check_answer(("a1", STATIC_IP, PORT), "b1", A1);
    assert_eq!(
        lab.query_udp("a1", STATIC_IP, PORT).unwrap().1,
        A1,
        "over UDP the asker is seen as well"
    );
    lab.check_answer(("b1", STATIC_IP, PORT), "b1", "10.208.16.1");
    want(&[A2]);
    for from in ["a1", "b1"] {
        wait_until("the other endpoint answers", || lab.reaches((from, STATIC_IP, PORT), "a2"));
    }
    lab.check_answer(("b1", STATIC_IP, PORT), "a2", B1);
    lab.check_answer(("a1", STATIC_IP, PORT), "a2", A1);
    // For the host and for containers on other networks, this is an external address.
    for from in ["a3", "a"] {
        assert!(lab.query(from, STATIC_IP, PORT).is_err(), "{from} reaches {STATIC_IP}");
    }
    // Add a default route, as real hosts have. Nothing may leak through it.
    lab.ip("a", &format!("route add default via {CLIENT}"));
    want(&[]);
    wait_until("it no longer answers", || lab.query("a1", STATIC_IP, PORT).is_err());
    lab.check_refused("a1", STATIC_IP, PORT);
}

#[test]
fn session_affinity_pins_a_client_to_one_endpoint() {
    let lab = Lab::new();
    let agents = (lab.agent("a"), lab.agent("b"));
    let want = |endpoints: &[&str]| {
        for (agent, mut intent) in [(&agents.0, intent_a()), (&agents.1, intent_b())] {
            serve(&mut intent, endpoints);
            intent.by_client = intent.services.keys().copied().collect();
            agent.apply(&intent);
        }
    };
    want(&[A2, A3, B1]);
    wait_until("an endpoint answers", || lab.query("a1", SERVICE, PORT).is_ok());
    let answer = lab.query("a1", SERVICE, PORT).unwrap();
    // Without affinity, the chance of always getting the same one of three is (1/3)^40.
    for _ in 0..40 {
        assert_eq!(lab.query("a1", SERVICE, PORT).unwrap(), answer);
    }
    // The client keeps its endpoint when others are removed, and moves when its own is.
    let (responder, _) = answer.clone();
    let all = [("a2", A2), ("a3", A3), ("b1", B1)];
    let theirs = all.iter().find(|(name, _)| *name == responder).unwrap().1;
    let another = all.iter().find(|(name, _)| *name != responder).unwrap().1;
    want(&[theirs, another]);
    for _ in 0..40 {
        assert_eq!(lab.query("a1", SERVICE, PORT).unwrap(), answer);
    }
    want(&[another]);
    wait_until("another endpoint answers", || {
        lab.query("a1", SERVICE, PORT).is_ok_and(|(now, _)| now != responder)
    });
}

#[test]
fn service_with_no_endpoint_refuses_at_once() {
    let lab = Lab::new();
    let agents = agents(&lab, &[A2]);
    wait_until("the endpoint answers", || lab.query("a1", SERVICE, PORT).is_ok());
    set_endpoints(&agents, &[]);
    wait_until("it no longer answers", || lab.query("a1", SERVICE, PORT).is_err());
    for from in ["a1", "a3", "a"] {
        lab.check_refused(from, SERVICE, PORT);
    }
    let start = std::time::Instant::now();
    let socket = lab.udp("a1");
    socket.connect((SERVICE.parse::<std::net::Ipv4Addr>().unwrap(), PORT)).unwrap();
    socket.send(b"who?").unwrap();
    let error = socket.recv(&mut [0; 8]).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    assert!(start.elapsed() < REFUSAL_TIMEOUT);
}

/// Simulates the moment in a table replacement when the kernel has neither the old nor the new one.
#[test]
fn untranslated_packets_are_dropped_while_an_endpoint_exists() {
    const PUBLISHED: u16 = 8080;
    let lab = Lab::new();
    let mut intent = intent_a();
    serve(&mut intent, &[A2]);
    let fixed = ("10.208.0.64/26".parse().unwrap(), STATIC_IP.parse().unwrap());
    intent.fixed.insert(fixed, SERVICE.parse().unwrap());
    publish(&mut intent, (None, PUBLISHED, Protocol::Tcp), &[A2]);
    publish(&mut intent, (Some(HOST_A), PUBLISHED + 1, Protocol::Tcp), &[A2]);
    let (a, _b) = lab.agents(&intent);
    let cases = [
        ("a1", SERVICE, PORT),
        ("a", SERVICE, PORT),
        ("a1", STATIC_IP, PORT),
        ("client", HOST_A, PUBLISHED),
        ("client", HOST_A, PUBLISHED + 1),
        ("a", HOST_A, PUBLISHED),
    ];
    for (from, to, port) in cases {
        wait_until("it answers", || lab.query(from, to, port).is_ok());
    }
    // Add a default route, as real hosts have. Nothing may leak through it.
    lab.ip("a", &format!("route add default via {CLIENT}"));
    // Stop the agent so that it does not repair the rules.
    drop(a);
    for chain in ["nat_prerouting", "nat_output"] {
        lab.exec("a", &format!("nft flush chain ip muster {chain}"));
    }
    std::thread::scope(|scope| {
        for (from, to, port) in cases {
            let lab = &lab;
            scope.spawn(move || {
                let error = lab.query(from, to, port).expect_err("no rule leads anywhere");
                assert_eq!(error.kind(), std::io::ErrorKind::TimedOut, "{from} to {to}:{port}");
            });
        }
    });
    let a = lab.agent("a");
    a.apply(&intent);
    for (from, to, port) in cases {
        wait_until("it answers again", || lab.query(from, to, port).is_ok());
    }
}

/// As after a replacement of the table, until the kernel has filled its sets.
#[test]
fn packets_are_dropped_while_network_membership_is_unknown() {
    let lab = Lab::new();
    let (a, b) = agents(&lab, &[]);
    wait_until("the other host is reached", || lab.query("a1", B1, PORT).is_ok());
    lab.check_refused("a1", B2, PORT);
    // Stop the agents so that they do not repair the rules.
    drop((a, b));
    for host in ["a", "b"] {
        for set in ["same_network", "sets_filled"] {
            lab.exec(host, &format!("nft flush set ip muster {set}"));
        }
    }
    let error = lab.query("a1", B1, PORT).expect_err("no rule lets it through");
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}

#[test]
fn container_reaches_itself_through_its_service() {
    let lab = Lab::new();
    let _agents = agents(&lab, &[A1]);
    wait_until("it answers itself", || lab.query("a1", SERVICE, PORT).is_ok());
    lab.check_answer(("a1", SERVICE, PORT), "a1", RESOLVER_A);
    lab.check_answer(("a2", SERVICE, PORT), "a1", A2);
}

#[test]
fn source_addresses_are_preserved_between_hosts() {
    let lab = Lab::new();
    let _agents = agents(&lab, &[]);
    wait_until("the other host is reached", || lab.query("a1", B1, PORT).is_ok());
    lab.check_answer(("a1", B1, PORT), "b1", A1);
    lab.check_answer(("b1", A2, PORT), "a2", B1);
    // The other host accepts this one by its pool address.
    lab.check_answer(("a", B1, PORT), "b1", RESOLVER_A);
}

#[test]
fn containers_without_a_shared_network_are_isolated() {
    let lab = Lab::new();
    let agents = agents(&lab, &[B1]);
    wait_until("the other host is reached", || lab.query("a1", B1, PORT).is_ok());
    lab.check_refused("a3", B1, PORT);
    // The service address is unreachable too. The refusal is lost in NAT.
    assert!(lab.query("a3", SERVICE, PORT).is_err());
    lab.check_refused("a3", A1, PORT);
    wait_until("the other host keeps its side apart as well", || {
        lab.query("b1", A3, PORT).is_err_and(|e| e.kind() == std::io::ErrorKind::ConnectionRefused)
    });
    // A container that spoofs a host's address is blocked.
    lab.ip("a3", &format!("address add {RESOLVER_A}/32 dev eth0"));
    let from = (RESOLVER_A.parse::<std::net::Ipv4Addr>().unwrap(), 0);
    let udp = lab.in_namespace("a3", || std::net::UdpSocket::bind(from).unwrap());
    udp.set_read_timeout(Some(REFUSAL_TIMEOUT)).unwrap();
    assert!(query_on(&udp, A1, PORT).is_err());
    drop(agents);
}

#[test]
fn local_bridges_are_isolated_and_egress_works() {
    let lab = Lab::new();
    let _agents = agents(&lab, &[]);
    wait_until("the other host is reached", || lab.query("a1", B1, PORT).is_ok());
    assert!(lab.query("a1", A3, PORT).is_err(), "another network of the same host");
    // An external server sees the host's address.
    let outside = lab.in_namespace("client", || TcpListener::bind("0.0.0.0:7000").unwrap());
    let connected = lab.in_namespace("a1", || {
        std::net::TcpStream::connect((CLIENT, 7000)).map(|stream| stream.peer_addr())
    });
    assert!(connected.is_ok(), "{connected:?}");
    let (_, from) = outside.accept().unwrap();
    assert_eq!(from.ip().to_string(), HOST_A);
    // Unassigned pool addresses are refused, not forwarded to a router.
    lab.ip("a", &format!("route add default via {HOST_B}"));
    let start = std::time::Instant::now();
    assert!(lab.query("a", "10.215.0.1", PORT).is_err());
    assert!(start.elapsed() < REFUSAL_TIMEOUT);
}

#[test]
fn open_connections_survive_changes_and_udp_fails_over() {
    let lab = Lab::new();
    let agents = agents(&lab, &[A2]);
    wait_until("the endpoint answers", || lab.query("a1", SERVICE, PORT).is_ok());
    let mut connection = lab.connection("a1", SERVICE, PORT);
    let socket = lab.udp("a1");
    assert_eq!(query_on(&socket, SERVICE, PORT).unwrap().0, "a2");
    set_endpoints(&agents, &[A2, B1]);
    assert!(connection.is_alive());
    set_endpoints(&agents, &[B1]);
    wait_until("new connections go to who is left", || {
        (0..10).all(|_| lab.reaches(("a1", SERVICE, PORT), "b1"))
    });
    wait_until("the UDP flow moves", || {
        query_on(&socket, SERVICE, PORT).is_ok_and(|answer| answer.0 == "b1")
    });
    assert!(connection.is_alive(), "a connection that stands is not cut");
}

/// The kernel tracks a reset connection for 10 s, and routes packets from the same source port the same way during that
/// time.
#[test]
fn source_port_reused_after_reset_reaches_a_remaining_endpoint() {
    const SOURCE_PORT: u16 = 50_123;
    const OTHER_PORT: u16 = 81;
    let lab = Lab::new();
    let agents = agents(&lab, &[A2]);
    wait_until("the endpoint answers", || lab.query("a1", SERVICE, PORT).is_ok());
    let connect = || lab.connect_from("a1", SOURCE_PORT, SERVICE, OTHER_PORT);
    let listen =
        |host| lab.in_namespace(host, || TcpListener::bind(("0.0.0.0", OTHER_PORT)).unwrap());
    let (removed, _stays) = (listen("a2"), listen("b1"));
    // Closing with unread data sends a reset.
    let mut connection = connect().unwrap();
    connection.write_all(b"unread").unwrap();
    let accepted = removed.accept().unwrap().0;
    accepted.peek(&mut [0]).unwrap();
    drop(accepted);
    wait_until("it is reset", || connection.write_all(b"more").is_err());
    drop((connection, removed));
    set_endpoints(&agents, &[B1]);
    wait_until("others go to who is left", || {
        (0..10).all(|_| lab.reaches(("a", SERVICE, PORT), "b1"))
    });
    let took = wait_until("what comes from the port goes there as well", || connect().is_ok());
    assert!(took < 5 * REFUSAL_TIMEOUT, "not because the kernel forgot: {took:?}");
}

#[test]
fn agent_shutdown_leaves_the_network_intact() {
    let lab = Lab::new();
    let agents = agents(&lab, &[B1]);
    wait_until("the endpoint answers", || lab.query("a1", SERVICE, PORT).is_ok());
    let mut connection = lab.connection("a1", SERVICE, PORT);
    drop(agents);
    assert!(connection.is_alive());
    lab.check_answer(("a1", SERVICE, PORT), "b1", A1);
    // The next agent finds everything in place and breaks no connection.
    let _agents = self::agents(&lab, &[A2]);
    wait_until("the new endpoint answers", || lab.reaches(("a1", SERVICE, PORT), "a2"));
    assert!(connection.is_alive());
}
