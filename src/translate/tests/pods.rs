//! `network_mode: service:x`.

use serde_json::{Value, json};

use super::super::*;
use super::{context, deployment_of, project};
use muster_model::Replicas;

fn translated(services: Value) -> Translation {
    translate(&project(json!({"services": services})), &context())
}

fn verdicts(translation: &Translation) -> Vec<String> {
    let notes = translation.notes.iter().chain(&translation.refusals);
    notes.map(|note| format!("{} {}", note.verdict, note.path)).collect()
}

#[test]
fn pod_service_inherits_network_and_replica_count() {
    let translation = translated(json!({
        "vpn": {"image": "vpn", "deploy": {"replicas": 2}, "ports": [{"target": 80, "published": "80"}]},
        "app": {"image": "app", "network_mode": "service:vpn", "hostname": "app"},
        "side": {"image": "side", "network_mode": "service:app"},
    }));
    assert_eq!(translation.refusals, []);
    for service in ["app", "side"] {
        let own = deployment_of(&translation, service);
        assert_eq!(own.joins, Some(ServiceName::new("vpn")), "{service}");
        assert!(own.networks.is_empty());
        assert_eq!(own.replicas, Replicas::Count(2));
    }
    assert_eq!(deployment_of(&translation, "vpn").joins, None);
    let expected = [
        "approximated services.app.deploy.replicas",
        "approximated services.side.deploy.replicas",
        "ignored services.app.hostname",
    ];
    let mut actual = verdicts(&translation);
    actual.sort();
    assert_eq!(actual, expected);
}

#[test]
fn project_container_can_be_joined_by_name() {
    let translation = translated(json!({
        "vpn": {"image": "vpn", "container_name": "tunnel"},
        "app": {"image": "app", "network_mode": "container:tunnel"},
    }));
    assert_eq!(deployment_of(&translation, "app").joins, Some(ServiceName::new("vpn")));
}

#[test]
fn invalid_pod_is_refused_with_the_reason() {
    let ports = translated(json!({
        "vpn": {"image": "vpn"},
        "app": {"image": "app", "network_mode": "service:vpn",
                "ports": [{"target": 80, "published": "80"}]},
    }));
    assert_eq!(verdicts(&ports), ["refused services.app.ports"]);
    assert_eq!(ports.refusals[0].remedy.as_deref(), Some("publish them on `vpn`"));
    let circle = translated(json!({
        "a": {"image": "a", "network_mode": "service:b"},
        "b": {"image": "b", "network_mode": "service:a"},
    }));
    assert_eq!(circle.refusals.len(), 2);
    assert_eq!(circle.refusals[0].reason, "`service:b` refers back to the service itself");
    let waits = translated(json!({
        "vpn": {"image": "vpn", "depends_on": {"app": {"condition": "service_started", "required": true}}},
        "app": {"image": "app", "network_mode": "service:vpn"},
    }));
    assert_eq!(verdicts(&waits), ["refused services.app.network_mode"]);
}
