//! Keeps the standby copies of this host up to date, and removes what is no longer needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep_until};

use super::update::{self, Baseline, UpdateError};
use crate::cluster::Cluster;
use crate::volumes::send;
use muster_data_steps::{Host, damage, fallback, retire, takeover};
use muster_logic::core::{Core, Event, StandbyEvent};
use muster_logic::volumes::standby::damage::copies_to_verify;
use muster_logic::volumes::standby::is_chosen;
use muster_logic::volumes::standby::work::{Order, Work, work};
use muster_model::{HostId, Integrity, PullPolicy, StandbyCopy};
use muster_storage::copies::{CopyLocation, KEY, blocking, name_of};
use muster_sync::Position;

/// How often this host checks what it has to do.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Longest pause after an update that failed.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The pause after a verification, as a multiple of its duration.
const VERIFICATION_PAUSE_FACTOR: u32 = 20;

/// Carried from one update of a copy to the next.
#[derive(Default)]
struct Schedule {
    is_running: bool,
    due: Option<Instant>,
    /// Duration of an update: the longest of the recent updates.
    usual: Duration,
    baseline: Option<Baseline>,
    /// Since when updates have been failing, other than because services could not be paused.
    failing_since: Option<Instant>,
    /// Source of the last update. A change triggers an immediate update, because the existing copy can no longer take
    /// over.
    source: Option<Source>,
    next_verification: Option<Instant>,
}

impl Schedule {
    /// Marks the copy as busy, and returns the schedule for its task to update.
    fn begin(&mut self) -> Self {
        std::mem::replace(self, Self { is_running: true, ..Self::default() })
    }

    /// Schedules an immediate update with a full scan.
    fn compare_all_files(&mut self) {
        (self.due, self.baseline) = (None, None);
    }
}

/// Identifies what is copied: the volumes, their host, their takeover number, and the sessions whose logs continue it.
type Source = (BTreeSet<String>, HostId, u64, Vec<u64>);

