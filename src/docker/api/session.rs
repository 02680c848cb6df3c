//! Negotiates the API version with the daemon, and applies timeouts to calls. Does not retry: the caller knows whether
//! that makes sense.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::future::Future;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use bollard::models::{ContainerSummary, SystemInfo};
use bollard::query_parameters::ListContainersOptions;
use bollard::{BollardRequest, ClientVersion, Docker};
use hyper::http::Uri;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::EngineReport;
use super::error::engine_error;
use crate::installation::containerd_root;
use crate::{EngineError, EngineInfo, Offers, Unsupported};
use muster_model::ImageVersion;
use muster_runtime::telemetry::chain;

/// Timeout for queries. A daemon that is busy starting containers on a small board still responds within seconds.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for creating and removing objects without a process. Storage drivers are slow on an SD card.
pub(super) const CREATE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for starting containers. Mounts, network setup and process creation take long under load.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Added to a container's grace period, for killing it and removing its network.
pub(super) const STOP_EXTRA_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time without progress while transferring an image or running a build step.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// bollard's own timeout for response headers. Ours are shorter where this makes sense; the headers of a followed log
/// only arrive with the first line, which may take days.
const HEADER_TIMEOUT_SECONDS: u64 = 365 * 24 * 3600;

/// Engine 20.10, the first version with everything that muster needs (`platform` when creating containers, log
/// drivers).
const API_VERSION_MIN: ApiVersion = ApiVersion { major: 1, minor: 41 };
/// The newest version to ask for. Each version may change behaviour, so run `make test-engines` before raising it.
const API_VERSION_MAX: ApiVersion = ApiVersion { major: 1, minor: 53 };

/// A version of the Docker Engine API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ApiVersion {
    major: u16,
    minor: u16,
}

impl ApiVersion {
    /// `1.minor`: all versions have the major number 1.
    pub(super) const fn minor(minor: u16) -> Self {
        Self { major: 1, minor }
    }

    fn parse(text: &str) -> Option<Self> {
        let (major, minor) = text.split_once('.')?;
        Some(Self { major: major.parse().ok()?, minor: minor.parse().ok()? })
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// Returns the version to use with a daemon that supports `minimum` to `maximum`.
pub(super) fn select_version(minimum: &str, maximum: &str) -> Result<ApiVersion, EngineError> {
    let refusal = || EngineError::Version {
        found: if minimum.is_empty() {
            maximum.to_owned()
        } else {
            format!("{minimum} to {maximum}")
        },
        supported: format!("{API_VERSION_MIN} to {API_VERSION_MAX}"),
    };
    let offered = ApiVersion::parse(maximum).ok_or_else(refusal)?;
    // Podman before version 5 reports no minimum, and accepts any version prefix.
    let oldest = ApiVersion::parse(minimum).unwrap_or(API_VERSION_MIN);
    let agreed = offered.min(API_VERSION_MAX);
    if agreed < API_VERSION_MIN || agreed < oldest { Err(refusal()) } else { Ok(agreed) }
}

/// A connection to the current daemon.
#[derive(Debug)]
pub(super) struct Session {
    /// Sends the negotiated version with each request.
    pub(super) docker: Docker,
    /// The negotiated version.
    pub(super) api: ApiVersion,
    /// Whether the daemon's default log settings set no size limit, once a container has shown that.
    pub(super) has_unlimited_logs: AtomicBool,
    engine: String,
    platform: String,
}

/// Connects to a daemon, and negotiates the version again after each outage.
#[derive(Debug)]
pub(super) struct Daemon {
    socket: String,
    session: RwLock<Option<Arc<Session>>>,
    /// A single permit, held while a network is created.
    network_lock: Semaphore,
    /// A single permit, held while the container of a database server starts.
    database_lock: Semaphore,
    /// Cache of image versions by id.
    pub(super) image_versions: Mutex<BTreeMap<String, ImageVersion>>,
}

impl Daemon {
    pub(super) fn new(path: &str) -> Self {
        Self {
            socket: path.to_owned(),
            session: RwLock::new(None),
            network_lock: Semaphore::new(1),
            database_lock: Semaphore::new(1),
            image_versions: Mutex::default(),
        }
    }

    pub(super) fn socket(&self) -> &str {
        &self.socket
    }

    /// Waits for exclusive permission to create a network.
    pub(super) async fn lock_networks(&self) -> SemaphorePermit<'_> {
        self.network_lock.acquire().await.expect("the semaphore is never closed")
    }

    /// Acquires the lock that serializes database server starts.
    pub(super) async fn lock_database_starts(&self) -> SemaphorePermit<'_> {
        self.database_lock.acquire().await.expect("the semaphore is never closed")
    }

