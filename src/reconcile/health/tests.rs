//! Schedules probes and evaluates their results in virtual time.

use super::*;

const READY: Check = Check {
    ask: ProbeAction::Tcp { port: 80 },
    interval_ms: 1_000,
    timeout_ms: 500,
    retries: 3,
    start_period_ms: 0,
    start_interval_ms: 100,
};

struct Harness {
    machine: HealthMachine,
    checks: Checks,
    ports: BTreeSet<u16>,
    now: Moment,
    start: u32,
    was_ready: bool,
}

impl Harness {
    fn new(ready: Option<Check>, live: Option<Check>) -> Self {
        let machine = HealthMachine::new(Rng::new(1));
        let checks = Checks { ready, live };
        let ports = BTreeSet::new();
        Self { machine, checks, ports, now: Moment(0), start: 0, was_ready: false }
    }

    fn follow(&mut self) {
        let followed = ProbeTarget {
            container: "c".to_owned(),
            start: self.start,
            checks: &self.checks,
            ports: self.ports.iter().map(|port| (*port, PortNeed::Awaited)).collect(),
            early: None,
            address: None,
            was_ready: self.was_ready,
        };
        self.machine.follow(self.now, &[followed]);
    }

    /// Waits for the next probe and responds to it.
    fn answer(&mut self, answer: Result<(), &str>) -> bool {
        self.now = self.machine.next_deadline().expect("something is asked").max(self.now);
        let probes = self.machine.due(self.now);
        let [probe] = probes.as_slice() else { panic!("one question: {probes:?}") };
        let answer =
            answer.map_or_else(|why| ProbeResult::Bad(why.to_owned()), |()| ProbeResult::Good);
        self.machine.handle_answer(self.now, probe.id, answer)
    }
}

#[test]
fn ready_on_first_success_and_unready_at_failure_threshold() {
    let mut bench = Harness::new(Some(READY), None);
    bench.follow();
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Open));
    assert!(bench.answer(Err("refused")), "why it is not ready is news");
    assert!(bench.now < Moment(100), "asked at once");
    assert_eq!(bench.machine.reason("c").as_deref(), Some("not ready: refused"));
    assert!(bench.answer(Ok(())));
    assert!(bench.now < Moment(120), "asked often until it passes: {:?}", bench.now);
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Passing));
    assert!(!bench.answer(Ok(())), "no news");
    assert!(bench.now >= Moment(1_000));
    for (n, changed) in [(1, false), (2, false), (3, true)] {
        assert_eq!(bench.answer(Err("503")), changed, "failure {n}");
    }
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Failing));
    assert!(bench.answer(Ok(())), "one good answer is enough");
    assert_eq!(bench.machine.reason("c"), None);
}

#[test]
fn row_31_check_fails_after_start_period_and_threshold() {
    let mut bench = Harness::new(Some(Check { start_period_ms: 2_000, ..READY }), None);
    bench.follow();
    while bench.machine.ready("c") == Some(Verdict::Open) {
        bench.answer(Err("refused"));
        assert!(bench.now < Moment(4_000), "it takes too long");
    }
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Failing));
    assert!(bench.now >= Moment(2_000), "{:?}", bench.now);
}

#[test]
fn row_31_flapping_below_the_threshold_is_ignored() {
    let mut bench = Harness::new(Some(READY), Some(READY));
    bench.checks.ready = None;
    bench.follow();
    bench.answer(Ok(()));
    for _ in 0..50 {
        assert!(!bench.answer(Err("refused")));
        assert!(!bench.answer(Err("refused")));
        assert!(!bench.answer(Ok(())));
    }
    assert_eq!(bench.machine.live("c"), Some(Verdict::Passing));
}

#[test]
fn row_31_hanging_check_has_one_probe_in_flight() {
    let mut bench = Harness::new(Some(READY), None);
    bench.follow();
    let first = bench.machine.due(bench.now);
    assert_eq!(first.len(), 1);
    bench.now = Moment(60_000);
    assert_eq!(bench.machine.due(bench.now), []);
    assert_eq!(bench.machine.next_deadline(), None);
    bench.machine.handle_answer(bench.now, first[0].id, ProbeResult::Bad("no answer".to_owned()));
    assert!(bench.machine.next_deadline().is_some());
}

