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
use muster_data_steps::round::{Round, log};
use muster_data_steps::{Host, copies, damage};
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::volumes::standby::work::Order;
use muster_model::{Failure, HostId, Integrity, PullPolicy, StandbyCopy};
use muster_storage::copies::{CopyLocation, blocking};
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
            Err(failure) => log(Err(failure)),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let (host, mut tasks) = (cluster.local_host(), FuturesUnordered::new());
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
            Some(ended) = tasks.next(), if !tasks.is_empty() => Some(ended),
        };
        if let Some(ended) = ended {
            let Ok(Some((name, schedule))) = ended else { return };
            schedules.insert(name, schedule);
            continue;
        }
        polled = Instant::now();
        let is_idle = |name: &str| schedules.get(name).is_none_or(|schedule| !schedule.is_running);
        let now = cluster.core.now().wall;
        let Ok(round) = host.query(move |core| Round::read(core, now)).await else { return };
        let names: BTreeSet<_> = round.records.keys().chain(locations.keys()).cloned().collect();
        has_work = round.needs_cleanup() || !names.is_empty() || !round.work.orders.is_empty();
        for name in names.iter().filter(|name| is_idle(name)) {
            log(cluster.refresh_record(name, round.records.get(name), &mut locations).await);
        }
        round.clean_up(&host, is_idle).await;
        for order in round.work.orders {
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
                tasks.push(spawn(update(Arc::clone(&cluster), order, schedule.begin()).boxed()));
            } else if positions.any(Position::is_check_due) {
                tasks
                    .push(spawn(check(Arc::clone(&cluster), order.name, schedule.begin()).boxed()));
            }
        }
        for name in round.to_verify {
            let schedule = schedules.entry(name.clone()).or_default();
            if !schedule.is_running && schedule.next_verification.is_none_or(|at| at <= polled) {
                tasks.push(spawn(verify(Arc::clone(&cluster), name, schedule.begin()).boxed()));
            }
        }
    }
}

/// Updates a copy. Returns its name and when it is due again.
async fn update(cluster: Arc<Cluster>, order: Order, last: Schedule) -> (String, Schedule) {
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
    let damaged = StandbyEvent::Verified(name.clone(), Integrity::Damaged);
    log(cluster.local_host().report(damaged).await);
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

    /// Completes what the last agent left unfinished. Returns the complete copies.
    async fn recover_copies(&self) -> Result<BTreeMap<String, CopyLocation>, Failure> {
        let mut locations = BTreeMap::new();
        for name in copies::recover(&self.local_host()).await? {
            locations.extend(CopyLocation::find(&self.storage, &name).await?.map(|it| (name, it)));
        }
        Ok(locations)
    }

    /// Corrects the record of a copy. Uses the cached location first, so that Docker is only asked after a change.
    async fn refresh_record(
        &self,
        name: &str,
        record: Option<&StandbyCopy>,
        locations: &mut BTreeMap<String, CopyLocation>,
    ) -> Result<(), Failure> {
        if let Some(location) = locations.get(name)
            && copies::matches_record(location.present().await?.as_ref(), record)
            && tokio::fs::try_exists(&location.root).await.unwrap_or(false)
        {
            return Ok(());
        }
        copies::refresh(&self.local_host(), name).await?;
        match CopyLocation::find(&self.storage, name).await? {
            Some(location) => locations.insert(name.to_owned(), location),
            None => locations.remove(name),
        };
        Ok(())
    }

    /// Reports that the updates of a copy keep failing, so that another host is tried, or that they no longer do.
    async fn report_stall(&self, name: &str, reason: Option<String>) {
        let key = name.to_owned();
        let is_reported = move |core: &Core| {
            core.state().standbys_of(core.me()).is_some_and(|own| own.stalled.contains_key(&key))
        };
        let host = self.local_host();
        if host.query(is_reported).await == Ok(reason.is_none()) {
            log(host.report(StandbyEvent::Stalled(name.to_owned(), reason)).await);
        }
    }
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
