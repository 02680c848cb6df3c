//! One update of a standby copy. An update that fails leaves the last copy as it is, and one that would destroy it sets
//! it aside first. A [`Transfer`] moves the files.

use std::time::Duration;

use crate::copies::correct_record;
use crate::host::{Content, Host, Place};
use muster_logic::core::StandbyEvent;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::standby::work::Order;
use muster_model::{Failure, StandbyCopy};

/// What a transfer has fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The copy's new state. The caller sets the sequence number.
    pub copy: StandbyCopy,
    /// Whether the stored copy differs from the originals.
    pub has_changes: bool,
}

/// One attempt to fetch and apply the changes for an [`Order`].
pub trait Transfer: Send {
    /// Why the transfer has failed.
    type Error: From<Failure> + Send;

    /// Completes an interrupted update, and durably forgets missing parts. Returns the state of what is left.
    fn prepare(&mut self) -> impl Future<Output = Result<Option<StandbyCopy>, Self::Error>> + Send;

    /// Fetches the changes to all volumes as of one moment. Leaves the parts of `stored` as they are.
    fn fetch(
        &mut self,
        stored: Option<&StandbyCopy>,
    ) -> impl Future<Output = Result<Fetched, Self::Error>> + Send;

    /// Returns true if the changes would delete most files of a part.
    fn empties(&mut self, volume: &str) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Returns true if a part is emptied so often that it must be a queue or a cache.
    fn is_scratch(
        &mut self,
        volume: &str,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Applies any changes atomically, so that the disk has the state `copy`. Fills in its size.
    fn apply(
        &mut self,
        copy: &mut StandbyCopy,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Deletes the parts and logs that the published copy no longer needs.
    fn clean_up(
        &mut self,
        copy: StandbyCopy,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;
}

/// Updates a copy and publishes its record. `open` creates the copy's volume if necessary, and starts a transfer. Returns
/// the transfer that has succeeded.
pub async fn run<T: Transfer, F: Future<Output = Result<T, T::Error>>>(
    host: &impl Host,
    order: &Order,
    open: impl Fn() -> F,
) -> Result<T, T::Error> {
    let _lock = host.lock(&order.name, Duration::ZERO).await?;
    // A part that was set aside is missing from the next attempt, so the loop ends.
    loop {
        let mut transfer = open().await?;
        let stored = prepare(host, order, &mut transfer).await?;
        let Fetched { mut copy, has_changes } = transfer.fetch(stored.as_ref()).await?;
        if let Some(stored) = &stored {
            if has_changes && preserve(host, order, &mut transfer, (stored, &copy)).await? {
                continue;
            }
            copy.sequence = stored.sequence.saturating_add(has_changes.into());
        }
        transfer.apply(&mut copy).await?;
        host.report(StandbyEvent::Copied(order.name.clone(), copy.clone())).await?;
        transfer.clean_up(copy).await?;
        return Ok(transfer);
    }
}

/// Sets the order's leftovers aside, and publishes the state of the remaining parts. Returns that state.
async fn prepare<T: Transfer>(
    host: &impl Host,
    order: &Order,
    transfer: &mut T,
) -> Result<Option<StandbyCopy>, T::Error> {
    let mut stored = transfer.prepare().await?;
    for volume in &order.leftovers {
        let part = Place::Part { copy: &order.name, volume };
        host.set_content_aside((volume, part), Reason::AppDown, host.now().await).await?;
        stored = transfer.prepare().await?;
    }
    correct_record(host, &order.name, stored.clone()).await?;
    Ok(stored)
}

/// Sets aside the parts that the changes would empty or replace with other data. Returns true if there were any.
async fn preserve<T: Transfer>(
    host: &impl Host,
    order: &Order,
    transfer: &mut T,
    (stored, next): (&StandbyCopy, &StandbyCopy),
) -> Result<bool, T::Error> {
    let mut has_set_aside = false;
    for volume in stored.volumes.intersection(&order.volumes) {
        let part = Place::Part { copy: &order.name, volume };
        if (has_started_over(volume, stored, next) || transfer.empties(volume).await?)
            && host.content(part).await? == Content::Files
            && !transfer.is_scratch(volume).await?
        {
            host.set_content_aside((volume, part), Reason::Emptied, host.now().await).await?;
            has_set_aside = true;
        }
    }
    if has_set_aside {
        host.observe().await;
    }
    Ok(has_set_aside)
}

/// Returns true if the original of a part has started over since the last update.
fn has_started_over(volume: &str, stored: &StandbyCopy, next: &StandbyCopy) -> bool {
    let ids = stored.ids.get(volume).zip(next.ids.get(volume));
    // Each host has its own ids.
    (&stored.from, stored.number) == (&next.from, next.number)
        && ids.is_some_and(|(before, now)| before != now)
}
