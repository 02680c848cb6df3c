//! Desired state of each deployment: the spec of the current revision, or the previous one after a rollback, and the
//! number of replicas from autoscaling. Does not make these decisions.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::autoscale::vertical;
use crate::state::State;
use muster_model::{
    Assignment, Attended, ContainerSpec, Deployment, Extras, Life, Plan, PublishedPort, PullPolicy,
    Replicas, RestartPolicy, Revision, RevisionId, Rollout, Run, Scaling, SealedRevision,
    ServiceName, Sizing, UpdatePolicy, Variant,
};

/// Desired state of a deployment.
#[derive(Debug, Clone)]
pub struct Target<'a> {
    /// The spec, with the desired number of replicas from the revision or autoscaling, and with the mounts,
    /// reservations and requirements of its companions.
    pub deployment: Cow<'a, Deployment>,
    /// The revision that contains the spec.
    pub revision: &'a SealedRevision,
    /// Hash of the spec.
    pub spec_hash: &'a str,
    /// How the deployment's replicas are replaced.
    pub policy: UpdatePolicy,
}

impl Target<'_> {
    /// Returns true if a replica may rely on being the only writer to data on a file server.
    pub fn writes_alone(&self) -> bool {
        let is_alone = self.deployment.replicas == Replicas::Count(1)
            || self.revision.has_replica_data(&self.deployment);
        is_alone && self.revision.writes_remotely(&self.deployment)
    }
}

/// By service.
pub type Targets<'a> = BTreeMap<&'a ServiceName, Target<'a>>;

/// Returns the desired state of every deployment of `revision`, based on the state of rollouts and autoscaling.
pub fn targets<'a>(
    state: &'a State,
    revision: &'a SealedRevision,
    rollouts: &BTreeMap<ServiceName, Rollout>,
    scalings: &BTreeMap<ServiceName, Scaling>,
) -> Targets<'a> {
    let one = |(service, deployment): (&'a ServiceName, &'a Deployment)| {
        // Companions are rolled back together with their main service.
        let main = revision.main_of(service);
        let rollout = rollouts.get(main);
        let rollout = rollout.filter(|rollout| rollout.stage.is_back());
        let former = rollout.and_then(|rollout| former(state, revision, service, rollout));
        let mut target = former.unwrap_or_else(|| Target {
            deployment: revision.pod(service).unwrap_or(Cow::Borrowed(deployment)),
            revision,
            spec_hash: revision.container_hash(service).map_or("", String::as_str),
            policy: deployment.update,
        });
        let has_rules = revision.deployments.get(main).is_some_and(|d| d.autoscale.is_some());
        let scaling = scalings.get(main).filter(|_| has_rules);
        if let (Some(scaling), Replicas::Count(_)) = (scaling, deployment.replicas) {
            target.deployment.to_mut().replicas = Replicas::Count(scaling.target);
        }
        (service, target)
    };
    revision.deployments.iter().map(one).collect()
}

/// Returns the desired state according to a plan.
pub fn targets_of<'a>(state: &'a State, revision: &'a SealedRevision, plan: &Plan) -> Targets<'a> {
    let mut targets = targets(state, revision, &plan.rollouts, &plan.scalings);
    reserve_sizes(&mut targets, &plan.sizes);
    targets
}

/// Replaces the reservations in the Compose file with the current limits of vertical scaling.
pub fn reserve_sizes(targets: &mut Targets<'_>, sizes: &BTreeMap<ServiceName, Sizing>) {
    if sizes.is_empty() {
        return;
    }
    for (service, target) in targets {
        let pod_services = target.revision.companions(service).iter().chain([*service]);
        let pod_services = pod_services.filter_map(|pod_service| {
            let resources = &target.revision.deployments.get(pod_service)?.container.resources;
            Some((resources, sizes.get(pod_service)?.size))
        });
        let pod_services: Vec<_> = pod_services.collect();
        if !pod_services.is_empty() {
            vertical::reserve(target.deployment.to_mut(), pod_services.into_iter());
        }
    }
}

/// Returns the spec for a rollback, or `None` if it was deleted.
fn former<'a>(
    state: &'a State,
    revision: &'a SealedRevision,
    service: &'a ServiceName,
    rollout: &Rollout,
) -> Option<Target<'a>> {
    let requested = revision.deployments.get(service)?;
    let from = state.revision(&revision.app, &rollout.from.revision)?;
    let deployment = from.pod(service)?.into_owned();
    Some(Target {
        deployment: Cow::Owned(Deployment { replicas: requested.replicas, ..deployment }),
        revision: from,
        spec_hash: from.container_hash(service).map_or("", String::as_str),
        policy: requested.rollback_policy(),
    })
}

/// Returns the deployment that determines the names and network rules of a service while a plan is current.
pub fn deployments_of<'a>(
    state: &'a State,
    plan: &'a Plan,
) -> BTreeMap<&'a ServiceName, &'a Deployment> {
    let Some(revision) = state.revision(&plan.app, &plan.revision) else { return BTreeMap::new() };
    // A removed service that still exists because its dependents are removed first.
    let is_going = |a: &&Assignment| !revision.deployments.contains_key(&a.replica.service);
    let going = plan.assignments.iter().filter(is_going);
    let going = going.filter_map(|a| Some((&a.replica.service, deployment_of(state, plan, a)?)));
    let one = |(service, deployment): (&'a ServiceName, &'a Deployment)| {
        let rollout = plan.rollouts.get(service).filter(|rollout| rollout.stage.is_back());
        let from = rollout.and_then(|r| deployment_in(state, plan, &r.from.revision, service));
        (service, from.unwrap_or(deployment))
    };
    revision.deployments.iter().map(one).chain(going).collect()
}

