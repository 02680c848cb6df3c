//! Builds images with BuildKit through the engine's API. The engine offers two connections: one for the build itself,
//! and a session in the other direction, in which BuildKit asks for the context, logins, secrets and SSH agents.

mod messages;
mod request;
mod rpc;
mod session;
mod transport;

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use h2::client::SendRequest;
use rand::TryRng;
use rand::rngs::SysRng;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use self::messages::{Empty, SolveRequest, StatusRequest};
use self::request::BuildIds;
use self::rpc::Status;
use self::session::SessionData;
use self::transport::{Connection, SessionConnection};
use crate::api::error::root_cause;
use crate::api::session::{Daemon, QUERY_TIMEOUT, STALL_TIMEOUT};
use crate::{BoxStream, BuildEvent, BuildImage, EngineError};
use muster_model::RegistryLogin;

const SOLVE: &str = "/moby.buildkit.v1.Control/Solve";
const STATUS: &str = "/moby.buildkit.v1.Control/Status";

/// Maximum time to wait for the remaining progress messages after a build.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives the events of a build.
pub(in crate::api) type EventSender = mpsc::Sender<Result<BuildEvent, EngineError>>;

/// Returns true if the build failed because the engine has no BuildKit. In this case, the context has not been read
/// yet.
pub(in crate::api) fn is_missing(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { status: 404 | 405 | 501, .. })
}

/// The connections for one build.
pub(in crate::api) struct Connections {
    ids: BuildIds,
    session: SessionConnection,
    control: Box<dyn Connection>,
}

pub(in crate::api) async fn connect(daemon: &Daemon) -> Result<Connections, EngineError> {
    let ids = BuildIds { build: random_id(), session: random_id() };
    let (session, control) = transport::open(daemon, &ids.session).await?;
    Ok(Connections { ids, session, control })
}

/// Builds an image. Sends everything except for the final result.
pub(in crate::api) async fn build(
    daemon: &Daemon,
    connections: Connections,
    build: &BuildImage,
    logins: Vec<RegistryLogin>,
    context: BoxStream<Bytes>,
    events: &EventSender,
) -> Result<(), EngineError> {
    let Connections { ids, session, control } = connections;
    let data = SessionData {
        logins,
        secrets: build.kit.secrets.clone(),
        ssh: build.kit.ssh.clone(),
        context_path: ids.context_path(),
        context: Mutex::new(Some(context)),
        contexts: ids.context_paths(&build.kit),
        events: events.clone(),
    };
    let action = format!("build image `{}`", build.reference);
    let refused = |status: &Status| EngineError::Refused {
        action: action.clone(),
        status: 200,
        detail: root_cause(status.message.trim_start_matches("failed to solve: ")),
    };
    let request = request::solve(build, &ids);
    let built = async {
        let (client, connection) = h2::client::handshake(control).await?;
        tokio::select! {
            result = solve(&client, &request, events) => result,
            closed = connection => {
                let reason = closed.err().map(|error| format!(": {error}")).unwrap_or_default();
                Err(Status::new(rpc::UNAVAILABLE, format!("the connection to BuildKit closed{reason}")))
            }
        }
    };
    let served = async {
        // The build fails as well, and its error explains more.
        if let Err(error) = session.serve(&ids.session, &data).await {
            tracing::debug!(%error, "a build session was interrupted");
        }
        std::future::pending().await
    };
    tokio::select! {
        result = built => result.map_err(|status| refused(&status)),
        never = served => never,
        error = watch_engine(daemon) => Err(error),
    }
}

/// Runs the build and reports its progress.
async fn solve(
    client: &SendRequest<Bytes>,
    request: &SolveRequest,
    events: &EventSender,
) -> Result<(), Status> {
    let mut solved = pin!(async {
        let mut response = rpc::call(client, SOLVE, request).await?;
        response.next::<Empty>().await?;
        response.end().await
    });
    let mut reported = pin!(async {
        let wanted = StatusRequest { reference: request.reference.clone() };
        let mut progress = rpc::call(client, STATUS, &wanted).await?;
        while let Some(message) = progress.next_bytes().await? {
            // If the receiver has disconnected, the build is being cancelled.
            let _ = events.send(Ok(BuildEvent::Progress(message))).await;
        }
        Ok::<(), Status>(())
    });
    tokio::select! {
        result = &mut solved => {
            // Missing progress messages do not affect the result.
            let _ = timeout(PROGRESS_TIMEOUT, reported).await;
            result
        }
        Ok(()) | Err(_) = &mut reported => solved.await,
    }
}

/// Returns an error if the engine stops responding. Sends pings, because a build step may be silent for hours.
async fn watch_engine(daemon: &Daemon) -> EngineError {
    loop {
        sleep(STALL_TIMEOUT).await;
        let action = "respond during a build";
        let answer =
            daemon.call(action, QUERY_TIMEOUT, |docker| async move { docker.ping().await }).await;
        if let Err(error) = answer {
            return error;
        }
    }
}

fn random_id() -> String {
    let mut bytes = [0; 16];
    SysRng.try_fill_bytes(&mut bytes).expect("the kernel provides random bytes");
    HEXLOWER.encode(&bytes)
}
