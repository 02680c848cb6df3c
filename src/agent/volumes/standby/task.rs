//! Keeps the standby copies of this host up to date, and removes what is no longer needed.
//!
//! Most data is transferred while services run. They are paused only for the last changes. An update that fails leaves
//! the last copy as it is.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use muster_sync::{Journal, Pass, Progress};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::time::{Instant, MissedTickBehavior};

use super::takeover::{self, remove_copy};
use crate::cluster::Cluster;
use crate::rpc::{PauseStatus, StreamHeader, encode};
use muster_doctor::space_of;
use muster_logic::core::{Core, Event, StandbyEvent};
use muster_logic::volumes::standby::work::{Former, Order, Work, work};
use muster_model::{PullPolicy, StandbyCopy, WallSeconds};
use muster_storage::aside::{Reason, set_aside, set_folder_aside};
use muster_storage::copies::{CopyLocation, KEY, blocking, name_of};
use muster_swarm::RecvStream;

/// How often this host checks what it has to do.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Longest pause after an update that failed.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Once a pass has copied less than this, services can be paused, because little is left to copy.
const FINAL_PASS_THRESHOLD: u64 = 16_000_000;
/// Maximum number of passes while services run.
const PASSES_MAX: usize = 5;
/// Number of attempts to copy the last changes while services are paused.
const ATTEMPTS: usize = 3;

/// A journal that a thread writes.
type SharedJournal = Arc<Mutex<Journal>>;

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    // An earlier agent may have died while services were paused.
    cluster.resume().await;
    let mut ticker = tokio::time::interval(POLL_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut rounds = FuturesUnordered::new();
    // When each copy is due; `None` while it is updated.
    let mut due: BTreeMap<String, Option<Instant>> = BTreeMap::new();
    let mut is_recovered = false;
    loop {
        // Both branches are cancel-safe.
        let result = tokio::select! {
            _ = ticker.tick() => None,
            Some(ended) = rounds.next(), if !rounds.is_empty() => Some(ended),
        };
        if let Some((name, next)) = result {
            due.insert(name, Some(next));
            continue;
        }
        if !is_recovered {
            let recovered = cluster.recover_copies().await;
            is_recovered = recovered.inspect_err(|error| log(error)).is_ok();
            continue;
        }
        let now = cluster.core.now().wall;
        let Ok(found) = cluster.core.query(move |core: &Core| work(&core.view(), now)).await else {
            return;
        };
        let Work { orders, unneeded, orphaned, former, takeovers } = found;
        for (app, promotion) in
            takeovers.iter().filter(|(_, promotion)| due.get(&promotion.copy) != Some(&None))
        {
            let agent = (&*cluster.mover, &cluster.core, &cluster.observer);
            if let Err(failure) = takeover::complete(&cluster.storage, agent, app, promotion).await
            {
                log(&failure.reason);
            }
            cluster.observer.observe().await;
        }
        for name in orphaned.iter().filter(|name| due.get(*name) != Some(&None)) {
            if let Err(reason) = cluster.set_copy_aside(name).await {
                log(&reason);
            }
        }
        for name in unneeded.iter().filter(|name| due.get(*name) != Some(&None)) {
            if let Err(reason) = cluster.drop_copy(name).await {
                log(&reason);
            }
        }
        for one in former {
            if let Err(reason) = cluster.retire_volume(one).await {
                log(&reason);
            }
        }
        for order in orders {
            let next = due.entry(order.name.clone()).or_insert_with(|| Some(Instant::now()));
            if next.is_some_and(|next| next <= Instant::now()) {
                *next = None;
                rounds.push(round(Arc::clone(&cluster), order));
            }
        }
    }
}

fn log(reason: &str) {
    tracing::info!(reason, "cannot clean up standby copies yet");
}

/// Updates a copy. Returns its name and when it is due again.
async fn round(cluster: Arc<Cluster>, order: Order) -> (String, Instant) {
    let start = Instant::now();
    let (updated, ()) = tokio::join!(cluster.update_copy(&order), cluster.fetch_images(&order));
    let pause = match updated {
        Ok(()) => order.every,
        Err(reason) => {
            tracing::warn!(copy = order.name, reason, "cannot update a standby copy");
            order.every.min(BACKOFF_MAX)
        }
    };
    (order.name, start + pause)
}

