//! One update of a standby copy on this host.
//!
//! Most data is transferred while services run. They are paused only for the last changes, and not at all if there are
//! none. An update that fails leaves the last copy as it is.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use muster_sync::{Journal, Pass, Position, Progress};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::time::Instant;
use tokio_util::io::SyncIoBridge;

use crate::cluster::Cluster;
use crate::rpc::{PauseStatus, StreamHeader, encode};
use crate::volumes::commit;
use muster_logic::core::StandbyEvent;
use muster_logic::volumes::standby::work::Order;
use muster_model::{Liveness, StandbyCopy, WallSeconds};
use muster_storage::aside::{Reason, set_folder_aside};
use muster_storage::copies::{CopyLocation, blocking};
use muster_swarm::{RecvStream, SendStream};

/// Once a pass has copied less than this, services can be paused, because little is left to copy.
const FINAL_PASS_THRESHOLD: u64 = 16_000_000;
/// Maximum number of passes while services run.
const PASSES_MAX: usize = 5;
/// Number of attempts to copy the last changes while services are paused.
const ATTEMPTS: usize = 3;
/// Start of the errors that cast no doubt on the copy.
pub(super) const PAUSE_FAILED: &str = "cannot pause its services";

type Session = muster_sync::Session<SyncIoBridge<RecvStream>, SyncIoBridge<SendStream>>;

/// The positions of the parts of a copy. They apply while it has this state on the disk.
pub(super) type Baseline = (StandbyCopy, Vec<Position>);

struct Update<'u> {
    cluster: &'u Cluster,
    order: &'u Order,
    location: CopyLocation,
    /// `None` until there are changes.
    journal: Option<Journal>,
    /// `None` if the other host is too old for it.
    session: Option<Session>,
    /// The result so far.
    copy: StandbyCopy,
}

/// Updates a copy, and reports it. Returns the baseline for the next update, and the time of the data.
#[tracing::instrument(name = "volume", skip_all, fields(id = ?order.volumes))]
pub(super) async fn run(
    cluster: &Cluster,
    order: &Order,
    baseline: Option<Baseline>,
) -> Result<(Baseline, Instant), String> {
    let (storage, start) = (&cluster.storage, Instant::now());
    let _guard = cluster.mover.try_lock(&order.name).map_err(|failure| failure.reason)?;
    let location = CopyLocation::create(storage, order.app.as_str(), &order.name).await?;
    let mut stored = location.prepare().await?;
    for volume in &order.leftovers {
        let (part, now) = ((volume.as_str(), location.part(volume)), cluster.core.now().wall);
        let aside = set_folder_aside(storage, part, Reason::AppDown, now).await;
        aside.map_err(|failure| failure.reason)?;
        stored = location.prepare().await?;
    }
    cluster.report_copy(&order.name, stored.clone()).await?;
    let Order { volumes, from, number, .. } = order.clone();
    let copy =
        StandbyCopy { volumes, from, number, at: WallSeconds(0), size: 0, sent: 0, paused_ms: 0 };
    let mut update = Update { cluster, order, location, journal: None, session: None, copy };
    let mut positions = update.create_parts(stored.as_ref()).await?;
    let stored = stored.filter(|old| {
        (&old.volumes, &old.from, old.number) == (&order.volumes, &order.from, number)
    });
    if let Some((_, known)) = baseline.filter(|(state, _)| Some(state) == stored.as_ref()) {
        positions = known;
    }
    let (baseline, taken) = update.transfer(stored, positions).await?;
    let Update { mut copy, location, .. } = update;
    copy.size = copy.size.max(baseline.1.iter().map(|position| position.size).sum());
    let (sent, paused_ms, took) = (copy.sent, copy.paused_ms, start.elapsed().as_millis());
    let full_scan = baseline.1.iter().find_map(|position| position.unwatched.as_deref());
    tracing::info!(copy = order.name, sent, paused_ms, took, full_scan, "updated a standby copy");
    commit(&cluster.core, StandbyEvent::Copied(order.name.clone(), copy)).await?;
    location.retain_folders(storage, &order.volumes).await?;
    Ok((baseline, taken))
}

impl Update<'_> {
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
    ) -> Result<(Baseline, Instant), String> {
        let mut attempts = 1;
        let taken = loop {
            let (send, receive) =
                self.open(StreamHeader::Changes { volumes: self.order.volumes.clone() }).await?;
            let (link, known) =
                ((SyncIoBridge::new(receive), SyncIoBridge::new(send)), positions.clone());
            self.session = blocking(move || Session::open(link, known)).await?;
            let checked = Instant::now();
            let is_current = self.early_passes(stored.is_some()).await?;
            if let Some(session) = &self.session {
                positions.clone_from(&session.positions);
                if let Some(stored) = stored.as_ref().filter(|_| is_current) {
                    self.copy.at = WallSeconds(session.checked_at());
                    return Ok(((stored.clone(), positions), checked));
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
            tracing::info!(copy = self.order.name, reason, "trying again");
            attempts += 1;
        };
        let size = self.copy.size.max(positions.iter().map(|position| position.size).sum());
        let stored = StandbyCopy { size, ..self.copy.clone() };
        let journal = self.journal.take().ok_or("bug: there is no journal")?;
        let (location, state, session) =
            (self.location.clone(), stored.clone(), self.session.take());
        let apply = move || location.apply(journal, &state);
        let finish = move || match session {
            Some(session) => session.finish(apply),
            None => apply().map(|()| positions),
        };
        Ok(((stored, blocking(finish).await?), taken))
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
    async fn final_pass(&mut self) -> Result<(), String> {
        self.with_journal(Journal::restart).await?;
        let (mut send, receive) =
            self.open(StreamHeader::Pause { volumes: self.order.volumes.clone() }).await?;
        let mut notes = BufReader::new(receive).lines();
        let PauseStatus::Since(at) = read_status(&mut notes).await? else {
            return Err("unexpected response".to_owned());
        };
        // If these fail, the other host notices the end of the stream.
        self.check(Pass::Last).await?;
        let is_captured = self.session.as_ref().is_some_and(Session::is_captured);
        if !is_captured {
            self.pass(Pass::Last).await?;
        }
        send.shutdown().await.map_err(|error| error.to_string())?;
        let PauseStatus::Over { millis } = read_status(&mut notes).await? else {
            return Err("unexpected response".to_owned());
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
async fn read_status(notes: &mut Lines<BufReader<RecvStream>>) -> Result<PauseStatus, String> {
    let line = notes.next_line().await.map_err(|error| error.to_string())?;
    let line = line.ok_or("the connection was closed")?;
    match serde_json::from_str(&line).map_err(|error| error.to_string())? {
        PauseStatus::Failed(reason) => Err(format!("{PAUSE_FAILED}: {reason}")),
        note => Ok(note),
    }
}
