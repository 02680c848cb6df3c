//! When services may write, by the answers of other members.

use super::*;
use crate::core::prepare::desired;
use crate::membership::Timing;
use crate::testing::{Cluster, deployment, facts, host, revision, running, volume};
use crate::{Probe, ProbeKind, Rng};
use muster_model::{Held, StandbyRules};

struct Harness {
    cluster: Cluster,
    membership: Membership,
    fence: Fence,
    is_running: bool,
    /// The number of voters that the host should report, if it reports any.
    n_voters: usize,
}

impl Harness {
    /// Creates a cluster in which this host has the volume.
    fn new(hosts: usize, auto: bool) -> Self {
        let mut db = deployment("db", 1);
        db.container.mounts = vec![volume("data")];
        db.placement.data_host = Some(host(1));
        let mut shop = revision(1, &[("db", db)]);
        let rules = StandbyRules { auto, ..StandbyRules::default() };
        shop.volumes.get_mut("data").unwrap().standby = Some(rules);
        let cluster = Cluster::running(hosts, shop);
        let (address, timing) = (facts(1).address, Timing::default());
        let mut membership = Membership::new(host(1), address, timing, Rng::new(1));
        for n in 2..=hosts {
            membership.introduce(Moment(0), host(n), facts(n).address);
        }
        Self {
            cluster,
            membership,
            fence: Fence::new(Moment(0)),
            is_running: false,
            n_voters: hosts,
        }
    }

    fn answer(&mut self, at: u64, n: usize) {
        let probe = Probe { kind: ProbeKind::Ack { subject: host(n) }, sequence: 0, news: vec![] };
        let address = facts(n).address;
        self.membership.handle_probe(Moment(at), &host(n), address, &probe, &mut Vec::new());
    }

    /// Returns true if the service may run at this time.
    fn may_run(&mut self, at: u64) -> bool {
        self.hold(at).is_none()
    }

    /// Returns what happens to the service at this time, if it may not run.
    fn hold(&mut self, at: u64) -> Option<Held> {
        let Self { cluster, membership, fence, is_running, n_voters } = self;
        let mut seen = Observation::default();
        let plan = cluster.current();
        if *is_running {
            seen.set_containers(plan.assignments.iter().map(running).collect());
        }
        let (held, voters) = cluster.look(|view| {
            let around = (view, &*membership, &Leases::default(), true);
            let Fencing { verdicts, voters, .. } =
                fence.update(Moment(at), around, &seen, &desired(view));
            let fenced = verdicts.into_iter().flatten().next();
            (fenced.map(|it| if it.is_overdue { Held::Killed } else { Held::Stopped }), voters)
        });
        assert!(voters.is_empty() || voters.len() == *n_voters);
        *is_running = held.is_none();
        held
    }
}

#[test]
fn services_wait_for_a_stable_quorum_after_startup() {
    for (hosts, auto) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut bench = Harness::new(hosts, auto);
        assert!(!bench.may_run(60_000), "{hosts} hosts");
        bench.answer(60_000, 2);
        assert!(!bench.may_run(60_001), "a takeover may not be known yet");
        bench.answer(65_000, 2);
        assert!(bench.may_run(65_001));
    }
    assert!(Harness::new(1, true).may_run(1));
}

#[test]
fn isolated_services_stop_before_takeover() {
    let mut bench = Harness::new(3, true);
    bench.answer(0, 2);
    bench.may_run(1);
    bench.answer(10_000, 2);
    assert!(bench.may_run(10_000));
    assert!(bench.may_run(17_999));
    assert!(!bench.may_run(18_000));
    bench.answer(50_000, 3);
    assert!(!bench.may_run(50_000));
    bench.answer(55_000, 3);
    assert!(bench.may_run(55_000));
}

#[test]
fn service_is_killed_after_the_stop_timeout() {
    let mut bench = Harness::new(3, true);
    bench.is_running = true;
    bench.answer(10_000, 2);
    assert!(bench.may_run(10_000));
    for (at, held) in [(18_000, Held::Stopped), (23_000, Held::Killed)] {
        bench.is_running = true;
        assert_eq!(bench.hold(at), Some(held));
    }
    assert!(
        FAST.isolation + FAST.kill + FAST.startup < crate::volumes::witness::FAST_TAKEOVER_DELAY
    );
    assert!(SLOW.isolation + SLOW.kill + SLOW.startup < crate::volumes::standby::TAKEOVER_DELAY);
}

#[test]
fn services_keep_running_if_no_majority_can_take_over() {
    for (hosts, auto) in [(2, true), (3, false)] {
        let mut bench = Harness::new(hosts, auto);
        // They survived a restart of the agent.
        bench.is_running = true;
        assert!(bench.may_run(1));
        assert!(bench.may_run(1_000_000), "{hosts} hosts");
    }
    let mut cut_off = Harness::new(3, true);
    cut_off.is_running = true;
    assert!(cut_off.may_run(5_999));
    assert!(!cut_off.may_run(6_000), "the agent may have been off for a while");
}

#[test]
fn services_keep_running_while_the_cluster_doubles() {
    let mut harness = Harness::new(2, true);
    for at in (0..=30_000).step_by(1_000) {
        harness.answer(at, 2);
        harness.hold(at);
    }
    for n in [3, 4] {
        harness.membership.introduce(Moment(30_100), host(n), facts(n).address);
    }
    assert!(harness.may_run(30_200));
    for n in [3, 4] {
        harness.answer(30_500, n);
        harness.n_voters = n;
        assert!(harness.may_run(30_600));
    }
    assert!(!harness.may_run(40_000), "the larger cluster can take over");
}
