//! Transfers the files for one [update](muster_data_steps::update) of a standby copy on this host.
//!
//! Most data is transferred while services run. They are paused only for the last changes, and not at all if there are
//! none.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use muster_sync::{Journal, Mark, Pass, Position, Progress, record_checksums};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::time::Instant;
use tokio_util::io::SyncIoBridge;

use crate::cluster::Cluster;
use crate::rpc::{PauseStatus, StreamHeader, encode};
use muster_data_steps::update::{self, Fetched, Transfer};
use muster_logic::volumes::standby::work::Order;
use muster_model::{Failure, Liveness, StandbyCopy, WallSeconds};
use muster_storage::aside;
use muster_storage::copies::{CopyLocation, blocking};
use muster_storage::logs::LogEnds;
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
    /// The result of the last update.
    baseline: Option<&'u Baseline>,
    /// `None` until there are changes.
    journal: Option<Journal>,
    /// `None` if the other host is too old for it.
    session: Option<Session>,
    /// The parts as they were when the update began.
    marks: Vec<(PathBuf, Mark)>,
    /// The logs as they were when the update began.
    log_ends: LogEnds,
    positions: Vec<Position>,
    /// The result so far.
    copy: StandbyCopy,
    /// The state on the disk, once that is up to date.
    stored: Option<StandbyCopy>,
    started: Instant,
    /// The time of the fetched data.
    taken: Instant,
}

/// Updates a copy, and reports it. Returns the baseline for the next update, and the time of the data.
#[tracing::instrument(name = "volume", skip_all, fields(id = ?order.volumes))]
pub(super) async fn run(
    cluster: &Cluster,
    order: &Order,
    baseline: Option<Baseline>,
) -> Result<(Baseline, Instant), UpdateError> {
    let open = || Update::open(cluster, order, baseline.as_ref());
    let Update { stored, positions, copy, taken, .. } =
        update::run(&cluster.local_host(), order, open).await?;
    Ok(((stored.unwrap_or(copy), positions), taken))
}

impl Transfer for Update<'_> {
    type Error = UpdateError;

    async fn prepare(&mut self) -> Result<Option<StandbyCopy>, UpdateError> {
        Ok(self.location.prepare().await?)
    }

    async fn fetch(&mut self, stored: Option<&StandbyCopy>) -> Result<Fetched, UpdateError> {
        let location = self.location.clone();
        self.log_ends = blocking(move || location.log_ends()).await?;
        self.positions = self.create_parts(stored).await?;
        let applies = |(state, _): &&Baseline| Some(state) == stored && self.has_same_source(state);
        if let Some((_, known)) = self.baseline.filter(applies) {
            self.positions.clone_from(known);
        }
        self.collect_changes(stored).await?;
        Ok(Fetched { copy: self.copy.clone(), has_changes: self.stored.is_none() })
    }

    async fn empties(&mut self, volume: &str) -> Result<bool, UpdateError> {
        let part = self.location.part(volume);
        Ok(self.with_journal(move |journal| journal.empties(&part)).await?)
    }

    async fn is_scratch(&mut self, volume: &str) -> Result<bool, UpdateError> {
        Ok(aside::is_scratch(&self.cluster.storage, volume, self.location.part(volume)).await?)
    }

    async fn apply(&mut self, copy: &mut StandbyCopy) -> Result<(), UpdateError> {
        if self.stored.is_none() {
            self.apply_journal(StandbyCopy { size: self.size(), ..copy.clone() }).await?;
        }
        let CopyLocation { root, journal, .. } = self.location.clone();
        let mut positions = std::mem::take(&mut self.positions);
        let record = move || record_checksums(&root, &journal, &mut positions).map(|()| positions);
        self.positions = blocking(record).await?;
        copy.size = self.size();
        let (name, sent, paused_ms) = (&self.order.name, copy.sent, copy.paused_ms);
        let took = self.started.elapsed().as_millis();
        let full_scan = self.positions.iter().find_map(|position| position.unwatched.as_deref());
        tracing::info!(copy = name, sent, paused_ms, took, full_scan, "updated a standby copy");
        Ok(())
    }

    async fn clean_up(&mut self, copy: StandbyCopy) -> Result<(), UpdateError> {
        self.location.retain_folders(&self.cluster.storage, &self.order.volumes).await?;
        let (location, ends) = (self.location.clone(), std::mem::take(&mut self.log_ends));
        let active = self.cluster.sync.active_logs();
        Ok(blocking(move || location.prune_logs(&copy, &ends, &active)).await?)
    }
}

