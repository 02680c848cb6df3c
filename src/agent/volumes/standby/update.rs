//! One update of a standby copy on this host.
//!
//! Most data is transferred while services run. They are paused only for the last changes, and not at all if there are
//! none. An update that fails leaves the last copy as it is.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use muster_sync::{Journal, Mark, Pass, Position, Progress, record_checksums};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::time::Instant;
use tokio_util::io::SyncIoBridge;

use super::preserve::{has_started_over, preserve};
use crate::cluster::Cluster;
use crate::rpc::{PauseStatus, StreamHeader, encode};
use crate::volumes::commit;
use muster_logic::core::StandbyEvent;
use muster_logic::volumes::standby::work::Order;
use muster_model::{Failure, Liveness, StandbyCopy, WallSeconds};
use muster_storage::aside::{Reason, set_folder_aside};
use muster_storage::copies::{CopyLocation, blocking};
use muster_swarm::{RecvStream, SendStream};

/// Once a pass has copied less than this, services can be paused, because little is left to copy.
const FINAL_PASS_THRESHOLD: u64 = 16_000_000;
/// Maximum number of passes while services run.
const PASSES_MAX: usize = 5;
/// Number of attempts to copy the last changes while services are paused.
const ATTEMPTS: usize = 3;

type Session = muster_sync::Session<SyncIoBridge<RecvStream>, SyncIoBridge<SendStream>>;

/// The positions of the parts of a copy. They apply while the copy has this state on the disk.
pub(super) type Baseline = (StandbyCopy, Vec<Position>);

/// Why an update has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum UpdateError {
    /// This casts no doubt on the copy, or on this host.
    #[error("cannot pause its services: {0}")]
    NoPause(String),
    #[error("{0}")]
    Other(String),
}

impl From<String> for UpdateError {
    fn from(reason: String) -> Self {
        Self::Other(reason)
    }
}

impl From<Failure> for UpdateError {
    fn from(failure: Failure) -> Self {
        Self::Other(failure.reason)
    }
}

struct Update<'u> {
    cluster: &'u Cluster,
    order: &'u Order,
    location: CopyLocation,
    /// `None` until there are changes.
    journal: Option<Journal>,
    /// `None` if the other host is too old for it.
    session: Option<Session>,
    /// The parts as they were when the update began.
    marks: Vec<(PathBuf, Mark)>,
    /// The result so far.
    copy: StandbyCopy,
}

/// Updates a copy, and reports it. Returns the baseline for the next update, and the time of the data.
#[tracing::instrument(name = "volume", skip_all, fields(id = ?order.volumes))]
pub(super) async fn run(
    cluster: &Cluster,
    order: &Order,
    baseline: Option<Baseline>,
) -> Result<(Baseline, Instant), UpdateError> {
    let _guard = cluster.mover.try_lock(&order.name)?;
    // A part that was set aside is missing from the next attempt, so the loop ends.
    loop {
        if let Some(updated) = attempt(cluster, order, baseline.as_ref()).await? {
            return Ok(updated);
        }
    }
}

