//! Lists the volumes and folders of an app, each with the host that has or needs it.

use std::collections::BTreeSet;

use super::coverage::has_no_local_data;
use super::per_replica::replica_volumes;
use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use crate::volumes::folders;
use muster_model::{
    Deployment, HostId, Liveness, Plan, Reach, Replicas, SealedRevision, VolumeSpec,
    anonymous_service,
};

/// A volume or managed folder on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The volume's key in the Compose file or in its labels, or the folder's path.
    pub key: String,
    /// The volume's name in Docker, or the folder's path.
    pub name: String,
    /// `None` until the data has a host.
    pub host: Option<HostId>,
    /// Whether each host has its own volume with this name.
    pub is_per_host: bool,
    /// Whether a user has left the data out of backups, or it has no files on a host's disks.
    pub is_excluded: bool,
    /// Whether a complete backup includes the data: it is not excluded, and it exists or may have existed.
    pub is_expected: bool,
}

/// Returns all volumes and managed folders of an app.
pub fn locations(view: &ClusterView<'_>, app: (&SealedRevision, &Plan)) -> Vec<Location> {
    let (revision, _) = app;
    let declared = revision.volumes.iter().filter(|(_, spec)| spec.bound_path().is_none());
    let declared = declared.flat_map(|(key, spec)| {
        instances(view, app, key, spec).into_iter().map(|(spec, host)| (key.clone(), spec, host))
    });
    let others = unnamed(view, app).into_iter().map(|(key, spec, host)| (key, spec, Some(host)));
    let all = declared.chain(others).map(|(key, spec, host)| {
        let found = host.as_ref().and_then(|host| view.hosts.get(host));
        let blocked = found.and_then(|found| found.facts.blocked_paths.get(&spec.name));
        let is_excluded = is_skipped(revision, &key, &spec)
            || spec.reach() != Reach::Host
            || blocked.is_some_and(|reason| has_no_local_data(reason));
        let is_uncreated = found.is_some_and(|found| {
            found.liveness == Liveness::Alive
                && !spec.external
                && !found.facts.volumes.contains(&spec.name)
                && !found.facts.missing_data.contains_key(&spec.name)
        });
        let is_expected = !is_excluded && host.is_some() && !is_uncreated;
        let is_per_host = is_per_host(revision, &key);
        Location { key, name: spec.name, host, is_per_host, is_excluded, is_expected }
    });
    all.collect()
}

/// Returns true if a volume, or a service that mounts it, has `x-backup: false`.
fn is_skipped(revision: &SealedRevision, key: &str, spec: &VolumeSpec) -> bool {
    let mounts = |deployment: &Deployment| {
        let mut folders = deployment.mounts().filter_map(|it| revision.mounted_folder(&it.source));
        deployment.volumes().contains(key) || folders.any(|folder| folder == key)
    };
    let mut skipping = revision.all_deployments().filter(|(_, it)| it.backup.volumes.skip);
    revision.data_spec(&spec.name).map_or(spec, |(_, spec)| spec).backup.skip
        || skipping.any(|(name, it)| mounts(it) || anonymous_service(key) == Some(name.as_str()))
}

/// Returns the managed folders and anonymous volumes of an app, each with its key and its host.
pub(super) fn unnamed(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
) -> Vec<(String, VolumeSpec, HostId)> {
    let paths = folders::mounted(revision)
        .into_iter()
        .map(|path| (path, path, folders::host_of(revision, plan, path)));
    let anonymous = folders::anonymous_volumes(view, revision)
        .into_iter()
        .map(|(name, (volume, host))| (&volume.key, name, host));
    let spec = |name: &String| VolumeSpec { name: name.clone(), ..VolumeSpec::default() };
    paths
        .chain(anonymous)
        .map(|(key, name, host)| (key.clone(), spec(name), host.clone()))
        .collect()
}

/// Returns true if each host has its own volume under a key.
pub(super) fn is_per_host(revision: &SealedRevision, key: &str) -> bool {
    let mut all = revision.all_deployments();
    all.any(|(_, deployment)| {
        deployment.replicas == Replicas::Global && deployment.volumes().contains(key)
    })
}

/// Returns the volumes under a key of the Compose file: a single volume, or one for each replica or host.
fn instances(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    key: &str,
    spec: &VolumeSpec,
) -> Vec<(VolumeSpec, Option<HostId>)> {
    let own = replica_volumes(view, (revision, plan), key);
    if !own.is_empty() {
        return own.into_iter().map(|(own, host)| (own, Some(host))).collect();
    }
    let planned = plan.assignments.iter().filter(|assignment| {
        let deployment = spec_of(view.state, plan, assignment);
        !assignment.outgoing && deployment.is_some_and(|cow| cow.volumes().contains(key))
    });
    let mut hosts: BTreeSet<HostId> = planned.map(|assignment| assignment.host.clone()).collect();
    if hosts.is_empty() {
        hosts.extend(plan.pins.get(&spec.name).cloned());
    }
    match is_per_host(revision, key) {
        true => hosts.into_iter().map(|host| (spec.clone(), Some(host))).collect(),
        false => vec![(spec.clone(), hosts.pop_first())],
    }
}
