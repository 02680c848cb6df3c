//! Tests the host machine with a simulated engine.

mod global;
mod hold;
mod hooks;
mod manual_stop;
mod names;
mod pod;
mod pulls;
mod readiness;
mod reload;
mod resize;

use super::*;
use muster_model::testing::{app, deployment, host};
use muster_model::{
    Capacity, ContainerSpec, FileSpec, Health, Limits, Phase, PreStopHooks, ReplicaStatus,
    RevisionId, ServiceName, Size, WallSeconds,
};

fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: app(), service: ServiceName::from("web"), index }
}

fn assignment(index: u32, generation: u64) -> Assignment {
    Assignment {
        replica: replica(index),
        host: host(1),
        generation: Generation(generation),
        revision: RevisionId::from("r"),
        spec_hash: "spec".to_owned(),
        outgoing: false,
        done: false,
        devices: Vec::new(),
        leads: false,
        follows: BTreeMap::new(),
        failed: false,
        reload: None,
        pulls: None,
    }
}

fn container(index: u32, generation: u64, state: ContainerState) -> Container {
    Container {
        id: format!("c{index}.{generation}"),
        name: replica(index).container_name(),
        state,
        image: "web".to_owned(),
        ..muster_model::testing::running(&assignment(index, generation))
    }
}

struct Harness {
    machine: HostMachine,
    now: Moment,
    deployment: Deployment,
    /// Deployment of the service `app`.
    companion: Option<Deployment>,
    desired: Vec<Assignment>,
    /// The generation that only a rival plan has.
    undecided: Option<Generation>,
    known: BTreeMap<AppName, KnownApp>,
    /// Limits of the replicas.
    size: Size,
    /// Ports on which the replicas have to listen.
    ports: BTreeSet<u16>,
    /// Ports on which the replicas' predecessors listened.
    served_ports: BTreeSet<u16>,
    /// Whether the replicas are stopped or paused on request.
    hold: Option<Hold>,
    /// Request to all containers.
    request: Option<ContainerRequest>,
    is_due: bool,
}

impl Harness {
    fn new(wanted: &[Assignment]) -> Self {
        let mut bench = Self {
            machine: HostMachine::new(Rng::new(1)),
            now: Moment(1_000),
            deployment: deployment("web", 1),
            companion: None,
            undecided: None,
            desired: Vec::new(),
            known: BTreeMap::new(),
            size: Size::default(),
            ports: BTreeSet::new(),
            served_ports: BTreeSet::new(),
            hold: None,
            request: None,
            is_due: true,
        };
        bench.want(wanted);
        bench
    }

    /// Lets a container pass its check, and then fail it.
    fn fall_ill(&mut self, container: Container) -> Vec<(OperationId, Operation)> {
        self.observe(&[Container { health: Health::Healthy, ..container.clone() }]);
        self.observe(&[Container { health: Health::Unhealthy, ..container }])
    }

    fn with_policy(policy: RestartPolicy) -> Self {
        let mut bench = Self::new(&[assignment(1, 1)]);
        bench.deployment.restart = policy;
        bench
    }

    fn want(&mut self, wanted: &[Assignment]) {
        self.desired = wanted.to_vec();
        let generations = wanted.iter().map(|a| (a.replica.clone(), a.generation)).collect();
        self.known
            .insert(app(), KnownApp { intent: Intent::Run, generations, ..KnownApp::default() });
    }

