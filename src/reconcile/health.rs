//! Probes of this host's replicas (`x-health`, their ports, and early runs of the engine's check): schedules them and
//! evaluates the results.
//!
//! Does not run probes itself. Each check has at most one probe in flight, so a hanging program is not probed again
//! before the timeout. Responses that are no longer expected are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

pub use crate::deprecated::health::*;
pub use crate::ports::{PortNeed, awaited_ports};
use muster_model::{Check, Checks, Moment, ProbeAction, Rng};

/// Time that a program gets to pass its checks after a start. It may be migrating its data.
pub const START_PERIOD: Duration = Duration::from_secs(600);
/// Maximum wait for a program that has not opened any of its ports, as it may never open one.
const FIRST_PORT_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum wait for the other ports once one is open. Compose files often list ports that a program does not use.
const OTHER_PORTS_TIMEOUT: Duration = Duration::from_secs(5);

/// Shortest interval between probes of a closed port. Most programs listen within a second, so the interval starts here
/// and grows with the time that has passed.
const PORT_INTERVAL_MIN_MS: u64 = 20;
/// Minimum interval for early runs of the engine's check, which start a process in the container.
const EARLY_INTERVAL_MIN_MS: u64 = 250;
/// Longest interval between probes of a port that nothing waits for.
const IDLE_INTERVAL_MAX_MS: u64 = 10_000;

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
    /// Number of the container's starts.
    pub start: u32,
    /// The container's checks.
    pub checks: &'a Checks,
    /// Ports to probe until they are open.
    pub ports: BTreeMap<u16, PortNeed>,
    /// The engine's check, to run until it passes, and the time of its last failure in the engine. A later failure
    /// invalidates the result.
    pub early: Option<(Check, i64)>,
    /// Address of the container.
    pub address: Option<Ipv4Addr>,
    /// Whether the container was ready before this agent started, which counts until a check fails.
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
    /// Runs the engine's check until it passes, and then stops.
    Early,
    /// Waits until a port is open, and then stops.
    Port(u16),
}

#[derive(Debug, Clone)]
struct CheckState {
    check: Check,
    /// The results only apply while this stays the same.
    epoch: (u32, i64),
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
    /// Since when the check has been successful.
    passing_since: Option<Moment>,
    /// What a closed port means for the replica.
    need: PortNeed,
    /// Whether a public port was closed, or an awaited one has stayed so for too long.
    is_waived: bool,
}

impl CheckState {
    /// Returns true if further probes are necessary.
    fn needs_probe(&self, kind: Kind) -> bool {
        match kind {
            Kind::Readiness | Kind::Liveness => true,
            Kind::Early => self.verdict != Verdict::Passing,
            Kind::Port(_) => {
                let is_recent = self.next < self.since + START_PERIOD;
                self.verdict != Verdict::Passing && (is_recent || self.need != PortNeed::Observed)
            }
        }
    }