impl Cluster {
    /// Fetches the images that a takeover needs. One that was built from the project may only be on the other host.
    async fn fetch_images(&self, order: &Order) {
        for image in &order.images {
            if let Err(reason) = self.fetch_image(image, PullPolicy::Never).await {
                tracing::warn!(
                    copy = order.name,
                    image,
                    reason,
                    "cannot fetch an image for a standby copy"
                );
            }
        }
    }

    /// Reports copies that were completed just before the last agent ended.
    async fn recover_copies(&self) -> Result<(), String> {
        let storage = &self.storage;
        let volumes = storage.volumes().await.map_err(|error| error.sentence())?;
        let copies = volumes.iter().filter(|volume| volume.key == KEY);
        for name in copies.filter_map(|volume| name_of(&volume.name)) {
            let Some(location) = CopyLocation::find(storage, name).await? else { continue };
            let Some(copy) = location.complete().await? else { continue };
            let is_there = copy.volumes.iter().any(|volume| location.root.join(volume).is_dir());
            if is_there {
                self.commit(StandbyEvent::Copied(name.to_owned(), copy)).await?;
            } else {
                // It has taken over.
                remove_copy(storage, name).await.map_err(|failure| failure.reason)?;
            }
        }
        Ok(())
    }

    async fn commit(&self, event: StandbyEvent) -> Result<(), String> {
        let noted = self.core.commit(Event::Standby(Box::new(event))).await;
        noted.map_err(|error| error.message)
    }

    async fn drop_copy(&self, name: &str) -> Result<(), String> {
        let _guard = self.mover.try_lock(name).map_err(|failure| failure.reason)?;
        remove_copy(&self.storage, name).await.map_err(|failure| failure.reason)?;
        self.commit(StandbyEvent::Removed(name.to_owned())).await
    }

    /// Keeps the data of a copy whose original is lost, and makes way for a copy of the new volumes.
    async fn set_copy_aside(&self, name: &str) -> Result<(), String> {
        let (storage, now) = (&self.storage, self.core.now().wall);
        let guard = self.mover.try_lock(name).map_err(|failure| failure.reason)?;
        if let Some(location) = CopyLocation::find(storage, name).await? {
            for volume in location.complete().await?.iter().flat_map(|copy| &copy.volumes) {
                let data = (volume.as_str(), location.root.join(volume));
                let aside = set_folder_aside(storage, data, Reason::HostLost, now).await;
                aside.map_err(|failure| failure.reason)?;
            }
        }
        drop(guard);
        self.drop_copy(name).await?;
        self.observer.observe().await;
        Ok(())
    }

    /// Puts aside a volume that has continued on another host.
    async fn retire_volume(&self, Former { spec, number, at }: Former) -> Result<(), String> {
        let _guard = self.mover.try_lock(&spec.name).map_err(|failure| failure.reason)?;
        let aside = set_aside(&self.storage, &spec.name, Reason::Superseded, at).await;
        aside.map_err(|failure| failure.reason)?;
        self.commit(StandbyEvent::TookOver([spec.name].into(), number)).await?;
        self.observer.observe().await;
        Ok(())
    }

    #[tracing::instrument(name = "volume", skip_all, fields(id = ?order.volumes))]
    async fn update_copy(&self, order: &Order) -> Result<(), String> {
        let _guard = self.mover.try_lock(&order.name).map_err(|failure| failure.reason)?;
        let location = CopyLocation::create(&self.storage, order.app.as_str(), &order.name).await?;
        if location.complete().await?.is_none() {
            self.initial_copy(order, &location).await?;
        }
        let at = location.clone();
        let journal = blocking(move || Journal::begin(&at.root, &at.journal)).await?;
        let journal = Arc::new(Mutex::new(journal));
        let mut sent = 0;
        for _ in 0..PASSES_MAX {
            let passed = self.pass(order, &journal, Pass::Early).await?;
            sent += received(&passed);
            if received(&passed) < FINAL_PASS_THRESHOLD {
                break;
            }
        }
        let (mut attempts, start) = (1, Instant::now());
        let (at, paused_ms, last) = loop {
            match self.final_pass(order, &journal).await {
                Ok(found) => break found,
                Err(reason) if attempts == ATTEMPTS => return Err(reason),
                Err(reason) => tracing::info!(copy = order.name, reason, "trying again"),
            }
            attempts += 1;
        };
        let copy = StandbyCopy {
            volumes: order.volumes.clone(),
            from: order.from.clone(),
            at,
            number: order.number,
            size: last.total.load(Ordering::Relaxed),
            sent: sent + received(&last),
            paused_ms,
        };
        let note = serde_json::to_string(&copy).map_err(|error| error.to_string())?;
        let journal = Arc::into_inner(journal).ok_or("bug: the journal is still in use")?;
        let journal = journal.into_inner().unwrap_or_else(PoisonError::into_inner);
        let write = move || {
            // Afterwards, it has to be applied, even to a full disk.
            let space = space_of(&location.root);
            if space.is_some_and(|space| space.free < journal.size()) {
                return Err(std::io::ErrorKind::StorageFull.into());
            }
            journal.commit(&note)?;
            muster_sync::apply(&location.root, &location.journal).map(drop)
        };
        blocking(write).await?;
        let (sent, took) = (copy.sent, start.elapsed().as_millis());
        tracing::info!(copy = order.name, sent, paused_ms, took, "updated a standby copy");
        self.commit(StandbyEvent::Copied(order.name.clone(), copy)).await
    }

