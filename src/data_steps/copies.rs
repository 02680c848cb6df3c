//! Keeps the published records of standby copies in line with the disk. Other hosts choose a successor by these records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::host::Host;
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::volumes::standby::{KEY, SUFFIX, is_chosen};
use muster_model::{Failure, StandbyCopy};

/// Returns the published records of this host's copies, by name.
pub fn records(core: &Core) -> BTreeMap<String, StandbyCopy> {
    core.state().standbys_of(core.me()).map(|own| own.copies.clone()).unwrap_or_default()
}

/// Returns true if a record describes a stored copy. Updates without changes only advance the time in the record.
pub fn matches_record(stored: Option<&StandbyCopy>, record: Option<&StandbyCopy>) -> bool {
    let key =
        |copy: &StandbyCopy| (copy.volumes.clone(), copy.from.clone(), copy.number, copy.sequence);
    stored.map(key) == record.map(key) && stored.map(|it| it.at) <= record.map(|it| it.at)
}

/// Finishes interrupted updates and removes installed copies after a restart. Returns the usable copies.
pub async fn recover(host: &impl Host) -> Result<BTreeSet<String>, Failure> {
    let mut complete = BTreeSet::new();
    for name in stored_names(host).await? {
        let _lock = host.lock(&name, Duration::ZERO).await?;
        // One damaged copy must not hold up the others.
        let stored = host.complete_update(&name).await.unwrap_or_else(|failure| {
            tracing::warn!(copy = name, reason = failure.reason, "cannot read a standby copy");
            None
        });
        let Some(stored) = stored else { continue };
        let key = name.clone();
        let is_installed =
            move |core: &Core| is_promoted(core, &stored) && !records(core).contains_key(&key);
        if host.query(is_installed).await? && host.present_parts(&name).await == Ok(None) {
            host.remove_copy(&name).await?;
        } else {
            complete.insert(name);
        }
    }
    Ok(complete)
}

/// Publishes only those parts of a copy that are on the disk. Skips a copy that another step has locked.
pub async fn refresh(host: &impl Host, name: &str) -> Result<(), Failure> {
    let Ok(_lock) = host.lock(name, Duration::ZERO).await else { return Ok(()) };
    if !stored_names(host).await?.contains(name) {
        return correct_record(host, name, None).await;
    }
    let (present, key) = (host.present_parts(name).await?, name.to_owned());
    let read = move |core: &Core| records(core).remove(&key).filter(|copy| is_promoted(core, copy));
    // An interrupted takeover has renamed some parts, and needs the record to continue. So the record may only grow,
    // which it has to if a disk was missing just before the takeover.
    if let Some(StandbyCopy { volumes: listed, .. }) = host.query(read).await?
        && !present
            .as_ref()
            .is_some_and(|it| it.volumes.is_superset(&listed) && it.volumes != listed)
    {
        return Ok(());
    }
    correct_record(host, name, present).await
}

/// Replaces the record of a copy if that differs from the stored state.
pub(crate) async fn correct_record(
    host: &impl Host,
    name: &str,
    stored: Option<StandbyCopy>,
) -> Result<(), Failure> {
    if matches_record(stored.as_ref(), host.query(records).await?.get(name)) {
        return Ok(());
    }
    let volumes = stored.as_ref().map(|copy| &copy.volumes);
    tracing::warn!(copy = name, found = ?volumes, "a standby copy differs from its record");
    match stored {
        Some(copy) => host.report(StandbyEvent::Copied(name.to_owned(), copy)).await,
        None => host.report(StandbyEvent::Removed(name.to_owned())).await,
    }
}

async fn stored_names(host: &impl Host) -> Result<BTreeSet<String>, Failure> {
    let volumes = host.volumes().await?.into_iter().filter(|volume| volume.key == KEY);
    Ok(volumes.filter_map(|volume| Some(volume.name.strip_suffix(SUFFIX)?.to_owned())).collect())
}

/// Returns true if a takeover to this host has chosen a copy.
fn is_promoted(core: &Core, copy: &StandbyCopy) -> bool {
    core.state().plans().flat_map(|plan| &plan.takeovers).any(|(volume, takeover)| {
        copy.volumes.contains(volume) && takeover.host == *core.me() && is_chosen(copy, takeover)
    })
}
