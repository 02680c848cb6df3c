//! A deployment: a Compose service with its replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{
    Affinity, Attachment, Autoscale, Checks, ContainerRequest, ContainerSpec, EndpointMode,
    FileSpec, Gang, Hold, HostId, LanPlacement, Mount, MountSource, NetworkName, PreferredHost,
    PublishedPort, RolloutOrder, Route, ServiceName, ServiceRules, UpdatePolicy, UpdateRules,
    Vertical, is_system_path, sha256_hex,
};

/// A Compose service with its replicas.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    /// Number of replicas.
    pub replicas: Replicas,
    /// The container.
    pub container: ContainerSpec,
    /// Conditions for starting a replica.
    #[serde(default)]
    pub depends_on: BTreeMap<ServiceName, Dependency>,
    /// When to restart a container that has exited.
    pub restart: RestartPolicy,
    /// On which hosts replicas may run.
    #[serde(default)]
    pub placement: Placement,
    /// How replicas are replaced when the container changes.
    pub update: UpdatePolicy,
    /// Published ports.
    #[serde(default)]
    pub ports: Vec<PublishedPort>,
    /// The service's networks, with the additional names on each.
    #[serde(default)]
    pub networks: BTreeMap<NetworkName, Attachment>,
    /// Whether the name resolves to a service address or to the replicas' addresses (`endpoint_mode: dnsrr`).
    #[serde(default)]
    pub endpoint_mode: EndpointMode,
    /// DNS servers for external names, in order of preference (`dns`); empty uses the host's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub name_servers: Vec<IpAddr>,
    /// Whether all connections of a client go to the same replica.
    #[serde(default, skip_serializing_if = "Affinity::is_none")]
    pub affinity: Affinity,
    /// How replicas are replaced during a rollback; `None` uses the update settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<UpdatePolicy>,
    /// Increases when a rolled back container should be retried.
    #[serde(default, skip_serializing_if = "is_first")]
    pub attempt: u32,
    /// Health checks run by muster.
    #[serde(default, skip_serializing_if = "Checks::is_empty")]
    pub checks: Checks,
    /// A user's decision about the rollout of this container spec and attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<RolloutOrder>,
    /// The main service whose network its containers share (`network_mode: service:x`). They have the same host,
    /// generation and number of replicas. Then it has no networks of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joins: Option<ServiceName>,
    /// Autoscaling settings; `replicas` is the initial number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// Limits for vertical scaling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vertical: Option<Vertical>,
    /// Whether replicas run forever or to completion.
    #[serde(default, skip_serializing_if = "Life::is_endless")]
    pub life: Life,
    /// Whether all replicas run together or not at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gang: Option<Gang>,
    /// Signal that makes the program reload its secrets and configs (`x-reload`). With `None`, replicas are replaced
    /// when these change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload: Option<String>,
    /// How the service's volumes are backed up (`x-backup`).
    #[serde(default, skip_serializing_if = "ServiceRules::is_default")]
    pub backup: ServiceRules,
    /// Which newer images are rolled out automatically (`x-update`).
    #[serde(default, skip_serializing_if = "UpdateRules::is_empty")]
    pub auto_update: UpdateRules,
    /// Whether a user has stopped or paused the service's containers (`muster stop`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Hold>,
    /// The last one-time request to the service's containers (`muster restart`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<ContainerRequest>,
    /// Name of the container in Docker, if the service has a single replica (`container_name`). Can change without
    /// replacing the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_name: Option<String>,
    /// The service's sites. A change does not replace containers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
    /// The middlewares in the service's labels, which other apps can use as `NAME@docker`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub middlewares: BTreeMap<String, crate::Middleware>,
}

impl Deployment {
    /// Returns the hash of everything that requires replacing replicas when it changes: the container and the networks.
    /// Excludes the number of replicas, ports and policies.
    pub fn container_hash(&self) -> String {
        container_hash(&self.container, &self.networks)
    }

    /// Returns true if each replica runs to completion once, and does not run again because of other changes.
    pub fn is_one_shot(&self) -> bool {
        self.life == Life::OneShot || self.restart == RestartPolicy::Never
    }

    /// Returns the policy for rollbacks: the configured policy, or else `UpdatePolicy::back`.
    pub fn rollback_policy(&self) -> UpdatePolicy {
        self.rollback.unwrap_or_else(|| self.update.back())
    }

    /// Returns the named volumes that this deployment mounts, by their key in
    /// [`Revision::volumes`](crate::Revision::volumes).
    pub fn volumes(&self) -> BTreeSet<&str> {
        self.mounts()
            .filter_map(|mount| match &mount.source {
                MountSource::Volume { name, .. } => Some(name.as_str()),
                MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                    None
                }
            })
            .collect()
    }

    /// Returns true if the service mounts files that only exist on the host where `up` was run.
    pub fn has_binds(&self) -> bool {
        self.mounts().any(|mount| match &mount.source {
            MountSource::Bind { path, .. } => !is_system_path(path),
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                false
            }
        })
    }

    /// Returns the mounts of the main container and init containers.
    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.containers().flat_map(|container| &container.mounts)
    }

    /// Returns the main container and init containers.
    pub fn containers(&self) -> impl Iterator<Item = &ContainerSpec> {
        let steps = self.container.hooks.pre_start.iter().map(|step| &step.container);
        std::iter::once(&self.container).chain(steps)
    }

    /// Changes the main container and init containers.
    pub fn for_each_container(&mut self, mut change: impl FnMut(&mut ContainerSpec)) {
        change(&mut self.container);
        for step in &mut self.container.hooks.pre_start {
            change(&mut step.container);
        }
    }

    /// Returns the files of all containers, with the index of the init container, or `None` for the main container.
    pub fn files_mut(&mut self) -> impl Iterator<Item = (Option<usize>, &mut FileSpec)> {
        let ContainerSpec { files, hooks, .. } = &mut self.container;
        let steps = hooks.pre_start.iter_mut().enumerate().flat_map(|(index, step)| {
            step.container.files.iter_mut().map(move |file| (Some(index), file))
        });
        files.iter_mut().map(|file| (None, file)).chain(steps)
    }

    /// Returns the files of the main container or of an init container.
    pub fn files(&self, step: Option<usize>) -> &[FileSpec] {
        match step {
            None => &self.container.files,
            Some(index) => match self.container.hooks.pre_start.get(index) {
                Some(step) => &step.container.files,
                None => &[],
            },
        }
    }
}