    /// Returns the current session, or negotiates a new one.
    pub(super) async fn session(&self) -> Result<Arc<Session>, EngineError> {
        let known = self.session.read().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(session) = known {
            return Ok(session);
        }
        let session = Arc::new(self.negotiate().await?);
        *self.session.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&session));
        Ok(session)
    }

    /// Ends the session after a connection has failed, and returns the error to report.
    pub(super) fn unreachable(&self, cause: &(dyn std::error::Error + 'static)) -> EngineError {
        self.reset();
        EngineError::Unreachable { socket: self.socket.clone(), detail: chain(cause) }
    }

    /// The daemon may return with another version.
    pub(super) fn reset(&self) {
        *self.session.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    async fn negotiate(&self) -> Result<Session, EngineError> {
        let action = "negotiate an API version";
        let connect = |ApiVersion { major, minor }| {
            let version =
                ClientVersion { major_version: major.into(), minor_version: minor.into() };
            Docker::connect_with_unix(&self.socket, HEADER_TIMEOUT_SECONDS, &version)
                .map_err(|error| engine_error(&self.socket, action, error))
        };
        let bare = connect(API_VERSION_MAX)?.with_request_modifier(without_version);
        let version = with_timeout(action, QUERY_TIMEOUT, bare.version())
            .await?
            .map_err(|error| engine_error(&self.socket, action, error))?;
        let api = select_version(
            version.min_api_version.as_deref().unwrap_or_default(),
            version.api_version.as_deref().unwrap_or_default(),
        )?;
        let (os, arch) = (version.os.unwrap_or_default(), version.arch.unwrap_or_default());
        Ok(Session {
            docker: connect(api)?,
            api,
            has_unlimited_logs: AtomicBool::new(false),
            engine: version.version.unwrap_or_default(),
            platform: format!("{os}/{arch}"),
        })
    }

    /// Lists the containers that match `filters`, including stopped ones.
    pub(super) async fn list_containers(
        &self,
        action: &str,
        filters: HashMap<String, Vec<String>>,
    ) -> Result<Vec<ContainerSummary>, EngineError> {
        let options =
            ListContainersOptions { all: true, filters: Some(filters), ..Default::default() };
        let list = |docker: Docker| async move { docker.list_containers(Some(options)).await };
        self.call(action, QUERY_TIMEOUT, list).await
    }

    /// Calls the daemon with a timeout. `action` completes "failed to …".
    pub(super) async fn call<T, F>(
        &self,
        action: &str,
        limit: Duration,
        request: impl FnOnce(Docker) -> F,
    ) -> Result<T, EngineError>
    where
        F: Future<Output = Result<T, bollard::errors::Error>>,
    {
        let session = self.session().await?;
        let answer = with_timeout(action, limit, request(session.docker.clone())).await?;
        answer.map_err(|error| self.map_error(action, error))
    }

    /// Converts an error, and ends the session if necessary.
    pub(super) fn map_error(&self, action: &str, error: bollard::errors::Error) -> EngineError {
        let error = engine_error(&self.socket, action, error);
        if matches!(error, EngineError::Unreachable { .. } | EngineError::Version { .. }) {
            self.reset();
        }
        error
    }
}

/// Returns the result of `future`, or [`EngineError::TimedOut`].
pub(super) async fn with_timeout<F: Future>(
    action: &str,
    limit: Duration,
    future: F,
) -> Result<F::Output, EngineError> {
    tokio::time::timeout(limit, future)
        .await
        .map_err(|_| EngineError::TimedOut { action: action.to_owned(), limit })
}

pub(super) async fn system_info(daemon: &Daemon) -> Result<SystemInfo, EngineError> {
    let action = "query Docker's system information";
    daemon.call(action, QUERY_TIMEOUT, |docker| async move { docker.info().await }).await
}

/// Returns true if the daemon keeps its images in containerd's image store.
pub(super) fn uses_containerd_store(info: &SystemInfo) -> bool {
    let mut status = info.driver_status.iter().flatten().flatten();
    status.any(|value| value.starts_with("io.containerd.snapshotter"))
}

/// Returns version, platform, CPUs and memory.
pub(super) async fn info(daemon: &Daemon) -> Result<EngineInfo, EngineError> {
    let info = system_info(daemon).await?;
    let session = daemon.session().await?;
    let offers = engine_features(&info);
    Ok(EngineInfo {
        // Use the version in the response, as the session may have survived an upgrade of the daemon.
        version: info.server_version.unwrap_or_else(|| session.engine.clone()),
        api_version: session.api.to_string(),
        platform: session.platform.clone(),
        cpu_millis: u64::try_from(info.ncpu.unwrap_or_default()).unwrap_or_default() * 1000,
        memory: u64::try_from(info.mem_total.unwrap_or_default()).unwrap_or_default(),
        offers,
        folder: info.docker_root_dir.unwrap_or_default().into(),
    })
}

fn containerd_folder(info: &SystemInfo) -> Option<PathBuf> {
    let containerd = info.containerd.as_ref().filter(|_| uses_containerd_store(info))?;
    containerd_root(containerd.address.as_ref()?)
}

fn engine_features(info: &SystemInfo) -> Offers {
    let cdi = info.discovered_devices.iter().flatten();
    let cdi = cdi.filter(|device| device.source.as_deref() == Some("cdi"));
    let mut resources: BTreeMap<String, u64> = BTreeMap::new();
    for inner in info.generic_resources.iter().flatten() {
        let discrete = inner.discrete_resource_spec.as_ref();
        let discrete = discrete.and_then(|spec| Some((spec.kind.clone()?, spec.value?)));
        // A named resource counts as one unit of its kind.
        let named =
            inner.named_resource_spec.as_ref().and_then(|spec| Some((spec.kind.clone()?, 1)));
        for (kind, amount) in discrete.into_iter().chain(named) {
            *resources.entry(kind).or_default() += u64::try_from(amount).unwrap_or_default();
        }
    }
    Offers {
        runtimes: info.runtimes.iter().flat_map(|runtimes| runtimes.keys().cloned()).collect(),
        cdi_folders: info.cdi_spec_dirs.iter().flatten().map(PathBuf::from).collect(),
        cdi_devices: cdi.filter_map(|device| device.id.clone()).collect(),
        resources,
        labels: info
            .labels
            .iter()
            .flatten()
            .map(|label| label.split_once('=').unwrap_or((label, "")))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
        // If the engine does not report support, assume that it works.
        no_pids_limit: info.pids_limit == Some(false),
        containerd_folder: containerd_folder(info),
        unsupported: Unsupported::detect(
            info.docker_root_dir.as_deref().unwrap_or_default(),
            &info.security_options.as_deref().unwrap_or_default().join(" "),
        ),
    }
}

/// Returns additional information for diagnostics.
pub(super) async fn report(daemon: &Daemon) -> Result<EngineReport, EngineError> {
    let info = system_info(daemon).await?;
    let session = daemon.session().await?;
    Ok(EngineReport {
        version: info.server_version.unwrap_or_else(|| session.engine.clone()),
        api_version: session.api.to_string(),
        live_restore: info.live_restore_enabled.unwrap_or_default(),
        cgroups: info.cgroup_version.map(|version| version.to_string()).unwrap_or_default(),
        warnings: info.warnings.unwrap_or_default(),
        folder: info.docker_root_dir.unwrap_or_default(),
    })
}

/// Removes the version from the path of a request. A daemon rejects the versions that it does not support, even in a
/// request for the supported ones.
fn without_version(mut request: BollardRequest) -> BollardRequest {
    let path = request.uri().path().splitn(3, '/').nth(2).unwrap_or_default();
    if let Some(uri) = with_path(request.uri(), &format!("/{path}")) {
        *request.uri_mut() = uri;
    }
    request
}

/// Returns `uri` with `/vX.Y` before its path, or `None` if the result is invalid.
pub(super) fn versioned(uri: &Uri, api: ApiVersion) -> Option<Uri> {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    with_path(uri, &format!("/v{api}{path}"))
}

fn with_path(uri: &Uri, path_and_query: &str) -> Option<Uri> {
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(path_and_query.parse().ok()?);
    Uri::from_parts(parts).ok()
}
