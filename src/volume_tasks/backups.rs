//! Interprets the plans and results of backups and restores. Pure.

use std::collections::BTreeSet;

use muster_api::{BackedUp, RestoreVolumes, RestoredVolume, VolumesRestored};
use muster_model::SETTINGS_SNAPSHOT;

/// The hint for [`restore_failures`].
pub const RESTORE_HINT: &str =
    "fix the cause and try again; a host restores all of its volumes or none";

/// Returns the request that restores what `plan` shows, even if there is a newer backup by now.
pub fn confirmed(preview: RestoreVolumes, plan: &VolumesRestored) -> RestoreVolumes {
    let until = plan.volumes.iter().map(|volume| volume.snapshot.at.0).max();
    RestoreVolumes { dry_run: false, until: preview.until.or(until), ..preview }
}

/// Returns true if two plans restore the same snapshots to the same places, with the same effect on the data there.
pub(crate) fn is_same_plan(one: &VolumesRestored, other: &VolumesRestored) -> bool {
    fn effect(one: &RestoredVolume) -> (&str, &str, &str, bool, bool) {
        (&one.volume, &one.host, &one.snapshot.id, one.replaces, one.sets_aside)
    }
    one.volumes.iter().map(effect).eq(other.volumes.iter().map(effect))
}

/// Describes each volume that was not restored.
pub fn restore_failures(restored: &VolumesRestored) -> impl Iterator<Item = String> {
    restored.volumes.iter().filter_map(restore_failure)
}

/// Describes why a volume was not restored, if it failed.
pub fn restore_failure(one: &RestoredVolume) -> Option<String> {
    let reason = one.failure.as_ref()?;
    Some(format!("cannot restore volume `{}` on host `{}`: {reason}", one.volume, one.host))
}

/// Describes each volume or definition whose backup failed, and then each host that did not respond.
pub fn backup_failures(done: &BackedUp) -> impl Iterator<Item = String> {
    let failed = done.hosts.iter().flat_map(|host| {
        let volumes = host.volumes.iter().map(|one| (format!("volume `{}`", one.volume), one));
        let definitions = host.definitions.iter().map(|one| (definition(&one.volume), one));
        volumes.chain(definitions).filter_map(|(what, one)| {
            let reason = one.failure.as_ref()?;
            Some(format!("cannot back up {what} on host `{}`: {reason}", host.host))
        })
    });
    let silent = done.silent.iter();
    failed.chain(silent.map(|one| format!("the volumes on host `{}` are not backed up", one.host)))
}

/// Describes the definitions and settings that were saved, if there are any.
pub fn saved_definitions(done: &BackedUp) -> Option<String> {
    let saved = done.hosts.iter().flat_map(|host| &host.definitions);
    let (settings, apps): (Vec<_>, Vec<_>) =
        saved.filter(|one| one.failure.is_none()).partition(|one| one.volume == SETTINGS_SNAPSHOT);
    let apps = match apps.as_slice() {
        [] => None,
        [one] => Some(definition(&one.volume)),
        all => Some(format!("the definitions of {} apps", all.len())),
    };
    let parts =
        Vec::from_iter(apps.into_iter().chain(settings.first().map(|one| definition(&one.volume))));
    (!parts.is_empty()).then(|| format!("saved {}", parts.join(" and ")))
}

/// Describes an entry of `definitions` by its name, such as `shop/definition`.
fn definition(name: &str) -> String {
    if name == SETTINGS_SNAPSHOT {
        return "the cluster's settings".to_owned();
    }
    format!("the definition of app `{}`", name.split_once('/').map_or(name, |(app, _)| app))
}

/// Describes the data that a backup does not include.
pub fn left_out(done: &BackedUp) -> Vec<String> {
    let all: BTreeSet<_> = done.hosts.iter().flat_map(|host| &host.left_out).collect();
    all.iter().map(|one| format!("{} of app `{}`: {}", one.data, one.app, one.reason)).collect()
}
