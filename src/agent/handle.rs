//! The agent, with or without a cluster. Its methods are spread over the files of each feature.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use super::cluster::Cluster;
use super::images::registry::RegistryCache;
use crate::access::audit::denials::DenialLimiter;
use crate::event_loop::clock::wall_millis;
use crate::event_loop::exit_reason::ExitReason;
use crate::event_loop::panics::Panics;
use crate::exec::limiter::ExecLimiter;
use muster_api::{ApiError, ErrorKind};
use muster_docker::dynamic::Engine;
use muster_git::poller_state::PollerState;
use muster_runtime::config::AgentConfig;
use muster_runtime::supervisor::Supervisor;
use muster_storage::Storage;
use muster_swarm::{Audit, Encryption};

/// Maximum number of concurrent disk inspections. One on an unreachable file server may never end.
const INSPECTIONS_MAX: usize = 4;

/// The agent. Clones refer to the same agent.
#[derive(Debug, Clone)]
pub(crate) struct Agent {
    pub(super) config: AgentConfig,
    /// Encrypts the agent's state on disk. Set when the agent resumes.
    pub(super) encryption: Arc<OnceLock<Encryption>>,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) storage: Storage,
    pub(super) volume_tasks: muster_volume_tasks::Tasks,
    pub(super) supervisor: Supervisor,
    pub(super) audit: Audit,
    /// Number of recently denied requests.
    pub(super) denials: Arc<DenialLimiter>,
    pub(super) exec_limiter: Arc<ExecLimiter>,
    pub(super) inspect_permits: Arc<Semaphore>,
    pub(super) registry_cache: Arc<RegistryCache>,
    /// The agent's state for apps that follow a Git branch.
    pub(super) git: Arc<PollerState>,
    /// Start time in seconds since 1970.
    pub(super) started: f64,
    /// The agent's cluster, even after the host was removed from it.
    pub(super) cluster: watch::Sender<Option<Arc<Cluster>>>,
    /// The error to report while this host belongs to a cluster but its state is missing.
    pub(super) missing_state: watch::Sender<Option<ApiError>>,
    /// Set when the agent has to restart, with the reason.
    pub(super) exit: watch::Sender<Option<ExitReason>>,
    /// Panics of the core since the process started.
    pub(super) panics: Panics,
    /// Whether this process is `muster`, and not a program that embeds an agent.
    pub(super) is_standalone: bool,
    /// Allows one `init` or `join` at a time.
    pub(super) setup_lock: Arc<Semaphore>,
}

impl Agent {
    /// Creates an agent that belongs to no cluster yet.
    pub(crate) fn new(
        config: AgentConfig,
        engine: Arc<dyn Engine>,
        supervisor: Supervisor,
    ) -> Self {
        Self {
            audit: Audit::new(&config.data_dir),
            storage: Storage::load(Arc::clone(&engine), &config.data_dir),
            volume_tasks: <_>::default(),
            config,
            encryption: Arc::default(),
            engine,
            supervisor,
            denials: Arc::default(),
            exec_limiter: Arc::default(),
            inspect_permits: Arc::new(Semaphore::new(INSPECTIONS_MAX)),
            registry_cache: Arc::default(),
            // This path stays valid while an upgrade replaces the file.
            git: Arc::new(PollerState::new("/proc/self/exe".into())),
            started: wall_millis() as f64 / 1000.0,
            cluster: watch::channel(None).0,
            missing_state: watch::channel(None).0,
            exit: watch::channel(None).0,
            panics: Panics::default(),
            is_standalone: false,
            setup_lock: Arc::new(Semaphore::new(1)),
        }
    }

    /// Sets the path of the `muster` program, for an agent that runs in another program such as a test.
    #[must_use]
    pub(crate) fn with_program(self, program: PathBuf) -> Self {
        Self { git: Arc::new(PollerState::new(program)), ..self }
    }

    /// Returns the encryption of the state on disk.
    pub(super) fn encryption(&self) -> &Encryption {
        self.encryption.get().expect("the agent resumes before it accepts requests")
    }

    pub(super) fn cluster(&self) -> Result<Arc<Cluster>, ApiError> {
        if let Some(error) = self.missing_state.borrow().clone() {
            return Err(error);
        }
        let cluster = self.cluster.borrow().clone().ok_or_else(|| ApiError {
            kind: ErrorKind::NotInCluster,
            message: "this host does not belong to a cluster".to_owned(),
            hint: Some(
                "create a cluster with `muster cluster init`, or join one with `muster cluster join TOKEN`"
                    .to_owned(),
            ),
        })?;
        if *cluster.removed.borrow() {
            return Err(ApiError {
                kind: ErrorKind::NotInCluster,
                message: format!(
                    "this host was removed from cluster `{}`; its containers were removed, but \
                     volumes are kept",
                    cluster.identity.cluster()
                ),
                hint: Some(
                    "to join again as a new host, run `muster cluster join TOKEN`".to_owned(),
                ),
            });
        }
        Ok(cluster)
    }
}

/// Queries the engine with a short timeout, so that a hanging engine does not block read-only requests.
pub(super) async fn with_short_timeout<T>(answer: impl Future<Output = T>) -> Option<T> {
    const TIMEOUT: Duration = Duration::from_secs(2);
    tokio::time::timeout(TIMEOUT, answer).await.ok()
}
