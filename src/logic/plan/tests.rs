//! Plans for small clusters.

mod dependencies;

use std::collections::{BTreeMap, BTreeSet};

use crate::testing::{
    Cluster, app, bind, constraint, dependency, deployment, host, host_number, n_outgoing,
    revision, revision as revision_of, short, volume,
};
use muster_model::{
    Assignment, Availability, Condition, Dependency, Filter, Generation, HostId, HostWanted,
    Intent, Life, Liveness, Phase, Plan, PortMode, Protocol, PublishedPort, ReplicaStatus,
    Replicas, RestartPolicy, Revision, ServiceName, UpdatePolicy, Waiting,
};

fn web(replicas: u32, image: &str) -> Revision {
    revision(1, &[("web", deployment(image, replicas))])
}

fn at(sequence: u64, revision: Revision) -> Revision {
    Revision { sequence, ..revision }
}

fn hosts(assignments: &[Assignment]) -> BTreeSet<&HostId> {
    assignments.iter().map(|assignment| &assignment.host).collect()
}

fn host_port() -> PublishedPort {
    let (protocol, mode) = (Protocol::Tcp, PortMode::Host);
    PublishedPort { host_ip: None, published: 80, target: 80, protocol, mode }
}

fn with_volume(replicas: u32) -> Revision {
    let mut db = deployment("db:1", replicas);
    db.container.mounts.push(volume("data"));
    revision(1, &[("db", db)])
}

fn with_dependency(condition: Condition, required: bool) -> Revision {
    let mut web = deployment("web:1", 1);
    let dependency = Dependency { condition, required, restart: false };
    web.depends_on.insert(ServiceName::from("db"), dependency);
    let mut db = deployment("db:1", 1);
    if condition == Condition::CompletedSuccessfully {
        db.restart = RestartPolicy::Never;
    }
    revision(1, &[("db", db), ("web", web)])
}

#[test]
fn replicas_spread_one_per_host_and_the_plan_converges() {
    let mut cluster = Cluster::new(3);
    let plan = cluster.deploy(web(3, "a"));
    assert_eq!(hosts(&plan.assignments).len(), 3, "{:?}", short(&plan));
    assert!(plan.assignments.iter().all(|a| a.generation == Generation(1)));
    assert!(plan.waiting.is_empty());
    assert_eq!(cluster.plan(), None);
}

#[test]
fn scaling_touches_no_other_replica() {
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(web(2, "a"));
    let more = cluster.deploy(at(2, web(4, "a")));
    assert_eq!(short(&more)[..2], short(&before)[..]);
    assert_eq!(more.assignments.len(), 4);
    let less = cluster.deploy(at(3, web(1, "a")));
    assert_eq!(short(&less), short(&before)[..1]);
}

#[test]
fn generation_is_not_reused_after_scale_down_or_removal() {
    let mut cluster = Cluster::running(1, web(2, "a"));
    cluster.deploy(at(2, web(1, "a")));
    cluster.submit(at(3, web(2, "a")));
    assert_eq!(short(&cluster.settle()), ["web/1@h1.g1", "web/2@h1.g2"]);
    cluster.submit(Revision { intent: Intent::Remove, ..revision(4, &[]) });
    let removed = cluster.plan().unwrap();
    assert_eq!((removed.assignments.len(), removed.retired), (0, Generation(2)));
    cluster.report(|_| {});
    cluster.submit(at(5, web(1, "a")));
    assert_eq!(short(&cluster.settle()), ["web/1@h1.g3"]);
}

#[test]
fn update_is_start_first_and_one_at_a_time() {
    let mut cluster = Cluster::running(1, web(2, "a"));
    cluster.submit(at(2, web(2, "b")));
    let first = cluster.plan().unwrap();
    assert_eq!(short(&first), ["-web/1@h1.g1", "web/1@h1.g2", "web/2@h1.g1"]);
    assert_eq!(first.waiting.get("shop/web/2"), Some(&Waiting::RollingUpdate));
    // It is not ready yet, so nothing else happens.
    cluster.report(|status| status.ready = status.generation == Generation(1));
    assert_eq!(cluster.plan(), None);
    cluster.report(|_| {});
    let second = cluster.plan().unwrap();
    assert_eq!(short(&second), ["web/1@h1.g2", "-web/2@h1.g1", "web/2@h1.g2"]);
    assert_eq!(short(&cluster.settle()), ["web/1@h1.g2", "web/2@h1.g2"]);
}

