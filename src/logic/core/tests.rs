//! Effects of a single core.

mod large_cluster;
mod malicious;

use super::*;
use crate::host::operation::{Observation, Operation};
use crate::testing::{deployment, facts, host, revision, running};
use crate::{Applied, Delta, MemberUpdate, Message, Page, Probe, ProbeKind};
use muster_model::{
    Autoscale, Container, ContainerState, Generation, Health, Liveness, Measured, Operator, Plan,
    Record, RecordBody, RecordKey, ReplicaId, Revision, ScaleBehavior, ScaleMetric, ScaleRule,
    ScaleTarget, SealedRevision, StoreWrite, Version, WallSeconds,
};

fn start(peers: &[usize]) -> Core {
    let start = Start {
        peers: peers.iter().map(|n| (host(*n), facts(*n).address)).collect(),
        ..Start::new(host(1), "10.208.0.0/12".parse().unwrap(), facts(1))
    };
    Core::new(at(1), start)
}

/// Returns a core that has seen its engine without containers.
fn start_observed(peers: &[usize]) -> Core {
    let mut core = start(peers);
    handle(&mut core, 2, Event::Observed(Observation::default()));
    core
}

fn at(millis: u64) -> Now {
    Now { moment: Moment(millis), wall: WallSeconds(0) }
}

fn handle(core: &mut Core, millis: u64, event: Event) -> Vec<Effect> {
    let mut out = Vec::new();
    core.handle(at(millis), event, &mut out);
    out
}

fn from(n: usize, message: Message) -> Event {
    Event::Received { from: host(n), address: facts(n).address, message }
}

fn container() -> Container {
    Container {
        id: "c".to_owned(),
        name: "c".to_owned(),
        replica: ReplicaId { app: "shop".into(), service: "web".into(), index: 1 },
        generation: Generation(1),
        spec_hash: String::new(),
        files: None,
        state: ContainerState::Running,
        health: Health::None,
        check: None,
        addresses: BTreeMap::new(),
        image: String::new(),
        started: 0,
        created: 0,
        ended: 0,
        was_stopped: false,
        joins: None,
        devices: Default::default(),
        step: None,
        farewell: None,
        limits: muster_model::Limits::default(),
        exposes: None,
        lan: None,
        ipv6: BTreeMap::new(),
    }
}

fn record(owner: usize, key: RecordKey, version: Version, body: &impl serde::Serialize) -> Record {
    Record { owner: host(owner), key, version, body: RecordBody::of(body) }
}

fn facts_record(owner: usize, counter: u64) -> Record {
    let version = Version { epoch: 1, counter };
    record(owner, RecordKey::Host, version, &facts(owner))
}

fn delta(records: Vec<Record>) -> Message {
    Message::Delta(Delta { records, revisions: Vec::new() })
}

fn ping(news: Vec<MemberUpdate>) -> Message {
    Message::Probe(Probe { kind: ProbeKind::Ping, sequence: 1, news })
}

/// Returns a core that is synchronized with host 2.
fn synced_core() -> Core {
    let mut core = start_observed(&[2]);
    handle(&mut core, 3, from(2, ping(Vec::new())));
    handle(&mut core, 4, from(2, delta(vec![facts_record(2, 1)])));
    let digest = core.state.digest(core.membership.summary(), Vec::new(), false);
    handle(&mut core, 5, from(2, Message::Digest(digest)));
    assert!(core.is_settled(at(5)));
    core
}

/// Returns an app that host 1 coordinates if only hosts 1 and 2 exist.
fn coordinated_app(core: &Core) -> SealedRevision {
    let names = (0..).map(|n| AppName::new(format!("app{n}")));
    let app =
        names.into_iter().find(|app| core.coordinator(app) == core.me()).expect("one of many");
    Revision { app, ..revision(1, &[("web", deployment("web", 2))]) }.into()
}

