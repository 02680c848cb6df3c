//! Probing along the ring, in small clusters.

use super::*;

fn stable(n: usize, phase_ms: u64) -> Net {
    let mut net = Net::new(n);
    net.run(20_000 + phase_ms);
    assert!(net.members.values().all(Membership::is_stable));
    net
}

#[test]
fn successor_is_probed_every_round_and_others_every_two_seconds() {
    for n in 2..=5 {
        let mut net = stable(n, 0);
        let mut acks = vec![BTreeSet::new(); n - 1];
        let start = net.now;
        for _ in 0..20 {
            net.run(500);
            for (times, member) in acks.iter_mut().zip(net.members[&n].members().values()) {
                times.extend(member.answered.filter(|at| *at > start));
            }
        }
        let counts: Vec<usize> = acks.iter().map(BTreeSet::len).collect();
        assert_eq!(counts, [20, 5, 5, 5][..n - 1]);
    }
}

#[test]
fn failed_member_is_suspected_within_a_second() {
    for phase_ms in (0..2_000).step_by(250) {
        for failed in 1..=3 {
            let mut net = stable(3, phase_ms);
            net.stop(failed);
            net.run(1_000);
            net.assert_liveness(failed, Liveness::Suspect);
        }
    }
}

#[test]
fn broken_links_outside_the_ring_are_detected() {
    for phase_ms in (0..2_000).step_by(250) {
        let mut net = stable(5, phase_ms);
        net.cut.insert((1, 3));
        net.run(4_500);
        assert!(!net.members[&1].reaches(&id(3)) && !net.members[&3].reaches(&id(1)));
        net.assert_liveness(3, Liveness::Alive);
    }
}
