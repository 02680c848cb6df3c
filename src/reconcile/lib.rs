//! Reconciles this host: compares the replicas assigned to it with the state of its engine, and returns the operations
//! that resolve the differences.
//!
//! Handles restarts. Does not access the engine, and does not choose where a replica runs. Pure like
//! `muster-logic`, which re-exports it as `host`.

pub mod adoption;
pub mod aside;
pub mod backoff;
mod deprecated;
pub mod disk_pressure;
mod exit_reasons;
pub mod health;
mod hold;
mod hooks;
pub mod image_cleanup;
pub mod limits;
pub mod load;
mod manual_stop;
mod names;
mod networks;
pub mod operation;
mod pod;
mod ports;
mod predecessors;
mod pulls;
mod readiness;
mod reload;
mod resize;
mod status;
mod volumes;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::backoff::{STABLE_PERIOD, backoff};
use self::exit_reasons::ExitStreak;
use self::health::{HealthMachine, Probe, ProbeId, ProbeResult};
use self::hooks::{InitAction, POST_START_EXIT_CODE, needs_post_start};
pub use self::names::usual_name;
use self::operation::{Failure, Observation, Operation, OperationId, RunReplica};
pub use self::pulls::NextImages;
use self::pulls::{Pull, PullKey};
use self::reload::ReloadFailure;
use self::resize::ResizeFailure;
pub use self::volumes::RemovalOrder;
use self::volumes::VolumeRemovals;
pub use crate::deprecated::host::*;
use muster_model::{
    AppName, Assignment, Capacity, Container, ContainerRequest, ContainerState, Deployment,
    Generation, Held, Hold, Intent, Moment, NetworkName, Phase, ReplicaId, ReplicaStatus,
    RestartPolicy, Rng, ServiceName, Size, Step, WallSeconds,
};

/// Maximum number of concurrent starts. More than four do not increase the throughput of `docker run`.
const STARTS_MAX: usize = 4;
/// Maximum number of other concurrent operations.
const OTHER_OPERATIONS_MAX: usize = 16;
/// How long a container keeps running after its endpoint was removed on all hosts, so that packets on their way still
/// arrive.
const GRACE_PERIOD: Duration = Duration::from_millis(700);
/// Maximum time to wait until all live hosts confirm that they have removed a container's endpoint. A hanging or older
/// host must not block an update.
const ENDPOINT_REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between attempts of a start that waits, for example for a file server.
const START_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between repeated requests for confirmation, as hosts may have restarted.
pub const ACK_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A replica that should run on this host.
#[derive(Debug, Clone)]
pub struct Desired<'a> {
    /// The replica's assignment in the plan.
    pub assignment: &'a Assignment,
    /// The replica's deployment.
    pub deployment: Cow<'a, Deployment>,
    /// Docker name of the container while it is the replica's current container.
    pub name: String,
    /// Docker name of each of the replica's networks.
    pub networks: BTreeMap<String, NetworkName>,
    /// The replica's share of the devices assigned to its pod; `None` if the plan contains a wrong number.
    pub devices: Option<&'a [Vec<String>]>,
    /// Limits that override the limits in the replica's spec.
    pub size: Size,
    /// Resources of this host.
    pub capacity: Capacity,
    /// TCP ports on which the replica must listen before it gets traffic, unless its container has a health check.
    pub ports: BTreeSet<u16>,
    /// TCP ports on which the replicas that this replica replaces accepted connections.
    pub served_ports: BTreeSet<u16>,
    /// The images to fetch before the replica is replaced.
    pub next: Option<NextImages<'a>>,
    /// The replica kept running during a partition, and the next plan decides whether it stays. Until then, it is
    /// neither stopped nor started.
    pub undecided: bool,
    /// Set if a user has stopped or paused it.
    pub hold: Option<Hold>,
    /// The last request to the replica's container, such as a restart.
    pub request: Option<Due<'a>>,
    /// Why the replica may not run on this host at the moment.
    pub kept_out: Option<&'static str>,
}

impl Desired<'_> {
    /// Stops the replica within `timeout` seconds, unless a user has already stopped or removed it.
    pub fn keep_stopped(&mut self, timeout: Option<u32>) {
        let stopped = self.hold.filter(|hold| hold.state.is_stopped());
        self.hold = Some(stopped.unwrap_or(Hold { state: Held::Stopped, timeout }));
    }
}

