//! Runs the move tasks that the core schedules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::cluster::Cluster;
use muster_data_steps::{legacy, moves};
use muster_logic::core::Core;
use muster_logic::volumes::handover;
use muster_logic::volumes::moves::{Step, Task, destination, images_of};
use muster_model::{Failure, PullPolicy, SetMove};

/// Fallback poll, for steps that become due without a state change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before retrying a failed step.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (mut running, mut steps) = (BTreeSet::new(), FuturesUnordered::new());
    let mut changes = cluster.core.changed_at.subscribe();
    loop {
        let Ok((tasks, leftovers)) = cluster.core.query(pending).await else { return };
        let must_poll = !tasks.is_empty() || !leftovers.is_empty();
        for task in tasks.into_iter().filter(|task| running.insert(task.key())) {
            let (key, stop) = (task.key(), cluster.supervisor.stop_token().clone());
            let step = stop.run_until_cancelled_owned(take(Arc::clone(&cluster), task));
            let step = cluster.supervisor.spawn("move", step);
            steps.push(async move { (key, step.await) });
        }
        for volume in leftovers {
            if let Err(Failure { reason, .. }) =
                legacy::cancel_move(&cluster.local_host(), &volume).await
            {
                tracing::info!(volume, reason, "cannot remove the copy of a cancelled move yet");
            }
        }
        // All branches are cancel-safe. Wake on state changes too: services are down between some steps.
        tokio::select! {
                    Some((key, _)) = steps.next() => {
         running.remove(&key);
        }
                    _ = changes.changed() => {}
                    () = cluster.core.pause_or_poll(POLL_INTERVAL, must_poll) => {}
                }
    }
}

#[tracing::instrument(name = "volume", skip_all, fields(id = ?Vec::from_iter(task.set.names())))]
async fn take(cluster: Arc<Cluster>, task: Task) {
    if task.step == Step::Precopy {
        fetch_images(&cluster, task.set.clone()).await;
    }
    if moves::run(&cluster.local_host(), &task).await.is_err() {
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Fetches the images of the services while they still run on the source, which shortens their downtime.
async fn fetch_images(cluster: &Cluster, set: SetMove) {
    let images = cluster.core.query(move |core| images_of(&core.view(), &set)).await;
    for image in images.unwrap_or_default() {
        if let Err(reason) = cluster.fetch_image(&image, PullPolicy::Never).await {
            tracing::info!(image, reason, "cannot fetch an image before a move");
        }
    }
}

/// Returns the tasks, and the volumes with a partial copy that keeps its source waiting. Cheap while there are none.
fn pending(core: &Core) -> (Vec<Task>, Vec<String>) {
    let has_partial_copy = core.facts().volumes.iter().any(|name| destination(name).is_some());
    let leftovers = if has_partial_copy { handover::cancelled(&core.view()) } else { Vec::new() };
    (core.move_tasks().to_vec(), leftovers)
}
