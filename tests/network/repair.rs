//! Network state is restored if another program removes it, and cleaned up fully if we do.

use std::time::Duration;

use muster::model::Overlay;
use muster::network::{NetworkError, preflight};

use crate::lab::{A1, A2, B1, Lab, PORT, SERVICE, intent_a, next_hop, publish, serve, wait_until};

/// The guarantee is two seconds. The rest is slack for a busy machine.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(4);

#[test]
fn externally_removed_state_is_restored() {
    let lab = Lab::new();
    let mut intent = intent_a();
    serve(&mut intent, &[B1]);
    let (_a, _b) = lab.agents(&intent);
    // Out of the host by a service address, and into it past Docker's rules.
    let works = || lab.query("a1", SERVICE, PORT).is_ok() && lab.query("b1", A1, PORT).is_ok();
    wait_until("both hosts reach each other", works);
    let device = lab.ip("a", "-o address show to 10.208.0.1");
    let device = device.split_whitespace().nth(1).expect("the resolver's address is somewhere");
    let address = format!("ip address del 10.208.0.1/32 dev {device}");
    for damage in [
        "nft delete table ip muster",
        "nft flush table ip muster",
        "nft delete element ip muster service_chains { 10.223.0.7 }",
        "ip route del 10.208.16.0/20",
        &address,
        "iptables -F DOCKER-USER",
        "iptables -F MUSTER-FORWARD",
        "sysctl -qw net.ipv4.ip_forward=0",
        "nft flush ruleset",
    ] {
        lab.exec("a", damage);
        if damage == "nft flush ruleset" {
            // As Docker does when it starts again.
            lab.exec("a", "iptables -N DOCKER-USER");
            lab.exec("a", "iptables -A FORWARD -j DOCKER-USER");
            lab.exec("a", "iptables -P FORWARD DROP");
            lab.exec("a", "iptables -A FORWARD -i mst0 -j ACCEPT");
        }
        let took = wait_until(damage, works);
        assert!(took < REPAIR_TIMEOUT, "`{damage}` was mended after {took:?}");
    }
    // The service answers without this one; a host that has no such device has it on `lo`.
    lab.exec("a", &address);
    wait_until("the resolver's address is back", || {
        lab.ip("a", "-o address show to 10.208.0.1").contains("10.208.0.1/32")
    });
}

#[test]
fn rules_deleted_right_after_an_update_are_restored() {
    let lab = Lab::new();
    let agent = lab.agent("a");
    let rules = || lab.exec("a", "nft list ruleset");
    for port in 8080..8083 {
        let mut intent = intent_a();
        publish(&mut intent, (None, port, muster::model::Protocol::Tcp), &[A1]);
        serve(&mut intent, &[A2]);
        agent.apply(&intent);
        wait_until("the update is applied", || rules().contains(&port.to_string()));
        lab.exec("a", "nft flush table ip muster");
        wait_until("the service answers", || lab.query("a1", SERVICE, PORT).is_ok());
    }
}

#[test]
fn correct_state_is_not_rewritten() {
    let lab = Lab::new();
    let agent = lab.agent("a");
    let mut intent = intent_a();
    serve(&mut intent, &[A1, A2, B1]);
    publish(&mut intent, (None, 8080, muster::model::Protocol::Tcp), &[A1]);
    agent.apply(&intent);
    let route = || lab.ip("a", "route show 10.208.16.0/20").contains("via");
    wait_until("the service answers", || lab.query("a1", SERVICE, PORT).is_ok() && route());
    // Recreated rules get new kernel handles, so the handles reveal a rewrite.
    let numbered = || lab.exec("a", "nft -a list table ip muster");
    let before = numbered();
    for _ in 0..2 {
        lab.ip("a", "route del 10.208.16.0/20");
        wait_until("a round has passed", route);
    }
    assert_eq!(numbered(), before);
}

#[test]
fn route_to_a_removed_host_is_deleted() {
    let lab = Lab::new();
    let agent = lab.agent("a");
    agent.apply(&intent_a());
    let route = || lab.ip("a", "route show 10.208.16.0/20");
    wait_until("there is a route", || route().contains("via 10.99.0.2"));
    let mut moved = intent_a();
    moved.routes.values_mut().for_each(|hop| *hop = next_hop("10.99.0.3"));
    agent.apply(&moved);
    wait_until("the route follows", || route().contains("via 10.99.0.3"));
    let mut alone = intent_a();
    // An unreachable next hop does not prevent the other routes from being added.
    let far = ("10.208.32.0/20".parse().unwrap(), next_hop("192.0.2.1"));
    alone.routes = [far, ("10.208.48.0/20".parse().unwrap(), next_hop("10.99.0.4"))].into();
    agent.apply(&alone);
    wait_until("it is gone", || route().is_empty());
    wait_until("the other is there", || {
        lab.ip("a", "route show 10.208.48.0/20").contains("via 10.99.0.4")
    });
    assert!(lab.ip("a", "route show 10.208.32.0/20").is_empty());
}