    /// Returns true if this is a closed port that keeps its replica from being ready.
    fn blocks(&self) -> bool {
        self.verdict != Verdict::Passing
            && match self.need {
                PortNeed::Observed | PortNeed::Public => false,
                PortNeed::Awaited => !self.is_waived,
                PortNeed::Required => true,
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
    /// Creates the machine without containers.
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
            let probes = probes.chain(target.early.iter().map(|(check, _)| (Kind::Early, check)));
            let ports: Vec<(Kind, Check)> =
                target.ports.keys().map(|port| (Kind::Port(*port), port_check(*port))).collect();
            for (kind, check) in probes.chain(ports.iter().map(|(kind, check)| (*kind, check))) {
                let key = (target.container.clone(), kind);
                let early = target.early.as_ref().filter(|_| kind == Kind::Early);
                let epoch = (target.start, early.map_or(0, |(_, failed)| *failed));
                let same = before.remove(&key).filter(|w| w.epoch == epoch && w.check == *check);
                let was_ready = matches!(kind, Kind::Readiness | Kind::Early) && target.was_ready;
                let mut watch = same.unwrap_or_else(|| CheckState {
                    check: check.clone(),
                    epoch,
                    address: target.address,
                    since: now,
                    next: now,
                    in_flight: None,
                    failures: 0,
                    verdict: if was_ready { Verdict::Passing } else { Verdict::Open },
                    reason: None,
                    passing_since: was_ready.then_some(now),
                    need: PortNeed::Observed,
                    is_waived: false,
                });
                if let Kind::Port(port) = kind {
                    let need = target.ports[&port];
                    if !target.was_ready {
                        watch.need = need;
                    } else if watch.need == PortNeed::Observed && need != PortNeed::Observed {
                        watch.need = PortNeed::Public;
                    }
                }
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
        let is_overdue = self.is_port_overdue(now, &key);
        let Some(watch) = self.watches.get_mut(&key) else { return false };
        watch.in_flight = None;
        let (before, said_before) = ((watch.verdict, watch.is_waived), watch.reason.clone());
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
                watch.is_waived |=
                    watch.need == PortNeed::Public || is_overdue && watch.need == PortNeed::Awaited;
                if watch.failures >= watch.check.retries.max(1) {
                    watch.verdict = Verdict::Failing;
                }
            }
        }
        if watch.verdict == Verdict::Passing {
            watch.passing_since.get_or_insert(now);
        } else {
            watch.passing_since = None;
        }
        let waited = now.since(watch.since).as_millis() as u64;
        let backoff = |min: u64, max: u64| (waited / 10).max(min).min(max);
        let soon = watch.check.start_interval_ms;
        let pause = match (watch.verdict, key.1) {
            (Verdict::Open, Kind::Port(_)) if watch.blocks() => backoff(PORT_INTERVAL_MIN_MS, soon),
            (Verdict::Open, Kind::Port(_)) => backoff(PORT_INTERVAL_MIN_MS, IDLE_INTERVAL_MAX_MS),
            (Verdict::Open, Kind::Early) => backoff(EARLY_INTERVAL_MIN_MS, soon),
            (Verdict::Open, Kind::Readiness | Kind::Liveness) => soon,
            (Verdict::Passing | Verdict::Failing, _) => watch.check.interval_ms,
        };
        // Add jitter, so that replicas started together are not always probed together.
        let pause = pause + self.rng.below(pause / 10 + 1);
        watch.next = now + Duration::from_millis(pause);
        // Report the reason as soon as it is known.
        before != (watch.verdict, watch.is_waived)
            || (watch.verdict != Verdict::Passing && said_before != watch.reason)
    }

    /// Returns true if a port is unlikely to open any more.
    fn is_port_overdue(&self, now: Moment, (container, kind): &(String, Kind)) -> bool {
        let Kind::Port(_) = kind else { return false };
        let for_long = |since: Moment, limit| now.since(since) >= limit;
        self.ports(container).any(|(_, watch)| {
            for_long(watch.since, FIRST_PORT_TIMEOUT)
                || watch.passing_since.is_some_and(|since| for_long(since, OTHER_PORTS_TIMEOUT))
        })
    }

    fn ports(&self, container: &str) -> impl Iterator<Item = (u16, &CheckState)> {
        let from = self.watches.range((container.to_owned(), Kind::Port(0))..);
        from.map_while(move |((of, kind), watch)| match kind {
            Kind::Port(port) if of == container => Some((*port, watch)),
            Kind::Port(_) | Kind::Readiness | Kind::Liveness | Kind::Early => None,
        })
    }

    /// Returns true if a container listens on the expected ports, or `None` if none are probed.
    pub fn listens(&self, container: &str) -> Option<bool> {
        let mut ports = self.ports(container).peekable();
        ports.peek()?;
        Some(!ports.any(|(_, watch)| watch.blocks()))
    }

    /// Returns the ports of a container that have accepted a connection.
    pub(crate) fn open_ports(&self, container: &str) -> BTreeSet<u16> {
        let open = self.ports(container).filter(|(_, watch)| watch.verdict == Verdict::Passing);
        open.map(|(port, _)| port).collect()
    }

    /// Returns the closed ports of a container that are no longer awaited.
    pub(crate) fn waived_ports(&self, container: &str) -> BTreeSet<u16> {
        let closed = self.ports(container).filter(|(_, watch)| watch.verdict != Verdict::Passing);
        closed.filter(|(_, watch)| watch.is_waived).map(|(port, _)| port).collect()
    }

    /// Returns the result of running the engine's check early, or `None` if it is not run.
    pub(crate) fn early(&self, container: &str) -> Option<Verdict> {
        self.verdict(container, Kind::Early)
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
            (kind != Kind::Liveness || watch.verdict == Verdict::Failing)
                .then(|| format!("{message}: {reason}"))
        };
        let closed = || {
            let mut closed = self.ports(container).filter(|(_, watch)| watch.blocks());
            closed.find_map(|(_, watch)| {
                let is_required = watch.need == PortNeed::Required;
                let before = if is_required { "; the previous version listened there" } else { "" };
                Some(format!("not ready: {}{before}", watch.reason.as_ref()?))
            })
        };
        message(Kind::Liveness, "not alive")
            .or_else(|| message(Kind::Readiness, "not ready"))
            .or_else(|| message(Kind::Early, "not healthy yet"))
            .or_else(closed)
    }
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
mod tests;
