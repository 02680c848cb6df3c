//! Collects everything that is needed to run an assigned replica.

use std::collections::{BTreeMap, BTreeSet};

use std::time::Duration;

use ipnet::Ipv4Net;

use super::{Core, Effect};
use crate::addresses::{free_block, resolver_address};
use crate::autoscale::vertical::size_spec;
use crate::catalog;
use crate::host::health::awaited_ports;
use crate::host::operation::{Failure, Observation, RunReplica};
use crate::host::{Desired, Due, KnownApp, NextImages, usual_name};
use crate::network::names::replica_name;
use crate::plan::gang::environment;
use crate::plan::targets::{pod_containers, spec_of};
use crate::view::ClusterView;
use crate::volumes::standby::work::continues;
use crate::volumes::{planned_data, planned_revision};
use muster_model::{
    AppName, Assignment, Deployment, DeviceRequest, Generation, HostDevice, Intent, NetworkBlock,
    NetworkName, Phase, Plan, ReplicaId, RolloutOrder, SealedRevision, ServiceName, Step,
    StoreWrite, VolumeSpec,
};

/// Returns the replicas assigned to this host in all plans, with their deployments.
pub(super) fn desired<'a>(view: &ClusterView<'a>) -> Vec<Desired<'a>> {
    let mut desired = Vec::new();
    for (app, plan) in &view.plans {
        let planned = plan.assignments.iter().filter(|a| a.host == *view.me);
        let planned = planned.map(|assignment| (assignment, false));
        let undecided = undecided(view, plan).into_iter().map(|assignment| (assignment, true));
        for (assignment, undecided) in planned.chain(undecided) {
            let Some(revision) = view.state.revision(app, &assignment.revision) else { continue };
            let Some(deployment) = spec_of(view.state, plan, assignment) else { continue };
            let joined = deployment.networks.keys();
            let names = joined.filter_map(|network| {
                Some((revision.networks.get(network)?.name.clone(), network.clone()))
            });
            let service = &assignment.replica.service;
            let companions = revision.companions(revision.main_of(service));
            let devices = revision.own_devices(service, companions, &assignment.devices);
            let networks = names.collect();
            let size = plan.size(service);
            let capacity = view.hosts.get(view.me).map(|host| host.facts.capacity);
            let capacity = capacity.unwrap_or_default();
            let ports = awaited_ports(revision, service, &deployment);
            let run = plan.run(&assignment.replica);
            let is_run = run.is_some();
            let is_one_off = run.is_some_and(|run| run.of != *service);
            desired.push(Desired {
                assignment,
                name: usual_name(&deployment, &assignment.replica, is_one_off),
                deployment,
                networks,
                devices,
                size,
                capacity,
                ports,
                served_ports: served_ports(plan, revision, assignment),
                next: next_images(view, assignment),
                undecided,
                hold: plan.held.get(service).copied().filter(|_| !is_run),
                request: request(plan, &assignment.replica).filter(|_| !is_run),
                kept_out: None,
            });
        }
    }
    desired
}

/// Returns the ports that a new replica has to open because the old version did, unless a user has forced the update.
/// In a pod, it is unknown which container listened.
fn served_ports(plan: &Plan, revision: &SealedRevision, assignment: &Assignment) -> BTreeSet<u16> {
    let service = &assignment.replica.service;
    let rollout = plan.rollouts.get(service).filter(|rollout| {
        let order = revision.deployments.get(service).and_then(|deployment| deployment.order);
        rollout.spec_hash == assignment.spec_hash
            && order != Some(RolloutOrder::Force)
            && revision.companions(service).is_empty()
    });
    rollout.map(|rollout| rollout.from.ports.clone()).unwrap_or_default()
}

/// Returns the images to fetch before a replica is replaced. A main service fetches those of its pod.
fn next_images<'a>(view: &ClusterView<'a>, assignment: &Assignment) -> Option<NextImages<'a>> {
    let ReplicaId { app, service, .. } = &assignment.replica;
    let next = view.state.revision(app, assignment.pulls.as_ref()?)?;
    let containers = pod_containers(next, service).collect();
    (next.main_of(service) == service).then(|| NextImages { revision: next.id(), containers })
}

