//! Load of each host, as far as it is relevant for scheduling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Rejections;
use super::devices::grant;
use crate::view::HostView;
use muster_model::{Capacity, Deployment, HostId, PortMode, Protocol, ReplicaId};

/// Memory in bytes that is assumed for a replica without a reservation after a mass failure.
const ASSUMED_MEMORY: u64 = 128 << 20;

/// Load of an unknown host.
pub(super) static EMPTY_LOAD: HostLoad = HostLoad {
    reserved: Capacity { cpu_millis: 0, memory: 0 },
    replicas: 0,
    unreserved: 0,
    by_service: BTreeMap::new(),
    host_ports: BTreeMap::new(),
    resources: BTreeMap::new(),
    devices: BTreeSet::new(),
};

/// Load of all hosts.
#[derive(Debug, Clone, Default)]
pub struct Load {
    /// After a mass failure, replicas without a memory reservation count as [`ASSUMED_MEMORY`], so that the remaining
    /// hosts are not overloaded.
    pub brake: bool,
    /// Hosts that are the last choice for a deployment, by [`service_key`].
    shunned: BTreeSet<(String, HostId)>,
    /// Hosts that come before all others for a deployment, by [`service_key`].
    preferred: BTreeMap<String, BTreeSet<HostId>>,
    hosts: BTreeMap<HostId, HostLoad>,
    /// Resources reserved on hosts for replicas that are not placed yet.
    promised: BTreeMap<ReplicaId, (HostId, Arc<Deployment>)>,
    /// Deployments that cannot be placed together with the deployments that share their data, by [`service_key`].
    refused: BTreeMap<String, Refusal>,
    /// Every host whose load has changed, in order, for updating existing rankings.
    changes: Vec<HostId>,
    /// The [`service_key`] of the last replica added. The next one usually shares it.
    last_key: Arc<str>,
}

/// Why a deployment is not placed although a host may have enough resources for it alone.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// Whether updates of running replicas are blocked, too, because the new replicas would start with empty data.
    pub updates: bool,
    /// Why each host was rejected.
    pub rejections: Rejections,
}

/// Load of one host.
#[derive(Debug, Clone, Default)]
pub(super) struct HostLoad {
    pub(super) reserved: Capacity,
    pub(super) replicas: u32,
    /// Number of replicas without a memory reservation.
    unreserved: u64,
    /// Number of replicas by `app/service`.
    by_service: BTreeMap<Arc<str>, u32>,
    /// Number of replicas by host port. During an update, there may be two.
    host_ports: BTreeMap<(u16, Protocol), u32>,
    /// Reserved generic resources, by kind.
    resources: BTreeMap<String, u64>,
    /// Ids of exclusively assigned devices.
    devices: BTreeSet<String>,
}

impl Load {
    /// Adds a replica of `deployment` on `host` with these exclusive devices.
    pub fn add(
        &mut self,
        host: &HostId,
        replica: &ReplicaId,
        deployment: &Deployment,
        devices: &[Vec<String>],
    ) {
        if let Some((host, deployment)) = self.promised.remove(replica) {
            self.remove(&host, replica, &deployment, &[]);
        }
        if self.last_key.split_once('/') != Some((replica.app.as_str(), replica.service.as_str())) {
            self.last_key = service_key(replica).into();
        }
        let key = Arc::clone(&self.last_key);
        let load = self.change(host);
        let resources = &deployment.container.resources;
        let (cpu, memory) = (resources.cpu_reserved_millis, resources.memory_reserved);
        load.reserved.cpu_millis = load.reserved.cpu_millis.saturating_add(cpu);
        load.reserved.memory = load.reserved.memory.saturating_add(memory);
        load.replicas += 1;
        load.unreserved += u64::from(memory == 0);
        *load.by_service.entry(key).or_default() += 1;
        for port in host_ports(deployment) {
            *load.host_ports.entry(port).or_default() += 1;
        }
        for (kind, amount) in &deployment.placement.resources {
            let used = load.resources.entry(kind.clone()).or_default();
            *used = used.saturating_add(*amount);
        }
        load.devices.extend(devices.iter().flatten().cloned());
    }

