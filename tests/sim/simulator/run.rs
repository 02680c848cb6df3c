//! One simulation run: a running cluster, and the actions and assertions that scenarios use.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_logic::Rng;
use muster_model::{Assignment, Liveness, Revision, WallSeconds};

use super::apps::{shop, shop_name};
use super::fault_counts::FaultCounts;
use super::invariants::{agree, converged, serving, settled};
use super::world::World;

/// Timeout for a cluster to form or recover.
pub(crate) const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

/// Longest time until a service with data runs on another host.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(90);

/// Interval between full checks when the elapsed time is not being measured.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// One run.
pub(crate) struct Run {
    pub(crate) world: World,
    pub(crate) rng: Rng,
}

/// The steps of a run. Panics if an invariant is violated.
pub(crate) type Scenario = fn(&mut Run);

/// Runs a scenario once. Panics, with the seed, if an invariant is violated.
pub(crate) fn run(name: &'static str, scenario: Scenario, seed: u64, hosts: usize) -> FaultCounts {
    let reporter = FailureReporter { name, seed, hosts };
    let mut run = Run::start(seed, hosts);
    scenario(&mut run);
    std::mem::forget(reporter);
    let mut faults = run.world.fault_counts;
    faults.lost = run.world.network.lost;
    faults.duplicated = run.world.network.duplicated;
    faults.reordered = run.world.network.reordered;
    faults.records_lost = run.world.hosts.iter().map(|host| host.disk.lost).sum();
    faults.damaged = run.world.hosts.iter().map(|host| host.disk.damaged).sum();
    faults
}

/// Prints what a core spends on each kind of event: while many replicas come up, and when idle.
pub(crate) fn measure(hosts: usize, replicas: u32) {
    let world = World::new(1, hosts);
    let mut run = Run { world, rng: Rng::new(1) };
    run.world.cpu_time = Some(BTreeMap::new());
    run.settle_hosts();
    run.deploy(&shop(replicas, "1"), "with many replicas");
    print("while they come up", &mut run.world);
    run.world.run_for(Duration::from_secs(20));
    let spent = run.world.cpu_time.iter().flat_map(BTreeMap::values);
    let busy: Duration = spent.map(|(_, spent)| *spent).sum();
    print("idle for 20 s", &mut run.world);
    let share = busy.as_secs_f64() / 20.0 / hosts as f64 * 100.0;
    println!("idle: {share:.3} % of one CPU for a host of {hosts}, {replicas} replicas");
}

fn print(when: &str, world: &mut World) {
    println!("{when}:");
    for (kind, (count, spent)) in world.cpu_time.replace(BTreeMap::new()).unwrap_or_default() {
        println!(
            "  {count:>8} {kind:<10} {:>9.1} us each",
            spent.as_secs_f64() * 1e6 / f64::from(count)
        );
    }
}

/// Prints the failed run when dropped during a panic.
struct FailureReporter {
    name: &'static str,
    seed: u64,
    hosts: usize,
}

impl Drop for FailureReporter {
    fn drop(&mut self) {
        let Self { name, seed, hosts } = self;
        println!("failed: {name} with seed {seed} on {hosts} hosts");
        println!("replay: make sim SEEDS=1 SEED={seed} HOSTS={hosts}");
        println!(
            "    or: MUSTER_SIM_SEEDS=1 MUSTER_SIM_SEED={seed} MUSTER_SIM_HOSTS={hosts} \
             cargo test --test sim {}",
            std::thread::current().name().unwrap_or_default()
        );
    }
}

impl Run {
    /// A cluster that runs the app.
    pub(crate) fn start(seed: u64, hosts: usize) -> Self {
        let world = World::new(seed, hosts);
        let mut run = Self { world, rng: Rng::new(seed ^ 0xfa17) };
        run.settle_hosts();
        run.deploy(&shop(3, "1"), "after the first up");
        run
    }

    pub(crate) fn n_hosts(&self) -> usize {
        self.world.hosts.len()
    }

    /// Returns a random host.
    pub(crate) fn random_host(&mut self) -> usize {
        let n = self.n_hosts() as u64;
        self.rng.below(n) as usize
    }

