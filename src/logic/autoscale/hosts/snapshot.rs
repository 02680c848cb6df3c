//! Extracts the data that is relevant for adding and removing hosts from the cluster's state. Makes no decisions.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::replica_data::data_of_replica;
use crate::plan::targets::{Targets, spec_of, targets_of};
use crate::plan::volume_affinity::data_of;
use crate::view::{ClusterView, HostView};
use muster_model::{
    AppName, Availability, Capacity, Deployment, Filter, Fleet, HostId, HostNeed, Liveness,
    PROVIDER_LABEL, Phase, Plan, Provider, Reach, Replicas, RevisionId, SealedRevision,
    ServiceName, ServiceNeed, Waiting,
};

/// The relevant state of the cluster.
pub(super) struct ClusterSnapshot<'a> {
    view: &'a ClusterView<'a>,
    /// Hosts added by the provider, by machine number.
    pub(super) machines: BTreeMap<u64, &'a HostId>,
    /// The highest machine number.
    pub(super) highest: u64,
    /// Unschedulable replicas that would fit onto another host, with the reason.
    pub(super) pending: BTreeMap<String, String>,
    /// The resources that they lack.
    pub(super) need: HostNeed,
    /// Hosts that can be removed because they have no replicas that would have to move.
    pub(super) empty: Vec<&'a HostId>,
    /// Dead hosts of the provider without data that could be lost, by machine number.
    pub(super) dead: BTreeMap<u64, &'a HostId>,
    /// Number of known hosts.
    pub(super) known: usize,
    /// Number of live hosts.
    pub(super) alive: usize,
    /// Number of dead and suspected hosts.
    pub(super) dead_or_suspect: usize,
    /// Whether no host is dead or suspected.
    pub(super) all_alive: bool,
    /// Whether there are fewer live hosts than required.
    pub(super) too_few: bool,
}

impl<'a> ClusterSnapshot<'a> {
    pub(super) fn new(view: &'a ClusterView<'a>, provider: &Provider, fleet: &Fleet) -> Self {
        let machines: BTreeMap<u64, &HostId> =
            view.hosts.iter().filter_map(|(id, host)| Some((machine(host)?, *id))).collect();
        let alive = view.hosts.values().filter(|h| h.liveness == Liveness::Alive).count();
        let not_dead = view.hosts.values().filter(|h| h.liveness != Liveness::Dead).count();
        let known = view.hosts.len();
        let mut snapshot = Self {
            view,
            highest: machines.keys().next_back().copied().unwrap_or_default(),
            pending: BTreeMap::new(),
            need: HostNeed::default(),
            empty: Vec::new(),
            dead: BTreeMap::new(),
            known,
            alive,
            dead_or_suspect: known - alive,
            all_alive: known == alive,
            too_few: not_dead < provider.hosts_min as usize,
            machines,
        };
        for (app, plan) in &view.plans {
            snapshot.collect_waiting(app, plan, fleet);
        }
        let reachable = remote_volumes(view);
        let candidates: Vec<&HostId> = view
            .hosts
            .iter()
            .filter(|(id, host)| {
                **id != view.me
                    && (provider.any_host || machine(host).is_some())
                    && host.availability() == Availability::Active
                    && host.facts.volumes.iter().all(|name| reachable.contains(name))
            })
            .map(|(id, _)| *id)
            .collect();
        let held = snapshot.pinned_hosts();
        for id in candidates.into_iter().filter(|id| !held.contains(*id)) {
            match (view.liveness(id), snapshot.machine_of(id)) {
                (Liveness::Alive, _) if snapshot.is_empty(id) => snapshot.empty.push(id),
                (Liveness::Dead, Some(machine)) => {
                    snapshot.dead.insert(machine, id);
                }
                (Liveness::Alive | Liveness::Suspect | Liveness::Dead, _) => {}
            }
        }
        snapshot
    }

