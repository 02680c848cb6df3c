//! Events of all hosts.

use axum::body::Body;
use axum::response::Response;
use futures_util::{StreamExt, TryStreamExt, future};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, pieces, post_json};
use crate::handler::RequestContext;
use crate::handler::bodies::stream_with_body;
use crate::handler::revocation::{Needed, while_allowed};
use crate::redact::has_aliases;
use crate::wire::decode_items;
use crate::{ApiError, FollowItem, Permissions};
use muster_docker::BoxStream;
use muster_model::{AppName, ProjectRole};

endpoints! {
    impl Backend {
        /// Returns the events of all hosts, oldest first. With `follow`, continues with new events, also from hosts
        /// that come back or join later.
        fn events(query: EventsQuery) -> BoxStream<Result<FollowItem<ClusterEvent>, ApiError>> {
            POST "/v1/events", Any, handler: events, response: Stream(ClusterEvent);
        }
    }
}

/// `muster events`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct EventsQuery {
    /// Only events of this app.
    #[serde(default)]
    pub app: Option<AppName>,
    /// Only events since this time, in seconds since 1970.
    #[serde(default)]
    pub since: Option<u64>,
    /// Continue with new events.
    #[serde(default)]
    pub follow: bool,
    /// Report which hosts are missing or back. Older agents ignore this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub notes: bool,
}

/// An event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Happening")]
pub struct ClusterEvent {
    /// Time in seconds since 1970, by the clock of the reporting host.
    pub at: u64,
    /// Name of the reporting host.
    pub host: String,
    /// Type of the event, for programs.
    pub kind: ClusterEventKind,
    /// What the event concerns: a host name, an app, or a replica such as `app/service/1`.
    pub subject: String,
    /// The app, if the event concerns one.
    #[serde(default)]
    pub app: Option<AppName>,
    /// Description for users.
    pub message: String,
}

/// Type of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "HappeningKind")]
#[serde(rename_all = "snake_case")]
pub enum ClusterEventKind {
    /// An agent started.
    AgentStarted,
    /// A host responds, possibly again.
    HostAlive,
    /// A host has not responded recently.
    HostSuspect,
    /// A host is considered dead.
    HostDead,
    /// A host has been dead for so long that its replicas are moved to other hosts.
    HostGone,
    /// A host was drained, activated or labelled, or has deleted data that it had set aside.
    HostChanged,
    /// The provider decided to add or remove hosts.
    FleetDecided,
    /// A host uses a new CA.
    AuthorityChanged,
    /// An app has a new revision.
    RevisionTaken,
    /// The coordinator of an app made a new plan.
    PlanMade,
    /// A rolling update of a service started.
    RolloutBegan,
    /// The canary replicas of a service are healthy; a user has to decide whether to continue.
    RolloutWaits,
    /// An update or rollback failed and was paused.
    RolloutPaused,
    /// All replicas of a service were replaced.
    RolloutDone,
    /// An update failed or was aborted, and is being rolled back.
    RollbackBegan,
    /// An update was rolled back.
    RolledBack,
    /// Autoscaling changed the number of replicas of a service.
    Scaled,
    /// A metric for autoscaling is missing, so the number of replicas stays the same.
    ScalingHeld,
    /// The CPU or memory limits of a service's replicas changed.
    Resized,
    /// The limits of a running container could not be changed.
    NotResized,
    /// The volumes of a host were backed up.
    BackedUp,
    /// The backup of a volume failed.
    BackupFailed,
    /// A volume continues from a standby copy on another host.
    TookOver,
    /// A site got its first certificate from a CA.
    CertificateObtained,
    /// The certificate of a site was renewed.
    CertificateRenewed,
    /// A CA did not issue a certificate.
    CertificateFailed,
    /// The image of a replica is being pulled.
    ReplicaPulling,
    /// The container of a replica is being created.
    ReplicaStarting,
    /// The process of a replica is running.
    ReplicaRunning,
    /// A replica is ready for traffic.
    ReplicaReady,
    /// A replica no longer receives traffic.
    ReplicaUnready,
    /// A replica exited and is being restarted.
    ReplicaRestarting,
    /// A replica exited with code 0 and will not be restarted.
    ReplicaCompleted,
    /// A replica exited or could not be created, and will not be restarted.
    ReplicaFailed,
    /// A replica is being stopped.
    ReplicaStopping,
    /// A replica was removed from its host.
    ReplicaGone,
}

