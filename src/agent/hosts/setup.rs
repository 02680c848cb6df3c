//! Makes a host a member of a cluster through `init` or `join`, or when the agent of a member starts.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;

use super::admission::JoinResponse;
use super::location::{self, advertised};
use crate::cluster::{Cluster, Settings};
use crate::dns::interim::InterimResolver;
use crate::handle::Agent;
use crate::ingress;
use crate::rpc::{decode, encode};
use crate::startup::{self, Member};
use muster_api::{ApiError, InitRequest, JoinRequest};
use muster_logic::core::Core;
use muster_model::addresses::subnet_for;
use muster_model::{Overlay, Record, SealedRevision, StoreWrite};
use muster_network::overlay::Datapath;
use muster_runtime::config::{AgentConfig, default_pool};
use muster_runtime::telemetry::chain;
use muster_swarm::{
    Durability, Encryption, Identity, IdentityError, JoinParams, Saved, Store, StoreError, Token,
    TokenError, TransportError, WallClock,
};

/// How long a removed host waits for the removal of its containers before it joins again.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// Polling interval while leaving.
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "localhost".to_owned() } else { name }
}

/// Creates a cluster with this host as its first member.
pub(crate) async fn init(agent: &Agent, request: InitRequest) -> Result<Arc<Cluster>, ApiError> {
    let InitRequest { name, advertise, advertise_more, pool, overlay, labels } = request;
    let overlay = overlay.unwrap_or(Overlay::Quic);
    let pool = validate_pool(pool.unwrap_or_else(default_pool))?;
    let name = validate_name(name)?;
    preflight(pool, overlay)?;
    let addresses =
        advertised::check(advertise, &advertise_more, agent.config.listen.port()).await?;
    let (advertise, advertised) =
        (addresses.primary.unwrap_or_else(|| local_address(agent)), addresses.all);
    let now = WallClock::system().now();
    let identity = Identity::make(now).map_err(|error| write_error(&error))?;
    let subnet = subnet_for(pool, identity.host(), &[].into()).ok_or_else(|| {
        ApiError::user(format!("the pool {pool} is too small"))
            .hint("use a /16 or larger, since each host needs a /20")
    })?;
    let (former_subnets, members) = (Vec::new(), Vec::new());
    let settings = Settings {
        name,
        advertise,
        advertised,
        pool,
        subnet,
        former_subnets,
        overlay,
        labels,
        members,
    };
    become_member(agent, identity, settings, InitialState::default()).await
}