#[test]
fn probe_that_cannot_run_is_not_a_failure() {
    let mut bench = Harness::new(Some(READY), None);
    bench.follow();
    bench.answer(Ok(()));
    for _ in 0..9 {
        bench.now = bench.machine.next_deadline().unwrap();
        let probe = bench.machine.due(bench.now).remove(0);
        assert!(!bench.machine.handle_answer(bench.now, probe.id, ProbeResult::Unknown));
    }
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Passing));
}

#[test]
fn restart_resets_checks_and_ignores_stale_results() {
    let mut bench = Harness::new(Some(READY), None);
    bench.follow();
    let old = bench.machine.due(bench.now)[0].id;
    bench.start = 1;
    bench.follow();
    assert!(!bench.machine.handle_answer(bench.now, old, ProbeResult::Good));
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Open));
    bench.answer(Ok(()));
    bench.follow();
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Passing), "the same start goes on");
    bench.machine.follow(bench.now, &[]);
    assert_eq!(bench.machine.ready("c"), None);
    assert_eq!(bench.machine.next_deadline(), None);
}

#[test]
fn readiness_survives_agent_restart_until_a_check_fails() {
    let mut bench = Harness::new(Some(READY), Some(READY));
    bench.checks.live = None;
    bench.was_ready = true;
    bench.follow();
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Passing));
    for _ in 0..3 {
        bench.answer(Err("refused"));
    }
    assert_eq!(bench.machine.ready("c"), Some(Verdict::Failing));
}

/// Seconds until the program opens each port; `None` means never.
type PortDelays<'a> = &'a [(u16, Option<u64>)];

/// Returns for how many seconds to wait for a program.
fn wait_for_ports(opens: PortDelays<'_>) -> u64 {
    let mut bench = Harness::new(None, None);
    bench.ports = opens.iter().map(|(port, _)| *port).collect();
    bench.follow();
    while bench.machine.listens("c") == Some(false) {
        bench.now = bench.machine.next_deadline().expect("it is asked until it listens");
        for probe in bench.machine.due(bench.now) {
            let ProbeAction::Tcp { port } = probe.ask else { panic!("{probe:?}") };
            let opens = opens.iter().find(|(one, _)| *one == port).and_then(|(_, at)| *at);
            let is_open = opens.is_some_and(|at| bench.now >= Moment(at * 1_000));
            let answer =
                if is_open { ProbeResult::Good } else { ProbeResult::Bad("refused".to_owned()) };
            bench.machine.handle_answer(bench.now, probe.id, answer);
        }
    }
    let all_open = opens.iter().all(|(_, at)| at.is_some());
    assert_eq!(bench.machine.next_deadline().is_none(), all_open, "only closed ports are probed");
    bench.now.0 / 1_000
}

#[test]
fn port_wait_ends_when_ports_open_or_time_out() {
    let cases: [(PortDelays<'_>, u64); 5] = [
        (&[(80, Some(0))], 0),
        (&[(80, Some(8))], 8),
        (&[(80, Some(8)), (443, Some(10))], 10),
        (&[(80, Some(8)), (443, None)], 13),
        (&[(80, None), (443, None)], 60),
    ];
    for (opens, expected) in cases {
        assert_eq!(wait_for_ports(opens), expected, "{opens:?}");
    }
}

#[test]
fn ports_are_awaited_after_container_restart_but_not_agent_restart() {
    let mut bench = Harness::new(None, None);
    bench.ports = BTreeSet::from([80]);
    bench.follow();
    bench.answer(Err("port 80: connection refused"));
    let why = "not ready: port 80: connection refused";
    assert_eq!(bench.machine.reason("c").as_deref(), Some(why));
    bench.answer(Ok(()));
    assert_eq!((bench.machine.listens("c"), bench.machine.reason("c")), (Some(true), None));
    bench.start = 1;
    bench.follow();
    assert_eq!(bench.machine.listens("c"), Some(false));
    bench.machine = HealthMachine::new(Rng::new(1));
    bench.was_ready = true;
    bench.follow();
    assert_eq!(bench.machine.listens("c"), Some(true));
}
