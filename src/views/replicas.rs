//! Describes one replica. Pure.

use std::collections::BTreeMap;

use crate::data_loss::recovery_from_copy;
use muster_api::ReplicaView;
use muster_logic::view::ClusterView;
use muster_model::{
    Assignment, Health, HostId, Past, Plan, ReplicaId, ReplicaStatus, SealedRevision, ServiceName,
    Waiting, WallSeconds,
};

/// Maximum plausible restart delay in seconds. If it is exceeded, a clock is wrong.
const RESTART_DELAY_MAX: u64 = 90;

/// Explains a failed move, naming the host on which the replica did not start.
pub(super) fn failed_move(
    view: &ClusterView<'_>,
    plan: &Plan,
    assignment: &Assignment,
) -> Option<String> {
    let mut hosts = plan.setbacks.get(&assignment.replica.service)?.iter();
    let (host, backoff) = hosts.find(|(host, backoff)| {
        backoff.index == assignment.replica.index && **host != assignment.host
    })?;
    let host = view.host_name(host);
    Some(format!("was not moved: on `{host}`, it {}", backoff.reason))
}

/// Returns the image of a replica: from its own revision, or else from the current revision.
pub(super) fn image(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    service: &ServiceName,
    spec_hash: Option<&String>,
) -> String {
    let is_of = |one: &&SealedRevision| one.container_hash(service) == spec_hash;
    let others = view.state.revisions(&revision.app).map(|(_, one)| one);
    let runs = std::iter::once(revision).chain(others).find(is_of);
    let runs: &SealedRevision = runs.unwrap_or(revision);
    let of_run = || {
        let runs = view.plans.get(&revision.app)?.runs.get(service)?;
        revision.deployment(&runs.runs.values().next()?.of)
    };
    let deployment = runs.deployment(service).or_else(of_run);
    deployment.map(|deployment| deployment.container.image.clone()).unwrap_or_default()
}

/// Shows the static address on a `macvlan` or `ipvlan` network. Hosts only report that on its cluster network.
pub(super) fn set_lan_addresses(
    view: &ClusterView<'_>,
    assignment: &Assignment,
    shown: &mut ReplicaView,
) {
    let revision = view.state.revision(&assignment.replica.app, &assignment.revision);
    let deployment = revision.and_then(|it| it.deployment(&assignment.replica.service));
    for (network, address) in &mut shown.addresses {
        *address =
            deployment.and_then(|it| it.container.lans.get(network)?.ipv4).unwrap_or(*address);
    }
}

pub(super) fn parse_replica(text: &str) -> Option<ReplicaId> {
    let mut parts = text.split('/');
    let (app, service, index) = (parts.next()?, parts.next()?, parts.next()?);
    Some(ReplicaId { app: app.into(), service: service.into(), index: index.parse().ok()? })
}

/// Returns why a replica is not ready, and when it is restarted.
fn with_next_restart(status: &ReplicaStatus, wall: WallSeconds) -> Option<String> {
    let left = status.again.and_then(|again| again.0.checked_sub(wall.0));
    let left = left.filter(|left| (1..=RESTART_DELAY_MAX).contains(left));
    let reason = status.reason.as_ref()?;
    Some(left.map_or_else(|| reason.clone(), |left| format!("{reason}; retrying in {left} s")))
}

/// Returns why a replica waits. The plan only has the id of a host that was removed.
pub fn waiting_reason(view: &ClusterView<'_>, waiting: &Waiting) -> String {
    match waiting {
        Waiting::DataOnDeadHost { data, host } if view.state.is_removed(&host.as_str().into()) => {
            let remedy = recovery_from_copy(view, data)
                .unwrap_or_else(|| "`muster up` starts over without it".to_owned());
            format!("`{data}` was on a host that has been removed; {remedy}")
        }
        other => other.to_string(),
    }
}

/// Describes a replica that its host has reported.
pub(super) fn from_status(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    host: &HostId,
    status: &ReplicaStatus,
    wall: WallSeconds,
) -> ReplicaView {
    ReplicaView {
        replica: status.replica.clone(),
        host: view.host_name(host),
        phase: Some(status.phase),
        health: status.health,
        ready: status.ready,
        current: false,
        image: image(view, revision, &status.replica.service, Some(&status.spec_hash)),
        addresses: status.addresses.clone(),
        restarts: status.restarts,
        container: status.container.clone(),
        age_seconds: wall.0.saturating_sub(status.since.0),
        reason: with_next_restart(status, wall),
        stuck: false,
        missing_data: None,
        held: status.held,
        exit_code: status.exit_code,
        began: status.began.map(|start| start.0),
        past: status.past.clone(),
    }
}

/// Describes a replica that has no container yet.
pub(super) fn waiting_view(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    replica: ReplicaId,
    reason: String,
) -> ReplicaView {
    ReplicaView {
        host: String::new(),
        phase: None,
        health: Health::None,
        ready: false,
        current: false,
        image: image(view, revision, &replica.service, None),
        addresses: BTreeMap::new(),
        restarts: 0,
        container: None,
        age_seconds: 0,
        reason: (!reason.is_empty()).then_some(reason),
        stuck: false,
        missing_data: None,
        held: None,
        exit_code: None,
        began: None,
        past: Past::default(),
        replica,
    }
}
