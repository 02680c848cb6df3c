//! Keeps an update from destroying the last good copy. If the original has started over or lost most of its files, the
//! copy is set aside first.

use std::collections::BTreeMap;

use muster_model::{Failure, StandbyCopy, WallSeconds};
use muster_storage::aside::{self, Reason, set_folder_aside};
use muster_storage::copies::{CopyLocation, blocking};
use muster_storage::size::disk_usage;
use muster_storage::{Storage, find};

/// A folder that was emptied this often within a week is a queue or a cache.
const ROUTINE_COUNT: usize = 3;

/// Returns true if the original of a part has started over since the last update.
pub(super) fn has_started_over(volume: &str, stored: &StandbyCopy, next: &StandbyCopy) -> bool {
    let id = |ids: &BTreeMap<String, u64>| ids.get(volume).copied();
    // Each host has its own ids.
    (&stored.from, stored.number) == (&next.from, next.number)
        && id(&stored.ids).zip(id(&next.ids)).is_some_and(|(before, now)| before != now)
}

/// Sets the part for a volume aside, unless the part is empty or is set aside routinely. Returns true if the part was
/// set aside.
pub(super) async fn preserve(
    storage: &Storage,
    location: &CopyLocation,
    volume: &str,
    now: WallSeconds,
) -> Result<bool, Failure> {
    let (part, mut earlier) = (location.part(volume), Vec::new());
    for old in aside::list(storage).await? {
        if old.original == volume && old.reason == Reason::Emptied {
            earlier.push(find(storage, &old.name()).await?.folder);
        }
    }
    if earlier.len() >= ROUTINE_COUNT {
        let part = part.clone();
        let is_routine = move || {
            let largest = earlier.iter().map(|folder| disk_usage(folder).bytes).max();
            Ok(disk_usage(&part).bytes / 2 <= largest.unwrap_or_default())
        };
        if blocking(is_routine).await? {
            return Ok(false);
        }
    }
    Ok(set_folder_aside(storage, (volume, part), Reason::Emptied, now).await?.is_some())
}
