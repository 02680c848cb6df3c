//! A few members that communicate through a simulated network.

mod ring;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::*;

fn id(n: usize) -> HostId {
    HostId::new(format!("m{n}"))
}

fn number(host: &HostId) -> usize {
    host.as_str()[1..].parse().unwrap()
}

fn is_probe_to(outgoing: &Outgoing, whom: usize) -> bool {
    matches!(outgoing, Outgoing::Probe { to, .. } if number(to) == whom)
}

fn address(n: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, n as u8], 7400))
}

/// Members 1 to n on a network without delay.
struct Net {
    members: BTreeMap<usize, Membership>,
    now: Moment,
    cut: BTreeSet<(usize, usize)>,
    /// Stopped members whose kernels still respond.
    stopped: BTreeMap<usize, Membership>,
    /// Whether a firewall blocks the tests of kernels.
    firewalled: bool,
}

impl Net {
    fn new(n: usize) -> Self {
        Self::with_firewall(n, false)
    }

    fn with_firewall(n: usize, firewalled: bool) -> Self {
        let (members, stopped) = (BTreeMap::new(), BTreeMap::new());
        let (now, cut) = (Moment(1), BTreeSet::new());
        let mut net = Self { members, now, cut, stopped, firewalled };
        for me in 1..=n {
            net.start(me, (1..=n).collect());
        }
        net.run(3_000);
        net
    }

    fn start(&mut self, me: usize, known: Vec<usize>) {
        let rng = Rng::new(me as u64);
        let mut member = Membership::new(id(me), address(me), Timing::default(), rng);
        for other in known {
            member.introduce(self.now, id(other), address(other));
        }
        self.members.insert(me, member);
    }

    fn deliver(&mut self, from: usize, outgoing: Vec<Outgoing>) {
        let mut queue: Vec<(usize, Outgoing)> = outgoing.into_iter().map(|o| (from, o)).collect();
        let mut n_delivered = 0;
        while let Some((from, outgoing)) = queue.pop() {
            n_delivered += 1;
            assert!(n_delivered < 10_000, "messages beget messages without end");
            let (to, probe) = match outgoing {
                Outgoing::Probe { to, probe, .. } => (number(&to), probe),
                Outgoing::Knock { to, .. } => {
                    let answered = self.is_reachable(from, number(&to));
                    let member = self.members.get_mut(&from).unwrap();
                    member.handle_knock(self.now, &to, answered);
                    continue;
                }
            };
            if self.cut.contains(&(from, to)) {
                continue;
            }
            let Some(member) = self.members.get_mut(&to) else { continue };
            let mut out = Vec::new();
            member.hear_from(self.now, &id(from), address(from));
            member.handle_probe(self.now, &id(from), address(from), &probe, &mut out);
            queue.extend(out.into_iter().map(|outgoing| (to, outgoing)));
        }
    }

    fn is_reachable(&self, from: usize, to: usize) -> bool {
        let exists = self.members.contains_key(&to) || self.stopped.contains_key(&to);
        exists
            && !self.firewalled
            && !self.cut.contains(&(from, to))
            && !self.cut.contains(&(to, from))
    }

    fn stop(&mut self, me: usize) {
        let member = self.members.remove(&me).unwrap();
        self.stopped.insert(me, member);
    }

    /// Returns true if all others consider it gone.
    fn all_gave_up(&self, target: usize) -> bool {
        self.members.values().all(|member| member.is_gone(&id(target)))
    }

    fn nobody_gave_up(&self, target: usize) -> bool {
        self.members.values().all(|member| !member.is_gone(&id(target)))
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 50 {
            self.now = self.now + Duration::from_millis(50);
            let all: Vec<usize> = self.members.keys().copied().collect();
            for me in all {
                let Some(member) = self.members.get_mut(&me) else { continue };
                if member.next_deadline() <= self.now {
                    let mut out = Vec::new();
                    member.handle_timer(self.now, &mut out);
                    self.deliver(me, out);
                }
            }
        }
        for member in self.members.values() {
            let of_news = member.news().into_iter().fold(0, |sum, news| sum ^ hash(news));
            assert_eq!(member.summary(), of_news, "a kept hash is not that of the news");
            let sum = member.hashes().fold(0, |sum, (_, hash)| sum ^ hash);
            assert_eq!(member.summary(), sum);
        }
    }

    fn liveness(&self, by: usize, target: usize) -> Liveness {
        self.members[&by].liveness(&id(target))
    }

    #[track_caller]
    fn assert_liveness(&self, target: usize, expected: Liveness) {
        for by in self.members.keys().filter(|by| **by != target) {
            let found = self.liveness(*by, target);
            assert_eq!(found, expected, "m{by} of m{target} at {:?}", self.now);
        }
    }

