//! Keeps the data of an app that is down with what it shares with running apps, so that both are still copied, moved
//! and taken over together. Otherwise, its next `up` would find its data on two hosts.
//!
//! An app that is down must never hold a running one back. So a unit only joins if all of its data can be copied, and
//! it loses the data that no longer exists.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::choice;
use super::units::{self, Kind, Transfers, Unit, overlap};
use crate::view::ClusterView;
use crate::volumes::copyable::skip_reason;
use crate::volumes::handover::{has_or_awaits, moved_to};
use crate::volumes::standby::{Group, groups};
use muster_model::{DataChoice, HostId, Protection, SealedRevision};

/// Adds the units of these revisions that share data with classified units, directly or through each other, and the
/// units that were copied together with those.
pub(super) fn join<'a>(
    view: &ClusterView<'_>,
    (settings, transfers): (&Protection, &Transfers),
    mut revisions: Vec<&'a SealedRevision>,
    units: &mut Vec<Unit<'a>>,
) {
    let mut candidates = Vec::new();
    let mut next = 0;
    while let Some(partner) = units.get(next) {
        // Most apps share nothing, and finding their units takes longer than this check.
        let related = revisions.extract_if(.., |revision| {
            let mut names = revision.data_specs().map(|(_, spec)| &spec.name);
            names.any(|name| partner.data.keys().any(|theirs| overlap(name, theirs)))
        });
        candidates.extend(related.flat_map(|revision| units::of(view, revision, None)));
        let joined = candidates.iter().enumerate().find_map(|(index, unit)| {
            let unit = classify_with(view, (settings, transfers), unit, partner)?;
            units.iter().all(|other| !clashes(transfers, &unit, other)).then_some((index, unit))
        });
        match joined {
            Some((index, unit)) => {
                candidates.remove(index);
                units.push(unit);
            }
            None => next += 1,
        }
    }
}

/// Returns a classified copy of a unit, if it belongs with `partner` and all of its data can follow.
fn classify_with<'a>(
    view: &ClusterView<'_>,
    (settings, transfers): (&Protection, &Transfers),
    unit: &Unit<'a>,
    partner: &Unit<'_>,
) -> Option<Unit<'a>> {
    let host = partner.host.as_ref()?;
    if unit.is_global || unit.has_replica_data || !transfers.are_neighbors(unit, partner) {
        return None;
    }
    let mut data = BTreeMap::new();
    for (name, kind) in &unit.data {
        if *kind == Kind::Volume {
            is_copyable(settings, unit.revision, name).then_some(())?;
            data.insert(name.clone(), Kind::Volume);
        } else if let Some(outer) = partner.folder_of(name) {
            data.insert(outer.clone(), Kind::Folder);
        } else if choice(settings, unit.revision, name) != Some(false) {
            data.insert(unit.revision.data.folder_of(name)?.clone(), Kind::Folder);
        }
    }
    if was_merged(unit, partner) {
        data.extend(partner.data.clone());
    }
    let is_shared = |name: &String, kind: &Kind| partner.data.get(name) == Some(kind);
    data.iter().find(|(name, kind)| is_shared(name, kind))?;
    let mut hosts = transfers.peers(host);
    hosts.extend(partner.places.iter().map(|(_, host)| host));
    data.retain(|name, kind| is_shared(name, kind) || is_on(view, name, &hosts));
    let (services, host) = (unit.services.clone(), Some(host.clone()));
    Some(Unit { services, host, data, places: unit.places.clone(), is_down: true, ..*unit })
}

/// Returns true if two units of an app were copied together when it last ran.
fn was_merged(unit: &Unit<'_>, partner: &Unit<'_>) -> bool {
    let has_both =
        |group: &Group| [unit, partner].iter().all(|one| group.services.contains(one.name));
    unit.revision.app == partner.revision.app && groups(unit.revision).iter().any(has_both)
}

fn is_copyable(settings: &Protection, revision: &SealedRevision, volume: &str) -> bool {
    revision.data_spec(volume).is_some_and(|(_, spec)| skip_reason(spec).is_none())
        && revision.data.choices.get(volume) != Some(&DataChoice::Exclude)
        && settings.choices.get(volume) != Some(&false)
}

/// Returns true if one of these hosts has the current copy, and can use it.
fn is_on(view: &ClusterView<'_>, name: &str, hosts: &BTreeSet<&HostId>) -> bool {
    hosts.iter().any(|host| {
        let is_blocked =
            view.hosts.get(host).is_some_and(|host| host.facts.blocked_paths.contains_key(name));
        match view.has_volume(host, name) {
            true => !is_blocked && moved_to(view, name, host).is_none(),
            false => has_or_awaits(view, name, host),
        }
    })
}

/// Returns true if another unit uses some of the same data in a way that would block their set.
fn clashes(transfers: &Transfers, unit: &Unit<'_>, other: &Unit<'_>) -> bool {
    let theirs = || other.data.iter().filter(|(_, kind)| **kind != Kind::PerHost);
    unit.data.iter().any(|own| {
        theirs().any(|theirs| {
            overlap(own.0, theirs.0) && (own != theirs || !transfers.are_neighbors(unit, other))
        })
    })
}