/// Returns the current request to the container of a replica.
fn request<'p>(plan: &'p Plan, replica: &ReplicaId) -> Option<Due<'p>> {
    let progress = plan.requests.get(&replica.service).filter(|progress| !progress.done)?;
    let is_due = progress.due.contains(&replica.index);
    Some(Due { request: &progress.request, is_due })
}

/// Returns replicas on this host that the current plan omits but the next one may include: this host was partitioned,
/// or the plan comes from the other side of a partition.
fn undecided<'a>(view: &ClusterView<'a>, plan: &'a Plan) -> Vec<&'a Assignment> {
    if plan.intent != Intent::Run {
        return Vec::new();
    }
    let key_of = |a: &'a Assignment| (&a.replica, a.generation, &a.spec_hash);
    let is_local = |a: &&'a Assignment| a.host == *view.me;
    let mut known: BTreeSet<_> = plan.assignments.iter().filter(is_local).map(key_of).collect();
    // While our disk rejects writes, other hosts do not know the plans made here, and ignore them in their own plans.
    let keeps_plans_back = view.state.stepped_aside().contains(view.me);
    let theirs = view.rivals(plan).filter(|theirs| theirs.intent == Intent::Run);
    let theirs = theirs.filter(|theirs| !(keeps_plans_back && theirs.coordinator == *view.me));
    let theirs = theirs.flat_map(|theirs| theirs.assignments.iter().chain(&theirs.away));
    let all = plan.away.iter().chain(theirs).filter(is_local);
    all.filter(|assignment| known.insert(key_of(assignment))).collect()
}

/// Returns what the plans say about every app and about the replicas whose containers exist on this host.
pub(super) fn known_apps(
    view: &ClusterView<'_>,
    seen: &Observation,
) -> BTreeMap<AppName, KnownApp> {
    let local = seen.containers.iter().chain(&seen.steps).map(|container| &container.replica);
    let local: BTreeSet<&ReplicaId> = local.collect();
    let drain_min = catalog::drain_min(view);
    let managing = view
        .plans
        .keys()
        .filter_map(|app| planned_revision(view, app))
        .filter(|revision| revision.manages_data());
    let managed: BTreeSet<&String> =
        managing.flat_map(|revision| revision.data.managed.keys()).collect();
    let known = view.plans.iter().map(|(app, plan)| {
        let mut generations = BTreeMap::new();
        for replica in local.iter().filter(|replica| replica.app == **app) {
            let planned = plan.of_replica(replica).iter().map(|assignment| assignment.generation);
            // Replicas that were given up are removed like replicas of an older plan.
            let given_up = plan.given_up.get(&replica.service);
            let given_up = given_up.and_then(|all| all.get(&replica.index)).copied();
            for generation in planned.chain(given_up) {
                Generation::raise(&mut generations, (*replica).clone(), generation);
            }
        }
        let (intent, plan) = (plan.intent, plan.number);
        let known = KnownApp {
            intent,
            generations,
            plan,
            drains: drains(view, app),
            drain_min,
            managed_volumes: seen
                .own_volumes
                .iter()
                .filter(|(name, replica)| replica.app == **app && managed.contains(name))
                .map(|(name, _)| name.clone())
                .collect(),
            ..KnownApp::default()
        };
        ((*app).clone(), known)
    });
    known.collect()
}

/// Returns true if a live host still runs a predecessor of a replica.
fn is_running_elsewhere(view: &ClusterView<'_>, assignment: &Assignment) -> bool {
    view.statuses().any(|(host, status)| {
        host != view.me
            && status.replica == assignment.replica
            && status.generation < assignment.generation
            && matches!(status.phase, Phase::Starting | Phase::Running | Phase::Stopping)
    })
}

