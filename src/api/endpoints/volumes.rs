//! Volumes on all hosts.

pub(crate) mod backups;
mod files;
mod missing;
mod protection;
mod recovery;
pub(crate) mod snapshots;
mod sync;
mod tasks;
pub(crate) mod witness;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::files::*;
pub use self::missing::*;
pub use self::protection::*;
pub use self::recovery::*;
pub use self::sync::*;
pub use self::tasks::*;
use crate::client::CLUSTER_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::{ApiError, Backend, Permissions, Principal, SilentHost, forbidden};
use muster_model::{AppName, HostId, LocalVolume, ProjectRole, ServiceName};

/// Timeout for copying a volume.
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

endpoints! {
    /// Volumes on all hosts.
    pub trait Volumes {
        /// Returns the volumes on all hosts, and the apps that need them.
        fn volumes() -> ClusterVolumes {
            GET "/v1/volumes", Any, timeout: CLUSTER_TIMEOUT, handler: volumes;
        }
        /// Removes volumes that no app needs from all hosts.
        fn remove_volumes(principal: &Principal, request: RemoveVolumes) -> VolumesRemoved {
            POST "/v1/volumes/remove", ChangeNamed, timeout: CLUSTER_TIMEOUT, handler: remove_volumes;
        }
        /// Gives up data that hosts cannot find, so that its services start without it. Deletes nothing.
        fn forget_data(principal: &Principal, request: ForgetData) -> DataForgotten, unsupported: "give up missing data" {
            POST "/v1/volumes/forget", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Copies a volume to another host while containers are using it. To complete the move, submit a revision with
        /// the old host as [`Placement::data_from`](muster_model::Placement::data_from).
        fn copy_volume(principal: &Principal, request: CopyVolume) -> VolumeCopied {
            /// Copies a volume to another host, as the first step of a move.
            POST "/v1/volumes/copy", Change, timeout: COPY_TIMEOUT;
        }
        /// Returns what moves together with a volume or path, if that is more than the named volumes of one app.
        fn plan_move(request: PlanMove) -> Option<MovePlan>, unsupported: "move folders" {
            POST "/v1/volumes/plan-move", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Changes the default for standby copies and the included paths, or only returns the effects.
        fn protect(principal: &Principal, request: Protect) -> ProtectionPlan, unsupported: "protect all data" {
            POST "/v1/volumes/protect", Change, timeout: COPY_TIMEOUT;
        }
        /// Like `protect`, but also sets whether the commits of PostgreSQL services wait for the host of a copy.
        fn protect_sync(principal: &Principal, request: ProtectSync) -> ProtectionPlan, unsupported: "keep databases in sync" {
            POST "/v1/volumes/protect/sync", Change, timeout: COPY_TIMEOUT;
        }
        /// Lets a volume of a failed host continue from a standby copy, or only returns what would be lost.
        fn promote_volume(principal: &Principal, request: PromoteVolume) -> VolumePromoted {
            POST "/v1/volumes/promote", Change, timeout: COPY_TIMEOUT;
        }
        /// Lists a folder or previews a file in a volume. Members can read the volumes of their unlocked services.
        fn browse_volume(principal: &Principal, request: BrowseVolume) -> VolumeContent, unsupported: "read volumes" {
            POST "/v1/volumes/browse", ChangeNamed, handler: files::browse;
        }
        /// Returns a file in a volume. The response ends before its `Content-Length` if the file changes.
        fn download_file(principal: &Principal, request: VolumePath) -> VolumeDownload, unsupported: "read volumes" {
            POST "/v1/volumes/download", ChangeNamed, handler: files::download, response: Bytes;
        }
        /// Returns what the move of a volume to a host would change.
        fn preview_move(principal: &Principal, request: MoveVolume) -> MovePreview, unsupported: "run tasks" {
            POST "/v1/volumes/preview-move", Change;
        }
        /// Returns this agent's running and recent tasks, newest first. The list does not survive a restart.
        fn volume_tasks() -> Vec<VolumeTask>, unsupported: "run tasks" {
            GET "/v1/volumes/tasks", Look;
        }
        /// Starts a backup, restore or move that continues without the client.
        fn start_volume_task(principal: &Principal, request: StartVolumeTask) -> VolumeTask, unsupported: "run tasks" {
            POST "/v1/volumes/tasks/start", Change;
        }
        /// Cancels a move before its services stop.
        fn cancel_volume_task(principal: &Principal, task: CancelVolumeTask) -> VolumeTask, unsupported: "run tasks" {
            POST "/v1/volumes/tasks/cancel", Change;
        }
    }
}

/// Volumes on all hosts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterVolumes {
    /// Volumes by host.
    pub hosts: Vec<HostVolumes>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
    /// Moves that are under way, and those that were cancelled since their app last changed. Omitted by older agents,
    /// and for members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves: Option<Vec<MoveStatus>>,
    /// The PostgreSQL services whose data has `sync`. Members get the services of their projects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<DatabaseSync>,
    /// Data with standby copies that only apps that are down use, and whose host or disk has failed. Omitted for members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stranded: Vec<StrandedSet>,
    /// The volumes and folders whose failover is planned, but not complete. Omitted for members.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failing_over: BTreeSet<String>,
}

/// Volumes and folders that can only fail over on request, because their apps are down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StrandedSet {
    /// The apps that use the data.
    pub apps: BTreeSet<AppName>,
    /// Docker names and paths.
    pub volumes: Vec<String>,
    /// Name of the host that has the originals.
    pub host: String,
}