fn source_of(order: &Order) -> Source {
    let sessions = order.logs.values().map(|log| log.session).collect();
    (order.volumes.clone(), order.from.clone(), order.number, sessions)
}

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    // An earlier agent may have died while services were paused.
    cluster.resume().await;
    cluster.supervisor.spawn_until_stop("volume changes", send::watch());
    let mut locations = loop {
        match cluster.recover_copies().await {
            Ok(found) => break found,
            Err(reason) => log(&reason),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let (host, mut rounds) = (cluster.local_host(), FuturesUnordered::new());
    let mut schedules: BTreeMap<String, Schedule> = BTreeMap::new();
    // Each copy has a task of its own, so that other work never prolongs a pause.
    let spawn = |task: BoxFuture<'static, (String, Schedule)>| {
        let stop = cluster.supervisor.stop_token().clone();
        cluster.supervisor.spawn("standby copy", stop.run_until_cancelled_owned(task))
    };
    let (mut polled, mut has_work) = (Instant::now(), true);
    loop {
        let due =
            schedules.values().filter_map(|schedule| schedule.due).filter(|due| *due > polled);
        let next = due.fold(polled + POLL_INTERVAL, Instant::min);
        // Both branches are cancel-safe.
        let ended = tokio::select! {
            () = sleep_until(next), if has_work => None,
            () = cluster.core.pause(POLL_INTERVAL), if !has_work => None,
            Some(ended) = rounds.next(), if !rounds.is_empty() => Some(ended),
        };
        if let Some(ended) = ended {
            let Ok(Some((name, schedule))) = ended else { return };
            schedules.insert(name, schedule);
            continue;
        }
        polled = Instant::now();
        let is_idle =
            |name: &String| schedules.get(name).is_none_or(|schedule| !schedule.is_running);
        let now = cluster.core.now().wall;
        let read = move |core: &Core| {
            let view = core.view();
            (work(&view, now), copies_to_verify(&view), reported(core), has_fallbacks(core))
        };
        let Ok((found, to_verify, reported, has_fallbacks)) = cluster.core.query(read).await else {
            return;
        };
        let Work { orders, unneeded, orphaned, former, takeovers } = found;
        let names: BTreeSet<_> = reported.keys().chain(locations.keys()).cloned().collect();
        has_work = has_fallbacks
            || !(names.is_empty()
                && orders.is_empty()
                && former.is_empty()
                && takeovers.is_empty());
        for name in names.iter().filter(|name| is_idle(name)) {
            if let Err(reason) =
                cluster.refresh_record(name, reported.get(name), &mut locations).await
            {
                log(&reason);
            }
        }
        if has_fallbacks && let Err(failure) = fallback::withdraw_emptied(&host).await {
            log(&failure.reason);
        }
        for (app, promotion) in takeovers.iter().filter(|(_, promotion)| is_idle(&promotion.copy)) {
            if let Err(failure) = takeover::complete(&host, app, promotion).await {
                tracing::warn!(%app, reason = failure.reason, "cannot complete a failover yet");
            }
            cluster.observer.observe().await;
        }
        for name in orphaned.iter().filter(|name| is_idle(name)) {
            if let Err(failure) = retire::orphaned_copy(&host, name).await {
                log(&failure.reason);
            }
        }
        for name in unneeded.iter().filter(|name| is_idle(name)) {
            if let Err(failure) = retire::unneeded_copy(&host, name).await {
                log(&failure.reason);
            }
        }
        for one in former {
            if let Err(failure) = retire::former_volume(&host, one).await {
                log(&failure.reason);
            }
        }
        for order in orders {
            let schedule = schedules.entry(order.name.clone()).or_default();
            // The interval may have become shorter.
            let is_due = |due: Instant| due <= Instant::now() || due > Instant::now() + order.every;
            let has_changed = schedule.source != Some(source_of(&order));
            if schedule.is_running {
                continue;
            }
            if cluster.sync.take_suspect_copy(&order.name) {
                schedule.compare_all_files();
            }
            let mut positions = schedule.baseline.iter().flat_map(|(_, positions)| positions);
            if cluster.sync.take_long_log(&order.name)
                || has_changed
                || schedule.due.is_none_or(is_due)
            {
                rounds.push(spawn(round(Arc::clone(&cluster), order, schedule.begin()).boxed()));
            } else if positions.any(Position::is_check_due) {
                rounds
                    .push(spawn(check(Arc::clone(&cluster), order.name, schedule.begin()).boxed()));
            }
        }
        for name in to_verify {
            let schedule = schedules.entry(name.clone()).or_default();
            if !schedule.is_running && schedule.next_verification.is_none_or(|at| at <= polled) {
                rounds.push(spawn(verify(Arc::clone(&cluster), name, schedule.begin()).boxed()));
            }
        }
    }
}

fn reported(core: &Core) -> BTreeMap<String, StandbyCopy> {
    core.state().standbys_of(core.me()).map(|own| own.copies.clone()).unwrap_or_default()
}

fn has_fallbacks(core: &Core) -> bool {
    core.state().standbys_of(core.me()).is_some_and(|own| !own.fallbacks.is_empty())
}

/// Returns true if a plan has made this host continue from a copy.
fn is_promoted(core: &Core, copy: &StandbyCopy) -> bool {
    core.state().plans().flat_map(|plan| &plan.takeovers).any(|(volume, takeover)| {
        copy.volumes.contains(volume) && takeover.host == *core.me() && is_chosen(copy, takeover)
    })
}

fn log(reason: &str) {
    tracing::info!(reason, "cannot clean up standby copies yet");
}