    /// Returns an update with the incarnation that member 1 knows.
    fn update_about(&self, target: usize, liveness: Liveness) -> MemberUpdate {
        let incarnation = self.incarnation(1, target);
        MemberUpdate { host: id(target), address: address(target), incarnation, liveness }
    }

    fn incarnation(&self, by: usize, target: usize) -> u64 {
        self.members[&by].members()[&id(target)].incarnation
    }
}

/// Member 2 reports it.
fn gossip(member: &mut Membership, now: Moment, update: &MemberUpdate) -> Vec<Outgoing> {
    let mut out = Vec::new();
    member.hear_from(now, &id(2), address(2));
    member.handle_members(now, &id(2), address(2), std::slice::from_ref(update), &mut out);
    out
}

#[test]
fn members_find_each_other() {
    let net = Net::new(5);
    for target in 1..=5 {
        net.assert_liveness(target, Liveness::Alive);
    }
}

#[test]
fn powered_off_host_is_dead_in_four_seconds_then_gone() {
    let mut net = Net::new(5);
    net.members.remove(&3);
    net.run(3_250);
    assert!(net.nobody_gave_up(3), "after 3.25 s");
    net.run(750);
    net.assert_liveness(3, Liveness::Dead);
    net.run(500);
    assert!(net.all_gave_up(3), "after 4.5 s");
}

#[test]
fn stopped_agent_with_live_kernel_is_gone_after_eight_seconds() {
    for firewalled in [false, true] {
        let mut net = Net::with_firewall(5, firewalled);
        net.stop(3);
        net.run(8_000);
        assert!(net.nobody_gave_up(3), "after 8 s, firewalled: {firewalled}");
        net.run(1_500);
        assert!(net.all_gave_up(3), "after 9.5 s, firewalled: {firewalled}");
    }
}

#[test]
fn power_loss_with_a_stopped_agent_is_detected_quickly() {
    let mut net = Net::new(3);
    net.stop(3);
    net.run(2_000);
    net.stopped.clear();
    net.run(2_500);
    assert!(net.nobody_gave_up(3), "it answered 2.5 s ago");
    net.run(1_000);
    assert!(net.all_gave_up(3), "it answered 3.5 s ago");
}

#[test]
fn three_second_outage_causes_no_failover() {
    // At any moment of a round.
    for offset in (0..500).step_by(50) {
        let mut net = Net::new(3);
        net.run(offset);
        for other in [1, 2] {
            net.cut.extend([(3, other), (other, 3)]);
        }
        for elapsed in (0..7_000).step_by(50) {
            if elapsed == 3_000 {
                net.cut.clear();
            }
            net.run(50);
            assert!(
                (1..=3).all(|target| net.nobody_gave_up(target)),
                "{elapsed} ms after {offset} ms"
            );
        }
        net.assert_liveness(3, Liveness::Alive);
    }
}

#[test]
fn false_suspicion_is_refuted() {
    let mut net = Net::new(3);
    let before = net.incarnation(1, 3);
    let update = net.update_about(3, Liveness::Suspect);
    let now = net.now;
    gossip(net.members.get_mut(&1).unwrap(), now, &update);
    assert_eq!(net.liveness(1, 3), Liveness::Suspect);
    net.run(1_500);
    net.assert_liveness(3, Liveness::Alive);
    let member = net.members.get_mut(&3).unwrap();
    let messages = gossip(member, now, &update);
    let me = |update: &MemberUpdate| update.host == id(3) && update.incarnation > before;
    let objects =
        |o: &Outgoing| matches!(o, Outgoing::Probe { probe, .. } if probe.news.iter().any(me));
    assert!(messages.iter().any(|o| is_probe_to(o, 2) && objects(o)), "it contradicts at once");
    net.deliver(3, messages);
    net.run(4_000);
    assert!(net.incarnation(1, 3) > before, "it contradicts with a higher incarnation");
}

#[test]
fn gossip_alone_does_not_mark_a_member_dead() {
    let mut net = Net::new(3);
    let update = net.update_about(3, Liveness::Dead);
    let now = net.now;
    gossip(net.members.get_mut(&1).unwrap(), now, &update);
    assert_eq!(net.liveness(1, 3), Liveness::Suspect);
    net.run(1_000);
    net.assert_liveness(3, Liveness::Alive);
}

#[test]
fn suspect_is_probed_repeatedly_before_it_is_declared_dead() {
    let mut net = Net::new(2);
    net.members.remove(&2);
    let mut n_asked = 0;
    while net.liveness(1, 2) != Liveness::Dead {
        net.now = net.now + Duration::from_millis(50);
        let mut out = Vec::new();
        let suspected = net.liveness(1, 2) == Liveness::Suspect;
        net.members.get_mut(&1).unwrap().handle_timer(net.now, &mut out);
        n_asked += out.iter().filter(|o| suspected && is_probe_to(o, 2)).count();
        assert!(net.now < Moment(20_000));
    }
    assert!(n_asked >= 5, "asked {n_asked} times");
}

