//! Host autoscaling against a fake cloud provider that creates one machine per number, or fails.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::autoscale::hosts::{ProviderRequest, Reply, Verb};
use muster_logic::core::Event;
use muster_model::{HostId, PROVIDER_LABEL, Provider, Resources, Revision};

use crate::simulator::apps::{service_mut, shop};
use crate::simulator::run::Run;
use crate::simulator::world::{SimEvent, World};

const PROGRAM: &str = "/etc/muster/provider";
/// Response time of the provider program.
const RESPONSE_DELAY: Duration = Duration::from_secs(2);
/// How long a machine takes until its agent joins.
const BOOT_DELAY: Duration = Duration::from_secs(20);

/// How the provider responds to requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum ProviderMode {
    /// Fulfils the request.
    #[default]
    Normal,
    /// Rejects the request.
    Reject,
    /// Reports success but does nothing.
    FalseSuccess,
    /// Returns unparsable output.
    InvalidOutput,
}

/// A requested machine.
#[derive(Debug, Clone, Copy)]
struct Machine {
    /// The host that issued its latest token.
    issuer: usize,
    /// The host that it became.
    host: Option<usize>,
}

/// The fake cloud.
#[derive(Debug, Default)]
pub(crate) struct Cloud {
    /// The provider program, once it is installed on all hosts.
    pub(crate) program: Option<String>,
    mode: ProviderMode,
    machines: BTreeMap<u64, Machine>,
    /// The caller and request of each call.
    calls: Vec<(usize, Verb, Option<u64>)>,
}

impl Cloud {
    fn n_calls(&self, verb: Verb) -> usize {
        self.calls.iter().filter(|(_, one, _)| *one == verb).count()
    }
}

impl World {
    /// Runs the program on a host.
    pub(crate) fn call_provider(&mut self, host: usize, request: ProviderRequest) {
        self.cloud.calls.push((host, request.verb, request.machine));
        let reply = match (self.cloud.mode, request.verb, request.machine) {
            (ProviderMode::Reject, ..) => {
                Reply::Refused { reason: "no machines left".to_owned(), retry_after: None }
            }
            (ProviderMode::InvalidOutput, ..) => Reply::Unclear("it said NaN".to_owned()),
            (ProviderMode::Normal, Verb::Add, Some(machine)) => {
                let known = self.cloud.machines.entry(machine);
                known.or_insert(Machine { issuer: host, host: None }).issuer = host;
                self.schedule(BOOT_DELAY, SimEvent::Boot { machine });
                Reply::Accepted(BTreeSet::new())
            }
            (ProviderMode::Normal | ProviderMode::FalseSuccess, Verb::Remove, Some(machine)) => {
                let gone = self.cloud.machines.remove(&machine).and_then(|gone| gone.host);
                if let Some(host) = gone {
                    self.power_off(host);
                    // A deliberate shutdown does not count as a fault.
                    self.fault_counts.deaths -= 1;
                }
                Reply::Accepted(BTreeSet::new())
            }
            (ProviderMode::Normal | ProviderMode::FalseSuccess, Verb::Add | Verb::Remove, _) => {
                Reply::Accepted(BTreeSet::new())
            }
            (ProviderMode::Normal | ProviderMode::FalseSuccess, Verb::List, _) => {
                Reply::Accepted(self.cloud.machines.keys().copied().collect())
            }
        };
        self.event_after(host, RESPONSE_DELAY, Event::Provided(Box::new(request), reply));
    }

    /// Boots a machine, which joins once its token's issuer is up.
    pub(crate) fn boot(&mut self, machine: u64) {
        let Some(known) = self.cloud.machines.get(&machine).copied() else { return };
        if known.host.is_some() {
            return;
        }
        if self.hosts[known.issuer].core.is_none() {
            // The script on the machine tries again.
            return self.schedule(Duration::from_secs(1), SimEvent::Boot { machine });
        }
        if let Some(known) = self.cloud.machines.get_mut(&machine) {
            known.host = Some(self.hosts.len());
        }
        self.fault_counts.machines += 1;
        self.admit(known.issuer, |host| {
            host.labels.insert(PROVIDER_LABEL.to_owned(), machine.to_string());
        });
    }
}

/// The shop whose `web` reserves half a host for each replica.
fn heavy_shop(replicas: u32) -> Revision {
    let mut revision = shop(replicas, "1");
    service_mut(&mut revision, "web").container.resources =
        Resources { cpu_reserved_millis: 2000, ..Resources::default() };
    revision
}

/// Returns how many replicas fit on this many hosts.
fn capacity(hosts: usize) -> u32 {
    2 * hosts as u32
}

/// Configures the provider on all hosts, once replicas with reservations are running.
fn setup(run: &mut Run, change: impl FnOnce(&mut Provider)) {
    run.deploy(&heavy_shop(2), "with reservations");
    run.world.cloud.program = Some(PROGRAM.to_owned());
    for host in 0..run.n_hosts() {
        run.world.event(host, Event::Provides(Some(PROGRAM.to_owned())));
    }
    let mut provider = Provider {
        number: 1,
        command: Some(PROGRAM.to_owned()),
        hosts_max: run.n_hosts() as u32 + 4,
        pending_ms: 20_000,
        empty_ms: 120_000,
        pause_ms: 20_000,
        join_ms: 120_000,
        ..Provider::default()
    };
    change(&mut provider);
    let at = run.random_host();
    run.world.event(at, Event::Provider(provider));
}