impl ClusterEventKind {
    /// Returns true if every host observes the event, so a report from one of them is enough.
    pub fn is_seen_by_all(self) -> bool {
        match self {
            Self::HostAlive | Self::HostSuspect | Self::HostDead | Self::HostGone => true,
            Self::AgentStarted
            | Self::HostChanged
            | Self::FleetDecided
            | Self::AuthorityChanged
            | Self::RevisionTaken
            | Self::PlanMade
            | Self::Scaled
            | Self::ScalingHeld
            | Self::Resized
            | Self::NotResized
            | Self::BackedUp
            | Self::BackupFailed
            | Self::TookOver
            | Self::CertificateObtained
            | Self::CertificateRenewed
            | Self::CertificateFailed
            | Self::RolloutBegan
            | Self::RolloutWaits
            | Self::RolloutPaused
            | Self::RolloutDone
            | Self::RollbackBegan
            | Self::RolledBack
            | Self::ReplicaPulling
            | Self::ReplicaStarting
            | Self::ReplicaRunning
            | Self::ReplicaReady
            | Self::ReplicaUnready
            | Self::ReplicaRestarting
            | Self::ReplicaCompleted
            | Self::ReplicaFailed
            | Self::ReplicaStopping
            | Self::ReplicaGone => false,
        }
    }
}

/// Members get the events of the projects that they have when the stream starts.
async fn events(cx: RequestContext, body: Body) -> Response {
    let events = async |query: EventsQuery| {
        let apps: Vec<AppName> = match &query.app {
            Some(app) => {
                cx.permissions.require(app, ProjectRole::Viewer).map(|()| vec![app.clone()])?
            }
            None => cx.permissions.projects.keys().cloned().collect(),
        };
        let needed: Needed = apps.iter().map(|app| (app.clone(), ProjectRole::Viewer)).collect();
        let is_member = cx.permissions.is_member();
        let events = cx.backend.events(query).await?.filter(move |item| {
            future::ready(match item {
                Ok(FollowItem::Line(event)) if is_member => {
                    event.app.as_ref().is_some_and(|app| apps.contains(app))
                }
                Ok(FollowItem::Line(_) | FollowItem::Host(_)) | Err(_) => true,
            })
        });
        let me = cx.permissions.clone();
        let events = events.map_ok(move |mut item| {
            if let FollowItem::Line(event) = &mut item {
                redact_event(&me, event);
            }
            item
        });
        Ok(while_allowed(&cx, needed, Box::pin(events)))
    };
    stream_with_body(body, events, cx.stop.clone()).await
}

/// Removes the id from "app `shop` has revision 2 (ID): `up`". The text comes from other hosts, which may run older
/// versions.
fn redact_event(me: &Permissions, event: &mut ClusterEvent) {
    if has_aliases(me) && event.kind == ClusterEventKind::RevisionTaken {
        let (start, rest) = event.message.split_once(" (").unwrap_or((&event.message, ""));
        event.message = format!("{start}{}", rest.split_once(')').map_or("", |(_, end)| end));
    }
}

impl Client {
    /// [`crate::Backend::events`]. An error is the last item.
    pub async fn events(
        &self,
        query: &EventsQuery,
    ) -> Result<BoxStream<Result<FollowItem<ClusterEvent>, ApiError>>, ClientError> {
        let response = self.send(post_json("/v1/events", query), Some(CLUSTER_TIMEOUT)).await?;
        Ok(decode_items(pieces(response)))
    }
}