/// Updates a copy. Returns its name and when it is due again.
async fn round(cluster: Arc<Cluster>, order: Order, last: Schedule) -> (String, Schedule) {
    let (start, is_first) = (Instant::now(), last.baseline.is_none());
    let update =
        async { (update::run(&cluster, &order, last.baseline.clone()).await, start.elapsed()) };
    let ((updated, took), ()) = tokio::join!(update, cluster.fetch_images(&order));
    // The first update copies or compares all files.
    let usual = took.min(order.every / if is_first { 4 } else { 1 }).max(last.usual * 3 / 4);
    let retry = start + order.every.min(BACKOFF_MAX);
    if let Err(error) = &updated {
        tracing::warn!(copy = order.name, reason = %error, "cannot update a standby copy");
    }
    let (due, baseline, failing_since) = match updated {
        Ok((baseline, taken)) => {
            cluster.report_stall(&order.name, None).await;
            (taken + delay(order.every, usual), Some(baseline), None)
        }
        Err(UpdateError::NoPause(_)) => (retry, last.baseline, last.failing_since),
        Err(UpdateError::Other(reason)) => {
            // An old failure may be from before this host was last asked for a copy.
            let is_recent = |_: &Instant| last.due.is_some_and(|due| start < due + BACKOFF_MAX);
            let since = last.failing_since.filter(is_recent).unwrap_or_else(Instant::now);
            if since.elapsed() >= order.tolerance {
                cluster.report_stall(&order.name, Some(reason)).await;
            }
            (retry.max(Instant::now()), None, Some(since))
        }
    };
    let (due, source) = (Some(due), Some(source_of(&order)));
    (order.name, Schedule { due, usual, baseline, failing_since, source, ..Schedule::default() })
}

/// Looks for damage to a copy between its updates, which may be hours apart. Returns its name and its schedule.
async fn check(cluster: Arc<Cluster>, name: String, mut schedule: Schedule) -> (String, Schedule) {
    let Some((stored, mut positions)) = schedule.baseline.take() else { return (name, schedule) };
    let intact = blocking(move || {
        let is_damaged = positions.iter_mut().any(|it| it.is_damaged().unwrap_or(true));
        Ok((!is_damaged).then_some(positions))
    });
    if let Ok(Some(positions)) = intact.await {
        return (name, Schedule { baseline: Some((stored, positions)), ..schedule });
    }
    tracing::warn!(copy = name, "a standby copy is damaged; comparing all its files");
    if let Err(reason) =
        cluster.commit(StandbyEvent::Verified(name.clone(), Integrity::Damaged)).await
    {
        log(&reason);
    }
    schedule.compare_all_files();
    (name, schedule)
}

/// Verifies a copy whose source has failed. Returns its name and its schedule.
async fn verify(cluster: Arc<Cluster>, name: String, last: Schedule) -> (String, Schedule) {
    let start = Instant::now();
    if let Err(failure) = damage::verify(&cluster.local_host(), &name).await {
        tracing::warn!(copy = name, reason = failure.reason, "cannot verify a standby copy");
    }
    let next = Instant::now() + start.elapsed() * VERIFICATION_PAUSE_FACTOR;
    (name, Schedule { next_verification: Some(next), ..last })
}

/// Returns the age of a copy at which an update has to start, in order to end before the age reaches `every`. Keeps a
/// tenth in reserve, and leaves services some rest even if updates are too slow to keep up.
fn delay(every: Duration, usual: Duration) -> Duration {
    (every - every / 10).saturating_sub(usual).max(every / 4)
}

impl Cluster {
    /// Fetches the images that a takeover needs. An image that was built from the project may only be on the other
    /// host.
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

    /// Completes the updates that the last agent had committed. Returns the complete copies.
    async fn recover_copies(&self) -> Result<BTreeMap<String, CopyLocation>, String> {
        let (storage, mut locations) = (&self.storage, BTreeMap::new());
        let volumes = storage.volumes().await.map_err(|error| error.sentence())?;
        let copies = volumes.iter().filter(|volume| volume.key == KEY);
        for name in copies.filter_map(|volume| name_of(&volume.name)) {
            let _guard = self.mover.try_lock(name).map_err(|failure| failure.reason)?;
            let Some(location) = CopyLocation::find(storage, name).await? else { continue };
            // One damaged copy must not hold up the other copies.
            let Ok(Some(copy)) = location.complete().await.inspect_err(|error| log(error)) else {
                continue;
            };
            let key = name.to_owned();
            let is_done =
                move |core: &Core| is_promoted(core, &copy) && !reported(core).contains_key(&key);
            let is_done = self.core.query(is_done).await.map_err(|error| error.message)?;
            if is_done && location.present().await == Ok(None) {
                self.local_host().remove_copy(name).await.map_err(|failure| failure.reason)?;
            } else {
                locations.insert(name.to_owned(), location);
            }
        }
        Ok(locations)
    }

