//! Chooses the snapshots from which the volumes of an app are restored, and the hosts that need them.

use std::collections::{BTreeMap, BTreeSet};

use super::images;
pub use super::locations::{Location, locations};
use super::locations::{is_per_host, unnamed};
use super::per_replica::replica_volumes;
use super::places::Places;
pub use crate::deprecated::volume_backup_restore::*;

use crate::view::ClusterView;

use crate::volumes::moves::is_changing_hosts;
use muster_model::{
    AppName, HostId, Liveness, Plan, SealedRevision, Snapshot, VolumeSpec, WallSeconds,
};

/// Minimum number of digits to identify a snapshot.
const ID_DIGITS_MIN: usize = 4;

/// Which snapshots a user wants.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SnapshotSelector {
    /// Only this volume, by its name in Docker or its key in the Compose file.
    pub volume: Option<String>,
    /// Only snapshots from this host. If each host has its own volume, only this host's volume is restored.
    pub host: Option<String>,
    /// A snapshot by the start of its id, or else a time as the user wrote it.
    pub at: Option<String>,
    /// `at` parsed as a time. Selects the last snapshot until then.
    pub until: Option<WallSeconds>,
    /// Id of this cluster. Snapshots of other clusters are only used for volumes that have no snapshot from this
    /// cluster.
    pub cluster: String,
}

/// What to restore.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Chosen {
    /// The volumes with their snapshots.
    pub volumes: Vec<Restore>,
    /// Volumes without a matching snapshot, by Docker name. They stay as they are.
    pub without: BTreeSet<String>,
    /// The volumes in `without` that should have a snapshot.
    pub lacking: BTreeSet<String>,
    /// Images that no host has any more, and the snapshot from which this host loads them.
    pub images: Option<(BTreeSet<String>, Snapshot)>,
}

/// A volume to restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// Key in the Compose file.
    pub key: String,
    /// Name in Docker.
    pub volume: String,
    /// The host that has or needs the volume.
    pub host: HostId,
    /// The snapshot.
    pub snapshot: Snapshot,
    /// Earlier snapshots that also match, oldest first.
    pub earlier: Vec<Snapshot>,
}

/// Why nothing can be restored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The app has no such volume.
    #[error("app `{app}` has no volume `{volume}`")]
    NoVolume {
        /// The app.
        app: AppName,
        /// The requested volume.
        volume: String,
        /// The volumes of the app.
        known: Vec<String>,
    },
    /// The repository has no matching snapshot.
    #[error("there is no matching volume backup for app `{app}`")]
    NoSnapshot {
        /// The app.
        app: AppName,
    },
    /// A folder has no snapshot, and the app has snapshots of folders that it no longer uses.
    #[error("`{folder}` has no backup, and the backup of `{unused}` matches no folder of the app")]
    Unmatched {
        /// The folder without a snapshot.
        folder: String,
        /// The folders with snapshots.
        unused: String,
    },
    /// The volume has no host.
    #[error("volume `{volume}` is not assigned to a host yet")]
    NoHost {
        /// The volume.
        volume: String,
    },
    /// The host does not respond.
    #[error("volume `{volume}` is on host `{host}`, which is not responding")]
    DeadHost {
        /// The volume.
        volume: String,
        /// The host's name, or its id if that is ambiguous.
        host: String,
    },
}

impl RestoreError {
    /// Returns a hint for users.
    pub fn hint(&self) -> String {
        match self {
            Self::NoVolume { known, .. } if known.is_empty() => {
                "run `muster volume ls` to list the app's volumes".to_owned()
            }
            Self::NoVolume { known, .. } => format!("known volumes: `{}`", known.join("`, `")),
            Self::NoSnapshot { .. } => "run `muster backup ls` to see all backups".to_owned(),
            Self::Unmatched { .. } => {
                "mount the folder as it was in the backup, or restore the rest with `--volume`"
                    .to_owned()
            }
            Self::NoHost { .. } => {
                "run `muster down` for the app, then try again; backups of 0.2.0 and earlier need \
                                    `muster up` instead"
                    .to_owned()
            }
            Self::DeadHost { host, .. } => format!(
                "if the host is permanently lost, run `muster down` for the app and `muster host forget --force {host}`, \
                 then try again"
            ),
        }
    }
}