/// Containers to be removed belong to an earlier revision.
fn drains(view: &ClusterView<'_>, app: &AppName) -> BTreeMap<(ServiceName, String), Duration> {
    let mut drains = BTreeMap::new();
    for (_, revision) in view.state.revisions(app) {
        for (service, drain) in revision.drains() {
            let hash = revision.container_hash(service).cloned().unwrap_or_default();
            let longest: &mut Duration = drains.entry((service.clone(), hash)).or_default();
            *longest = Duration::from_millis(drain).max(*longest);
        }
    }
    drains
}

impl Core {
    /// Releases the address blocks of apps that no longer exist on this host.
    pub(super) fn free_blocks(&mut self, out: &mut Vec<Effect>) {
        let seen = self.machine.seen();
        let gone: Vec<(AppName, NetworkName)> = self
            .blocks
            .keys()
            .filter(|(app, _)| {
                let going = self.state.winner(app).is_none_or(|r| r.intent != Intent::Run);
                going && !seen.networks.iter().any(|(_, owner)| owner == app)
            })
            .cloned()
            .collect();
        for (app, network) in gone {
            self.blocks.remove(&(app.clone(), network.clone()));
            let write = StoreWrite::ForgetBlock { app, network };
            out.push(Effect::Persist { write, durable: false });
        }
    }
}

/// Creates [`RunReplica`]s, and assigns address blocks of this host's subnet to networks in the process.
pub(super) struct ReplicaBuilder<'p, 'v> {
    pub(super) view: &'p ClusterView<'v>,
    pub(super) subnet: Ipv4Net,
    pub(super) blocks: &'p mut BTreeMap<(AppName, NetworkName), Ipv4Net>,
    pub(super) out: &'p mut Vec<Effect>,
}

impl ReplicaBuilder<'_, '_> {
    /// Returns the main container or an init container of a replica.
    pub(super) fn prepare(
        &mut self,
        desired: &Desired<'_>,
        step: Option<(u32, &Step)>,
    ) -> Result<RunReplica, Failure> {
        let assignment = desired.assignment;
        let app = &assignment.replica.app;
        let revision = self.view.state.revision(app, &assignment.revision).ok_or_else(|| {
            format!("revision `{}` has not arrived yet", assignment.revision.short())
        })?;
        let mut networks = Vec::new();
        let joins =
            |network: &&NetworkName| step.is_none_or(|(_, step)| step.networks.contains(network));
        for network in desired.deployment.networks.keys().filter(joins) {
            let mut spec = revision.networks.get(network).cloned().unwrap_or_default();
            spec.ipv6 &= self.view.hosts.get(self.view.me).is_some_and(|me| me.facts.ipv6);
            let subnet = self.block(app, network)?;
            let block = NetworkBlock { app: app.clone(), network: network.clone(), subnet };
            networks.push((spec, block));
        }
        if desired.deployment.container.has_static_lan_address()
            && is_running_elsewhere(self.view, assignment)
        {
            return Err(Failure::waiting(
                "waiting for its old container to release the address".to_owned(),
            ));
        }
        let replica = &assignment.replica;
        let volumes = self.volumes(revision, replica, &desired.deployment);
        let data = planned_data(self.view, (revision, &desired.deployment), &replica.service);
        let names =
            volumes.values().map(|spec| &spec.name).chain(data.iter().map(|data| &data.name));
        let continues = continues(self.view, revision, names)?;
        let container = step.map_or(&desired.deployment.container, |(_, step)| &step.container);
        let image_sources = self.view.image_sources(&container.image);
        let mut container = container.clone();
        // An init container uses the limits of the Compose file, as its usage is not measured.
        if step.is_none() {
            size_spec(&mut container, desired.size, desired.capacity);
        }
        let local_host = self.view.hosts.get(self.view.me).map(|host| (self.view.me, host.facts));
        if let Some(values) = desired.deployment.template_values(app, replica.index, local_host) {
            values.fill_container(&mut container);
        }
        let first = replica_name(app, &replica.service, 1);
        for (name, value) in environment(&desired.deployment, replica, &first) {
            container.environment.entry(name).or_insert(value);
        }
        Ok(RunReplica {
            replica: replica.clone(),
            generation: assignment.generation,
            revision: assignment.revision.clone(),
            spec_hash: assignment.spec_hash.clone(),
            name: replica.unique_name(assignment.generation)
                + &step.map(|(n, _)| format!("-pre{}", n + 1)).unwrap_or_default(),
            usual_name: None,
            joins: None,
            container,
            networks,
            volumes,
            data_from: None,
            continues,
            keeps_data: step.is_none() && !desired.deployment.is_one_shot(),
            resolver: resolver_address(self.subnet),
            devices: self.devices(desired)?,
            image_sources,
            step: step.map(|(n, _)| n),
            service_names: revision
                .deployments
                .values()
                .filter_map(|deployment| deployment.container_name.clone())
                .collect(),
        })
    }

