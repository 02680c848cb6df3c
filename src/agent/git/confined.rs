//! Serves the API to the checkout of a confined source. On that socket, the client is a member who deploys one project,
//! so the agent applies the same rules as for a person.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use tokio::net::UnixListener;

use crate::access::projects::source_name;
use crate::handle::Agent;
use muster_api::ApiError;
use muster_api::server::OperatorServer;
use muster_model::{AppName, HostId, Role};
use muster_swarm::Caller;

/// Runs `work` while the socket is served. Without an app, its client has no role in any project.
///
/// # Errors
///
/// If the socket fails, or `work` does.
pub(super) async fn with_socket<T>(
    agent: &Agent,
    socket: &Path,
    app: Option<&AppName>,
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let failed = |error: std::io::Error| {
        ApiError::cluster(format!("cannot listen on `{}`: {error}", socket.display()))
    };
    // An earlier job may have left its socket behind.
    let _ = tokio::fs::remove_file(socket).await;
    let listener = UnixListener::bind(socket).map_err(failed)?;
    let caller = Caller {
        id: HostId::new("confined"),
        public_key: [0; 32],
        name: app.map(source_name).unwrap_or_default(),
        role: Role::Member,
        address: (Ipv4Addr::LOCALHOST, 0).into(),
    };
    let calls = OperatorServer::new(Arc::new(agent.clone()), &agent.supervisor);
    let serve = async {
        loop {
            let (stream, _) = listener.accept().await?;
            calls.answer(caller.clone(), stream);
        }
    };
    tokio::select! {
        result = work => result,
        Err::<Infallible, _>(error) = serve => Err(failed(error)),
    }
}
