//! The agent of one host: runs [`muster_logic::core::Core`] and executes its decisions.
//!
//! Start with [`run`], then [`startup`] for the tasks of a member and [`event_loop`] for the one that owns the core.
//! ARCHITECTURE.md lists the features in each folder.

mod access;
pub mod apps;
mod autoscale;
mod backend;
mod cluster;
pub mod containers;
mod deprecated;
mod diagnostics;
mod dns;
mod embedded;
mod errors;
mod event_loop;
mod exec;
mod floating;
pub mod fuzzing;
mod git;
mod handle;
mod images;
mod ingress;
mod monitoring;
mod rpc;
mod startup;
#[cfg(test)]
mod testing;
mod volumes;

pub mod hosts;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use tokio::signal::unix::{SignalKind, signal};

pub use self::dns::interim::run_interim_resolver;
pub use self::embedded::Agent;
pub use crate::deprecated::root::*;

use self::event_loop::exit_reason::{ExitReason, await_restart};
use self::event_loop::panics::Panics;
use self::event_loop::watchdog::{Notification, ServiceManager};
use self::hosts::{boot, shutdown};
use muster_api::server::{Listener, ServeError};
use muster_api::{ApiError, scrape};
use muster_docker::EngineError;
use muster_docker::api::DockerApi;
use muster_network::overlay::Tunnels;
use muster_runtime::config::AgentConfig;
use muster_runtime::supervisor::Supervisor;

/// Delay between announcing a shutdown and shutting down. The next agent may be an older version that cannot route
/// replies to external clients (see `network::clients`). During the delay new connections use this host's own
/// address, other hosts learn about the shutdown, and short requests complete.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(1);

/// Why the agent did not start. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Core dumps could not be disabled.
    #[error("cannot disable core dumps")]
    CoreDumps(#[source] io::Error),
    /// Signal handlers could not be installed.
    #[error("cannot install signal handlers")]
    Signals(#[source] io::Error),
    /// The service manager passed an invalid value.
    #[error("cannot use the socket of the service manager, `NOTIFY_SOCKET`")]
    Manager(#[source] io::Error),
    /// Docker's address is invalid.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The socket for the command line could not be opened.
    #[error(transparent)]
    Socket(#[from] ServeError),
    /// The address for metrics could not be bound.
    #[error("cannot listen on {address} for metrics")]
    Metrics {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        #[source]
        cause: io::Error,
    },
    /// The state on disk cannot be read, or the UDP port could not be bound.
    #[error(transparent)]
    Member(#[from] ApiError),
}

impl StartError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<&str> {
        match self {
            Self::Member(error) => error.hint.as_deref(),
            Self::Metrics { .. } => Some("choose another address with `--metrics`"),
            Self::CoreDumps(_)
            | Self::Signals(_)
            | Self::Manager(_)
            | Self::Engine(_)
            | Self::Socket(_) => None,
        }
    }
}

/// [`run`] for the command line. The future is boxed, because an async function is compiled again in the crate that
/// awaits it.
pub fn start(config: AgentConfig) -> LocalBoxFuture<'static, Result<(), ApiError>> {
    Box::pin(async {
        run_until_signal(config, true).await.map_err(|error| ApiError {
            hint: error.hint().map(str::to_owned),
            ..ApiError::cluster(muster_runtime::telemetry::chain(&error))
        })
    })
}

/// Stops the ingress of the agent with this data folder.
pub fn stop_ingress(data_dir: PathBuf) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move { ingress::stop(&data_dir).await })
}

/// Runs the agent until it receives SIGTERM or SIGINT. Containers keep running.
///
/// # Errors
///
/// If its state, sockets or port cannot be used.
pub async fn run(config: AgentConfig) -> Result<(), StartError> {
    run_until_signal(config, false).await
}