#[test]
fn revision_and_first_plan_are_persisted_then_sent_together() {
    let mut core = synced_core();
    let revision = coordinated_app(&core);
    let out = handle(&mut core, 10, Event::Submitted(Box::new(revision)));
    let sent: Vec<(usize, &Delta)> = out
        .iter()
        .enumerate()
        .filter_map(|(index, effect)| match effect {
            Effect::Send { message: Message::Delta(delta), .. } => Some((index, delta)),
            _ => None,
        })
        .collect();
    let [(index, delta)] = sent.as_slice() else { panic!("one message: {sent:?}") };
    assert_eq!(delta.revisions.len(), 1);
    let is_plan = |record: &Record| matches!(record.key, RecordKey::Plan(_));
    assert!(delta.records.iter().any(is_plan));
    let durable = out.iter().take(*index).filter_map(|effect| match effect {
        Effect::Persist { write, durable: true } => Some(write),
        _ => None,
    });
    let durable: Vec<_> = durable.collect();
    assert!(durable.iter().any(|write| matches!(write, StoreWrite::Revision(_))));
    assert!(durable.iter().any(|write| matches!(write, StoreWrite::Record(r) if is_plan(r))));
}

/// Returns true if the effects store a plan of host 1.
fn stores_plan(out: &[Effect]) -> bool {
    out.iter().any(|effect| match effect {
        Effect::Persist { write: StoreWrite::Record(record), .. } => {
            record.owner == host(1) && matches!(record.key, RecordKey::Plan(_))
        }
        _ => false,
    })
}

#[test]
fn new_coordinator_waits_for_in_flight_plans() {
    let mut core = synced_core();
    let revision = coordinated_app(&core);
    let plan = crate::plan::plan(&core.view(), &revision.app, &revision).unwrap();
    let theirs = |number| {
        let assignments = Vec::new();
        let plan = Plan { coordinator: host(2), number, assignments, ..plan.clone() };
        let version = Version { epoch: 1, counter: 1 + number };
        let key = RecordKey::Plan(revision.app.clone());
        let record = Record { owner: host(2), key, version, body: RecordBody::of(&plan) };
        let delta = Delta { records: vec![record], revisions: vec![revision.clone()] };
        from(2, Message::Delta(delta))
    };
    assert!(!stores_plan(&handle(&mut core, 10, theirs(1))));
    assert!(!stores_plan(&handle(&mut core, 400, theirs(2))));
    assert!(!stores_plan(&handle(&mut core, 899, Event::Timer)));
    assert!(core.next_deadline() <= Moment(900));
    assert!(stores_plan(&handle(&mut core, 900, Event::Timer)));
}

#[test]
fn service_scales_to_zero_only_after_being_ready() {
    let mut core = start_observed(&[]);
    let mut web = deployment("web", 1);
    let rule = ScaleRule { metric: ScaleMetric::Requests, target: ScaleTarget::PerReplica(1.0) };
    web.autoscale = Some(Autoscale {
        min: 0,
        max: 1,
        rules: vec![rule],
        interval_ms: 1000,
        tolerance: Autoscale::TOLERANCE,
        up: ScaleBehavior::up(),
        down: ScaleBehavior { window_ms: 2000, ..ScaleBehavior::down() },
        asked: None,
    });
    let revision = SealedRevision::from(revision(1, &[("web", web)]));
    let app = revision.app.clone();
    let out = handle(&mut core, 3, Event::Submitted(Box::new(revision)));
    let operation = out.iter().find_map(|effect| match effect {
        Effect::Execute(id, Operation::Run(_)) => Some(*id),
        _ => None,
    });
    let idle_until = |core: &mut Core, second: u64| {
        let requests = BTreeMap::from([("web".into(), 0.0)]);
        let measured = Measured { requests, ..Measured::default() };
        handle(core, second * 1000, Event::Measured([(app.clone(), measured)].into()));
        handle(core, second * 1000 + 1, Event::Timer);
        core.state().plan(&app).unwrap().assignments.clone()
    };
    let starting = (1..10).map(|second| idle_until(&mut core, second)).last().unwrap();
    assert_eq!(starting.len(), 1);
    let containers = vec![running(&starting[0])];
    handle(&mut core, 10_000, Event::Observed(Observation { containers, ..<_>::default() }));
    handle(&mut core, 10_001, Event::Finished(operation.unwrap(), Ok(())));
    assert_eq!((11..20).map(|second| idle_until(&mut core, second)).last().unwrap(), []);
}

