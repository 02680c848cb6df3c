//! Turns a standby copy into the actual volumes, and puts aside what is there under their names. Each step is atomic,
//! so volumes are complete at every moment, and the next attempt continues after a crash.

use std::collections::BTreeMap;

use crate::containers::observer::ObserverHandle;
use crate::event_loop::core_handle::CoreHandle;
use crate::volumes::{LOCK_TIMEOUT, Mover};

use muster_logic::core::{Event, StandbyEvent};
use muster_logic::host::operation::{Failure, StandbyPromotion};
use muster_logic::volumes::moves;
use muster_model::{AppName, HostId, HostStandbys, is_path_name};
use muster_storage::Storage;
use muster_storage::aside::{self, Reason, make_room, set_folder_aside};
use muster_storage::copies::{CopyLocation, volume_of};
use muster_storage::{content, find, request};

/// Makes the volumes of an app continue from a copy, records that, and removes the rest of the copy.
///
/// # Errors
///
/// If the copy is missing or incomplete, a container uses a volume with the same name, or the store cannot be written.
#[tracing::instrument(name = "volume", skip_all, fields(
    id = ?Vec::from_iter(promotion.volumes.values().map(|spec| &spec.name))
))]
pub(crate) async fn complete(
    storage: &Storage,
    (mover, core, observer): (&Mover, &CoreHandle, &ObserverHandle),
    app: &AppName,
    promotion: &StandbyPromotion,
) -> Result<(), Failure> {
    let keep = async |event| core.commit(event).await.map_err(|error| Failure::from(error.message));
    let _guard = mover.lock(&promotion.copy, LOCK_TIMEOUT).await?;
    let report = core.query(|core| core.state().standbys_of(core.me()).cloned()).await;
    let report = report.map_err(|error| Failure::from(error.message))?.unwrap_or_default();
    let HostStandbys { done, handed_over, .. } = report;
    if promotion.volumes.values().all(|spec| done.get(&spec.name) >= Some(&promotion.number)) {
        return Ok(());
    }
    // Until the takeover is recorded, these folders still count as moved away.
    let mut guards = Vec::new();
    for spec in promotion.volumes.values().filter(|spec| is_path_name(&spec.name)) {
        guards.push(mover.lock(&spec.name, LOCK_TIMEOUT).await?);
    }
    // A plan that this host has made but cannot store would be lost in a crash.
    keep(Event::Timer).await?;
    execute(storage, app.as_str(), promotion, &handed_over).await?;
    // To other hosts, a takeover that is done without its volume means that the volume was removed.
    observer.observe().await;
    let volumes = promotion.volumes.values().map(|spec| spec.name.clone()).collect();
    keep(Event::Standby(Box::new(StandbyEvent::TookOver(volumes, promotion.number)))).await?;
    remove_copy(storage, &promotion.copy).await
}

async fn execute(
    storage: &Storage,
    app: &str,
    promotion: &StandbyPromotion,
    handed_over: &BTreeMap<String, HostId>,
) -> Result<(), Failure> {
    let location = CopyLocation::find(storage, &promotion.copy).await?;
    let lost = || format!("this host has lost its copy `{}`", volume_of(&promotion.copy));
    let location = location.ok_or_else(lost)?;
    let state = location.complete().await?.ok_or_else(lost)?;
    let present = location.present().await?.map(|copy| copy.volumes).unwrap_or_default();
    for (key, spec) in &promotion.volumes {
        let copy = location.part(&spec.name);
        if !present.contains(&spec.name) {
            // An earlier attempt has moved it.
            let is_moved = aside::is_empty(&copy).await?;
            storage.volume(&spec.name).await?.filter(|_| is_moved).ok_or_else(lost)?;
            storage.adopt(&spec.name).await?;
            continue;
        }
        // A partial copy left by a cancelled move would make other hosts treat the volume as incomplete.
        let partial = moves::incoming(&spec.name);
        let volume = request(app, key, spec.clone());
        if storage.volumes().await?.iter().any(|one| one.name == partial && one.key == volume.key) {
            storage.remove_volume(&partial).await?;
        }
        // Whatever is at the path of a folder stays, and fails the takeover.
        if !is_path_name(&spec.name) {
            // It must not pass for the newer data that the failed host sets aside, with the time of the takeover.
            let reason = if handed_over.contains_key(&spec.name) {
                Reason::Moved
            } else {
                Reason::Superseded
            };
            make_room(storage, &spec.name, reason, state.at).await?;
        }
        let copy = content(&spec.name, copy).await?;
        storage.ensure_volume(&volume).await?;
        storage.rename(copy, find(storage, &spec.name).await?.folder).await?;
        storage.adopt(&spec.name).await?;
        tracing::info!(volume = spec.name, "the volume failed over to its copy on this host");
    }
    // The rest may be all that is left of an app that does not run.
    for name in
        present.iter().filter(|name| promotion.volumes.values().all(|spec| spec.name != **name))
    {
        set_folder_aside(storage, (name, location.part(name)), Reason::HostLost, promotion.at)
            .await?;
    }
    Ok(())
}

/// Removes a copy.
///
/// # Errors
///
/// If a container uses it, or Docker does not respond.
pub(super) async fn remove_copy(storage: &Storage, name: &str) -> Result<(), Failure> {
    if let Some(location) = CopyLocation::find(storage, name).await? {
        storage.remove_volume(&volume_of(name)).await?;
        location.retain_folders(storage, &Default::default()).await?;
    }
    Ok(())
}
