//! Decides which volumes `down -v` deletes.
//!
//! The removal stays in the state for good, and hosts find the app's volumes by their labels. So that it cannot delete
//! data later, it lists the volumes to keep, and each host records those that it has spared.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::handover::{awaits_takeover, pending_takeovers};
use super::standby::SUFFIX;
use super::{folder_of_volume, last_run, mounted, running_revisions, used_by_other_apps};
use crate::view::ClusterView;
use muster_model::{
    AppName, FOLDER_LABEL, Intent, Liveness, PROJECT_FOLDER_LABEL, Revision, VolumeSpec,
    WallSeconds, is_path_name,
};
use muster_reconcile::RemovalOrder;

/// A removal that is older than this only sets the volumes aside. The core also detects late removals without a clock.
const DELETE_WINDOW: Duration = Duration::from_secs(60);

/// What `down -v` does with the volumes of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Removal {
    /// Existing volumes to delete, including those from earlier revisions.
    pub deleted: BTreeSet<String>,
    /// Volumes that stay because another app mounts them.
    pub shared: BTreeSet<String>,
    /// Volumes that stay because the app marks them as external, although muster may have created them.
    pub external: BTreeSet<String>,
    /// Standby copies that stay because they also protect another app.
    pub copies: BTreeSet<String>,
    /// Volumes that stay because they stand in for a folder, with the folder's path. Docker Compose keeps folders too.
    pub folders: BTreeMap<String, String>,
    /// The project folder on a laptop that those volumes came from.
    pub project_folder: Option<String>,
}

impl Removal {
    /// Decides for the current state of an app.
    pub fn of(view: &ClusterView<'_>, app: &AppName) -> Self {
        let Some(last) = last_run(view, app) else {
            // A repeated command must not widen the first removal.
            let kept =
                view.state.winner(app).into_iter().flat_map(|revision| revision.volumes.values());
            let mut removal = Self::default();
            for VolumeSpec { name, labels, .. } in kept {
                removal.project_folder =
                    labels.get(PROJECT_FOLDER_LABEL).cloned().or(removal.project_folder);
                match labels.get(FOLDER_LABEL) {
                    Some(folder) => drop(removal.folders.insert(name.clone(), folder.clone())),
                    None => drop(removal.external.insert(name.clone())),
                }
            }
            return removal;
        };
        let external = last.volumes.values().filter(|spec| spec.external);
        let external: BTreeSet<String> = external.map(|spec| spec.name.clone()).collect();
        let mut own = BTreeSet::new();
        for revision in running_revisions(view, app) {
            let theirs = revision.volumes.values().filter(|spec| spec.external);
            let theirs: BTreeSet<&String> = theirs.map(|spec| &spec.name).collect();
            own.extend(mounted(view, revision).into_iter().filter(|name| !theirs.contains(name)));
        }
        // Hosts may have folders that no stored revision mounts any more. The folders of a rehearsal are clones.
        let existing = view.hosts.values().flat_map(|host| &host.facts.volumes);
        let existing = existing.filter(|name| name.starts_with(&format!("{app}_")));
        let folders = own.iter().chain(existing).filter(|_| !last.is_rehearsal());
        let folders: BTreeMap<String, String> = folders
            .filter_map(|name| Some((name.clone(), folder_of_volume(view, app, name)?)))
            .collect();
        own.retain(|name| !external.contains(name) && !folders.contains_key(name));
        let others = used_by_other_apps(view, app);
        let is_shared = |name: &String| others.iter().any(|(_, theirs)| theirs.contains(name));
        let (shared, mut deleted): (BTreeSet<_>, BTreeSet<_>) =
            own.into_iter().partition(is_shared);
        deleted.retain(|name| view.volume_host(name).is_some());
        let source = view.state.source_of(last).map(|(_, source)| source);
        let project_folder = source.filter(|it| !it.folders.is_empty()).map(|it| it.directory);
        Self {
            deleted,
            shared,
            external,
            copies: shared_copies(view, app),
            folders,
            project_folder,
        }
    }

    /// Returns the `volumes` of the revision that removes the app: the volumes that stay, marked as external.
    pub fn kept(&self) -> BTreeMap<String, VolumeSpec> {
        let spec = |name: &String| {
            let folder = self.folders.get(name);
            let project = folder.and(self.project_folder.as_ref());
            let labels = [(FOLDER_LABEL, folder), (PROJECT_FOLDER_LABEL, project)].into_iter();
            let labels = labels.filter_map(|(key, value)| Some((key.to_owned(), value?.clone())));
            let (name, labels) = (name.clone(), labels.collect());
            VolumeSpec { name, external: true, labels, ..VolumeSpec::default() }
        };
        let all = self.shared.iter().chain(&self.external).chain(&self.copies);
        let all = all.chain(self.folders.keys());
        all.map(|name| (name.clone(), spec(name))).collect()
    }
}

