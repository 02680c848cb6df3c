//! Finds the standby copies that planned takeovers turn into volumes on this host.

use std::collections::BTreeMap;

use crate::host::operation::{Failure, StandbyPromotion};
use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use crate::volumes::handover::is_taken_over;
use crate::volumes::standby::damage::{self, Damage};
use crate::volumes::standby::is_chosen;
use crate::volumes::{last_run, planned_data, planned_revision};
use muster_model::{AppName, Container, Plan, SealedRevision, Takeover, VolumeSpec};

/// Returns a revision with the volumes of the takeovers in the plan of an app that does not run. `down -v` deletes the
/// app's history, so the revision is then from an app that shares the data.
pub(super) fn describing_revision<'a>(
    view: &ClusterView<'a>,
    plan: &Plan,
) -> Option<&'a SealedRevision> {
    let mut pending = plan.takeovers.iter().filter(|(_, it)| !it.moved).peekable();
    pending.peek()?;
    let has_all =
        |other: &&SealedRevision| pending.clone().all(|(name, _)| other.data_spec(name).is_some());
    let mut others = view.state.apps().filter_map(|app| last_run(view, app));
    last_run(view, &plan.app).or_else(|| others.find(has_all))
}

/// Like [`promotions`], but pairs each with the revision's app. Ignores a lost copy, which the container start reports.
pub(super) fn pending_promotions<'n>(
    view: &ClusterView<'_>,
    subject @ (_, revision): (&AppName, &SealedRevision),
    volumes: impl Iterator<Item = &'n String>,
) -> Vec<(AppName, StandbyPromotion)> {
    let all = promotions(view, subject, volumes).unwrap_or_default();
    all.into_iter().map(|promotion| (revision.app.clone(), promotion)).collect()
}

/// Returns the last takeover of a volume, if it brought the volume to this host.
pub fn incoming_takeover<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
    volume: &str,
) -> Option<&'a Takeover> {
    let takeover = view.plans.get(app)?.takeovers.get(volume)?;
    (takeover.host == *view.me && !takeover.moved).then_some(takeover)
}

/// Like [`continues`], for the data of an existing container. A move that is interrupted leaves its old containers.
///
/// # Errors
///
/// If this host no longer has one of the copies.
pub fn awaited_by(
    view: &ClusterView<'_>,
    Container { replica, generation, .. }: &Container,
) -> Result<Vec<StandbyPromotion>, Failure> {
    let mount = |plan: &Plan| {
        let own = plan.of_replica(replica).iter().find(|it| it.generation == *generation)?;
        let revision = view.state.revision(&replica.app, &own.revision)?;
        let deployment = spec_of(view.state, plan, own)?;
        Some((revision, planned_data(view, (revision, &deployment), &replica.service)))
    };
    let plan = view.plans.get(&replica.app).filter(|plan| !plan.takeovers.is_empty());
    let Some((revision, data)) = plan.and_then(|plan| mount(plan)) else { return Ok(Vec::new()) };
    continues(view, revision, data.iter().map(|data| &data.name))
}

/// Returns the standby copies that have yet to become these volumes.
///
/// # Errors
///
/// If this host no longer has one of the copies.
pub fn continues<'n>(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    volumes: impl Iterator<Item = &'n String>,
) -> Result<Vec<StandbyPromotion>, Failure> {
    promotions(view, (&revision.app, revision), volumes)
}

/// Like [`continues`], for the takeovers that `planner` has planned.
fn promotions<'n>(
    view: &ClusterView<'_>,
    (planner, revision): (&AppName, &SealedRevision),
    volumes: impl Iterator<Item = &'n String>,
) -> Result<Vec<StandbyPromotion>, Failure> {
    let own = view.state.standbys_of(view.me);
    let mut found: Vec<StandbyPromotion> = Vec::new();
    for name in volumes {
        let Some(takeover) = incoming_takeover(view, planner, name) else { continue };
        let is_found = found
            .iter()
            .any(|promotion| promotion.volumes.values().any(|volume| volume.name == *name));
        if is_found || is_taken_over(view, name, takeover) {
            continue;
        }
        let number = takeover.number;
        let copies = own.into_iter().flat_map(|own| own.copies_and_fallbacks());
        // An older copy of other volumes may also contain this volume.
        let copies = copies.filter(|(_, copy)| copy.volumes.contains(name));
        let is_included = |volume: &String| {
            incoming_takeover(view, planner, volume).is_some_and(|it| it.number == number)
        };
        let (copy, info) = copies
            .filter(|(_, copy)| is_chosen(copy, takeover))
            .max_by_key(|(_, copy)| (copy.volumes.iter().all(is_included), copy.at))
            .ok_or_else(|| {
                damage::failure(view, &[(name.clone(), vec![Damage::Missing])].into())
            })?;
        let planned = planned_revision(view, &revision.app)
            .into_iter()
            .flat_map(|planned| planned.data_specs());
        let is_deleted = |volume: &String| {
            let known = view.plans.get(planner).and_then(|plan| plan.takeovers.get(volume));
            known.is_some_and(|it| it.number == number && it.moved)
        };
        let all = revision.data_specs().chain(planned);
        let all =
            all.filter(|(_, spec)| info.volumes.contains(&spec.name) && !is_deleted(&spec.name));
        let all: BTreeMap<_, _> =
            all.map(|(key, spec)| (&spec.name, (key.clone(), spec.clone()))).collect();
        let mut volumes: BTreeMap<String, VolumeSpec> = all.into_values().collect();
        // The app may have dropped a volume since the takeover was planned. Other apps still wait for that volume.
        let earlier = view.state.revisions(&revision.app).flat_map(|(_, one)| one.data_specs());
        for (key, spec) in earlier.filter(|(_, spec)| info.volumes.contains(&spec.name)) {
            if is_included(&spec.name) && volumes.values().all(|known| known.name != spec.name) {
                volumes.entry(key.clone()).or_insert_with(|| spec.clone());
            }
        }
        found.push(StandbyPromotion { copy: copy.clone(), volumes, number, at: takeover.at });
    }
    Ok(found)
}