/// The move of a volume or folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    /// The volume's Docker name or path.
    pub volume: String,
    /// Name of the source.
    pub from: String,
    /// Name of the target.
    pub to: String,
    /// Why the move was cancelled. The data is then still on the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// Volumes on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostVolumes {
    /// Name of the host.
    pub host: String,
    /// The host's volumes.
    pub volumes: Vec<VolumeView>,
}

/// A volume on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VolumeView {
    /// The volume.
    #[serde(flatten)]
    pub volume: LocalVolume,
    /// Apps with a service that mounts a volume of this name.
    pub apps: BTreeSet<AppName>,
    /// The host whose copy these apps use, if it is not this host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_on: Option<String>,
    /// Whether the volume may have files that the copy on `used_on` lacks, as on a removed host that has joined again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub diverged: bool,
    /// Whether the volume belongs to a replica that its service no longer has. The replica gets the volume back if the
    /// service is scaled up again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spare: bool,
    /// What the volume contains, if it is a standby copy or data that was set aside; or why it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// The folder in the Compose file that the volume stands in for, such as `./data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Whether the volume is a standby copy that has failed its verification.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub damaged: bool,
}

impl VolumeView {
    /// Returns why the volume must not be removed.
    pub fn needed(&self) -> Option<String> {
        if let Some(container) = self.volume.containers.first() {
            return Some(format!("container `{container}` uses it"));
        }
        let app = self.apps.first().filter(|_| self.used_on.is_none())?;
        Some(format!("app `{app}` needs it"))
    }
}

/// Which volumes to remove.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemoveVolumes {
    /// Names in Docker.
    #[serde(default)]
    pub names: Vec<String>,
    /// Only remove volumes from this host.
    #[serde(default)]
    pub host: Option<String>,
    /// Also remove all volumes that no container uses and no app needs.
    #[serde(default)]
    pub unused: bool,
    /// Only return what would be removed.
    #[serde(default)]
    pub dry_run: bool,
}

/// Removed volumes, by host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VolumesRemoved {
    /// The removed volumes.
    pub volumes: Vec<RemovedVolume>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// A volume that was or would be removed from a host, or the reason why not.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemovedVolume {
    /// Name of the host.
    pub host: String,
    /// Name of the volume.
    pub volume: String,
    /// Size in bytes, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Why the volume was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
}

/// A request to copy a volume to another host, as the first step of a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyVolume {
    /// The app.
    pub app: AppName,
    /// Key of the volume in its Compose file.
    pub key: String,
    /// The volume's name in Docker, if a single replica has a volume of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The source host.
    pub from: HostId,
    /// The destination host.
    pub to: HostId,
    /// Whether to overwrite an existing copy that no container uses.
    #[serde(default)]
    pub replace: bool,
}

/// The result of [`CopyVolume`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VolumeCopied {
    /// Size of the volume in bytes.
    pub size: u64,
    /// Number of bytes that were sent.
    pub sent: u64,
}

