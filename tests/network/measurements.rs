//! Connection counters, and probes of the paths between hosts.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use muster::model::Protocol;
use muster::network::{PathMeasurement, connection_counts, probe};

use crate::lab::{
    A2, B1, HOST_A, Lab, PORT, RESOLVER_A, SERVICE, intent_a, publish, serve, wait_until,
};

/// The pool address of host B.
const RESOLVER_B: &str = "10.208.16.1";

/// Returns the connections that host A has routed, by destination address and endpoint.
fn counts_of(lab: &Lab) -> BTreeMap<(String, String), u64> {
    let all = lab.in_namespace("a", connection_counts).unwrap_or_default().into_iter();
    let all =
        all.map(|count| ((count.asked.to_string(), count.endpoint.to_string()), count.connections));
    all.collect()
}

/// Returns the number of connections to an address since `before`, over all endpoints.
fn count_since(lab: &Lab, before: &BTreeMap<(String, String), u64>, destination: &str) -> u64 {
    let sum = |all: &BTreeMap<(String, String), u64>| -> u64 {
        all.iter().filter(|((of, _), _)| of == destination).map(|(_, n)| n).sum()
    };
    sum(&counts_of(lab)) - sum(before)
}

#[test]
fn connection_counts_are_exact_and_survive_rule_changes() {
    let lab = Lab::new();
    let mut intent = intent_a();
    serve(&mut intent, &[A2, B1]);
    publish(&mut intent, (None, 8080, Protocol::Tcp), &[A2]);
    let (a, b) = lab.agents(&intent);
    wait_until("both endpoints are reached", || {
        lab.query("a1", B1, PORT).is_ok()
            && lab.query("a1", SERVICE, PORT).is_ok()
            && lab.query("client", HOST_A, 8080).is_ok()
            && !counts_of(&lab).is_empty()
    });
    let before = counts_of(&lab);
    for _ in 0..20 {
        lab.query("a1", SERVICE, PORT).unwrap();
    }
    for _ in 0..7 {
        lab.query("client", HOST_A, 8080).unwrap();
    }
    // A direct connection bypasses the service and is not counted.
    lab.query("a1", B1, PORT).unwrap();
    // A UDP flow counts once, however many datagrams it has.
    let socket = lab.udp("a1");
    for _ in 0..5 {
        crate::lab::query_on(&socket, SERVICE, PORT).unwrap();
    }
    assert_eq!(count_since(&lab, &before, SERVICE), 21);
    assert_eq!(count_since(&lab, &before, HOST_A), 7);
    let pairs: Vec<(String, String)> = counts_of(&lab).into_keys().collect();
    let expected = [(SERVICE, A2), (SERVICE, B1), (HOST_A, A2)];
    for (destination, endpoint) in expected {
        let pair = (destination.to_owned(), endpoint.to_owned());
        assert!(pairs.contains(&pair), "{pair:?} in {pairs:?}");
    }
    assert_eq!(pairs.len(), expected.len(), "{pairs:?}");
    // The packets of one connection count once.
    let before = counts_of(&lab);
    let mut connection = lab.connection("a1", SERVICE, PORT);
    for _ in 0..10 {
        assert!(connection.is_alive());
    }
    assert_eq!(count_since(&lab, &before, SERVICE), 1);

    // Change the rules, then let them be restored after an external deletion.
    let before = counts_of(&lab);
    serve(&mut intent, &[B1]);
    a.apply(&intent);
    wait_until("only one is left", || (0..10).all(|_| lab.reaches(("a1", SERVICE, PORT), "b1")));
    lab.exec("a", "nft delete table ip muster");
    wait_until("the rules are back", || lab.query("a1", SERVICE, PORT).is_ok());
    for (pair, n) in &before {
        assert!(counts_of(&lab).get(pair) >= Some(n), "{pair:?} was forgotten");
    }
    let before = counts_of(&lab);
    lab.query("a1", SERVICE, PORT).unwrap();
    assert_eq!(count_since(&lab, &before, SERVICE), 1);

    // Refused connections are not counted.
    serve(&mut intent, &[]);
    a.apply(&intent);
    wait_until("it no longer answers", || lab.query("a1", SERVICE, PORT).is_err());
    let before = counts_of(&lab);
    lab.check_refused("a1", SERVICE, PORT);
    assert_eq!(count_since(&lab, &before, SERVICE), 0);
    drop((a, b));
}

