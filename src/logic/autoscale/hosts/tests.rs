//! Requests to a provider, and reactions to its responses.

use std::collections::BTreeSet;

use super::*;
use crate::testing::{Cluster, bind, constraint, deployment, host, host_number, revision, volume};
use muster_model::{
    Deployment, HostFacts, HostWanted, PROVIDER_LABEL, PortMode, Protocol, PublishedPort, Replicas,
};

const PROGRAM: &str = "/etc/muster/provider";

/// A cluster with a provider, and the state that its hosts keep between decisions.
struct Harness {
    cluster: Cluster,
    provider: Provider,
    fleet: Option<Fleet>,
    autoscaler: HostAutoscaler,
    now: Moment,
    /// Number of hosts.
    n_hosts: usize,
}

impl Harness {
    /// Creates a cluster with this many hosts, all of which have the program.
    fn new(n_hosts: usize) -> Self {
        let mut cluster = Cluster::new(n_hosts);
        for index in 1..=n_hosts {
            cluster.change(index, |facts| facts.inventory.provider = Some(PROGRAM.to_owned()));
        }
        let provider = Provider {
            number: 1,
            command: Some(PROGRAM.to_owned()),
            hosts_max: 5,
            ..Provider::default()
        };
        // Host 1 makes the decisions, because it is called first.
        let fleet = Some(Fleet { number: 1, by: Some(host(1)), setting: 1, ..Fleet::default() });
        let (autoscaler, now) = (HostAutoscaler::default(), Moment(1_000));
        Self { cluster, provider, fleet, autoscaler, now, n_hosts }
    }

    /// Like `new`, with a running app of one service.
    fn with(n: usize, service: Deployment) -> Self {
        let mut harness = Self::new(n);
        harness.up(1, service);
        harness
    }

    fn up(&mut self, sequence: u64, service: Deployment) {
        self.cluster.deploy(revision(sequence, &[("web", service)]));
    }

    /// Makes a decision, and applies the resulting state.
    fn tick(&mut self) -> Vec<FleetAction> {
        let (now, fleet) = ((self.now, WallSeconds(7)), self.fleet.clone());
        let (autoscaler, provider) = (&mut self.autoscaler, &self.provider);
        let outcome =
            self.cluster.look(|view| autoscaler.look(view, provider, fleet.as_ref(), now));
        if let Some(fleet) = outcome.fleet {
            self.fleet = Some(fleet);
        }
        for action in &outcome.follow {
            match action {
                FleetAction::Want(of, availability) => {
                    let number = self.now.0;
                    let wanted = HostWanted { number, availability: *availability, labels: None };
                    self.cluster.want(1, host_number(of), wanted);
                }
                FleetAction::Remove(of) => self.cluster.remove(host_number(of)),
                FleetAction::Ask(_) => {}
            }
        }
        outcome.follow
    }

