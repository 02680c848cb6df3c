//! Completes a blocked takeover with the old host's originals.
//!
//! Containers wait for the takeover, which only the last write completes. A crash therefore leaves the services blocked,
//! and the recovery is safe to retry.

use std::collections::{BTreeMap, BTreeSet};

use crate::damage::{PendingTakeovers, promotions};
use crate::host::{Host, Place, request};
use crate::takeover::{install, lock_pending, remove_partial_copy};
use muster_docker::CreateVolume;
use muster_logic::core::StandbyEvent;
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::view::ClusterView;
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::last_run;
use muster_logic::volumes::standby::work::incoming_takeover;
use muster_model::{AppName, Failure, WallSeconds, is_path_name};

const ENDED: &str = "the failover has ended in the meantime; run the command again";

/// Renames the originals into their volumes. `staged` names the volume on this host that holds each original. Volumes of
/// the takeover without an original continue from the standby copy.
///
/// # Errors
///
/// If the takeover is no longer pending, or the copy of a volume without an original is damaged.
pub async fn complete(host: &impl Host, staged: &BTreeMap<String, String>) -> Result<(), Failure> {
    let (promotions, mut sets) = (promotions(host).await?, BTreeMap::<_, Vec<_>>::new());
    for name in staged.keys() {
        let has_volume = |it: &StandbyPromotion| it.volumes.values().any(|spec| spec.name == *name);
        let index = promotions.iter().position(|(_, it)| has_volume(it));
        let volume = name.clone();
        let found = host.query(move |core| pending_volume(&core.view(), &volume)).await?;
        let (request, takeover) = found.ok_or_else(|| ENDED.to_owned())?;
        sets.entry((index, takeover)).or_default().push(request);
    }
    for ((index, takeover), requests) in sets {
        let promotion = index.map(|index| promotions[index].clone());
        complete_set(host, (&requests, staged), promotion, takeover).await?;
    }
    Ok(())
}

/// Returns the volume to create, and the number and time of its pending takeover.
fn pending_volume(
    view: &ClusterView<'_>,
    name: &str,
) -> Option<(CreateVolume, (u64, WallSeconds))> {
    let app = awaits_takeover(view, name, view.me)?;
    let (key, spec) = last_run(view, app)?.data_spec(name)?;
    let takeover = incoming_takeover(view, app, name)?;
    Some((request(app.as_str(), key, spec.clone()), (takeover.number, takeover.at)))
}

/// Recovers volumes that share one copy. There is no `promotion` if this host no longer lists that copy.
async fn complete_set(
    host: &impl Host,
    (requests, staged): (&[CreateVolume], &BTreeMap<String, String>),
    promotion: Option<(AppName, StandbyPromotion)>,
    (number, at): (u64, WallSeconds),
) -> Result<(), Failure> {
    let originals = BTreeSet::from_iter(requests.iter().map(|it| it.spec.name.clone()));
    let (mut volumes, mut copy) = (originals.clone(), None);
    if let Some((_, promotion)) = &promotion {
        volumes.extend(promotion.volumes.values().map(|spec| spec.name.clone()));
        copy = Some(promotion.copy.clone());
    }
    let is_pending = |(_, pending): &(_, PendingTakeovers)| {
        originals.iter().all(|name| pending.takeovers.get(name).map(|it| it.number) == Some(number))
    };
    let locked = lock_pending(host, &volumes, copy.as_ref(), number).await?;
    let (_locks, pending) = locked.filter(is_pending).ok_or_else(|| ENDED.to_owned())?;
    // The originals are named after the takeover's timestamp, so other local copies need a later one.
    let now = host.now().await.max(WallSeconds(at.0 + 1));
    if let Some((app, mut rest)) = promotion {
        rest.volumes.retain(|_, spec| !originals.contains(&spec.name));
        install(host, &app, (&rest, now), &pending).await?;
    }
    for volume in requests {
        let name = &volume.spec.name;
        remove_partial_copy(host, volume).await?;
        set_existing_aside(host, name, now).await?;
        host.create(volume).await?;
        host.rename(Place::Volume(&staged[name]), name).await?;
        host.adopt(name).await?;
    }
    host.observe().await;
    host.report(StandbyEvent::Recovered { volumes, originals, takeover: (number, at) }).await?;
    match copy {
        Some(copy) => host.remove_copy(&copy).await,
        None => Ok(()),
    }
}

/// Sets aside stale data, or what an earlier attempt has installed. A folder that muster does not manage stays.
async fn set_existing_aside(host: &impl Host, name: &str, at: WallSeconds) -> Result<(), Failure> {
    if !is_path_name(name) {
        return host.make_room(name, Reason::Replaced, at).await;
    }
    if host.volumes().await?.iter().any(|one| one.name == name) && host.exists(name).await? {
        host.set_content_aside((name, Place::Volume(name)), Reason::Replaced, at).await?;
    }
    Ok(())
}