/// Chooses the newest matching snapshot of each volume of an app.
///
/// # Errors
///
/// If there is none, or a host is missing.
pub fn choose(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    selector: &SnapshotSelector,
    snapshots: &[Snapshot],
) -> Result<Chosen, RestoreError> {
    let app = || revision.app.clone();
    let mut all = locations(view, (revision, plan));
    let places = Places::new(revision, all.iter().map(|one| (&one.key, &one.name)), snapshots);
    let (lost, archive) = (images::lost(view, revision), images::snapshot_name(view, &app()));
    let wants_images =
        !lost.is_empty() && selector.volume.as_ref().is_none_or(|one| *one == archive);
    if let Some(volume) = &selector.volume {
        let is_wanted = |location: &Location| {
            let declared = revision.volumes.get(&location.key).map(|spec| &spec.name);
            [&location.key, &location.name].contains(&volume) || declared == Some(volume)
        };
        if !wants_images && !all.iter().any(is_wanted) {
            let known: BTreeSet<String> = all
                .into_iter()
                .map(|it| revision.folder_of_volume(&it.key).unwrap_or(it.name))
                .collect();
            let known = known.into_iter().collect();
            return Err(RestoreError::NoVolume { app: app(), volume: volume.clone(), known });
        }
        all.retain(is_wanted);
    }
    let named = |one: &&Snapshot| {
        selector
            .at
            .as_ref()
            .is_some_and(|at| at.len() >= ID_DIGITS_MIN && one.id.starts_with(at.as_str()))
    };
    let named = snapshots.iter().find(named);
    if named.is_none() && selector.at.is_some() && selector.until.is_none() {
        return Err(RestoreError::NoSnapshot { app: app() });
    }
    // Oldest first, and snapshots of this cluster last.
    let candidates = |volume: &str, host: Option<&String>| {
        let matching = snapshots.iter().filter(|snapshot| {
            let is_in_time = match named {
                Some(named) => {
                    snapshot.id == named.id
                        || snapshot.volume == named.volume && snapshot.at < named.at
                }
                None => selector.until.is_none_or(|until| snapshot.at <= until),
            };
            snapshot.volume == volume
                && is_in_time
                && host.is_none_or(|host| snapshot.host == *host)
        });
        let mut matching: Vec<Snapshot> = matching.cloned().collect();
        matching.sort_by_key(|snapshot| (snapshot.cluster == selector.cluster, snapshot.at));
        matching
    };
    let is_allowed = |one: &Snapshot| named.is_none_or(|named| one.id == named.id);
    let images = candidates(&archive, selector.host.as_ref())
        .into_iter()
        .rfind(is_allowed)
        .filter(|_| wants_images);
    let mut chosen =
        Chosen { images: images.map(|snapshot| (lost, snapshot)), ..Chosen::default() };
    let is_selected = named.is_some() || selector.volume.is_some();
    for Location { key, name: volume, host, is_per_host, is_excluded, is_expected } in all {
        let host_name = host.as_ref().map(|host| view.host_name(host));
        if is_per_host && selector.host.is_some() && selector.host != host_name {
            continue;
        }
        let from = if is_per_host { host_name.as_ref() } else { selector.host.as_ref() };
        let former = places.former_name(&volume).map(|name| candidates(name, from));
        let mut earlier = [former.unwrap_or_default(), candidates(&volume, from)].concat();
        let position = earlier.iter().rposition(is_allowed);
        let Some(snapshot) =
            position.filter(|_| is_selected || !is_excluded).map(|at| earlier.remove(at))
        else {
            if is_expected && named.is_none() && selector.host.is_none() {
                chosen.lacking.insert(volume.clone());
            }
            chosen.without.insert(volume);
            continue;
        };
        earlier.retain(|other| other.at <= snapshot.at);
        // Without a host, report the volume only if there is something to restore.
        let host = host.filter(|host| !view.state.is_removed(host));
        let Some(host) = host else { return Err(RestoreError::NoHost { volume }) };
        if view.liveness(&host) == Liveness::Dead {
            // After a cluster was restored, a new host may have the same name.
            let name = view.host_name(&host);
            let is_unique = view.hosts.values().filter(|it| it.facts.name == name).count() < 2;
            let host = if is_unique { name } else { host.to_string() };
            return Err(RestoreError::DeadHost { volume, host });
        }
        chosen.volumes.push(Restore { key, volume, host, snapshot, earlier });
    }
    if named.is_none()
        && let Some((folder, unused)) = places.unmatched(&chosen.without)
    {
        return Err(RestoreError::Unmatched { folder, unused });
    }
    match chosen.volumes.is_empty() && chosen.images.is_none() {
        true => Err(RestoreError::NoSnapshot { app: app() }),
        false => Ok(chosen),
    }
}

/// Returns a volume of an app as this host creates it: that with this name in Docker.
pub fn spec_here(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    (key, name): (&str, &str),
) -> Option<VolumeSpec> {
    let own = replica_volumes(view, (revision, plan), key).into_iter().map(|(spec, _)| spec);
    let others = unnamed(view, (revision, plan)).into_iter().map(|(_, spec, _)| spec);
    own.chain(revision.volumes.get(key).cloned()).chain(others).find(|spec| spec.name == name)
}

/// Returns true while a volume moves to or from this host, or its standby copy is about to take over here. Either would
/// replace restored data, or leave it behind.
pub fn is_moving(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    (key, name): (&str, &str),
) -> bool {
    if is_changing_hosts(view, name) {
        return true;
    }
    if is_per_host(revision, key) {
        return false;
    }
    if let Some((.., host)) =
        unnamed(view, (revision, plan)).iter().find(|(_, spec, _)| spec.name == name)
    {
        let pinned = plan.pins.get(name).filter(|_| revision.data.managed.contains_key(name));
        return pinned.unwrap_or(host) != view.me;
    }
    let is_leaving = plan.pins.get(name).is_some_and(|host| host != view.me);
    let homes = view
        .hosts
        .iter()
        .filter(|(_, host)| host.liveness != Liveness::Dead && host.facts.volumes.contains(name));
    let homes: Vec<&HostId> = homes.map(|(host, _)| *host).collect();
    let is_arriving = !homes.is_empty() && !homes.contains(&view.me);
    is_leaving || is_arriving
}

/// Returns the snapshot for a test: the last one of a volume, on each day of another.
pub fn sample(snapshots: &[Snapshot], now: WallSeconds) -> Option<&Snapshot> {
    let mut last: BTreeMap<(&str, &str), &Snapshot> = BTreeMap::new();
    for snapshot in snapshots {
        let latest = last.entry((&snapshot.volume, &snapshot.host)).or_insert(snapshot);
        *latest = if snapshot.at > latest.at { snapshot } else { latest };
    }
    let day = usize::try_from(now.0 / 86_400).unwrap_or_default();
    last.values().nth(day.checked_rem(last.len())?).copied()
}
