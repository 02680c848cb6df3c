//! Measures planning cost by cluster size: the coordinator's CPU time, and the memory of a dedicated process.

use std::time::Duration;

use muster_logic::core::{Core, Event, Now, Start};
use muster_logic::plan::plan;
use muster_logic::{Delta, MemberUpdate, Message, Probe, ProbeKind};
use muster_model::{
    AppName, HostId, Liveness, Moment, RecordKey, Replicas, Revision, SealedRevision, ServiceName,
    WallSeconds,
};

use crate::simulator::apps::shop;
use crate::simulator::world::{SimHost, address, host_id, pool};
use crate::weight::{in_subprocess, learn, proc_status, record, statuses, subprocess_args};

/// Dimensions of a cluster with one app.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) hosts: usize,
    pub(crate) replicas: u32,
    /// The replicas are divided evenly among this many services.
    pub(crate) services: u32,
}

/// What was measured at one size.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    /// Seconds to compute the first plan, which places all replicas.
    pub(crate) initial: f64,
    /// Seconds to confirm that a plan is still up to date.
    pub(crate) unchanged: f64,
    /// Seconds to compute a plan after 10 % of the hosts have died.
    pub(crate) failover: f64,
    /// Peak memory of the process, in MB.
    pub(crate) memory: f64,
}

impl Cost {
    /// The slowest of the plans, in seconds.
    pub(crate) fn slowest(&self) -> f64 {
        self.initial.max(self.unchanged).max(self.failover)
    }
}

/// Sizes that show how the cost grows, and shapes of the largest one.
pub(crate) const SIZES: [Size; 7] = [
    Size { hosts: 10, replicas: 100, services: 10 },
    Size { hosts: 100, replicas: 1_000, services: 10 },
    Size { hosts: 300, replicas: 3_000, services: 10 },
    Size { hosts: 1_000, replicas: 10_000, services: 10 },
    Size { hosts: 1_000, replicas: 10_000, services: 1 },
    Size { hosts: 1_000, replicas: 10_000, services: 100 },
    Size { hosts: 1_000, replicas: 10_000, services: 1_000 },
];

/// Measures the cost in a subprocess.
pub(crate) fn cost(size: Size) -> Cost {
    let Size { hosts, replicas, services } = size;
    let answer = in_subprocess("plan_of_one_size", &format!("{hosts} {replicas} {services}"));
    let numbers: Vec<f64> = answer[0].split(' ').map(|number| number.parse().unwrap()).collect();
    let [initial, unchanged, failover, memory] = numbers[..] else { panic!("{answer:?}") };
    Cost { initial, unchanged, failover, memory }
}

/// The child of [`cost`].
pub(crate) fn measure_one() {
    let numbers = subprocess_args();
    let (n_hosts, replicas, services) = (numbers[0], numbers[1] as u32, numbers[2] as u32);
    let mut core = hosts(n_hosts);
    let revision = SealedRevision::new(app(replicas, services));
    let name = revision.app.clone();
    let (first, planned) = timed(|| plan(&core.view(), &name, &revision));
    let mut planned = planned.expect("everything is to be placed");
    assert_eq!(planned.assignments.len(), replicas as usize, "{:?}", planned.waiting);
    // Pretend that another host is the coordinator, so that this one merges the plan like any other record.
    planned.coordinator = host_id(1);
    let mut records = statuses(&planned);
    records.push(record(host_id(1), RecordKey::Plan(name.clone()), &planned));
    learn(&mut core, Delta { records, revisions: vec![revision.clone()] });
    let (again, stands) = timed(|| plan(&core.view(), &name, &revision));
    assert!(stands.is_none(), "a Plan that is carried out stands");
    let dead: Vec<HostId> = (1..n_hosts).step_by(10).map(host_id).collect();
    // Removed hosts count as dead immediately.
    let removal = |host: &HostId| record(host_id(2), RecordKey::Removed(host.clone()), &true);
    let records = dead.iter().map(removal).collect();
    learn(&mut core, Delta { records, revisions: Vec::new() });
    let (deaths, moved) = timed(|| plan(&core.view(), &name, &revision));
    let moved = moved.expect("what they had goes elsewhere");
    assert!(moved.assignments.iter().all(|assignment| !dead.contains(&assignment.host)));
    let (first, again, deaths) = (first.as_secs_f64(), again.as_secs_f64(), deaths.as_secs_f64());
    println!("answer {first} {again} {deaths} {}", peak_memory() as f64 / 1e6);
}

/// Measures this thread's CPU time, so that other load on the machine does not affect the result.
pub(crate) fn timed<T>(run: impl FnOnce() -> T) -> (Duration, T) {
    let start = cpu_time();
    let result = run();
    (cpu_time() - start, result)
}

/// Returns this thread's CPU time (`proc(5)`, `schedstat`).
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux has it");
    let nanos = text.split(' ').next().and_then(|nanos| nanos.parse().ok());
    Duration::from_nanos(nanos.expect("it begins with nanoseconds"))
}

/// Returns the peak memory of this process in bytes.
pub(crate) fn peak_memory() -> u64 {
    proc_status("VmHWM:")
}

fn now(moment: u64) -> Now {
    Now { moment: Moment(moment), wall: WallSeconds(0) }
}

/// Returns a core that knows `n` live hosts.
pub(crate) fn hosts(n: usize) -> Core {
    let pool = pool(n);
    let me = SimHost::new(0, pool);
    let start = Start {
        peers: (1..n).map(|n| (host_id(n), address(n))).collect(),
        ..Start::new(me.id.clone(), pool, me.facts())
    };
    let mut core = Core::new(now(1), start);
    let others =
        (1..n).map(|n| record(host_id(n), RecordKey::Host, &SimHost::new(n, pool).facts()));
    let ours = record(host_id(0), RecordKey::Host, &me.facts());
    let records = others.collect();
    learn(&mut core, Delta { records, revisions: Vec::new() });
    // The core writes its own record.
    let facts = ours.body.read().unwrap();
    core.handle(now(2), Event::Facts(facts), &mut Vec::new());
    core.handle(now(2), Event::Observed(Default::default()), &mut Vec::new());
    let alive = |n| MemberUpdate {
        host: host_id(n),
        address: address(n),
        incarnation: 1,
        liveness: Liveness::Alive,
    };
    let news = (1..n).map(alive).collect();
    let message = Message::Probe(Probe { kind: ProbeKind::Ping, sequence: 1, news });
    let event = Event::Received { from: host_id(1), address: address(1), message };
    core.handle(now(2), event, &mut Vec::new());
    core
}

/// Returns an app whose replicas have small reservations.
fn app(replicas: u32, services: u32) -> Revision {
    let mut revision = Revision { app: AppName::from("large"), ..shop(1, "1") };
    let mut template = revision.deployments[&ServiceName::from("web")].clone();
    template.depends_on.clear();
    template.replicas = Replicas::Count(replicas / services);
    template.container.resources.memory_reserved = 32 << 20;
    template.container.resources.cpu_reserved_millis = 50;
    let one = |n| (ServiceName::new(format!("service-{n}")), template.clone());
    revision.deployments = (0..services).map(one).collect();
    revision.volumes.clear();
    revision
}
