//! Selects the volumes and folders for a snapshot or a clone: all that the app's services can write to.

use std::collections::{BTreeMap, BTreeSet};

use super::SnapshotError;
use crate::view::ClusterView;
use crate::volumes::copyable::skip_reason;
use crate::volumes::folders::{anonymous_volumes, host_of};
use crate::volumes::protection::{Proposal, Survey, is_host_path};
use muster_model::{
    Deployment, HostId, MountSource, Plan, Reach, Replicas, Revision, SealedRevision, ServiceName,
    is_path_name, is_within,
};

/// The data of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Sources {
    /// The Docker names and paths to copy, by host.
    pub data: BTreeMap<HostId, BTreeSet<String>>,
    /// Data that services write to but that is not copied, with the reasons.
    pub left_out: BTreeMap<String, &'static str>,
}

/// A service or job of the app.
struct Writer<'a> {
    revision: &'a SealedRevision,
    plan: &'a Plan,
    service: &'a ServiceName,
    deployment: &'a Deployment,
}

const NOT_BACKED_UP: &str = "it has `x-backup: false`";
const EXCLUDED: &str = "it is excluded";

impl Sources {
    /// Finds the data of a running app.
    pub fn of(
        view: &ClusterView<'_>,
        revision: &SealedRevision,
        plan: &Plan,
    ) -> Result<Self, SnapshotError> {
        let (mut sources, survey) = (Self::default(), Survey::of(view, Proposal::default()));
        let undecided = survey.of_app(&revision.app).flat_map(|set| &set.undecided).collect();
        for (service, deployment) in revision.all_deployments() {
            let writer = Writer { revision, plan, service, deployment };
            for mount in deployment.mounts().filter(|mount| !mount.read_only) {
                match (revision.mounted_path(&mount.source), &mount.source) {
                    (Some(path), _) => sources.add_path(view, &writer, path, &undecided)?,
                    (None, MountSource::Volume { name, .. }) => {
                        sources.add_volume(view, &writer, name)
                    }
                    (None, _) => {}
                }
            }
        }
        let anonymous = anonymous_volumes(view, revision);
        for (name, (volume, host)) in &anonymous {
            if revision.deployment(&volume.service).is_some_and(|one| !one.backup.volumes.skip) {
                sources.add(host, name);
            }
        }
        for replica in plan
            .assignments
            .iter()
            .filter_map(|one| view.status(one))
            .filter(|status| status.own_data)
        {
            let service = &replica.replica.service;
            if anonymous.values().all(|(volume, _)| volume.service != *service) {
                let name = format!("anonymous volumes of {service}");
                sources.left_out.insert(name, "only those of single replicas are copied");
            }
        }
        let Self { data, left_out } = &mut sources;
        left_out.retain(|name, _| data.values().all(|names| !names.contains(name)));
        Ok(sources)
    }

    /// Returns data that is left out although the user has not excluded it, with the reason.
    pub fn unprotected(&self) -> Option<(&String, &'static str)> {
        let mut all = self.left_out.iter().map(|(name, reason)| (name, *reason));
        all.find(|(_, reason)| ![NOT_BACKED_UP, EXCLUDED].contains(reason))
    }

    fn add(&mut self, host: &HostId, name: &str) {
        self.data.entry(host.clone()).or_default().insert(name.to_owned());
    }

    fn add_path(
        &mut self,
        view: &ClusterView<'_>,
        Writer { revision, plan, deployment, .. }: &Writer<'_>,
        path: String,
        undecided: &BTreeSet<&String>,
    ) -> Result<(), SnapshotError> {
        let folder = revision.data.folder_of(&path);
        let is_skipped = deployment.backup.volumes.skip
            || folder.is_some_and(|folder| revision.data.managed[folder].spec.backup.skip);
        let reason = match folder {
            _ if is_host_path(&path) => return Ok(()),
            _ if is_skipped => NOT_BACKED_UP,
            Some(folder) => {
                let host = host_of(revision, plan, folder);
                let blocked =
                    view.hosts.get(host).and_then(|on| on.facts.blocked_paths.get(folder));
                if let Some(reason) = blocked {
                    return Err(SnapshotError::Blocked(folder.clone(), reason.clone()));
                }
                self.add(host, folder);
                return Ok(());
            }
            None if deployment.placement.shared.contains_key(&path) => "it is on a file server",
            None if deployment.replicas == Replicas::Global || path.contains("{{") => {
                "each replica has its own"
            }
            None if undecided.contains(&path) => {
                let command = "muster volume include";
                return Err(SnapshotError::Undecided { path, command });
            }
            None => EXCLUDED,
        };
        self.left_out.insert(path, reason);
        Ok(())
    }

    fn add_volume(&mut self, view: &ClusterView<'_>, writer: &Writer<'_>, key: &str) {
        let Writer { revision, plan, service, deployment } = writer;
        let Some(spec) = revision.volumes.get(key).filter(|spec| spec.reach() != Reach::Memory)
        else {
            return;
        };
        let is_skipped = spec.backup.skip || deployment.backup.volumes.skip;
        if let Some(reason) = is_skipped.then_some(NOT_BACKED_UP).or(skip_reason(spec)) {
            self.left_out.insert(spec.name.clone(), reason);
            return;
        }
        for (id, host) in &view.hosts {
            let runs_there = plan.of_service(service).iter().any(|one| one.host == **id);
            for name in revision.volume_names(key, 0, Some((id, host.facts))) {
                let is_there = match plan.pins.get(&name) {
                    Some(pinned) => pinned == *id,
                    None if spec.external && deployment.replicas != Replicas::Global => {
                        revision.origin.host == **id
                    }
                    None => runs_there,
                };
                if is_there {
                    self.add(id, &name);
                }
            }
        }
    }
}

/// Returns true if the services of a revision mount a volume, or anything in a folder.
pub fn mounts(revision: &SealedRevision, name: &str) -> bool {
    let mounts = revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
    let mut paths = mounts.filter_map(|mount| {
        let path = revision.mounted_path(&mount.source)?;
        // A parent only matters if the app can write to it.
        Some(is_within(&path, name) || !mount.read_only && is_within(name, &path))
    });
    revision.volumes.values().any(|spec| spec.name == name) || paths.any(|overlaps| overlaps)
}

/// Returns a path or an existing volume that only the next revision can write to.
pub fn new_data(view: &ClusterView<'_>, current: &Revision, next: &Revision) -> Option<String> {
    let before = writable(current);
    writable(next).into_iter().find(|name| match is_path_name(name) {
        true => {
            !is_host_path(name)
                && !before.iter().any(|old| is_path_name(old) && is_within(name, old))
        }
        false => {
            let is_external = next.volumes.values().any(|spec| spec.name == *name && spec.external);
            !before.contains(name) && (is_external || view.volume_host(name).is_some())
        }
    })
}

fn writable(revision: &Revision) -> Vec<String> {
    let mounts = revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
    let names = mounts.filter(|mount| !mount.read_only).filter_map(|mount| {
        revision.mounted_path(&mount.source).or_else(|| {
            let MountSource::Volume { name, .. } = &mount.source else { return None };
            Some(revision.volumes.get(name)?.name.clone())
        })
    });
    names.collect()
}