    fn desired(&self) -> Vec<Desired<'_>> {
        let deployment_of = |assignment: &Assignment| {
            let companion = self.companion.as_ref();
            let companion = companion.filter(|_| assignment.replica.service.as_str() == "app");
            companion.unwrap_or(&self.deployment)
        };
        let desired = self.desired.iter().map(|assignment| Desired {
            assignment,
            name: usual_name(deployment_of(assignment), &assignment.replica, false),
            deployment: Cow::Borrowed(deployment_of(assignment)),
            networks: BTreeMap::new(),
            devices: Some(assignment.devices.as_slice()),
            size: self.size,
            capacity: Capacity { cpu_millis: 4_000, memory: 8 << 30 },
            ports: self.ports.clone(),
            served_ports: self.served_ports.clone(),
            next: assignment.pulls.as_ref().map(|revision| NextImages {
                revision,
                containers: vec![&self.deployment.container],
            }),
            undecided: self.undecided == Some(assignment.generation),
            hold: self.hold,
            request: self.request.as_ref().map(|request| Due { request, is_due: self.is_due }),
            kept_out: None,
        });
        desired.collect()
    }

    fn set_containers(&mut self, containers: &[Container]) {
        let mut seen = Observation::default();
        seen.set_containers(containers.to_vec());
        self.machine.handle_observed(seen);
    }

    fn observe(&mut self, containers: &[Container]) -> Vec<(OperationId, Operation)> {
        self.set_containers(containers);
        self.step()
    }

    fn step(&mut self) -> Vec<(OperationId, Operation)> {
        let mut machine = self.machine.clone();
        let operations =
            machine.reconcile(self.now, &self.desired(), &self.known, &mut |desired, step| {
                Ok(RunReplica {
                    replica: desired.assignment.replica.clone(),
                    generation: desired.assignment.generation,
                    revision: desired.assignment.revision.clone(),
                    spec_hash: desired.assignment.spec_hash.clone(),
                    name: "name".to_owned(),
                    usual_name: None,
                    joins: None,
                    container: ContainerSpec::default(),
                    networks: Vec::new(),
                    volumes: BTreeMap::new(),
                    data_from: None,
                    continues: Vec::new(),
                    keeps_data: true,
                    resolver: "10.208.0.1".parse().unwrap(),
                    devices: Vec::new(),
                    image_sources: Vec::new(),
                    step: step.map(|(number, _)| number),
                    service_names: BTreeSet::new(),
                })
            });
        self.machine = machine;
        operations
    }

    fn finish(&mut self, operation: OperationId, result: Result<(), &str>) {
        let result = result.map_err(|reason| Failure::from(reason.to_owned()));
        self.machine.handle_finished(self.now, operation, result);
    }

    fn wait(&mut self, millis: u64) {
        self.now = self.now + Duration::from_millis(millis);
    }

    fn statuses(&mut self) -> Vec<ReplicaStatus> {
        let mut machine = self.machine.clone();
        let mut all = machine.statuses(WallSeconds(0), &self.desired());
        all.remove(&app()).expect("it has a replica")
    }

    fn status(&mut self) -> ReplicaStatus {
        self.statuses().remove(0)
    }
}

fn describe(operations: &[(OperationId, Operation)]) -> Vec<String> {
    let one = |(_, operation): &(OperationId, Operation)| match operation {
        Operation::Run(run) => {
            let step = run.step.map(|step| format!(" step {step}")).unwrap_or_default();
            format!("run {}.{}{step}", run.replica.index, run.generation)
        }
        Operation::Pull { containers } => format!("pull {}", containers[0].image),
        Operation::Start { container, secrets: _ } => format!("start {container}"),
        Operation::Greet { container, hooks } => format!("greet {container} {}", hooks.len()),
        Operation::Restart { container, farewell, timeout: _ } => {
            format!("restart {container}{}", describe_pre_stop(farewell.as_ref()))
        }
        Operation::Stop { container, farewell, timeout } => {
            let timeout = timeout.map(|seconds| format!(" in {seconds} s")).unwrap_or_default();
            format!("stop {container}{}{timeout}", describe_pre_stop(farewell.as_ref()))
        }
        Operation::Pause { container, paused: true } => format!("pause {container}"),
        Operation::Pause { container, paused: false } => format!("unpause {container}"),
        Operation::Signal { container, signal } => format!("send {signal} to {container}"),
        Operation::Rename { container, name } => format!("rename {container} to {name}"),
        Operation::Resize { container, to } => {
            let memory = to.memory.map(|memory| (memory.limit, memory.with_swap));
            format!("resize {container} {:?} {memory:?}", to.cpu_millis)
        }
        Operation::Reload { container, files } => {
            format!("reload {container} {} {:?}", files.spec_hash, files.signal.as_deref())
        }
        Operation::Remove { container, farewell } => {
            format!("remove {container}{}", describe_pre_stop(farewell.as_ref()))
        }
        Operation::RemoveNetwork { name } => format!("remove network {name}"),
        Operation::RemoveVolume { name } => format!("remove volume {name}"),
        Operation::SetVolumeAside { name, reason } => format!("set {name} aside: {reason:?}"),
    };
    operations.iter().map(one).collect()
}

