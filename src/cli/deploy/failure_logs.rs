//! Last log lines of failed replicas, which explain why a command failed. Lines that cannot be read
//! are left out.

use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::timeout;

use crate::ui::{printer, show};
use muster_api::client::Client;
use muster_api::{AppDetail, LogsQuery, ReplicaView};
use muster_model::Phase;

/// Number of lines for each replica.
const TAIL_LINES: u32 = 5;
/// Maximum number of replicas. Others usually have the same problem.
const REPLICAS_MAX: usize = 3;
/// Maximum time to read the lines of a replica, whose host may be down.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the replicas of the current revision that failed or keep failing.
pub(crate) fn failed_replicas(detail: &AppDetail) -> impl Iterator<Item = &ReplicaView> {
    detail.replicas.iter().filter(|replica| {
        replica.current && matches!(replica.phase, Some(Phase::Failed | Phase::Backoff))
    })
}

/// Returns their last lines in the format of `muster logs`, or `None` if there are none.
pub(crate) async fn failure_logs(client: &Client, detail: &AppDetail) -> Option<String> {
    let mut log_lines = Vec::new();
    for replica in failed_replicas(detail).take(REPLICAS_MAX) {
        let query = LogsQuery {
            services: vec![replica.replica.service.clone()],
            tail: Some(TAIL_LINES),
            index: Some(replica.replica.index),
            ..LogsQuery::new(replica.replica.app.clone())
        };
        let reading = async {
            let Ok(mut lines) = client.logs(&query).await else { return };
            while let Some(Ok(line)) = lines.next().await {
                let name = show::log_name(&line.replica);
                log_lines.push(format!("{name} | {}", printer::uncoloured(&line.line)));
            }
        };
        // After a timeout, show the lines so far.
        let _ = timeout(READ_TIMEOUT, reading).await;
    }
    (!log_lines.is_empty()).then(|| log_lines.join("\n"))
}