#[test]
fn update_honors_parallelism() {
    for (parallelism, expected) in [(1, 1), (2, 2), (3, 3), (0, 4), (9, 4)] {
        let mut cluster = Cluster::running(2, web(4, "a"));
        let mut next = deployment("b", 4);
        next.update = UpdatePolicy { parallelism, ..UpdatePolicy::default() };
        cluster.submit(revision(2, &[("web", next)]));
        let plan = cluster.plan().unwrap();
        assert_eq!(n_outgoing(&plan), expected, "parallelism {parallelism}: {:?}", short(&plan));
    }
}

#[test]
fn replica_with_exclusive_resources_stops_first() {
    let mut with_port = deployment("a", 1);
    with_port.ports.push(host_port());
    let mut stop_first = deployment("a", 1);
    stop_first.update.start_first = Some(false);
    let mut with_data = deployment("a", 1);
    with_data.container.mounts.push(volume("data"));
    for before in [with_port, stop_first, with_data] {
        let mut cluster = Cluster::running(1, revision(1, &[("web", before.clone())]));
        let mut after = before;
        after.container.image = "b".to_owned();
        cluster.submit(revision(2, &[("web", after)]));
        assert_eq!(short(&cluster.plan().unwrap()), ["web/1@h1.g2"]);
    }
}

#[test]
fn crash_looping_replacement_stalls_the_update() {
    let mut cluster = Cluster::running(1, web(2, "a"));
    cluster.submit(at(2, web(2, "b")));
    cluster.plan().unwrap();
    cluster.report(|status| {
        if status.generation == Generation(2) {
            (status.phase, status.ready, status.restarts) = (Phase::Backoff, false, 3);
        }
    });
    assert_eq!(cluster.plan(), None, "old copies stay");
    // The next revision immediately replaces the broken copy while the old one keeps running.
    cluster.submit(at(3, web(2, "c")));
    let plan = cluster.plan().unwrap();
    assert_eq!(short(&plan), ["-web/1@h1.g1", "web/1@h1.g3", "web/2@h1.g1"]);
}

#[test]
fn replicas_move_off_gone_hosts_but_not_silent_ones() {
    let mut cluster = Cluster::running(3, web(3, "a"));
    cluster.liveness.insert(host(3), Liveness::Suspect);
    assert_eq!(cluster.plan(), None, "suspected");
    cluster.liveness.insert(host(3), Liveness::Dead);
    assert_eq!(cluster.plan(), None, "dead, not given up");
    cluster.kill(3);
    let plan = cluster.plan().unwrap();
    assert!(!hosts(&plan.assignments).contains(&host(3)), "{:?}", short(&plan));
    let moved = plan.assignments.iter().filter(|a| a.generation == Generation(2)).count();
    assert_eq!((plan.assignments.len(), moved), (3, 1));
    cluster.report(|_| {});
    cluster.revive(3);
    // It lost power, so no containers are running there.
    cluster.report(|_| {});
    let plan = cluster.plan().expect("a host that is back gets its share");
    assert_eq!(n_outgoing(&plan), 1, "{:?}", short(&plan));
    assert_eq!(hosts(&cluster.settle().assignments).len(), 3);
    assert_eq!(cluster.plan(), None, "and then it stays so");
}

#[test]
fn data_pins_a_replica_to_a_dead_host() {
    let mut cluster = Cluster::new(3);
    // Host 1 plans, so it must not be the one that dies.
    cluster.drain(1);
    let before = cluster.deploy(with_volume(1));
    let home = before.assignments[0].host.clone();
    let index = host_number(&home);
    cluster.kill(index);
    let plan = cluster.plan().unwrap();
    assert_eq!(short(&plan), short(&before));
    let waiting = &plan.waiting["shop/db/1"];
    let expected =
        Waiting::DataOnDeadHost { data: "shop_data".to_owned(), host: format!("name{index}") };
    assert_eq!(*waiting, expected);
}

#[test]
fn volume_pin_precedes_and_outlives_its_replicas() {
    let mut cluster = Cluster::new(3);
    let mut revision = with_dependency(Condition::Healthy, true);
    let web = revision.deployments.get_mut(&ServiceName::from("web")).unwrap();
    web.container.mounts.push(volume("files"));
    cluster.submit(revision);
    let plan = cluster.plan().unwrap();
    assert!(plan.waiting.contains_key("shop/web/1"));
    let pin = plan.pins["files"].clone();
    cluster.submit(Revision { intent: Intent::Remove, ..revision_of(2, &[]) });
    assert_eq!(cluster.plan().unwrap().pins["files"], pin, "volumes outlive `down`");
    let gone = Revision { intent: Intent::RemoveWithVolumes, ..revision_of(3, &[]) };
    cluster.submit(gone);
    assert!(cluster.plan().unwrap().pins.is_empty());
}

