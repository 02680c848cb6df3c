//! Follows the containers of this host for each sink. While a sink is unreachable, the lines wait in Docker's logs or
//! in the archive.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::apps::stored::managed::read_all;
use crate::cluster::Cluster;
use crate::monitoring::logs;
use muster_api::{LogLine, LogsQuery, Previous};
use muster_model::{LogSink, StoredKind, StoredName};
use muster_monitoring::log_sinks::cursors::Cursors;
use muster_monitoring::log_sinks::formats::Entry;
use muster_monitoring::log_sinks::sink::{Sink, Target};
use muster_runtime::http_client::SendError;

/// Polling interval for changes to sinks.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a line waits for others to be sent with it.
const BATCH_WINDOW: Duration = Duration::from_millis(500);
/// Maximum size of a batch in bytes, far below Loki's limit of 4 MB.
const BATCH_MAX: usize = 512 << 10;
/// Estimated size of a line's labels and time in bytes.
const LINE_OVERHEAD: usize = 200;
/// Minimum interval between writes of the cursors. After a crash, lines of this time are sent again.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between removals of obsolete cursors.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

/// Runs one forwarder for each sink, until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>, data_dir: PathBuf) {
    let mut running: BTreeMap<String, ForwarderTask> = BTreeMap::new();
    while let Ok(sinks) =
        cluster.core.query(|core| read_all::<LogSink>(core.state(), StoredKind::Sink)).await
    {
        let changed: BTreeMap<String, ForwarderTask>;
        (running, changed) = running
            .into_iter()
            .partition(|(name, one)| sinks.get(name) == Some(&one.sink) && !one.task.is_finished());
        for (name, ForwarderTask { stop, task, .. }) in changed {
            stop.cancel();
            // Its successor needs its cursors. The supervisor logs a panic.
            let _ = task.await;
            if !sinks.contains_key(&name) {
                // There is none if nothing was sent.
                let _ = tokio::fs::remove_file(Cursors::file(&data_dir, &name)).await;
            }
        }
        for (name, sink) in sinks {
            running.entry(name).or_insert_with_key(|name| {
                let stop = cluster.supervisor.stop_token().child_token();
                let forwarder = Forwarder {
                    cluster: Arc::clone(&cluster),
                    name: StoredName::new(StoredKind::Sink, name),
                    file: Cursors::file(&data_dir, name),
                    cursors: Cursors::default(),
                    saved: Cursors::default(),
                };
                let task =
                    cluster.supervisor.spawn("log sink", forwarder.run(sink.clone(), stop.clone()));
                ForwarderTask { sink, stop, task }
            });
        }
        cluster.core.pause(POLL_INTERVAL).await;
    }
}

/// The task of a forwarder, with its settings.
struct ForwarderTask {
    sink: LogSink,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

/// Forwards to one sink.
struct Forwarder {
    cluster: Arc<Cluster>,
    name: StoredName,
    file: PathBuf,
    cursors: Cursors,
    /// The cursors on disk.
    saved: Cursors,
}

impl Forwarder {
    async fn run(mut self, sink: LogSink, stop: CancellationToken) {
        self.cursors = Cursors::load(&self.file).await;
        self.saved = self.cursors.clone();
        let forwarded = stop.run_until_cancelled(self.forward(sink)).await;
        self.save().await;
        if let Some(Err(reason)) = forwarded {
            self.cluster.failures.add(&self.name, reason);
            stop.cancelled().await;
        }
        self.cluster.failures.clear(|name| *name == self.name);
    }

    /// Returns an error if this version does not support the sink.
    async fn forward(&mut self, settings: LogSink) -> Result<(), String> {
        let mut sink = Sink::new(Target::parse(&settings.url)?);
        let query = LogsQuery {
            follow: true,
            timestamps: true,
            notes: true,
            since: Some(settings.since.0),
            resume: self.cursors.resume(),
            previous: Previous::Also,
            ..LogsQuery::new("".into())
        };
        let mut lines = logs::stream_apps(&self.cluster, settings.apps, query);
        // Only compared with these, so that no line is dropped if the clock is set back.
        let before = self.cursors.clone();
        let (mut save_at, mut sweep_at) = (Instant::now(), Instant::now() + SWEEP_INTERVAL);
        while let Some(mut batch) = next_batch(&mut lines).await {
            batch.retain(|entry| !before.covers(entry));
            self.deliver(&mut sink, &batch).await;
            if Instant::now() >= sweep_at {
                if let Ok(containers) = logs::containers(&self.cluster).await {
                    self.cursors.retain(&containers);
                }
                sweep_at = Instant::now() + SWEEP_INTERVAL;
            }
            if Instant::now() >= save_at {
                self.save().await;
                save_at = Instant::now() + SAVE_INTERVAL;
            }
        }
        Ok(())
    }

    /// Sends a batch until it arrives or is rejected.
    async fn deliver(&mut self, sink: &mut Sink, batch: &[Entry]) {
        if batch.is_empty() {
            return;
        }
        let failures = &self.cluster.failures;
        loop {
            match sink.send(batch).await {
                Ok(()) => break failures.clear(|name| *name == self.name),
                Err(SendError::Failed(reason)) => sleep(failures.add(&self.name, reason)).await,
                Err(SendError::Rejected(reason)) => {
                    failures.add(&self.name, format!("lines were dropped: {reason}"));
                    break;
                }
            }
        }
        batch.iter().for_each(|entry| self.cursors.advance(entry));
    }

    async fn save(&mut self) {
        if self.saved == self.cursors {
            return;
        }
        match self.cursors.save(&self.file).await {
            Ok(()) => self.saved = self.cursors.clone(),
            Err(error) => tracing::debug!(%error, "cannot record which lines were forwarded"),
        }
    }
}

/// Returns the next lines: none if there were none for a while, and `None` when the agent stops.
async fn next_batch(lines: &mut mpsc::Receiver<LogLine>) -> Option<Vec<Entry>> {
    let (mut batch, mut size) = (Vec::new(), 0);
    let mut deadline = Instant::now() + SAVE_INTERVAL;
    while size < BATCH_MAX {
        let Ok(line) = timeout_at(deadline, lines.recv()).await else { break };
        let entry = Entry::new(line?, Timestamp::now());
        deadline = deadline.min(Instant::now() + BATCH_WINDOW);
        size += entry.line.line.len() + LINE_OVERHEAD;
        batch.push(entry);
    }
    Some(batch)
}
