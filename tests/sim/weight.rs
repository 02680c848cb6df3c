//! Measures a cluster's overhead: the memory of one agent's core in a dedicated process, and idle traffic between
//! hosts.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use muster_logic::Delta;
use muster_logic::core::{Core, Event, Now, Start};
use muster_logic::plan::plan;
use muster_model::{
    AppName, Health, HostId, Moment, Past, Phase, Plan, Record, RecordBody, RecordKey,
    ReplicaStatus, Revision, SealedRevision, ServiceName, Version, WallSeconds,
};

use crate::simulator::apps::shop;
use crate::simulator::run::Run;
use crate::simulator::world::{SimHost, host_id, pool};

/// Environment variable that passes arguments to the subprocess.
const ARGS_VARIABLE: &str = "MUSTER_SIM_ASKED";
/// Services per app.
const SERVICES: usize = 10;
/// Replicas per service.
const REPLICAS: u32 = 2;
/// Minimum payload that every path supports (RFC 9000, 14).
const PACKET_SIZE: u64 = 1200;
/// IP, UDP and QUIC overhead per packet, in bytes.
pub(crate) const PACKET_OVERHEAD: u64 = 20 + 8 + 35;

/// Runs an ignored test in a process of its own. Returns what it prints after `answer `.
pub(crate) fn in_subprocess(test: &str, args: &str) -> Vec<String> {
    let this = std::env::current_exe().expect("it runs");
    let mut child = Command::new(this);
    child.args([test, "--exact", "--ignored", "--nocapture"]).env(ARGS_VARIABLE, args);
    let output = child.output().expect("it starts again");
    let text = String::from_utf8_lossy(&output.stdout);
    let answers = text.lines().filter_map(|line| line.strip_prefix("answer "));
    let answers: Vec<String> = answers.map(str::to_owned).collect();
    assert!(output.status.success() && !answers.is_empty(), "{output:?}");
    answers
}

/// Returns the arguments that the parent process passed to this one.
pub(crate) fn subprocess_args() -> Vec<usize> {
    let args = std::env::var(ARGS_VARIABLE).expect("`in_subprocess` sets it");
    args.split(' ').map(|number| number.parse().expect("a number")).collect()
}

/// Returns the resident bytes that one host's core adds to an otherwise idle process.
pub(crate) fn memory(hosts: usize, services: usize) -> f64 {
    let answer = in_subprocess("weigh_a_core", &format!("{hosts} {services}"));
    answer[0].parse::<f64>().unwrap() / 1e6
}

/// The subprocess of [`memory`]. Prints how much its memory grew.
pub(crate) fn measure_core() {
    let [hosts, services] = subprocess_args()[..] else { panic!("two numbers") };
    let before = resident();
    let core = populated_core(hosts, services / SERVICES, SERVICES);
    let after = resident();
    assert_eq!(core.view().hosts.len(), hosts);
    println!("answer {}", after - before);
}

/// Returns the resident bytes of this process, excluding the binary. The idle agent's baseline already includes its
/// binary, and the test binary is a different one.
pub(crate) fn resident() -> u64 {
    proc_status("RssAnon:")
}

/// Returns a field of the process status in bytes (`proc(5)`, `status`).
pub(crate) fn proc_status(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux has it");
    let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("it has this");
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().unwrap();
    kib * 1024
}

/// Returns a core populated with these numbers of hosts, apps and services per app, as received over the wire.
pub(crate) fn populated_core(hosts: usize, apps: usize, services: usize) -> Core {
    let pool = pool(hosts);
    let now = Now { moment: Moment(1), wall: WallSeconds(0) };
    let me = SimHost::new(0, pool);
    let start = Start {
        peers: (1..hosts).map(|n| (host_id(n), crate::simulator::world::address(n))).collect(),
        ..Start::new(me.id.clone(), pool, me.facts())
    };
    let mut core = Core::new(now, start);
    let records = (1..hosts).map(|n| {
        let mut facts = SimHost::new(n, pool).facts();
        facts.images = (0..30).map(|k| format!("registry.example/team/image-{k}:1.{n}")).collect();
        record(host_id(n), RecordKey::Host, &facts)
    });
    learn(&mut core, Delta { records: records.collect(), revisions: Vec::new() });
    for n in 0..apps {
        let revision = SealedRevision::new(app(n, services));
        let name = revision.app.clone();
        let mut plan = plan(&core.view(), &name, &revision).expect("it has to run");
        let coordinator = host_id(n % (hosts - 1) + 1);
        plan.coordinator = coordinator.clone();
        let mut records = statuses(&plan);
        records.push(record(coordinator, RecordKey::Plan(name), &plan));
        learn(&mut core, Delta { records, revisions: vec![revision] });
    }
    core
}