    /// Reverts [`Load::add`].
    pub fn remove(
        &mut self,
        host: &HostId,
        replica: &ReplicaId,
        deployment: &Deployment,
        devices: &[Vec<String>],
    ) {
        let load = self.change(host);
        let resources = &deployment.container.resources;
        let (cpu, memory) = (resources.cpu_reserved_millis, resources.memory_reserved);
        load.reserved.cpu_millis = load.reserved.cpu_millis.saturating_sub(cpu);
        load.reserved.memory = load.reserved.memory.saturating_sub(memory);
        load.replicas = load.replicas.saturating_sub(1);
        load.unreserved = load.unreserved.saturating_sub(u64::from(memory == 0));
        let less = |count: &mut u32| *count = count.saturating_sub(1);
        load.by_service.entry(service_key(replica).into()).and_modify(less);
        for port in host_ports(deployment) {
            load.host_ports.entry(port).and_modify(less);
        }
        for (kind, amount) in &deployment.placement.resources {
            let less = |used: &mut u64| *used = used.saturating_sub(*amount);
            load.resources.entry(kind.clone()).and_modify(less);
        }
        self.release(host, devices);
    }

    /// Reserves resources for a replica until it is placed, so that no other replica uses them.
    pub fn promise(&mut self, host: &HostId, replica: &ReplicaId, deployment: &Arc<Deployment>) {
        self.add(host, replica, deployment, &[]);
        self.promised.insert(replica.clone(), (host.clone(), Arc::clone(deployment)));
    }

    /// Returns true if resources are reserved on a host for a replica.
    pub(crate) fn has_reservation(&self, host: &HostId, replica: &ReplicaId) -> bool {
        self.promised.get(replica).is_some_and(|(promised, _)| promised == host)
    }

    /// Prevents the replica's deployment from being placed.
    pub fn refuse(&mut self, replica: &ReplicaId, refusal: Refusal) {
        self.refused.insert(service_key(replica), refusal);
    }

    /// Returns why a deployment is not placed, by [`service_key`]. `is_running` means that an existing replica would be
    /// replaced.
    pub(super) fn refusal(&self, key: &str, is_running: bool) -> Option<&Rejections> {
        let refusal = self.refused.get(key).filter(|refusal| refusal.updates || !is_running);
        refusal.map(|refusal| &refusal.rejections)
    }

    /// Makes a host the last choice for the replica's deployment.
    pub fn shun(&mut self, replica: &ReplicaId, host: &HostId) {
        self.shunned.insert((service_key(replica), host.clone()));
    }

    /// Returns true if a host is the last choice for the replica's deployment.
    pub fn shuns(&self, replica: &ReplicaId, host: &HostId) -> bool {
        self.shunned.contains(&(service_key(replica), host.clone()))
    }

    /// Makes these hosts the first choice for the replica's deployment.
    pub(crate) fn prefer(&mut self, replica: &ReplicaId, hosts: BTreeSet<HostId>) {
        self.preferred.insert(service_key(replica), hosts);
    }

    /// Returns true if the replica's deployment prefers some hosts.
    pub(crate) fn has_preference(&self, replica: &ReplicaId) -> bool {
        self.preferred.contains_key(&service_key(replica))
    }

    /// Returns true if a deployment shuns a host or prefers other hosts, by [`service_key`].
    pub(super) fn avoids(&self, key: &str, host: &HostId) -> bool {
        // There are usually none.
        !self.shunned.is_empty() && self.shunned.contains(&(key.to_owned(), host.clone()))
            || self.preferred.get(key).is_some_and(|hosts| !hosts.contains(host))
    }

    /// Reserves the devices of a replica that is being stopped.
    pub fn hold(&mut self, host: &HostId, devices: &[Vec<String>]) {
        if !devices.is_empty() {
            self.change(host).devices.extend(devices.iter().flatten().cloned());
        }
    }

    /// Reverts [`Load::hold`].
    pub fn release(&mut self, host: &HostId, devices: &[Vec<String>]) {
        if !devices.is_empty() {
            let held = &mut self.change(host).devices;
            held.retain(|held| !devices.iter().flatten().any(|id| id == held));
        }
    }

    /// Returns the devices that a replica would get exclusively on a host, or `None` if there are not enough.
    pub fn grant(
        &self,
        host: &HostId,
        deployment: &Deployment,
        view: &HostView<'_>,
    ) -> Option<Vec<Vec<String>>> {
        self.on(host).grant(deployment, view)
    }

    /// Returns the reserved resources of a host.
    pub fn reserved(&self, host: &HostId) -> Capacity {
        self.on(host).reserved
    }

    /// Returns the number of replicas of the same deployment on a host.
    pub fn of_service(&self, host: &HostId, replica: &ReplicaId) -> u32 {
        self.on(host).of_service(&service_key(replica))
    }

