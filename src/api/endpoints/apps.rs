//! Apps with their services and replicas.

pub(crate) mod actions;
pub(crate) mod changes;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod progress;
pub(crate) mod settings;
pub(crate) mod sources;
pub(crate) mod stored;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::redact::{alias, has_aliases};
use crate::{Permissions, RolloutView, ScalingView, SnapshotStatus};
use muster_model::{
    AppName, Health, Held, HostId, Intent, NetworkName, Past, Phase, PublishedPort, ReplicaId,
    RevisionId, ServiceName,
};

endpoints! {
    impl Backend {
        /// Returns every app.
        fn apps() -> Vec<AppSummary> {
            GET "/v1/apps", Any, timeout: LOCAL_TIMEOUT, handler: apps;
        }
        /// Returns an app with its services, replicas, addresses and pending changes.
        fn app(app: &AppName) -> AppDetail {
            GET "/v1/apps/{app}", LookApp, timeout: LOCAL_TIMEOUT, handler: app;
        }
    }
}

/// An app in `muster ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppSummary {
    /// Name.
    pub app: AppName,
    /// Id of the current revision.
    pub revision: RevisionId,
    /// Sequence number of that revision.
    pub sequence: u64,
    /// Whether the app should run or is being removed.
    pub intent: Intent,
    /// Desired number of replicas.
    pub wanted: u32,
    /// Number of replicas that are ready or completed.
    pub ready: u32,
    /// Concurrent revisions of the same app that lost against the current one. Normally empty.
    pub conflicts: Vec<RevisionId>,
    /// The app's coordinator.
    #[serde(rename = "home")]
    pub coordinator: Option<HostId>,
}

/// An app in `muster ps`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppDetail {
    /// The summary.
    pub summary: AppSummary,
    /// Every replica that is planned or still exists.
    pub replicas: Vec<ReplicaView>,
    /// Every service.
    pub services: Vec<ServiceView>,
    /// True if the deployment is complete: all desired replicas run the current revision and are ready or completed,
    /// those without a health check have stayed up for the observation time, and no old containers remain.
    pub settled: bool,
    /// True if all containers of the current revision have been started, whether or not they are ready or have exited
    /// since.
    #[serde(default)]
    pub started: bool,
    /// Remaining observation time in milliseconds for replicas that have just started; `None` if they are not the only
    /// thing that is pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watched_ms: Option<u64>,
    /// Services that are already serving, but are still being watched for crashes or still have old replicas to
    /// remove. Empty if anything else is pending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub watched: Vec<ServiceName>,
    /// True if something failed that requires action by a user.
    pub failed: bool,
    /// Why services that share a network cannot reach each other as the Compose file says, and why an update with a
    /// snapshot was rolled back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Why `sync` does not protect the commits of its databases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reduced_protection: Vec<String>,
    /// The snapshot that the current revision takes or restores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotStatus>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaView {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Name of the replica's host, or the host's id if the name is unknown; empty if there is no host.
    pub host: String,
    /// The replica's phase; `None` if its host has not reported one yet.
    pub phase: Option<Phase>,
    /// Result of the replica's health check.
    pub health: Health,
    /// Whether the replica receives traffic.
    pub ready: bool,
    /// Whether the replica runs the current spec.
    pub current: bool,
    /// Image name.
    pub image: String,
    /// The replica's addresses by network.
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    /// Number of restarts.
    pub restarts: u32,
    /// The container's name in Docker.
    pub container: Option<String>,
    /// Seconds since the replica entered this phase. Depends on the clocks of both the replica's host and this host.
    pub age_seconds: u64,
    /// Why the replica is not ready.
    pub reason: Option<String>,
    /// Whether the replica needs action by a user.
    #[serde(default)]
    pub stuck: bool,
    /// The volume or path that the replica waits for, because its host cannot find the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_data: Option<String>,
    /// Set once the replica is stopped or paused as requested. The phase of a stopped replica is `pending`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Held>,
    /// Exit code of the process, if it has exited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Start time of a process that has exited, in seconds since 1970. Distinguishes the runs of a container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<u64>,
    /// What happened to the container before.
    #[serde(default, skip_serializing_if = "Past::is_empty")]
    pub past: Past,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceView {
    /// Service name.
    pub service: ServiceName,
    /// The service's stable address on each network.
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    /// Published ports.
    pub ports: Vec<PublishedPort>,
    /// URLs of the service's web addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<String>,
    /// Number of ready replicas.
    pub ready: u32,
    /// Desired number of replicas; 0 while the service is stopped.
    pub wanted: u32,
    /// Number of ready replicas that exited with code 0 and will not be restarted.
    #[serde(default)]
    pub completed: u32,
    /// Progress of the service's update; `None` if all replicas have the current spec and are healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutView>,
    /// Autoscaling state; `None` without autoscaling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling: Option<ScalingView>,
    /// Set while the service is stopped or paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Held>,
}

async fn apps(cx: RequestContext) -> Response {
    json(cx.backend.apps().await.map(|mut apps| {
        apps.retain(|app| cx.permissions.sees(&app.app));
        apps.iter_mut().for_each(|app| redact_summary(&cx.permissions, app));
        apps
    }))
}

async fn app(cx: RequestContext, Path(app): Path<String>) -> Response {
    json(cx.backend.app(&AppName::new(app)).await.map(|mut detail| {
        redact_summary(&cx.permissions, &mut detail.summary);
        detail
    }))
}

fn redact_summary(me: &Permissions, summary: &mut AppSummary) {
    if has_aliases(me) {
        summary.revision = alias(&summary.app, summary.sequence);
        summary.conflicts.fill(summary.revision.clone());
    }
}
