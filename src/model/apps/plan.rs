//! The plan: decisions of an app's coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::{
    AppName, BehindProxy, DataSnapshot, GangState, Generation, Hold, HostId, Intent, MoveBackoff,
    NetworkName, Probation, Reload, ReplicaId, RequestProgress, RevisionId, Rollout, Run, Runs,
    Scaling, ServiceName, Size, Sizing, SnapshotProgress, Takeover, Waiting,
};

/// The plan of an app. It leaves no choices to the hosts that execute it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The app.
    pub app: AppName,
    /// Increases with each plan of this app. The highest number applies.
    pub number: u64,
    /// The coordinator that created the plan.
    #[serde(rename = "home")]
    pub coordinator: HostId,
    /// The revision that the plan implements.
    pub revision: RevisionId,
    /// Whether the app should run or be removed.
    pub intent: Intent,
    /// The assigned replicas.
    #[serde(default)]
    pub assignments: Vec<Assignment>,
    /// The stable address of each service on each network.
    #[serde(default)]
    pub addresses: Vec<ServiceAddress>,
    /// Replicas without a host, with the reason.
    #[serde(default)]
    pub waiting: BTreeMap<String, Waiting>,
    /// The only host that may write each local volume, by Docker name. Determined before the first replica starts, and
    /// kept while the data exists.
    #[serde(default)]
    pub pins: BTreeMap<String, HostId>,
    /// Volumes that continue from a standby copy. Takes precedence over pins in older plans.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub takeovers: BTreeMap<String, Takeover>,
    /// The highest generation of removed replicas. New replicas start above it.
    #[serde(default)]
    pub retired: Generation,
    /// The highest number of each coordinator's plans that this one includes. A plan of another coordinator that is not
    /// included was made on the other side of a partition.
    #[serde(default)]
    pub seen: BTreeMap<HostId, u64>,
    /// Rollouts that are in progress, paused or rolled back.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollouts: BTreeMap<ServiceName, Rollout>,
    /// The last completed update of each service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub probations: BTreeMap<ServiceName, Probation>,
    /// Stored revisions that were partially rolled back, with a description.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub undone: BTreeMap<RevisionId, String>,
    /// Services of stored revisions that failed, and were replaced without ever being ready.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub never_ready: BTreeMap<RevisionId, BTreeSet<ServiceName>>,
    /// Autoscaling state by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scalings: BTreeMap<ServiceName, Scaling>,
    /// Vertical scaling state by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sizes: BTreeMap<ServiceName, Sizing>,
    /// Runs of jobs, and one-off runs of services, by the service name of their replicas.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub runs: BTreeMap<ServiceName, Runs>,
    /// State of each gang.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub gangs: BTreeMap<ServiceName, GangState>,
    /// Hosts to which replicas of a service failed to move.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub setbacks: BTreeMap<ServiceName, BTreeMap<HostId, MoveBackoff>>,
    /// Generations of failed moves, by service and index. They are higher than the current generations, and have to be
    /// removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub given_up: BTreeMap<ServiceName, BTreeMap<u32, Generation>>,
    /// The last processed request of each host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub asked: BTreeMap<HostId, u64>,
    /// Former replicas on dead hosts. If a host was only disconnected, its replicas are still running: the host keeps
    /// them, and they replace the replicas started elsewhere in the meantime.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub away: Vec<Assignment>,
    /// Services that are stopped or paused on request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<ServiceName, Hold>,
    /// Requests to the containers of services.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<ServiceName, RequestProgress>,
    /// Progress of the last order to take or restore a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotProgress>,
    /// The newest complete snapshots, oldest first. Their copies may have been removed since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<DataSnapshot>,
    /// Where the ingress must not serve the app's labels.
    #[serde(default, skip_serializing_if = "BehindProxy::is_empty")]
    pub behind_proxy: BehindProxy,
    /// The app was removed so long ago that its history is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
}

impl Plan {
    /// Returns the progress of a snapshot that is being taken or restored.
    pub fn active_snapshot(&self) -> Option<&SnapshotProgress> {
        self.snapshot.as_ref().filter(|progress| progress.is_active())
    }

    /// Returns true if published ports and sites must not lead to the app.
    pub fn blocks_traffic(&self) -> bool {
        self.snapshot.as_ref().is_some_and(SnapshotProgress::blocks_traffic)
    }

    /// Returns the assignments of a replica: outgoing assignments first, then the current assignment.
    pub fn of_replica(&self, replica: &ReplicaId) -> &[Assignment] {
        // The planner keeps the assignments sorted.
        let begin = self.assignments.partition_point(|a| a.replica < *replica);
        let rest = self.assignments.get(begin..).unwrap_or_default();
        let n = rest.iter().take_while(|a| a.replica == *replica).count();
        rest.get(..n).unwrap_or_default()
    }

