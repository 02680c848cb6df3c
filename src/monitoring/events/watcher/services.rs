//! Events about updates and the autoscaling of services.

use super::{EventDraft, service_event};
use muster_api::ClusterEventKind;
use muster_model::{AppName, Rollout, ScaleDecision, Scaling, ServiceName, SizeDecision, Stage};

pub(super) fn rollout_event(app: &AppName, service: &ServiceName, rollout: &Rollout) -> EventDraft {
    let why = rollout.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let (kind, message) = match rollout.stage {
        Stage::Rolling => (ClusterEventKind::RolloutBegan, "is being updated"),
        Stage::Canary => {
            (ClusterEventKind::RolloutWaits, "is waiting for its canary to be promoted")
        }
        Stage::Paused => (ClusterEventKind::RolloutPaused, "is paused during its update"),
        Stage::RollingBack => (ClusterEventKind::RollbackBegan, "is being rolled back"),
        Stage::RollbackPaused => (ClusterEventKind::RolloutPaused, "is paused during its rollback"),
        Stage::RolledBack => (ClusterEventKind::RolledBack, "was rolled back"),
    };
    service_event(kind, app, service, format!("service `{service}` of app `{app}` {message}{why}"))
}

pub(super) fn scale_event(
    app: &AppName,
    service: &ServiceName,
    before: Option<(Option<ScaleDecision>, Option<String>)>,
    now: &Scaling,
    events: &mut Vec<EventDraft>,
) {
    let (decided, held) = before.unwrap_or_default();
    if let Some(last) = now.decisions.last().filter(|last| Some(*last) != decided.as_ref()) {
        let ScaleDecision { at: _, from, to, reason } = last;
        let message = format!(
            "service `{service}` of app `{app}` is scaling from {from} to {to} replicas: {reason}"
        );
        events.push(service_event(ClusterEventKind::Scaled, app, service, message));
    }
    if let Some(reason) = now.hold.as_ref().filter(|_| held.is_none()) {
        let target = now.target;
        let message =
            format!("service `{service}` of app `{app}` stays at {target} replicas: {reason}");
        events.push(service_event(ClusterEventKind::ScalingHeld, app, service, message));
    }
}

pub(super) fn resize_event(
    app: &AppName,
    service: &ServiceName,
    decision: &SizeDecision,
) -> EventDraft {
    let SizeDecision { at: _, from, to, reason } = decision;
    let message = format!(
        "the limits of service `{service}` of app `{app}` change from {from} to {to} per replica: \
         {reason}"
    );
    service_event(ClusterEventKind::Resized, app, service, message)
}
