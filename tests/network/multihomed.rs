//! Reachability and source addresses of a container on two networks that sends all packets through the first.

use crate::lab::{
    A1, A3, AB_0, AB_1, Agent, B1, B2, B3, Lab, PORT, RESOLVER_A, SERVICE, intent_a, intent_b,
    serve, wait_until,
};

/// The service's static address on the second network.
const STATIC_IP: &str = "172.28.5.5";

/// Starts both agents, and waits until the first has applied the endpoints.
fn agents(lab: &Lab, endpoint: &str) -> (Agent, Agent) {
    let agents = (lab.agent("a"), lab.agent("b"));
    agents.1.apply(&intent_b());
    set_endpoint(&agents, endpoint);
    wait_until("the service answers", || lab.query("ab", SERVICE, PORT).is_ok());
    agents
}

fn set_endpoint(agents: &(Agent, Agent), endpoint: &str) {
    let mut intent = intent_a();
    serve(&mut intent, &[endpoint]);
    let fixed = STATIC_IP.parse().unwrap();
    for knows in ["10.208.0.128/26", &format!("{AB_0}/32")] {
        intent.fixed.insert((knows.parse().unwrap(), fixed), SERVICE.parse().unwrap());
    }
    agents.0.apply(&intent);
}

#[test]
fn dual_homed_container_uses_the_right_source_address() {
    let mut lab = Lab::new();
    lab.add_joined();
    // Strict reverse path filtering, as on Red Hat distributions.
    for host in ["a", "b"] {
        lab.exec(host, "sysctl -qw net.ipv4.conf.all.rp_filter=1");
    }
    let agents = agents(&lab, B2);
    for (to, who, sees) in [(A1, "a1", AB_0), (B1, "b1", AB_0), (A3, "a3", AB_1), (B2, "b2", AB_1)]
    {
        lab.check_answer(("ab", to, PORT), who, sees);
        assert_eq!(lab.query_udp("ab", to, PORT).unwrap().1, sees, "over UDP, {who}");
    }
    for (endpoint, who) in [(B2, "b2"), (A3, "a3")] {
        set_endpoint(&agents, endpoint);
        for to in [SERVICE, STATIC_IP] {
            wait_until("the endpoint answers", || lab.reaches(("ab", to, PORT), who));
            lab.check_answer(("ab", to, PORT), who, AB_1);
        }
    }
    // Its replies leave by the first network too.
    for (from, to, sees) in [("b1", AB_0, B1), ("b2", AB_1, B2), ("a3", AB_1, A3)] {
        lab.check_answer((from, to, PORT), "ab", sees);
    }
    // It reaches itself through a service on its second network.
    set_endpoint(&agents, AB_1);
    wait_until("it answers itself", || lab.reaches(("ab", SERVICE, PORT), "ab"));
    lab.check_answer(("ab", SERVICE, PORT), "ab", RESOLVER_A);
    // Networks that it is not on, and others that are not on both of its own.
    for (from, to) in [("ab", B3), ("a1", B2), ("a3", B1), ("b3", AB_0), ("b1", AB_1), ("a1", AB_1)]
    {
        lab.check_refused(from, to, PORT);
    }
}

#[test]
fn new_container_waits_until_its_networks_are_known() {
    let mut lab = Lab::new();
    lab.add_joined();
    let agents = (lab.agent("a"), lab.agent("b"));
    agents.1.apply(&intent_b());
    let mut intent = intent_a();
    serve(&mut intent, &[B2]);
    let known = std::mem::take(&mut intent.containers);
    agents.0.apply(&intent);
    // The network of its source address is reachable without that information.
    wait_until("the other host is reached", || lab.query("ab", B1, PORT).is_ok());
    let error = lab.query("ab", SERVICE, PORT).expect_err("nobody knows its networks");
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut, "it is not refused");
    std::thread::scope(|scope| {
        let connecting = scope.spawn(|| {
            let stream = lab.in_namespace("ab", || std::net::TcpStream::connect((SERVICE, PORT)));
            stream.map(|stream| stream.peer_addr())
        });
        wait_until("its first packet is on its way", || {
            lab.exec("ab", "ss -Htn state syn-sent").contains(SERVICE)
        });
        intent.containers = known;
        agents.0.apply(&intent);
        connecting.join().unwrap().expect("the same connection is made").unwrap();
    });
}

#[test]
fn bridge_netfilter_applies_only_to_our_bridges() {
    let lab = Lab::new();
    lab.ip("a", "link add virbr0 type bridge");
    // Without an intent it does nothing but that.
    let _agent = lab.agent("a");
    let filtered = |bridge: &str| {
        let shown = lab.ip("a", &format!("-d link show {bridge}"));
        assert!(shown.contains("nf_call_iptables"), "{shown}");
        shown.contains("nf_call_iptables 1")
    };
    wait_until("those that are there", || filtered("mst0") && filtered("mst1"));
    lab.ip("a", "link add mst7 type bridge");
    wait_until("one that is made later", || filtered("mst7"));
    assert!(!filtered("virbr0"));
    assert_eq!(lab.exec("a", "sysctl -n net.bridge.bridge-nf-call-iptables").trim(), "0");
}