    /// Returns every assignment of a service, sorted.
    pub fn of_service(&self, service: &ServiceName) -> &[Assignment] {
        let begin = self.assignments.partition_point(|a| a.replica.service < *service);
        let rest = self.assignments.get(begin..).unwrap_or_default();
        let n = rest.iter().take_while(|a| a.replica.service == *service).count();
        rest.get(..n).unwrap_or_default()
    }

    /// Returns every replica of a service that may serve: assigned replicas, replicas still running on a disconnected
    /// host, and one-off containers that receive its requests.
    pub fn copies_of(&self, service: &ServiceName) -> impl Iterator<Item = &Assignment> {
        let away = self.away.iter().filter(|away| away.replica.service == *service);
        let runs = self
            .open_runs()
            .filter(|(_, run)| run.of == *service && run.variant.extras.use_aliases);
        self.of_service(service).iter().chain(away).chain(runs.map(|(assignment, _)| assignment))
    }

    /// Returns all runs that have a host and have not ended.
    pub fn open_runs(&self) -> impl Iterator<Item = (&Assignment, &Run)> {
        self.runs.iter().flat_map(move |(name, runs)| {
            let open = runs.runs.iter().filter(|(_, run)| !run.state.is_over());
            open.flat_map(move |(number, run)| {
                let assignments = self.of_service(name).iter();
                assignments
                    .filter(move |assignment| assignment.replica.index == *number)
                    .map(move |assignment| (assignment, run))
            })
        })
    }

    /// Returns replicas that are moving to another host without changes: the new copy, and the old one that serves
    /// until it is ready.
    pub fn moves(&self) -> impl Iterator<Item = (&Assignment, &Assignment)> {
        let outgoing = self.assignments.iter().filter(|assignment| assignment.outgoing);
        outgoing.filter_map(|old| {
            let new = self.of_replica(&old.replica).iter().find(|new| !new.outgoing)?;
            let moves = new.host != old.host && new.spec_hash == old.spec_hash;
            moves.then_some((new, old))
        })
    }

    /// Returns every revision that is needed to execute the plan or for a rollback. May contain duplicates.
    pub fn revisions(&self) -> impl Iterator<Item = &RevisionId> {
        let running = self.assignments.iter().chain(&self.away);
        let running = running.map(|assignment| &assignment.revision);
        let former = self.rollouts.values().map(|rollout| &rollout.from.revision);
        std::iter::once(&self.revision).chain(running).chain(former)
    }

    /// Returns the current limits of a service's replicas; `None` fields mean the limits in the spec.
    pub fn size(&self, service: &ServiceName) -> Size {
        self.sizes.get(service).map(|sizing| sizing.size).unwrap_or_default()
    }

    /// Returns the run to which a replica belongs, if any.
    pub fn run(&self, replica: &ReplicaId) -> Option<&Run> {
        self.runs.get(&replica.service)?.runs.get(&replica.index)
    }
}

/// A replica assigned to a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Id of the host.
    pub host: HostId,
    /// Increases each time the replica is moved or changed.
    pub generation: Generation,
    /// The revision that contains the replica's spec.
    pub revision: RevisionId,
    /// Hash of that spec.
    pub spec_hash: String,
    /// Whether the replica only runs until its successor is ready, which is the same replica with a higher generation.
    #[serde(default)]
    pub outgoing: bool,
    /// Whether the replica exited with code 0 and must not run again, whatever happens to its host.
    #[serde(default)]
    pub done: bool,
    /// Ids of exclusively assigned devices, by request of its container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<Vec<String>>,
    /// Whether the replica runs the one-time init containers of its deployment (`pre_start`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leads: bool,
    /// The specs of the dependencies with `restart: true` when the replica was created.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub follows: BTreeMap<ServiceName, String>,
    /// Whether the replica is a one-shot that has failed and used up its attempts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed: bool,
    /// Set if the replica keeps its container, which was created from another spec, and only receives new files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload: Option<Reload>,
    /// The successor's revision, if the replica has to stop before its successor starts. The host fetches the images
    /// first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pulls: Option<RevisionId>,
}

impl Assignment {
    /// Returns true if the replica has exited and must not run again, whatever happens to its host.
    pub fn is_over(&self) -> bool {
        self.done || self.failed
    }
}

/// The stable address of a service on a network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceAddress {
    /// The network.
    pub network: NetworkName,
    /// The service.
    pub service: ServiceName,
    /// The address, from the last /16 of the pool.
    pub address: Ipv4Addr,
}
