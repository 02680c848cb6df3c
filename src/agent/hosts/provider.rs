//! Runs the provider's program when `logic::fleet` requests it, and checks whether it is installed. Makes no decisions.
//!
//! [`protocol`] defines requests and responses, and [`settings`] changes and shows the settings.

mod protocol;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::cluster::Cluster;
use muster_logic::autoscale::hosts::{ProviderRequest, Reply, Verb};
use muster_logic::core::Event;
use muster_runtime::subprocess::{Secret, call, check_executable};
use muster_swarm::{Actor, Purpose};

/// Capacity of the request queue. The core sends one request at a time.
pub(crate) const QUEUE_SIZE: usize = 4;
/// Interval between checks whether the program is installed.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Processes requests from `requests`, and reports to the core whether the program is installed here.
pub(crate) async fn serve(cluster: Arc<Cluster>, mut requests: mpsc::Receiver<ProviderRequest>) {
    let mut is_configured = true;
    loop {
        // Both branches are cancel-safe.
        let request = tokio::select! {
            request = requests.recv() => match request {
                Some(request) => Some(request),
                None => return,
            },
            () = cluster.core.pause_or_poll(POLL_INTERVAL, is_configured) => None,
        };
        match request {
            Some(request) => {
                let shared = Arc::clone(&cluster);
                cluster.supervisor.spawn_until_stop("provider call", async move {
                    let reply = handle_request(&shared, &request).await;
                    shared.core.event(Event::Provided(Box::new(request), reply)).await;
                });
            }
            None => {
                // The core only stops with the agent.
                let wanted = cluster.core.query(|core| {
                    core.state().provider().and_then(|provider| provider.command.clone())
                });
                let Ok(wanted) = wanted.await else { return };
                is_configured = wanted.is_some();
                let installed = wanted.filter(|program| check_executable(program).is_ok());
                cluster.core.event(Event::Provides(installed)).await;
            }
        }
    }
}

async fn handle_request(cluster: &Cluster, request: &ProviderRequest) -> Reply {
    let refused = |reason: String| Reply::Refused { reason, retry_after: None };
    if let Err(reason) = check_executable(&request.command) {
        return refused(reason);
    }
    let token = match request.verb {
        Verb::Add => {
            let by = Actor { who: "provider".to_owned(), from: "agent".to_owned() };
            let lifetime = request.limit + request.join_within;
            match cluster.create_token(lifetime, Purpose::Host, 1, by, <_>::default()).await {
                Ok(token) => Some(token),
                Err(error) => return refused(error.to_string()),
            }
        }
        Verb::Remove | Verb::List => None,
    };
    let name = cluster.identity.cluster();
    let input = protocol::request(name, request, token.as_deref());
    let secret = Secret(token.unwrap_or_default());
    tracing::info!(verb = ?request.verb, machine = request.machine, "calling the provider");
    let reply = match call(&request.command, &[], &input, request.limit).await {
        Ok(ended) => protocol::reply(name, request.verb, &secret.redact(ended)),
        Err(reason) => Reply::Unclear(reason),
    };
    tracing::info!(?reply, "the provider responded");
    reply
}
