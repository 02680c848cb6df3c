//! Feeds the process that serves Docker sockets ([`muster_docker_api`]), and carries its requests to other hosts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot, watch};

use crate::cluster::Cluster;
use crate::event_loop::core_handle::CoreHandle;
use crate::rpc::{StreamHeader, encode};
use muster_docker::CreateContainer;
use muster_docker_api::{Feeder, Paths, peers};
use muster_logic::catalog::{catalog, needs_socket, sockets};
use muster_logic::core::Core;
use muster_model::{Failure, NetworkIntent};
use muster_projects::exposure;
use muster_projects::sharing::shared_apps;

/// Minimum interval between catalogs, as changes come in bursts.
const DEBOUNCE_WINDOW: Duration = Duration::from_millis(100);
/// Polling interval while this host serves no sockets.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of starts that can wait for a socket.
const QUEUE_SIZE: usize = 16;

type Reply = oneshot::Sender<Result<(), String>>;

/// The Docker sockets of this host.
#[derive(Debug, Clone)]
pub(crate) struct DockerSockets {
    paths: Paths,
    requests: mpsc::Sender<Reply>,
}

impl DockerSockets {
    /// Returns the handle, and the receiver for [`run`].
    pub(crate) fn new(paths: Paths) -> (Self, mpsc::Receiver<Reply>) {
        let (requests, inbox) = mpsc::channel(QUEUE_SIZE);
        (Self { paths, requests }, inbox)
    }

    /// Returns once all sockets that this host needs are served. A container keeps the socket that it starts with.
    async fn ready(&self) -> Result<(), Failure> {
        let (reply, answer) = oneshot::channel();
        // Without the task, the reply is dropped.
        _ = self.requests.send(reply).await;
        let result = answer.await.unwrap_or_else(|_| Err("the agent is stopping".to_owned()));
        result.map_err(|reason| format!("cannot serve its Docker socket: {reason}").into())
    }

    /// Waits for the socket of an existing container, if it has one.
    pub(crate) async fn await_socket(&self, core: &CoreHandle, id: String) {
        let has_socket = move |core: &Core| {
            let found = core.machine().seen().container(&id);
            found.is_some_and(|it| needs_socket(&core.view(), &it.replica))
        };
        if core.query(has_socket).await.unwrap_or_default() {
            // Ignore errors: the container is restarted once its socket is available.
            _ = self.ready().await;
        }
    }

    /// Mounts the socket that a container requests, if any.
    pub(crate) async fn mount(&self, container: &mut CreateContainer) -> Result<(), Failure> {
        let Some(socket) = container.spec.docker_socket(&container.replica.app) else {
            return Ok(());
        };
        container
            .spec
            .mount_docker_socket(self.paths.socket(&socket).to_string_lossy().into_owned());
        self.ready().await
    }
}

/// Runs until the agent stops. The process keeps its last catalog until the core knows the cluster again.
pub(crate) async fn run(
    cluster: Arc<Cluster>,
    paths: Paths,
    mut requests: mpsc::Receiver<Reply>,
    mut intents: watch::Receiver<Option<NetworkIntent>>,
) {
    let mut reply = tokio::select! {
        reply = requests.recv() => reply,
        _ = intents.wait_for(Option::is_some) => None,
    };
    let (mut feeder, mut changed) =
        (Feeder::connect(paths.clone()).await, cluster.core.changed_at.subscribe());
    let (mut is_forwarding, mut sent_version) = (false, None);
    loop {
        let is_running = feeder.is_connected();
        let read = move |core: &Core| {
            let version = Some((core.state().changes(), core.membership().changes()));
            let is_due = if is_running {
                version != sent_version
            } else {
                !sockets(&core.view()).is_empty()
            };
            // Members choose how many labels there are to check, so that must not hold up the core.
            let is_deferred = is_due && !shared_apps(core.state()).is_empty();
            (version, (is_due && !is_deferred).then(|| catalog(&core.view())), is_deferred)
        };
        let Ok((version, mut catalog, is_deferred)) = cluster.core.query(read).await else {
            return;
        };
        if is_deferred {
            let restricted = cluster.core.on_snapshot(|core| exposure::catalog(&core.view())).await;
            let Ok(restricted) = restricted else { return };
            catalog = Some(restricted);
        }
        let feed = async {
            let Some(catalog) = catalog else { return Ok(()) };
            if !is_forwarding {
                let forwarding = accept(Arc::clone(&cluster), peers::listen(&paths)?);
                cluster.supervisor.spawn_until_stop("docker peers", forwarding);
                is_forwarding = true;
            }
            feeder.send(catalog).await
        };
        let result =
            feed.await.inspect_err(|error| tracing::warn!(%error, "cannot serve Docker sockets"));
        sent_version = version.filter(|_| result.is_ok());
        if let Some(reply) = reply.take() {
            // The start may have been cancelled.
            _ = reply.send(result.map_err(|error| error.to_string()));
        }
        let next_change = async {
            tokio::time::sleep(DEBOUNCE_WINDOW).await;
            changed.changed().await
        };
        reply = tokio::select! {
            Some(reply) = requests.recv() => Some(reply),
            _ = next_change, if feeder.is_connected() => None,
            () = cluster.core.pause_or_poll(IDLE_INTERVAL, is_forwarding) => None,
        };
    }
}

async fn accept(cluster: Arc<Cluster>, listener: UnixListener) {
    loop {
        let forwarding = forward(Arc::clone(&cluster), peers::accept(&listener).await);
        // The process sees the connection close, and reports that to its client.
        cluster.supervisor.spawn_until_stop("docker peer", async { _ = forwarding.await });
    }
}

async fn forward(cluster: Arc<Cluster>, mut stream: UnixStream) -> io::Result<()> {
    let host = peers::read_host(&mut stream).await?;
    let id = host.clone();
    let address =
        cluster.core.query(move |core| Some(core.view().hosts.get(&id)?.facts.address)).await;
    let address = address.ok().flatten().ok_or(io::ErrorKind::NotFound)?;
    let opened = cluster.transport.open(&host, address, encode(&StreamHeader::DockerApi)).await;
    let (send, receive) = opened.map_err(io::Error::other)?;
    tokio::io::copy_bidirectional(&mut stream, &mut tokio::io::join(receive, send)).await.map(drop)
}
