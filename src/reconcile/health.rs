//! Health checks of this host's replicas (`x-health`, and whether programs without a check are listening): schedules
//! probes and evaluates the results.
//!
//! Does not run probes itself. Each check has at most one probe in flight, so a hanging program is not probed again
//! before the timeout. Responses that are no longer expected are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

pub use crate::deprecated::health::*;
use muster_model::{
    Check, Checks, Deployment, Moment, ProbeAction, Protocol, Rng, SealedRevision, ServiceName,
};

/// Maximum number of ports of a replica to wait for. Most ports of a range are only opened on demand.
const AWAITED_PORTS_MAX: usize = 8;
/// Maximum wait for a program that has not opened any of its ports, as it may never open one.
const FIRST_PORT_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum wait for the other ports once one is open. Compose files often list ports that a program does not use.
const OTHER_PORTS_TIMEOUT: Duration = Duration::from_secs(5);

/// Shortest interval between probes of a closed port. Most programs listen within a second, so the interval starts here
/// and grows with the time that has passed.
const PORT_INTERVAL_MIN_MS: u64 = 20;

/// Identifies a probe in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProbeId(pub u64);

/// A probe of a container. There must be a response within its timeout, even if it fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// Id of the probe.
    pub id: ProbeId,
    /// The container's id in the engine.
    pub container: String,
    /// Address of the container, which is the loopback with the host's network; `None` if it has no network.
    pub address: Option<Ipv4Addr>,
    /// The check to run.
    pub ask: ProbeAction,
    /// Timeout of the probe.
    pub timeout: Duration,
}

/// Result of a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeResult {
    /// Success.
    Good,
    /// Failure or timeout, with the reason.
    Bad(String),
    /// The probe could not run, so nothing is known: Docker does not respond, or the container is stopping.
    Unknown,
}

/// A container with its checks.
#[derive(Debug, Clone)]
pub struct ProbeTarget<'a> {
    /// The container's id in the engine.
    pub container: String,
    /// Counts its starts.
    pub start: u32,
    /// Its checks.
    pub checks: &'a Checks,
    /// Ports that must be open before it receives traffic.
    pub ports: &'a BTreeSet<u16>,
    /// Address of the container.
    pub address: Option<Ipv4Addr>,
    /// Whether it was ready before this agent started, which counts until a check fails.
    pub was_ready: bool,
}

/// State of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// No result yet.
    Open,
    /// The last probe succeeded.
    Passing,
    /// The maximum number of consecutive failures was reached.
    Failing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Readiness,
    Liveness,
    /// Waits until a port is open, and then stops.
    Port(u16),
}

#[derive(Debug, Clone)]
struct CheckState {
    check: Check,
    start: u32,
    address: Option<Ipv4Addr>,
    since: Moment,
    /// Earliest time of the next probe.
    next: Moment,
    /// The probe in flight.
    in_flight: Option<ProbeId>,
    /// Number of consecutive failures that count.
    failures: u32,
    verdict: Verdict,
    /// Reason of the last failure.
    reason: Option<String>,
    /// Since when it has been successful.
    passing_since: Option<Moment>,
}

impl CheckState {
    /// Returns true if further probes are necessary.
    fn needs_probe(&self, kind: Kind) -> bool {
        match kind {
            Kind::Readiness | Kind::Liveness => true,
            Kind::Port(_) => self.verdict != Verdict::Passing,
        }
    }
}

/// The health checks of this host's containers.
#[derive(Debug, Clone)]
pub struct HealthMachine {
    watches: BTreeMap<(String, Kind), CheckState>,
    last: u64,
    rng: Rng,
}

impl HealthMachine {
    /// Creates it without containers.
    pub fn new(rng: Rng) -> Self {
        Self { watches: BTreeMap::new(), last: 0, rng }
    }