pub(crate) fn record(owner: HostId, key: RecordKey, body: &impl serde::Serialize) -> Record {
    let body = RecordBody::of(body);
    Record { owner, key, version: Version { epoch: 1, counter: 1 }, body }
}

/// Applies a delta as if it came from another host.
pub(crate) fn learn(core: &mut Core, delta: Delta) {
    let bytes = serde_json::to_vec(&delta).unwrap();
    let delta = serde_json::from_slice(&bytes).unwrap();
    let now = Now { moment: Moment(2), wall: WallSeconds(0) };
    core.handle(now, Event::Learned(Box::new(delta)), &mut Vec::new());
}

/// A typical app: ten variables, a health check, and a volume in every tenth service.
fn app(n: usize, services: usize) -> Revision {
    let mut revision = Revision { app: AppName::new(format!("app-{n}")), ..shop(1, "1") };
    let template = revision.deployments[&ServiceName::from("web")].clone();
    revision.deployments = BTreeMap::new();
    revision.volumes = BTreeMap::new();
    for k in 0..services {
        let mut deployment = template.clone();
        deployment.replicas = muster_model::Replicas::Count(REPLICAS);
        deployment.depends_on = BTreeMap::new();
        let container = &mut deployment.container;
        container.image = format!("registry.example/team/app-{n}-{k}:1.2.3");
        let variable = |v| (format!("SETTING_{v}"), format!("a value of usual length {v}"));
        container.environment = (0..10).map(variable).collect();
        container.health = Some(muster_model::HealthSpec {
            test: Some(vec!["CMD-SHELL".to_owned(), "wget -q -O- localhost:8080/up".to_owned()]),
            ..Default::default()
        });
        revision.deployments.insert(ServiceName::new(format!("service-{k}")), deployment);
    }
    revision
}

/// Returns the replica statuses that a plan's hosts would report.
pub(crate) fn statuses(plan: &Plan) -> Vec<Record> {
    let mut by_host: BTreeMap<HostId, Vec<ReplicaStatus>> = BTreeMap::new();
    for assignment in &plan.assignments {
        let status = ReplicaStatus {
            replica: assignment.replica.clone(),
            generation: assignment.generation,
            spec_hash: assignment.spec_hash.clone(),
            phase: Phase::Running,
            health: Health::Healthy,
            ready: true,
            addresses: BTreeMap::from([("default".into(), [10, 208, 0, 70].into())]),
            restarts: 0,
            failures: 0,
            reason: None,
            container: Some(format!("muster-{}-1", assignment.replica.service)),
            since: WallSeconds(1_800_000_000),
            again: None,
            not_resized: None,
            exit_code: None,
            began: None,
            held: None,
            request: 0,
            own_data: false,
            past: Past::default(),
            pull: None,
            ipv6: BTreeMap::new(),
        };
        by_host.entry(assignment.host.clone()).or_default().push(status);
    }
    let key = || RecordKey::Replicas(plan.app.clone());
    by_host.into_iter().map(|(host, statuses)| record(host, key(), &statuses)).collect()
}

/// Returns the packets and bytes that an idle host sends per second, at 10 % loss.
pub(crate) fn traffic(run: &mut Run) -> (f64, f64) {
    run.world.network.loss = 100;
    run.world.run_for(Duration::from_secs(10));
    run.world.sent = Some(BTreeMap::new());
    let time = Duration::from_secs(30);
    run.world.run_for(time);
    run.world.network.loss = 0;
    let sent = run.world.sent.take().expect("it was set");
    let each = |count: u64| count as f64 / time.as_secs_f64() / run.n_hosts() as f64;
    (each(sent.values().map(|sent| sent.0).sum()), each(sent.values().map(|sent| sent.1).sum()))
}

/// Returns the number of packets for a message of this size.
pub(crate) fn packets(bytes: u64) -> u64 {
    bytes.div_ceil(PACKET_SIZE)
}