    /// Returns the volumes of a replica by key, as this host creates them.
    fn volumes(
        &self,
        revision: &SealedRevision,
        replica: &ReplicaId,
        deployment: &Deployment,
    ) -> BTreeMap<String, VolumeSpec> {
        let wanted = deployment.volumes();
        let wanted = revision.volumes.iter().filter(|(key, _)| wanted.contains(key.as_str()));
        let local_host = self.view.hosts.get(self.view.me).map(|host| (self.view.me, host.facts));
        let values = revision.volume_values(replica, deployment, local_host);
        let fill = |spec: &VolumeSpec| match &values {
            Some(values) => values.fill_volume(spec),
            None => spec.clone(),
        };
        wanted.map(|(key, spec)| (key.clone(), fill(spec))).collect()
    }

    /// Returns the devices that the plan assigns to a replica, as they exist on this host.
    fn devices(
        &self,
        desired: &Desired<'_>,
    ) -> Result<Vec<(DeviceRequest, Vec<HostDevice>)>, Failure> {
        let requests = &desired.deployment.container.device_requests;
        // A coordinator with an older version made the plan. The next plan of a newer one assigns them.
        let granted = desired.devices.ok_or_else(|| "no device was assigned to it".to_owned())?;
        let ours = self.view.hosts.get(self.view.me).map(|host| &host.facts.inventory.devices);
        let find = |id: &String| {
            let device = ours.and_then(|ours| ours.iter().find(|device| device.id == *id));
            device.cloned().ok_or_else(|| Failure::from(format!("device `{id}` no longer exists")))
        };
        let both = requests.iter().zip(granted).map(|(request, ids)| {
            let devices: Result<Vec<HostDevice>, Failure> = ids.iter().map(find).collect();
            Ok((request.clone(), devices?))
        });
        both.collect()
    }

    /// Returns how many containers of this host the plan connects to a network.
    fn n_containers(&self, app: &AppName, network: &NetworkName) -> u32 {
        let Some(plan) = self.view.plans.get(app) else { return 0 };
        let joins = |assignment: &&Assignment| {
            let deployment = spec_of(self.view.state, plan, assignment);
            assignment.host == *self.view.me
                && deployment.is_some_and(|deployment| deployment.networks.contains_key(network))
        };
        u32::try_from(plan.assignments.iter().filter(joins).count()).unwrap_or(u32::MAX)
    }

    fn block(&mut self, app: &AppName, network: &NetworkName) -> Result<Ipv4Net, Failure> {
        let key = (app.clone(), network.clone());
        if let Some(subnet) = self.blocks.get(&key) {
            return Ok(*subnet);
        }
        let used: BTreeSet<Ipv4Net> = self.blocks.values().copied().collect();
        let subnet =
            free_block(self.subnet, &used, self.n_containers(app, network)).ok_or_else(|| {
                format!("this host has no free addresses: it has {} networks", used.len())
            })?;
        self.blocks.insert(key, subnet);
        let write =
            StoreWrite::Block(NetworkBlock { app: app.clone(), network: network.clone(), subnet });
        self.out.push(Effect::Persist { write, durable: true });
        Ok(subnet)
    }
}