    /// Makes a decision every second for this duration, without responses of the provider. Returns the results.
    fn wait(&mut self, seconds: u64) -> Vec<FleetAction> {
        let mut all = Vec::new();
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            all.extend(self.tick());
        }
        all
    }

    /// Makes a decision every second until a host is to be drained.
    fn until_drained(&mut self) -> HostId {
        for _ in 0..1000 {
            if let Some(FleetAction::Want(host, Availability::Drain)) =
                self.wait(1).into_iter().next()
            {
                assert_eq!(self.stage(), Some(FleetStage::Drain));
                return host;
            }
        }
        panic!("nobody is drained: {:?}", self.fleet());
    }

    /// Returns the replicas that users see as waiting for a new host.
    fn awaited(&self) -> Vec<String> {
        let awaited =
            |view: &ClusterView<'_>| awaited(view, Some(&self.provider), self.fleet.as_ref());
        self.cluster.look(awaited).into_iter().collect()
    }

    fn answer(&mut self, request: &ProviderRequest, reply: Reply) -> Vec<FleetAction> {
        self.autoscaler.answered(request, reply);
        self.tick()
    }

    /// Adds a host that joined as this machine.
    fn join(&mut self, machine: u64, change: impl FnOnce(&mut HostFacts)) -> usize {
        self.n_hosts += 1;
        let n = self.n_hosts;
        self.cluster.add(n, |facts| {
            facts.labels.insert(PROVIDER_LABEL.to_owned(), machine.to_string());
            facts.inventory.provider = Some(PROGRAM.to_owned());
            change(facts);
        });
        n
    }

    fn fleet(&self) -> &Fleet {
        self.fleet.as_ref().unwrap()
    }

    fn decider(&self, fleet: &Fleet) -> Option<HostId> {
        self.cluster.look(|view| decider(view, &self.provider, Some(fleet)).cloned())
    }

    fn problem(&self) -> &str {
        self.fleet().problem.as_deref().unwrap_or_default()
    }

    fn stage(&self) -> Option<FleetStage> {
        self.fleet().step.as_ref().map(|step| step.stage)
    }

    /// Requests a machine, which the provider accepts.
    fn provision(&mut self) -> ProviderRequest {
        let request = only_request(self.wait(90));
        assert_eq!(request.verb, Verb::Add);
        self.answer(&request, accepted());
        assert_eq!(self.stage(), Some(FleetStage::Join));
        request
    }

    /// A third host, added by the provider, runs some replicas of `web`, which is then scaled down to this number.
    fn grow_then_scale(replicas: u32) -> Self {
        let mut harness = Self::with(2, large_replicas(5));
        let request = harness.provision();
        harness.join(request.machine.unwrap(), |_| {});
        harness.wait(5);
        harness.cluster.settle();
        harness.wait(90);
        assert_eq!(harness.fleet().step, None);
        harness.up(2, large_replicas(replicas));
        harness
    }
}

fn accepted() -> Reply {
    Reply::Accepted(BTreeSet::new())
}

fn refused(reason: &str) -> Reply {
    Reply::Refused { reason: reason.to_owned(), retry_after: None }
}

#[track_caller]
fn requests(follow: Vec<FleetAction>) -> Vec<ProviderRequest> {
    let requests = follow.into_iter().filter_map(|action| match action {
        FleetAction::Ask(ask) => Some(*ask),
        FleetAction::Want(..) | FleetAction::Remove(_) => None,
    });
    requests.collect()
}

#[track_caller]
fn only_request(follow: Vec<FleetAction>) -> ProviderRequest {
    let all = requests(follow);
    let [ask] = all.as_slice() else { panic!("one question: {all:?}") };
    ask.clone()
}

/// Returns replicas of which two fit onto a host.
fn large_replicas(replicas: u32) -> Deployment {
    let mut deployment = deployment("web", replicas);
    deployment.container.resources.cpu_reserved_millis = 2000;
    deployment
}

#[test]
fn sustained_lack_of_capacity_requests_one_machine() {
    let mut harness = Harness::with(2, large_replicas(5));
    assert_eq!(harness.awaited(), ["shop/web/5"]);
    assert_eq!(requests(harness.wait(60)), []);
    let request = only_request(harness.wait(600));
    assert_eq!((request.verb, request.machine), (Verb::Add, Some(1)));
    let need = request.need.clone().unwrap();
    assert_eq!((need.replicas, need.largest.cpu_millis), (1, 2000));
    let reason = "`shop/web/5` cannot be scheduled: no suitable host: not enough free CPU";
    assert!(request.reason.starts_with(reason), "{}", request.reason);
    // The provider accepted the request, so nothing more is requested until the machine joins.
    harness.answer(&request, accepted());
    assert_eq!(requests(harness.wait(500)), []);
    harness.join(1, |_| {});
    harness.tick();
    assert_eq!(harness.stage(), None);
    harness.cluster.settle();
    assert_eq!(requests(harness.wait(600)), []);
    assert!(harness.fleet().unused.is_empty(), "it is in use");
}

