//! Readings of rules from the reports of hosts.

use super::{Basis, Reading, readings, rounded};
use crate::autoscale::testing::{cpu, each, jobs, queue, rule, rules};
use crate::testing::{Cluster, app, deployment, host, host_number, revision};
use muster_model::{
    Autoscale, Fetched, Liveness, Measured, MeasuredReplica, RecordBody, RecordKey, ScaleMetric,
    ScaleTarget, ServiceName,
};

/// Three hosts, each with a replica of `web` with the given CPU usage.
fn cluster(cpus: [Option<f64>; 3]) -> Cluster {
    let mut cluster = Cluster::new(3);
    let mut web = deployment("web", 3);
    web.container.resources.cpu_reserved_millis = 500;
    let plan = cluster.deploy(revision(1, &[("web", web)]));
    for assignment in plan.assignments {
        let index = host_number(&assignment.host);
        let measured = MeasuredReplica {
            replica: assignment.replica,
            generation: assignment.generation,
            cpus: cpus[index - 1],
            memory: None,
        };
        let measured = Measured { replicas: vec![measured], ..Measured::default() };
        cluster.measured(index, &measured);
    }
    cluster
}

fn known(cluster: &Cluster, rules: &Autoscale) -> Vec<Reading> {
    let service = ServiceName::from("web");
    let revision = cluster.state.winner(&app()).expect("it was submitted");
    let basis = Basis::of(&revision.deployments[&service].container.resources);
    cluster.look(|view| readings(view, &app(), &service, rules, basis))
}

#[track_caller]
fn check(cluster: &Cluster, rule: &muster_model::ScaleRule, expected: Reading) {
    assert_eq!(known(cluster, &rules(1, 9, std::slice::from_ref(rule))), [expected]);
}

#[test]
fn utilization_is_relative_to_reservations_of_ready_replicas() {
    let mut cluster = cluster([Some(0.25), Some(0.5), None]);
    check(&cluster, &cpu(50.0), each(&[50.0, 100.0], 0, 1));
    let whole = rule(ScaleMetric::Cpu, ScaleTarget::PerReplica(1.0));
    check(&cluster, &whole, each(&[0.25, 0.5], 0, 1));
    cluster.report(|status| status.ready = status.replica.index > 1);
    check(&cluster, &cpu(50.0), each(&[100.0], 1, 1));
    // The last report of a dead host is ignored.
    cluster.report(|_| {});
    cluster.liveness.insert(host(2), Liveness::Dead);
    check(&cluster, &cpu(50.0), each(&[50.0], 1, 1));
}

#[test]
fn measurements_of_other_generations_are_ignored() {
    let mut cluster = cluster([Some(0.25), Some(0.25), Some(0.25)]);
    let mut web = deployment("web:2", 3);
    web.container.resources.cpu_reserved_millis = 500;
    cluster.deploy(revision(2, &[("web", web)]));
    check(&cluster, &cpu(50.0), each(&[], 0, 3));
}

#[test]
fn connection_metric_needs_reports_from_all_hosts() {
    let mut cluster = cluster([None, None, None]);
    let connections = rule(ScaleMetric::Connections, ScaleTarget::PerReplica(10.0));
    let counted =
        |rate: f64| Measured { connections: [("web".into(), rate)].into(), ..Measured::default() };
    cluster.measured(1, &counted(5.0));
    cluster.measured(2, &counted(7.5));
    let missing = Reading::Missing("`name3` has not reported connections yet".to_owned());
    check(&cluster, &connections, missing);
    cluster.measured(3, &counted(0.0));
    check(&cluster, &connections, Reading::Total(12.5));
    cluster.liveness.insert(host(2), Liveness::Suspect);
    check(&cluster, &connections, Reading::Total(5.0));
}

#[test]
fn fetched_metric_prefers_the_coordinators_value() {
    let mut cluster = cluster([None, None, None]);
    let fetched = |fetched: Fetched| {
        let numbers = [(jobs().key(), fetched)].into();
        Measured { numbers: [("web".into(), numbers)].into(), ..Measured::default() }
    };
    let nobody = Reading::Missing("it has not been fetched yet".to_owned());
    check(&cluster, &queue(10.0), nobody);
    cluster.measured(3, &fetched(Fetched::Failed("gone".to_owned())));
    check(&cluster, &queue(10.0), Reading::Missing("gone".to_owned()));
    cluster.measured(2, &fetched(Fetched::of(7.0)));
    check(&cluster, &queue(10.0), Reading::Total(7.0));
    cluster.measured(1, &fetched(Fetched::of(f64::NAN)));
    let wrong = Reading::Missing("invalid value `NaN`".to_owned());
    check(&cluster, &queue(10.0), wrong);
}

#[test]
fn measurement_record_serializes_compactly() {
    let measured = Measured { connections: [("web".into(), 5.0)].into(), ..Measured::default() };
    let text = serde_json::to_string(&RecordBody::of(&measured)).unwrap();
    assert_eq!(text, r#"{"connections":{"web":5.0}}"#);
    let key = serde_json::to_string(&RecordKey::Measured(app())).unwrap();
    assert_eq!(key, r#"{"measured":"shop"}"#);
    assert!(Measured::default().is_empty() && !measured.is_empty());
}

#[test]
fn plan_starts_at_configured_replicas_and_follows_the_rules() {
    let mut cluster = Cluster::new(3);
    let mut web = deployment("web", 2);
    web.autoscale = Some(rules(1, 9, &[queue(10.0)]));
    let plan = cluster.deploy(revision(1, &[("web", web.clone())]));
    assert_eq!(plan.assignments.len(), 2);
    assert_eq!(plan.scalings[&"web".into()].target, 2);
    // As the coordinator would decide.
    let mut next = plan.clone();
    next.number += 1;
    next.scalings.get_mut(&"web".into()).expect("it is there").target = 4;
    cluster.planned_by(1, next);
    assert_eq!(cluster.settle().assignments.len(), 4);
    // Another spec or another number in the file does not reset the state.
    web.container.image = "web:2".to_owned();
    web.replicas = muster_model::Replicas::Count(1);
    cluster.submit(revision(2, &[("web", web.clone())]));
    assert_eq!(cluster.settle().assignments.len(), 4);
    // A manually chosen number does.
    let manual = muster_model::ManualReplicas { replicas: 3, number: 1 };
    web.autoscale.as_mut().expect("it has rules").asked = Some(manual);
    cluster.submit(revision(3, &[("web", web.clone())]));
    assert_eq!(cluster.settle().assignments.len(), 3);
    // Without rules, the number in the file applies.
    web.autoscale = None;
    let plan = cluster.deploy(revision(4, &[("web", web)]));
    assert_eq!((plan.assignments.len(), plan.scalings.len()), (1, 0));
}

#[test]
fn rounding_error_is_below_the_tolerance() {
    assert_eq!(rounded(37.21, 10.0), 37.2);
    assert_eq!(rounded(0.357_312, 0.35), 0.36);
    assert_eq!(rounded(52_428_812.0, 50e6), 52e6);
    assert_eq!(rounded(1e18, 10.0), 1e18);
    assert!(rounded(f64::NAN, 10.0).is_nan());
    for (value, aim) in [(3.3, 0.0), (3.3, f64::NAN), (3.3, -1.0)] {
        assert_eq!(rounded(value, aim), 3.3);
    }
}
