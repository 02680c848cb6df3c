//! Runs the dashboard's server while it is enabled, and renews its certificate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;

use super::sessions::StoredSessions;
use super::stored::Settings;
use crate::apps::submit::ports::publisher;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::ingress;
use crate::ingress::certificates::{dashboard, local};
use muster_api::ApiError;
use muster_dashboard::server::{self, Tls};
use muster_logic::core::Core;
use muster_model::{KeyPair, LocalAuthority};
use muster_runtime::supervisor::Supervisor;

/// Interval between checks of the settings.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of polling intervals within which a server that is no longer wanted has stopped.
const PORT_RETRIES: u32 = 3;
/// The certificate is renewed this often, in seconds. It is valid for much longer.
const RENEWAL_SECONDS: u64 = 24 * 3600;

/// Follows the settings until the host leaves its cluster.
pub(crate) fn start(agent: &Agent, cluster: &Arc<Cluster>) {
    let (agent, own) = (agent.clone(), Arc::clone(cluster));
    cluster.supervisor.spawn_essential("dashboard settings", async move {
        let (mut server, mut logged) = (None, None);
        loop {
            let problem = reconcile(&agent, &own, &mut server).await.err().map(|e| e.to_string());
            if let Some(problem) = problem.as_ref().filter(|_| problem != logged) {
                tracing::warn!(problem, "cannot serve the dashboard");
            }
            logged = problem;
            own.core.pause_or_poll(POLL_INTERVAL, logged.is_some()).await;
        }
    });
}

/// Checks that a port is free. This host's own server may still hold it if it was just disabled.
pub(crate) async fn await_port(port: u16) -> Result<(), ApiError> {
    for _ in 0..PORT_RETRIES {
        if listen(port).is_ok() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    listen(port).map(drop)
}

/// Refuses a port that an app publishes, even if it is free on this host. The app would share the dashboard's origin.
pub(super) async fn check_unpublished(cluster: &Cluster, port: u16) -> Result<(), ApiError> {
    match cluster.core.query(move |core| publisher(core, port)).await? {
        Some(app) => Err(ApiError::user(format!("port {port}/tcp is published by app `{app}`"))
            .hint("choose another port with `--port`")),
        None => Ok(()),
    }
}

/// Opens a port on all addresses.
pub(crate) fn listen(port: u16) -> Result<TcpListener, ApiError> {
    let open = || {
        let listener = std::net::TcpListener::from(ingress::socket(port)?);
        listener.set_nonblocking(true)?;
        TcpListener::from_std(listener)
    };
    open().map_err(|error| {
        ApiError::user(format!("cannot listen on TCP port {port}: {error}"))
            .hint("choose another port with `--port`")
    })
}

/// Inputs of the certificate. The certificate is reissued when they change.
#[derive(PartialEq, Eq)]
struct Subject {
    names: Vec<String>,
    authority: Option<LocalAuthority>,
    /// Certificates of other CAs, by host name.
    named: BTreeMap<String, KeyPair>,
    day: u64,
}

/// A running server.
struct Server {
    port: u16,
    subject: Subject,
    tls: watch::Sender<Tls>,
    tasks: Supervisor,
}

async fn reconcile(
    agent: &Agent,
    cluster: &Cluster,
    server: &mut Option<Server>,
) -> Result<(), ApiError> {
    let read = |core: &Core| Some((Settings::of(core.state())?.served, core.facts().address.ip()));
    let wanted = cluster.core.query(read).await?;
    let port = wanted.as_ref().map(|(settings, _)| settings.port);
    if let Some(old) = server.take_if(|old| Some(old.port) != port) {
        old.tasks.stop().await;
    }
    let Some((settings, address)) = wanted else { return Ok(()) };
    let names = [vec![address.to_string(), cluster.settings.name.clone()], settings.names].concat();
    let authority = cluster.core.query(|core| local::current(core.state())).await?;
    let named = dashboard::certificates(cluster).await?;
    let day = cluster.core.now().wall.0 / RENEWAL_SECONDS;
    let subject = Subject { names, authority, named, day };
    let certify = || {
        let pair = local::sign(cluster, subject.authority.as_ref(), &subject.names)?;
        Tls::with_names(&pair, &subject.named).map_err(ApiError::cluster)
    };
    match server {
        Some(server) if server.subject == subject => {}
        Some(server) => {
            server.tls.send_replace(certify()?);
            server.subject = subject;
        }
        None => {
            let listener = listen(settings.port)?;
            let (tls, current) = watch::channel(certify()?);
            let tasks = cluster.supervisor.part();
            server::serve(listener, Some(current), Arc::new(StoredSessions::new(agent)), &tasks);
            tracing::info!(port = settings.port, "serving the dashboard");
            *server = Some(Server { port: settings.port, subject, tls, tasks });
        }
    }
    Ok(())
}
