//! A revision: an immutable desired state of an app.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AppData, AppName, CommandKind, Deployment, FileSpec, Hold, HostId, Job, NetworkName,
    NetworkSpec, REHEARSAL_SUFFIX, RevisionId, ServiceName, SnapshotOrder, VolumeSpec, WallSeconds,
    run_name,
};

/// An immutable desired state of an app. Stored and sent as a [`SealedRevision`](crate::SealedRevision), which contains
/// its id.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    /// The app.
    pub app: AppName,
    /// One more than the highest sequence number of the parents. Of concurrent revisions, the one with the highest
    /// (sequence, id) applies.
    pub sequence: u64,
    /// The revisions that this one replaces; empty for the first.
    #[serde(default)]
    pub parents: Vec<RevisionId>,
    /// Whether the app should run or be removed.
    pub intent: Intent,
    /// The deployments by service name; empty if the app is removed.
    #[serde(default)]
    pub deployments: BTreeMap<ServiceName, Deployment>,
    /// The jobs. Their names differ from those of deployments.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub jobs: BTreeMap<ServiceName, Job>,
    /// The networks of the deployments.
    #[serde(default)]
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// The named volumes of the deployments, by their key in the Compose file.
    #[serde(default)]
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The app's folders, and the rules that its volumes get from the cluster.
    #[serde(default, skip_serializing_if = "AppData::is_empty")]
    pub data: AppData,
    /// The revision's origin, shown by `muster history`.
    pub origin: Origin,
}

impl Revision {
    /// Returns true if the revision rehearses another app's update. A revision from any other command makes the
    /// rehearsal an ordinary app.
    pub fn is_rehearsal(&self) -> bool {
        self.origin.kind() == CommandKind::Rehearsal
            && self.app.as_str().ends_with(REHEARSAL_SUFFIX)
    }

    /// Returns the deployment or job with this name.
    pub fn deployment(&self, name: &ServiceName) -> Option<&Deployment> {
        self.deployments.get(name).or_else(|| self.jobs.get(name).map(|job| &job.deployment))
    }

    /// Returns the name for the one-off containers of a service: [`run_name`], unless a service or job has that name.
    pub fn run_name(&self, service: &ServiceName) -> ServiceName {
        let mut name = run_name(service);
        while self.deployment(&name).is_some() {
            name = run_name(&name);
        }
        name
    }

    /// Adds the networks and volumes that a deployment of another revision needs, unless this one has them.
    pub fn copy_objects(&mut self, from: &Self, deployment: &Deployment) {
        for (key, spec) in from.networks.iter().filter(|it| deployment.networks.contains_key(it.0))
        {
            self.networks.entry(key.clone()).or_insert_with(|| spec.clone());
        }
        let mounted = deployment.volumes();
        for (key, spec) in from.volumes.iter().filter(|it| mounted.contains(it.0.as_str())) {
            self.volumes.entry(key.clone()).or_insert_with(|| spec.clone());
        }
    }

    /// Returns the hold of a service, if a user has stopped or paused it.
    pub fn hold(&self, service: &ServiceName) -> Option<Hold> {
        self.deployments.get(service)?.held
    }

    /// Returns every deployment, including those of jobs.
    pub fn all_deployments(&self) -> impl Iterator<Item = (&ServiceName, &Deployment)> {
        let jobs = self.jobs.iter().map(|(name, job)| (name, &job.deployment));
        self.deployments.iter().chain(jobs)
    }

    /// Like [`Revision::all_deployments`], but mutable.
    pub fn all_deployments_mut(&mut self) -> impl Iterator<Item = (&ServiceName, &mut Deployment)> {
        let jobs = self.jobs.iter_mut().map(|(name, job)| (name, &mut job.deployment));
        self.deployments.iter_mut().chain(jobs)
    }

    /// Returns the files of all containers, including those of jobs.
    pub fn files(&self) -> impl Iterator<Item = &FileSpec> {
        let containers = self.all_deployments().flat_map(|(_, deployment)| deployment.containers());
        containers.flat_map(|container| &container.files)
    }

    /// Like [`Revision::files`], but mutable.
    pub fn files_mut(&mut self) -> impl Iterator<Item = &mut FileSpec> {
        let deployments = self.all_deployments_mut().map(|(_, deployment)| deployment);
        deployments.flat_map(Deployment::files_mut).map(|(_, file)| file)
    }
}

/// Desired state of an app as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Intent {
    /// Run the app.
    #[default]
    Run,
    /// Remove the app's containers and networks, but keep its volumes.
    Remove,
    /// Also remove the app's volumes.
    RemoveWithVolumes,
}

/// Who created a revision, and how.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Origin {
    /// The host with the app's bind mounts and local files, which is usually where `up` was run.
    pub host: HostId,
    /// The command: `up`, `scale`, `down` or `rollback`.
    pub command: String,
    /// Time by that host's clock.
    pub at: WallSeconds,
    /// The remote operator; `None` for a local user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The host that received the request, if it differs from `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<HostId>,
    /// The snapshot to take or restore first. Set by the coordinator, so that no copy of the revision repeats it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotOrder>,
}

impl Origin {
    /// Returns what its command means.
    #[doc(hidden)]
    pub fn kind(&self) -> CommandKind<'_> {
        CommandKind::of(&self.command)
    }

    /// Returns true for a rollback, whether manual or automatic.
    pub fn is_rollback(&self) -> bool {
        matches!(self.kind(), CommandKind::Rollback { .. })
    }
}