#[test]
fn no_machine_is_requested_if_it_would_not_help() {
    #[track_caller]
    fn check(case: &str, change: impl FnOnce(&mut Deployment)) {
        let mut service = large_replicas(1);
        change(&mut service);
        let mut harness = Harness::with(2, service);
        assert!(!harness.cluster.current().waiting.is_empty(), "{case}: nothing waits");
        assert_eq!(harness.awaited(), [""; 0], "{case}");
        assert_eq!(requests(harness.wait(3600)), [], "{case}");
        assert_eq!(harness.problem(), "");
    }
    check("no host has the label", |deployment| {
        deployment.placement.constraints.push(constraint("node.labels.disk", "ssd"));
    });
    check("a host that there is not", |deployment| {
        deployment.placement.constraints.push(constraint("node.hostname", "elsewhere"));
    });
    check("another platform", |deployment| {
        deployment.placement.platform = Some("linux/arm64".to_owned())
    });
    check("a generic resource", |deployment| {
        deployment.placement.resources.insert("zigbee".to_owned(), 1);
    });
    check("data on one host, which is full", |deployment| {
        deployment.replicas = Replicas::Count(3);
        deployment.container.mounts.push(volume("data"));
    });
    check("a file of one host, which is full", |deployment| {
        deployment.replicas = Replicas::Count(3);
        deployment.container.mounts.push(bind("/srv"));
    });
}

#[test]
fn replica_pinned_to_a_full_host_requests_no_machine() {
    // All rejections are caused by missing resources, but another host would not help, either.
    let mut service = large_replicas(3);
    service.placement.constraints.push(constraint("node.hostname", "name1"));
    let mut harness = Harness::with(1, service);
    assert!(!harness.cluster.current().waiting.is_empty());
    assert_eq!(requests(harness.wait(600)), []);
}

#[test]
fn request_includes_required_labels() {
    let mut service = large_replicas(5);
    service.placement.constraints.push(constraint("node.labels.disk", "ssd"));
    let mut harness = Harness::new(2);
    for index in 1..=2 {
        harness.cluster.set_label(index, "disk", "ssd");
    }
    harness.up(1, service);
    let request = only_request(harness.wait(90));
    assert_eq!(request.need.unwrap().labels["disk"], "ssd");
}

#[test]
fn refusals_double_the_backoff_up_to_30_minutes() {
    let mut harness = Harness::with(2, large_replicas(5));
    let mut request = only_request(harness.wait(90));
    let mut pauses = Vec::new();
    for _ in 0..9 {
        let start = harness.now;
        harness.answer(&request, refused("no machines left"));
        assert_eq!(harness.problem(), "the provider refused: no machines left");
        request = loop {
            let mut next = requests(harness.wait(1));
            if let Some(next) = next.pop() {
                break next;
            }
            assert!(harness.now.since(start) < Duration::from_secs(4000));
        };
        pauses.push(harness.now.since(start).as_secs());
        assert_eq!(request.machine, Some(1), "nothing was made under that number");
    }
    assert_eq!(pauses, [30, 60, 120, 240, 480, 960, 1800, 1800, 1800]);
    assert!(harness.fleet().decisions.len() <= FLEET_DECISIONS);
    // After a change of the settings, it is tried immediately.
    harness.answer(&request, refused("no machines left"));
    harness.provider.number += 1;
    assert_eq!(only_request(harness.wait(2)).verb, Verb::Add);
}

#[test]
fn retry_after_is_capped_at_30_minutes() {
    let mut harness = Harness::with(2, large_replicas(5));
    let request = only_request(harness.wait(90));
    let retry_after = Some(Duration::from_secs(u64::MAX / 2));
    harness.answer(&request, Reply::Refused { reason: "later".to_owned(), retry_after });
    assert_eq!(requests(harness.wait(1799)), []);
    assert_eq!(only_request(harness.wait(2)).verb, Verb::Add);
}

#[test]
fn machine_that_never_joins_is_released_and_replaced() {
    let mut harness = Harness::with(2, large_replicas(5));
    harness.provision();
    assert_eq!(requests(harness.wait(600)), []);
    assert_eq!(harness.problem(), "machine 1 did not join within 600 s");
    let back = only_request(harness.wait(31));
    assert_eq!((back.verb, back.machine, &back.host), (Verb::Remove, Some(1), &None));
    harness.answer(&back, accepted());
    assert!(harness.fleet().open.is_empty());
    let again = only_request(harness.wait(120));
    assert_eq!((again.verb, again.machine), (Verb::Add, Some(2)));
}

