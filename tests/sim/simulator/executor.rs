//! Simulates an agent's executor and observer on a fake engine, in virtual time.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_docker::EngineError;
use muster_engine_requests::{container, networks, volumes};
use muster_logic::autoscale::vertical::fits;
use muster_logic::core::Event;
use muster_logic::host::health::{Probe, ProbeResult};
use muster_logic::host::operation::{Failure, Observation, Operation, OperationId, RunReplica};
use muster_logic::volumes::standby::work::awaited_by;
use muster_model::{
    AppName, CheckFailure, Container, ContainerState, EngineCheck, Health, Hook, HostFacts, Phase,
    PreStopHooks, is_path_name,
};

use super::apps::WITHOUT_CHECK_TOOL;
use super::world::{AgentEvent, SimHost, World};

/// The remaining step of a slow operation.
pub(crate) enum Continuation {
    /// The operation finished with this result.
    Finish(Result<(), Failure>),
    /// The image has arrived.
    Run(Box<RunReplica>),
    /// The images of a successor have arrived.
    Pull(Vec<String>),
    /// The container has stopped and can be removed.
    Remove(String),
    /// The container has stopped and can be restarted.
    Start(String),
    /// The container can be restarted once its data has failed over.
    TakeOver(String),
    /// A post-start hook failed.
    Stop(String, Failure),
}

/// Polling interval for an engine that emits no events.
const RESYNC_INTERVAL: Duration = Duration::from_secs(5);
/// Time to create a container from a local image.
const CREATE_DELAY: Duration = Duration::from_millis(350);

fn to_failure(error: EngineError) -> Failure {
    Failure { no_room: error.is_for_want_of_room(), ..Failure::from(error.to_string()) }
}

fn finish_after(millis: u64, result: Result<(), EngineError>) -> (Duration, Continuation) {
    (Duration::from_millis(millis), Continuation::Finish(result.map_err(to_failure)))
}

fn awaits_takeover(host: &SimHost, container: &str) -> bool {
    let found = host.core().machine().seen().container(container);
    found.is_some_and(|it| !awaited_by(&host.core().view(), it).is_ok_and(|all| all.is_empty()))
}

/// Runs the post-start hooks until one fails.
fn run_post_start(
    host: &mut SimHost,
    container: String,
    hooks: &[Hook],
) -> (Duration, Continuation) {
    let mut duration = Duration::ZERO;
    for hook in hooks {
        match host.engine.exec(&container, &hook.command) {
            Ok(end) => {
                duration += end.takes;
                if end.code != 0 {
                    let reason = format!("post_start exited with code {}", end.code);
                    return (duration, Continuation::Stop(container, Failure::from(reason)));
                }
            }
            // The container exited on its own, which its state will show.
            Err(_) => return (duration, Continuation::Finish(Ok(()))),
        }
    }
    (duration, Continuation::Finish(Ok(())))
}

/// Runs the pre-stop hooks, which are instantaneous here.
fn run_pre_stop(host: &mut SimHost, container: &str, pre_stop: Option<&PreStopHooks>) {
    for hook in pre_stop.into_iter().flat_map(|pre_stop| &pre_stop.hooks) {
        // The container is stopped even if a hook fails.
        let _ = host.engine.exec(container, &hook.command);
    }
}

/// Adds why a health check fails, which the fake engine does not know.
fn with_check_result(container: Container) -> Container {
    let is_missing = container.image == WITHOUT_CHECK_TOOL && container.health == Health::Unhealthy;
    let check = is_missing.then(|| EngineCheck {
        command: vec!["curl".to_owned()],
        interval_ms: 300,
        timeout_ms: 300,
        failure: Some(CheckFailure { ended: 0, output: "not found".to_owned(), cannot_run: true }),
    });
    Container { check, ..container }
}

