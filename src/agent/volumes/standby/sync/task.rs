//! Starts a sender for each database of this host, and a receiver for each session that another host asks for.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::shared::{END_TIMEOUT, POLL_INTERVAL, STAGE_INTERVAL, until};
use super::{receiver, sender};
use crate::cluster::Cluster;
use muster_logic::core::Core;
use muster_logic::volumes::standby::sync::{candidates, incoming};
use muster_model::{HostId, WallSeconds};

/// A task: for a database of this host, or for a session of another host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Sender(String),
    Receiver(HostId, u64),
}

impl Task {
    async fn run(self, cluster: &Cluster) -> Self {
        match &self {
            Self::Sender(name) => Box::pin(sender::run(cluster, name)).await,
            Self::Receiver(from, id) => Box::pin(receiver::run(cluster, from, *id)).await,
        }
        self
    }
}

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    // Leave nothing that a second receiver of the same session would write beside.
    let mut next = cluster.core.now().wall;
    next.0 += 1;
    while let Err(error) = receiver::TOOL.remove_leftovers(&*cluster.engine, next).await {
        tracing::debug!(%error, "cannot look for old receivers yet");
        cluster.core.pause(POLL_INTERVAL).await;
    }
    let (mut tasks, mut running) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        let mut look = pin!(async {
            cluster.core.pause(POLL_INTERVAL).await;
            let now = cluster.core.now().wall;
            cluster.core.query(move |core| due(core, now)).await
        });
        let found = loop {
            tokio::select! {
                found = &mut look => break found,
                Some(ended) = tasks.next() => {
                    running.remove(&ended);
                }
            }
        };
        let Ok(found) = found else { return };
        let new = found.into_iter().filter(|task| running.insert(task.clone()));
        tasks.extend(new.map(|task| task.run(&cluster)));
    }
}

fn due(core: &Core, now: WallSeconds) -> Vec<Task> {
    let view = core.view();
    let own = core.sync().into_iter().flat_map(|own| own.ledger.sessions.keys().cloned());
    let senders = own.chain(candidates(&view, &[], now).into_keys()).map(Task::Sender);
    let theirs = incoming(&view).into_iter().filter(|it| it.session.stage.is_open());
    senders.chain(theirs.map(|it| Task::Receiver(it.from, it.session.id))).collect()
}

/// Ends all sessions before a planned stop of the agent. The logs flow until commits are released, so none stalls.
pub(crate) async fn leave(cluster: &Cluster) {
    cluster.sync.stopping.cancel();
    let is_done = |core: &Core| {
        core.sync().is_none_or(|own| own.ledger.sessions.is_empty())
            && incoming(&core.view()).is_empty()
    };
    if timeout(END_TIMEOUT, until(&cluster.core, STAGE_INTERVAL, is_done)).await.is_err() {
        tracing::warn!("commits may stall, because a session of PostgreSQL has not ended");
    }
}