#[test]
fn ambiguous_reply_counts_as_a_machine_until_released() {
    let mut harness = Harness::with(2, large_replicas(5));
    let request = only_request(harness.wait(90));
    harness.answer(&request, Reply::Unclear("no answer".to_owned()));
    assert_eq!(harness.fleet().open, BTreeSet::from([1]));
    let back = only_request(harness.wait(31));
    assert_eq!((back.verb, back.machine), (Verb::Remove, Some(1)));
}

#[test]
fn dead_host_blocks_releases_and_pending_machines_cap_at_three() {
    let mut harness = Harness::with(4, large_replicas(9));
    harness.provider.hosts_max = 100;
    harness.cluster.kill(4);
    for machine in 1..=3 {
        let request = only_request(harness.wait(3600));
        assert_eq!((request.verb, request.machine), (Verb::Add, Some(machine)));
        harness.answer(&request, Reply::Unclear("no answer".to_owned()));
    }
    assert_eq!(requests(harness.wait(7200)), []);
    assert!(harness.problem().contains("3 machines have not joined"), "{}", harness.problem());
    harness.cluster.revive(4);
    assert_eq!(only_request(harness.wait(10)).verb, Verb::Remove);
}

#[test]
fn no_scale_up_when_half_the_hosts_are_dead() {
    let mut harness = Harness::with(2, large_replicas(5));
    harness.cluster.kill(2);
    assert_eq!(requests(harness.wait(3600)), []);
    let message = "1 of 2 hosts are not responding, possibly because of a network failure";
    assert!(harness.problem().contains(message), "{}", harness.problem());
}

#[test]
fn host_count_never_exceeds_the_maximum() {
    let mut harness = Harness::with(2, large_replicas(5));
    harness.provider.hosts_max = 2;
    assert_eq!(requests(harness.wait(3600)), []);
    let message = "there are already 2 hosts, and the maximum is 2";
    assert!(harness.problem().contains(message), "{}", harness.problem());
    // There are enough resources now, so the problem is resolved.
    harness.up(2, large_replicas(4));
    harness.tick();
    assert_eq!(harness.problem(), "");
}

#[test]
fn host_count_below_the_minimum_scales_up() {
    let mut harness = Harness::new(2);
    harness.provider.hosts_min = 3;
    let request = only_request(harness.wait(90));
    assert_eq!(request.reason, "2 hosts are alive, but at least 3 are required");
    harness.answer(&request, accepted());
    harness.join(1, |_| {});
    harness.tick();
    // It is empty but still needed.
    assert_eq!(harness.wait(3600), []);
}

#[test]
fn undersized_machine_is_not_requested_twice() {
    let mut harness = Harness::new(2);
    harness.up(1, large_replicas(4));
    let mut large = deployment("web", 1);
    large.container.resources.cpu_reserved_millis = 8000;
    harness.up(2, large);
    harness.provision();
    let small = harness.join(1, |_| {});
    harness.tick();
    let message = "does not have enough resources for shop/web: not adding another machine";
    assert!(harness.problem().contains(message), "{}", harness.problem());
    harness.cluster.settle();
    // It is useless and is removed.
    let request = only_request(harness.wait(900));
    assert_eq!((request.verb, request.host.unwrap().0), (Verb::Remove, host(small)));
    // Another revision is tried again.
    let mut larger = deployment("web", 1);
    larger.container.resources.cpu_reserved_millis = 6000;
    harness.answer(&harness.autoscaler.asked.clone().unwrap(), accepted());
    harness.up(3, larger);
    assert_eq!(only_request(harness.wait(200)).verb, Verb::Add);
}

#[test]
fn port_conflict_on_every_machine_does_not_loop() {
    let mut service = deployment("web", 3);
    let (protocol, mode) = (Protocol::Tcp, PortMode::Host);
    service.ports.push(PublishedPort { host_ip: None, published: 22, target: 22, protocol, mode });
    let mut harness = Harness::with(2, service);
    harness.provision();
    let taken = |facts: &mut HostFacts| {
        facts.inventory.taken_ports.insert((22, Protocol::Tcp));
    };
    harness.join(1, taken);
    harness.tick();
    harness.cluster.settle();
    let request = only_request(harness.wait(1200));
    assert_eq!(request.verb, Verb::Remove, "{:?}", harness.fleet());
    assert!(harness.fleet().futile.contains_key("shop/web"));
    harness.answer(&request, accepted());
    assert_eq!(requests(harness.wait(7200)), []);
}