    /// Copies everything while services run. The copy is not complete afterwards.
    async fn initial_copy(&self, order: &Order, location: &CopyLocation) -> Result<(), String> {
        let from = (order.from.clone(), order.address);
        for _ in 0..PASSES_MAX {
            let copied = Arc::new(Progress::default());
            for volume in &order.volumes {
                let folder = location.root.join(volume);
                let created = tokio::fs::create_dir_all(&folder).await;
                created.map_err(|error| error.to_string())?;
                let copy = self.mover.copy((volume.as_str(), folder), &from, Pass::Early, &copied);
                copy.await.map_err(|failure| failure.reason)?;
            }
            if received(&copied) < FINAL_PASS_THRESHOLD {
                break;
            }
        }
        Ok(())
    }

    /// Receives the changes of all volumes into the journal.
    async fn pass(
        &self,
        order: &Order,
        journal: &SharedJournal,
        pass: Pass,
    ) -> Result<Arc<Progress>, String> {
        let progress = Arc::new(Progress::default());
        let host = (order.from.clone(), order.address);
        for volume in &order.volumes {
            let opened = self.mover.open(volume, &host, Pass::Early).await;
            let link = opened.map_err(|failure| failure.reason)?;
            let (journal, copied) = (Arc::clone(journal), Arc::clone(&progress));
            let part = volume.clone();
            let receive = move || {
                let mut journal = journal.lock().unwrap_or_else(PoisonError::into_inner);
                journal.receive(&part, pass, link, &copied)
            };
            blocking(receive).await?;
        }
        Ok(progress)
    }

    /// Copies the last changes while services are paused. Returns the time of the copy, how long they were paused in
    /// milliseconds, and what was copied.
    async fn final_pass(
        &self,
        order: &Order,
        journal: &SharedJournal,
    ) -> Result<(WallSeconds, u64, Arc<Progress>), String> {
        let restarted = Arc::clone(journal);
        let restart = move || restarted.lock().unwrap_or_else(PoisonError::into_inner).restart();
        blocking(restart).await?;
        let header = encode(&StreamHeader::Pause { volumes: order.volumes.clone() });
        let opened = self.transport.open(&order.from, order.address, header).await;
        let (mut send, receive) = opened.map_err(|error| error.to_string())?;
        let mut notes = BufReader::new(receive).lines();
        let PauseStatus::Since(at) = read_status(&mut notes).await? else {
            return Err("unexpected response".to_owned());
        };
        // If this fails, the other host notices the end of the stream.
        let progress = self.pass(order, journal, Pass::Last).await?;
        send.shutdown().await.map_err(|error| error.to_string())?;
        match read_status(&mut notes).await? {
            PauseStatus::Over { millis } => Ok((at, millis, progress)),
            PauseStatus::Since(_) | PauseStatus::Failed(_) => Err("unexpected response".to_owned()),
        }
    }
}

fn received(progress: &Progress) -> u64 {
    progress.received.load(Ordering::Relaxed)
}

/// Reads what the other host says about its services.
async fn read_status(notes: &mut Lines<BufReader<RecvStream>>) -> Result<PauseStatus, String> {
    let line = notes.next_line().await.map_err(|error| error.to_string())?;
    let line = line.ok_or("the connection was closed")?;
    match serde_json::from_str(&line).map_err(|error| error.to_string())? {
        PauseStatus::Failed(reason) => Err(format!("cannot pause its services: {reason}")),
        note => Ok(note),
    }
}