/// A request to let a volume of a failed host continue from a standby copy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PromoteVolume {
    /// Name in Docker.
    pub volume: String,
    /// Name of the host with the copy; `None` means the one that is in sync, or else the newest.
    #[serde(default)]
    pub host: Option<String>,
    /// Only return what would be lost.
    #[serde(default)]
    pub dry_run: bool,
}

/// A volume that continues, or would continue, from a standby copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumePromoted {
    /// The app.
    pub app: AppName,
    /// The requested volume.
    pub volume: String,
    /// All volumes that continue together, because services use all of them.
    pub volumes: BTreeSet<String>,
    /// Name of the host with the copy.
    pub host: String,
    /// Name of the host that had the volumes.
    pub from: String,
    /// Time of the copy in seconds since 1970, by the clock of that host. Later changes are not in the copy.
    pub copied: u64,
    /// Age of the copy in seconds.
    pub age_seconds: u64,
    /// Size of the copy in bytes.
    pub size: u64,
    /// The databases, such as `shop/db`, whose later commits that host is known to have as well.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_sync: BTreeSet<String>,
    /// The other apps that use the volumes, and fail over with them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_apps: BTreeSet<AppName>,
    /// Whether the standby copy is damaged, in which case the services will wait for a user.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub damaged: bool,
}

/// A request to create a volume with the content of a tar stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FillVolume {
    /// The app.
    pub app: AppName,
    /// Key of the volume in the app.
    pub key: String,
    /// The volume's name in Docker.
    pub name: String,
    /// A service that mounts the volume.
    pub service: ServiceName,
    /// Name of the host.
    pub host: String,
    /// User and group of the volume's folder.
    pub owner: (u32, u32),
    /// Permissions of the volume's folder.
    pub mode: u32,
}

async fn volumes(cx: RequestContext) -> Response {
    json(cx.backend.volumes().await.map(|mut all| {
        for host in all.hosts.iter_mut().filter(|_| cx.permissions.is_member()) {
            host.volumes.retain_mut(|view| narrow(view, &cx.permissions));
        }
        // Only operators move data, and the reason for a failure can name containers of other projects.
        if cx.permissions.is_member() {
            (all.moves, all.stranded, all.failing_over) = Default::default();
        }
        all.databases.retain(|database| cx.permissions.sees(&database.app));
        all
    }))
}

async fn remove_volumes(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request: RemoveVolumes| {
        if cx.permissions.is_member() {
            check_removal(&*cx.backend, &cx.permissions, &request).await?;
            // A request that names no volume passes that check.
            cx.permissions.require_deployer()?;
        }
        cx.backend.remove_volumes(&cx.principal, request).await
    })
    .await
}

/// Removes other projects from the description of a volume. Returns false if none remains.
fn narrow(view: &mut VolumeView, me: &Permissions) -> bool {
    if !view.apps.iter().chain(&view.volume.app).all(|app| me.sees(app)) {
        view.volume.containers.clear();
    }
    view.apps.retain(|app| me.sees(app));
    view.volume.app.take_if(|app| !me.sees(app));
    view.volume.app.is_some() || !view.apps.is_empty()
}

/// Checks that a member is an admin of the project that created each volume, on every host that has it.
async fn check_removal(
    backend: &dyn Backend,
    me: &Permissions,
    request: &RemoveVolumes,
) -> Result<(), ApiError> {
    if request.unused {
        return Err(forbidden("permission denied: members may not remove all unused volumes")
            .hint("specify the volumes in `muster volume rm`"));
    }
    let all = backend.volumes().await?;
    if let Some(silent) = all.silent.first() {
        let message =
            format!("host `{}` is not responding, so its volumes are unknown", silent.host);
        return Err(ApiError::cluster(message).hint("try again when it is back"));
    }
    for name in &request.names {
        let copies = all.hosts.iter().flat_map(|host| &host.volumes);
        let mut owners =
            copies.filter(|view| view.volume.name == *name).map(|view| &view.volume.app).peekable();
        let is_admin =
            |app: &Option<_>| app.as_ref().is_some_and(|app| me.has(app, ProjectRole::Admin));
        if owners.peek().is_none() || !owners.all(is_admin) {
            let message = format!(
                "permission denied: `{}` is not an admin of an app with a volume `{name}`",
                me.name
            );
            return Err(
                forbidden(message).hint("run `muster volume ls` to see the volumes of your apps")
            );
        }
    }
    Ok(())
}