fn describe_pre_stop(pre_stop: Option<&PreStopHooks>) -> String {
    pre_stop.map(|pre_stop| format!(" after {}", pre_stop.hooks.len())).unwrap_or_default()
}

const NOTHING: [&str; 0] = [];
const RUNNING: ContainerState = ContainerState::Running;
const EXITED: ContainerState = ContainerState::Exited { code: 1, oom_killed: false };
const DONE: ContainerState = ContainerState::Exited { code: 0, oom_killed: false };

#[test]
fn missing_replica_is_started_once() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    assert_eq!(describe(&bench.observe(&[])), ["run 1.1"]);
    assert_eq!(describe(&bench.step()), NOTHING, "it is under way");
}

#[test]
fn replica_with_mounts_waits_for_predecessor_being_created() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.deployment.container.mounts = vec![muster_model::testing::volume("data")];
    let first = bench.observe(&[])[0].0;
    bench.want(&[assignment(1, 2)]);
    assert_eq!(describe(&bench.step()), NOTHING);
    bench.finish(first, Err("no such image"));
    assert_eq!(describe(&bench.step()), ["run 1.2"]);
}

#[test]
fn waiting_start_does_not_fail_or_back_off() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let mut operations = bench.observe(&[]);
    for _ in 0..10 {
        let waits = Failure::waiting("not mounted".to_owned());
        bench.machine.handle_finished(bench.now, operations[0].0, Err(waits));
        let ReplicaStatus { phase, failures, reason, .. } = bench.status();
        assert_eq!((phase, failures, reason.as_deref()), (Phase::Pending, 0, Some("not mounted")));
        assert_eq!(describe(&bench.step()), NOTHING);
        bench.wait(5_000);
        operations = bench.step();
        assert_eq!(describe(&operations), ["run 1.1"]);
    }
}

#[test]
fn running_containers_are_adopted_without_restart() {
    let mut bench = Harness::new(&[assignment(1, 1), assignment(2, 3)]);
    let containers = [container(1, 1, RUNNING), container(2, 3, RUNNING)];
    assert_eq!(describe(&bench.observe(&containers)), NOTHING);
    assert!(bench.status().ready);
}

#[test]
fn older_generation_is_refused_while_a_newer_one_exists() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let newer = container(1, 2, RUNNING);
    assert_eq!(describe(&bench.observe(&[newer])), NOTHING);
    let reported = bench.statuses().into_iter().find(|status| status.generation == Generation(2));
    assert!(reported.is_some_and(|status| !status.ready), "the coordinator hears of it");
}

#[test]
fn older_generation_is_refused_after_a_newer_one_is_gone() {
    let mut bench = Harness::new(&[assignment(1, 2)]);
    let newer = container(1, 2, RUNNING);
    assert_eq!(describe(&bench.observe(&[newer])), NOTHING);
    // Plans arrive out of order: the one that moved the replica away, then an older one without it.
    bench.want(&[]);
    assert_eq!(describe(&bench.observe(&[])), NOTHING);
    bench.want(&[assignment(1, 1)]);
    assert_eq!(describe(&bench.step()), NOTHING, "an older one never follows it");
    let reported = bench.statuses();
    assert!(
        reported.iter().any(|status| status.generation == Generation(2)),
        "the coordinator hears of it"
    );
    assert!(reported.iter().all(|status| !status.ready && status.reason.is_some()));
    bench.want(&[assignment(1, 3)]);
    assert_eq!(describe(&bench.step()), ["run 1.3"]);
}

#[test]
fn newer_generation_waits_for_removal_of_the_older_one() {
    let mut bench = Harness::new(&[assignment(1, 2)]);
    bench.deployment.replicas = muster_model::Replicas::Count(2);
    let old = container(1, 1, RUNNING);
    assert_eq!(describe(&bench.observe(&[old])), NOTHING, "its traffic ends first");
    bench.wait(700);
    let remove = bench.step();
    assert_eq!(describe(&remove), ["remove c1.1"]);
    bench.wait(100);
    assert_eq!(describe(&bench.observe(&[])), ["run 1.2"]);
}