#[test]
fn existing_volume_is_used_on_its_host() {
    let mut cluster = Cluster::new(3);
    cluster.add_volume(2, "shop_data");
    let plan = cluster.deploy(with_volume(2));
    assert_eq!(short(&plan), ["db/1@h2.g1", "db/2@h2.g1"], "all that write it are together");
}

#[test]
fn bind_mounts_pin_to_the_submitting_host() {
    let mut cluster = Cluster::new(3);
    let mut web = deployment("a", 2);
    web.container.mounts.push(bind("/srv/site"));
    let mut from = revision(1, &[("web", web)]);
    from.origin.host = host(3);
    cluster.submit(from);
    assert_eq!(short(&cluster.settle()), ["web/1@h3.g1", "web/2@h3.g1"]);
}

#[test]
fn data_on_two_hosts_is_unschedulable() {
    let mut cluster = Cluster::new(2);
    for (index, volume) in [(1, "shop_a"), (2, "shop_b")] {
        cluster.add_volume(index, volume);
    }
    let mut db = deployment("db", 1);
    db.container.mounts.extend([volume("a"), volume("b")]);
    cluster.submit(revision(1, &[("db", db)]));
    let plan = cluster.plan().unwrap();
    let rejected = [(Filter::Data, 2)].into();
    let hosts = [(Filter::Data, vec!["name1".to_owned(), "name2".to_owned()])].into();
    assert_eq!(plan.waiting["shop/db/1"], Waiting::NoHostFits { rejected, hosts });
}

#[test]
fn dependent_waits_until_the_condition_is_met() {
    let cases = [
        (Condition::Started, Phase::Running, false, true),
        (Condition::Started, Phase::Starting, false, false),
        (Condition::Healthy, Phase::Running, true, true),
        (Condition::Healthy, Phase::Running, false, false),
        (Condition::CompletedSuccessfully, Phase::Completed, false, true),
        (Condition::CompletedSuccessfully, Phase::Running, true, false),
        (Condition::CompletedSuccessfully, Phase::Failed, false, false),
    ];
    for (condition, phase, ready, met) in cases {
        let mut cluster = Cluster::new(1);
        cluster.submit(with_dependency(condition, true));
        let first = cluster.plan().unwrap();
        assert_eq!(short(&first), ["db/1@h1.g1"]);
        assert!(matches!(first.waiting["shop/web/1"], Waiting::Dependency { .. }));
        cluster.report(|status| (status.phase, status.ready) = (phase, ready));
        let next = cluster.plan();
        let placed = next.is_some_and(|plan| short(&plan).contains(&"web/1@h1.g1".to_owned()));
        assert_eq!(placed, met, "{condition:?} with {phase:?}, ready {ready}");
    }
}

#[test]
fn optional_dependency_may_fail() {
    let mut cluster = Cluster::new(1);
    cluster.submit(with_dependency(Condition::CompletedSuccessfully, false));
    cluster.plan().unwrap();
    cluster.report(|status| (status.phase, status.ready) = (Phase::Failed, false));
    assert!(short(&cluster.plan().unwrap()).contains(&"web/1@h1.g1".to_owned()));
}

#[test]
fn completed_one_shot_does_not_rerun_after_host_failure() {
    let mut cluster = Cluster::new(3);
    cluster.drain(1);
    let mut job = deployment("job", 1);
    job.restart = RestartPolicy::Never;
    cluster.submit(revision(1, &[("job", job)]));
    let first = cluster.plan().unwrap();
    cluster.report(|status| (status.phase, status.ready) = (Phase::Completed, false));
    assert!(cluster.plan().unwrap().assignments[0].done);
    let index = host_number(&first.assignments[0].host);
    cluster.kill(index);
    assert_eq!(cluster.plan(), None);
}

fn global_job() -> Revision {
    let mut job = deployment("job", 1);
    (job.replicas, job.life) = (Replicas::Global, Life::OneShot);
    job.restart = RestartPolicy::OnFailure { max_attempts: Some(2) };
    revision(1, &[("job", job)])
}

