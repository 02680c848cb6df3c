//! Parts of an app's state, for tests that need no agent.

use crate::{AppDetail, AppSummary, ReplicaView, ServiceView};
use muster_model::{Health, Intent, Past, Phase, ReplicaId};

/// Returns a ready replica of app `shop`.
pub fn replica(service: &str, index: u32) -> ReplicaView {
    ReplicaView {
        replica: ReplicaId { app: "shop".into(), service: service.into(), index },
        host: "alpha".to_owned(),
        phase: Some(Phase::Running),
        health: Health::None,
        ready: true,
        current: true,
        image: "nginx:1".to_owned(),
        addresses: Default::default(),
        restarts: 0,
        container: None,
        age_seconds: 0,
        reason: None,
        stuck: false,
        missing_data: None,
        held: None,
        exit_code: None,
        began: None,
        past: Past::default(),
    }
}

/// Returns a service that has no ready replica yet.
pub fn service(name: &str, wanted: u32) -> ServiceView {
    ServiceView {
        service: name.into(),
        addresses: Default::default(),
        ports: Vec::new(),
        urls: Vec::new(),
        ready: 0,
        wanted,
        completed: 0,
        rollout: None,
        scaling: None,
        held: None,
    }
}

/// Returns the state of app `shop`, which has not settled.
pub fn detail(replicas: Vec<ReplicaView>, services: Vec<ServiceView>) -> AppDetail {
    let summary = AppSummary {
        app: "shop".into(),
        revision: "r".into(),
        sequence: 1,
        intent: Intent::Run,
        wanted: services.iter().map(|service| service.wanted).sum(),
        ready: services.iter().map(|service| service.ready).sum(),
        conflicts: Vec::new(),
        coordinator: None,
    };
    let (settled, started, failed) = (false, false, false);
    AppDetail {
        summary,
        replicas,
        services,
        settled,
        started,
        watched_ms: None,
        watched: Vec::new(),
        failed,
        warnings: Vec::new(),
        reduced_protection: Vec::new(),
        snapshot: None,
    }
}