async fn run_until_signal(config: AgentConfig, is_standalone: bool) -> Result<(), StartError> {
    // The agent's memory contains keys and secrets, which a core dump would write to disk.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)
        .map_err(|error| StartError::CoreDumps(error.into()))?;
    // Install the handlers early, so that a signal during startup is not lost.
    let mut terminate = signal(SignalKind::terminate()).map_err(StartError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(StartError::Signals)?;
    let manager = ServiceManager::from_environment().map_err(StartError::Manager)?.map(Arc::new);
    let mut panics = Panics::default();
    loop {
        // Both branches are cancel-safe.
        let mut shutdown = std::pin::pin!(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        });
        let end = run_once(
            config.clone(),
            manager.clone(),
            (panics.clone(), is_standalone),
            &mut shutdown,
        )
        .await?;
        match end {
            ExitReason::Requested => return Ok(()),
            ExitReason::SubnetChanged | ExitReason::StateFound => {}
            ExitReason::Panicked(quarantine) => {
                let pause = panics.record(Instant::now(), quarantine);
                tracing::error!(?pause, "restarting the agent after a panic");
                // The core is dead, so the process handles the restart.
                manager.iter().for_each(|manager| manager.notify(Notification::Alive));
                if tokio::time::timeout(pause, shutdown).await.is_ok() {
                    return Ok(());
                }
            }
        }
    }
}

async fn run_once(
    config: AgentConfig,
    manager: Option<Arc<ServiceManager>>,
    (panics, is_standalone): (Panics, bool),
    shutdown: impl Future<Output = ()>,
) -> Result<ExitReason, StartError> {
    let supervisor = Supervisor::new();
    let engine = Arc::new(DockerApi::connect(&config.docker)?);
    let (socket, metrics) = (config.socket.clone(), config.metrics);
    let mut agent = handle::Agent::new(config, engine, supervisor.clone());
    (agent.panics, agent.is_standalone) = (panics, is_standalone);
    let listener = Listener::bind(&socket).await?;
    let scraped = match metrics {
        Some(address) => {
            let bound = scrape::Listener::bind(address).await;
            Some(bound.map_err(|cause| StartError::Metrics { address, cause })?)
        }
        None => None,
    };
    agent.resume().await?;
    let (backend, tasks) = (agent.clone(), supervisor.clone());
    // The socket is already bound, so early clients queue in its backlog.
    supervisor.spawn_until_stop("api start", async move {
        if let Ok(cluster) = backend.cluster() {
            cluster.await_members().await;
        }
        listener.serve(Arc::new(backend), &tasks);
    });
    if let Some(scraped) = scraped {
        scraped.serve(Arc::new(agent.clone()), &supervisor);
    }
    if let Some(manager) = &manager {
        manager.notify(Notification::Ready);
        let (manager, agent) = (Arc::clone(manager), agent.clone());
        supervisor.spawn_until_stop("watchdog", async move {
            manager.watch(|| agent.ping_core()).await;
        });
    }
    tracing::info!(socket = %socket.display(), "agent ready");
    let end = tokio::select! {
        () = shutdown => ExitReason::Requested,
        end = await_restart(&agent.exit) => end,
        () = supervisor.essential_task_failed() => ExitReason::Panicked(agent.panics.quarantine().clone()),
    };
    tracing::info!(?end, "the agent is stopping; containers keep running");
    let mut expects_successor = is_standalone && end == ExitReason::Requested;
    if let Some(manager) = manager.filter(|_| end == ExitReason::Requested) {
        manager.notify(Notification::Stopping);
        let drain = shutdown::drain_if_shutting_down(&agent, &manager);
        let (stays_stopped, ()) = tokio::join!(boot::has_stop_job(), drain);
        expects_successor &= !stays_stopped;
    }
    let has_tunnels = |tunnels: &Tunnels| !tunnels.states().is_empty();
    let is_dead = matches!(end, ExitReason::Panicked(_));
    if !is_dead {
        if let Ok(cluster) = agent.cluster() {
            volumes::standby::sync::task::leave(&cluster).await;
        }
        floating::release(&agent).await;
    }
    if !is_dead
        && agent.cluster().is_ok_and(|cluster| cluster.tunnels.as_ref().is_some_and(has_tunnels))
    {
        supervisor.announce_stop();
        tokio::time::sleep(SHUTDOWN_DELAY).await;
    }
    if expects_successor && let Ok(cluster) = agent.cluster() {
        cluster.resolver.pass_sockets().await;
    }
    supervisor.stop().await;
    if end != ExitReason::Requested {
        agent.release().await?;
    }
    Ok(end)
}
