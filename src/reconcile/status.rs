//! The status of replicas that a host reports to other hosts.

mod history;
pub(super) mod last_ports;
mod unplanned;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use muster_model::{
    AppName, Container, ContainerState, Generation, Health, Held, NetworkName, Past, Phase,
    ReplicaId, ReplicaStatus, WallSeconds,
};

use self::history::{container_history, is_stopped_manually, last_start_time};
use self::unplanned::{bare_status, unplanned_status};
use super::hooks::{InitState, POST_START_EXIT_CODE, needs_post_start};
use super::readiness::check_cannot_run;
use super::{Desired, HostMachine, Instance, Target, exit_reasons, key, may_rerun, should_restart};

impl HostMachine {
    /// Returns the status of an app's replicas on this host.
    pub fn statuses(
        &mut self,
        wall: WallSeconds,
        desired: &[Desired<'_>],
    ) -> BTreeMap<AppName, Vec<ReplicaStatus>> {
        self.adopt_existing(desired);
        // Removed replicas are irrelevant for decisions.
        let is_reported =
            |item: &&Desired<'_>| !item.undecided || self.container(item.assignment).is_some();
        let desired: Vec<&Desired<'_>> = desired.iter().filter(is_reported).collect();
        let mut all: BTreeMap<AppName, Vec<ReplicaStatus>> = BTreeMap::new();
        let mut present = BTreeSet::new();
        for item in &desired {
            let instance_key = key(item.assignment);
            present.insert(instance_key.clone());
            let status = self.status(item, &instance_key, wall);
            all.entry(instance_key.0.app.clone()).or_default().push(status);
        }
        for container in &self.seen.containers {
            let id = (container.replica.clone(), container.generation);
            let (phase, reason) = if self.leaving.contains_key(&container.id) {
                if container.state == ContainerState::Lost {
                    // The container cannot be removed while the engine is down, and its successor need not wait for
                    // that.
                    continue;
                }
                (Phase::Stopping, None)
            } else if self.ahead.contains(&container.id) {
                (Phase::Running, Some("created for a newer plan than the current one".to_owned()))
            } else if self.unmanaged.contains(&container.id) {
                continue;
            } else {
                // Removal is pending until another operation ends or the state settles. Without a status, other hosts
                // would assume that the container is gone, and start a second writer or move its volume.
                (Phase::Stopping, None)
            };
            if present.insert(id.clone()) {
                let since = phase_since(&mut self.phases, &id, phase, wall);
                let status = unplanned_status(container, phase, reason, since);
                // The container may still finish pending work, and uses DNS with its addresses.
                let of_app = desired.iter().find(|d| d.assignment.replica.app == id.0.app);
                let known = of_app.map(|of_app| addresses(container, &of_app.networks));
                let (addresses, ipv6) = (known.unwrap_or_default(), container.ipv6.clone());
                let status = ReplicaStatus { addresses, ipv6, ..status };
                all.entry(id.0.app.clone()).or_default().push(status);
            }
        }
        // The same goes for a container that the engine is still creating.
        for busy in self.busy.values().filter(|busy| busy.is_committed) {
            if let (Target::Replica(replica, generation), Some(spec_hash)) =
                (&busy.target, &busy.spec_hash)
                && present.insert((replica.clone(), *generation))
            {
                let id = (replica.clone(), *generation);
                let since = phase_since(&mut self.phases, &id, Phase::Stopping, wall);
                all.entry(replica.app.clone()).or_default().push(bare_status(
                    id,
                    spec_hash,
                    Phase::Stopping,
                    since,
                ));
            }
        }
        // The coordinator may not know that a later generation ran here. It learns this from the status, and assigns a
        // higher generation.
        for item in &desired {
            let instance_key = key(item.assignment);
            let Some(newer) = self.blocked_by(item) else { continue };
            let statuses = all.entry(instance_key.0.app.clone()).or_default();
            let Some(refused) = statuses.iter_mut().find(|status| key_of(status) == instance_key)
            else {
                continue;
            };
            let reason = format!("generation {newer} ran here before: waiting for a newer plan");
            refused.reason = Some(reason);
            if present.insert((instance_key.0, newer)) {
                let refused = refused.clone();
                statuses.push(ReplicaStatus {
                    generation: newer,
                    phase: Phase::Stopping,
                    ..refused
                });
            }
        }
        self.phases.retain(|key, _| present.contains(key));
        self.last_ports.carry_over(all.values_mut().flatten());
        all
    }

    /// Returns the generations of a replica for which an operation is about to start a container.
    pub fn starting(&self, replica: &ReplicaId) -> impl Iterator<Item = Generation> {
        self.all_starting()
            .filter(move |(own, _)| *own == replica)
            .map(|(_, generation)| generation)
    }

    /// Returns all replicas that are being started, with their generations.
    pub fn all_starting(&self) -> impl Iterator<Item = (&ReplicaId, Generation)> {
        self.busy.values().filter_map(|busy| match &busy.target {
            Target::Replica(replica, generation) if busy.starts => Some((replica, *generation)),
            _ => None,
        })
    }

    /// Returns a later generation that prevents an assigned one from running.
    fn blocked_by(&self, desired: &Desired<'_>) -> Option<Generation> {
        let waits = !desired.assignment.is_over() && self.container(desired.assignment).is_none();
        self.newer_than(&key(desired.assignment)).filter(|_| waits)
    }

    fn status(
        &mut self,
        desired: &Desired<'_>,
        key: &(ReplicaId, Generation),
        wall: WallSeconds,
    ) -> ReplicaStatus {
        let container = self.container(desired.assignment).cloned();
        let instance = self.instances.get(key).cloned().unwrap_or_default();
        let step = self.init_state(desired).filter(|_| container.is_none());
        let by_hand = container.as_ref().is_some_and(|own| is_stopped_manually(own, &instance));
        let held = self.current_hold(desired, container.as_ref());
        let held = held.or(by_hand.then_some(Held::Stopped));
        let phase = match held {
            Some(held) if held.is_stopped() => Phase::Pending,
            Some(_) | None => phase(desired, container.as_ref(), &instance, step.as_ref()),
        };
        let runs = container.as_ref().is_some_and(|c| c.state == ContainerState::Running);
        let runs = runs && phase == Phase::Running;
        let health = match &container {
            Some(container) if runs => self.health_of(desired, container, &instance),
            Some(container) => container.health,
            None => Health::None,
        };
        let ready = runs
            && instance.draining_since.is_none()
            && matches!(health, Health::None | Health::Healthy);
        let answers = container.as_ref().filter(|_| runs && !ready);
        let answers = answers.and_then(|container| self.unready_reason(container));
        let addresses = container.as_ref().map(|container| addresses(container, &desired.networks));
        let waits = match phase {
            Phase::Backoff => true,
            Phase::Failed => will_retry(desired, container.as_ref(), &instance, step.as_ref()),
            Phase::Pending
            | Phase::Pulling
            | Phase::Starting
            | Phase::Running
            | Phase::Stopping
            | Phase::Completed => false,
        };
        let limit = desired.deployment.container.resources.memory_limit;
        let stale = container.as_ref().and_then(|own| self.stale_files(desired, own));
        let not_reloaded = stale.as_ref().and_then(|stale| stale.reason.clone());
        let again = self.instances.get_mut(key).filter(|_| waits);
        let again = again.and_then(|instance| instance.retry_time(self.now, wall));
        ReplicaStatus {
            replica: key.0.clone(),
            generation: key.1,
            spec_hash: match &stale {
                Some(former) => former.spec_hash.clone(),
                None => desired.assignment.spec_hash.clone(),
            },
            phase,
            health,
            ready,
            addresses: addresses.unwrap_or_default(),
            ipv6: container.as_ref().map(|container| container.ipv6.clone()).unwrap_or_default(),
            restarts: instance.restarts,
            failures: stale.map_or(0, |stale| stale.failures).max(instance.failures),
            reason: match &step {
                _ if desired.kept_out.is_some() => desired.kept_out.map(str::to_owned),
                _ if held.is_some() => None,
                Some(InitState::Running(message)) => Some(message.clone()),
                Some(InitState::Failed { .. }) | None => not_reloaded
                    .or(answers)
                    .or_else(|| reason(phase, container.as_ref(), &instance, limit))
                    .or_else(|| {
                        let main = self.awaited_main(desired);
                        let main = main.filter(|_| !runs && !is_terminal(phase))?;
                        Some(format!("waiting for `{main}`, whose network it shares"))
                    }),
            },
            container: match &step {
                Some(InitState::Failed { container, .. }) => Some(container.clone()),
                Some(InitState::Running(_)) | None => container.as_ref().map(|c| c.name.clone()),
            },
            since: {
                let since = phase_since(&mut self.phases, key, phase, wall);
                let started = container.as_ref().and_then(history::start_time).filter(|_| runs);
                // The container may have been started before this agent.
                started.map_or(since, |started| started.min(since))
            },
            again,
            not_resized: container.as_ref().and_then(|container| self.resize_error(container)),
            exit_code: match &step {
                Some(InitState::Failed { exit_code, .. }) => *exit_code,
                Some(InitState::Running(_)) | None => {
                    container.as_ref().and_then(|c| c.state.exit_code())
                }
            },
            began: container.as_ref().and_then(last_start_time),
            held,
            request: instance.request,
            own_data: container.is_some() && self.has_anonymous_volumes(&key.0),
            past: Past {
                never_ready: !instance.has_served && (!ready || instance.streak.is_some()),
                ..container.as_ref().map_or_else(Past::default, |own| {
                    let past = container_history(own, &instance, by_hand);
                    if runs { self.with_checks(past, desired, own, &instance) } else { past }
                })
            },
            pull: self.pull_status(desired),
        }
    }

    /// Adds what the checks of a running container have found.
    fn with_checks(
        &self,
        past: Past,
        desired: &Desired<'_>,
        own: &Container,
        instance: &Instance,
    ) -> Past {
        let health = self.health_of(desired, own, instance);
        let has_check = desired.deployment.checks.ready.is_some() || own.health != Health::None;
        Past {
            awaits_ports: health == Health::Starting && !has_check,
            open_ports: self.health.open_ports(&own.id),
            closed_ports: self.health.waived_ports(&own.id),
            in_start_period: health == Health::Unhealthy
                && self.in_start_period(desired, own, instance),
            check_cannot_run: check_cannot_run(own),
            ..past
        }
    }
}

/// Returns true if a failed replica is retried automatically: not if it has exited permanently.
fn will_retry(
    desired: &Desired<'_>,
    container: Option<&Container>,
    instance: &Instance,
    step: Option<&InitState>,
) -> bool {
    let has_ended = container.is_some_and(|own| matches!(own.state, ContainerState::Exited { .. }))
        || matches!(step, Some(InitState::Failed { .. }));
    let may_run = may_rerun(desired.deployment.restart, instance);
    !has_ended && !desired.assignment.is_over() && may_run
}

/// Returns true if the replica will not run again.
fn is_terminal(phase: Phase) -> bool {
    match phase {
        Phase::Completed | Phase::Failed | Phase::Stopping => true,
        Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Running | Phase::Backoff => {
            false
        }
    }
}

fn key_of(status: &ReplicaStatus) -> (ReplicaId, Generation) {
    (status.replica.clone(), status.generation)
}

fn phase_since(
    phases: &mut BTreeMap<(ReplicaId, Generation), (Phase, WallSeconds)>,
    key: &(ReplicaId, Generation),
    phase: Phase,
    wall: WallSeconds,
) -> WallSeconds {
    let entry = phases.entry(key.clone()).or_insert((phase, wall));
    if entry.0 != phase {
        *entry = (phase, wall);
    }
    entry.1
}

fn phase(
    desired: &Desired<'_>,
    container: Option<&Container>,
    instance: &Instance,
    step: Option<&InitState>,
) -> Phase {
    if let Some(progress) = instance.progress {
        return progress;
    }
    match step {
        Some(InitState::Running(_)) => return Phase::Starting,
        Some(InitState::Failed { .. }) => return Phase::Failed,
        None => {}
    }
    let Some(container) = container else {
        if desired.assignment.done {
            return Phase::Completed;
        }
        return if instance.failures > 0 || desired.assignment.failed {
            Phase::Failed
        } else {
            Phase::Pending
        };
    };
    match container.state {
        ContainerState::Running if needs_post_start(desired, instance) => Phase::Starting,
        ContainerState::Running | ContainerState::Paused => Phase::Running,
        ContainerState::Created | ContainerState::Changing => Phase::Starting,
        ContainerState::Dead => Phase::Failed,
        ContainerState::Lost => Phase::Backoff,
        ContainerState::Exited { code, .. } => {
            let code = if instance.post_start_failed { POST_START_EXIT_CODE } else { code };
            if desired.assignment.done {
                Phase::Completed
            } else if desired.assignment.failed {
                Phase::Failed
            } else if should_restart(desired.deployment.restart, code, instance.restarts) {
                Phase::Backoff
            } else if code == 0 {
                Phase::Completed
            } else {
                Phase::Failed
            }
        }
    }
}

fn reason(
    phase: Phase,
    container: Option<&Container>,
    instance: &Instance,
    limit: Option<u64>,
) -> Option<String> {
    let exit_reason =
        container.and_then(|container| exit_reasons::exit_reason(&container.state, limit));
    let failed = instance.reason.as_ref();
    // Events after the last exit are more informative.
    let is_latest = |reason: &String| failed.is_none_or(|failed| reason.ends_with(failed));
    let crash_loop = instance.crash_loop().filter(is_latest);
    match phase {
        // The replica is running now, but users should know about the crash loop.
        Phase::Running => exit_reason.or(crash_loop),
        Phase::Completed => None,
        Phase::Failed | Phase::Backoff => crash_loop.or_else(|| failed.cloned()).or(exit_reason),
        Phase::Pulling if instance.detail.is_some() => instance.detail.clone(),
        Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping => {
            crash_loop.or_else(|| failed.cloned())
        }
    }
}

/// Returns a container's addresses by network. Ignores networks with unknown Docker names.
fn addresses(
    container: &Container,
    networks: &BTreeMap<String, NetworkName>,
) -> BTreeMap<NetworkName, Ipv4Addr> {
    let known = container
        .addresses
        .iter()
        .filter_map(|(name, address)| Some((networks.get(name)?.clone(), *address)));
    known.collect()
}
