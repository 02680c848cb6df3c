//! Takes data back from the host that it has just moved to, with the files that the move has left here.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::host::{Content, Host, Place, request};
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::{Reason, SetAsideVolume};
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::standby::work::lost_copy;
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
            let check = || has_lost_files(host, volume, &fallback, 1);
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

/// Returns true if a fallback still has every file of a volume or folder.
pub(crate) async fn is_intact(
    host: &impl Host,
    name: &str,
    fallback: &StandbyCopy,
) -> Result<bool, Failure> {
    let exists = host.exists(name).await? || find_aside(host, name, fallback).await?.is_some();
    Ok(exists
        && !host.lacks_disk(name).await?
        && !has_lost_files(host, name, fallback, u64::MAX).await?)
}

/// Returns true if the disk of a volume or folder has fewer of its files than it had at the move, and fewer than `limit`.
async fn has_lost_files(
    host: &impl Host,
    name: &str,
    fallback: &StandbyCopy,
    limit: u64,
) -> Result<bool, Failure> {
    let mut n_missing = fallback.n_files.get(name).map_or(0, |count| limit.min(*count));
    let aside = find_aside(host, name, fallback).await?;
    for place in aside.map(|old| old.name()).into_iter().chain([name.to_owned()]) {
        if n_missing > 0 && host.exists(&place).await? {
            n_missing -= host.count_files(&place, n_missing).await?;
        }
    }
    Ok(n_missing > 0 && !host.lacks_disk(name).await?)
}

/// Makes the old files the volumes again.
pub(crate) async fn install(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
    (fallback, waived): (&StandbyCopy, &BTreeSet<String>),
) -> Result<(), Failure> {
    for name in promotion.volumes.values().map(|spec| &spec.name) {
        if !waived.contains(name) && has_lost_files(host, name, fallback, u64::MAX).await? {
            return Err(lost_copy(name));
        }
    }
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
        if !waived.contains(name) && (!host.exists(name).await? || host.lacks_disk(name).await?) {
            return Err(lost_copy(name));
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
    Ok(last_moved(host, name).await?.filter(|old| old.at >= fallback.at))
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
