//! Turns a standby copy into the actual volumes, and sets aside what is there under their names.

use std::collections::BTreeSet;

use crate::LOCK_TIMEOUT;
use crate::host::{Content, Host, Place, StoredCopy, request};
use muster_logic::core::{Core, Event, StandbyEvent, SyncEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover::is_half_installed;
use muster_logic::volumes::moves;
use muster_logic::volumes::standby::SUFFIX;
use muster_model::{AppName, Failure, HostStandbys, Replay, is_path_name};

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
        (core.state().standbys_of(core.me()).cloned().unwrap_or_default(), is_blocked)
    };
    let (report, is_blocked) = host.query(read).await?;
    if names.iter().all(|name| report.done.get(name) >= Some(&promotion.number)) {
        return Ok(());
    }
    if is_blocked {
        return Err(Failure::waiting("setting the files of an interrupted move aside".to_owned()));
    }
    // A plan that this host has made but cannot store would be lost in a crash.
    host.commit(Event::Timer).await?;
    install(host, app, promotion, &report).await?;
    // To other hosts, a takeover that is done without its volume means that the volume was removed.
    host.observe().await;
    host.report(StandbyEvent::TookOver(names, promotion.number)).await?;
    host.remove_copy(&promotion.copy).await
}

async fn install(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
    report: &HostStandbys,
) -> Result<(), Failure> {
    let copy = &promotion.copy;
    let lost = || Failure::from(format!("this host has lost its copy `{copy}{SUFFIX}`"));
    let (stored, number) = (host.stored_copy(copy).await?.ok_or_else(lost)?, promotion.number);
    for (database, problem) in host.install_logs(copy, &stored).await? {
        let replayed = SyncEvent::Replayed(database, Replay { number, at: promotion.at, problem });
        host.report(StandbyEvent::Sync(replayed)).await?;
    }
    let StoredCopy { state, mut present } = stored;
    for (key, spec) in &promotion.volumes {
        let (name, part) = (&spec.name, Place::Part { copy, volume: &spec.name });
        if !present.remove(name) {
            // An earlier attempt has renamed the part.
            if host.content(part).await? == Content::Files || !host.exists(name).await? {
                return Err(lost());
            }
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
            let reason = if report.handed_over.contains_key(name) {
                Reason::Moved
            } else {
                Reason::Superseded
            };
            host.make_room(name, reason, state.at).await?;
        }
        host.create(&volume).await?;
        host.rename(part, name).await?;
        host.adopt(name).await?;
        tracing::info!(volume = name, "the volume failed over to its copy on this host");
    }
    // The rest may be all that is left of an app that does not run.
    for volume in &present {
        host.set_content_aside(
            (volume, Place::Part { copy, volume }),
            Reason::HostLost,
            promotion.at,
        )
        .await?;
    }
    Ok(())
}