#[test]
fn indirect_probes_mask_a_partial_partition() {
    for both_ways in [false, true] {
        let mut net = Net::new(3);
        net.cut.insert((1, 2));
        if both_ways {
            net.cut.insert((2, 1));
        }
        for _ in 0..200 {
            net.run(100);
            assert_ne!(net.liveness(1, 2), Liveness::Dead, "both ways: {both_ways}");
            assert_ne!(net.liveness(2, 1), Liveness::Dead, "both ways: {both_ways}");
        }
        let reaches = |net: &Net| {
            [(1, 2), (2, 1), (1, 3), (3, 2)].map(|(by, of)| net.members[&by].reaches(&id(of)))
        };
        assert_eq!(reaches(&net), [false, false, true, true], "both ways: {both_ways}");
        net.cut.clear();
        net.run(2_000);
        assert_eq!(reaches(&net), [true; 4], "both ways: {both_ways}");
    }
}

#[test]
fn member_rejoins_with_a_new_incarnation() {
    let mut net = Net::new(3);
    let before = net.incarnation(1, 3);
    net.members.remove(&3);
    net.run(20_000);
    net.now = net.now + Duration::from_secs(5 * 365 * 24 * 3600);
    net.run(3_000);
    net.assert_liveness(3, Liveness::Dead);
    net.start(3, vec![1]);
    net.run(4_000);
    net.assert_liveness(3, Liveness::Alive);
    assert!(net.incarnation(1, 3) > before);
    assert!(!net.members[&1].is_gone(&id(3)));
    assert_eq!(net.liveness(3, 2), Liveness::Alive, "it learns of those it did not know");
}

#[test]
fn removed_member_stays_removed() {
    let mut net = Net::new(3);
    net.members.get_mut(&1).unwrap().remove(&id(3));
    net.run(5_000);
    assert!(!net.members[&1].members().contains_key(&id(3)), "whoever speaks of it");
    let now = net.now;
    let member = net.members.get_mut(&1).unwrap();
    member.introduce(now, id(3), address(3));
    assert!(!member.members().contains_key(&id(3)));
    assert!(member.is_gone(&id(3)));
}

#[test]
fn paused_member_does_not_suspect_others() {
    let mut net = Net::new(3);
    // Member 1 was paused for half a minute just after it started to suspect another one.
    let now = net.now;
    let update = net.update_about(3, Liveness::Suspect);
    let member = net.members.get_mut(&1).unwrap();
    gossip(member, now, &update);
    net.now = now + Duration::from_secs(30);
    let mut out = Vec::new();
    net.members.get_mut(&1).unwrap().handle_timer(net.now, &mut out);
    assert_ne!(net.liveness(1, 3), Liveness::Dead);
    net.deliver(1, out);
    assert_eq!(net.liveness(1, 3), Liveness::Alive);
}

#[test]
fn partition_heals_after_both_sides_are_declared_dead() {
    let mut net = Net::new(4);
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        net.cut.insert((a, b));
        net.cut.insert((b, a));
    }
    net.run(30_000);
    assert_eq!((net.liveness(1, 3), net.liveness(1, 2)), (Liveness::Dead, Liveness::Alive));
    net.cut.clear();
    net.run(4_000);
    for target in 1..=4 {
        net.assert_liveness(target, Liveness::Alive);
    }
}

#[test]
fn only_suspect_and_dead_members_are_gossiped_after_convergence() {
    let mut member = Membership::new(id(1), address(1), Timing::default(), Rng::new(1));
    let update =
        |n, liveness| MemberUpdate { host: id(n), address: address(n), incarnation: 1, liveness };
    for n in 2..9 {
        gossip(&mut member, Moment(1), &update(n, Liveness::Alive));
    }
    gossip(&mut member, Moment(1), &update(9, Liveness::Suspect));
    let updates_of = |member: &Membership| member.clone().pick_updates(&id(9));
    let summary = member.summary();
    // The second one has different information, so the count starts again.
    for (n, known) in [summary, !summary, summary, summary].into_iter().enumerate() {
        member.handle_agreement(known);
        assert_eq!(updates_of(&member).len(), UPDATES_MAX, "after {} members", n + 1);
    }
    member.handle_agreement(summary);
    assert_eq!(updates_of(&member), [update(9, Liveness::Suspect)]);
}

#[test]
fn membership_is_unstable_from_the_first_suspicion_until_all_updates_are_sent() {
    let mut net = Net::new(3);
    net.run(10_000);
    assert!(net.members.values().all(Membership::is_stable));
    net.members.remove(&3);
    for _ in 0..20 {
        net.run(1_100);
        assert!(!net.members.values().any(Membership::is_stable));
    }
    net.start(3, vec![1, 2]);
    net.run(10_000);
    assert!(net.members.values().all(Membership::is_stable));
}