/// Like [`run`], but returns `None` if it has set a part aside instead.
async fn attempt(
    cluster: &Cluster,
    order: &Order,
    baseline: Option<&Baseline>,
) -> Result<Option<(Baseline, Instant)>, UpdateError> {
    let (storage, start) = (&cluster.storage, Instant::now());
    let location = CopyLocation::create(storage, order.app.as_str(), &order.name).await?;
    location.check_disks(storage, &order.volumes).await?;
    let mut stored = location.prepare().await?;
    for volume in &order.leftovers {
        let (part, now) = ((volume.as_str(), location.part(volume)), cluster.core.now().wall);
        set_folder_aside(storage, part, Reason::AppDown, now).await?;
        stored = location.prepare().await?;
    }
    cluster.report_copy(&order.name, stored.clone()).await?;
    let Order { volumes, from, number, logs, .. } = order.clone();
    let copy = StandbyCopy { logs, ..StandbyCopy::new(volumes, from, WallSeconds(0), number) };
    let at = location.clone();
    let log_ends = blocking(move || at.log_ends()).await?;
    let mut update =
        Update { cluster, order, location, journal: None, session: None, marks: Vec::new(), copy };
    let mut positions = update.create_parts(stored.as_ref()).await?;
    if let Some((_, known)) = baseline
        .filter(|(state, _)| Some(state) == stored.as_ref() && update.has_same_source(state))
    {
        positions.clone_from(known);
    }
    let Some(((stored, mut positions), taken)) = update.transfer(stored, positions).await? else {
        return Ok(None);
    };
    let Update { mut copy, location, .. } = update;
    let CopyLocation { root, journal, .. } = location.clone();
    let record = move || record_checksums(&root, &journal, &mut positions).map(|()| positions);
    let baseline = (stored, blocking(record).await?);
    copy.size = copy.size.max(baseline.1.iter().map(|position| position.size).sum());
    let (sent, paused_ms, took) = (copy.sent, copy.paused_ms, start.elapsed().as_millis());
    let full_scan = baseline.1.iter().find_map(|position| position.unwatched.as_deref());
    tracing::info!(copy = order.name, sent, paused_ms, took, full_scan, "updated a standby copy");
    commit(&cluster.core, StandbyEvent::Copied(order.name.clone(), copy.clone())).await?;
    location.retain_folders(storage, &order.volumes).await?;
    let active = cluster.sync.active_logs();
    blocking(move || location.prune_logs(&copy, &log_ends, &active)).await?;
    Ok(Some((baseline, taken)))
}