#[test]
fn host_is_known_before_its_engine_responds() {
    let mut core = start(&[]);
    handle(&mut core, 2, Event::Timer);
    let hosts: Vec<_> = core.view().hosts.keys().map(|host| (*host).clone()).collect();
    assert_eq!(hosts, [host(1)]);
}

#[test]
fn unchanged_state_is_not_recomputed() {
    let mut core = synced_core();
    let revision = coordinated_app(&core);
    handle(&mut core, 10, Event::Submitted(Box::new(revision)));
    let before = core.derived_from;
    // A derivation would overwrite this.
    core.names = None;
    for millis in 11..20 {
        handle(&mut core, millis, from(2, ping(Vec::new())));
        let known = core.membership.summary();
        let digest = core.state.digest(known, Vec::new(), true);
        handle(&mut core, millis, from(2, Message::Digest(digest)));
    }
    assert_eq!(core.derived_from, before);
    assert_eq!(core.names, None);
}

#[test]
fn starting_agent_changes_nothing_until_synced() {
    let mut core = start(&[2]);
    let container = container();
    let seen = Observation { containers: vec![container], ..Observation::default() };
    let mut out = handle(&mut core, 2, Event::Observed(seen));
    for millis in [500, 1_000, 1_500, 1_900] {
        out.extend(handle(&mut core, millis, Event::Timer));
    }
    assert!(!out.iter().any(|effect| matches!(effect, Effect::Execute(..))));
    assert!(!core.is_settled(at(1_900)));
    assert!(core.is_settled(at(2_001)), "nobody answers: it goes on alone");
}

#[test]
fn removed_host_is_ignored_and_notified() {
    let mut core = synced_core();
    let out = handle(&mut core, 10, Event::Removed(host(2)));
    let forgets = |effect: &Effect| {
        matches!(effect, Effect::Persist { write: StoreWrite::ForgetPeer { .. }, .. })
    };
    assert!(out.iter().any(forgets));
    assert!(core.membership.members().is_empty());
    let out = handle(&mut core, 11, from(2, ping(Vec::new())));
    assert!(core.membership.members().is_empty());
    let was_sent = out.iter().any(|effect| {
        let Effect::Send { to, message: Message::Delta(delta), .. } = effect else { return false };
        *to == host(2)
            && delta.records.iter().any(|record| record.key == RecordKey::Removed(host(2)))
    });
    assert!(was_sent, "{out:?}");
}

#[test]
fn removed_host_stops_its_replicas() {
    let mut core = synced_core();
    let revision = coordinated_app(&core);
    let out = handle(&mut core, 10, Event::Submitted(Box::new(revision.clone())));
    let run = out.iter().find_map(|effect| match effect {
        Effect::Execute(id, Operation::Run(run)) => Some((*id, run.clone())),
        _ => None,
    });
    let (id, run) = run.expect("one of two replicas is here");
    let container = Container {
        name: run.name.clone(),
        replica: run.replica.clone(),
        generation: run.generation,
        spec_hash: run.spec_hash.clone(),
        state: ContainerState::Exited { code: 1, oom_killed: false },
        ..container()
    };
    let seen = Observation { containers: vec![container], ..Observation::default() };
    handle(&mut core, 11, Event::Observed(seen));
    handle(&mut core, 12, Event::Finished(id, Ok(())));
    let record = record(2, RecordKey::Removed(host(1)), Version { epoch: 1, counter: 9 }, &true);
    let out = handle(&mut core, 13, from(2, delta(vec![record])));
    let removed = out.iter().any(|effect| {
        matches!(effect, Effect::Execute(_, Operation::Remove { container, .. }) if container == "c")
    });
    assert!(removed, "{out:?}");
}