#[test]
fn only_replica_stops_as_soon_as_no_host_routes_to_it() {
    let mut bench = Harness::new(&[assignment(1, 2)]);
    bench.known.get_mut(&app()).unwrap().plan = 7;
    assert_eq!(describe(&bench.observe(&[container(1, 1, RUNNING)])), NOTHING);
    bench.known.get_mut(&app()).unwrap().applied = 7;
    assert_eq!(describe(&bench.step()), ["remove c1.1"]);
}

#[test]
fn newer_generation_waits_for_an_undecided_predecessor() {
    let mut bench = Harness::new(&[assignment(1, 1), assignment(1, 2)]);
    bench.undecided = Some(Generation(1));
    assert_eq!(describe(&bench.observe(&[container(1, 1, RUNNING)])), NOTHING);
    bench.want(&[assignment(1, 2)]);
    assert_eq!(describe(&bench.observe(&[])), ["run 1.2"]);
}

#[test]
fn outgoing_replica_runs_alongside_its_successor() {
    let old = Assignment { outgoing: true, ..assignment(1, 1) };
    let mut bench = Harness::new(&[old, assignment(1, 2)]);
    let existing = container(1, 1, RUNNING);
    assert_eq!(describe(&bench.observe(&[existing])), ["run 1.2"]);
}

#[test]
fn container_with_another_spec_is_not_adopted() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let other = Container { spec_hash: "other".to_owned(), ..container(1, 1, EXITED) };
    assert_eq!(describe(&bench.observe(&[other])), ["remove c1.1"]);
}

#[test]
fn orphans_are_removed_only_for_known_apps() {
    let mut bench = Harness::new(&[]);
    let mut strange = container(1, 1, EXITED);
    strange.replica.app = AppName::from("unknown");
    strange.id = "strange".to_owned();
    let containers = [container(1, 1, EXITED), strange];
    assert_eq!(describe(&bench.observe(&containers)), ["remove c1.1"]);
}

#[test]
fn restart_backoff_grows_and_resets_after_a_stable_run() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let mut waits = Vec::new();
    for _ in 0..5 {
        assert_eq!(describe(&bench.observe(&[container(1, 1, EXITED)])), NOTHING);
        let next = bench.machine.next_deadline().expect("it waits");
        waits.push(next.since(bench.now).as_millis());
        bench.now = next;
        let started = bench.step();
        assert_eq!(describe(&started), ["start c1.1"]);
        bench.observe(&[container(1, 1, RUNNING)]);
        bench.finish(started[0].0, Ok(()));
        bench.step();
    }
    assert!(waits.is_sorted() && (1_600..=1_760).contains(&waits[4]), "{waits:?}");
    bench.wait(10_000);
    bench.step();
    bench.observe(&[container(1, 1, EXITED)]);
    let next = bench.machine.next_deadline().expect("it waits");
    assert!(next.since(bench.now).as_millis() <= 110);
    assert_eq!(bench.status().restarts, 5);
}

#[test]
fn restart_policies_are_honored() {
    let on_failure = RestartPolicy::OnFailure { max_attempts: None };
    let cases = [
        (RestartPolicy::Always, DONE, true, Phase::Backoff),
        (RestartPolicy::Always, EXITED, true, Phase::Backoff),
        (on_failure, EXITED, true, Phase::Backoff),
        (on_failure, DONE, false, Phase::Completed),
        (RestartPolicy::OnFailure { max_attempts: Some(0) }, EXITED, false, Phase::Failed),
        (RestartPolicy::Never, DONE, false, Phase::Completed),
        (RestartPolicy::Never, EXITED, false, Phase::Failed),
    ];
    for (policy, state, restarts, phase) in cases {
        let mut bench = Harness::with_policy(policy);
        bench.observe(&[container(1, 1, state.clone())]);
        assert_eq!(bench.status().phase, phase, "{policy:?} after {state:?}");
        bench.wait(60_000);
        assert_eq!(bench.step().len(), usize::from(restarts), "{policy:?} after {state:?}");
    }
}

