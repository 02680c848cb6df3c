//! Measures the state that remains in memory and on disk after a year of updates.

use std::path::Path;
use std::time::Duration;

use muster_logic::Delta;
use muster_logic::core::{Core, Effect, Event, Now};
use muster_model::{
    AppName, Moment, RecordKey, Replicas, Revision, SealedRevision, ServiceName, WallSeconds,
};
use muster_swarm::{Durability, Encryption, Store};

use crate::scale::is_converged;
use crate::simulator::apps::shop;
use crate::simulator::invariants::settled;
use crate::simulator::run::SETTLE_TIMEOUT;
use crate::simulator::world::{World, host_id};
use crate::weight::{self, record, statuses, subprocess_args};

const DAY: i64 = 24 * 3600;
/// Updates in a day.
const UPDATES_PER_DAY: usize = 20;

pub(crate) fn app_name(n: usize) -> AppName {
    AppName::new(format!("app-{n}"))
}

/// An app of one service with a network of its own.
pub(crate) fn app(n: usize, replicas: u32, tag: &str) -> Revision {
    let mut revision = Revision { app: app_name(n), ..shop(1, tag) };
    let mut site = revision.deployments[&ServiceName::from("web")].clone();
    site.replicas = Replicas::Count(replicas);
    site.depends_on.clear();
    site.container.resources.memory_reserved = 32 << 20;
    revision.deployments = [(ServiceName::from("site"), site)].into();
    revision.volumes.clear();
    for (key, network) in &mut revision.networks {
        network.name = format!("app-{n}_{key}");
    }
    revision
}

/// Number of records and revisions that a host has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StateSize {
    records: usize,
    revisions: usize,
}

fn state_size(world: &World, host: usize) -> StateSize {
    let all = world.hosts[host].core().state().everything();
    StateSize { records: all.records.len(), revisions: all.revisions.len() }
}

/// Updates all apps daily. Returns a host's state size at the end of each period of `days` days.
pub(crate) fn year(hosts: usize, apps: usize, periods: usize, days: i64) -> Vec<StateSize> {
    let mut world = World::new(1, hosts);
    world
        .wait_for_by(Duration::from_secs(1), SETTLE_TIMEOUT, is_converged)
        .expect("they find each other");
    let mut tag = 0;
    let mut period = || {
        for _ in 0..days {
            tag += 1;
            for n in 0..apps {
                let revision = app(n, 2, &tag.to_string());
                assert!(world.submit(n % hosts, revision, "up"), "it is taken");
            }
            let all = |world: &World| (0..apps).all(|n| settled(world, &app_name(n)));
            let took = world.wait_for_by(Duration::from_secs(2), SETTLE_TIMEOUT, all);
            assert!(took.is_some(), "update {tag} is not done");
            world.hosts.iter_mut().for_each(|host| host.clock_skew += DAY);
        }
        state_size(&world, 0)
    };
    (0..periods).map(|_| period()).collect()
}

/// Hosts that plan an app in turn, as hosts are restarted.
const COORDINATORS: usize = 3;
/// Services per app.
const SERVICES: usize = 5;
/// Plans per update.
const STEPS: u64 = 3;

/// An agent's footprint after a month, in MB.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MonthlyUsage {
    /// What its core adds to the memory of a process.
    pub(crate) memory: f64,
    /// The largest size of its store on disk.
    pub(crate) disk: f64,
}

/// Returns an agent's footprint after each month, at 20 updates a day.
pub(crate) fn monthly_usage(hosts: usize, apps: usize, months: usize) -> Vec<MonthlyUsage> {
    let answers = weight::in_subprocess("weigh_a_year", &format!("{hosts} {apps} {months}"));
    let month = |answer: &String| {
        let (memory, disk) = answer.split_once(' ').expect("two numbers");
        MonthlyUsage { memory: megabytes(memory), disk: megabytes(disk) }
    };
    answers.iter().map(month).collect()
}

fn megabytes(bytes: &str) -> f64 {
    bytes.parse::<f64>().expect("a number") / 1e6
}

/// The measuring subprocess. Feeds updates to one core and its store as if they came from other hosts.
pub(crate) fn measure_year() {
    let [hosts, apps, months] = subprocess_args()[..] else { panic!("three numbers") };
    let before = weight::resident();
    let mut core = weight::populated_core(hosts, apps, SERVICES);
    let folder = tempfile::tempdir().expect("a folder");
    let (store, _) = Store::open(folder.path(), &Encryption::default()).expect("it is empty");
    let mut n = 0;
    for _ in 0..months {
        let mut disk = 0;
        for _ in 0..30 * UPDATES_PER_DAY {
            n += 1;
            update(&mut core, &store, n % apps, n as u64);
            disk = disk.max(size(folder.path()));
        }
        println!("answer {} {disk}", weight::resident() - before);
    }
}

fn size(folder: &Path) -> u64 {
    let files = std::fs::read_dir(folder).expect("it is there");
    files.map(|file| file.expect("a file").metadata().expect("a file").len()).sum()
}

fn update(core: &mut Core, store: &Store, n: usize, number: u64) {
    let name = app_name(n);
    let winner = core.state().winner(&name).expect("the App is there");
    let mut next: Revision = winner.open().expect("we made it");
    next.parents = vec![winner.id().clone()];
    next.sequence += 1;
    for deployment in next.deployments.values_mut() {
        let environment = &mut deployment.container.environment;
        environment.insert("SETTING_0".to_owned(), format!("version {number}"));
    }
    let next = SealedRevision::new(next);
    let mut plan = core.state().plan(&name).expect("it runs").clone();
    for step in 0..STEPS {
        let coordinator = host_id(1 + (n + number as usize / 100) % COORDINATORS);
        plan.seen.insert(plan.coordinator.clone(), plan.number);
        (plan.coordinator, plan.number, plan.revision) =
            (coordinator, plan.number + 1, next.id().clone());
        for assignment in plan.assignments.iter_mut().skip(step as usize).step_by(STEPS as usize) {
            assignment.revision = next.id().clone();
            assignment.generation.0 += 1;
            let hash = next.container_hash(&assignment.replica.service);
            assignment.spec_hash.clone_from(hash.expect("it is in the Revision"));
        }
        let mut records = statuses(&plan);
        records.push(record(plan.coordinator.clone(), RecordKey::Plan(name.clone()), &plan));
        records.iter_mut().for_each(|record| record.version.counter = plan.number);
        let revisions = if step == 0 { vec![next.clone()] } else { Vec::new() };
        let delta = serde_json::to_vec(&Delta { records, revisions }).expect("it is JSON");
        let delta: Delta = serde_json::from_slice(&delta).expect("we wrote it");
        let now =
            Now { moment: Moment(10 + number * STEPS + step), wall: WallSeconds(number * 4320) };
        let mut effects = Vec::new();
        core.handle(now, Event::Learned(Box::new(delta)), &mut effects);
        let writes = effects.into_iter().filter_map(|effect| {
            let Effect::Persist { write, .. } = effect else { return None };
            Some(write)
        });
        store.write(&writes.collect::<Vec<_>>(), Durability::Lazy).expect("it has room");
    }
}