#[test]
fn counters_reset_when_the_table_is_deleted_externally() {
    let lab = Lab::new();
    let agent = lab.agent("a");
    let mut intent = intent_a();
    serve(&mut intent, &[A2]);
    agent.apply(&intent);
    let is_counted = || lab.query("a1", SERVICE, PORT).is_ok() && !counts_of(&lab).is_empty();
    wait_until("connections are counted", is_counted);
    for damage in ["nft delete table ip muster_counters", "nft flush table ip muster_counters"] {
        lab.exec("a", damage);
        wait_until(damage, || {
            let before = counts_of(&lab);
            lab.query("a1", SERVICE, PORT).is_ok() && counts_of(&lab) != before
        });
    }
    // A table to which ours cannot be added, and one that would count a second time.
    // Each is a single transaction, or the agent could repair the table halfway through.
    lab.exec(
        "a",
        "nft add table ip muster_counters; delete table ip muster_counters; \
         add table ip muster_counters; add set ip muster_counters handed_out { type ipv4_addr; }",
    );
    wait_until("the old table gives way", is_counted);
    lab.exec(
        "a",
        "nft add table ip muster_counters; add chain ip muster_counters older; \
         add rule ip muster_counters older counter",
    );
    // List the whole ruleset, because the table is briefly missing.
    wait_until("what an older version left is gone", || {
        let rules = lab.exec("a", "nft list ruleset");
        rules.contains("chain count_handed") && !rules.contains("chain older")
    });
    drop(agent);
    lab.remove_all("a").unwrap();
    assert!(!lab.exec("a", "nft list tables").contains("muster"));
}

fn probe_path(lab: &Lab) -> (PathMeasurement, Duration) {
    let (from, to): (Ipv4Addr, Ipv4Addr) = (parsed(RESOLVER_A), parsed(RESOLVER_B));
    let start = Instant::now();
    (lab.in_namespace("a", || probe(from, to)).unwrap(), start.elapsed())
}

fn parsed(address: &str) -> Ipv4Addr {
    address.parse().unwrap()
}

#[test]
fn path_probe_reports_reachability_and_mtu() {
    let lab = Lab::new();
    let (a, b) = lab.agents(&intent_a());
    let from_a = || lab.in_namespace("a", || probe(parsed(RESOLVER_A), parsed(RESOLVER_B)));
    wait_until("the other host answers", || from_a().is_ok_and(|found| found.mtu.is_some()));
    let (found, _) = probe_path(&lab);
    assert_eq!((found.sent, found.times.len(), found.mtu), (10, 10, Some(1_500)), "{found:?}");
    // A hop on the path silently drops larger packets.
    for narrow in [1_400, 1_291] {
        lab.ip("switch", &format!("link set to-b mtu {narrow}"));
        let (found, _) = probe_path(&lab);
        assert_eq!((found.times.len(), found.mtu), (10, Some(narrow)), "{found:?}");
    }
    lab.ip("switch", "link set to-b down");
    let (found, took) = probe_path(&lab);
    assert_eq!((found.times.len(), found.mtu), (0, None), "{found:?}");
    assert!(took < Duration::from_secs(3), "a host that is dead costs {took:?}");
    // Nobody has this address here.
    let stranger = lab.in_namespace("a", || probe(parsed("10.208.99.1"), parsed(RESOLVER_B)));
    assert!(stranger.is_err(), "{stranger:?}");
    drop((a, b));
}
