//! HTTP API of an agent: one router, served on a Unix socket for the local command line and on QUIC streams for remote
//! operators.
//!
//! The router converts requests into calls of [`Backend`] and responses into JSON. It makes no decisions.
//!
//! Reading order: the types; the format of streams ([`wire`]) and how they resume after a disconnect (`follow`);
//! terminals and file copies ([`console`]); forwarded connections ([`tunnel`]); image builds ([`builds`]); permissions
//! ([`access`], `permissions`, `secrets`); the [`router`]; the [`server`] for the socket and QUIC; [`scrape`] for Prometheus; the
//! [`client`] for the command line. [`fake`] replaces an agent in tests.

pub mod access;
pub mod builds;
pub mod client;
pub mod console;
pub mod edits;
pub mod fake;
pub mod router;
pub mod scrape;
pub mod server;
pub mod tunnel;
pub mod wire;

mod actions;
mod alerts;
mod checks;
mod copies;
mod dashboard;
mod deprecated;
mod follow;
mod git_deploys;
mod limits;
mod log_sinks;
mod networks;
mod operate;
mod paths;
mod permissions;
mod projects;
mod secrets;
mod shared;
mod stats;
mod tokens;
mod trends;
mod types;
mod unknown;

pub use access::{Access, Principal};
pub use actions::*;
pub use alerts::*;
pub use checks::*;
pub use console::{AttachRequest, ExecRequest, Frame, Frames};
pub use copies::*;
pub use dashboard::*;
pub use follow::*;
pub use git_deploys::*;
pub use log_sinks::*;
pub use muster_model::Liveness;
pub use networks::*;
pub use operate::*;
pub use paths::*;
pub use permissions::{Permissions, forbidden};
pub use projects::*;
pub use stats::*;
pub use tokens::*;
pub use trends::*;
pub use tunnel::ForwardRequest;
pub use types::*;
pub use unknown::*;

use async_trait::async_trait;
use bytes::Bytes;

pub use crate::deprecated::api::*;
use muster_docker::{BoxStream, BuildEvent, BuildImage};
use muster_model::{
    AdoptionStage, AppName, Backup, ComposeContainer, HostId, SealedRevision, Snapshot,
};
use muster_swarm::Caller;

/// API for jobs.
#[async_trait]
pub trait Jobs: Send + Sync + 'static {
    /// Returns every job of an app with its runs, and one-off runs of its services.
    async fn jobs(&self, app: &AppName) -> Result<Vec<JobView>, ApiError>;
    /// Starts a run of a job, or a one-off container of a service. Returns once the coordinator has created it.
    async fn start_run(&self, asker: &Principal, request: StartRun) -> Result<RunName, ApiError>;
    /// Stops a run if necessary, and deletes it with its logs.
    async fn forget_run(&self, asker: &Principal, request: ForgetRun) -> Result<RunName, ApiError>;
}

/// API for interactive programs. `input` is the user's input. If it ends without [`Frame::InputEnd`], the user has
/// disconnected.
#[async_trait]
pub trait Consoles: Send + Sync + 'static {
    /// Runs a command in a running container of a service on any host. Returns once the command has started.
    async fn exec(
        &self,
        asker: &Principal,
        request: ExecRequest,
        input: Frames,
    ) -> Result<Frames, ApiError>;
    /// Attaches to a run that has started. Returns `NotFound` if this is no longer possible.
    async fn attach(
        &self,
        asker: &Principal,
        request: AttachRequest,
        input: Frames,
    ) -> Result<Frames, ApiError>;
    /// Opens a session that forwards connections to a replica of a service, with the protocol of [`tunnel`].
    async fn forward(
        &self,
        asker: &Principal,
        request: ForwardRequest,
        input: Frames,
    ) -> Result<Frames, ApiError>;
    /// Creates a volume with files of the user's machine, unless the host has one with this name. `input` contains them.
    async fn fill(
        &self,
        asker: &Principal,
        request: FillVolume,
        input: Frames,
    ) -> Result<Frames, ApiError>;
    /// Copies files from or to a container of a service, running or stopped. `input` contains the files to write.
    async fn copy(
        &self,
        asker: &Principal,
        request: CopyRequest,
        input: Frames,
    ) -> Result<Frames, ApiError>;
}

/// API for the provider, the program that adds and removes hosts.
#[async_trait]
pub trait Machines: Send + Sync + 'static {
    /// Returns its settings, its current operation and recent decisions.
    async fn provider(&self) -> Result<ProviderView, ApiError>;
    /// Changes its settings, and stores them durably on min(2, live) hosts.
    async fn set_provider(
        &self,
        asker: &Principal,
        change: ProviderChange,
    ) -> Result<ProviderView, ApiError>;
}