impl Update<'_> {
    /// Returns true if a stored copy is of the same volumes on the same host.
    fn has_same_source(&self, stored: &StandbyCopy) -> bool {
        let Order { volumes, from, number, .. } = self.order;
        (&stored.volumes, &stored.from, stored.number) == (volumes, from, *number)
    }

    /// Writes the parts that the copy lacks directly, since there is no earlier state of them to preserve.
    async fn create_parts(
        &mut self,
        stored: Option<&StandbyCopy>,
    ) -> Result<Vec<Position>, String> {
        let (Cluster { storage, mover, .. }, order) = (self.cluster, self.order);
        let (from, mut positions) = ((order.from.clone(), order.address), Vec::new());
        for volume in &order.volumes {
            let folder = self.location.create_part(storage, volume).await?;
            positions.push(Position::new(folder.clone()));
            let part = folder.clone();
            self.marks.push((folder.clone(), blocking(move || Mark::read(&part)).await?));
            if stored.is_some_and(|stored| stored.volumes.contains(volume)) {
                continue;
            }
            self.location.seed(storage, volume).await.map_err(|failure| failure.reason)?;
            for _ in 0..PASSES_MAX {
                let copied = Arc::new(Progress::default());
                let copy = mover.copy((volume, folder.clone()), &from, Pass::Early, &copied);
                copy.await.map_err(|failure| failure.reason)?;
                self.copy.sent += copied.received.load(Ordering::Relaxed);
                if copied.received.load(Ordering::Relaxed) < FINAL_PASS_THRESHOLD {
                    break;
                }
            }
        }
        Ok(positions)
    }

    async fn transfer(
        &mut self,
        stored: Option<StandbyCopy>,
        mut positions: Vec<Position>,
    ) -> Result<Option<(Baseline, Instant)>, UpdateError> {
        // Other logs have to be noted on the disk, even if no file has changed.
        let complete =
            stored.as_ref().filter(|it| self.has_same_source(it) && it.logs == self.order.logs);
        let mut attempts = 1;
        let taken = loop {
            let (send, receive) =
                self.open(StreamHeader::Changes { volumes: self.order.volumes.clone() }).await?;
            let (link, known) =
                ((SyncIoBridge::new(receive), SyncIoBridge::new(send)), positions.clone());
            self.session = blocking(move || Session::open(link, known)).await?;
            let checked = Instant::now();
            let is_current = self.early_passes(complete.is_some()).await?;
            self.check_room().await?;
            if let Some(session) = &self.session {
                positions.clone_from(&session.positions);
                if let Some(stored) = complete.filter(|_| is_current) {
                    self.copy.at = WallSeconds(session.checked_at());
                    (self.copy.sequence, self.copy.ids) = (stored.sequence, stored.ids.clone());
                    return Ok(Some(((stored.clone(), positions), checked)));
                }
            }
            let paused = Instant::now();
            let Err(reason) = self.final_pass().await else { break paused };
            // A takeover from a host that has failed waits for this update to end.
            let from = self.order.from.clone();
            let liveness = self.cluster.core.query(move |core| core.view().liveness(&from)).await;
            if attempts == ATTEMPTS || !matches!(liveness, Ok(Liveness::Alive)) {
                return Err(reason);
            }
            tracing::info!(copy = self.order.name, %reason, "trying again");
            attempts += 1;
        };
        self.check_room().await?;
        if let Some(stored) = &stored {
            if self.preserve(stored).await? {
                return Ok(None);
            }
            self.copy.sequence = stored.sequence.saturating_add(1);
        }
        let size = self.copy.size.max(positions.iter().map(|position| position.size).sum());
        let stored = StandbyCopy { size, ..self.copy.clone() };
        let journal = self.journal.take().ok_or_else(|| "bug: there is no journal".to_owned())?;
        let marks = std::mem::take(&mut self.marks);
        let (location, state, session) =
            (self.location.clone(), stored.clone(), self.session.take());
        let unknown = marks.iter().map(|(part, _)| Position::new(part.clone())).collect();
        let apply = move || location.apply(journal, &state, &marks);
        let finish = move || match session {
            Some(session) => session.finish(apply),
            None => apply().map(|()| unknown),
        };
        Ok(Some(((stored, blocking(finish).await?), taken)))
    }

    /// Fails if the copy, with the changes so far, could not take over because a mount point is too small for it.
    async fn check_room(&mut self) -> Result<(), Failure> {
        let positions = self.session.iter().flat_map(|session| &session.positions);
        let size = |position: &Position| {
            self.journal.as_ref().map_or(position.size, |journal| position.size_after(journal))
        };
        for (volume, size) in self.order.volumes.iter().zip(Vec::from_iter(positions.map(size))) {
            self.cluster.storage.check_room(volume, move || size).await?;
        }
        Ok(())
    }

    /// Sets aside the parts that the journal would empty or replace with other data. Returns true if there were any.
    async fn preserve(&mut self, stored: &StandbyCopy) -> Result<bool, UpdateError> {
        let (cluster, order, mut has_changed) = (self.cluster, self.order, false);
        for volume in stored.volumes.intersection(&order.volumes) {
            let part = self.location.part(volume);
            if has_started_over(volume, stored, &self.copy)
                || self.with_journal(move |journal| journal.empties(&part)).await?
            {
                let now = cluster.core.now().wall;
                has_changed |= preserve(&cluster.storage, &self.location, volume, now).await?;
            }
        }
        if has_changed {
            cluster.observer.observe().await;
        }
        Ok(has_changed)
    }

    /// Collects changes while services run. Returns true if a complete copy needs none.
    async fn early_passes(&mut self, is_complete: bool) -> Result<bool, String> {
        for _ in 0..PASSES_MAX {
            let before = self.copy.sent;
            self.check(Pass::Early).await?;
            if self.session.as_ref().is_some_and(Session::is_unchanged) {
                return Ok(is_complete);
            }
            if self.pass(Pass::Early).await? && is_complete {
                return Ok(true);
            }
            // Changes pile up during a scan.
            let has_scanned = self.session.as_ref().is_some_and(Session::needs_scan);
            if self.copy.sent - before < FINAL_PASS_THRESHOLD && !has_scanned {
                break;
            }
        }
        Ok(false)
    }

    /// Copies the last changes, from a snapshot or while services are paused.
    async fn final_pass(&mut self) -> Result<(), UpdateError> {
        self.with_journal(Journal::restart).await?;
        let header = StreamHeader::Pause { volumes: self.order.volumes.clone(), with_ids: true };
        let (mut send, receive) = self.open(header).await?;
        let mut notes = BufReader::new(receive).lines();
        let mut status = read_status(&mut notes).await?;
        if let PauseStatus::Ids(ids) = status {
            (self.copy.ids, status) = (ids, read_status(&mut notes).await?);
        }
        let PauseStatus::Since(at) = status else {
            return Err("unexpected response".to_owned().into());
        };
        // If the passes fail, the other host notices the end of the stream.
        self.check(Pass::Last).await?;
        let is_captured = self.session.as_ref().is_some_and(Session::is_captured);
        if !is_captured {
            self.pass(Pass::Last).await?;
        }
        send.shutdown().await.map_err(|error| error.to_string())?;
        let PauseStatus::Over { millis } = read_status(&mut notes).await? else {
            return Err("unexpected response".to_owned().into());
        };
        (self.copy.at, self.copy.paused_ms) = (at, millis);
        if is_captured {
            self.pass(Pass::Last).await?;
        }
        Ok(())
    }

    async fn check(&mut self, pass: Pass) -> Result<(), String> {
        if let Some(mut session) = self.session.take() {
            self.session = Some(blocking(move || session.check(pass).map(|()| session)).await?);
        }
        Ok(())
    }

    /// Receives the changes of all volumes into the journal. Returns true if there are certainly none.
    async fn pass(&mut self, pass: Pass) -> Result<bool, String> {
        let Some(mut session) = self.session.take() else {
            return self.full_pass(pass).await.map(|()| false);
        };
        let receive = move |journal: &mut Journal| match pass {
            Pass::Early => session.early_pass(journal).map(|is_current| (session, is_current)),
            Pass::Last => session.last_pass(journal).map(|()| (session, false)),
        };
        let (session, is_current) = self.with_journal(receive).await?;
        self.copy.sent += std::mem::take(&mut self.session.insert(session).received);
        Ok(is_current)
    }

    /// Compares all files with those of an older host.
    async fn full_pass(&mut self, pass: Pass) -> Result<(), String> {
        let (progress, order) = (Arc::new(Progress::default()), self.order);
        for volume in &order.volumes {
            let opened = self
                .cluster
                .mover
                .open(volume, &(order.from.clone(), order.address), Pass::Early)
                .await;
            let link = opened.map_err(|failure| failure.reason)?;
            let (part, copied) = (self.location.part(volume), Arc::clone(&progress));
            self.with_journal(move |journal| journal.receive_at(&part, pass, link, &copied))
                .await?;
        }
        self.copy.sent += progress.received.load(Ordering::Relaxed);
        self.copy.size = progress.total.load(Ordering::Relaxed);
        Ok(())
    }

    /// Lends the journal to a thread.
    async fn with_journal<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Journal) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let (journal, at) = (self.journal.take(), self.location.clone());
        let run = move || {
            let mut journal = journal.map_or_else(|| Journal::begin(&at.root, &at.journal), Ok)?;
            Ok((work(&mut journal), Some(journal)))
        };
        let result;
        (result, self.journal) = blocking(run).await?;
        result.map_err(|error| error.to_string())
    }

    async fn open(&mut self, header: StreamHeader) -> Result<(SendStream, RecvStream), String> {
        let opened =
            self.cluster.transport.open(&self.order.from, self.order.address, encode(&header));
        opened.await.map_err(|error| error.to_string())
    }
}

/// Reads what the other host says about its services.
async fn read_status(notes: &mut Lines<BufReader<RecvStream>>) -> Result<PauseStatus, UpdateError> {
    let line = notes.next_line().await.map_err(|error| error.to_string())?;
    let line = line.ok_or_else(|| "the connection was closed".to_owned())?;
    match serde_json::from_str(&line).map_err(|error| error.to_string())? {
        PauseStatus::Failed(reason) => Err(UpdateError::NoPause(reason)),
        note => Ok(note),
    }
}