#[test]
fn empty_host_is_drained_released_and_removed() {
    let mut harness = Harness::grow_then_scale(2);
    assert_eq!(harness.wait(599), [], "it may be of use yet");
    let mut follow = harness.wait(5);
    assert_eq!(follow.remove(0), FleetAction::Want(host(3), Availability::Drain));
    let request = only_request(follow);
    assert_eq!((request.verb, request.machine), (Verb::Remove, Some(1)));
    assert_eq!(request.host, Some((host(3), "name3".to_owned())));
    assert_eq!(harness.answer(&request, accepted()), [FleetAction::Remove(host(3))]);
    assert_eq!(harness.fleet().step, None);
    // Existing hosts do not belong to the provider.
    assert_eq!(harness.wait(3600), []);
}

#[test]
fn manually_added_hosts_are_removed_only_if_allowed() {
    let mut harness = Harness::with(3, large_replicas(1));
    let used = harness.cluster.current().assignments[0].host.clone();
    assert_eq!(harness.wait(3600), []);
    harness.provider.any_host = true;
    let request = only_request(harness.wait(700));
    let (gone, _) = request.host.clone().unwrap();
    assert!(gone != used && gone != host(1), "not one that is in use, nor the one that decides");
    assert_eq!(request.machine, None);
}

#[test]
fn host_with_data_is_never_released() {
    let mut harness = Harness::grow_then_scale(2);
    harness.cluster.add_volume(3, "shop_data");
    assert_eq!(harness.wait(3600), []);
}

#[test]
fn drain_is_cancelled_if_the_host_is_needed() {
    let mut harness = Harness::grow_then_scale(2);
    assert_eq!(harness.until_drained(), host(3));
    harness.up(3, large_replicas(5));
    assert_eq!(harness.wait(1), [FleetAction::Want(host(3), Availability::Active)]);
    assert_eq!(harness.stage(), None);
}

#[test]
fn manual_host_settings_take_precedence() {
    let mut harness = Harness::grow_then_scale(2);
    harness.until_drained();
    let number = harness.now.0 + 1;
    let availability = Availability::Active;
    harness.cluster.want(2, 3, HostWanted { number, availability, labels: None });
    assert_eq!(harness.tick(), []);
    assert_eq!(harness.stage(), None);
    let last = &harness.fleet().decisions.last().unwrap().what;
    assert_eq!(last, "`name3` was reactivated by a user and stays");
}

#[test]
fn new_decider_retries_with_the_same_key() {
    let mut harness = Harness::with(2, large_replicas(5));
    let request = only_request(harness.wait(90));
    // The other host made decisions before, and died after writing this.
    let fleet = Fleet { number: 40, by: Some(host(2)), ..harness.fleet().clone() };
    harness.fleet = Some(fleet);
    assert_eq!(harness.wait(10), [], "it lives");
    harness.cluster.change(2, |facts| facts.inventory.provider = None);
    let again = only_request(harness.wait(120));
    assert_eq!((again.verb, again.machine), (request.verb, request.machine));
    // A response to an earlier request is ignored after another host takes over.
    let earlier = ProviderRequest { reason: "another".to_owned(), ..again };
    harness.autoscaler.answered(&earlier, accepted());
    harness.tick();
    assert_eq!(harness.stage(), Some(FleetStage::Add));
}

#[test]
fn joined_machine_is_not_requested_again() {
    let mut harness = Harness::with(2, large_replicas(5));
    only_request(harness.wait(90));
    harness.join(1, |_| {});
    harness.fleet.as_mut().unwrap().number = 40;
    harness.fleet.as_mut().unwrap().by = Some(host(1));
    assert_eq!(requests(harness.wait(1)), []);
    assert_eq!(harness.stage(), None);
    assert_eq!(harness.fleet().machines, 1);
}

