//! Waits until replicas have left a host.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::follow::{POLL_INTERVAL, RESPONSE_TIMEOUT, is_transient};
use crate::Context;
use crate::errors::{CliError, ErrorMessage, Kind, if_found};
use crate::ui::progress::{Progress, describe};
use crate::ui::show;
use muster_api::client::{Client, ClientError};
use muster_api::{HostDetail, HostPlan, PinnedReplica, ReplicaView};
use muster_model::{AppName, Availability, Phase, ReplicaId};

/// Warns about data that is deleted when its replica leaves the host.
pub(crate) fn warn_of_lost_data(plan: &HostPlan, context: &Context) {
    for replica in &plan.loses_data {
        context.printer.warn(&format!(
            "`{replica}` loses the data in its anonymous volumes when it leaves `{}`; only \
             named volumes are kept",
            plan.host
        ));
    }
}

/// Result of a drain.
#[derive(Debug, Serialize)]
pub(crate) struct DrainResult {
    /// Replicas that left the host.
    pub(crate) moved: Vec<ReplicaId>,
    /// Replicas that had to stay.
    pub(crate) stays: Vec<PinnedReplica>,
    #[serde(skip)]
    pub(crate) elapsed: Duration,
}

struct DrainState {
    host: HostDetail,
    /// Replicas that are leaving or have left, on any host.
    replicas: Vec<ReplicaView>,
    /// Apps with replicas that failed permanently.
    failed: BTreeSet<AppName>,
}

/// Returns how to check a host later.
pub(crate) fn status_hint(host: &str) -> String {
    format!(
        "the drain continues in the background; check with `muster host ls` how many replicas remain \
        on `{host}`"
    )
}

/// Returns when all movable replicas have left the host and are running elsewhere.
///
/// # Errors
///
/// If a replica fails on its new host, or the time is over. The cluster continues in any case, and
/// replicas that have not moved keep running.
pub(crate) async fn follow(
    context: &Context,
    client: &Client,
    plan: &HostPlan,
    wanted: Option<Availability>,
    limit: Duration,
) -> Result<DrainResult, CliError> {
    let mut progress = Progress::for_many_apps(&context.printer);
    let start = Instant::now();
    let mut last_heard = Instant::now();
    let mut moved: BTreeSet<ReplicaId> = plan.leaving.iter().cloned().collect();
    let mut last = None;
    let result = loop {
        match fetch_state(client, &plan.host, &moved).await {
            Ok(seen) => {
                last_heard = Instant::now();
                moved.extend(seen.host.leaving.iter().cloned());
                progress.update(&seen.replicas);
                let end = evaluate(&seen, &plan.host, wanted);
                last = Some(seen);
                if let Some(end) = end {
                    break end;
                }
            }
            Err(error) if is_transient(&error) && last_heard.elapsed() < RESPONSE_TIMEOUT => {
                context.printer.detail(&error.to_string());
            }
            Err(error) => break Err(CliError { kind: Kind::Cluster, ..CliError::from(error) }),
        }
        if start.elapsed() >= limit {
            break Err(timeout_error(last.as_ref(), &plan.host, limit));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    progress.finish(last.as_ref().map(|seen| seen.replicas.as_slice()));
    result?;
    let stays = last.map(|seen| seen.host.stays).unwrap_or_default();
    moved.retain(|replica| !stays.iter().any(|one| one.replica == *replica));
    let moved = moved.into_iter().collect();
    Ok(DrainResult { moved, stays, elapsed: start.elapsed() })
}

async fn fetch_state(
    client: &Client,
    host: &str,
    moved: &BTreeSet<ReplicaId>,
) -> Result<DrainState, ClientError> {
    let host = client.host(host).await?;
    let watched: BTreeSet<&ReplicaId> = moved.iter().chain(&host.leaving).collect();
    let apps: BTreeSet<&AppName> = watched.iter().map(|replica| &replica.app).collect();
    let (mut replicas, mut failed) = (Vec::new(), BTreeSet::new());
    for app in apps {
        // The app may have been removed in the meantime.
        let Some(detail) = if_found(client.app(app).await)? else { continue };
        if detail.failed {
            failed.insert(app.clone());
        }
        let matching = detail.replicas.into_iter();
        replicas.extend(matching.filter(|replica| watched.contains(&replica.replica)));
    }
    Ok(DrainState { host, replicas, failed })
}

/// Returns the result if waiting is over.
fn evaluate(
    seen: &DrainState,
    host: &str,
    wanted: Option<Availability>,
) -> Option<Result<(), CliError>> {
    if wanted.is_some_and(|wanted| wanted != seen.host.node.availability) {
        let message = format!("host `{host}` was changed by someone else in the meantime");
        return Some(Err(
            CliError::user(message).hint("check its current state with `muster host ls`")
        ));
    }
    let failed = seen.replicas.iter().filter(|replica| {
        seen.failed.contains(&replica.replica.app)
            && replica.host != host
            && matches!(replica.phase, Some(Phase::Failed | Phase::Backoff))
    });
    let complaints: Vec<ErrorMessage> = failed.map(replica_error).collect();
    if !complaints.is_empty() {
        return Some(Err(CliError { kind: Kind::User, complaints, excerpt: None }));
    }
    let is_up = |replica: &&ReplicaView| replica.ready || replica.phase == Some(Phase::Completed);
    let elsewhere = seen.replicas.iter().filter(|replica| replica.current && replica.host != host);
    let all_up = elsewhere.clone().filter(is_up).count() == elsewhere.count();
    (seen.host.leaving.is_empty() && all_up).then_some(Ok(()))
}

fn replica_error(replica: &ReplicaView) -> ErrorMessage {
    let ReplicaId { app, service, .. } = &replica.replica;
    ErrorMessage {
        message: format!("replica `{}` {}", replica.replica, describe(replica)),
        hint: Some(format!("check its output with `muster logs -p {app} {service}`")),
    }
}

fn timeout_error(seen: Option<&DrainState>, host: &str, limit: Duration) -> CliError {
    let left = seen.map_or(0, |seen| seen.host.leaving.len());
    let (count, time) = (show::count(left, "replica"), show::elapsed(limit));
    CliError::cluster(format!("{count} on `{host}` did not move within {time}"))
        .hint(status_hint(host))
}