    /// Reports only those parts of a copy that are on the disk. Asks Docker only if something has changed.
    async fn refresh_record(
        &self,
        name: &str,
        reported: Option<&StandbyCopy>,
        locations: &mut BTreeMap<String, CopyLocation>,
    ) -> Result<(), String> {
        if let Some(location) = locations.get(name)
            && is_reported(location.present().await?.as_ref(), reported)
            && tokio::fs::try_exists(&location.root).await.unwrap_or(false)
        {
            return Ok(());
        }
        let Ok(_guard) = self.mover.try_lock(name) else { return Ok(()) };
        let Some(location) = CopyLocation::find(&self.storage, name).await? else {
            self.report_copy(name, None).await?;
            locations.remove(name);
            return Ok(());
        };
        let present = location.present().await?;
        locations.insert(name.to_owned(), location);
        // A takeover that was interrupted has renamed some parts, and needs the record to continue.
        if let Some(copy) = reported.cloned()
            && self
                .core
                .query(move |core| is_promoted(core, &copy))
                .await
                .map_err(|error| error.message)?
        {
            return Ok(());
        }
        self.report_copy(name, present).await
    }

    /// Corrects the record of a copy by its state on the disk.
    pub(super) async fn report_copy(
        &self,
        name: &str,
        stored: Option<StandbyCopy>,
    ) -> Result<(), String> {
        let known = self.core.query(reported).await.map_err(|error| error.message)?.remove(name);
        if is_reported(stored.as_ref(), known.as_ref()) {
            return Ok(());
        }
        let volumes = stored.as_ref().map(|copy| &copy.volumes);
        tracing::warn!(copy = name, found = ?volumes, "a standby copy differs from its record");
        match stored {
            Some(copy) => self.commit(StandbyEvent::Copied(name.to_owned(), copy)).await,
            None => self.commit(StandbyEvent::Removed(name.to_owned())).await,
        }
    }

    /// Reports that the updates of a copy keep failing, so that another host is tried, or that they no longer do.
    async fn report_stall(&self, name: &str, reason: Option<String>) {
        let key = name.to_owned();
        let is_reported = move |core: &Core| {
            core.state().standbys_of(core.me()).is_some_and(|own| own.stalled.contains_key(&key))
        };
        if self
            .core
            .query(is_reported)
            .await
            .is_ok_and(|is_reported| is_reported != reason.is_some())
            && let Err(reason) = self.commit(StandbyEvent::Stalled(name.to_owned(), reason)).await
        {
            log(&reason);
        }
    }

    async fn commit(&self, event: StandbyEvent) -> Result<(), String> {
        let noted = self.core.commit(Event::Standby(Box::new(event))).await;
        noted.map_err(|error| error.message)
    }
}

/// Returns true if a record describes a stored copy. Updates without changes only advance the time in the record.
fn is_reported(stored: Option<&StandbyCopy>, reported: Option<&StandbyCopy>) -> bool {
    let key =
        |copy: &StandbyCopy| (copy.volumes.clone(), copy.from.clone(), copy.number, copy.sequence);
    stored.map(key) == reported.map(key)
        && stored.map(|copy| copy.at) <= reported.map(|copy| copy.at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slower_update_starts_earlier() {
        let delays =
            [0, 20, 600].map(|usual| delay(Duration::from_secs(60), Duration::from_secs(usual)));
        assert_eq!(delays, [54, 34, 15].map(Duration::from_secs));
    }
}
