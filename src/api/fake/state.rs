//! State of the fake backend.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use super::FakeRecovery;
use crate::{
    AdoptProject, Advice, ApiError, AttachRequest, ClusterEvent, CopyRequest, DatabaseSync,
    ExecRequest, FillVolume, Finding, ForwardRequest, HostChange, HostNote, LogLine, LogsQuery,
    OperatorView, OwnCertificateView, Principal, ProtectSync, ProtectionPlan, ProviderView,
    Refusal, RestoreRequest, RestoreVolumes, RolloutView, RunView, SetAcme, SetBackups, StartRun,
    StoreRequest, SubmitRequest,
};
use muster_docker::fake::FakeTree;
use muster_docker::{Answer, BuildImage};
use muster_model::{
    AppName, ComposeContainer, ProjectRole, SealedRevision, ServiceName, StoredName,
};
use muster_runtime::version::Version;

/// State of the fake backend, which tests can read and change.
#[derive(Debug, Default)]
pub struct FakeState {
    /// Whether the host belongs to a cluster.
    pub in_cluster: bool,
    /// Apps: the revision, and the number of queries since then.
    pub apps: BTreeMap<AppName, (SealedRevision, usize)>,
    /// Number of queries for which this host does not know its apps, as if they had not arrived from the coordinator.
    pub lag: usize,
    /// Hosts that run another build than this program, by name.
    pub builds_of_hosts: BTreeMap<String, Version>,
    /// All accepted revisions, oldest first.
    pub history: Vec<SealedRevision>,
    /// Progress of updates by service.
    pub rollouts: BTreeMap<ServiceName, RolloutView>,
    /// Services that are watched forever once all replicas are up.
    pub watched: Vec<ServiceName>,
    /// Runs by service name of their replicas, newest first. Each run ends after it was queried once.
    pub runs: BTreeMap<ServiceName, Vec<RunView>>,
    /// All started runs, oldest first.
    pub started: Vec<StartRun>,
    /// All commands run in containers, oldest first.
    pub executed: Vec<ExecRequest>,
    /// All operations of file copies, oldest first.
    pub copied: Vec<CopyRequest>,
    /// Volumes that were created with files of a user, with the size of the archive.
    pub filled: Vec<(FillVolume, usize)>,
    /// All sessions for connections, oldest first.
    pub forwarded: Vec<ForwardRequest>,
    /// The files of every container.
    pub files: Arc<Mutex<FakeTree>>,
    /// All runs to which a user attached.
    pub attached: Vec<AttachRequest>,
    /// Whether attaching to runs fails.
    pub unattended: bool,
    /// All submits, oldest first.
    pub submitted: Vec<SubmitRequest>,
    /// Images that exist on some host.
    pub images: BTreeSet<String>,
    /// All builds, with the size of the context.
    pub builds: Vec<(BuildImage, usize)>,
    /// Answers to requests for secrets, by id.
    pub build_secrets: Vec<(String, Vec<Answer>)>,
    /// Result of `logs`. An error ends the stream.
    pub logs: Vec<Result<LogLine, ApiError>>,
    /// All log queries, oldest first.
    pub logs_asked: Vec<LogsQuery>,
    /// Result of `events`.
    pub happenings: Vec<ClusterEvent>,
    /// Host changes that `logs` and `events` report after their content.
    pub host_notes: Vec<HostNote>,
    /// Reasons for which `plan` rejects changes.
    pub refusals: Vec<Refusal>,
    /// Notes returned by `plan`.
    pub notes: Vec<Advice>,
    /// All changes of hosts, oldest first.
    pub host_changes: Vec<HostChange>,
    /// Number of host queries. One replica leaves the host with each.
    pub host_looks: usize,
    /// Where the audit log was modified.
    pub altered: Option<String>,
    /// Hosts that were removed, by name.
    pub removed: BTreeSet<String>,
    /// Number of CA rotations.
    pub rotations: u64,
    /// Operators, oldest first.
    pub operators: Vec<OperatorView>,
    /// Roles of every member in projects.
    pub roles: BTreeMap<AppName, ProjectRole>,
    /// The restore request that created the cluster.
    pub restored: Option<RestoreRequest>,
    /// Settings of the provider.
    pub provider: ProviderView,
    /// Stored configs and secrets, as they were last requested.
    pub stored: BTreeMap<StoredName, StoreRequest>,
    /// Settings of volume backups.
    pub backups: Option<SetBackups>,
    /// The account with a CA.
    pub acme: Option<SetAcme>,
    /// Certificates that users have added.
    pub certificates: Vec<OwnCertificateView>,
    /// All requests to restore volumes, oldest first.
    pub restored_volumes: Vec<RestoreVolumes>,
    /// What backups contain, and the requests to restore apps and files from them.
    pub recovery: FakeRecovery,
    /// Whether a standby copy was promoted, which moves all replicas from the first host to the second.
    pub is_promoted: bool,
    /// The PostgreSQL services with `sync`.
    pub databases: Vec<DatabaseSync>,
    /// Responses to `protect`, in order. The last one repeats.
    pub protection_plans: Vec<ProtectionPlan>,
    /// All requests to `protect`, oldest first.
    pub protected: Vec<ProtectSync>,
    /// Images that were pulled.
    pub pulled: BTreeSet<String>,
    /// Pushed images, and their names in the registry.
    pub pushed: Vec<(String, String)>,
    /// Containers of Docker Compose on the first host.
    pub compose: Vec<ComposeContainer>,
    /// All projects of Docker Compose that were to be taken over, oldest first.
    pub adopting: Vec<AdoptProject>,
    /// What the hosts find when they check themselves.
    pub findings: Vec<Finding>,
    /// Number of queries for resource usage.
    pub measured: u64,
    /// Denied requests, with the client.
    pub refused: Vec<(Principal, String)>,
    /// The client of each change.
    pub askers: Vec<Principal>,
    /// Error to return for the next call of any kind.
    pub next_error: Option<ApiError>,
}

impl FakeState {
    /// Returns an entry of [`Self::apps`].
    pub(super) fn app(&self, app: &AppName) -> Result<&(SealedRevision, usize), ApiError> {
        self.apps.get(app).ok_or_else(|| ApiError::unknown_app(app))
    }

    /// Counts a query towards [`Self::lag`]. Returns true if it must not see the apps yet.
    pub(super) fn lags(&mut self) -> bool {
        let lags = self.lag > 0 && !self.apps.is_empty();
        self.lag -= usize::from(lags);
        lags
    }

    /// Starts the replicas of all apps from the beginning.
    pub(super) fn restart_apps(&mut self) {
        self.apps.values_mut().for_each(|(_, polls)| *polls = 0);
    }
}