fn completed(status: &mut ReplicaStatus) {
    (status.phase, status.ready, status.exit_code) = (Phase::Completed, false, Some(0));
}

fn failed(status: &mut ReplicaStatus) {
    (status.phase, status.ready, status.exit_code) = (Phase::Failed, false, Some(3));
}

#[test]
fn global_job_runs_once_per_host_despite_host_failure() {
    let mut cluster = Cluster::new(3);
    cluster.drain(3);
    cluster.submit(global_job());
    assert_eq!(cluster.plan().unwrap().assignments.len(), 2);
    cluster.report(completed);
    assert!(cluster.plan().unwrap().assignments.iter().all(|a| a.done));
    assert_eq!(cluster.plan(), None);
    cluster.kill(2);
    assert_eq!(cluster.plan(), None, "what ran there has run");
    cluster.revive(2);
    assert_eq!(cluster.plan(), None);
    cluster.drain(2);
    assert_eq!(cluster.plan(), None);
    cluster.change(3, |facts| facts.availability = Availability::Active);
    let third = cluster.plan().unwrap();
    assert_eq!(short(&third), ["job/1@h1.g1", "job/2@h2.g1", "job/3@h3.g1"]);
    cluster.remove(2);
    assert_eq!(short(&cluster.plan().unwrap()), ["job/1@h1.g1", "job/3@h3.g1"]);
}

#[test]
fn failed_job_reruns_only_on_request() {
    let mut cluster = Cluster::new(2);
    cluster.drain(1);
    let job = |attempt| {
        let mut job = deployment("job", 1);
        (job.life, job.attempt) = (Life::OneShot, attempt);
        job.restart = RestartPolicy::OnFailure { max_attempts: Some(2) };
        revision(1, &[("job", job)])
    };
    cluster.submit(job(0));
    cluster.plan().unwrap();
    cluster.report(failed);
    assert!(cluster.plan().unwrap().assignments[0].failed);
    cluster.change(1, |facts| facts.availability = Availability::Active);
    cluster.kill(2);
    assert_eq!(cluster.plan(), None, "its host died after it had failed");
    cluster.submit(at(2, job(0)));
    let again = cluster.plan().unwrap();
    assert!(again.assignments[0].failed, "the same is no other try");
    cluster.revive(2);
    cluster.submit(at(3, job(1)));
    let again = cluster.plan().unwrap();
    assert_eq!(again.assignments[0].generation, Generation(2));
    assert!(!again.assignments[0].is_over());
}

#[test]
fn service_out_of_restart_attempts_reruns_on_request() {
    let worker = |attempt| {
        let mut worker = deployment("worker", 1);
        worker.attempt = attempt;
        worker.restart = RestartPolicy::OnFailure { max_attempts: Some(2) };
        revision(1 + u64::from(attempt), &[("worker", worker)])
    };
    let mut cluster = Cluster::running(1, worker(0));
    cluster.report(failed);
    assert_eq!(cluster.plan(), None);
    cluster.submit(worker(1));
    assert_eq!(short(&cluster.plan().unwrap()), ["worker/1@h1.g2"]);
    assert_eq!(short(&cluster.settle()), ["worker/1@h1.g2"]);
}

#[test]
fn changed_job_reruns_all_replicas_without_rollback() {
    let job = |image: &str| {
        let mut job = deployment(image, 3);
        job.life = Life::OneShot;
        job.restart = RestartPolicy::OnFailure { max_attempts: None };
        job.update = UpdatePolicy { parallelism: 0, start_first: Some(false), ..job.update };
        revision(1, &[("job", job)])
    };
    let mut cluster = Cluster::new(3);
    cluster.submit(job("a"));
    cluster.plan().unwrap();
    cluster.report(completed);
    cluster.plan().unwrap();
    cluster.submit(at(2, job("b")));
    let anew = cluster.plan().unwrap();
    assert!(anew.assignments.iter().all(|a| a.generation == Generation(2) && !a.is_over()));
    assert!(anew.rollouts.is_empty(), "{:?}", anew.rollouts);
    assert_eq!(anew.assignments.len(), 3, "{:?}", short(&anew));
}

