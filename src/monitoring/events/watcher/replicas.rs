//! Events about the status of replicas.

use super::{EventDraft, replica_event};
use muster_api::ClusterEventKind;
use muster_logic::core::Core;
use muster_model::{Health, Phase, ReplicaId, ReplicaStatus};

/// Reports the differences between a replica's previous and current status.
pub(super) fn status_events(
    core: &Core,
    before: Option<&ReplicaStatus>,
    now: &ReplicaStatus,
    events: &mut Vec<EventDraft>,
) {
    let replica = &now.replica;
    let why = now.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let mut emit = |kind, message: String| {
        events.push(replica_event(kind, replica, format!("`{replica}` {message}")));
    };
    let was_ready = before.is_some_and(|before| before.ready);
    let restarts = before.map_or(0, |before| before.restarts);
    if before.map(|before| before.phase) != Some(now.phase) || restarts != now.restarts {
        match now.phase {
            Phase::Pending => {}
            Phase::Pulling => {
                let message = format!("is pulling its image{}", image(core, replica));
                emit(ClusterEventKind::ReplicaPulling, message);
            }
            Phase::Starting => {
                let pulled = before.is_some_and(|before| before.phase == Phase::Pulling);
                let message =
                    if pulled { "has pulled its image and is starting" } else { "is starting" };
                emit(ClusterEventKind::ReplicaStarting, message.to_owned());
            }
            Phase::Running if now.restarts > 0 => {
                let message = format!("is running again after {} restarts", now.restarts);
                emit(ClusterEventKind::ReplicaRunning, message);
            }
            Phase::Running => emit(ClusterEventKind::ReplicaRunning, "runs".to_owned()),
            Phase::Stopping => emit(ClusterEventKind::ReplicaStopping, "is stopping".to_owned()),
            Phase::Completed => emit(ClusterEventKind::ReplicaCompleted, "completed".to_owned()),
            Phase::Failed => emit(ClusterEventKind::ReplicaFailed, format!("failed{why}")),
            Phase::Backoff => {
                let message = format!("exited and will be restarted{why}");
                emit(ClusterEventKind::ReplicaRestarting, message);
            }
        }
    }
    let refused = before.and_then(|before| before.not_resized.as_ref());
    if let Some(why) = now.not_resized.as_ref().filter(|why| refused != Some(why)) {
        emit(ClusterEventKind::NotResized, format!("keeps its limits: {why}"));
    }
    if now.ready && !was_ready {
        let message = if now.health == Health::Healthy { "is healthy" } else { "is ready" };
        emit(ClusterEventKind::ReplicaReady, message.to_owned());
    }
    if was_ready && !now.ready && now.phase == Phase::Running {
        emit(ClusterEventKind::ReplicaUnready, format!("is not ready{why}"));
    }
}

/// Returns ` nginx:1.27`, or nothing if the app was removed.
fn image(core: &Core, replica: &ReplicaId) -> String {
    let revision = core.state().winner(&replica.app);
    let deployment = revision.and_then(|revision| revision.deployment(&replica.service));
    deployment.map(|d| format!(" {}", d.container.image)).unwrap_or_default()
}