fn is_first(attempt: &u32) -> bool {
    *attempt == 0
}

/// Returns [`Deployment::container_hash`] for a container and its networks in any serializable form.
pub(crate) fn container_hash(container: &impl Serialize, networks: &impl Serialize) -> String {
    let json = serde_json::to_vec(&(container, networks))
        .expect("a container spec contains only strings, numbers and maps");
    sha256_hex(&json)
}

/// Whether replicas of a deployment run forever.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Life {
    /// The replicas keep running (`deploy.mode: replicated` or `global`), unless their restart policy is `no`.
    #[default]
    Endless,
    /// Each replica runs to completion (`deploy.mode: replicated-job` or `global-job`).
    OneShot,
}

impl Life {
    /// Returns true for the default.
    pub fn is_endless(&self) -> bool {
        *self == Self::Endless
    }
}

/// Number of replicas of a deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Replicas {
    /// This many on any suitable hosts (`deploy.mode: replicated`).
    Count(u32),
    /// One on each suitable host (`deploy.mode: global`).
    Global,
}

/// An entry in `depends_on`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// The condition.
    pub condition: Condition,
    /// Whether the dependency must succeed.
    pub required: bool,
    /// Whether replicas are replaced after the dependency's replicas were replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restart: bool,
}

/// `depends_on.condition` in the Compose Specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// At least one replica is running.
    Started,
    /// At least one replica is ready.
    Healthy,
    /// Every replica has exited with code 0.
    CompletedSuccessfully,
}

/// When to restart a container that has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartPolicy {
    /// Restart whatever the exit code. The default for a deployment, unlike Docker's `no`. A service with `restart:
    /// "no"` is a one-shot.
    Always,
    /// If the exit code is not 0.
    OnFailure {
        /// Maximum number of attempts; `None` means unlimited.
        max_attempts: Option<u32>,
    },
    /// Never: the service is a one-shot.
    Never,
}

/// Restrictions for hosts (`deploy.placement`, `platform`, reservations).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Placement {
    /// Constraints, all of which must be satisfied.
    #[serde(default)]
    pub constraints: Vec<Constraint>,
    /// Attributes such as `node.labels.zone` over which to distribute replicas, most important first.
    #[serde(default)]
    pub spread: Vec<String>,
    /// The host that comes before all others (`x-preferred-host`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_host: Option<PreferredHost>,
    /// Maximum number of replicas of this deployment per host.
    #[serde(default)]
    pub max_replicas_per_host: Option<u32>,
    /// Required platform such as `linux/arm64`.
    #[serde(default)]
    pub platform: Option<String>,
    /// Platforms of the image, if hosts have different platforms; empty means any.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub offered: BTreeSet<String>,
    /// The host with the service's volumes and paths, unless the plan or [`Origin::host`](crate::Origin::host)
    /// determines it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_host: Option<HostId>,
    /// Orders the service's volumes to move from this host to `data_host`. They stay here until the move commits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_from: Option<HostId>,
    /// Volumes and paths of single replicas, with their hosts, unless the plan determines them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replica_data: BTreeMap<String, ReplicaData>,
    /// The service's paths on file servers, with the hosts that mount them. Any host that mounts all paths is eligible.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared: BTreeMap<String, BTreeSet<HostId>>,
    /// Data that the service stays with although the Compose file does not name it: anonymous volumes, and the data of
    /// services with which it shares a path. Set by the agent.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub linked: BTreeSet<String>,
    /// The paths that stay behind when the service's data moves. Set by the agent.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub per_host: BTreeSet<String>,
    /// Reserved generic resources, by kind.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<String, u64>,
    /// Set by the agent for a service on a `macvlan` or `ipvlan` network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lan: Option<LanPlacement>,
}

/// Location of a volume or path that belongs to a single replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaData {
    /// The host that has the data, or to which it moves.
    pub host: HostId,
    /// The host from which the data moves, like [`Placement::data_from`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<HostId>,
}

/// A constraint such as `node.labels.disk == ssd`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// `node.hostname`, `node.id`, `node.role`, `node.zone`, `node.platform.os`, `node.platform.arch`,
    /// `node.labels.X`, `engine.labels.X`.
    pub attribute: String,
    /// True for `==`, and false for `!=`.
    pub equal: bool,
    /// The value, which is compared case-insensitively, as in Docker Swarm.
    pub value: String,
}