/// Configs and secrets that the cluster stores for Compose files with `external: true`.
#[async_trait]
pub trait StoredFiles: Send + Sync + 'static {
    /// Returns all stored configs and secrets, without their contents.
    async fn stored(&self) -> Result<Vec<StoredView>, ApiError>;
    /// Returns the content of a config.
    async fn config_content(&self, name: &str) -> Result<ConfigContent, ApiError>;
    /// Creates a config or secret, or changes its content. Stores it durably on min(2, live) hosts.
    async fn store(
        &self,
        asker: &Principal,
        request: StoreRequest,
    ) -> Result<StoredChanged, ApiError>;
    /// Deletes configs or secrets that no app uses.
    async fn unstore(
        &self,
        asker: &Principal,
        request: UnstoreRequest,
    ) -> Result<StoredChanged, ApiError>;
}

/// Images on all hosts.
#[async_trait]
pub trait Images: Send + Sync + 'static {
    /// Returns the images on all hosts.
    async fn images(&self) -> Result<ClusterImages, ApiError>;
    /// Removes images from all hosts.
    async fn remove_images(
        &self,
        asker: &Principal,
        request: RemoveImages,
    ) -> Result<ImagesRemoved, ApiError>;
    /// Looks up the current version of an image and pulls it to one host. The next `up` uses it.
    async fn pull_image(
        &self,
        asker: &Principal,
        request: PullImage,
    ) -> Result<PulledImage, ApiError>;
    /// Pushes an image that a host has to a registry.
    async fn push_image(&self, asker: &Principal, request: PushImage) -> Result<(), ApiError>;
}

/// Volumes on all hosts.
#[async_trait]
pub trait Volumes: Send + Sync + 'static {
    /// Returns the volumes on all hosts.
    async fn volumes(&self) -> Result<ClusterVolumes, ApiError>;
    /// Removes volumes from all hosts.
    async fn remove_volumes(
        &self,
        asker: &Principal,
        request: RemoveVolumes,
    ) -> Result<VolumesRemoved, ApiError>;
    /// Copies a volume to another host while containers are using it. To complete the move, submit a revision with the
    /// old host as [`Placement::data_from`](muster_model::Placement::data_from).
    async fn copy_volume(
        &self,
        asker: &Principal,
        request: CopyVolume,
    ) -> Result<VolumeCopied, ApiError>;
    /// Lets a volume of a failed host continue from a standby copy on another one.
    async fn promote_volume(
        &self,
        asker: &Principal,
        request: PromoteVolume,
    ) -> Result<VolumePromoted, ApiError>;
}

/// Backups of volumes in a restic repository.
#[async_trait]
pub trait VolumeBackups: Send + Sync + 'static {
    /// Returns the settings, and the last backups of all hosts.
    async fn volume_backups(&self) -> Result<ClusterBackups, ApiError>;
    /// Returns all snapshots in the repository, oldest first.
    async fn snapshots(&self) -> Result<Vec<Snapshot>, ApiError>;
    /// Changes the settings, and creates the repository if it does not exist.
    async fn set_backups(
        &self,
        asker: &Principal,
        request: SetBackups,
    ) -> Result<BackupSettingsView, ApiError>;
    /// Removes the settings. The repository is kept.
    async fn unset_backups(&self, asker: &Principal) -> Result<StoredChanged, ApiError>;
    /// Backs up volumes on all hosts, and returns when they have finished.
    async fn back_up(&self, asker: &Principal, request: BackUp) -> Result<BackedUp, ApiError>;
    /// Checks the repository, and restores one snapshot as a test.
    async fn check_backups(&self, asker: &Principal) -> Result<BackupsChecked, ApiError>;
    /// Restores volumes of an app, and returns when the services run with them.
    async fn restore_volumes(
        &self,
        asker: &Principal,
        request: RestoreVolumes,
    ) -> Result<VolumesRestored, ApiError>;
}