/// Returns the volumes with standby copies that an app shares with another app. Each volume has the label of only one
/// of the apps.
fn shared_copies(view: &ClusterView<'_>, app: &AppName) -> BTreeSet<String> {
    let others = view.state.apps().filter(|other| *other != app);
    let others: Vec<_> = others.filter_map(|other| last_run(view, other)).collect();
    let is_shared = |name: &String| {
        let mut theirs = others.iter().filter_map(|other| other.data_spec(name));
        theirs.any(|(_, spec)| spec.standby.is_some())
            && running_revisions(view, app).any(|own| own.data_spec(name).is_some())
    };
    let all = view.state.standbys().flat_map(|(_, report)| &report.copies);
    let shared = all.filter(|(_, copy)| copy.volumes.iter().any(is_shared));
    shared.map(|(name, _)| format!("{name}{SUFFIX}")).collect()
}

/// Returns the volumes of this host that `down -v` has spared, each with the sequence of that removal. `volumes` are
/// those in the engine with their apps, and `kept` those that the engine has just refused to remove, or that are in use
/// on this side of a partition.
pub fn spared(
    view: &ClusterView<'_>,
    volumes: &[(String, AppName)],
    kept: &BTreeSet<String>,
) -> BTreeMap<String, u64> {
    let before = view.state.standbys_of(view.me).map(|report| &report.spared);
    let mut spared = BTreeMap::new();
    for (name, app) in volumes {
        let before = before.and_then(|before| before.get(name)).copied();
        let removal =
            view.state.winner(app).filter(|revision| revision.intent == Intent::RemoveWithVolumes);
        let removal = removal.filter(|removal| {
            before == Some(removal.sequence)
                || kept.contains(name)
                || removal.volumes.contains_key(name)
                || is_last_copy(view, name, removal)
                || used_by_other_apps(view, app).iter().any(|(_, theirs)| theirs.contains(name))
        });
        let sequence = removal.map(|removal| removal.sequence).or(before);
        spared.extend(sequence.map(|sequence| (name.clone(), sequence)));
    }
    spared
}

/// Returns true if a revision that removes an app with its volumes leaves this volume or folder in place.
pub(crate) fn survives_removal(view: &ClusterView<'_>, removal: &Revision, name: &str) -> bool {
    is_path_name(name)
        || removal.volumes.contains_key(name)
        || used_by_other_apps(view, &removal.app).iter().any(|(_, theirs)| theirs.contains(name))
}

/// Returns true for the standby copy of data that a removal keeps, if the host with that data may be lost or the copy
/// is taking over.
fn is_last_copy(view: &ClusterView<'_>, name: &str, removal: &Revision) -> bool {
    let own = view.state.standbys_of(view.me);
    let copy = name.strip_suffix(SUFFIX).and_then(|name| own?.copies.get(name));
    copy.is_some_and(|copy| {
        let is_lost = view.liveness(&copy.from) != Liveness::Alive;
        copy.volumes.iter().any(|volume| {
            is_lost && removal.volumes.contains_key(volume)
                || survives_removal(view, removal, volume)
                    && awaits_takeover(view, volume, view.me).is_some()
        })
    })
}

/// Returns the order for an app, or `None` unless its current revision removes its volumes.
pub fn order(
    view: &ClusterView<'_>,
    app: &AppName,
    spared: &BTreeMap<String, u64>,
    now: WallSeconds,
) -> Option<RemovalOrder> {
    let removal =
        view.state.winner(app).filter(|revision| revision.intent == Intent::RemoveWithVolumes)?;
    let spared = spared.iter().filter(|(_, sequence)| **sequence == removal.sequence);
    // Let another app's takeover finish first. If it were interrupted, it would wait for the deleted volume.
    let pending = pending_takeovers(view).filter(|(_, takeover)| takeover.host == *view.me);
    Some(RemovalOrder {
        spared: spared
            .map(|(name, _)| name)
            .chain(pending.map(|(name, _)| name))
            .cloned()
            .collect(),
        is_late: now.0.saturating_sub(removal.origin.at.0) > DELETE_WINDOW.as_secs(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, app, mounting, revision, volume};
    use muster_model::{Mount, MountSource, folder_key};

    #[test]
    fn folders_stay_even_without_a_label_or_a_revision() {
        let [labelled, unlabelled, forgotten] = ["a/db", "data", "logs"].map(folder_key);
        let source = MountSource::Volume { name: unlabelled.clone(), nocopy: true, subpath: None };
        let mounts =
            [volume(&labelled), Mount { source, ..volume("data") }, volume("dump-20260621")];
        let mut running = revision(1, &[("db", mounting(&mounts))]);
        let labels = [(FOLDER_LABEL.to_owned(), "./a/db".to_owned())].into();
        running.volumes.get_mut(&labelled).unwrap().labels = labels;
        let mut cluster = Cluster::running(1, running);
        for key in [&labelled, &unlabelled, &forgotten, "dump-20260621"] {
            cluster.add_volume(1, &format!("shop_{key}"));
        }
        let first = cluster.look(|view| Removal::of(view, &app()));
        assert_eq!(Vec::from_iter(first.folders.values()), ["./data", "./a/db", "./logs"]);
        assert_eq!(Vec::from_iter(&first.deleted), ["shop_dump-20260621"]);
        let (intent, volumes) = (Intent::RemoveWithVolumes, first.kept());
        cluster.submit(Revision { intent, volumes, ..revision(2, &[]) });
        assert_eq!(cluster.look(|view| Removal::of(view, &app())).kept(), first.kept());
    }
}
