//! Programs that start slowly, crash slowly, or never open their ports.

use super::*;
use crate::health::START_PERIOD;
use muster_model::{Check, CheckFailure, EngineCheck, ProbeAction};

const START_PERIOD_MS: u64 = START_PERIOD.as_millis() as u64;

/// Returns a running container whose check has Docker's default timing.
fn checked(health: Health) -> Container {
    let output = "connecting\nconnection refused\n".to_owned();
    let failure = CheckFailure { ended: 1, output, cannot_run: false };
    let check = EngineCheck {
        command: vec!["curl".to_owned()],
        interval_ms: 30_000,
        timeout_ms: 30_000,
        failure: (health == Health::Unhealthy).then_some(failure),
    };
    Container { health, check: Some(check), ..container(1, 1, RUNNING) }
}

fn is_command(probe: &ProbeAction) -> bool {
    matches!(probe, ProbeAction::Exec { .. })
}

impl Harness {
    /// Lets time pass in steps of 100 ms, and answers all probes. Returns the operations that began.
    fn run_for(&mut self, millis: u64, passes: impl Fn(&ProbeAction) -> bool) -> Vec<String> {
        let mut operations = Vec::new();
        for _ in 0..millis / 100 {
            self.wait(100);
            for probe in self.machine.probes(self.now) {
                let refused = ProbeResult::Bad("refused".to_owned());
                let answer = if passes(&probe.ask) { ProbeResult::Good } else { refused };
                self.machine.handle_answer(self.now, probe.id, answer);
            }
            operations.extend(describe(&self.step()));
        }
        operations
    }

    /// Lets the container exit and start again. Returns the backoff.
    fn crash(&mut self) -> Duration {
        self.observe(&[container(1, 1, EXITED)]);
        let exited = std::mem::replace(&mut self.now, self.machine.next_deadline().unwrap());
        let start = self.step();
        self.set_containers(&[container(1, 1, RUNNING)]);
        self.finish(start[0].0, Ok(()));
        self.step();
        self.now.since(exited)
    }
}

#[test]
fn row_31_never_healthy_container_is_restarted_after_each_start_period() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    for n_failed in 0..3 {
        assert_eq!(describe(&bench.observe(&[checked(Health::Unhealthy)])), NOTHING);
        bench.wait(START_PERIOD_MS - 1);
        assert_eq!(describe(&bench.step()), NOTHING);
        let status = bench.status();
        assert!(status.past.in_start_period && status.failures == n_failed, "{status:?}");
        assert_eq!(status.reason.unwrap(), "its health check is failing: connection refused");
        bench.now = bench.machine.next_deadline().expect("the start period ends");
        let restart = bench.step();
        assert_eq!(describe(&restart), ["restart c1.1"]);
        bench.finish(restart[0].0, Ok(()));
    }
}

#[test]
fn container_that_was_healthy_is_restarted_at_once() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[checked(Health::Healthy)]);
    assert_eq!(describe(&bench.observe(&[checked(Health::Unhealthy)])), ["restart c1.1"]);
}

#[test]
fn liveness_probe_waits_for_its_own_start_period_or_the_default() {
    for (start_period_ms, expected) in [(0, &[][..]), (5_000, &["restart c1.1"])] {
        let mut bench = Harness::new(&[assignment(1, 1)]);
        bench.deployment.checks.live = Some(Check {
            ask: ProbeAction::Tcp { port: 80 },
            interval_ms: 1_000,
            timeout_ms: 1_000,
            retries: 3,
            start_period_ms,
            start_interval_ms: 1_000,
        });
        bench.observe(&[container(1, 1, RUNNING)]);
        assert_eq!(bench.run_for(60_000, |_| false), expected);
    }
}

#[test]
fn check_without_its_program_fails_without_a_restart() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let mut own = checked(Health::Unhealthy);
    let failure = CheckFailure { ended: 1, output: "sh: curl: not found".into(), cannot_run: true };
    own.check.as_mut().unwrap().failure = Some(failure);
    bench.observe(&[own]);
    let status = bench.status();
    assert!(status.past.check_cannot_run && !status.past.in_start_period, "{status:?}");
    assert_eq!(status.reason.unwrap(), "its health check cannot run: sh: curl: not found");
    bench.wait(2 * START_PERIOD_MS);
    assert_eq!(describe(&bench.step()), NOTHING);
}

#[test]
fn replica_is_ready_before_the_engine_runs_its_check() {
    for health in [Health::Starting, Health::Unhealthy] {
        let mut bench = Harness::new(&[assignment(1, 1)]);
        bench.observe(&[checked(health)]);
        bench.run_for(5_000, |_| false);
        assert!(!bench.status().ready);
        assert_eq!(bench.run_for(1_000, |_| true), NOTHING);
        assert_eq!((bench.status().ready, bench.machine.next_probe()), (true, None));
    }
}

#[test]
fn later_failure_in_the_engine_overrides_an_early_result() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[checked(Health::Starting)]);
    bench.run_for(1_000, |_| true);
    bench.observe(&[checked(Health::Unhealthy)]);
    assert!(!bench.status().ready);
}

#[test]
fn temporary_server_of_a_database_does_not_pass_early() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[Container { exposes: Some(5432), ..checked(Health::Starting) }]);
    bench.run_for(5_000, is_command);
    assert!(!bench.status().ready);
    bench.run_for(1_000, |_| true);
    assert!(bench.status().ready);
}

#[test]
fn port_of_the_predecessor_is_never_waived() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    (bench.ports, bench.served_ports) = ([80, 443].into(), [80].into());
    bench.observe(&[container(1, 1, RUNNING)]);
    bench.run_for(90_000, |probe| *probe == ProbeAction::Tcp { port: 443 });
    let status = bench.status();
    assert_eq!((status.health, status.past.open_ports), (Health::Starting, [443].into()));
    assert_eq!(status.reason.unwrap(), "not ready: refused; the previous version listened there");
    bench.wait(START_PERIOD_MS);
    assert_eq!(describe(&bench.step()), NOTHING);
    let status = bench.status();
    assert_eq!((status.health, status.past.in_start_period), (Health::Unhealthy, false));
}

#[test]
fn port_of_the_image_is_required_unless_the_file_names_another() {
    for (expose, is_ready) in [(None, false), (Some("8080/tcp".to_owned()), true)] {
        let mut bench = Harness::new(&[assignment(1, 1)]);
        bench.served_ports = [80].into();
        bench.deployment.container.expose.extend(expose);
        bench.observe(&[Container { exposes: Some(80), ..checked(Health::Healthy) }]);
        bench.run_for(1_000, |_| false);
        assert_eq!(bench.status().ready, is_ready);
    }
}

#[test]
fn slow_crashes_add_up_but_do_not_back_off() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.ports = [80].into();
    bench.observe(&[container(1, 1, RUNNING)]);
    for n_exits in 1..=5 {
        bench.run_for(30_000, |_| false);
        assert!(bench.crash() < Duration::from_millis(200));
        assert_eq!(bench.status().failures, n_exits);
    }
    bench.run_for(11_000, |_| true);
    assert_eq!(bench.status().failures, 0);
}

#[test]
fn moments_before_a_crash_do_not_count_as_ready() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[container(1, 1, RUNNING)]);
    assert!(!bench.status().past.never_ready);
    bench.crash();
    assert!(bench.status().past.never_ready);
    bench.run_for(10_000, |_| true);
    bench.crash();
    assert!(!bench.status().past.never_ready);
}