/// A request to a container.
#[derive(Debug, Clone, Copy)]
pub struct Due<'a> {
    /// The request.
    pub request: &'a ContainerRequest,
    /// Whether it is this replica's turn.
    pub is_due: bool,
}

/// Data of an app for containers that are no longer wanted.
#[derive(Debug, Clone, Default)]
pub struct KnownApp {
    /// Whether the app should run or be removed.
    pub intent: Intent,
    /// The highest generation of each replica in the plan.
    pub generations: BTreeMap<ReplicaId, Generation>,
    /// Number of the plan.
    pub plan: u64,
    /// The latest plan that all live hosts have confirmed to have applied.
    pub applied: u64,
    /// Connection draining time by service and spec, if configured.
    pub drains: BTreeMap<(ServiceName, String), Duration>,
    /// Minimum draining time of all the app's services.
    pub drain_min: Duration,
    /// The order to remove the app's volumes, if it has any on this host.
    pub removal: Option<RemovalOrder>,
    /// The app's anonymous volumes that follow their replica to another host, and must stay until they are copied.
    pub managed_volumes: BTreeSet<String>,
}

/// A container to stop.
#[derive(Debug, Clone)]
struct PendingStop {
    since: Moment,
    app: AppName,
    /// The first plan that does not contain the container.
    plan: u64,
    /// Since when the container's endpoint has been removed on all hosts.
    gone: Option<Moment>,
}