#[test]
fn operator_is_persisted_gossiped_and_revocable_from_any_host() {
    let mut core = synced_core();
    let operator = Operator {
        name: "anna".to_owned(),
        role: muster_model::Role::Viewer,
        invited_by: "local".to_owned(),
        since: WallSeconds(7),
    };
    let id = HostId::from("00000000000000aa");
    let out = handle(&mut core, 10, Event::LetIn(id.clone(), operator.clone()));
    let kept = |effect: &Effect| match effect {
        Effect::Persist { write: StoreWrite::Record(record), durable: true } => {
            record.key == RecordKey::Operator(id.clone())
        }
        _ => false,
    };
    let is_sent = |effect: &Effect| match effect {
        Effect::Send { to, message: Message::Delta(delta), .. } => {
            *to == host(2)
                && delta.records.iter().any(|record| record.key == RecordKey::Operator(id.clone()))
        }
        _ => false,
    };
    let position = |is: &dyn Fn(&Effect) -> bool| out.iter().position(is);
    assert!(position(&kept).unwrap() < position(&is_sent).unwrap(), "{out:?}");
    // An operator admitted by the other host remains after that host is removed.
    let key = RecordKey::Operator("00000000000000bb".into());
    let ben = Operator { name: "ben".to_owned(), ..operator };
    let record = record(2, key, Version { epoch: 1, counter: 9 }, &ben);
    handle(&mut core, 11, from(2, delta(vec![record])));
    handle(&mut core, 12, Event::Removed(host(2)));
    let names = |core: &Core| -> Vec<String> {
        core.state().operators().into_values().map(|(_, one)| one.name.clone()).collect()
    };
    assert_eq!(names(&core), ["anna", "ben"]);
    let out = handle(&mut core, 13, Event::Removed("00000000000000bb".into()));
    assert_eq!(names(&core), ["anna"]);
    let refused = out.iter().find_map(|effect| match effect {
        Effect::Refuse(refused) => Some(refused.clone()),
        _ => None,
    });
    assert!(refused.unwrap().contains(&HostId::from("00000000000000bb")));
}

#[test]
fn row_32_plan_is_acknowledged_only_after_the_kernel_applies_it() {
    let mut core = synced_core();
    let revision = coordinated_app(&core);
    let app = revision.app.clone();
    let out = handle(&mut core, 6, Event::Submitted(Box::new(revision)));
    let network = out.iter().find_map(|effect| {
        if let Effect::Network(network) = effect { Some(network.clone()) } else { None }
    });
    let network = network.expect("a new App is news to the kernel");
    let plan = core.state().plan(&app).expect("it is planned").number;
    let has_ack = |out: &[Effect]| {
        let answer = |effect: &Effect| {
            matches!(effect, Effect::Send { to, message: Message::Applied(applied), .. }
                if *to == host(2) && applied.plan >= plan && applied.app == app)
        };
        out.iter().any(answer)
    };
    let ack_request = |plan| from(2, Message::AskApplied(Applied { app: app.clone(), plan }));
    assert!(!has_ack(&handle(&mut core, 7, ack_request(plan))), "the rules are not in place yet");
    let in_place = |network: &NetworkIntent| Event::InPlace(Box::new(network.clone()));
    let old = NetworkIntent { services: BTreeMap::new(), ..network.clone() };
    assert!(!has_ack(&handle(&mut core, 8, in_place(&old))), "these are older ones");
    assert!(has_ack(&handle(&mut core, 9, in_place(&network))));
    assert!(!has_ack(&handle(&mut core, 10, Event::Timer)), "once is enough");
    assert!(has_ack(&handle(&mut core, 11, ack_request(plan))), "whoever asks again is told again");
    assert!(!has_ack(&handle(&mut core, 12, ack_request(plan + 1))), "that Plan has not come");
}

