//! Last log lines of failed replicas and updates, which explain why a command failed. Lines that cannot be read are
//! left out.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::errors::CliError;
use crate::ui::{printer, show};
use muster_api::client::Client;
use muster_api::{AppDetail, LogsQuery, Previous, ReplicaView};
use muster_model::{AppName, Health, Phase, ServiceName};

/// Number of lines for each container. A stack trace often follows the message.
const TAIL_LINES: u32 = 20;
/// Maximum number of containers. Further containers usually have the same problem.
const CONTAINERS_MAX: usize = 3;
/// Maximum time to read the lines of a container, whose host may be down.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Start of the hints of [`logs_hint`].
const LOGS_HINT: &str = "check its output with";

/// Returns how to read the output of a service, or of its removed containers.
pub(crate) fn logs_hint(app: &AppName, service: &ServiceName, is_removed: bool) -> String {
    let previous = if is_removed { " --previous" } else { "" };
    format!("{LOGS_HINT} `muster logs{previous} -p {app} {service}`")
}

/// Returns the replicas of the current revision that failed or keep failing.
pub(crate) fn failed_replicas(detail: &AppDetail) -> impl Iterator<Item = &ReplicaView> {
    detail.replicas.iter().filter(|replica| {
        let past = &replica.past;
        let is_failing = replica.phase == Some(Phase::Running)
            && (replica.health == Health::Unhealthy
                || replica.restarts > 0 && (past.never_ready || past.listens_nowhere()));
        replica.current
            && (is_failing || matches!(replica.phase, Some(Phase::Failed | Phase::Backoff)))
    })
}

/// Adds the last lines of failed containers to an error. If there are none, drops the hints to read them.
pub(crate) async fn with_logs(
    mut error: CliError,
    client: &Client,
    detail: &AppDetail,
) -> CliError {
    error.excerpt = failure_logs(client, detail).await;
    for complaint in error.complaints.iter_mut().filter(|_| error.excerpt.is_none()) {
        complaint.hint.take_if(|hint| hint.starts_with(LOGS_HINT));
    }
    error
}

/// Returns the last lines of failed containers in the format of `muster logs`, or `None` if there are none.
pub(crate) async fn failure_logs(client: &Client, detail: &AppDetail) -> Option<String> {
    let query = |service: &ServiceName| LogsQuery {
        services: vec![service.clone()],
        tail: Some(TAIL_LINES),
        notes: true,
        ..LogsQuery::new(detail.summary.app.clone())
    };
    let updates = detail.services.iter().filter_map(|service| {
        let container = service.rollout.as_ref()?.failed_container.as_ref()?;
        Some((LogsQuery { previous: Previous::Also, ..query(&service.service) }, Some(container)))
    });
    let mut sources: Vec<(LogsQuery, Option<&String>)> = updates.collect();
    for ReplicaView { replica, past, .. } in failed_replicas(detail) {
        let container = past.id.as_ref();
        if container.is_none() || sources.iter().all(|(_, known)| *known != container) {
            let index = Some(replica.index);
            sources.push((LogsQuery { index, ..query(&replica.service) }, container));
        }
    }
    sources.truncate(CONTAINERS_MAX);
    let reads = sources.iter().map(|(query, container)| read(client, query, *container));
    let lines = join_all(reads).await.concat();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Reads the lines of a query, but only those of `container` if it is known.
async fn read(client: &Client, query: &LogsQuery, container: Option<&String>) -> Vec<String> {
    let mut found = Vec::new();
    let reading = async {
        let Ok(mut lines) = client.logs(query).await else { return };
        while let Some(Ok(line)) = lines.next().await {
            if container
                .zip(line.container.as_ref())
                .is_none_or(|(id, short)| id.starts_with(short))
            {
                let name = show::log_name(&line.replica);
                found.push(format!("{name} | {}", printer::uncoloured(&line.line)));
            }
        }
    };
    // After a timeout, show the lines so far.
    let _ = timeout(READ_TIMEOUT, reading).await;
    found
}