/// Returns the problem as reported by a running host.
fn problem(run: &Run) -> String {
    let fleets = run.world.running().filter_map(|host| host.core.as_ref()?.state().fleet());
    let last = fleets.max_by_key(|fleet| fleet.number);
    last.and_then(|fleet| fleet.problem.clone()).unwrap_or_default()
}

fn wait_for(run: &mut Run, what: &str, limit: Duration, done: impl FnMut(&World) -> bool) {
    let found = run.world.wait_for(limit, done).is_some();
    assert!(found, "{what}: {:?} {}", run.world.cloud, run.describe());
}

const LONG_TIMEOUT: Duration = Duration::from_secs(900);

/// Replicas do not fit. The host that requests a machine dies at a random time before it joins.
pub(crate) fn scale_up(run: &mut Run) {
    setup(run, |_| {});
    let before = run.n_hosts();
    run.up(&heavy_shop(capacity(before) + 1), "up");
    wait_for(run, "a machine is asked for", LONG_TIMEOUT, |world| {
        world.cloud.n_calls(Verb::Add) > 0
    });
    let (decider, ..) = run.world.cloud.calls[0];
    run.wait_millis(0, 25_000);
    run.world.kill_agent(decider);
    run.world.fault_counts.coordinators_killed += 1;
    // Long enough for others to take over, too short for its replicas to be placed elsewhere.
    run.wait_millis(1_000, 8_000);
    run.world.start_agent(decider);
    run.expect_settled("with a host more");
    assert_eq!(run.world.fault_counts.machines, 1, "one was enough: {:?}", run.world.cloud);
    let numbers = run.world.cloud.calls.iter().filter(|(_, verb, _)| *verb == Verb::Add);
    assert!(numbers.clone().all(|(.., number)| *number == Some(1)), "{:?}", run.world.cloud);
    run.world.run_for(LONG_TIMEOUT);
    assert_eq!(run.world.fault_counts.machines, 1, "{:?}", run.world.cloud);

    run.up(&heavy_shop(2), "scale");
    wait_for(run, "the machine is given back", LONG_TIMEOUT, |world| {
        world.cloud.machines.is_empty()
    });
    run.expect_settled("with the old hosts");
    let gone: Vec<HostId> = run.world.hosts[before..].iter().map(|host| host.id.clone()).collect();
    for host in run.world.running() {
        let core = host.core();
        assert!(gone.iter().all(|id| core.state().is_removed(id)), "{} keeps it", host.name);
    }
    assert_eq!(run.world.running().count(), before, "nobody else was taken back");
}

/// The replica count oscillates around the capacity, faster than hosts are removed.
pub(crate) fn oscillating_load(run: &mut Run) {
    setup(run, |provider| provider.empty_ms = 600_000);
    let (before, period) = (run.n_hosts(), 240.0);
    let middle = f64::from(capacity(before));
    for step in 0..96_u32 {
        let angle = f64::from(step) * 25.0 / period * std::f64::consts::TAU;
        let replicas = (middle + 3.0 * angle.sin()).round() as u32;
        run.up(&heavy_shop(replicas), "scale");
        run.world.run_for(Duration::from_secs(25));
    }
    let machines = run.world.fault_counts.machines;
    assert!((1..=2).contains(&machines), "three more need two hosts: {:?}", run.world.cloud);
    assert_eq!(run.world.cloud.n_calls(Verb::Remove), 0, "it swings still: {:?}", run.world.cloud);
}

/// The provider stays in each failure mode for a long time, and then recovers.
pub(crate) fn provider_fails(run: &mut Run) {
    setup(run, |_| {});
    let before = run.n_hosts();
    run.up(&heavy_shop(capacity(before) + 1), "up");
    for mode in [ProviderMode::Reject, ProviderMode::FalseSuccess, ProviderMode::InvalidOutput] {
        run.world.cloud.mode = mode;
        run.world.cloud.calls.clear();
        run.world.run_for(Duration::from_secs(5400));
        let n_requests = run.world.cloud.calls.len();
        assert!((3..=14).contains(&n_requests), "{mode:?}: asked {n_requests} times in 90 min");
        assert!(!problem(run).is_empty(), "{mode:?}: nobody says why");
    }
    assert_eq!(run.world.fault_counts.machines, 0);
    run.world.cloud.mode = ProviderMode::Normal;
    wait_for(run, "it joins at last", Duration::from_secs(7200), |world| {
        world.fault_counts.machines > 0
    });
    run.expect_settled("with a host more");
    assert_eq!(problem(run), "");
    assert_eq!(run.world.fault_counts.machines, 1, "{:?}", run.world.cloud);
}

/// Both sides of a partition run out of capacity.
pub(crate) fn partition(run: &mut Run) {
    setup(run, |_| {});
    let before = run.n_hosts();
    run.up(&heavy_shop(capacity(before) + 1), "up");
    run.wait_millis(0, 50_000);
    let (a, b) = run.random_split();
    run.world.partition(&a, &b);
    run.wait_millis(5_000, 60_000);
    run.world.network.cut.clear();
    run.world.run_for(LONG_TIMEOUT);
    run.expect_settled("after the heal");
    let running = run.world.running().count();
    let created = run.world.fault_counts.machines as usize;
    assert!(running - before >= 1 && created <= 2, "{:?}", run.world.cloud);
    // The hosts match the cloud's machines, and no needed host was removed.
    let n_hosts =
        run.world.cloud.machines.values().filter(|machine| machine.host.is_some()).count();
    assert_eq!(running - before, n_hosts, "{:?}", run.world.cloud);
}