#[test]
fn exited_replica_reports_its_start_time() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    for (state, start) in [(RUNNING, None), (DONE, Some(WallSeconds(5)))] {
        bench.observe(&[Container { started: 5_900_000_000, ..container(1, 1, state) }]);
        assert_eq!(bench.status().began, start);
    }
    bench.observe(&[container(1, 1, DONE)]);
    assert_eq!(bench.status().began, None, "the engine does not know");
}

#[test]
fn one_shot_runs_once_even_when_its_container_is_gone() {
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    bench.observe(&[container(1, 1, DONE)]);
    assert_eq!(describe(&bench.observe(&[])), NOTHING);
    // An agent that did not observe the run knows about it from the plan.
    let done = Assignment { done: true, ..assignment(1, 1) };
    let mut bench = Harness::new(&[done]);
    assert_eq!(describe(&bench.observe(&[])), NOTHING);
    assert_eq!(bench.status().phase, Phase::Completed);
}

#[test]
fn permanent_failure_survives_agent_restart() {
    let failed = Assignment { failed: true, ..assignment(1, 1) };
    for containers in [vec![container(1, 1, EXITED)], Vec::new()] {
        let mut bench = Harness::new(std::slice::from_ref(&failed));
        bench.deployment.restart = RestartPolicy::OnFailure { max_attempts: Some(3) };
        bench.wait(60_000);
        assert_eq!(describe(&bench.observe(&containers)), NOTHING);
        assert_eq!(bench.status().phase, Phase::Failed);
    }
}

#[test]
fn unhealthy_container_is_restarted() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    assert_eq!(describe(&bench.fall_ill(container(1, 1, RUNNING))), ["restart c1.1"]);
    let mut bench = Harness::with_policy(RestartPolicy::Never);
    assert_eq!(describe(&bench.fall_ill(container(1, 1, RUNNING))), NOTHING);
    assert!(!bench.status().ready);
}

#[test]
fn only_running_healthy_replicas_are_ready() {
    let cases = [
        (RUNNING, Health::None, true),
        (RUNNING, Health::Healthy, true),
        (RUNNING, Health::Starting, false),
        (RUNNING, Health::Unhealthy, false),
        (ContainerState::Paused, Health::None, false),
        (ContainerState::Created, Health::None, false),
        (EXITED, Health::None, false),
    ];
    for (state, health, ready) in cases {
        let mut bench = Harness::new(&[assignment(1, 1)]);
        bench.set_containers(&[Container { health, ..container(1, 1, state.clone()) }]);
        assert_eq!(bench.status().ready, ready, "{state:?} {health:?}");
    }
}

#[test]
fn engine_errors_are_retried_with_backoff() {
    let mut bench = Harness::new(&[]);
    let containers = [container(1, 1, EXITED)];
    for least in [100, 200, 400] {
        let remove = bench.observe(&containers);
        assert_eq!(describe(&remove), ["remove c1.1"]);
        bench.finish(remove[0].0, Err("busy"));
        assert_eq!(describe(&bench.observe(&containers)), NOTHING);
        let next = bench.machine.next_deadline().expect("it waits");
        assert!(next.since(bench.now).as_millis() >= least);
        bench.now = next;
    }
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let run = bench.observe(&[]);
    bench.finish(run[0].0, Err("no such image"));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().reason.as_deref(), Some("no such image"));
}

#[test]
fn concurrent_starts_are_limited() {
    let wanted: Vec<Assignment> = (1..=9).map(|index| assignment(index, 1)).collect();
    let mut bench = Harness::new(&wanted);
    assert_eq!(bench.observe(&[]).len(), STARTS_MAX);
}

#[test]
fn app_objects_are_removed_after_its_containers() {
    for (intent, expected) in [
        (Intent::Run, vec![]),
        (Intent::Remove, vec!["remove network n"]),
        (Intent::RemoveWithVolumes, vec!["remove volume v", "remove network n"]),
    ] {
        let mut bench = Harness::new(&[]);
        let removal = Some(RemovalOrder::default());
        bench.known.insert(app(), KnownApp { intent, removal, ..KnownApp::default() });
        let mut seen = Observation {
            containers: vec![container(1, 1, EXITED)],
            steps: Vec::new(),
            networks: vec![("n".to_owned(), app())],
            volumes: vec![("v".to_owned(), app())],
            own_volumes: Vec::new(),
        };
        bench.machine.handle_observed(seen.clone());
        assert_eq!(describe(&bench.step()), ["remove c1.1"]);
        seen.containers.clear();
        bench.machine.handle_observed(seen);
        assert_eq!(describe(&bench.step()), expected, "{intent:?}");
    }
}