#[test]
fn drain_evicts_one_at_a_time_and_leaves_data() {
    let mut cluster = Cluster::running(2, web(4, "a"));
    cluster.drain(2);
    let first = cluster.plan().unwrap();
    assert_eq!(n_outgoing(&first), 1, "{:?}", short(&first));
    let last = cluster.settle();
    assert_eq!(hosts(&last.assignments), BTreeSet::from([&host(1)]));

    let mut cluster = Cluster::new(2);
    cluster.add_volume(2, "shop_data");
    cluster.deploy(with_volume(1));
    cluster.drain(2);
    assert_eq!(cluster.plan(), None);
}

#[test]
fn latest_desired_host_state_wins_regardless_of_writer() {
    let mut cluster = Cluster::running(3, web(3, "a"));
    cluster.want(3, 2, HostWanted { number: 1, availability: Availability::Drain, labels: None });
    let hosts_of = |plan: &Plan| hosts(&plan.assignments).into_iter().cloned().collect::<Vec<_>>();
    assert_eq!(hosts_of(&cluster.settle()), [host(1), host(3)]);
    // The writer is permanently removed, but its records stay.
    cluster.kill(3);
    cluster.settle();
    cluster.remove(3);
    cluster.submit(at(2, web(4, "a")));
    assert_eq!(hosts_of(&cluster.settle()), [host(1)]);
    cluster.want(1, 2, HostWanted { number: 2, availability: Availability::Active, labels: None });
    cluster.submit(at(3, web(6, "a")));
    assert_eq!(hosts_of(&cluster.settle()), [host(1), host(2)]);
}

#[test]
fn replica_is_evicted_when_host_labels_stop_matching() {
    let mut cluster = Cluster::new(2);
    let label = |cluster: &mut Cluster, index: usize, number: u64, disk: &str| {
        let labels = Some([("disk".to_owned(), disk.to_owned())].into());
        let wanted = HostWanted { number, availability: Availability::Active, labels };
        cluster.want(1, index, wanted);
    };
    label(&mut cluster, 1, 1, "ssd");
    label(&mut cluster, 2, 1, "hdd");
    let mut web = deployment("a", 2);
    web.placement.constraints.push(constraint("node.labels.disk", "ssd"));
    cluster.submit(revision(1, &[("web", web)]));
    assert_eq!(hosts(&cluster.settle().assignments), BTreeSet::from([&host(1)]));
    label(&mut cluster, 2, 2, "ssd");
    label(&mut cluster, 1, 2, "hdd");
    let first = cluster.plan().unwrap();
    assert!(first.assignments.iter().any(|a| a.outgoing), "{:?}", short(&first));
    assert_eq!(hosts(&cluster.settle().assignments), BTreeSet::from([&host(2)]));
    // No other host is better, so it keeps running.
    label(&mut cluster, 2, 3, "hdd");
    assert_eq!(hosts(&cluster.settle().assignments), BTreeSet::from([&host(2)]));
}

#[test]
fn host_port_does_not_force_stop_first_across_hosts() {
    let mut cluster = Cluster::new(2);
    let mut web = deployment("a", 1);
    web.ports.push(host_port());
    let before = cluster.deploy(revision(1, &[("web", web)]));
    let at = host_number(&before.assignments[0].host);
    cluster.drain(at);
    let next = cluster.plan().unwrap();
    assert_eq!(n_outgoing(&next), 1, "{:?}", short(&next));
}

#[test]
fn drained_host_gets_no_new_replicas_even_with_their_data() {
    let mut cluster = Cluster::new(2);
    let before = cluster.deploy(with_volume(1));
    let home = host_number(&before.assignments[0].host);
    cluster.drain(home);
    assert_eq!(cluster.plan(), None, "what runs there runs on");
    let mut none = at(2, with_volume(1));
    none.deployments.values_mut().for_each(|d| d.replicas = Replicas::Count(0));
    cluster.deploy(none);
    cluster.submit(at(3, with_volume(1)));
    let plan = cluster.plan().unwrap();
    assert_eq!(plan.assignments, []);
    let rejected = BTreeMap::from([(Filter::Availability, 1), (Filter::Data, 1)]);
    let waiting = plan.waiting.values().collect::<Vec<_>>();
    let [Waiting::NoHostFits { rejected: found, .. }] = waiting.as_slice() else {
        panic!("{waiting:?}")
    };
    assert_eq!(*found, rejected);
}

