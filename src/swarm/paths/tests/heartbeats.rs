//! Heartbeats between two tables on a network without delay.

use super::*;
use crate::paths::heartbeat::{BACKOFF, HeartbeatLease};

const LEASE_TTL: Duration = Duration::from_secs(1);

impl Network {
    /// Returns two nearby hosts, of which the second acknowledges the heartbeats of the first.
    fn lan() -> Self {
        let mut network = Self::new(&[Router::None; 2]);
        let mut out = Outbox::new();
        network.nodes[0].table.restart_search(network.now);
        network.nodes[0].table.tick(network.now, &mut out);
        network.exchange(0, out);
        network.renew_lease();
        network
    }

    fn renew_lease(&mut self) {
        self.nodes[1].table.lease =
            HeartbeatLease { members: [id(0)].into(), until: Some(self.now + LEASE_TTL) };
    }

    /// Delivers packets and their responses at once. Returns the last one.
    fn exchange(&mut self, from: usize, out: Outbox) -> Outbox {
        self.send(from, out);
        let mut last = Outbox::new();
        while let Some((from, hop, packet)) = self.in_flight.pop() {
            last = vec![(hop, packet.clone())];
            self.deliver(from, hop, packet);
        }
        last
    }

    fn heartbeat(&mut self) -> &'static str {
        let mut out = Outbox::new();
        if self.nodes[0].table.send_heartbeat(self.now, &id(1), 7, &mut out).is_none() {
            return "not sent";
        }
        self.exchange(0, out);
        let Some(reply) = self.nodes[0].table.replies.pop() else { return "lost" };
        assert_eq!((reply.from, reply.sequence), (id(1), 7));
        if reply.is_ack { "acknowledged" } else { "declined" }
    }
}

#[test]
fn heartbeat_is_only_acknowledged_under_a_lease() {
    let check = |change: fn(&mut Network), expected| {
        let mut network = Network::lan();
        change(&mut network);
        assert_eq!([network.heartbeat(), network.heartbeat()], expected);
    };
    check(|_| (), ["acknowledged"; 2]);
    check(|network| network.now += LEASE_TTL, ["declined", "not sent"]);
    check(|network| network.nodes[1].table.lease.until = None, ["declined", "not sent"]);
    check(|network| network.nodes[1].table.lease.members.clear(), ["declined", "not sent"]);
}

#[test]
fn heartbeats_resume_after_the_backoff() {
    let mut network = Network::lan();
    network.blocked.insert((1, 0));
    assert_eq!([network.heartbeat(), network.heartbeat()], ["lost", "not sent"]);
    network.blocked.clear();
    network.now += BACKOFF;
    network.renew_lease();
    assert_eq!(network.heartbeat(), "acknowledged");
}

#[test]
fn distant_member_gets_no_heartbeats() {
    assert_eq!(Network::new(&[Router::None; 2]).heartbeat(), "not sent");
}

#[test]
fn replayed_ack_is_ignored() {
    let (mut network, mut out) = (Network::lan(), Outbox::new());
    network.nodes[0].table.send_heartbeat(network.now, &id(1), 1, &mut out).unwrap();
    let ack = network.exchange(0, out);
    network.exchange(1, ack.clone());
    network.nodes[0].table.send_heartbeat(network.now, &id(1), 2, &mut Outbox::new()).unwrap();
    network.exchange(1, ack);
    let sequences: Vec<_> =
        network.nodes[0].table.replies.iter().map(|reply| reply.sequence).collect();
    assert_eq!(sequences, [1]);
}

#[test]
fn heartbeats_replace_keep_alive_pings() {
    for (has_heartbeats, expected) in [(false, 2), (true, 0)] {
        let (mut network, mut n_pings) = (Network::lan(), 0);
        for second in 1..=55 {
            network.now += Duration::from_secs(1);
            network.renew_lease();
            if has_heartbeats {
                assert_eq!(network.heartbeat(), "acknowledged");
            }
            let mut out = Outbox::new();
            network.nodes[0].table.tick(network.now, &mut out);
            // Skip the initial path discovery pings.
            n_pings += if second > 5 { out.len() } else { 0 };
            network.exchange(0, out);
        }
        assert_eq!(n_pings, expected);
    }
}
