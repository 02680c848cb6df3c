//! Combines the engine's health check with the agent's probes, tracks whether a replica has come up, and restarts one
//! that is unhealthy. [`super::health`] schedules the probes.

use super::backoff::{STABLE_PERIOD, backoff};
use super::health::{PortNeed, ProbeTarget, START_PERIOD, Verdict};
use super::hooks::needs_post_start;
use super::operation::{Operation, OperationId};
use super::ports::probed_ports;
use super::{Desired, HostMachine, Instance, Target, key, restart};
use muster_model::{Check, Container, ContainerState, Health, Moment, ProbeAction, RestartPolicy};

/// Longest interval between early runs of the engine's check. A check that the engine runs as often needs none.
const EARLY_INTERVAL_MAX_MS: u64 = 2_000;
/// Maximum number of characters of a check's output in a reason.
const OUTPUT_MAX: usize = 200;

impl HostMachine {
    /// Sets up the probes of running containers.
    pub(super) fn sync_checks(&mut self, now: Moment, desired: &[Desired<'_>]) {
        let mut all = Vec::new();
        for item in desired {
            let Some(container) = self.container(item.assignment) else { continue };
            let Some(instance) = self.instances.get(&key(item.assignment)) else { continue };
            let runs =
                container.state == ContainerState::Running && !needs_post_start(item, instance);
            if !runs || self.is_busy(&Target::of(item)) {
                continue;
            }
            let ports = probed_ports(item, container);
            // While a database sets itself up, a temporary server passes its check, but does not listen on the port.
            let may_run_early = || {
                instance.was_ready
                    || instance.ready_since.is_some()
                    || ports.is_empty() && container.exposes.is_none()
                    || !self.health.open_ports(&container.id).is_empty()
            };
            let early = self.early_check(item, container, instance).filter(|_| may_run_early());
            all.push(ProbeTarget {
                container: container.id.clone(),
                start: instance.restarts,
                checks: &item.deployment.checks,
                ports,
                early,
                address: self.probe_address(item, container, desired),
                was_ready: instance.was_ready,
            });
        }
        self.health.follow(now, &all);
    }

    /// Returns the engine's check while the container is starting. The engine would only run it after a full interval,
    /// which is 30 s by default.
    fn early_check(
        &self,
        desired: &Desired<'_>,
        container: &Container,
        instance: &Instance,
    ) -> Option<(Check, i64)> {
        let is_starting = match container.health {
            Health::Starting => true,
            Health::Unhealthy => self.in_start_period(desired, container, instance),
            Health::None | Health::Healthy => false,
        };
        let own = container.check.as_ref();
        let own = own.filter(|own| is_starting && own.interval_ms > EARLY_INTERVAL_MAX_MS)?;
        let check = Check {
            ask: ProbeAction::Exec { command: own.command.clone() },
            interval_ms: own.interval_ms,
            timeout_ms: own.timeout_ms,
            retries: u32::MAX,
            start_period_ms: 0,
            start_interval_ms: EARLY_INTERVAL_MAX_MS,
        };
        Some((check, own.failure.as_ref().map_or(0, |failure| failure.ended)))
    }

    /// Returns true while a failing check only means that the program is still starting.
    pub(super) fn in_start_period(
        &self,
        desired: &Desired<'_>,
        container: &Container,
        instance: &Instance,
    ) -> bool {
        let checks = &desired.deployment.checks;
        let id = &container.id;
        let probes = [(&checks.ready, self.health.ready(id)), (&checks.live, self.health.live(id))];
        let is_past_own_period = probes.into_iter().any(|(check, verdict)| {
            let has_period = check.as_ref().is_some_and(|check| check.start_period_ms > 0);
            has_period && verdict == Some(Verdict::Failing)
        });
        !instance.has_passed
            && !is_past_own_period
            && !check_cannot_run(container)
            && instance.running_since.is_none_or(|since| self.now.since(since) < START_PERIOD)
    }

    /// Combines the container's own health check with the probes of the agent; the worse result counts.
    pub(super) fn health_of(
        &self,
        desired: &Desired<'_>,
        container: &Container,
        instance: &Instance,
    ) -> Health {
        let id = &container.id;
        // Until the first probe, the status from before the agent's restart applies.
        let first = if instance.was_ready { Verdict::Passing } else { Verdict::Open };
        let is_starting = self.in_start_period(desired, container, instance);
        let has_passed_early = self.health.early(id).unwrap_or(first) == Verdict::Passing;
        let own = match container.health {
            Health::Starting if has_passed_early => Health::Healthy,
            Health::Unhealthy if has_passed_early && is_starting => Health::Healthy,
            health => health,
        };
        let has_probe = desired.deployment.checks.ready.is_some();
        let ready = has_probe.then(|| self.health.ready(id).unwrap_or(first));
        let checked = match (ready, own) {
            _ if self.health.live(id) == Some(Verdict::Failing) => return Health::Unhealthy,
            (Some(Verdict::Failing), _) | (_, Health::Unhealthy) => return Health::Unhealthy,
            (Some(Verdict::Open), _) | (_, Health::Starting) => return Health::Starting,
            (None, Health::None) => Health::None,
            (Some(Verdict::Passing), _) | (None, Health::Healthy) => Health::Healthy,
        };
        let listens = self.health.listens(id).unwrap_or_else(|| {
            let mut needs = probed_ports(desired, container).into_values();
            instance.was_ready || !needs.any(PortNeed::may_block)
        });
        match (listens, is_starting || desired.served_ports.is_empty()) {
            (true, _) => checked,
            (false, true) => Health::Starting,
            (false, false) => Health::Unhealthy,
        }
    }

    /// Records since when a container has been running and ready, and restarts it if it is unhealthy.
    pub(super) fn supervise(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let place = key(desired.assignment);
        let mut instance = self.instances.remove(&place).unwrap_or_default();
        let since = *instance.running_since.get_or_insert(now);
        if now.since(since) >= STABLE_PERIOD {
            // An earlier operation would have stopped the container by now.
            self.stopped_by_us.remove(&container.id);
        }
        let live = self.health.live(&container.id);
        let is_ready =
            matches!(self.health_of(desired, container, &instance), Health::None | Health::Healthy);
        let is_alive = desired.deployment.checks.live.is_none() || live == Some(Verdict::Passing);
        // After an early run, the engine may still report its last failure.
        let is_confirmed = matches!(container.health, Health::None | Health::Healthy);
        instance.has_passed |= is_ready && is_alive && is_confirmed;
        instance.record_readiness(now, is_ready && is_alive);
        let deadlines = [
            Some(since + STABLE_PERIOD),
            instance.ready_since.map(|since| since + STABLE_PERIOD),
            (!instance.has_passed).then_some(since + START_PERIOD),
        ];
        deadlines.into_iter().flatten().filter(|at| *at > now).for_each(|at| self.wake_at(at));
        // A restart cannot add a missing program.
        let is_unhealthy = container.health == Health::Unhealthy && !check_cannot_run(container)
            || live == Some(Verdict::Failing);
        let restarts = is_unhealthy
            && desired.deployment.restart != RestartPolicy::Never
            && !self.in_start_period(desired, container, &instance);
        self.instances.insert(place.clone(), instance);
        if !restarts || self.in_backoff(now, desired) {
            return;
        }
        let instance = self.instances.entry(place).or_default();
        instance.restarts += 1;
        instance.failures += 1;
        instance.next_try = now + backoff(instance.failures, &mut self.rng);
        self.begin(Target::of(desired), true, restart(container), out);
    }

    /// Returns why a running container is not ready.
    pub(super) fn unready_reason(&self, container: &Container) -> Option<String> {
        if container.health != Health::Unhealthy {
            return self.health.reason(&container.id);
        }
        let what = if check_cannot_run(container) { "cannot run" } else { "is failing" };
        let output = container.check_failure().map_or("", |failure| failure.output.trim());
        let last = output.lines().next_back().unwrap_or_default().trim();
        let last: String = last.chars().take(OUTPUT_MAX).collect();
        let separator = if last.is_empty() { "" } else { ": " };
        Some(format!("its health check {what}{separator}{last}"))
    }
}

impl Instance {
    /// A replica that is not ready does not count as stable, however long it runs.
    fn record_readiness(&mut self, now: Moment, is_ready: bool) {
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(now));
        if self.ready_since.is_some_and(|since| now.since(since) >= STABLE_PERIOD) {
            self.record_stable();
            self.was_stable = true;
        }
        self.has_served |= is_ready && self.streak.is_none();
    }

    /// Forgets what only applied to the last process.
    pub(super) fn end_process(&mut self) {
        (self.running_since, self.ready_since, self.has_passed) = (None, None, false);
    }
}

pub(super) fn check_cannot_run(container: &Container) -> bool {
    container.check_failure().is_some_and(|failure| failure.cannot_run)
}
