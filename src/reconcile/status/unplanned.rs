//! The status of replicas that the current plan does not assign to this host.

use std::collections::BTreeMap;

use super::history::{container_history, last_start_time};
use crate::Instance;
use muster_model::{
    Container, Generation, Health, Past, Phase, ReplicaId, ReplicaStatus, WallSeconds,
};

/// Returns the status of a container that the plan does not have.
pub(super) fn unplanned_status(
    container: &Container,
    phase: Phase,
    reason: Option<String>,
    since: WallSeconds,
) -> ReplicaStatus {
    let id = (container.replica.clone(), container.generation);
    ReplicaStatus {
        health: container.health,
        reason,
        container: Some(container.name.clone()),
        exit_code: container.state.exit_code(),
        began: last_start_time(container),
        past: container_history(container, &Instance::default(), false),
        ..bare_status(id, &container.spec_hash, phase, since)
    }
}

/// Returns the status of a replica that has neither an assignment nor a container.
pub(super) fn bare_status(
    (replica, generation): (ReplicaId, Generation),
    spec_hash: &str,
    phase: Phase,
    since: WallSeconds,
) -> ReplicaStatus {
    ReplicaStatus {
        replica,
        generation,
        spec_hash: spec_hash.to_owned(),
        phase,
        health: Health::None,
        ready: false,
        addresses: BTreeMap::new(),
        ipv6: BTreeMap::new(),
        restarts: 0,
        failures: 0,
        reason: None,
        container: None,
        since,
        again: None,
        not_resized: None,
        exit_code: None,
        began: None,
        held: None,
        request: 0,
        own_data: false,
        past: Past::default(),
        pull: None,
    }
}