/// Joins the cluster of the token's issuer.
pub(crate) async fn join(agent: &Agent, request: JoinRequest) -> Result<Arc<Cluster>, ApiError> {
    let JoinRequest { token, name, advertise, advertise_more, labels } = request;
    let token: Token = token
        .parse()
        .map_err(|error: TokenError| ApiError::user(chain(&error)).hint(error.hint()))?;
    let name = validate_name(name)?;
    // Check this while the token is still valid.
    muster_network::preflight_host().map_err(preflight_error)?;
    let addresses =
        advertised::check(advertise, &advertise_more, agent.config.listen.port()).await?;
    let params = JoinParams {
        name: Some(name.clone()),
        port: agent.config.listen.port(),
        advertise: addresses.primary,
        agent_version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let joined = muster_swarm::join(&token, params).await.map_err(|error| {
        let refusal =
            ApiError::user(format!("the cluster did not admit this host: {}", chain(&error)));
        refusal.hint_if(error.hint())
    })?;
    let JoinResponse { pool, subnet, overlay, members } =
        decode(&joined.welcome).map_err(|error| {
            ApiError::cluster(format!("cannot parse the cluster's response: {error}"))
                .hint("use the same version of muster on all hosts")
        })?;
    // The pool is only known after joining.
    preflight(pool, overlay).map_err(|error| {
        let hint = error.hint.clone().map(|hint| format!("{hint}; ")).unwrap_or_default();
        error.hint(format!(
            "{hint}the token was used up, so create a new one with `muster access token create`"
        ))
    })?;
    let (advertise, advertised) = (joined.address, addresses.all);
    let issuer = (joined.issuer, joined.issuer_address);
    let members = std::iter::once(issuer).chain(members).collect();
    let former_subnets = Vec::new();
    let settings = Settings {
        name,
        advertise,
        advertised,
        pool,
        subnet,
        former_subnets,
        overlay,
        labels,
        members,
    };
    become_member(agent, joined.identity, settings, InitialState::default()).await
}

/// What a host knows about its cluster when it joins.
#[derive(Debug, Default)]
pub(crate) struct InitialState {
    pub(crate) records: Vec<Record>,
    pub(crate) revisions: Vec<SealedRevision>,
}

/// Writes everything to disk, then starts the member. The identity is written last, because it makes a host a member.
/// After an earlier crash, the host is not a member.
pub(crate) async fn become_member(
    agent: &Agent,
    identity: Identity,
    settings: Settings,
    known: InitialState,
) -> Result<Arc<Cluster>, ApiError> {
    stop_datapath(agent).await?;
    check_port(agent.config.listen)?;
    let (directory, encryption) = (agent.config.data_dir.clone(), agent.encryption().clone());
    let kept = (identity.clone(), settings.clone());
    let keep = move || -> Result<(Store, Saved), DiskError> {
        let ((identity, settings), InitialState { records, revisions }) = (kept, known);
        std::fs::create_dir_all(&directory)?;
        set_aside(&directory, &encryption)?;
        let (store, saved) = Store::open(&state_folder(&directory), &encryption)?;
        let revisions_kept = revisions.iter().cloned().map(Box::new).map(StoreWrite::Revision);
        let writes: Vec<StoreWrite> =
            records.iter().cloned().map(StoreWrite::Record).chain(revisions_kept).collect();
        store.write(&writes, Durability::Synced)?;
        store.save_settings(&encode(&settings))?;
        identity.save(&directory, &encryption)?;
        Ok((store, Saved { records, revisions, ..saved }))
    };
    let (store, saved) = blocking(keep).await?.map_err(|error| write_error(&error))?;
    startup::start(agent, Member { identity, settings, store, saved })
}

/// Checks that the port is free before anything is written to disk, since a member that cannot listen is useless.
fn check_port(address: SocketAddr) -> Result<(), ApiError> {
    UdpSocket::bind(address).map(drop).map_err(|cause| {
        let error = TransportError::Bind { address, cause };
        ApiError::user(chain(&error)).hint_if(error.hint())
    })
}

/// Ends the membership in a cluster that has removed this host: stops the tasks, and deletes the keys and state. The
/// containers must already be removed.
pub(crate) async fn leave(agent: &Agent, cluster: &Cluster) -> Result<(), ApiError> {
    let left_over = |core: &Core| core.machine().seen().containers.len();
    let emptied = async {
        // Ignore the result: a host whose Docker is gone for good must still be able to leave.
        cluster.observer.await_containers(&cluster.core).await;
        loop {
            match cluster.core.query(left_over).await {
                Ok(0) | Err(_) => return,
                Ok(_) => tokio::time::sleep(LEAVE_POLL_INTERVAL).await,
            }
        }
    };
    if tokio::time::timeout(LEAVE_TIMEOUT, emptied).await.is_err() {
        let message = "containers of the former cluster are still being removed from this host";
        return Err(ApiError::user(message)
            .hint("wait until `docker ps` no longer shows them, then try again"));
    }
    agent.unmark_member().await?;
    cluster.supervisor.stop().await;
    ingress::stop(&agent.config.data_dir).await;
    let directory = agent.config.data_dir.clone();
    let forget = move || -> std::io::Result<()> {
        // Delete the identity first: without it, the host is not a member, whatever else remains.
        Identity::forget(&directory)?;
        std::fs::remove_dir_all(state_folder(&directory))
    };
    blocking(forget).await?.map_err(|error| {
        ApiError::cluster(format!("cannot delete the state of the former cluster: {error}"))
            .hint("check that the data directory is writable")
    })
}

async fn stop_datapath(agent: &Agent) -> Result<(), ApiError> {
    let directory = agent.config.data_dir.clone();
    blocking(move || Datapath::stop(&directory)).await
}

/// Waits until the port of the previous membership is free.
pub(crate) async fn await_port(agent: &Agent) -> Result<(), ApiError> {
    stop_datapath(agent).await?;
    let listen = agent.config.listen;
    let freed = async {
        while UdpSocket::bind(listen).is_err() {
            tokio::time::sleep(LEAVE_POLL_INTERVAL).await;
        }
    };
    let busy = || ApiError::cluster(format!("UDP {listen} is still in use")).hint("try again");
    tokio::time::timeout(LEAVE_TIMEOUT, freed).await.map_err(|_| busy())
}

/// Finds or creates the key of the state on disk.
///
/// # Errors
///
/// When the state is encrypted and its key is missing, or the key cannot be read or created.
pub(crate) async fn encryption(agent: &Agent) -> Result<Encryption, ApiError> {
    let AgentConfig { data_dir, state_key, .. } = agent.config.clone();
    let found = blocking(move || muster_swarm::state_encryption(&data_dir, &state_key)).await?;
    found.map_err(|error| read_error(&error, error.hint()))
}

fn read_error(error: &dyn std::error::Error, hint: Option<String>) -> ApiError {
    ApiError::cluster(format!("cannot read the state of this host: {}", chain(error))).hint_if(hint)
}

/// Resumes the membership stored on disk. Returns `None` if this host is not a member.
///
/// # Errors
///
/// When what is on disk cannot be read, or the UDP port cannot be listened on.
pub(crate) async fn resume(agent: &Agent) -> Result<Option<Arc<Cluster>>, ApiError> {
    let (directory, encryption) = (agent.config.data_dir.clone(), agent.encryption().clone());
    let read = move || -> Result<_, DiskError> {
        let Some(identity) = Identity::load(&directory, &encryption)? else { return Ok(None) };
        let _announcements =
            (Datapath::announce(&directory), InterimResolver::announce(&directory));
        // The identity names the key file. So the identity is encrypted before the store, and decrypted after the
        // store.
        if encryption.is_on() {
            convert(&identity, &directory, &encryption);
        }
        let (store, saved) = Store::open(&state_folder(&directory), &encryption)?;
        if !encryption.is_on() {
            convert(&identity, &directory, &encryption);
        }
        let settings = store.load_settings()?;
        Ok(Some((identity, store, saved, settings)))
    };
    let read = blocking(read).await?.map_err(|error| read_error(&error, error.hint()))?;
    let Some((identity, store, saved, settings)) = read else { return Ok(None) };
    let settings = settings.as_deref().map(decode::<Settings>).transpose();
    let settings = settings.ok().flatten().ok_or_else(|| {
        ApiError::cluster("the settings of this host cannot be read".to_owned())
            .hint("move the data directory away and join again")
    })?;
    startup::start(agent, Member { identity, settings, store, saved }).map(Some)
}

/// Encrypts or decrypts the identity on disk. A host with a full disk starts all the same.
fn convert(identity: &Identity, directory: &Path, encryption: &Encryption) {
    if let Err(error) = identity.convert(directory, encryption) {
        let error = chain(&error);
        tracing::warn!(error, "cannot convert the keys of this host; retrying at the next start");
    }
}

/// What is on disk could not be read or written.
#[derive(Debug, thiserror::Error)]
enum DiskError {
    #[error("cannot create the data directory")]
    Folder(#[from] std::io::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl DiskError {
    fn hint(&self) -> Option<String> {
        match self {
            Self::Folder(_) => None,
            Self::Store(error) => Some(error.hint()),
            Self::Identity(error) => error.hint(),
        }
    }
}

fn state_folder(directory: &Path) -> PathBuf {
    directory.join("state")
}

/// Moves aside state that a crash or a lost identity left behind, so that it does not leak into another cluster. Does
/// not delete the state, which may be the only copy of an app. Blocks on disk I/O.
fn set_aside(directory: &Path, encryption: &Encryption) -> Result<(), DiskError> {
    let (state, aside) = (state_folder(directory), directory.join("state.old"));
    if Identity::load(directory, encryption)?.is_some() || !state.exists() {
        return Ok(());
    }
    if aside.exists() {
        std::fs::remove_dir_all(&aside)?;
    }
    Ok(std::fs::rename(&state, &aside)?)
}

fn write_error(error: &dyn std::error::Error) -> ApiError {
    ApiError::user(format!("cannot save the state of this host: {}", chain(error)))
        .hint("check that the data directory is writable, or choose another one with `--data-dir`")
}

pub(super) async fn blocking<T: Send + 'static>(
    body: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let done = tokio::task::spawn_blocking(body).await;
    done.map_err(|error| ApiError::cluster(format!("bug: a task failed: {error}")))
}

pub(crate) fn preflight(pool: Ipv4Net, overlay: Overlay) -> Result<(), ApiError> {
    muster_network::preflight(pool, overlay).map_err(preflight_error)
}

/// Returns why this machine cannot be a host of the cluster.
fn preflight_error(error: muster_network::NetworkError) -> ApiError {
    ApiError::user(chain(&error)).hint_if(error.hint())
}

/// Checks that containers can use the addresses of a pool.
fn validate_pool(pool: Ipv4Net) -> Result<Ipv4Net, ApiError> {
    let (first, last) = (pool.network(), pool.broadcast());
    // The pool is either entirely or not at all in one of these ranges, except for its first and last address.
    let is_bad = |at: Ipv4Addr| {
        at.octets()[0] == 0 || at.is_loopback() || at.is_link_local() || at.octets()[0] >= 224
    };
    if is_bad(first) || is_bad(last) {
        return Err(ApiError::user(format!("containers cannot use addresses of `{pool}`")).hint(
            "choose a private network that is unused on the hosts' networks, such as 10.64.0.0/12",
        ));
    }
    Ok(pool.trunc())
}

/// Returns the given name, or else the machine's, if it is valid in commands and constraints.
pub(crate) fn validate_name(name: Option<String>) -> Result<String, ApiError> {
    let name = name.unwrap_or_else(host_name);
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.len() > 63 || !name.chars().all(good) {
        return Err(ApiError::user(format!("invalid host name `{name}`")).hint(
            "use `--name` to choose a name of at most 63 letters, digits, `-`, `_` and `.`",
        ));
    }
    Ok(name)
}

/// Returns the address of the default route with the agent's port, or loopback if there is no route.
pub(crate) fn local_address(agent: &Agent) -> SocketAddr {
    let listen = agent.config.listen;
    location::default_address(listen).unwrap_or((Ipv4Addr::LOCALHOST, listen.port()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_pool_is_rejected_and_host_bits_are_cleared() {
        for bad in ["0.0.0.0/0", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "0.0.0.0/8"] {
            let error = validate_pool(bad.parse().unwrap()).unwrap_err();
            assert!(error.message.contains(bad) && error.hint.is_some(), "{error:?}");
        }
        let pool = validate_pool("10.209.3.4/12".parse().unwrap()).unwrap();
        assert_eq!(pool.to_string(), "10.208.0.0/12");
    }

    #[test]
    fn names_that_would_break_a_command_are_refused() {
        assert_eq!(validate_name(Some("pi-4.lan".to_owned())).unwrap(), "pi-4.lan");
        for bad in ["", "a b", "ä", "a/b", &"x".repeat(64)] {
            assert!(validate_name(Some(bad.to_owned())).is_err(), "{bad}");
        }
    }
}
