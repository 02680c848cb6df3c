//! Prepares an app for `muster run` with the Compose file as it is now. Deployed services do not change. Pure.

use std::collections::BTreeMap;

use muster_model::{
    Checks, Deployment, Job, Life, ONE_OFF_LABEL, Replicas, RestartPolicy, Revision, ServiceName,
};

/// Returns the app as `up` would leave it if it only changed the container of this service.
pub fn with_file_spec(mut current: Revision, file: &Revision, service: &ServiceName) -> Revision {
    if let Some((old, new)) = current.deployments.get(service).zip(file.deployments.get(service)) {
        let new = Deployment { replicas: old.replicas, held: old.held, ..new.clone() };
        current.copy_objects(file, &new);
        current.deployments.insert(service.clone(), new);
    }
    Revision { origin: file.origin.clone(), ..current }
}

/// Adds or starts the dependencies of a service. `file` has only these and the service.
pub fn start_dependencies(revision: &mut Revision, file: &Revision, service: &ServiceName) {
    for (name, wanted) in file.deployments.iter().filter(|(name, _)| *name != service) {
        match revision.deployments.get_mut(name) {
            Some(deployed) => drop(deployed.held.take_if(|hold| hold.state.is_stopped())),
            None => {
                take_objects(revision, file, wanted);
                revision.deployments.insert(name.clone(), wanted.clone());
            }
        }
    }
}

/// Removes the job that an earlier run has added for a service.
pub fn remove_job(revision: &mut Revision, service: &ServiceName) {
    revision.jobs.retain(|_, job| job.one_off_of() != Some(service.as_str()));
}

/// Adds a job with the container that a service has in `file`. Returns its name, or `None` if there is no such service.
pub fn add_job(
    revision: &mut Revision,
    file: &Revision,
    service: &ServiceName,
) -> Option<ServiceName> {
    let mut deployment = Deployment {
        replicas: Replicas::Count(1),
        restart: RestartPolicy::Never,
        life: Life::OneShot,
        ports: Vec::new(),
        routes: Vec::new(),
        middlewares: BTreeMap::new(),
        checks: Checks::default(),
        autoscale: None,
        vertical: None,
        gang: None,
        reload: None,
        backup: Default::default(),
        auto_update: Default::default(),
        container_name: None,
        ..file.deployments.get(service)?.clone()
    };
    // The service keeps its names and addresses.
    for attachment in deployment.networks.values_mut() {
        (attachment.aliases, attachment.fixed) = (Vec::new(), None);
    }
    deployment.depends_on.retain(|name, _| file.deployments.contains_key(name));
    deployment.placement.max_replicas_per_host = None;
    let container = &mut deployment.container;
    container.lans.retain(|_, lan| !lan.is_static());
    container.templates.iter_mut().for_each(|templates| templates.slot = Some(1));
    container.labels.insert(ONE_OFF_LABEL.to_owned(), service.to_string());
    take_objects(revision, file, &deployment);
    let name = revision.run_name(service);
    revision.jobs.insert(name.clone(), Job { deployment, manual: true, schedule: Vec::new() });
    Some(name)
}

/// Adds what a deployment of `file` needs. The paths refer to the machine that has the file.
fn take_objects(revision: &mut Revision, file: &Revision, deployment: &Deployment) {
    revision.copy_objects(file, deployment);
    if deployment.has_binds() {
        revision.origin.host = file.origin.host.clone();
    }
}