impl World {
    pub(crate) fn execute(&mut self, index: usize, id: OperationId, operation: Operation) {
        let now = self.now;
        self.dirty = true;
        if let Operation::Remove { container, .. } = &operation {
            super::invariants::check_drained(self, index, container);
        }
        let host = &mut self.hosts[index];
        host.engine.tick(now);
        let (after, then) = match operation {
            Operation::Run(run) => {
                let image = host.engine.image(&run.container.image);
                match image {
                    Ok(Some(_)) => (CREATE_DELAY, Continuation::Run(run)),
                    Ok(None) => {
                        self.fault_counts.pulls += 1;
                        self.event(index, Event::Progress(id, Phase::Pulling, None));
                        let pull = Duration::from_millis(1_000 + self.rng.below(5_000));
                        (pull, Continuation::Run(run))
                    }
                    Err(error) => finish_after(0, Err(error)),
                }
            }
            Operation::Pull { containers } => {
                let mut images: Vec<String> = containers.into_iter().map(|it| it.image).collect();
                images.retain(|image| !matches!(host.engine.image(image), Ok(Some(_))));
                self.fault_counts.pulls += u64::from(!images.is_empty());
                let pull = if images.is_empty() { 0 } else { 1_000 + self.rng.below(5_000) };
                (Duration::from_millis(pull), Continuation::Pull(images))
            }
            Operation::Start { container, .. } if awaits_takeover(host, &container) => {
                (Duration::ZERO, Continuation::TakeOver(container))
            }
            // The check before this start reports to the core, which has to wait until its earlier writes are applied.
            Operation::Start { container, .. } if self.postgres.is_started() => {
                (Duration::ZERO, Continuation::Start(container))
            }
            Operation::Start { container, secrets: _ } => {
                finish_after(60, host.engine.start(&container))
            }
            Operation::Greet { container, hooks } => run_post_start(host, container, &hooks),
            Operation::Restart { container, farewell, timeout } => {
                run_pre_stop(host, &container, farewell.as_ref());
                match host.engine.stop_within(&container, timeout) {
                    Ok(end) => (end.since(now), Continuation::Start(container)),
                    Err(error) => finish_after(0, Err(error)),
                }
            }
            Operation::Stop { container, farewell, timeout } => {
                run_pre_stop(host, &container, farewell.as_ref());
                match host.engine.stop_within(&container, timeout) {
                    Ok(end) => (end.since(now), Continuation::Finish(Ok(()))),
                    Err(error) => finish_after(0, Err(error)),
                }
            }
            Operation::Pause { container, paused } => {
                finish_after(20, host.engine.pause(&container, paused))
            }
            Operation::Signal { container, signal } => {
                finish_after(20, host.engine.signal(&container, &signal))
            }
            Operation::Rename { container, name } => {
                finish_after(5, host.engine.rename(&container, &name))
            }
            Operation::Resize { container, to } => {
                let usage = host.engine.usage(&container).map_err(to_failure);
                let fits = usage.and_then(|usage| match (to.memory, usage) {
                    (Some(memory), Some(usage)) => Ok(fits(memory.limit, &usage)?),
                    (_, _) => Ok(()),
                });
                let result =
                    fits.and_then(|()| host.engine.resize(&container, &to).map_err(to_failure));
                (Duration::from_millis(20), Continuation::Finish(result))
            }
            Operation::Reload { container, files } => {
                finish_after(20, host.engine.reload(&container, &files))
            }
            Operation::Remove { container, farewell } => {
                run_pre_stop(host, &container, farewell.as_ref());
                match host.engine.stop_within(&container, None) {
                    Ok(end) => (end.since(now), Continuation::Remove(container)),
                    Err(error) => finish_after(0, Err(error)),
                }
            }
            Operation::RemoveNetwork { name } => {
                finish_after(20, host.engine.remove_network(&name))
            }
            Operation::RemoveVolume { name } => {
                finish_after(20, self.delete_volume(index, &name).map(drop))
            }
            Operation::SetVolumeAside { name, .. } => {
                finish_after(20, self.set_aside(index, &name))
            }
        };
        let after = after.max(Duration::from_millis(1));
        self.schedule_on(index, after, AgentEvent::Continue(id, then));
    }

    pub(crate) fn proceed(&mut self, index: usize, id: OperationId, then: Continuation) {
        self.dirty = true;
        let now = self.now;
        let then = match then {
            Continuation::Run(run) if !run.continues.is_empty() => {
                return self.take_over_for(index, id, run);
            }
            Continuation::TakeOver(container) => {
                return self.take_over_for_container(index, id, container);
            }
            Continuation::Run(run) => match self.check_start(index, &run) {
                Ok(()) => Continuation::Run(run),
                Err(failure) => Continuation::Finish(Err(failure)),
            },
            Continuation::Start(container) => match self.check_server_restart(index, &container) {
                Ok(()) => Continuation::Start(container),
                Err(failure) => Continuation::Finish(Err(failure)),
            },
            other => other,
        };
        let engine = &mut self.hosts[index].engine;
        engine.tick(now);
        let result = match then {
            Continuation::Finish(result) => result,
            Continuation::TakeOver(_) => unreachable!("it has become a step"),
            Continuation::Run(run) => {
                let image = engine.image(&run.container.image);
                let fetched = match image {
                    Ok(Some(_)) => Ok(()),
                    Ok(None) => engine.pull(&run.container.image),
                    Err(error) => Err(error),
                };
                fetched
                    .and_then(|()| networks(&run).iter().try_for_each(|n| engine.ensure_network(n)))
                    .and_then(|()| volumes(&run).iter().try_for_each(|v| engine.ensure_volume(v)))
                    .and_then(|()| engine.run(&container(&run, "sim")).map(|_| ()))
                    .map_err(to_failure)
            }
            Continuation::Pull(images) => {
                images.iter().try_for_each(|image| engine.pull(image)).map_err(to_failure)
            }
            Continuation::Remove(container) => engine.remove(&container).map_err(to_failure),
            Continuation::Start(container) => engine.start(&container).map_err(to_failure),
            Continuation::Stop(container, failure) => {
                // If the engine does not respond now, a later poll picks up its state.
                let _ = engine.stop(&container, Duration::ZERO);
                Err(failure)
            }
        };
        self.observe(index);
        self.event(index, Event::Finished(id, result));
    }

