//! Turns a standby copy into the actual volumes, and sets aside what is there under their names.

use std::collections::BTreeSet;

use crate::damage::{self, PendingTakeovers, failure};
use crate::host::{Content, Host, Place, StoredCopy, request};
use crate::{LOCK_TIMEOUT, fallback, retire};
use muster_logic::core::{Core, Event, StandbyEvent, SyncEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover::{awaits_takeover, is_half_installed};
use muster_logic::volumes::standby::damage::Damage;
use muster_logic::volumes::standby::work::awaited_by;
use muster_logic::volumes::{last_run, moves};
use muster_model::{AppName, Failure, Replay, is_path_name};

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
    let (mut locked, mut locks) = (names.clone(), Vec::new());
    locked.insert(promotion.copy.clone());
    for name in &locked {
        locks.push(host.lock(name, LOCK_TIMEOUT).await?);
    }
    let volumes = names.clone();
    let read = move |core: &Core| {
        let is_blocked = volumes.iter().any(|name| is_half_installed(&core.view(), name));
        (PendingTakeovers::read(core), is_blocked)
    };
    let (pending, is_blocked) = host.query(read).await?;
    if names.iter().all(|name| pending.report.done.get(name) >= Some(&promotion.number)) {
        return Ok(());
    }
    if is_blocked {
        return Err(Failure::waiting("setting the files of an interrupted move aside".to_owned()));
    }
    // A plan that this host has made but cannot store would be lost in a crash.
    host.commit(Event::Timer).await?;
    let fallback = pending.report.fallbacks.get(&promotion.copy);
    match fallback.filter(|old| old.number + 1 == promotion.number) {
        Some(old) => fallback::install(host, app, promotion, (old, &pending)).await?,
        None => install(host, app, promotion, &pending).await?,
    }
    // To other hosts, a takeover that is done without its volume means that the volume was removed.
    host.observe().await;
    host.report(StandbyEvent::TookOver(names, promotion.number)).await?;
    host.remove_copy(&promotion.copy).await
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

/// Ends the pending takeovers of volumes whose content the caller is about to replace, however damaged their copy is.
/// No container may start on them until then.
///
/// # Errors
///
/// Like [`complete`]. Changes nothing if the damage of another volume blocks the same takeover.
pub async fn complete_for_recovery(
    host: &impl Host,
    volumes: &BTreeSet<String>,
) -> Result<(), Failure> {
    let names = volumes.clone();
    let describe = move |core: &Core| {
        let view = core.view();
        Vec::from_iter(names.iter().filter_map(|name| {
            let app = awaits_takeover(&view, name, view.me)?;
            let (key, spec) = last_run(&view, app)?.data_spec(name)?;
            Some(request(app.as_str(), key, spec.clone()))
        }))
    };
    let requests = host.query(describe).await?;
    let has = |promotion: &StandbyPromotion, name: &str| {
        promotion.volumes.values().any(|spec| spec.name == name)
    };
    let own = |mut all: Vec<(AppName, StandbyPromotion)>| {
        all.retain(|(_, promotion)| volumes.iter().any(|name| has(promotion, name)));
        all
    };
    let (blocked, others): (Vec<_>, Vec<_>) =
        damage::blocked(host).await?.into_iter().partition(|(name, _)| volumes.contains(name));
    let promotions = own(damage::promotions(host).await?);
    if let Some((other, found)) =
        others.iter().find(|(other, _)| promotions.iter().any(|(_, it)| has(it, other)))
    {
        return Err(failure(host, other, found.damage.clone()).await);
    }
    for (volume, found) in &blocked {
        damage::give_up(host, volume, found).await?;
    }
    for (app, promotion) in own(damage::promotions(host).await?) {
        complete(host, &app, &promotion).await?;
    }
    // Nothing may be left of the copy.
    for volume in &requests {
        host.create(volume).await?;
    }
    Ok(())
}

async fn install(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
    pending: &PendingTakeovers,
) -> Result<(), Failure> {
    let copy = &promotion.copy;
    let names = || promotion.volumes.values().map(|spec| &spec.name);
    let Some(stored) = host.stored_copy(copy).await? else {
        return Err(failure(host, names().next().unwrap_or(copy), Damage::Missing).await);
    };
    let number = promotion.number;
    let (mut installed, mut damaged) = (BTreeSet::new(), BTreeSet::new());
    // Nothing changes until each part is intact, or a user has accepted its loss.
    for name in names() {
        if let Some(damage) = pending.check_part(host, (copy, &stored), (name, number)).await? {
            return Err(failure(host, name, damage).await);
        }
    }
    for name in names().filter(|name| !stored.present.contains(*name)) {
        if pending.is_installed(host, copy, (name, number)).await? {
            installed.insert(name);
        } else if host.content(Place::Part { copy, volume: name }).await? == Content::Files {
            damaged.insert(name.clone());
        }
    }
    for (database, problem) in host.install_logs(copy, &stored.state, &stored.present).await? {
        let replayed = SyncEvent::Replayed(database, Replay { number, at: promotion.at, problem });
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
        // A partial copy left by a cancelled move would make other hosts treat the volume as incomplete.
        let (partial, volume) = (moves::incoming(name), request(app.as_str(), key, spec.clone()));
        if host.volumes().await?.iter().any(|one| one.name == partial && one.key == volume.key) {
            host.remove(&partial).await?;
        }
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
        host.report(StandbyEvent::Cleared(name.clone(), number)).await?;
        host.rename(part, name).await?;
        host.adopt(name).await?;
        tracing::info!(volume = name, "the volume failed over to its copy on this host");
    }
    // The rest may be all that is left of an app that does not run.
    for volume in state.volumes.iter().filter(|volume| names().all(|name| name != *volume)) {
        host.set_content_aside(
            (volume, Place::Part { copy, volume }),
            Reason::HostLost,
            promotion.at,
        )
        .await?;
    }
    Ok(())
}
