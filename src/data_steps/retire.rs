//! Removes or sets aside the copies and originals that no longer count.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::fallback;
use crate::host::{Host, Place};
use muster_logic::core::StandbyEvent;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::folders;
use muster_logic::volumes::standby::fallback::with_volume;
use muster_logic::volumes::standby::work::{Former, orphan_reason};
use muster_model::{Failure, StandbyCopy, WallSeconds};

/// Deletes a standby copy.
pub async fn unneeded_copy(host: &impl Host, name: &str) -> Result<(), Failure> {
    let _lock = host.lock(name, Duration::ZERO).await?;
    remove_copy(host, name).await
}

/// Keeps the data of a standby copy whose original is lost, and makes way for a copy of the new volumes.
pub async fn orphaned_copy(host: &impl Host, name: &str) -> Result<(), Failure> {
    let _lock = host.lock(name, Duration::ZERO).await?;
    let copy = name.to_owned();
    let reason = host.query(move |core| orphan_reason(&core.view(), &copy)).await?;
    if let Some(stored) = host.stored_copy(name).await? {
        // Include damaged parts, because their logs are deleted with the copy.
        let parts = stored.present.iter().chain(stored.damage.keys()).cloned().collect();
        try_install_logs(host, name, &stored.state, &parts).await;
        let now = host.now().await;
        for volume in &stored.state.volumes {
            host.set_content_aside((volume, Place::Part { copy: name, volume }), reason, now)
                .await?;
        }
    }
    remove_copy(host, name).await
}

/// Installs the write-ahead logs in a copy. Ignores failures, because the copy is still useful without them.
pub(crate) async fn try_install_logs(
    host: &impl Host,
    name: &str,
    copy: &StandbyCopy,
    parts: &BTreeSet<String>,
) {
    if let Err(failure) = host.install_logs(name, copy, parts).await {
        tracing::warn!(copy = name, reason = failure.reason, "cannot add the logs to a copy");
    }
}

async fn remove_copy(host: &impl Host, name: &str) -> Result<(), Failure> {
    host.remove_copy(name).await?;
    host.observe().await;
    host.report(StandbyEvent::Stalled(name.to_owned(), None)).await?;
    host.report(StandbyEvent::Removed(name.to_owned())).await
}

/// Sets aside a volume that has failed over to another host.
pub async fn former_volume(
    host: &impl Host,
    Former { spec, number, at }: Former,
) -> Result<(), Failure> {
    let _lock = host.lock(&spec.name, Duration::ZERO).await?;
    // Wait for the disk, because the volume holds the writes that the standby copy missed.
    if host.lacks_disk(&spec.name).await? {
        return Ok(());
    }
    host.set_aside(&spec.name, Reason::Superseded, at).await?;
    host.report(StandbyEvent::TookOver([spec.name].into(), number)).await?;
    host.observe().await;
    Ok(())
}

/// Sets aside a folder that has moved or failed over, and leaves the name of its host in its place.
pub async fn former_folder(host: &impl Host, path: &str) -> Result<(), Failure> {
    let Ok(_lock) = host.lock(path, Duration::ZERO).await else { return Ok(()) };
    // The folder may have come back before the lock was free.
    let name = path.to_owned();
    let moved = host.query(move |core| folders::work(&core.view()).moved.remove(&name)).await?;
    let Some((current_host, takeover)) = moved else { return Ok(()) };
    // The old data is set aside once its disk is back.
    if host.lacks_disk(path).await? {
        return Ok(());
    }
    if host.volumes().await?.iter().any(|one| one.name == path && one.key == path) {
        if let Some(user) = host.users(path).await?.first() {
            return Err(format!("container `{user}` still uses it").into());
        }
        if host.exists(path).await? {
            let (reason, at) = match &takeover {
                Some(takeover) => (Reason::Superseded, takeover.at),
                None => (Reason::Moved, time_of_move(host, path).await?),
            };
            host.set_content_aside((path, Place::Volume(path)), reason, at).await?;
        }
        host.remove(path).await?;
    }
    host.mark_moved(path, current_host).await?;
    if let Some(takeover) = takeover {
        host.report(StandbyEvent::TookOver([path.to_owned()].into(), takeover.number)).await?;
    }
    Ok(())
}

/// Returns the timestamp for the name of a moved folder. Even if the clock has been set back, it is later than those of
/// earlier moves.
async fn time_of_move(host: &impl Host, path: &str) -> Result<WallSeconds, Failure> {
    let name = path.to_owned();
    let since = host.query(move |core| with_volume(&core.view(), &name)?.aside_since).await?;
    let last = fallback::last_moved(host, path).await?.map(|old| WallSeconds(old.at.0 + 1));
    Ok(since.into_iter().chain(last).fold(host.now().await, WallSeconds::max))
}