#[test]
fn global_service_runs_on_all_eligible_hosts_and_updates_in_place() {
    let mut cluster = Cluster::new(3);
    let mut every = deployment("a", 1);
    every.replicas = Replicas::Global;
    every.container.mounts.push(volume("cache"));
    cluster.drain(3);
    cluster.submit(revision(1, &[("every", every.clone())]));
    assert_eq!(short(&cluster.settle()), ["every/1@h1.g1", "every/2@h2.g1"]);
    every.container.image = "b".to_owned();
    cluster.submit(revision(2, &[("every", every)]));
    assert_eq!(short(&cluster.settle()), ["every/1@h1.g2", "every/2@h2.g2"]);
    cluster.change(3, |facts| facts.availability = Availability::Active);
    let plan = cluster.settle();
    assert_eq!(hosts(&plan.assignments).len(), 3);
    cluster.kill(2);
    assert_eq!(hosts(&cluster.settle().assignments).len(), 2);
}

#[test]
fn partitioned_host_keeps_its_replicas() {
    let mut every = deployment("a", 1);
    every.replicas = Replicas::Global;
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(revision(1, &[("every", every), ("web", deployment("a", 4))]));
    cluster.kill(3);
    let without = cluster.settle();
    assert!(!hosts(&without.assignments).contains(&host(3)), "{:?}", short(&without));
    assert!(without.away.iter().all(|assignment| assignment.host == host(3)), "{:?}", without.away);
    cluster.revive(3);
    let back = cluster.plan().expect("what it runs counts again");
    assert_eq!(short(&back), short(&before), "nothing that ran through it is replaced");
    assert_eq!(back.away, [], "all is decided");
    assert_eq!(back.given_up[&ServiceName::from("web")].len(), 1, "the replacement goes");
    assert_eq!(short(&cluster.settle()), short(&before));
    // An update does not wait for dead hosts, whose replicas are then outdated.
    cluster.kill(3);
    cluster.settle();
    cluster.submit(at(2, web(4, "b")));
    assert_eq!(cluster.settle().away, []);
}

/// Returns the next plan of another coordinator that moves the only replica to another host.
fn moved(before: &Plan) -> Plan {
    let mut plan = before.clone();
    plan.number += 1;
    let replica = &mut plan.assignments[0];
    replica.generation = Generation(2);
    replica.host = (1..=3).map(host).find(|id| *id != replica.host).unwrap();
    plan
}

#[test]
fn partition_survivor_stays_and_its_replacement_is_removed() {
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(web(1, "a"));
    // The other side moved the replica, and our side made a plan with a higher number that did not.
    let theirs = moved(&before);
    let ours = Plan { number: before.number + 5, ..before.clone() };
    cluster.planned_by(2, theirs);
    cluster.planned_by(1, ours);
    let next = cluster.plan().unwrap();
    assert_eq!(short(&next), short(&before));
    assert_eq!(next.given_up[&ServiceName::from("web")][&1], Generation(2));
    assert_eq!(next.number, before.number + 6);
    cluster.report(|_| {});
    assert_eq!(cluster.plan(), None, "a rival is heard once");
}

#[test]
fn newer_replica_wins_after_a_partition_if_the_older_one_crashed() {
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(web(1, "a"));
    let theirs = moved(&before);
    cluster.report(|status| (status.phase, status.ready) = (Phase::Backoff, false));
    cluster.planned_by(2, theirs.clone());
    cluster.planned_by(1, Plan { number: before.number + 5, ..before });
    assert_eq!(short(&cluster.plan().unwrap()), short(&theirs));
}

#[test]
fn host_with_the_data_wins_a_conflict() {
    let mut cluster = Cluster::new(3);
    let before = cluster.deploy(with_volume(1));
    let home = before.assignments[0].host.clone();
    let other_host = (1..=3).map(host).find(|id| *id != home).unwrap();
    let mut theirs = before.clone();
    theirs.number += 1;
    theirs.assignments[0].generation = Generation(4);
    theirs.assignments[0].host = other_host;
    let ours = Plan { number: before.number + 5, ..before.clone() };
    cluster.planned_by(2, theirs);
    cluster.planned_by(1, ours);
    assert_eq!(short(&cluster.settle()), [format!("db/1@{home}.g1")]);
}

#[test]
fn generation_never_drops_below_a_reported_one() {
    let mut cluster = Cluster::running(1, web(1, "a"));
    // Its host still runs what a lost plan assigned to it.
    cluster.report(|status| status.generation = Generation(7));
    assert_eq!(short(&cluster.plan().unwrap()), ["web/1@h1.g8"]);
}