/// Creates a complete [`RunReplica`] for a replica or one of its init containers when it is about to start.
pub type Prepare<'p> =
    dyn FnMut(&Desired<'_>, Option<(u32, &Step)>) -> Result<RunReplica, Failure> + 'p;

/// All replicas with their generations that should run on this host.
type DesiredSet<'a> = BTreeMap<(ReplicaId, Generation), &'a Desired<'a>>;

#[derive(Debug, Clone, Default)]
struct Instance {
    failures: u32,
    restarts: u32,
    /// Earliest time of the next attempt.
    next_try: Moment,
    /// Since when the replica's container has been running.
    running_since: Option<Moment>,
    /// Since when the replica has been ready.
    ready_since: Option<Moment>,
    /// Whether the replica's process has passed all checks once, which ends its start period.
    has_passed: bool,
    /// Whether the replica has been ready, and has not crashed right afterwards.
    has_served: bool,
    /// Whether the replica has ever stayed ready for [`STABLE_PERIOD`].
    was_stable: bool,
    /// Whether the last exit of the container was counted as a failure.
    end_counted: bool,
    /// Whether the replica's container was ever seen running or exited.
    ran: bool,
    /// Why the last attempt failed.
    reason: Option<String>,
    /// Progress reported by the current operation.
    progress: Option<Phase>,
    /// Details of the progress.
    detail: Option<String>,
    /// Whether the `post_start` hooks have run after the current start.
    post_start_done: bool,
    /// Whether the `post_start` hooks failed, so the container was stopped.
    post_start_failed: bool,
    /// The replica's exits since it was last stable.
    streak: Option<ExitStreak>,
    /// Time of the next attempt, on both clocks.
    again: Option<(Moment, WallSeconds)>,
    /// The replica was ready before this agent started, and has not been changed since.
    was_ready: bool,
    /// The init container whose failure was counted, by its id in the engine.
    step_counted: Option<String>,
    /// The hold that was last applied. Cleared when the replica runs again.
    held: Option<Held>,
    /// Number of the last completed request, or of the request that was current when its container was created.
    request: u64,
    /// Start of the drain time before a requested restart.
    draining_since: Option<Moment>,
    /// Exit code of the previous process.
    last_exit: Option<i64>,
    /// Start time of the process that a person has stopped with Docker.
    stopped_by_hand: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Replica(ReplicaId, Generation),
    Container(String),
    Object(String),
    /// Removes a volume for `down -v`.
    Volume(String),
    /// Changes the limits of a container.
    Limits(String),
    /// Updates the secrets and configs of a container.
    Files(String),
    /// Sends a signal to a container.
    Signal(String),
    /// Renames a container.
    Name(String),
    /// Fetches the images of a successor.
    Images(PullKey),
}

impl Target {
    fn of(desired: &Desired<'_>) -> Self {
        Self::Replica(desired.assignment.replica.clone(), desired.assignment.generation)
    }
}

#[derive(Debug, Clone)]
struct PendingOperation {
    target: Target,
    starts: bool,
    is_post_start: bool,
    /// The operation starts an exited container.
    restarts: bool,
    /// If the operation succeeds, the replica is no longer stopped or paused.
    releases: bool,
    /// The hash of the spec, if the operation runs a new container.
    spec_hash: Option<String>,
    /// The operation has asked the engine for that container, and can no longer turn back.
    is_committed: bool,
}

/// State of this host's containers and pending operations.
#[derive(Debug, Clone)]
pub struct HostMachine {
    seen: Observation,
    instances: BTreeMap<(ReplicaId, Generation), Instance>,
    busy: BTreeMap<OperationId, PendingOperation>,
    next_operation: u64,
    /// Containers to stop.
    leaving: BTreeMap<String, PendingStop>,
    /// Containers with a higher generation than the plan's.
    ahead: BTreeSet<String>,
    /// Containers of apps that this host does not know.
    unmanaged: BTreeSet<String>,
    /// Terminating containers that were sent SIGKILL.
    killed: BTreeSet<String>,
    /// Containers that muster has stopped or is stopping, with the start time of their process.
    stopped_by_us: BTreeMap<String, i64>,
    /// The highest generation of each replica that had a container here, even if it was removed.
    newest: BTreeMap<ReplicaId, Generation>,
    /// Failed removals: number of consecutive failures, and the earliest time of the next attempt.
    refused: BTreeMap<Target, (u32, Moment)>,
    /// Progress of `down -v`.
    volume_removals: VolumeRemovals,
    /// Containers whose limits could not be changed.
    not_resized: BTreeMap<String, ResizeFailure>,
    /// Containers that do not have the files of their spec yet.
    not_reloaded: BTreeMap<String, ReloadFailure>,
    /// Images of successors.
    pulls: BTreeMap<PullKey, Pull>,
    phases: BTreeMap<(ReplicaId, Generation), (Phase, WallSeconds)>,
    last_ports: status::last_ports::LastPorts,
    /// The last reported status of replicas before this agent started, until they are observed.
    recalled: BTreeMap<(ReplicaId, Generation), ReplicaStatus>,
    health: HealthMachine,
    /// Time of the last event.
    now: Moment,
    /// The earliest time at which a pending action is due.
    deadline: Option<Moment>,
    rng: Rng,
}

impl HostMachine {
    /// Creates the state of a host whose engine has not been observed yet.
    pub fn new(rng: Rng) -> Self {
        // Only used for jitter of probes, so that other random numbers stay the same.
        let health = HealthMachine::new(Rng::new(rng.clone().next_u64()));
        Self {
            health,
            seen: Observation::default(),
            instances: BTreeMap::new(),
            busy: BTreeMap::new(),
            next_operation: 0,
            leaving: BTreeMap::new(),
            ahead: BTreeSet::new(),
            unmanaged: BTreeSet::new(),
            killed: BTreeSet::new(),
            stopped_by_us: BTreeMap::new(),
            newest: BTreeMap::new(),
            refused: BTreeMap::new(),
            volume_removals: VolumeRemovals::default(),
            not_resized: BTreeMap::new(),
            not_reloaded: BTreeMap::new(),
            pulls: BTreeMap::new(),
            phases: BTreeMap::new(),
            last_ports: Default::default(),
            recalled: BTreeMap::new(),
            now: Moment(0),
            deadline: None,
            rng,
        }
    }

    /// Restores the status reported before this agent started.
    pub fn restore_status<'s>(&mut self, reported: impl Iterator<Item = &'s [ReplicaStatus]>) {
        let reported = reported.flatten();
        self.recalled = reported
            .map(|status| ((status.replica.clone(), status.generation), status.clone()))
            .collect();
    }

    /// Returns the health probes that are due.
    pub fn probes(&mut self, now: Moment) -> Vec<Probe> {
        self.health.due(now)
    }

    /// Returns the time of the next [`HostMachine::probes`], unless something else happens first.
    pub fn next_probe(&self) -> Option<Moment> {
        self.health.next_deadline()
    }

    /// Processes the result of a probe. Returns whether it has any effect.
    pub fn handle_answer(&mut self, now: Moment, probe: ProbeId, answer: ProbeResult) -> bool {
        self.health.handle_answer(now, probe, answer)
    }

    /// Returns the time of the next [`HostMachine::reconcile`], unless something else happens first.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.deadline
    }

    /// Returns the last observed state of the engine.
    pub fn seen(&self) -> &Observation {
        &self.seen
    }

    /// Returns the apps whose stopping containers wait until their endpoints are removed on all hosts, with the
    /// required plan.
    pub fn leaving(&self) -> BTreeMap<AppName, u64> {
        let mut plans = BTreeMap::new();
        for leaving in self.leaving.values().filter(|leaving| leaving.gone.is_none()) {
            let plan = plans.entry(leaving.app.clone()).or_insert(leaving.plan);
            *plan = leaving.plan.max(*plan);
        }
        plans
    }

    /// Processes an observation of the engine.
    pub fn handle_observed(&mut self, seen: Observation) {
        let all = seen.containers.iter().chain(&seen.steps);
        let ids: BTreeSet<&String> = all.map(|c| &c.id).collect();
        self.leaving.retain(|id, _| ids.contains(id));
        self.refused.retain(|target, _| match target {
            Target::Container(id) | Target::Name(id) => ids.contains(id),
            Target::Object(_)
            | Target::Volume(_)
            | Target::Replica(..)
            | Target::Limits(_)
            | Target::Files(_)
            | Target::Images(_)
            | Target::Signal(_) => true,
        });
        self.stopped_by_us.retain(|id, _| ids.contains(id));
        self.not_resized.retain(|id, _| ids.contains(id));
        self.not_reloaded.retain(|id, _| ids.contains(id));
        for container in &seen.containers {
            Generation::raise(&mut self.newest, container.replica.clone(), container.generation);
        }
        self.seen = seen;
    }

    /// Processes an operation's progress. [`Phase::Running`] means that it is about to ask the engine for a container.
    pub fn handle_progress(
        &mut self,
        operation: OperationId,
        phase: Phase,
        detail: Option<String>,
    ) {
        let Some(busy) = self.busy.get_mut(&operation) else { return };
        busy.is_committed |= phase == Phase::Running;
        let phase = if busy.is_committed { Phase::Starting } else { phase };
        if let Target::Replica(replica, generation) = busy.target.clone() {
            let instance = self.instances.entry((replica, generation)).or_default();
            (instance.progress, instance.detail) = (Some(phase), detail);
        }
    }

    /// Processes the result of an operation. The engine's state must have been observed afterwards.
    pub fn handle_finished(
        &mut self,
        now: Moment,
        operation: OperationId,
        result: Result<(), Failure>,
    ) {
        let Some(busy) = self.busy.remove(&operation) else { return };
        let (replica, generation) = match busy.target {
            Target::Replica(replica, generation) => (replica, generation),
            Target::Limits(container) => {
                self.handle_resized(&container, result);
                return;
            }
            Target::Files(container) => {
                self.handle_reloaded(&container, result);
                return;
            }
            Target::Images(key) => {
                self.handle_pulled(now, &key, result);
                return;
            }
            Target::Volume(name) => {
                self.volume_removals.failed.extend(result.is_err().then_some(name));
                return;
            }
            // Not retried: the program may have received the signal.
            Target::Signal(_) => return,
            target @ (Target::Container(_) | Target::Object(_) | Target::Name(_)) => {
                if result.is_err() {
                    let failures = self.refused.get(&target).map_or(0, |(failures, _)| *failures);
                    let next_try = now + backoff(failures + 1, &mut self.rng);
                    self.refused.insert(target, (failures + 1, next_try));
                } else {
                    self.refused.remove(&target);
                }
                return;
            }
        };
        let instance = self.instances.entry((replica, generation)).or_default();
        instance.progress = None;
        match result {
            Ok(()) => {
                instance.reason = None;
                instance.held = instance.held.filter(|_| !busy.releases);
            }
            Err(failure) => {
                instance.reason = Some(failure.reason);
                instance.failures += u32::from(!failure.waits);
                instance.next_try = now
                    + if failure.waits {
                        START_RETRY_INTERVAL
                    } else {
                        backoff(instance.failures, &mut self.rng)
                    };
                // Stopping the container is intentional, so its exit does not count as another failure.
                instance.end_counted |= busy.is_post_start || busy.restarts;
                // The container never started, which does not use up an attempt of its restart policy.
                instance.restarts = instance.restarts.saturating_sub(u32::from(busy.restarts));
                if busy.is_post_start {
                    instance.record_exit(now, instance.reason.clone().unwrap_or_default());
                }
                instance.post_start_failed = busy.is_post_start;
            }
        }
        instance.post_start_done |= busy.is_post_start && !instance.post_start_failed;
    }

    /// Returns the operations to run now.
    pub fn reconcile(
        &mut self,
        now: Moment,
        desired: &[Desired<'_>],
        known: &BTreeMap<AppName, KnownApp>,
        prepare: &mut Prepare<'_>,
    ) -> Vec<(OperationId, Operation)> {
        self.deadline = None;
        self.now = now;
        let mut operations = Vec::new();
        let wanted: DesiredSet<'_> = desired.iter().map(|d| (key(d.assignment), d)).collect();
        self.instances.retain(|key, _| wanted.contains_key(key));
        self.recalled.retain(|key, _| wanted.contains_key(key));
        // A plan that removes an app prevents its old generations from returning.
        let runs = |app: &AppName| known.get(app).is_none_or(|known| known.intent == Intent::Run);
        self.newest.retain(|replica, _| runs(&replica.app));
        self.adopt_existing(desired);
        self.remove_orphans(now, &wanted, known, &mut operations);
        // Keep objects that will be removed together with their app once other containers are gone.
        let decided = desired.iter().filter(|item| !item.undecided);
        for item in decided.filter(|item| runs(&item.assignment.replica.app)) {
            self.advance(now, item, &wanted, prepare, &mut operations);
        }
        self.pull_next_images(now, desired, &mut operations);
        self.sync_checks(now, desired);
        self.remove_anonymous_volumes(now, desired, known, &mut operations);
        self.remove_app_volumes(known, &mut operations);
        self.remove_networks(now, known, &mut operations);
        operations
    }

    /// Returns the next operation that brings a replica closer to its desired state.
    fn advance(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        wanted: &DesiredSet<'_>,
        prepare: &mut Prepare<'_>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let instance_key = key(desired.assignment);
        if self.is_busy(&Target::of(desired)) {
            self.escalate_to_kill(desired, out);
            return;
        }
        let container = self.container(desired.assignment).cloned();
        if let Some(container) = &container {
            self.rename(now, desired, container, wanted, out);
        }
        if self.hold(now, desired, container.as_ref(), out) {
            return;
        }
        let has_network = self.network_exists(desired);
        let is_cut_off = container.as_ref().is_some_and(|own| self.has_lost_network(desired, own));
        let is_recreated = self.must_recreate(desired);
        let instance = self.instances.entry(instance_key.clone()).or_default();
        instance.ran |= container.is_some();
        let Some(container) = container else {
            // The container was removed on request, not because it had exited.
            instance.ran &= instance.held.is_none() && !is_recreated;
            let over = desired.assignment.is_over();
            if over || !may_rerun(desired.deployment.restart, instance) {
                return;
            }
            if has_network {
                self.run(now, desired, wanted, prepare, out);
            }
            return;
        };
        if self.reload(now, desired, &container, out) {
            return;
        }
        self.resize(now, desired, &container, out);
        if self.release(now, desired, &container, out)
            || self.execute_request(now, desired, &container, out)
            || self.was_stopped_manually(desired, &container)
        {
            return;
        }
        if has_network && self.has_stale_network(desired, &container) {
            self.begin(Target::of(desired), false, remove(&container), out);
            return;
        }
        let instance = self.instances.entry(instance_key).or_default();
        match &container.state {
            ContainerState::Running if is_cut_off => {
                self.begin(Target::of(desired), true, restart(&container), out);
            }
            ContainerState::Running if needs_post_start(desired, instance) => {
                self.run_post_start(now, desired, &container, out);
            }
            ContainerState::Running => self.supervise(now, desired, &container, out),
            ContainerState::Exited { code, .. } => {
                let code = if instance.post_start_failed { POST_START_EXIT_CODE } else { *code };
                let restarts = instance.restarts;
                instance.last_exit = Some(code);
                if !instance.end_counted {
                    instance.end_counted = true;
                    let uptime = instance.running_since.map(|since| now.since(since));
                    instance.end_process();
                    instance.has_served = instance.was_stable;
                    instance.failures += 1;
                    // As in Docker, a process that has run for a while is restarted at once.
                    let streak = if uptime >= Some(STABLE_PERIOD) { 1 } else { instance.failures };
                    instance.next_try = now + backoff(streak, &mut self.rng);
                    let limit = desired.deployment.container.resources.memory_limit;
                    let why = exit_reasons::exit_reason(&container.state, limit);
                    let why = instance.reason.clone().or(why).unwrap_or_default();
                    instance.record_exit(now, why);
                }
                if !desired.assignment.is_over()
                    && has_network
                    && should_restart(desired.deployment.restart, code, restarts)
                {
                    self.start(now, desired, &container, 1, out);
                }
            }
            ContainerState::Created if has_network => {
                self.start(now, desired, &container, 0, out);
            }
            ContainerState::Dead => {
                if self.in_backoff(now, desired) {
                    return;
                }
                self.begin(Target::of(desired), false, remove(&container), out);
            }
            ContainerState::Created
            | ContainerState::Paused
            | ContainerState::Changing
            | ContainerState::Lost => {}
        }
    }

    fn run(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        wanted: &DesiredSet<'_>,
        prepare: &mut Prepare<'_>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let instance_key = key(desired.assignment);
        // First remove an obsolete generation, as there may only be one writer at a time. A later generation is kept,
        // so that it is never followed by an older generation. If its container no longer exists, the coordinator
        // learns that and assigns a higher generation.
        if self.has_predecessor(desired, wanted)
            || self.newer_than(&instance_key).is_some()
            || self.lacks_devices(desired)
        {
            return;
        }
        let step = match self.next_step(now, desired, out) {
            InitAction::Wait => return,
            InitAction::Step(number, step) => Some((number, step)),
            InitAction::Container => None,
        };
        if self.in_backoff(now, desired) {
            return;
        }
        if self.starts_in_flight() >= STARTS_MAX {
            return;
        }
        let free_name = self.free_name(desired).filter(|_| step.is_none());
        let joins = self.main_of(desired).map(|main| main.id.clone());
        match prepare(desired, step) {
            Ok(run) => {
                let run = RunReplica { usual_name: free_name, joins, ..run };
                let instance = self.instances.entry(instance_key.clone()).or_default();
                // Earlier requests do not apply to a new container.
                instance.held = None;
                instance.request = desired.request.map_or(0, |due| due.request.number);
                self.begin(Target::of(desired), true, Operation::Run(Box::new(run)), out);
            }
            Err(failure) => {
                let instance = self.instances.entry(instance_key).or_default();
                instance.failures += u32::from(!failure.waits);
                instance.reason = Some(failure.reason);
                // Rechecking the cluster state is cheap, so a waiting start retries without backoff.
                let pause = if failure.waits {
                    ACK_RETRY_INTERVAL
                } else {
                    backoff(instance.failures, &mut self.rng)
                };
                instance.next_try = now + pause;
                let next_try = instance.next_try;
                self.wake_at(next_try);
            }
        }
    }

    /// Returns true if another container still has a device assigned to this replica. That container is stopping, and
    /// this host reacts once it has exited.
    fn lacks_devices(&self, desired: &Desired<'_>) -> bool {
        let wanted = desired.devices.iter().copied().flatten().flatten();
        let wanted: BTreeSet<&String> = wanted.collect();
        self.seen.containers.iter().any(|container| {
            let has_exited = matches!(container.state, ContainerState::Exited { .. });
            !has_exited && container.devices.iter().any(|id| wanted.contains(id))
        })
    }

    /// Returns a higher generation that ran here before.
    fn newer_than(&self, key: &(ReplicaId, Generation)) -> Option<Generation> {
        self.newest.get(&key.0).copied().filter(|newest| *newest > key.1)
    }

    /// Starts an existing container. `restarts` is 1 if it ran before. Returns false if the start has to wait.
    fn start(
        &mut self,
        now: Moment,
        desired: &Desired<'_>,
        container: &Container,
        restarts: u32,
        out: &mut Vec<(OperationId, Operation)>,
    ) -> bool {
        if self.in_backoff(now, desired) {
            return false;
        }
        if self.starts_in_flight() >= STARTS_MAX {
            return false;
        }
        let instance = self.instances.entry(key(desired.assignment)).or_default();
        instance.restarts += restarts;
        let secrets = desired.deployment.container.files.iter().filter(|file| file.secret);
        let (container, secrets) = (container.id.clone(), secrets.cloned().collect());
        self.begin(Target::of(desired), true, Operation::Start { container, secrets }, out);
        true
    }

    /// Removes containers of known apps that no plan assigns to this host.
    fn remove_orphans(
        &mut self,
        now: Moment,
        wanted: &DesiredSet<'_>,
        known: &BTreeMap<AppName, KnownApp>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        self.ahead.clear();
        self.unmanaged.clear();
        for container in self.seen.containers.clone() {
            let key = (container.replica.clone(), container.generation);
            if is_desired(wanted, &container) {
                self.leaving.remove(&container.id);
                continue;
            }
            // Keep containers of an unknown app, whose state may not have arrived yet, and those with a higher
            // generation than the plan's, which belong to a plan that has not arrived.
            let Some(app) = known.get(&container.replica.app) else {
                self.unmanaged.insert(container.id.clone());
                continue;
            };
            let planned = app.generations.get(&container.replica);
            if planned.is_some_and(|planned| *planned < container.generation) {
                self.ahead.insert(container.id.clone());
                continue;
            }
            let target = Target::Container(container.id.clone());
            let own = Target::Replica(key.0.clone(), key.1);
            if self.is_busy(&target) || self.is_busy(&own) || self.in_removal_backoff(now, &target)
            {
                continue;
            }
            if !self.may_stop(now, &container, app, wanted) {
                continue;
            }
            if self.busy.len() >= OTHER_OPERATIONS_MAX {
                continue;
            }
            self.begin(target, false, remove(&container), out);
        }
        self.remove_steps(now, wanted, known, out);
    }

    /// Returns true if a container can be stopped because no host sends traffic to it any more.
    fn may_stop(
        &mut self,
        now: Moment,
        container: &Container,
        app: &KnownApp,
        wanted: &DesiredSet<'_>,
    ) -> bool {
        let is_downtime = self.is_awaited_by_successor(container, wanted);
        let serves = container.state == ContainerState::Running && app.intent == Intent::Run;
        let leaving = self.leaving.entry(container.id.clone()).or_insert_with(|| PendingStop {
            since: now,
            app: container.replica.app.clone(),
            plan: app.plan,
            gone: None,
        });
        let limit = leaving.since + ENDPOINT_REMOVAL_TIMEOUT;
        if leaving.gone.is_none() && (!serves || app.applied >= leaving.plan || now >= limit) {
            leaving.gone = Some(now);
        }
        let spec = (container.replica.service.clone(), container.spec_hash.clone());
        let grace = app.drains.get(&spec).copied().unwrap_or_default();
        let grace = if is_downtime { grace } else { grace.max(app.drain_min).max(GRACE_PERIOD) };
        let until = leaving.gone.map(|gone| gone + grace);
        if !serves || until.is_some_and(|until| until <= now) {
            return true;
        }
        // Repeat the request to hosts that have not responded.
        self.wake_at(until.unwrap_or(limit.min(now + ACK_RETRY_INTERVAL)));
        false
    }

    fn has_containers(&self, app: &AppName) -> bool {
        self.seen
            .containers
            .iter()
            .chain(&self.seen.steps)
            .any(|container| container.replica.app == *app)
    }

    /// Starts to remove an object, unless this is already in progress or has just failed.
    fn remove_object(
        &mut self,
        now: Moment,
        target: String,
        operation: Operation,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let target = Target::Object(target);
        if !self.is_busy(&target) && !self.in_removal_backoff(now, &target) {
            self.begin(target, false, operation, out);
        }
    }

    /// Returns true if a replica's next attempt is not due yet, and schedules it.
    fn in_backoff(&mut self, now: Moment, desired: &Desired<'_>) -> bool {
        let next_try = self.instances.get(&key(desired.assignment)).map_or(now, |own| own.next_try);
        if next_try > now {
            self.wake_at(next_try);
        }
        next_try > now
    }

    /// Returns true if the engine recently failed to remove the target; the removal is retried later.
    fn in_removal_backoff(&mut self, now: Moment, target: &Target) -> bool {
        let next_try = self.refused.get(target).map(|(_, next_try)| *next_try);
        let Some(next_try) = next_try.filter(|next_try| *next_try > now) else { return false };
        self.wake_at(next_try);
        true
    }

    fn container(&self, assignment: &Assignment) -> Option<&Container> {
        self.seen.containers.iter().find(|container| {
            container.replica == assignment.replica
                && container.generation == assignment.generation
                && matches_spec(assignment, container)
        })
    }

    fn is_busy(&self, target: &Target) -> bool {
        self.busy.values().any(|busy| busy.target == *target)
    }

    fn starts_in_flight(&self) -> usize {
        self.busy.values().filter(|busy| busy.starts).count()
    }

    fn begin(
        &mut self,
        target: Target,
        starts: bool,
        operation: Operation,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        self.next_operation += 1;
        let id = OperationId(self.next_operation);
        // Pausing does not reset the state of a container.
        let is_pause = matches!(operation, Operation::Pause { .. });
        if let Target::Replica(replica, generation) = &target
            && !is_pause
        {
            Generation::raise(&mut self.newest, replica.clone(), *generation);
            // The status from before the restart no longer applies.
            self.recalled.remove(&(replica.clone(), *generation));
            let instance = self.instances.entry((replica.clone(), *generation)).or_default();
            let stops = matches!(operation, Operation::Stop { .. } | Operation::Signal { .. });
            instance.progress = Some(if stops { Phase::Stopping } else { Phase::Starting });
            instance.end_counted = false;
            instance.post_start_done = false;
            instance.post_start_failed = false;
            instance.was_ready = false;
            instance.end_process();
            if starts {
                instance.step_counted = None;
            }
        }
        self.record_agent_stop(&target, &operation);
        let is_post_start = matches!(operation, Operation::Greet { .. });
        let has_ended = |id: &String| {
            let mut all = self.seen.containers.iter();
            all.any(|container| {
                container.id == *id && matches!(container.state, ContainerState::Exited { .. })
            })
        };
        let restarts =
            matches!(&operation, Operation::Start { container, .. } if has_ended(container));
        let spec_hash =
            if let Operation::Run(run) = &operation { Some(run.spec_hash.clone()) } else { None };
        let (releases, is_committed) = (false, false);
        let pending = PendingOperation {
            target,
            starts,
            is_post_start,
            restarts,
            releases,
            spec_hash,
            is_committed,
        };
        self.busy.insert(id, pending);
        out.push((id, operation));
    }

    fn wake_at(&mut self, at: Moment) {
        self.deadline = Some(self.deadline.map_or(at, |deadline| deadline.min(at)));
    }
}