#[test]
fn host_without_the_provider_program_does_not_decide() {
    let mut harness = Harness::with(2, large_replicas(5));
    harness.cluster.change(1, |facts| facts.inventory.provider = None);
    assert_eq!(harness.decider(harness.fleet()), Some(host(2)));
    assert_eq!(harness.wait(600), []);
    harness.cluster.change(2, |facts| facts.inventory.provider = Some("/bin/other".to_owned()));
    assert_eq!(harness.decider(harness.fleet()), None);
}

#[test]
fn provisioned_decider_yields_to_a_permanent_host_when_idle() {
    let mut harness = Harness::grow_then_scale(2);
    let step = FleetStep {
        stage: FleetStage::Join,
        machine: Some(2),
        host: None,
        need: None,
        reason: String::new(),
    };
    let mut fleet = Fleet { by: Some(host(3)), step: Some(step), ..harness.fleet().clone() };
    assert_eq!(harness.decider(&fleet), Some(host(3)));
    fleet.step = None;
    let next = harness.decider(&fleet);
    assert!(next == Some(host(1)) || next == Some(host(2)), "{next:?}");
    fleet.by = Some(host(2));
    assert_eq!(harness.decider(&fleet), Some(host(2)));
    harness.cluster.change(1, |facts| facts.inventory.provider = None);
    harness.cluster.kill(2);
    assert_eq!(harness.decider(&fleet), Some(host(3)), "there is no other");
}

#[test]
fn dead_host_unknown_to_the_provider_is_removed() {
    let mut harness = Harness::grow_then_scale(2);
    harness.cluster.kill(3);
    let request = only_request(harness.wait(302));
    assert_eq!(request.verb, Verb::List);
    let listed = Reply::Accepted(BTreeSet::from([1]));
    assert_eq!(harness.answer(&request, listed), [], "it still has it");
    let request = only_request(harness.wait(601));
    let follow = harness.answer(&request, accepted());
    assert_eq!(follow, [FleetAction::Remove(host(3))]);
}

#[test]
fn refused_removal_is_retried_and_the_host_stays_drained() {
    let mut harness = Harness::grow_then_scale(2);
    harness.cluster.report(|_| {});
    let request = only_request(harness.wait(604));
    assert_eq!(request.verb, Verb::Remove);
    harness.answer(&request, refused("busy"));
    assert_eq!(harness.stage(), Some(FleetStage::Remove));
    assert_eq!(requests(harness.wait(29)), []);
    assert_eq!(only_request(harness.wait(2)), request);
}

#[test]
fn unreleased_host_takes_unschedulable_replicas() {
    let mut harness = Harness::grow_then_scale(2);
    harness.cluster.report(|_| {});
    let request = only_request(harness.wait(604));
    harness.answer(&request, refused("busy"));
    harness.up(3, large_replicas(5));
    assert_eq!(harness.wait(1), [FleetAction::Want(host(3), Availability::Active)]);
    assert_eq!(harness.stage(), None);
}

#[test]
fn host_stays_drained_during_removal() {
    let mut harness = Harness::grow_then_scale(2);
    harness.cluster.report(|_| {});
    let request = only_request(harness.wait(604));
    harness.up(3, large_replicas(5));
    assert_eq!(harness.wait(20), []);
    harness.answer(&request, Reply::Unclear("no answer".to_owned()));
    assert_eq!(only_request(harness.wait(40)), request, "it may be half gone");
}

#[test]
fn failed_release_does_not_block_scale_up() {
    let mut harness = Harness::with(2, large_replicas(5));
    harness.provision();
    let back = only_request(harness.wait(631));
    assert_eq!((back.verb, back.machine), (Verb::Remove, Some(1)));
    harness.answer(&back, refused("busy"));
    assert_eq!(harness.problem(), "the provider refused: busy");
    let add = only_request(harness.wait(130));
    assert_eq!((add.verb, add.machine), (Verb::Add, Some(2)));
    harness.answer(&add, refused("none left"));
    let again = only_request(harness.wait(250));
    assert_eq!((again.verb, again.machine), (Verb::Remove, Some(1)));
}

#[test]
fn older_fleet_format_deserializes() {
    let fleet: Fleet =
        serde_json::from_str("{\"number\": 3, \"by\": \"h1\", \"news\": 1}").unwrap();
    assert_eq!((fleet.number, fleet.by), (3, Some(host(1))));
}