    pub(super) fn host(&self, id: &HostId) -> Option<&HostView<'a>> {
        self.view.hosts.get(id)
    }

    pub(super) fn name(&self, id: &HostId) -> String {
        self.view.host_name(id)
    }

    pub(super) fn machine_of(&self, id: &HostId) -> Option<u64> {
        machine(self.view.hosts.get(id)?)
    }

    /// Collects the replicas of an app that would fit onto another host.
    fn collect_waiting(&mut self, app: &AppName, plan: &Plan, fleet: &Fleet) {
        let mut lack = plan.waiting.iter().filter(|(_, why)| needs_capacity(why)).peekable();
        if lack.peek().is_none() {
            return;
        }
        let Some(revision) = self.view.state.winner(app) else { return };
        let targets = targets_of(self.view.state, revision, plan);
        for (name, why) in lack {
            let Some((service, index)) = service_of(name) else { continue };
            let Some(deployment) = desired_spec(&targets, revision, &service) else { continue };
            let reserved = reserved(deployment);
            let key = format!("{app}/{service}");
            let futile = fleet.futile.get(&key) == Some(revision.id());
            if futile || is_bound(deployment) || has_data(revision, plan, deployment, index) {
                continue;
            }
            self.pending.insert(name.clone(), why.to_string());
            let need = &mut self.need;
            need.replicas = need.replicas.saturating_add(1);
            need.largest.cpu_millis = need.largest.cpu_millis.max(reserved.cpu_millis);
            need.largest.memory = need.largest.memory.max(reserved.memory);
            need.total.cpu_millis = need.total.cpu_millis.saturating_add(reserved.cpu_millis);
            need.total.memory = need.total.memory.saturating_add(reserved.memory);
            let revision = revision.id().clone();
            need.services.insert(key, ServiceNeed { reserves: reserved, revision });
            let constraints =
                deployment.placement.constraints.iter().filter(|constraint| constraint.equal);
            need.labels.extend(constraints.filter_map(|constraint| {
                let label = constraint.attribute.strip_prefix("node.labels.")?;
                Some((label.to_owned(), constraint.value.clone()))
            }));
        }
    }

    /// Returns hosts that have data of an app, or to which an app is bound by constraints.
    fn pinned_hosts(&self) -> BTreeSet<HostId> {
        let mut held = BTreeSet::new();
        for (app, plan) in &self.view.plans {
            held.extend(plan.pins.values().cloned());
            let Some(revision) = self.view.state.winner(app) else { continue };
            for (_, deployment) in revision.all_deployments() {
                // Volumes of single replicas are in `pins`.
                let data = data_of(revision, &plan.pins, deployment);
                held.extend(data.into_iter().map(|(_, host)| host));
            }
        }
        held
    }

    /// Returns the current revision of a service (`app/service`).
    pub(super) fn revision_of(&self, key: &str) -> Option<&RevisionId> {
        let (app, _) = key.split_once('/')?;
        self.view.state.winner(&AppName::new(app)).map(|revision| revision.id())
    }

    /// Returns true if a host only has replicas of global services.
    pub(super) fn is_empty(&self, id: &HostId) -> bool {
        let runs = |plan: &Plan| {
            plan.assignments.iter().filter(|a| a.host == *id).any(|assignment| {
                let over = plan.run(&assignment.replica).is_some_and(|run| run.state.is_over());
                let spec = spec_of(self.view.state, plan, assignment);
                let global = spec.is_some_and(|spec| spec.replicas == Replicas::Global);
                !over && !assignment.is_over() && !global
            })
        };
        !self.view.plans.values().any(|plan| runs(plan))
    }

    /// Returns true if all replicas have left a drained host.
    pub(super) fn is_drained(&self, id: &HostId) -> bool {
        let planned = self.view.plans.values().any(|plan| {
            let assignments = plan.assignments.iter().filter(|a| a.host == *id);
            assignments.into_iter().any(|a| {
                let over = plan.run(&a.replica).is_some_and(|run| run.state.is_over());
                !over && !a.is_over()
            })
        });
        let runs = |phase: Phase| !matches!(phase, Phase::Completed | Phase::Failed);
        let is_busy = self.view.statuses().any(|(host, status)| host == id && runs(status.phase));
        !planned && !is_busy
    }
}

/// Returns volumes that every host can access, which are not lost with a host.
fn remote_volumes(view: &ClusterView<'_>) -> BTreeSet<String> {
    let revisions = view.state.apps().filter_map(|app| view.state.winner(app));
    let names = revisions.flat_map(|revision| {
        let remote = revision.volumes.iter().filter(|(_, spec)| spec.reach() == Reach::Everywhere);
        remote.flat_map(|(key, _)| revision.volume_names(key, 0, None))
    });
    names.collect()
}

/// Returns the number of a machine created by the provider, from the label with which it joined.
pub(super) fn machine(host: &HostView<'_>) -> Option<u64> {
    // Labels that were set later do not count.
    host.facts.labels.get(PROVIDER_LABEL)?.parse().ok()
}

/// Returns the service and number of the replica `app/service/1`.
fn service_of(name: &str) -> Option<(ServiceName, u32)> {
    let (rest, index) = name.rsplit_once('/')?;
    Some((ServiceName::new(rest.split_once('/')?.1), index.parse().ok()?))
}

fn desired_spec<'t>(
    targets: &'t Targets<'_>,
    revision: &'t SealedRevision,
    service: &ServiceName,
) -> Option<&'t Deployment> {
    let target = targets.get(service).map(|target| &*target.deployment);
    target.or_else(|| revision.deployment(service))
}

/// Returns true if a further host would solve the problem: every host that rejected the replica lacks resources.
/// Ignores drained hosts.
fn needs_capacity(waiting: &Waiting) -> bool {
    let (Waiting::NoHostFits { rejected, .. } | Waiting::Gang { rejected, .. }) = waiting else {
        return false;
    };
    let mut others = rejected.keys().filter(|filter| **filter != Filter::Availability).peekable();
    let is_room = |filter: &Filter| match filter {
        Filter::Resources | Filter::Ports | Filter::MaxReplicasPerHost => true,
        Filter::Availability
        | Filter::Engine
        | Filter::Platform
        | Filter::Pids
        | Filter::Constraints
        | Filter::GenericResources
        | Filter::Devices
        | Filter::Data => false,
    };
    others.peek().is_some() && others.all(is_room)
}

/// Returns true if it may only run on a specific existing host.
fn is_bound(deployment: &Deployment) -> bool {
    let named = |attribute: &str| matches!(attribute, "node.id" | "node.hostname");
    let mut constraints = deployment.placement.constraints.iter();
    constraints.any(|constraint| constraint.equal && named(&constraint.attribute))
}

fn has_data(revision: &SealedRevision, plan: &Plan, deployment: &Deployment, index: u32) -> bool {
    !data_of_replica(revision, &plan.pins, deployment, index).is_empty()
}

pub(super) fn reserved(deployment: &Deployment) -> Capacity {
    let resources = &deployment.container.resources;
    Capacity { cpu_millis: resources.cpu_reserved_millis, memory: resources.memory_reserved }
}

/// Returns true if the requirement exceeds these resources.
pub(super) fn exceeds(wanted: &Capacity, has: &Capacity) -> bool {
    wanted.cpu_millis > has.cpu_millis || wanted.memory > has.memory
}
