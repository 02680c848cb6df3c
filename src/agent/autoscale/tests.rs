//! What a host measures for autoscaling rules, and from where it gets metrics.

use super::*;
use crate::testing::start_container;
use muster_docker::fake::FakeExec;
use muster_logic::core::{Effect, Now, Start};
use muster_logic::host::operation::Observation;
use muster_logic::testing::{app, deployment, facts, host, revision};
use muster_model::{
    Aggregate, Autoscale, Container, ScaleBehavior, ScaleRule, ScaleTarget, SealedRevision,
    WallSeconds,
};

fn now(millis: u64) -> Now {
    Now { moment: Moment(millis), wall: WallSeconds(0) }
}

fn json(url: &str) -> ScaleMetric {
    ScaleMetric::Json { url: url.to_owned(), path: "jobs".to_owned() }
}

fn exec(service: &str) -> ScaleMetric {
    ScaleMetric::Exec { service: service.into(), command: vec!["count".to_owned()] }
}

/// Returns a single host with two replicas of `web` with these rules, and one of `queue`. They are running if `running`
/// is set.
fn core(rules: &[(ScaleMetric, ScaleTarget)], running: bool) -> Core {
    let start = Start::new(host(1), "10.208.0.0/12".parse().unwrap(), facts(1));
    let mut core = Core::new(now(1), start);
    let handle = |core: &mut Core, millis, event| {
        let mut out = Vec::new();
        core.handle(now(millis), event, &mut out);
        out
    };
    handle(&mut core, 2, Event::Observed(Observation::default()));
    let mut web = deployment("web", 2);
    web.container.resources.cpu_reserved_millis = 500;
    web.autoscale = Some(Autoscale {
        min: 1,
        max: 9,
        rules: rules.iter().cloned().map(|(metric, target)| ScaleRule { metric, target }).collect(),
        interval_ms: 6_000,
        tolerance: 0.1,
        up: ScaleBehavior::up(),
        down: ScaleBehavior::down(),
        asked: None,
    });
    let mut queue = deployment("queue", 1);
    let network = queue.networks.values_mut().next().expect("it is on one");
    network.aliases = vec!["jobs.example".to_owned()];
    let revision = SealedRevision::new(revision(1, &[("web", web), ("queue", queue)]));
    let effects = handle(&mut core, 3, Event::Submitted(Box::new(revision)));
    if running {
        let plan = core.state().plan(&app()).expect("it is planned").clone();
        let containers = plan.assignments.iter().zip(1..).map(|(assignment, n)| Container {
            id: format!("id-{}", assignment.replica),
            started: 1,
            addresses: [("shop_default".to_owned(), [10, 208, 0, n].into())].into(),
            ..muster_logic::testing::running(assignment)
        });
        let seen = Observation { containers: containers.collect(), ..Observation::default() };
        handle(&mut core, 4, Event::Observed(seen));
        for effect in effects {
            if let Effect::Execute(id, _) = effect {
                handle(&mut core, 5, Event::Finished(id, Ok(())));
            }
        }
    }
    core
}

const ONE: ScaleTarget = ScaleTarget::PerReplica(10.0);

#[track_caller]
fn source(metric: ScaleMetric, running: bool) -> Source {
    let plan = collection_plan(&core(&[(metric, ONE)], running));
    let [wanted] = plan.custom_metrics.as_slice() else { panic!("one number: {plan:?}") };
    assert_eq!((wanted.service.as_str(), wanted.target), ("web", 10.0));
    wanted.source.clone()
}

fn pages(url: &str, addresses: &[u8]) -> Source {
    let addresses = addresses.iter().map(|n| IpAddr::from([10, 208, 0, *n])).collect();
    Source::Http { url: HttpUrl::parse(url).unwrap(), addresses }
}

#[test]
fn service_names_resolve_to_replicas_and_others_through_dns() {
    // The replica of `queue` comes first by name.
    for name in ["queue", "queue.shop", "queue.shop.internal", "jobs.example"] {
        let url = format!("http://{name}:9090/metrics");
        assert_eq!(source(json(&url), true), pages(&url, &[1]), "{name}");
    }
    let own = "http://web/load";
    assert_eq!(source(json(own), true), pages(own, &[2, 3]), "each of its own is asked");
    let other = "http://example.com/load";
    assert_eq!(source(json(other), true), pages(other, &[]));
    let unavailable = Source::Unavailable("no replica of `queue` is ready".to_owned());
    assert_eq!(source(json("http://queue/"), false), unavailable);
    assert_eq!(source(exec("queue"), false), unavailable);
    let command = vec!["count".to_owned()];
    let container = "id-shop/queue/1".to_owned();
    assert_eq!(source(exec("queue"), true), Source::Command { container, command });
    let prometheus = ScaleMetric::Prometheus {
        url: own.to_owned(),
        name: "load".to_owned(),
        labels: Default::default(),
        aggregate: Aggregate::Sum,
    };
    assert_eq!(source(prometheus, true), pages(own, &[2, 3]));
}

#[test]
fn local_replicas_are_measured_for_targeted_resources() {
    let rules =
        [(ScaleMetric::Cpu, ScaleTarget::Utilization(50.0)), (ScaleMetric::Connections, ONE)];
    let plan = collection_plan(&core(&rules, true));
    assert_eq!(plan.interval, Duration::from_secs(2), "a third of the time between two decisions");
    assert_eq!(plan.connections, [(app(), "web".into(), 10.0)]);
    assert_eq!(plan.replicas.len(), 2);
    let first = &plan.replicas[0];
    assert_eq!(first.container, "id-shop/web/1");
    assert_eq!((first.cpus, first.memory), (Some(0.25), None));
    let sample = measured(first, ResourceUsage { cpus: Some(0.123_456), memory: Some(5.0) });
    assert_eq!((sample.cpus, sample.memory), (Some(0.12), None));
    assert_eq!(plan.local_services, [(app(), "web".into())]);
    assert!(super::collection_plan(&core(&rules[..1], false)).is_empty());
}

#[tokio::test(start_paused = true)]
async fn exec_metric_yields_a_number_or_an_error() {
    let args = |text: &str| vec![text.to_owned()];
    let exec = |takes, code, output: &str| FakeExec {
        takes,
        code,
        output: output.to_owned(),
        ..FakeExec::default()
    };
    let commands = vec![
        ("count", exec(Duration::ZERO, 0, "62 jobs\n")),
        ("fails", exec(Duration::ZERO, 1, "cannot\nconnect\n")),
        ("hangs", exec(Duration::from_secs(60), 0, "62")),
        ("nan", exec(Duration::ZERO, 0, "NaN")),
    ];
    let (engine, id) = start_container(commands).await;
    let cases = [
        ("count", Ok(62.0)),
        ("fails", Err("`fails` exited with code 1: connect")),
        ("nan", Err("invalid value `NaN`")),
        ("silent", Err("the output of `silent` is not a number")),
        ("hangs", Err("within 3 s")),
    ];
    for (command, expected) in cases {
        let metric = ScaleMetric::Exec { service: "queue".into(), command: args(command) };
        let source = Source::Command { container: id.clone(), command: args(command) };
        match (fetch(&engine, &metric, &source).await, expected) {
            (Fetched::Number(number), Ok(expected)) => assert_eq!(number, expected),
            (Fetched::Failed(reason), Err(words)) => {
                assert!(reason.contains(words), "{command}: {reason}");
            }
            (found, expected) => panic!("{command}: {found:?}, not {expected:?}"),
        }
    }
}
