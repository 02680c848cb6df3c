//! Takes data back from the host that it has just moved to, with the files that the move has left here.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::damage::{PendingTakeovers, fail_if_damaged, missing};
use crate::host::{Content, Host, Place, request};
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::{Reason, SetAsideVolume};
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::standby::damage::Damage;
use muster_model::{AppName, Failure, StandbyCopy, is_path_name};

/// Withdraws each fallback that has an emptied volume, unless a takeover is waiting for it. Partly deleted fallbacks
/// stay available, because the remaining files may be better than nothing.
pub async fn withdraw_emptied(host: &impl Host) -> Result<(), Failure> {
    let read = |core: &Core| {
        let view = core.view();
        let mut all = view.state.standbys_of(view.me)?.fallbacks.clone();
        let is_awaited = |volume: &String| awaits_takeover(&view, volume, view.me).is_some();
        all.retain(|_, fallback| !fallback.volumes.iter().any(is_awaited));
        Some(all)
    };
    for (name, fallback) in host.query(read).await?.unwrap_or_default() {
        for volume in &fallback.volumes {
            let check = || is_emptied(host, volume, &fallback);
            // Another step may be renaming the files, so only a check under the lock counts.
            if check().await?
                && let Ok(_lock) = host.lock(volume, Duration::ZERO).await
                && check().await?
            {
                tracing::warn!(volume, "the files from before the move are gone");
                host.report(StandbyEvent::FallbackEmptied(name.clone())).await?;
            }
        }
    }
    Ok(())
}

/// Returns true if the disk of a volume or folder has none of the files that it had at the move.
async fn is_emptied(host: &impl Host, name: &str, fallback: &StandbyCopy) -> Result<bool, Failure> {
    if fallback.checksums.get(name).is_none_or(|expected| expected.n_files == 0) {
        return Ok(false);
    }
    for place in places(host, name, fallback).await? {
        if host.has_files(&place).await? {
            return Ok(false);
        }
    }
    Ok(!host.lacks_disk(name).await?)
}

/// Verifies a volume or folder of a fallback against the checksum taken during the move.
pub(crate) async fn check(
    host: &impl Host,
    name: &str,
    fallback: &StandbyCopy,
) -> Result<Option<Damage>, Failure> {
    let places = places(host, name, fallback).await?;
    if places.is_empty() || host.lacks_disk(name).await? {
        return Ok(Some(Damage::Missing));
    }
    let Some(expected) = fallback.checksums.get(name) else { return Ok(None) };
    let mut n_found = 0;
    for place in places {
        let found = host.checksum(&place).await?;
        if found == *expected {
            return Ok(None);
        }
        n_found = found.n_files.max(n_found);
    }
    Ok(Some(Damage::from_file_counts(expected.n_files, n_found)))
}

/// Returns the local copy and the original, if they exist. Both do while the folder is being renamed.
async fn places(
    host: &impl Host,
    name: &str,
    fallback: &StandbyCopy,
) -> Result<Vec<String>, Failure> {
    let (aside, mut places) = (find_aside(host, name, fallback).await?, Vec::new());
    for place in aside.map(|old| old.name()).into_iter().chain([name.to_owned()]) {
        if host.exists(&place).await? {
            places.push(place);
        }
    }
    Ok(places)
}

/// Makes the old files the volumes again.
pub(crate) async fn install(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
    (fallback, pending): (&StandbyCopy, &PendingTakeovers),
) -> Result<(), Failure> {
    let mut damage = BTreeMap::new();
    for name in promotion.volumes.values().map(|spec| &spec.name) {
        damage.insert(name.clone(), pending.check_fallback(host, &promotion.copy, name).await?);
    }
    fail_if_damaged(host, damage).await?;
    for (key, spec) in &promotion.volumes {
        let name = &spec.name;
        if let Some(old) = find_aside(host, name, fallback).await? {
            let old = old.name();
            let is_due = match host.content(Place::Volume(&old)).await? {
                Content::Files => true,
                // Either the folder was empty, or a crash has interrupted one of its renames.
                Content::Empty => !host.exists(name).await?,
                Content::Gone => false,
            };
            if is_due {
                host.create(&request(app.as_str(), key, spec.clone())).await?;
                host.rename(Place::Volume(&old), name).await?;
            }
            if host.exists(name).await? {
                host.adopt(name).await?;
                host.remove(&old).await?;
            }
        }
        let is_missing = !host.exists(name).await? || host.lacks_disk(name).await?;
        if is_missing && !pending.waived.contains(name) {
            return fail_if_damaged(host, missing([name])).await;
        }
        tracing::info!(volume = name, "the volume failed over to its files from before the move");
    }
    Ok(())
}

/// Returns the local copy that holds a fallback's folder, once that folder has been set aside.
async fn find_aside(
    host: &impl Host,
    name: &str,
    fallback: &StandbyCopy,
) -> Result<Option<SetAsideVolume>, Failure> {
    Ok(last_moved(host, name).await?.filter(|old| Some(old.at) >= fallback.aside_since))
}

/// Returns the newest local copy that a move has left of a folder. Docker volumes keep their names.
pub(crate) async fn last_moved(
    host: &impl Host,
    name: &str,
) -> Result<Option<SetAsideVolume>, Failure> {
    let all = host.volumes().await?.into_iter().filter(|_| is_path_name(name));
    let all = all.filter_map(|one| SetAsideVolume::of(&one.name, &one.app, &one.key));
    Ok(all.filter(|old| old.original == name && old.reason == Reason::Moved).max_by_key(|it| it.at))
}
