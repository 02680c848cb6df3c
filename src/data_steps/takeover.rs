//! Turns a standby copy into the actual volumes, and sets aside what is there under their names.

use std::collections::{BTreeMap, BTreeSet};

use crate::damage::{PendingTakeovers, fail_if_damaged, missing};
use crate::host::{Content, Host, Place, StoredCopy, request};
use crate::{LOCK_TIMEOUT, fallback, retire};
use muster_docker::CreateVolume;
use muster_logic::core::{Core, Event, StandbyEvent, SyncEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover::is_half_installed;
use muster_logic::volumes::moves;
use muster_logic::volumes::standby::work::awaited_by;
use muster_model::{AppName, Failure, Replay, WallSeconds, is_path_name};

/// Makes the volumes of an app continue from a copy, records the takeover, and removes the rest of the copy.
///
/// # Errors
///
/// If the copy is missing or incomplete, a container uses a volume with the same name, or the store cannot be written.
pub async fn complete(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
) -> Result<(), Failure> {
    let names: BTreeSet<String> =
        promotion.volumes.values().map(|spec| spec.name.clone()).collect();
    let Some((_locks, pending)) =
        lock_pending(host, &names, Some(&promotion.copy), promotion.number).await?
    else {
        return Ok(());
    };
    install(host, app, (promotion, promotion.at), &pending).await?;
    // To other hosts, a takeover that is done without its volume means that the volume was removed.
    host.observe().await;
    host.report(StandbyEvent::TookOver(names, promotion.number)).await?;
    host.remove_copy(&promotion.copy).await
}

/// Locks the volumes of a takeover and their copy. Returns `None` if the takeover is already complete.
pub(crate) async fn lock_pending<H: Host>(
    host: &H,
    volumes: &BTreeSet<String>,
    copy: Option<&String>,
    number: u64,
) -> Result<Option<(Vec<H::Lock>, PendingTakeovers)>, Failure> {
    let mut locks = Vec::new();
    for name in BTreeSet::from_iter(volumes.iter().chain(copy)) {
        // The update or verification of a large copy can outlast the timeout.
        let lock = host.lock(name, LOCK_TIMEOUT).await;
        locks.push(lock.map_err(|failure| Failure::waiting(failure.reason))?);
    }
    let names = volumes.clone();
    let read = move |core: &Core| {
        let is_blocked = names.iter().any(|name| is_half_installed(&core.view(), name));
        (PendingTakeovers::read(core), is_blocked)
    };
    let (pending, is_blocked) = host.query(read).await?;
    if volumes.iter().all(|name| pending.report.done.get(name) >= Some(&number)) {
        return Ok(None);
    }
    if is_blocked {
        return Err(Failure::waiting("setting the files of an interrupted move aside".to_owned()));
    }
    // A plan that this host has made but cannot store would be lost in a crash.
    host.commit(Event::Timer).await?;
    Ok(Some((locks, pending)))
}

/// Completes the takeovers that must precede the start of an existing container.
///
/// # Errors
///
/// Like [`complete`].
pub async fn complete_before_start(host: &impl Host, container: &str) -> Result<(), Failure> {
    let id = container.to_owned();
    let read = move |core: &Core| {
        let found = core.machine().seen().container(&id)?;
        Some((found.replica.app.clone(), awaited_by(&core.view(), found)))
    };
    let Some((app, promotions)) = host.query(read).await? else { return Ok(()) };
    for promotion in promotions? {
        complete(host, &app, &promotion).await?;
    }
    Ok(())
}

/// Installs the volumes of a promotion from its copy or fallback. Other parts of the copy become local copies with the
/// time `at`.
pub(crate) async fn install(
    host: &impl Host,
    app: &AppName,
    (promotion, at): (&StandbyPromotion, WallSeconds),
    pending: &PendingTakeovers,
) -> Result<(), Failure> {
    let (copy, number) = (&promotion.copy, promotion.number);
    if let Some(old) = pending.report.fallbacks.get(copy).filter(|old| old.number + 1 == number) {
        return fallback::install(host, app, promotion, (old, pending)).await;
    }
    let names = || promotion.volumes.values().map(|spec| &spec.name);
    let Some(stored) = host.stored_copy(copy).await? else {
        return fail_if_damaged(host, missing(names())).await;
    };
    let (mut installed, mut damaged, mut damage) =
        (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    for name in names() {
        damage
            .insert(name.clone(), pending.check_part(host, (copy, &stored), (name, number)).await?);
    }
    // Nothing changes until each part is intact, or a user has accepted its loss.
    fail_if_damaged(host, damage).await?;
    for name in names().filter(|name| !stored.present.contains(*name)) {
        if pending.is_installed(host, copy, (name, number)).await? {
            installed.insert(name);
        } else if host.content(Place::Part { copy, volume: name }).await? == Content::Files {
            damaged.insert(name.clone());
        }
    }
    for (database, problem) in host.install_logs(copy, &stored.state, &stored.present).await? {
        let session = stored.state.logs.get(&database).map(|log| log.session);
        let end = session.and_then(|id| pending.report.sync.log_end(&stored.state.from, id));
        let is_verified = end.is_some_and(|end| end.is_final);
        let replay = Replay { number, at: promotion.at, problem, is_verified };
        let replayed = SyncEvent::Replayed(database, replay);
        host.report(StandbyEvent::Sync(replayed)).await?;
    }
    let StoredCopy { state, mut present, .. } = stored;
    if !damaged.is_empty() {
        retire::try_install_logs(host, copy, &state, &damaged).await;
        present.extend(damaged);
    }
    for (key, spec) in &promotion.volumes {
        let (name, part) = (&spec.name, Place::Part { copy, volume: &spec.name });
        if installed.contains(name) {
            host.adopt(name).await?;
            continue;
        }
        let volume = request(app.as_str(), key, spec.clone());
        remove_partial_copy(host, &volume).await?;
        // Whatever is at the path of a folder stays, and fails the takeover.
        if !is_path_name(name) {
            // The stale data must not pass for the newer data that the failed host sets aside, with the time of the
            // takeover.
            let reason = if pending.report.handed_over.contains_key(name) {
                Reason::Moved
            } else {
                Reason::Superseded
            };
            host.make_room(name, reason, state.at).await?;
        }
        if !present.contains(name) {
            tracing::warn!(
                volume = name,
                "nothing is left of the copy, so the volume starts empty"
            );
            continue;
        }
        host.create(&volume).await?;
        let has_files = host.content(part).await? == Content::Files;
        host.report(StandbyEvent::Cleared(name.clone(), number, has_files)).await?;
        host.rename(part, name).await?;
        host.adopt(name).await?;
        tracing::info!(volume = name, "the volume failed over to its copy on this host");
    }
    // The rest may be all that is left of an app that does not run.
    for volume in state.volumes.iter().filter(|volume| names().all(|name| name != *volume)) {
        host.set_content_aside((volume, Place::Part { copy, volume }), Reason::HostLost, at)
            .await?;
    }
    Ok(())
}

/// Removes what a cancelled move has copied, which would make other hosts treat the volume as incomplete.
pub(crate) async fn remove_partial_copy(
    host: &impl Host,
    volume: &CreateVolume,
) -> Result<(), Failure> {
    let partial = moves::incoming(&volume.spec.name);
    if host.volumes().await?.iter().any(|one| one.name == partial && one.key == volume.key) {
        host.remove(&partial).await?;
    }
    Ok(())
}