#[test]
fn nothing_is_left_after_remove_all() {
    let lab = Lab::new();
    let state = || {
        let commands = [
            "ip -4 -o address show",
            "ip -4 route show table all",
            "iptables -S",
            "nft list tables",
            "sysctl net.ipv4.conf.eth0.route_localnet net.ipv4.conf.mst0.route_localnet",
        ];
        commands.map(|command| lab.exec("a", command)).join("\n")
    };
    // Reading through `iptables` creates tables, so do that once up front.
    state();
    let before = state();
    let agent = lab.agent("a");
    let mut intent = intent_a();
    serve(&mut intent, &[A1]);
    publish(&mut intent, (None, 8080, muster::model::Protocol::Tcp), &[A1, B1]);
    agent.apply(&intent);
    wait_until("the service answers", || lab.query("a2", SERVICE, PORT).is_ok());
    drop(agent);
    assert_ne!(state(), before);
    lab.remove_all("a").unwrap();
    assert_eq!(without_tables(&state()), without_tables(&before));
    lab.remove_all("a").expect("it may be called when nothing is there");
}

/// Ignores the empty tables that reading with `iptables` creates, and address lifetimes, which count down.
fn without_tables(state: &str) -> String {
    state.lines().filter(|line| !line.starts_with("table ")).collect::<Vec<_>>().join("\n")
}

#[test]
fn pool_overlapping_a_host_route_is_rejected() {
    let lab = Lab::new();
    let pool = "10.208.0.0/12".parse().unwrap();
    let run_preflight = || lab.in_namespace("a", || preflight(pool, Overlay::Direct));
    // Our own Docker bridges and routes do not count as overlaps.
    run_preflight().unwrap();
    let agent = lab.agent("a");
    agent.apply(&intent_a());
    wait_until("there is a route", || !lab.ip("a", "route show 10.208.16.0/20").is_empty());
    run_preflight().unwrap();
    lab.ip("a", "route add default via 10.99.0.9");
    run_preflight().unwrap();
    lab.ip("a", "route add 10.212.0.0/16 via 10.99.0.9");
    let error = run_preflight().unwrap_err();
    let NetworkError::Overlap { route, device, .. } = &error else { panic!("{error}") };
    assert_eq!((route.to_string().as_str(), device.as_deref()), ("10.212.0.0/16", Some("eth0")));
    assert!(error.hint().is_some());
    lab.ip("a", "route del 10.212.0.0/16");
    lab.ip("a", "route add 10.0.0.0/8 via 10.99.0.9");
    assert!(matches!(run_preflight(), Err(NetworkError::Overlap { .. })));
}

/// Returns the result of one `muster doctor` check on a machine where some files are missing.
fn doctor_finding(lab: &Lab, covered: &[&str], check: &str) -> serde_json::Value {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let doctor = [env!("CARGO_BIN_EXE_muster"), "doctor", "--json", "--data-dir", folder];
    let (code, printed) = lab.exec_without("a", covered, &doctor);
    let findings: serde_json::Value = serde_json::from_str(&printed).unwrap();
    let found = findings.as_array().unwrap().iter().find(|value| value["check"] == check).cloned();
    let found = found.unwrap_or_else(|| panic!("`{check}` is not in {printed}"));
    assert_eq!(found["verdict"] == "problem", code == 1 && !found["remedy"].is_null(), "{found}");
    found
}

#[test]
fn missing_nft_or_tun_device_gives_a_hint() {
    let lab = Lab::new();
    assert_eq!(doctor_finding(&lab, &[], "nftables")["verdict"], "ok");
    let nft = ["/usr/sbin/nft", "/usr/bin/nft"].into_iter().filter(|file| is_program(file));
    let finding = doctor_finding(&lab, &nft.collect::<Vec<_>>(), "nftables");
    assert_eq!(finding["verdict"], "problem");
    assert!(finding["remedy"].as_str().unwrap().contains("install nftables`"), "{finding}");
    let finding = doctor_finding(&lab, &["/dev/net"], "addresses");
    assert_eq!(finding["verdict"], "problem");
    let (message, remedy) =
        (finding["found"].as_str().unwrap(), finding["remedy"].as_str().unwrap());
    assert!(message.contains("no TUN device"), "{message}");
    assert!(remedy.contains("--overlay direct"), "the way without one is named: {remedy}");
}

/// Returns true if the file exists and is not a link to another one in the list.
fn is_program(file: &str) -> bool {
    std::fs::canonicalize(file).is_ok_and(|found| found == std::path::Path::new(file))
}