#[test]
fn unremovable_network_is_stuck_until_its_app_runs_again() {
    let mut bench = Harness::new(&[]);
    bench.known.insert(app(), KnownApp { intent: Intent::Remove, ..KnownApp::default() });
    let networks = vec![("n".to_owned(), app())];
    bench.machine.handle_observed(Observation { networks, ..Observation::default() });
    for attempt in 1..=8 {
        let removal = bench.step();
        assert_eq!(describe(&removal), ["remove network n"]);
        bench.finish(removal[0].0, Err("has active endpoints"));
        assert_eq!(bench.machine.stuck_networks().contains_key("n"), attempt >= 6);
        bench.wait(60_000);
    }
    bench.want(&[]);
    bench.step();
    assert!(bench.machine.stuck_networks().is_empty());
}

#[test]
fn anonymous_volumes_live_as_long_as_their_replica() {
    let mut bench = Harness::new(&[assignment(1, 2)]);
    let own_volumes = vec![("own".to_owned(), assignment(1, 1).replica)];
    let seen = |containers| Observation {
        containers,
        own_volumes: own_volumes.clone(),
        ..Observation::default()
    };
    bench.machine.handle_observed(seen(vec![container(1, 2, RUNNING)]));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert!(bench.status().own_data);
    bench.want(&[]);
    assert_eq!(describe(&bench.step()), NOTHING, "its container is still here");
    bench.machine.handle_observed(seen(Vec::new()));
    assert_eq!(describe(&bench.step()), ["set own aside: ReplicaLeft"]);
}

#[test]
fn down_without_volumes_sets_anonymous_ones_aside() {
    let mut bench = Harness::new(&[]);
    bench.known.insert(app(), KnownApp { intent: Intent::Remove, ..KnownApp::default() });
    let own_volumes = vec![("own".to_owned(), replica(1))];
    bench.machine.handle_observed(Observation { own_volumes, ..Observation::default() });
    assert_eq!(describe(&bench.step()), ["set own aside: ReplicaLeft"]);
}

/// Returns a host with the volume `v` of an app that was removed with its volumes.
fn removed_with_volumes(order: RemovalOrder, containers: Vec<Container>) -> Harness {
    let mut bench = Harness::new(&[]);
    let (intent, removal) = (Intent::RemoveWithVolumes, Some(order));
    bench.known.insert(app(), KnownApp { intent, removal, ..KnownApp::default() });
    let volumes = vec![("v".to_owned(), app())];
    bench.machine.handle_observed(Observation { containers, volumes, ..Observation::default() });
    bench
}

#[test]
fn down_with_volumes_skips_spared_ones_and_reports_failures() {
    let spared = RemovalOrder { spared: ["v".to_owned()].into(), is_late: false };
    assert_eq!(describe(&removed_with_volumes(spared, Vec::new()).step()), NOTHING);
    let mut bench = removed_with_volumes(RemovalOrder::default(), Vec::new());
    let (id, _) = bench.step()[0];
    bench.machine.handle_finished(Moment(0), id, Err("volume is in use".to_owned().into()));
    assert!(bench.machine.take_failed_removals().iter().eq(["v"]));
}

#[test]
fn late_down_with_volumes_sets_them_aside() {
    let late = RemovalOrder { is_late: true, ..RemovalOrder::default() };
    let mut bench = removed_with_volumes(late.clone(), Vec::new());
    assert_eq!(describe(&bench.step()), ["set v aside: Removed"]);
    // Here the removal is only late because a container was slow to stop.
    let mut bench = removed_with_volumes(RemovalOrder::default(), vec![container(1, 1, EXITED)]);
    assert_eq!(describe(&bench.step()), ["remove c1.1"]);
    bench.known.get_mut(&app()).unwrap().removal = Some(late);
    let seen = Observation { containers: Vec::new(), ..bench.machine.seen().clone() };
    bench.machine.handle_observed(seen);
    assert_eq!(describe(&bench.step()), ["remove volume v"]);
}

