//! Computes the resource usage of replicas and checks changes against project limits. Used by the planner and the
//! agent.
//!
//! As with quotas in Kubernetes, a container counts with its CPU and memory limits, not with its usage. Only growth is
//! refused, so a project that is above a lowered limit keeps running and can shrink.

use std::collections::BTreeMap;
use std::iter::Sum;

use super::schedule::unfit;
use crate::autoscale::vertical::carried_on;
use crate::plan::targets::spec_of;
use crate::state::State;
use crate::view::ClusterView;
use muster_model::{
    AppName, Bounds, Deployment, Intent, Liveness, Plan, ProjectAmounts, ProjectEntry,
    ProjectResource, Replicas, Resources, Revision, ServiceName, Size, Vertical,
};

/// Resources that count toward a project's limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Cost {
    /// Sum of the CPU limits in thousandths of a CPU.
    pub cpu_millis: u64,
    /// Sum of the memory limits in bytes.
    pub memory: u64,
    /// Number of containers.
    pub replicas: u64,
    /// Number of containers without a CPU limit.
    pub without_cpu: u64,
    /// Number of containers without a memory limit.
    pub without_memory: u64,
    /// Number of mounts of named volumes.
    pub volumes: u64,
}

impl Cost {
    /// Returns the cost of one replica. Init containers run before the main one, so the largest container counts.
    pub fn of(deployment: &Deployment, size: Size) -> Self {
        let main = size.or(claimed(&deployment.container.resources));
        let steps = deployment.containers().skip(1).map(|step| claimed(&step.resources));
        let sizes: Vec<Size> = steps.chain([main]).collect();
        // For Docker, 0 means unlimited, also if vertical scaling sets it later.
        let largest = |amount: fn(&Size) -> Option<u64>, bounds: Option<Bounds>| {
            let mut amounts = sizes.iter().map(|size| amount(size).filter(|amount| *amount > 0));
            let largest = amounts.try_fold(0, |largest: u64, amount| Some(largest.max(amount?)));
            largest.filter(|_| bounds.is_none_or(|bounds| bounds.max > 0))
        };
        let vertical = deployment.vertical;
        let cpu =
            largest(|size| size.cpu_millis, vertical.and_then(|vertical| vertical.cpu_millis));
        let memory = largest(|size| size.memory, vertical.and_then(|vertical| vertical.memory));
        Self {
            cpu_millis: cpu.unwrap_or(0),
            memory: memory.unwrap_or(0),
            replicas: 1,
            without_cpu: u64::from(cpu.is_none()),
            without_memory: u64::from(memory.is_none()),
            volumes: deployment.volumes().len() as u64,
        }
    }

    /// Combines each amount with that of `other`.
    #[must_use]
    pub fn zip_with(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        let Self { cpu_millis, memory, replicas, without_cpu, without_memory, volumes } = self;
        Self {
            cpu_millis: combine(cpu_millis, other.cpu_millis),
            memory: combine(memory, other.memory),
            replicas: combine(replicas, other.replicas),
            without_cpu: combine(without_cpu, other.without_cpu),
            without_memory: combine(without_memory, other.without_memory),
            volumes: combine(volumes, other.volumes),
        }
    }

    /// Returns the cost of `n` such replicas.
    #[must_use]
    pub fn times(self, n: u32) -> Self {
        self.zip_with(self, |amount, _| amount.saturating_mul(u64::from(n)))
    }
}

/// Returns the limits of a container, or its reservations if they are higher: those are withheld from other projects.
fn claimed(resources: &Resources) -> Size {
    let higher = |limit: Option<u64>, reserved: u64| {
        limit.filter(|limit| *limit > 0).map(|limit| limit.max(reserved))
    };
    Size {
        cpu_millis: higher(resources.cpu_limit_millis, resources.cpu_reserved_millis),
        memory: higher(resources.memory_limit, resources.memory_reserved),
    }
}

impl Sum for Cost {
    fn sum<I: Iterator<Item = Self>>(costs: I) -> Self {
        costs.fold(Self::default(), |sum, cost| sum.zip_with(cost, u64::saturating_add))
    }
}

/// Why a project may not grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excess {
    /// It would use more than its limit.
    Above {
        /// The resource.
        resource: ProjectResource,
        /// What it would use, or for volumes, what it uses already.
        needed: u64,
        /// Its limit.
        limit: u64,
    },
    /// A container has no limit of its own for a resource that is limited for the project.
    Unlimited(ProjectResource),
}

/// The limits of a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Quota {
    /// The limits.
    pub limits: ProjectAmounts,
    /// The last measured size of its volumes in bytes.
    pub volume_size: Option<u64>,
}

impl Quota {
    /// Returns the limits of a project, or `None` if it has none.
    pub fn of(state: &State, app: &AppName) -> Option<Self> {
        let ProjectEntry::Limits { limits, .. } =
            state.stored_json(&ProjectEntry::limits_name(app))?
        else {
            return None;
        };
        let volume_size = match state.stored_json(&ProjectEntry::volumes_name(app)) {
            Some(ProjectEntry::Volumes { bytes, .. }) => Some(bytes),
            Some(ProjectEntry::Role { .. } | ProjectEntry::Limits { .. }) | None => None,
        };
        Some(Self { limits, volume_size })
    }