/// Web addresses and their certificates.
#[async_trait]
pub trait WebAddresses: Send + Sync + 'static {
    /// Returns all web addresses with their certificates.
    async fn web_addresses(&self) -> Result<WebAddressesView, ApiError>;
    /// Returns the authority that signs certificates for names without a public one.
    async fn local_authority(&self) -> Result<LocalAuthorityView, ApiError>;
    /// Replaces that authority. All hosts then reissue the certificates that it has signed.
    async fn rotate_local_authority(
        &self,
        _asker: &Principal,
        _request: RotateLocalAuthority,
    ) -> Result<LocalAuthorityRotated, ApiError> {
        // For implementations that were written before this method existed.
        Err(ApiError::user("this agent cannot replace its authority for web addresses"))
    }
    /// Changes the account that gets certificates from a public authority, or registers one.
    async fn set_acme(&self, asker: &Principal, request: SetAcme) -> Result<AcmeView, ApiError>;
    /// Stores a certificate, which replaces others for its names.
    async fn add_certificate(
        &self,
        asker: &Principal,
        request: AddCertificate,
    ) -> Result<CertificateAdded, ApiError>;
    /// Removes a certificate that a user has added.
    async fn remove_certificate(
        &self,
        asker: &Principal,
        request: RemoveCertificate,
    ) -> Result<StoredChanged, ApiError>;
}

/// Backup and restore of the cluster's state and keys.
#[async_trait]
pub trait Backups: Send + Sync + 'static {
    /// Returns a backup of the cluster, including its keys and secrets.
    async fn backup(&self) -> Result<Backup, ApiError>;
    /// Restores a cluster from a backup, with this host as its first member.
    async fn restore(&self, request: RestoreRequest) -> Result<Status, ApiError>;
}

/// Projects of Docker Compose on this host.
#[async_trait]
pub trait ComposeProjects: Send + Sync + 'static {
    /// Returns the containers of all projects, except for those that muster has replaced.
    async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, ApiError>;
    /// Prepares to replace the containers of a project. Begins once the app is submitted.
    async fn adopt(
        &self,
        asker: &Principal,
        request: AdoptProject,
    ) -> Result<AdoptedImages, ApiError>;
    /// Returns who runs a project; `None` unless muster is about to take it over.
    async fn adoption(&self, app: &AppName) -> Result<Option<AdoptionStage>, ApiError>;
    /// Removes the old containers of a project that muster has taken over. Returns their names.
    async fn remove_adopted(
        &self,
        asker: &Principal,
        app: &AppName,
    ) -> Result<Vec<String>, ApiError>;
}