    fn check_start(&mut self, index: usize, run: &RunReplica) -> Result<(), Failure> {
        self.hosts[index].core().may_start(&run.replica, run.generation)?;
        if run.volumes.values().any(|spec| spec.external && !self.has_volume(index, &spec.name)) {
            return Err("an external volume does not exist".to_owned().into());
        }
        self.check_server_start(index, &run.replica)
    }

    /// Runs a probe against a container.
    pub(crate) fn run_probe(&mut self, index: usize, probe: Probe) {
        let host = &mut self.hosts[index];
        host.engine.tick(self.now);
        let answer = host.engine.answer(&probe.container, probe.timeout);
        let (after, answer) = match answer {
            Ok((after, true)) => (after, ProbeResult::Good),
            Ok((after, false)) => (after, ProbeResult::Bad("no answer".to_owned())),
            Err(_) => (Duration::from_millis(1), ProbeResult::Unknown),
        };
        self.fault_counts.probes += 1;
        self.event_after(index, after, Event::Answered(probe.id, answer));
    }

    /// Reports the engine's state to the host's core.
    pub(crate) fn observe(&mut self, index: usize) {
        let now = self.now;
        self.dirty = true;
        let host = &mut self.hosts[index];
        host.engine.tick(now);
        let soonest = host.engine.next_change().map(|moment| moment.since(now));
        let wait =
            soonest.unwrap_or(RESYNC_INTERVAL).clamp(Duration::from_millis(1), RESYNC_INTERVAL);
        host.poll_at = now + wait;
        self.schedule_on(index, wait, AgentEvent::Poll(now + wait));
        let host = &self.hosts[index];
        let engine = &host.engine;
        let (Ok(containers), Ok(networks), Ok(volumes)) =
            (engine.containers(), engine.networks(), engine.volumes())
        else {
            // Like a real agent, report that the host is up, Docker is down, and some containers have exited.
            let facts = HostFacts { engine_version: String::new(), ..host.facts() };
            let running = engine.truth(now).into_iter();
            let running = running.filter(|container| container.state == ContainerState::Running);
            let running = running.map(|container| container.id).collect();
            let mut seen = host.core.as_ref().map(|core| core.machine().seen().clone());
            self.event(index, Event::Facts(Box::new(facts)));
            if let Some(seen) = seen.take_if(|seen| seen.note_lost(&running)) {
                self.event(index, Event::Observed(seen));
            }
            return;
        };
        let names: BTreeSet<String> = volumes.iter().map(|volume| volume.name.clone()).collect();
        let images = engine.images().unwrap_or_default();
        let blocked_paths = self.contents.blocked.get(&index).cloned().unwrap_or_default();
        let missing_data = self.contents.missing.get(&index).cloned().unwrap_or_default();
        let facts =
            HostFacts { volumes: names, images, blocked_paths, missing_data, ..host.facts() };
        // `down -v` leaves folders alone.
        let volumes = volumes.into_iter().filter(|v| !is_path_name(&v.name) || v.key != v.name);
        let app = |name: &str| AppName::from(name);
        let mut observation = Observation {
            networks: networks.into_iter().map(|n| (n.name, app(&n.app))).collect(),
            volumes: volumes.map(|v| (v.name, app(&v.app))).collect(),
            ..Observation::default()
        };
        observation.set_containers(containers.into_iter().map(with_check_result).collect());
        self.event(index, Event::Facts(Box::new(facts)));
        self.event(index, Event::Observed(observation));
    }
}