#[test]
fn mass_failover_is_rate_limited() {
    let mut cluster = Cluster::running(5, web(20, "a"));
    for index in 3..=5 {
        cluster.kill(index);
    }
    let first = cluster.plan().unwrap();
    assert_eq!(first.assignments.len(), 8 + 4, "two at once on each of two survivors");
    let braked = Waiting::MassFailure { dead: 3, known: 5 };
    assert_eq!(first.waiting.values().filter(|waiting| **waiting == braked).count(), 8);
    let last = cluster.settle();
    assert_eq!((last.assignments.len(), last.waiting.len()), (20, 0));
}

#[test]
fn mass_failover_does_not_overload_survivors() {
    let mut cluster = Cluster::new(3);
    for index in 1..=3 {
        cluster.change(index, |facts| facts.capacity.memory = 1 << 30);
    }
    cluster.deploy(web(12, "a"));
    cluster.kill(2);
    cluster.kill(3);
    let last = cluster.settle();
    // 128 MiB for each replica without a reservation.
    assert_eq!((last.assignments.len(), last.waiting.len()), (8, 4));
}

#[test]
fn address_collision_after_a_partition_is_resolved() {
    let mut cluster = Cluster::new(2);
    let plan = cluster.deploy(web(1, "a"));
    cluster.planned_for("a-first", plan.clone(), |_| {});
    let next = cluster.plan().unwrap();
    assert_ne!(next.addresses[0].address, plan.addresses[0].address);
    assert_eq!(next.app, app());
}

#[test]
fn row_21_full_disk_moves_only_replicas_that_cannot_start() {
    let mut cluster = Cluster::new(3);
    cluster.submit(web(3, "a"));
    assert_eq!(short(&cluster.settle()), ["web/1@h1.g1", "web/2@h3.g1", "web/3@h2.g1"]);
    cluster.change(2, |facts| facts.disk_full = true);
    assert_eq!(cluster.plan(), None, "what runs there goes on");
    // Its replica fails there because of the disk or for other reasons, so another host is worth trying.
    let fails = |status: &mut ReplicaStatus| {
        if status.replica.index == 3 && status.generation == Generation(1) {
            (status.phase, status.ready, status.failures) = (Phase::Backoff, false, 1);
        }
    };
    cluster.report(fails);
    let moved = cluster.plan().unwrap();
    assert_eq!(short(&moved)[..2], ["web/1@h1.g1", "web/2@h3.g1"]);
    assert!(moved.assignments[2].host != host(2), "{:?}", short(&moved));
    cluster.settle();
    // New replicas go where there are resources, however many there are already.
    let plan = cluster.deploy(at(2, web(6, "a")));
    assert!(plan.assignments.iter().all(|a| a.host != host(2)), "{:?}", short(&plan));
}

#[test]
fn row_03_engine_failure_moves_only_stopped_replicas() {
    let mut cluster = Cluster::new(3);
    cluster.submit(web(3, "a"));
    assert_eq!(short(&cluster.settle()), ["web/1@h1.g1", "web/2@h3.g1", "web/3@h2.g1"]);
    cluster.change(2, |facts| facts.engine_version.clear());
    assert_eq!(cluster.plan(), None, "it runs on");
    let exited = |status: &mut ReplicaStatus| {
        if status.replica.index == 3 {
            (status.phase, status.ready) = (Phase::Backoff, false);
        }
    };
    cluster.report(exited);
    let moved = cluster.plan().unwrap();
    assert_eq!(short(&moved)[..2], ["web/1@h1.g1", "web/2@h3.g1"]);
    assert!(moved.assignments[2].host != host(2), "{:?}", short(&moved));

    let mut single = Cluster::running(1, web(3, "a"));
    single.change(1, |facts| facts.engine_version.clear());
    single.report(exited);
    assert_eq!(single.plan(), None, "there is no other host: its container is started again");
}

#[test]
fn row_21_nothing_moves_when_all_disks_are_full() {
    let mut cluster = Cluster::new(2);
    for n in 1..=2 {
        cluster.change(n, |facts| facts.disk_full = true);
    }
    cluster.submit(web(1, "a"));
    let first = cluster.plan().unwrap();
    assert_eq!(first.assignments.len(), 1, "it may fit all the same");
    cluster.report(|status| {
        (status.phase, status.ready, status.failures) = (Phase::Backoff, false, 3);
    });
    assert_eq!(cluster.plan(), None);
}