/// API of an agent. Implemented by the agent's handle, and by a fake for tests.
#[async_trait]
pub trait Backend:
    Jobs
    + Machines
    + Consoles
    + StoredFiles
    + Images
    + Volumes
    + VolumeBackups
    + WebAddresses
    + Backups
    + ComposeProjects
    + Alerts
    + LogSinks
    + Checks
    + Dashboard
    + IssuedTokens
    + Trends
    + GitDeploys
    + Projects
{
    /// Returns the agent's identity, and its cluster if it belongs to one.
    async fn status(&self) -> Result<Status, ApiError>;
    /// Creates a cluster with this host as its first member.
    async fn init(&self, request: InitRequest) -> Result<Status, ApiError>;
    /// Joins this host to the cluster of the token.
    async fn join(&self, request: JoinRequest) -> Result<Status, ApiError>;
    /// Deletes the cluster if this host is its only member, so that the host can join another one.
    async fn leave(&self, request: LeaveRequest) -> Result<LeaveResponse, ApiError>;
    /// Creates a join token.
    async fn create_token(
        &self,
        asker: &Principal,
        request: TokenRequest,
    ) -> Result<Token, ApiError>;
    /// Returns all remote operators.
    async fn operators(&self) -> Result<Vec<OperatorView>, ApiError>;
    /// Creates an invitation for an operator.
    async fn create_operator(
        &self,
        asker: &Principal,
        request: OperatorRequest,
    ) -> Result<OperatorToken, ApiError>;
    /// Removes an operator, whose certificate is then rejected by all hosts.
    async fn remove_operator(
        &self,
        asker: &Principal,
        request: RemoveOperatorRequest,
    ) -> Result<OperatorRemoved, ApiError>;
    /// Returns the cluster's certificate authority, and which hosts use it.
    async fn authority(&self) -> Result<Authority, ApiError>;
    /// Creates a new authority and sends it to all members.
    async fn rotate_authority(&self, asker: &Principal) -> Result<Authority, ApiError>;
    /// Renews an operator's certificate for the same key, and returns the members' addresses.
    async fn renew(&self, caller: &Caller, request: RenewRequest) -> Result<Renewal, ApiError>;
    /// Records a request that was denied.
    async fn note_refused(&self, asker: &Principal, what: &str, error: &ApiError);
    /// Returns every known host.
    async fn nodes(&self) -> Result<Vec<Node>, ApiError>;
    /// Contacts every other host and returns the results.
    async fn peers(&self) -> Result<Vec<PeerReport>, ApiError>;
    /// Lets every live host test its network paths to the others, and returns the results.
    async fn network_report(&self) -> Result<NetworkReport, ApiError>;
    /// Tests this host's DNS resolver.
    async fn resolver(&self) -> Result<ResolverReport, ApiError>;
    /// Returns the resource usage and connections of an app on all hosts.
    async fn stats(&self, app: &AppName) -> Result<AppStats, ApiError>;
    /// Returns the scaling state of an app's services that have autoscaling rules.
    async fn autoscale(&self, app: &AppName) -> Result<Vec<AutoscaleView>, ApiError>;
    /// Returns the agent's metrics in the Prometheus format.
    async fn metrics(&self) -> Result<String, ApiError>;
    /// Returns every network of every running app.
    async fn networks(&self) -> Result<Vec<NetworkView>, ApiError>;
    /// Returns a host by name or id, with its replicas.
    async fn host(&self, host: &str) -> Result<HostDetail, ApiError>;
    /// Returns what a change of a host would do, without applying it.
    async fn plan_host(&self, change: HostChange) -> Result<HostPlan, ApiError>;
    /// Drains or labels a host, and stores the change durably on min(2, live) hosts. The host may be offline.
    async fn change_host(
        &self,
        asker: &Principal,
        change: HostChange,
    ) -> Result<HostChanged, ApiError>;
    /// Triggers a reboot, or only returns the plan for a dry run.
    async fn reboot_host(&self, _: &Principal, _: RebootRequest) -> Result<RebootPlan, ApiError> {
        Err(ApiError::user("this agent cannot reboot hosts"))
    }
    /// Permanently removes a host from the cluster, or returns what that would change.
    async fn remove_node(
        &self,
        asker: &Principal,
        request: RemoveRequest,
    ) -> Result<Removal, ApiError>;
    /// Returns the latest lines of this host's audit log.
    async fn audit(&self, limit: usize) -> Result<AuditLog, ApiError>;
    /// Returns every app.
    async fn apps(&self) -> Result<Vec<AppSummary>, ApiError>;
    /// Returns an app with its replicas, addresses and pending changes.
    async fn app(&self, app: &AppName) -> Result<AppDetail, ApiError>;
    /// Returns the current revision of an app.
    async fn revision(&self, app: &AppName) -> Result<SealedRevision, ApiError>;
    /// Returns all stored revisions of an app, newest first.
    async fn history(&self, app: &AppName) -> Result<Vec<RevisionView>, ApiError>;
    /// Returns a revision by its sequence, by a prefix of its id, or as `previous` for the target of `muster rollback`.
    async fn revision_at(&self, app: &AppName, which: &str) -> Result<SealedRevision, ApiError>;
    /// Returns the differences between two revisions, specified as above.
    async fn diff(&self, app: &AppName, from: &str, to: &str) -> Result<Vec<Difference>, ApiError>;
    /// Returns what submitting this revision would change, without applying it.
    async fn plan(
        &self,
        asker: &Principal,
        revision: SealedRevision,
        query: PlanQuery,
    ) -> Result<PlanPreview, ApiError>;
    /// Makes this the app's current revision: sets its parents and sequence, plans, and stores it durably on min(2,
    /// live) hosts.
    async fn submit(
        &self,
        asker: &Principal,
        request: SubmitRequest,
    ) -> Result<Submitted, ApiError>;
    /// Returns the container output of an app, merged from all hosts. With `follow`, includes hosts that come back or
    /// join later.
    async fn logs(
        &self,
        query: LogsQuery,
    ) -> Result<BoxStream<Result<FollowItem<LogLine>, ApiError>>, ApiError>;
    /// Returns the events of all hosts, oldest first. With `follow`, continues with new ones, including those of hosts
    /// that come back or join later.
    async fn events(
        &self,
        query: EventsQuery,
    ) -> Result<BoxStream<Result<FollowItem<ClusterEvent>, ApiError>>, ApiError>;
    /// Builds an image on `host` or this one. The context is a tar stream.
    async fn build(
        &self,
        asker: &Principal,
        build: BuildImage,
        host: Option<HostId>,
        context: BoxStream<Bytes>,
    ) -> Result<BoxStream<Result<BuildEvent, ApiError>>, ApiError>;
    /// Returns whether this host has an image or can get it from another one.
    async fn image_known(&self, reference: &str) -> Result<ImageKnown, ApiError>;
}

#[cfg(test)]
mod tests;