impl<'u> Update<'u> {
    async fn open(
        cluster: &'u Cluster,
        order: &'u Order,
        baseline: Option<&'u Baseline>,
    ) -> Result<Self, UpdateError> {
        let (storage, started) = (&cluster.storage, Instant::now());
        let location = CopyLocation::create(storage, order.app.as_str(), &order.name).await?;
        location.check_disks(storage, &order.volumes).await?;
        Ok(Self {
            cluster,
            order,
            location,
            baseline,
            journal: None,
            session: None,
            marks: Vec::new(),
            log_ends: LogEnds::default(),
            positions: Vec::new(),
            copy: order.copy_at(WallSeconds(0)),
            stored: None,
            started,
            taken: started,
        })
    }

    fn size(&self) -> u64 {
        self.copy.size.max(self.positions.iter().map(|position| position.size).sum())
    }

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

    /// Receives the changes into the journal, or finds that the stored copy needs none.
    async fn collect_changes(&mut self, stored: Option<&StandbyCopy>) -> Result<(), UpdateError> {
        // Other logs have to be noted on the disk, even if no file has changed.
        let complete = stored.filter(|it| self.has_same_source(it) && it.logs == self.order.logs);
        let mut attempts = 1;
        loop {
            let header = StreamHeader::Changes { volumes: self.order.volumes.clone() };
            let (send, receive) = self.connect(header).await?;
            let (link, known) =
                ((SyncIoBridge::new(receive), SyncIoBridge::new(send)), self.positions.clone());
            self.session = blocking(move || Session::open(link, known)).await?;
            self.taken = Instant::now();
            let is_current = self.early_passes(complete.is_some()).await?;
            self.check_room().await?;
            if let Some(session) = &self.session {
                self.positions.clone_from(&session.positions);
                if let Some(stored) = complete.filter(|_| is_current) {
                    self.copy.at = WallSeconds(session.checked_at());
                    self.copy.ids.clone_from(&stored.ids);
                    (self.stored, self.session) = (Some(stored.clone()), None);
                    return Ok(());
                }
            }
            self.taken = Instant::now();
            let Err(reason) = self.final_pass().await else { return Ok(self.check_room().await?) };
            // A takeover from a host that has failed waits for this update to end.
            let from = self.order.from.clone();
            let liveness = self.cluster.core.query(move |core| core.view().liveness(&from)).await;
            if attempts == ATTEMPTS || !matches!(liveness, Ok(Liveness::Alive)) {
                return Err(reason);
            }
            tracing::info!(copy = self.order.name, %reason, "trying again");
            attempts += 1;
        }
    }

    async fn apply_journal(&mut self, state: StandbyCopy) -> Result<(), String> {
        let journal = self.journal.take().ok_or("bug: there is no journal")?;
        let (location, marks) = (self.location.clone(), std::mem::take(&mut self.marks));
        let unknown = marks.iter().map(|(part, _)| Position::new(part.clone())).collect();
        let (next, session) = (state.clone(), self.session.take());
        let apply = move || location.apply(journal, &next, &marks);
        let finish = move || match session {
            Some(session) => session.finish(apply),
            None => apply().map(|()| unknown),
        };
        (self.positions, self.stored) = (blocking(finish).await?, Some(state));
        Ok(())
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
        let (mut send, receive) = self.connect(header).await?;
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

    async fn connect(&mut self, header: StreamHeader) -> Result<(SendStream, RecvStream), String> {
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