/// Returns the containers and init containers of a service and its companions.
pub(crate) fn pod_containers<'a>(
    revision: &'a SealedRevision,
    service: &ServiceName,
) -> impl Iterator<Item = &'a ContainerSpec> + use<'a> {
    let companions = revision.companions(service).iter();
    let companions = companions.filter_map(|companion| revision.deployments.get(companion));
    revision.deployments.get(service).into_iter().chain(companions).flat_map(Deployment::containers)
}

/// Returns the deployment of an assignment.
pub fn deployment_of<'a>(
    state: &'a State,
    plan: &Plan,
    assignment: &Assignment,
) -> Option<&'a Deployment> {
    deployment_in(state, plan, &assignment.revision, &assignment.replica.service)
}

/// Returns the spec of an assignment, for a replica of a deployment or a run.
pub fn spec_of<'a>(
    state: &'a State,
    plan: &Plan,
    assignment: &Assignment,
) -> Option<Cow<'a, Deployment>> {
    let replica = &assignment.replica;
    let revision: &Revision = state.revision(&plan.app, &assignment.revision)?;
    match plan.run(replica) {
        Some(run) => run_of(revision, run),
        None => revision.deployments.get(&replica.service).map(worker_of),
    }
}

/// A worker of a gang is not restarted on its own.
fn worker_of(deployment: &Deployment) -> Cow<'_, Deployment> {
    match &deployment.gang {
        None => Cow::Borrowed(deployment),
        Some(_) => Cow::Owned(Deployment { restart: RestartPolicy::Never, ..deployment.clone() }),
    }
}

/// Returns the spec for a run.
pub fn run_of<'a>(revision: &'a Revision, run: &Run) -> Option<Cow<'a, Deployment>> {
    let base = revision.deployment(&run.of)?;
    let is_job = !revision.deployments.contains_key(&run.of);
    if is_job && run.variant.is_empty() {
        return Some(Cow::Borrowed(base));
    }
    let Variant { command, entrypoint, environment, user, working_dir, attended, extras } =
        &run.variant;
    let mut deployment = base.clone();
    // A single container that serves no requests: the service's name does not resolve to it.
    (deployment.replicas, deployment.restart, deployment.life) =
        (Replicas::Count(1), RestartPolicy::Never, Life::OneShot);
    deployment.ports = run_ports(revision, &run.of, extras);
    deployment.container_name.clone_from(&extras.name);
    deployment.placement.max_replicas_per_host = None;
    for attachment in deployment.networks.values_mut() {
        attachment.aliases.clear();
    }
    let container = &mut deployment.container;
    // The service keeps its address.
    container.lans.retain(|_, lan| is_job || !lan.is_static());
    if let Some(templates) = &mut container.templates {
        // The run uses the data of the first replica, whatever its own number.
        templates.slot = Some(1);
    }
    container.command = command.clone().or_else(|| container.command.take());
    // As in Docker, another entrypoint does not receive the default command.
    if let Some(entrypoint) = entrypoint {
        container.entrypoint = Some(entrypoint.clone());
        container.command.clone_from(command);
    }
    container.environment.extend(environment.clone());
    container.user = user.clone().or_else(|| container.user.take());
    container.working_dir = working_dir.clone().or_else(|| container.working_dir.take());
    if let Some(attended) = attended {
        (container.stdin_open, container.stdin_once) = (true, true);
        container.tty = *attended == Attended::Terminal;
    }
    extend(container, extras);
    Some(Cow::Owned(deployment))
}

/// Returns the ports that a one-off container publishes.
pub fn run_ports(
    revision: &Revision,
    service_name: &ServiceName,
    extras: &Extras,
) -> Vec<PublishedPort> {
    let service = revision.deployment(service_name).filter(|_| extras.service_ports);
    let ports = service.into_iter().flat_map(|service| &service.ports);
    ports.chain(&extras.ports).cloned().collect()
}

fn extend(container: &mut ContainerSpec, extras: &Extras) {
    let Extras {
        image,
        mounts,
        cap_add,
        cap_drop,
        labels,
        name: _,
        ports: _,
        service_ports: _,
        use_aliases: _,
    } = extras;
    if let Some(image) = image {
        container.image.clone_from(image);
        // The image is not in any registry.
        container.pull_policy = PullPolicy::Missing;
    }
    container.mounts.retain(|own| mounts.iter().all(|mount| mount.target != own.target));
    container.mounts.extend(mounts.iter().cloned());
    container.cap_add.extend(cap_add.iter().cloned());
    container.cap_drop.extend(cap_drop.iter().cloned());
    container.labels.extend(labels.clone());
}

fn deployment_in<'a>(
    state: &'a State,
    plan: &Plan,
    revision: &RevisionId,
    service: &ServiceName,
) -> Option<&'a Deployment> {
    let revision: &Revision = state.revision(&plan.app, revision)?;
    revision.deployments.get(service)
}
