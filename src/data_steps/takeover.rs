//! Turns a standby copy into the actual volumes, and sets aside what is there under their names.

use std::collections::{BTreeMap, BTreeSet};

use crate::host::{Content, Host, Place, StoredCopy, request};
use crate::{LOCK_TIMEOUT, fallback, retire};
use muster_logic::core::{Core, Event, StandbyEvent, SyncEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover::{awaits_takeover, is_half_installed};
use muster_logic::volumes::moves;
use muster_logic::volumes::standby::work::{incoming_takeover, is_waived, lost_copy, work};
use muster_model::{AppName, Failure, HostStandbys, Replay, Takeover, is_path_name};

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
        (own_report(core), is_blocked)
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
    let waived = host.query(waived_volumes).await?;
    match report.fallbacks.get(&promotion.copy).filter(|old| old.number + 1 == promotion.number) {
        Some(old) => fallback::install(host, app, promotion, (old, &waived)).await?,
        None => install(host, app, promotion, (&report, &waived)).await?,
    }
    // To other hosts, a takeover that is done without its volume means that the volume was removed.
    host.observe().await;
    host.report(StandbyEvent::TookOver(names, promotion.number)).await?;
    host.remove_copy(&promotion.copy).await
}

async fn install(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
    (report, waived): (&HostStandbys, &BTreeSet<String>),
) -> Result<(), Failure> {
    let copy = &promotion.copy;
    let names = || promotion.volumes.values().map(|spec| &spec.name);
    let lost = || lost_copy(names().next().unwrap_or(copy));
    let (stored, number) = (host.stored_copy(copy).await?.ok_or_else(lost)?, promotion.number);
    let (mut installed, mut damaged) = (BTreeSet::new(), BTreeSet::new());
    // Nothing changes until each part is there, or a user has accepted its loss.
    for name in names().filter(|name| !stored.present.contains(*name)) {
        if is_installed(host, report, (copy, name), number).await? {
            installed.insert(name);
        } else if !waived.contains(name) {
            return Err(lost_copy(name));
        } else if host.content(Place::Part { copy, volume: name }).await? == Content::Files {
            damaged.insert(name.clone());
        }
    }
    for (database, problem) in host.install_logs(copy, &stored).await? {
        let replayed = SyncEvent::Replayed(database, Replay { number, at: promotion.at, problem });
        host.report(StandbyEvent::Sync(replayed)).await?;
    }
    let StoredCopy { state, mut present } = stored;
    if !damaged.is_empty() {
        present.extend(damaged.iter().cloned());
        retire::try_install_logs(
            host,
            copy,
            &StoredCopy { state: state.clone(), present: damaged },
        )
        .await;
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
            let reason = if report.handed_over.contains_key(name) {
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

/// Returns true if an earlier attempt has renamed the part of a copy into its volume.
async fn is_installed(
    host: &impl Host,
    report: &HostStandbys,
    (copy, volume): (&str, &str),
    number: u64,
) -> Result<bool, Failure> {
    Ok(report.cleared.get(volume) == Some(&number)
        && host.content(Place::Part { copy, volume }).await? != Content::Files
        && host.exists(volume).await?)
}

/// Returns the volumes whose takeover is blocked by a missing or incomplete copy, with the takeover numbers.
/// The disk of the copy may only be late, so only a user can give it up.
pub async fn stuck(host: &impl Host) -> Result<BTreeMap<String, u64>, Failure> {
    let read = |core: &Core| (pending_takeovers(core), waived_volumes(core), own_report(core));
    let (mut pending, waived, own) = host.query(read).await?;
    let chosen = pending_promotions(host).await?;
    for (name, copy) in own.copies_and_fallbacks() {
        let is_fallback = own.fallbacks.contains_key(name);
        let parts = Vec::from_iter(copy.volumes.iter().filter(|it| pending.contains_key(*it)));
        let is_read = !is_fallback && !parts.is_empty();
        let stored = if is_read { host.stored_copy(name).await? } else { None };
        let mut usable = BTreeSet::new();
        for volume in parts.iter().copied() {
            let Takeover { from, number, .. } = &pending[volume];
            let has_waiver = waived.contains(volume);
            let is_there = match &stored {
                Some(stored) => {
                    has_waiver
                        || stored.present.contains(volume)
                        || is_installed(host, &own, (name, volume), *number).await?
                }
                None => {
                    is_fallback && (has_waiver || fallback::is_intact(host, volume, copy).await?)
                }
            };
            if is_there && (&copy.from, copy.number + 1) == (from, *number) {
                usable.insert(volume);
            }
        }
        // The other parts of a damaged copy only count if the takeover uses that copy.
        if usable.len() == parts.len() || chosen.iter().any(|promotion| promotion.copy == *name) {
            pending.retain(|volume, _| !usable.contains(volume));
        }
    }
    Ok(pending.into_iter().map(|(name, takeover)| (name, takeover.number)).collect())
}

/// Returns the takeovers that this host has yet to complete, keyed by volume.
fn pending_takeovers(core: &Core) -> BTreeMap<String, Takeover> {
    let view = core.view();
    let planned = view.plans.values().flat_map(|plan| plan.takeovers.keys());
    let pending = planned.filter_map(|name| {
        let takeover = incoming_takeover(&view, awaits_takeover(&view, name, view.me)?, name)?;
        Some((name.clone(), takeover.clone()))
    });
    pending.collect()
}

/// Returns the volumes whose pending takeover may use an incomplete copy.
fn waived_volumes(core: &Core) -> BTreeSet<String> {
    let (view, all) = (core.view(), pending_takeovers(core).into_iter());
    all.filter(|(volume, it)| is_waived(&view, volume, it)).map(|(volume, _)| volume).collect()
}

fn own_report(core: &Core) -> HostStandbys {
    core.state().standbys_of(core.me()).cloned().unwrap_or_default()
}

/// Returns the copies that pending takeovers will promote. Omits copies that this host no longer lists.
async fn pending_promotions(host: &impl Host) -> Result<Vec<StandbyPromotion>, Failure> {
    let now = host.now().await;
    let all = host.query(move |core| work(&core.view(), now).takeovers).await?;
    Ok(all.into_iter().map(|(_, promotion)| promotion).collect())
}

/// Lets a takeover from [`stuck`] continue with what is left of one volume. The other volumes keep their copies. If the
/// copy as a whole is unusable, ends the takeover without the data, and sets the remains aside.
pub async fn give_up(host: &impl Host, volume: &str, number: u64) -> Result<(), Failure> {
    let (own, pending) = host.query(|core| (own_report(core), pending_takeovers(core))).await?;
    let Some(takeover) = pending.get(volume).filter(|it| it.number == number) else {
        return Ok(());
    };
    host.report(StandbyEvent::Waived(volume.to_owned(), (number, takeover.at))).await?;
    for StandbyPromotion { copy, volumes, .. } in pending_promotions(host).await? {
        if volumes.values().any(|spec| spec.name == volume)
            && (own.fallbacks.contains_key(&copy) || host.stored_copy(&copy).await?.is_some())
        {
            return Ok(());
        }
    }
    for (copy, _) in own.copies.iter().filter(|(_, copy)| copy.volumes.contains(volume)) {
        retire::orphaned_copy(host, copy).await?;
    }
    host.report(StandbyEvent::TookOver([volume.to_owned()].into(), number)).await
}