#[test]
fn host_fits_more_networks_than_equal_sized_blocks_allow() {
    const NETWORKS: usize = 150;
    let mut core = start_observed(&[]);
    let mut joined = deployment("web", 1);
    let names = (0..NETWORKS).map(|n| NetworkName::from(format!("n{n}").as_str()));
    joined.networks = names.map(|name| (name, muster_model::Attachment::default())).collect();
    let revision = SealedRevision::from(revision(1, &[("web", joined)]));
    let out = handle(&mut core, 3, Event::Submitted(Box::new(revision)));
    let started = out.iter().find_map(|effect| match effect {
        Effect::Execute(_, Operation::Run(run)) => Some(run.networks.len()),
        _ => None,
    });
    assert_eq!(started, Some(NETWORKS));
    let blocks: BTreeSet<Ipv4Net> = core.blocks.values().copied().collect();
    assert_eq!(blocks.len(), NETWORKS);
}

#[test]
fn restarted_agent_accepts_clients_as_before_until_synced() {
    let reported = |core: &Core| {
        let mut facts = core.state.facts_of(&core.me);
        facts.find_map(|(_, fact)| Some(fact.as_host()?.own_addresses.clone()))
    };
    let mut core = start_observed(&[]);
    assert_eq!(reported(&core), Some(None));
    let own = Some(BTreeSet::from([Ipv4Addr::new(192, 0, 2, 1)]));
    handle(&mut core, 3, Event::OwnAddresses(own.clone()));
    assert_eq!(reported(&core), Some(own.clone()));
    let records = core.state.records().cloned().collect();
    let pool = "10.208.0.0/12".parse().unwrap();
    let start = Start { epoch: 2, records, ..Start::new(host(1), pool, facts(1)) };
    let mut core = Core::new(at(1), start);
    handle(&mut core, 2, Event::Observed(Observation::default()));
    assert_eq!(reported(&core), Some(own));
    handle(&mut core, 3, Event::OwnAddresses(None));
    assert_eq!(reported(&core), Some(None));
}

#[test]
fn large_revision_is_chunked_except_for_older_agents() {
    for takes_pages in [true, false] {
        let mut core = synced_core();
        let digest = core.state.digest(core.membership.summary(), Vec::new(), false);
        let digest = crate::Digest { pages: takes_pages, ..digest };
        handle(&mut core, 6, from(2, Message::Digest(digest)));
        let mut revision: Revision = (*coordinated_app(&core)).clone();
        let web = revision.deployments.get_mut(&"web".into()).unwrap();
        web.container.labels.insert("large".to_owned(), "x".repeat(100_000));
        let out = handle(&mut core, 10, Event::Submitted(Box::new(revision.into())));
        let sent = out.iter().find_map(|effect| match effect {
            Effect::Send { message: Message::Delta(delta), .. } => {
                Some((delta.revisions.len(), 0, delta.records.len()))
            }
            Effect::Send { message: Message::Page(page), .. } => {
                let Page { delta, outlines, rest, .. } = page;
                // The plan waits for its revision.
                assert!(rest.records.iter().any(|(_, key)| matches!(key, RecordKey::Plan(_))));
                Some((delta.revisions.len(), outlines.len(), delta.records.len()))
            }
            _ => None,
        });
        let (whole, outlines, records) = sent.expect("the other host is told");
        assert_eq!((whole, outlines), if takes_pages { (0, 1) } else { (1, 0) });
        assert!(takes_pages || records > 0);
    }
}

#[test]
fn hosts_sync_while_suspecting_each_other() {
    let mut core = synced_core();
    let liveness = |core: &Core| core.membership.liveness(&host(2));
    let mut now = 10;
    while liveness(&core) == Liveness::Alive {
        now += 100;
        handle(&mut core, now, Event::Timer);
    }
    assert_eq!(liveness(&core), Liveness::Suspect);
    core.repair = Repair::default();
    let out = handle(&mut core, now + 1, Event::Timer);
    let compares = |effect: &Effect| match effect {
        Effect::Send { to, message, .. } => {
            *to == host(2) && matches!(message, Message::Summary(_) | Message::Digest(_))
        }
        _ => false,
    };
    assert!(out.iter().any(compares), "{out:?}");
}