#[test]
fn row_32_container_stops_after_endpoint_removal_or_timeout() {
    for answers in [true, false] {
        let mut bench = Harness::new(&[assignment(1, 1)]);
        bench.observe(&[container(1, 1, RUNNING)]);
        bench.want(&[]);
        let known = bench.known.get_mut(&app()).unwrap();
        (known.plan, known.applied) = (7, 6);
        assert_eq!(describe(&bench.step()), NOTHING);
        assert_eq!(bench.machine.leaving(), BTreeMap::from([(app(), 7)]));
        bench.wait(4_900);
        assert_eq!(describe(&bench.step()), NOTHING, "somebody has not answered");
        if answers {
            bench.known.get_mut(&app()).unwrap().applied = 7;
        } else {
            bench.wait(100);
        }
        assert_eq!(describe(&bench.step()), NOTHING, "what is on its way still arrives");
        assert_eq!(bench.machine.leaving(), BTreeMap::new(), "nobody is asked any more");
        bench.wait(699);
        assert_eq!(describe(&bench.step()), NOTHING);
        bench.wait(1);
        assert_eq!(describe(&bench.step()), ["remove c1.1"], "{answers}");
    }
}

#[test]
fn row_32_container_drains_for_the_configured_time() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[container(1, 1, RUNNING)]);
    bench.want(&[]);
    let spec = ("web".into(), "spec".to_owned());
    let drains = BTreeMap::from([(spec, Duration::from_secs(20))]);
    bench.known.get_mut(&app()).unwrap().drains = drains;
    assert_eq!(describe(&bench.step()), NOTHING);
    bench.wait(19_999);
    assert_eq!(describe(&bench.step()), NOTHING);
    bench.wait(1);
    assert_eq!(describe(&bench.step()), ["remove c1.1"]);
}

#[test]
fn row_32_stopped_container_is_removed_immediately() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[container(1, 1, EXITED)]);
    bench.want(&[]);
    bench.known.get_mut(&app()).unwrap().plan = 7;
    assert_eq!(describe(&bench.step()), ["remove c1.1"]);
}

#[test]
fn row_28_oom_kill_is_reported_and_restarts_the_container() {
    const KILLED: ContainerState = ContainerState::Exited { code: 137, oom_killed: true };
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.deployment.container.resources.memory_limit = Some(64 << 20);
    bench.observe(&[container(1, 1, RUNNING)]);
    let mut pauses = Vec::new();
    for _ in 0..4 {
        assert_eq!(describe(&bench.observe(&[container(1, 1, KILLED)])), NOTHING);
        let status = bench.status();
        assert_eq!(status.phase, Phase::Backoff);
        let why = status.reason.unwrap_or_default();
        assert!(why.ends_with("killed: out of memory (limit 64M)"), "{why}");
        let ended_at = bench.now;
        let started = loop {
            bench.wait(10);
            if let [(id, _)] = bench.step().as_slice() {
                break *id;
            }
        };
        pauses.push(bench.now.since(ended_at));
        bench.observe(&[container(1, 1, RUNNING)]);
        bench.finish(started, Ok(()));
    }
    assert!(pauses.is_sorted() && pauses[3] >= pauses[0] * 4, "{pauses:?}");
}

#[test]
fn device_is_reassigned_after_its_occupant_exits() {
    let devices = vec![vec!["GPU-1".to_owned()]];
    let mut bench = Harness::new(&[Assignment { devices, ..assignment(2, 1) }]);
    let occupant = |state| Container {
        devices: BTreeSet::from(["GPU-1".to_owned()]),
        ..container(1, 1, state)
    };
    let runs = |operations: &[(OperationId, Operation)]| {
        operations.iter().any(|(_, operation)| matches!(operation, Operation::Run(_)))
    };
    assert!(!runs(&bench.observe(&[occupant(RUNNING)])));
    assert!(!runs(&bench.observe(&[occupant(ContainerState::Changing)])));
    assert!(runs(&bench.observe(&[occupant(EXITED)])));
}