    /// Returns the excess if an amount grows and ends up above its limit.
    pub fn above(&self, resource: ProjectResource, before: u64, needed: u64) -> Option<Excess> {
        let limit = self.limits.get(resource)?;
        (needed > limit && needed > before).then_some(Excess::Above { resource, needed, limit })
    }

    /// Returns every reason why the project may not change from one cost to another.
    pub fn excesses(&self, before: Cost, after: Cost) -> impl Iterator<Item = Excess> + use<> {
        let unlimited = |resource, before: u64, after: u64| {
            let is_limited = self.limits.get(resource).is_some();
            (is_limited && after > before).then_some(Excess::Unlimited(resource))
        };
        let measured = self.volume_size.filter(|_| after.volumes > before.volumes);
        let all = [
            unlimited(ProjectResource::Cpu, before.without_cpu, after.without_cpu),
            unlimited(ProjectResource::Memory, before.without_memory, after.without_memory),
            self.above(ProjectResource::Cpu, before.cpu_millis, after.cpu_millis),
            self.above(ProjectResource::Memory, before.memory, after.memory),
            self.above(ProjectResource::Replicas, before.replicas, after.replicas),
            measured.and_then(|bytes| self.above(ProjectResource::VolumeSize, 0, bytes)),
        ];
        all.into_iter().flatten()
    }

    /// Lowers the maximum sizes of a service with `n` replicas of the size `current`, so that the project stays within
    /// its limits. Never lowers them below `current`.
    pub fn narrow(&self, used: Cost, vertical: Vertical, current: Size, n: u32) -> Vertical {
        let narrow = |bounds: Option<Bounds>, given: Option<u64>, limit: Option<u64>, used| {
            let (Some(Bounds { min, max }), Some(given), Some(limit)) = (bounds, given, limit)
            else {
                return bounds;
            };
            let share = limit.saturating_sub(used) / u64::from(n.max(1));
            Some(Bounds { min, max: max.min(given.saturating_add(share)) })
        };
        let ProjectAmounts { cpu_millis, memory, .. } = self.limits;
        Vertical {
            cpu_millis: narrow(
                vertical.cpu_millis,
                current.cpu_millis,
                cpu_millis,
                used.cpu_millis,
            ),
            memory: narrow(vertical.memory, current.memory, memory, used.memory),
            ..vertical
        }
    }
}

/// Returns the cost of the replicas and unfinished runs in a plan. A replica counts once while it is replaced.
pub fn used(state: &State, plan: &Plan) -> Cost {
    let mut costs = BTreeMap::new();
    for assignment in plan.assignments.iter().chain(&plan.away) {
        let replica = &assignment.replica;
        let is_over = plan.run(replica).is_some_and(|run| run.state.is_over());
        if let Some(spec) = spec_of(state, plan, assignment).filter(|_| !is_over) {
            let cost: &mut Cost = costs.entry(replica).or_default();
            *cost = cost.zip_with(Cost::of(&spec, plan.size(&replica.service)), u64::max);
        }
    }
    costs.into_values().sum()
}

/// Returns the cost of each service once a revision is deployed. Autoscaled services count as they are scaled now.
pub fn wanted(view: &ClusterView<'_>, revision: &Revision) -> BTreeMap<ServiceName, Cost> {
    let plan = view.plans.get(&revision.app).copied();
    let sizes = plan.map(|plan| carried_on(revision, &plan.sizes)).unwrap_or_default();
    let services = revision.deployments.iter().filter(|_| revision.intent == Intent::Run);
    let costs = services.map(|(service, deployment)| {
        let main =
            deployment.joins.as_ref().and_then(|name| revision.deployments.get_key_value(name));
        let size = sizes.get(service).map(|sizing| sizing.size).unwrap_or_default();
        let n = desired_replicas(view, plan, main.unwrap_or((service, deployment)));
        (service.clone(), Cost::of(deployment, size).times(n))
    });
    costs.collect()
}

fn desired_replicas(
    view: &ClusterView<'_>,
    plan: Option<&Plan>,
    (service, deployment): (&ServiceName, &Deployment),
) -> u32 {
    let Replicas::Count(count) = deployment.replicas else {
        let live = view.hosts.iter().filter(|(_, host)| host.liveness == Liveness::Alive);
        return live.filter(|(id, host)| unfit(deployment, id, host).is_none()).count() as u32;
    };
    let Some(rules) = &deployment.autoscale else { return count };
    // A number from `muster scale` that the coordinator has not seen yet.
    let manual = rules.asked.filter(|manual| manual.number == 0).map(|manual| manual.replicas);
    let scaled = plan.filter(|plan| plan.scalings.contains_key(service));
    let scaled = scaled.map(|plan| assigned(plan, service));
    rules.clamp(manual.or(scaled).unwrap_or(count))
}

/// Returns the number of replicas of a service that have a host.
pub fn assigned(plan: &Plan, service: &ServiceName) -> u32 {
    plan.of_service(service).iter().filter(|assignment| !assignment.outgoing).count() as u32
}