fn restart(container: &Container) -> Operation {
    Operation::Restart {
        container: container.id.clone(),
        farewell: container.farewell.clone(),
        timeout: None,
    }
}

/// Runs `pre_stop` hooks only in running containers.
fn remove(container: &Container) -> Operation {
    let runs = container.state == ContainerState::Running;
    let farewell = container.farewell.clone().filter(|_| runs);
    Operation::Remove { container: container.id.clone(), farewell }
}

fn is_desired(wanted: &DesiredSet<'_>, container: &Container) -> bool {
    let key = (container.replica.clone(), container.generation);
    wanted.get(&key).is_some_and(|desired| matches_spec(desired.assignment, container))
}

/// Returns true if a container has the spec of an assignment, except for its files.
fn matches_spec(assignment: &Assignment, container: &Container) -> bool {
    let made_from = assignment.reload.as_ref().map(|reload| &reload.made_from);
    container.files_of() == assignment.spec_hash || made_from == Some(&container.spec_hash)
}

fn key(assignment: &Assignment) -> (ReplicaId, Generation) {
    (assignment.replica.clone(), assignment.generation)
}

/// A one-shot replica whose container was removed manually after it ran is not run again.
fn may_rerun(policy: RestartPolicy, instance: &Instance) -> bool {
    policy != RestartPolicy::Never || !instance.ran
}

fn should_restart(policy: RestartPolicy, code: i64, restarts: u32) -> bool {
    match policy {
        RestartPolicy::Always => true,
        RestartPolicy::OnFailure { max_attempts } => {
            code != 0 && max_attempts.is_none_or(|most| restarts < most)
        }
        RestartPolicy::Never => false,
    }
}

#[cfg(test)]
mod tests;