    /// Returns all hosts in random order.
    pub(crate) fn shuffled(&mut self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.n_hosts()).collect();
        self.rng.shuffle(&mut order);
        order
    }

    /// Splits the hosts into two non-empty groups.
    pub(crate) fn random_split(&mut self) -> (Vec<usize>, Vec<usize>) {
        let mut one = self.shuffled();
        let at = 1 + self.rng.below(self.n_hosts() as u64 - 1) as usize;
        let other = one.split_off(at);
        (one, other)
    }

    pub(crate) fn millis(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(least + self.rng.below(most - least))
    }

    /// Runs for a random time within these bounds, and returns it.
    pub(crate) fn wait_millis(&mut self, least: u64, most: u64) -> Duration {
        let time = self.millis(least, most);
        self.world.run_for(time);
        time
    }

    fn settle_hosts(&mut self) {
        let n = self.n_hosts();
        let limit = self.world.now + SETTLE_TIMEOUT;
        // No host is forgotten here, so skip those that already know all others. With hundreds of hosts, rechecking
        // them would dominate the run time.
        let mut found = 0;
        let all = self.world.run_until(limit, |world| {
            let mut rest = world.running().skip(found);
            let behind = rest.position(|host| {
                let view = host.core.as_ref().map(|core| core.view().hosts.len());
                view != Some(n)
            });
            found += behind.unwrap_or_default();
            behind.is_none()
        });
        assert!(all, "{n} hosts did not find each other");
    }

    /// Submits from a random host until one accepts.
    pub(crate) fn up(&mut self, revision: &Revision, command: &str) {
        for _ in 0..100 {
            let at = self.random_host();
            if self.world.submit(at, revision.clone(), command) {
                return;
            }
            self.world.run_for(Duration::from_millis(200));
        }
        panic!("nobody took `{command}`");
    }

    /// Submits a revision with `up`, and expects the cluster to settle.
    pub(crate) fn deploy(&mut self, revision: &Revision, when: &str) {
        self.apply(revision, "up", when);
    }

    /// Like [`Self::deploy`], for any command.
    pub(crate) fn apply(&mut self, revision: &Revision, command: &str, when: &str) {
        self.up(revision, command);
        self.expect_settled(when);
    }

    /// Runs until `done`, and returns how long it took. After `limit`, panics with `failure` and the state of all hosts.
    pub(crate) fn expect_within(
        &mut self,
        limit: Duration,
        failure: &str,
        done: impl FnMut(&World) -> bool,
    ) -> Duration {
        let took = self.world.wait_for(limit, done);
        took.unwrap_or_else(|| panic!("{failure}: {}", self.describe()))
    }

    /// Waits until a service runs on another host than `from`, and returns how long it took.
    pub(crate) fn expect_failover(&mut self, service: &str, from: usize) -> Duration {
        let has_moved = |world: &World| world.host_of(service).is_some_and(|host| host != from);
        let failure = format!("`{service}` does not run elsewhere");
        self.expect_within(FAILOVER_TIMEOUT, &failure, has_moved)
    }

    pub(crate) fn expect_settled(&mut self, when: &str) {
        let app = shop_name();
        for _ in 0..3 {
            let mut planned = None;
            // Look twice, a few seconds apart: a short pause between two steps does not count as settled.
            for _ in 0..2 {
                let done = self
                    .world
                    .wait_for_by(SLOW_POLL_INTERVAL, SETTLE_TIMEOUT, |world| settled(world, &app));
                assert!(done.is_some(), "not settled {when}: {}", self.describe());
                planned = self.plan_number();
                self.world.run_for(Duration::from_secs(4));
            }
            // A host that came back gets its share of replicas a minute later, possibly just now.
            if settled(&self.world, &app) || self.plan_number() == planned {
                break;
            }
        }
        assert!(settled(&self.world, &app), "settled did not last {when}: {}", self.describe());
        let agreed = self.world.wait_for(Duration::from_secs(5), agree).is_some();
        assert!(agreed, "the hosts hold different things {when}: {}", self.describe());
        converged(&self.world, &app);
    }

    fn plan_number(&self) -> Option<u64> {
        self.world.plan().map(|plan| plan.number)
    }

    /// Expects the cluster to settle while a removed host's agent still runs. The others ignore it.
    pub(crate) fn expect_settled_except(&mut self, removed: usize, when: &str) {
        let core = self.world.hosts[removed].core.take();
        self.expect_settled(when);
        self.world.hosts[removed].core = core;
    }

    /// Asserts that all hosts converge within 5 s of virtual time after a partition heals.
    pub(crate) fn expect_agreement(&mut self, when: &str) {
        let limit = Duration::from_secs(if self.n_hosts() > 10 { 8 } else { 5 });
        let took = self.expect_within(limit, &format!("no agreement {when}"), agree);
        self.world.fault_counts.heal = self.world.fault_counts.heal.max(took);
    }

    /// Runs for `seconds`, and asserts after each second that no host is considered dead.
    #[track_caller]
    pub(crate) fn expect_all_alive(&mut self, seconds: u64, when: &str) {
        for _ in 0..seconds {
            self.world.run_for(Duration::from_secs(1));
            let dead = self.world.declared_dead();
            assert!(dead.is_empty(), "called dead {when}, by whom and who: {dead:?}");
        }
    }

    /// Runs for `time`, and asserts that every running host always sees at least `least` serving `web` replicas.
    pub(crate) fn expect_serving(&mut self, least: u32, time: Duration, when: &str) {
        let (app, limit) = (shop_name(), self.world.now + time);
        let mut found = None;
        let mut last_checked = BTreeMap::new();
        let below = self.world.run_until(limit, |world| {
            found = (0..world.hosts.len()).find(|index| {
                let host = &world.hosts[*index];
                let Some(core) = &host.core else { return false };
                // The result depends only on these.
                let stamp = (host.incarnation, core.state().changes(), core.membership().changes());
                last_checked.insert(*index, stamp) != Some(stamp)
                    && serving(world, *index, &app) < least
            });
            found.is_some()
        });
        if let Some(host) = found.filter(|_| below) {
            let now = serving(&self.world, host, &app);
            let (name, at) = (self.world.hosts[host].name.clone(), self.world.now);
            panic!("{now} serve {when} on {name} at {at:?}: {}", self.describe());
        }
    }

    pub(crate) fn web(&self) -> Vec<Assignment> {
        let plan = self.world.plan().expect("the App has a Plan");
        let web = plan.assignments.iter().filter(|a| a.replica.service.as_str() == "web");
        web.filter(|a| !a.outgoing).cloned().collect()
    }

    /// Kills the agent of some host within `most` milliseconds, and starts it again within 1.5 s.
    pub(crate) fn crash_an_agent(&mut self, most: u64) {
        let victim = self.random_host();
        self.wait_millis(0, most);
        self.world.kill_agent(victim);
        self.wait_millis(0, 1_500);
        self.world.start_agent(victim);
    }

    /// Cuts a host's power, and asserts that all hosts notice, that it gets no traffic, and that its stateless replicas
    /// fail over.
    pub(crate) fn lose_power(&mut self, victim: usize) {
        let id = self.world.hosts[victim].id.clone();
        let wanted = self.web().len();
        self.world.fault_counts.moved += self.web().iter().filter(|a| a.host == id).count() as u64;
        self.world.power_off(victim);
        let died = self.world.now;
        let large = self.n_hosts() > 10;
        let limit = Duration::from_secs(if large { 6 } else { 4 });
        let took = self.expect_within(limit, "not all know of a death", |world| {
            world.cores().all(|core| core.membership().liveness(&id) >= Liveness::Dead)
        });
        self.world.fault_counts.detect = self.world.fault_counts.detect.max(took);
        self.expect_no_traffic_to(victim);
        let elsewhere = |world: &World| {
            world.cores().all(|core| {
                let view = core.view();
                let plan = view.plans.get(&shop_name());
                let assignments = plan.map(|plan| plan.assignments.as_slice()).unwrap_or_default();
                let web = assignments.iter().filter(|a| a.replica.service.as_str() == "web");
                web.filter(|a| a.host != id && view.serves(a)).count() == wanted
            })
        };
        let rest = Duration::from_secs(10).saturating_sub(self.world.now.since(died));
        self.expect_within(rest, "not all run elsewhere", elsewhere);
        let took = self.world.now.since(died);
        self.world.fault_counts.failover = self.world.fault_counts.failover.max(took);
    }

    /// Asserts that no running host routes to a powered-off host if another one is serving.
    fn expect_no_traffic_to(&self, dead: usize) {
        let subnet = self.world.hosts[dead].subnet;
        for host in self.world.running() {
            let (Some(core), Some(network)) = (&host.core, host.network.as_deref()) else {
                continue;
            };
            let view = core.view();
            for item in view.plans.values().flat_map(|plan| &plan.addresses) {
                let endpoints = network.get(&item.address).into_iter().flatten();
                let existing = endpoints.copied().find(|address| subnet.contains(address));
                let mut copies = view.plans.values().flat_map(|plan| plan.copies_of(&item.service));
                let another_serves = copies.any(|a| view.serves(a) && view.reaches(&a.host));
                let existing = existing.filter(|_| another_serves);
                assert_eq!(existing, None, "{} sends packets to a dead host", host.name);
            }
        }
    }

    pub(crate) fn describe(&self) -> String {
        let mut text = format!("at {:?}", self.world.now);
        for host in &self.world.hosts {
            text += &format!("\n{} {} powered={} ", host.name, host.id, host.powered);
            if let Some(core) = &host.core {
                let members = core.membership().members().iter();
                let members: Vec<_> =
                    members.map(|(id, m)| (id.as_str(), m.liveness, m.incarnation)).collect();
                let detail = muster_views::app(core, &shop_name(), WallSeconds(0));
                let plan = core.state().plan(&shop_name());
                text += &format!("members={members:?}\n  plan={plan:?}\n  detail={detail:?}");
            }
            let containers = host.engine.truth(self.world.now);
            let containers = containers.iter().map(|c| {
                format!("\n  {} {} {:?} {:?}", c.replica, c.generation, c.state, c.health)
            });
            text += &containers.collect::<String>();
        }
        text
    }
}