#[test]
fn row_29_crash_loop_reports_reason_and_retry_time() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[container(1, 1, RUNNING)]);
    let mut lines = Vec::new();
    for _ in 0..5 {
        bench.observe(&[container(1, 1, EXITED)]);
        let status = bench.status();
        assert_eq!(status.phase, Phase::Backoff);
        assert!(status.again.is_some(), "it says when: {status:?}");
        lines.extend(status.reason);
        bench.now = bench.machine.next_deadline().expect("it waits");
        let started = bench.step();
        assert_eq!(describe(&started), ["start c1.1"]);
        bench.wait(20_000 / 5);
        bench.observe(&[container(1, 1, RUNNING)]);
        bench.finish(started[0].0, Ok(()));
        bench.step();
        let status = bench.status();
        assert_eq!(status.again, None, "nothing waits while it runs");
        // A running container does not hide the crash loop.
        let reason = lines.last().filter(|reason| reason.starts_with("crash loop"));
        assert_eq!(status.reason.as_ref(), reason);
    }
    let expected = [
        "exited with code 1",
        "exited with code 1",
        "crash loop: 3 exits in 8 s, exited with code 1",
        "crash loop: 4 exits in 12 s, exited with code 1",
        "crash loop: 5 exits in 17 s, exited with code 1",
    ];
    assert_eq!(lines, expected);
    // After a stable run, the replica is no longer in a crash loop.
    bench.wait(10_000);
    bench.step();
    bench.observe(&[container(1, 1, EXITED)]);
    assert_eq!(bench.status().reason.as_deref(), Some("exited with code 1"));
}

#[test]
fn retry_happens_at_the_reported_time() {
    let on_failure = |n| RestartPolicy::OnFailure { max_attempts: Some(n) };
    let cases = [
        (RestartPolicy::Never, false),
        (on_failure(0), false),
        (on_failure(1), true),
        (RestartPolicy::Always, true),
    ];
    for (policy, expected) in cases {
        let mut bench = Harness::with_policy(policy);
        bench.observe(&[container(1, 1, EXITED)]);
        assert_eq!(bench.status().again.is_some(), expected, "{policy:?}");
        bench.wait(1_000);
        assert_eq!(bench.step().len(), usize::from(expected), "{policy:?}");
    }
}

#[test]
fn rejected_start_does_not_consume_an_attempt() {
    let mut bench = Harness::with_policy(RestartPolicy::OnFailure { max_attempts: Some(1) });
    bench.observe(&[container(1, 1, EXITED)]);
    for n_refused in 1..=3 {
        bench.wait(1_000);
        let start = bench.step();
        assert_eq!(describe(&start), ["start c1.1"], "after {n_refused} tries");
        bench.finish(start[0].0, Err("Docker does not respond"));
        assert_eq!(describe(&bench.step()), NOTHING);
        let status = bench.status();
        assert_eq!(
            (status.phase, status.restarts, status.again.is_some()),
            (Phase::Backoff, 0, true)
        );
        assert_eq!(status.failures, 1 + n_refused, "each counts once");
    }
}

#[test]
fn row_03_containers_restart_when_the_engine_recovers() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.observe(&[container(1, 1, RUNNING)]);
    assert!(bench.status().ready);
    assert_eq!(describe(&bench.observe(&[container(1, 1, ContainerState::Lost)])), NOTHING);
    let status = bench.status();
    assert_eq!((status.phase, status.ready), (Phase::Backoff, false));
    assert_eq!(
        status.reason.as_deref(),
        Some("exited together with Docker, which is not responding")
    );
    bench.observe(&[container(1, 1, EXITED)]);
    bench.wait(200);
    assert_eq!(describe(&bench.step()), ["start c1.1"]);
}

#[test]
fn row_55_start_rewrites_only_secret_files() {
    let file = |target: &str, secret| FileSpec {
        target: target.to_owned(),
        content: "eA==".to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o400,
        secret,
        external: None,
        mount: None,
    };
    let mut bench = Harness::new(&[assignment(1, 1)]);
    bench.deployment.container.files = vec![file("/config", false), file("/secret", true)];
    let operations = bench.observe(&[container(1, 1, ContainerState::Created)]);
    let [(_, Operation::Start { secrets, .. })] = &operations[..] else { panic!("{operations:?}") };
    assert_eq!(*secrets, [file("/secret", true)]);
}
