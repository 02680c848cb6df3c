//! Reads a log back while it is being received, as a takeover would. The receiver never does, so it would keep
//! confirming commits after its files have been deleted, replaced or overwritten.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::shared::lock;
use crate::cluster::Cluster;
use muster_logic::volumes::standby::sync::Incoming;
use muster_storage::copies::{CopyLocation, blocking};

/// Shortest pause between two passes.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The pause after a pass, as a multiple of its duration, so that a long log does not slow commits down.
const PAUSE_FACTOR: u32 = 20;

/// Runs until a copy and its log can no longer restore every confirmed commit, and returns why.
pub(super) async fn run(
    cluster: &Cluster,
    (copy, location): (&str, &CopyLocation),
    order: &Incoming,
    confirmed: &AtomicU64,
) -> String {
    loop {
        let started = Instant::now();
        let result = verify(location, order, confirmed).await;
        let pause = PAUSE_MIN.max(started.elapsed() * PAUSE_FACTOR);
        if result.is_ok() {
            sleep(pause).await;
        // An update may have been rewriting the copy, so only a failure under the copy's lock counts.
        } else if let Ok(_guard) = cluster.mover.lock(copy, pause).await
            && let Err(reason) = verify(location, order, confirmed).await
        {
            lock(&cluster.sync.suspect).insert(copy.to_owned());
            return reason;
        }
    }
}

async fn verify(
    location: &CopyLocation,
    order: &Incoming,
    confirmed: &AtomicU64,
) -> Result<(), String> {
    let unreadable = |error| format!("cannot read the log: {error}");
    let copy = location.present().await.map_err(unreadable)?.filter(|copy| copy.from == order.from);
    let mut logs = copy.into_iter().flat_map(|copy| copy.logs.into_values());
    // Nothing depends on the log until a copy has been taken for it.
    let Some(log) = logs.find(|log| log.session == order.session.id) else { return Ok(()) };
    let (location, from) = (location.clone(), order.from.clone());
    let confirmed = confirmed.load(Ordering::SeqCst);
    let problem = blocking(move || location.check_live_log(&from, &log, confirmed)).await;
    problem.map_err(unreadable)?.map_or(Ok(()), Err)
}
