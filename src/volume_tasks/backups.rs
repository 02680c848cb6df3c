//! Interprets the plans and results of backups and restores. Pure.

use std::collections::BTreeSet;

use muster_api::{BackedUp, RestoreVolumes, VolumesRestored};

/// The hint for [`restore_failures`].
pub const RESTORE_HINT: &str =
    "fix the cause and try again; a host restores all of its volumes or none";

/// Returns the request that restores what `plan` shows, even if there is a newer backup by now.
pub fn confirmed(preview: RestoreVolumes, plan: &VolumesRestored) -> RestoreVolumes {
    let until = plan.volumes.iter().map(|volume| volume.snapshot.at.0).max();
    RestoreVolumes { dry_run: false, until: preview.until.or(until), ..preview }
}

/// Describes each volume that was not restored.
pub fn restore_failures(restored: &VolumesRestored) -> impl Iterator<Item = String> {
    restored.volumes.iter().filter_map(|one| {
        let reason = one.failure.as_ref()?;
        Some(format!("cannot restore volume `{}` on host `{}`: {reason}", one.volume, one.host))
    })
}

/// Describes each volume whose backup failed, and then each host that did not respond.
pub fn backup_failures(done: &BackedUp) -> impl Iterator<Item = String> {
    let all = done.hosts.iter().flat_map(|host| host.volumes.iter().map(move |one| (host, one)));
    let failed = all.filter_map(|(host, one)| {
        let reason = one.failure.as_ref()?;
        Some(format!("cannot back up volume `{}` on host `{}`: {reason}", one.volume, host.host))
    });
    let silent = done.silent.iter();
    failed.chain(silent.map(|one| format!("the volumes on host `{}` are not backed up", one.host)))
}

/// Describes the data that a backup does not include.
pub fn left_out(done: &BackedUp) -> Vec<String> {
    let all: BTreeSet<_> = done.hosts.iter().flat_map(|host| &host.left_out).collect();
    all.iter().map(|one| format!("{} of app `{}`: {}", one.data, one.app, one.reason)).collect()
}