    /// Replaces the containers to check.
    pub fn follow(&mut self, now: Moment, all: &[ProbeTarget<'_>]) {
        let mut before = std::mem::take(&mut self.watches);
        for target in all {
            let Checks { ready, live } = target.checks;
            let probes = [(Kind::Readiness, ready), (Kind::Liveness, live)].into_iter();
            let probes = probes.filter_map(|(kind, check)| Some((kind, check.as_ref()?)));
            let ports: Vec<(Kind, Check)> =
                target.ports.iter().map(|port| (Kind::Port(*port), port_check(*port))).collect();
            for (kind, check) in probes.chain(ports.iter().map(|(kind, check)| (*kind, check))) {
                let key = (target.container.clone(), kind);
                let same = before.remove(&key);
                let same = same.filter(|w| w.start == target.start && w.check == *check);
                let was_ready = kind != Kind::Liveness && target.was_ready;
                let mut watch = same.unwrap_or_else(|| CheckState {
                    check: check.clone(),
                    start: target.start,
                    address: target.address,
                    since: now,
                    next: now,
                    in_flight: None,
                    failures: 0,
                    verdict: if was_ready { Verdict::Passing } else { Verdict::Open },
                    reason: None,
                    passing_since: was_ready.then_some(now),
                });
                watch.address = target.address;
                self.watches.insert(key, watch);
            }
        }
    }

    /// Returns the probes that are due.
    pub fn due(&mut self, now: Moment) -> Vec<Probe> {
        let mut probes = Vec::new();
        for ((container, kind), watch) in &mut self.watches {
            if watch.in_flight.is_some() || watch.next > now || !watch.needs_probe(*kind) {
                continue;
            }
            self.last += 1;
            let id = ProbeId(self.last);
            watch.in_flight = Some(id);
            probes.push(Probe {
                id,
                container: container.clone(),
                address: watch.address,
                ask: watch.check.ask.clone(),
                timeout: watch.check.timeout(),
            });
        }
        probes
    }

    /// Returns the time of the next [`HealthMachine::due`], unless something else happens first.
    pub fn next_deadline(&self) -> Option<Moment> {
        let waiting = self
            .watches
            .iter()
            .filter(|((_, kind), watch)| watch.in_flight.is_none() && watch.needs_probe(*kind));
        waiting.map(|(_, watch)| watch.next).min()
    }

    /// Processes a result. Returns whether it has any effect.
    pub fn handle_answer(&mut self, now: Moment, id: ProbeId, answer: ProbeResult) -> bool {
        let found = self.watches.iter().find(|(_, watch)| watch.in_flight == Some(id));
        let Some(key) = found.map(|(key, _)| key.clone()) else { return false };
        let is_not_awaited = self.is_port_waived(now, &key);
        let Some(watch) = self.watches.get_mut(&key) else { return false };
        watch.in_flight = None;
        let (before, said_before) = (watch.verdict, watch.reason.clone());
        match answer {
            ProbeResult::Unknown => {}
            ProbeResult::Good => {
                (watch.failures, watch.reason) = (0, None);
                watch.verdict = Verdict::Passing;
            }
            ProbeResult::Bad(reason) => {
                watch.reason = Some(reason);
                let starts =
                    now.since(watch.since).as_millis() < u128::from(watch.check.start_period_ms);
                if !(starts && watch.verdict == Verdict::Open) {
                    watch.failures = watch.failures.saturating_add(1);
                }
                if is_not_awaited {
                    watch.verdict = Verdict::Passing;
                } else if watch.failures >= watch.check.retries.max(1) {
                    watch.verdict = Verdict::Failing;
                }
            }
        }
        if watch.verdict == Verdict::Passing {
            watch.passing_since.get_or_insert(now);
        } else {
            watch.passing_since = None;
        }
        let pause = match watch.verdict {
            Verdict::Open if matches!(key.1, Kind::Port(_)) => {
                let waited = now.since(watch.since).as_millis() as u64;
                (waited / 10).max(PORT_INTERVAL_MIN_MS).min(watch.check.start_interval_ms)
            }
            Verdict::Open => watch.check.start_interval_ms,
            Verdict::Passing | Verdict::Failing => watch.check.interval_ms,
        };
        // Add jitter, so that replicas started together are not always probed together.
        let pause = pause + self.rng.below(pause / 10 + 1);
        watch.next = now + Duration::from_millis(pause);
        // Report the reason as soon as it is known.
        before != watch.verdict
            || (watch.verdict != Verdict::Passing && said_before != watch.reason)
    }

    /// Returns true if a closed port no longer prevents traffic to its replica.
    fn is_port_waived(&self, now: Moment, (container, kind): &(String, Kind)) -> bool {
        let Kind::Port(_) = kind else { return false };
        let for_long = |since: Moment, limit| now.since(since) >= limit;
        self.ports(container).any(|watch| {
            for_long(watch.since, FIRST_PORT_TIMEOUT)
                || watch.passing_since.is_some_and(|since| for_long(since, OTHER_PORTS_TIMEOUT))
        })
    }

    fn ports(&self, container: &str) -> impl Iterator<Item = &CheckState> {
        let first = (container.to_owned(), Kind::Port(0));
        let from = self.watches.range(first..);
        from.take_while(move |((of, _), _)| of == container).map(|(_, watch)| watch)
    }

    /// Returns true if a container listens on the expected ports, or `None` if there are none.
    pub fn listens(&self, container: &str) -> Option<bool> {
        let mut ports = self.ports(container).peekable();
        ports.peek()?;
        Some(ports.all(|watch| watch.verdict == Verdict::Passing))
    }

    /// Returns true if a container may receive traffic, or `None` if it has no such check.
    pub fn ready(&self, container: &str) -> Option<Verdict> {
        self.verdict(container, Kind::Readiness)
    }

    /// Returns false if a container should be restarted, or `None` if it has no such check.
    pub fn live(&self, container: &str) -> Option<Verdict> {
        self.verdict(container, Kind::Liveness)
    }

    fn verdict(&self, container: &str, kind: Kind) -> Option<Verdict> {
        self.watches.get(&(container.to_owned(), kind)).map(|watch| watch.verdict)
    }

    /// Returns why the checks of a container fail.
    pub fn reason(&self, container: &str) -> Option<String> {
        let message = |kind, message: &str| {
            let watch = self.watches.get(&(container.to_owned(), kind))?;
            let reason = watch.reason.as_ref().filter(|_| watch.verdict != Verdict::Passing)?;
            (kind == Kind::Readiness || watch.verdict == Verdict::Failing)
                .then(|| format!("{message}: {reason}"))
        };
        let closed = || {
            let mut closed = self.ports(container).filter(|w| w.verdict != Verdict::Passing);
            closed.find_map(|watch| Some(format!("not ready: {}", watch.reason.as_ref()?)))
        };
        message(Kind::Liveness, "not alive")
            .or_else(|| message(Kind::Readiness, "not ready"))
            .or_else(closed)
    }
}

/// Returns the TCP ports on which a replica has to listen before it receives traffic: published and exposed ones.
/// Returns none if `x-health` determines readiness, if the replica runs to completion, or if several containers of its
/// pod could be the one that listens.
pub fn awaited_ports(
    revision: &SealedRevision,
    service: &ServiceName,
    deployment: &Deployment,
) -> BTreeSet<u16> {
    let is_pod = !revision.companions(revision.leader(service)).is_empty();
    let has_address = !deployment.networks.is_empty();
    if deployment.checks.ready.is_some() || deployment.is_one_shot() || is_pod || !has_address {
        return BTreeSet::new();
    }
    let published = deployment.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let exposed = deployment.container.expose.iter().filter_map(|port| port.strip_suffix("/tcp"));
    let exposed = exposed.filter_map(|port| port.parse::<u16>().ok());
    published.map(|port| port.target).chain(exposed).take(AWAITED_PORTS_MAX).collect()
}

/// Returns a check that a port is open.
fn port_check(port: u16) -> Check {
    Check {
        ask: ProbeAction::Tcp { port },
        interval_ms: 200,
        timeout_ms: 1_000,
        retries: u32::MAX,
        start_period_ms: 0,
        start_interval_ms: 200,
    }
}

#[cfg(test)]
mod tests {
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
                ports: &self.ports,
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
        bench.machine.handle_answer(
            bench.now,
            first[0].id,
            ProbeResult::Bad("no answer".to_owned()),
        );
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

    /// Ports with the delay in seconds until a program opens them; `None` means never.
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
                let answer = if is_open {
                    ProbeResult::Good
                } else {
                    ProbeResult::Bad("refused".to_owned())
                };
                bench.machine.handle_answer(bench.now, probe.id, answer);
            }
        }
        assert_eq!(bench.machine.next_deadline(), None, "what listens is asked no more");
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
    fn ports_are_reprobed_on_container_restart_but_not_agent_restart() {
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
}