    /// Returns the reserved amount of a generic resource on a host.
    pub fn reserved_of(&self, host: &HostId, kind: &str) -> u64 {
        self.on(host).reserved_of(kind)
    }

    /// Returns the number of replicas on a host.
    pub fn replicas(&self, host: &HostId) -> u32 {
        self.on(host).replicas
    }

    /// Returns the load of a single host.
    pub(super) fn of_host(&self, host: &HostId) -> Self {
        let carried = self.hosts.get(host).map(|carried| (host.clone(), carried.clone()));
        let hosts = carried.into_iter().collect();
        Self { brake: self.brake, hosts, ..Self::default() }
    }

    /// Returns the load of a host.
    pub(super) fn on(&self, host: &HostId) -> &HostLoad {
        self.hosts.get(host).unwrap_or(&EMPTY_LOAD)
    }

    /// Returns the hosts with any load, sorted by id.
    pub(super) fn in_order(&self) -> impl Iterator<Item = (&HostId, &HostLoad)> {
        self.hosts.iter()
    }

    /// Returns the hosts whose load has changed since this number of changes.
    pub(super) fn changes_since(&self, seen: usize) -> &[HostId] {
        self.changes.get(seen..).unwrap_or_default()
    }

    /// Returns the number of changes.
    pub(super) fn n_changes(&self) -> usize {
        self.changes.len()
    }

    fn change(&mut self, host: &HostId) -> &mut HostLoad {
        self.changes.push(host.clone());
        self.hosts.entry(host.clone()).or_default()
    }
}

impl HostLoad {
    /// Returns the number of replicas of a deployment, by [`service_key`].
    pub(super) fn of_service(&self, key: &str) -> u32 {
        self.by_service.get(key).copied().unwrap_or_default()
    }

    /// Returns the assumed memory usage with one more replica after a mass failure.
    pub(super) fn assumed_memory(&self, deployment: &Deployment) -> u64 {
        let wanted = deployment.container.resources.memory_reserved;
        let one = if wanted == 0 { ASSUMED_MEMORY } else { wanted };
        let others = self.unreserved.saturating_mul(ASSUMED_MEMORY);
        self.reserved.memory.saturating_add(others).saturating_add(one)
    }

    /// Returns true if the host has enough free resources for the reservation.
    pub(super) fn has_capacity(&self, deployment: &Deployment, capacity: Capacity) -> bool {
        let wanted = &deployment.container.resources;
        let fits = |wanted: u64, reserved: u64, all: u64| {
            wanted == 0 || reserved.saturating_add(wanted) <= all
        };
        fits(wanted.cpu_reserved_millis, self.reserved.cpu_millis, capacity.cpu_millis)
            && fits(wanted.memory_reserved, self.reserved.memory, capacity.memory)
    }

    /// Returns true if the host has enough free generic resources.
    pub(super) fn has_resources(&self, deployment: &Deployment, view: &HostView<'_>) -> bool {
        let wanted = &deployment.placement.resources;
        if wanted.is_empty() {
            return true;
        }
        let all = view.resources();
        wanted.iter().all(|(kind, amount)| {
            let needed = self.reserved_of(kind).saturating_add(*amount);
            needed <= all.get(kind.as_str()).copied().unwrap_or_default()
        })
    }

    /// Returns true if a replica already uses a host port of the deployment.
    pub(super) fn has_port_conflict(&self, deployment: &Deployment) -> bool {
        host_ports(deployment).any(|port| self.host_ports.get(&port).is_some_and(|n| *n > 0))
    }

    pub(super) fn grant(
        &self,
        deployment: &Deployment,
        view: &HostView<'_>,
    ) -> Option<Vec<Vec<String>>> {
        let requests = &deployment.container.device_requests;
        if requests.is_empty() {
            return Some(Vec::new());
        }
        grant(requests, &view.facts.inventory.devices, &self.devices)
    }

    fn reserved_of(&self, kind: &str) -> u64 {
        self.resources.get(kind).copied().unwrap_or_default()
    }
}

/// Returns the key under which replicas of a deployment are counted.
pub(super) fn service_key(replica: &ReplicaId) -> String {
    format!("{}/{}", replica.app, replica.service)
}

/// Returns the host ports of a replica.
pub(super) fn host_ports(deployment: &Deployment) -> impl Iterator<Item = (u16, Protocol)> {
    let ports = deployment.ports.iter().filter(|port| port.mode == PortMode::Host);
    ports.map(|port| (port.published, port.protocol))
}
