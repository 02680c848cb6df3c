//! Turns a translated project and the options of `muster up` into a revision. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::ApiError;
use muster_model::{
    ContainerAction, ContainerRequest, Deployment, DockerSocket, Held, Hold, RestartPolicy,
    Revision, SealedRevision, ServiceName,
};
use muster_translate::Translation;

/// What happens when a container exits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnExit {
    /// Keep the other services running.
    Continue,
    /// Stop the other services if the exit code is not 0.
    StopAfterFailure,
    /// Stop the other services.
    Stop,
}

impl OnExit {
    /// Returns true if a container must not restart, so that its exit can end the command. As in Docker Compose, a
    /// service without a restart policy never restarts.
    pub fn runs_once(self, policy: RestartPolicy, is_default: bool) -> bool {
        match (self, policy) {
            (Self::Continue, _) => is_default,
            (Self::StopAfterFailure, RestartPolicy::OnFailure { .. }) | (Self::Stop, _) => true,
            (Self::StopAfterFailure, RestartPolicy::Always | RestartPolicy::Never) => is_default,
        }
    }
}

/// Options that change how a project is applied.
#[derive(Debug, Clone, Default)]
pub struct ApplyOptions {
    /// Numbers of replicas that override the file.
    pub scale: Vec<(String, u32)>,
    /// Do not change existing services.
    pub no_recreate: bool,
    /// Do not start services that are not running yet.
    pub no_start: bool,
    /// Which containers to replace.
    pub recreate: Recreate,
    /// The service of `docker-compose run`. A running service does not change. Any other is deployed without being
    /// started.
    pub one_off: Option<ServiceName>,
    /// What happens when a container exits, for a command in the foreground.
    pub on_exit: Option<OnExit>,
    /// Services without a restart policy only restart after a failure, because Docker Compose never restarts them.
    pub may_complete: bool,
    /// Completed services that have to run again.
    pub again: BTreeSet<ServiceName>,
    /// Services with containers that a person has stopped with Docker.
    pub stopped: BTreeSet<ServiceName>,
}

/// Which existing containers to replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Recreate {
    /// Containers whose service has changed.
    #[default]
    Changed,
    /// Also containers of services that others depend on.
    Dependencies,
    /// All containers.
    All,
}

/// Returns the hashes of the containers without what the agent adds to the Compose file.
fn written_hashes(revision: &Revision) -> BTreeMap<ServiceName, String> {
    let mut written = revision.clone();
    for (_, deployment) in written.all_deployments_mut() {
        deployment.for_each_container(|container| {
            container.set_image_pin(None);
            container.lans.retain(|_, lan| lan.external.is_none());
            if let Some(DockerSocket::Project(_)) = container.docker_socket(&revision.app) {
                container.set_docker_socket(&DockerSocket::ReadOnly);
            }
        });
    }
    written.container_hashes()
}

impl ApplyOptions {
    /// Returns true if the result depends on the current revision.
    pub fn needs_current(&self) -> bool {
        self.no_recreate || self.no_start || self.one_off.is_some()
    }

    /// Returns the revision to submit. With `is_partial`, services that the translation omits stay as in `current`.
    ///
    /// # Errors
    ///
    /// If a service to scale does not exist, or `current` is from a newer version of muster.
    pub fn revision(
        &self,
        translation: &Translation,
        current: Option<&SealedRevision>,
        is_partial: bool,
    ) -> Result<Revision, ApiError> {
        let mut revision = translation.revision.clone();
        self.apply(&mut revision, current);
        self.run_once(translation, &mut revision);
        self.start_stopped(&mut revision);
        // Scaling would start a service and its sidecars, even with `--no-start`.
        let holds: Vec<_> =
            revision.deployments.values().map(|deployment| deployment.held).collect();
        for (service, count) in &self.scale {
            super::scale(&mut revision, service, *count)?;
        }
        for (deployment, held) in revision.deployments.values_mut().zip(holds) {
            deployment.held = held;
        }
        match current.filter(|_| is_partial) {
            Some(current) => Ok(overlay(super::open(current)?, revision)),
            None => Ok(revision),
        }
    }

    /// Applies the options to the services of a revision. `current` is the running revision.
    fn apply(&self, revision: &mut Revision, current: Option<&SealedRevision>) {
        let (hashes, current_hashes) =
            (written_hashes(revision), current.map(|it| written_hashes(it)));
        let dependencies =
            revision.deployments.values().flat_map(|deployment| deployment.depends_on.keys());
        let dependencies: BTreeSet<ServiceName> = dependencies.cloned().collect();
        for (name, deployment) in &mut revision.deployments {
            let before = current.and_then(|current| current.deployments.get(name));
            if let Some(before) = before.filter(|_| self.no_recreate) {
                let held = before.held.filter(|_| self.no_start);
                *deployment = Deployment { held, ..before.clone() };
                continue;
            }
            let stopped = Some(Hold { state: Held::Stopped, timeout: None });
            if self.one_off.as_ref() == Some(name) {
                match before.filter(|before| before.held.is_none()) {
                    Some(before) => *deployment = before.clone(),
                    None => deployment.held = stopped,
                }
                continue;
            }
            let recreates = match self.recreate {
                Recreate::Changed => false,
                Recreate::Dependencies => dependencies.contains(name),
                Recreate::All => true,
            };
            let hash = current_hashes.as_ref().and_then(|hashes| hashes.get(name));
            let runs_on = before.is_some_and(|before| before.held.is_none())
                && hash == hashes.get(name)
                && !recreates;
            if self.no_start && !runs_on {
                deployment.held = stopped;
            }
            if recreates {
                let action = ContainerAction::Recreate;
                deployment.request = Some(ContainerRequest { number: 0, action });
            }
        }
    }

    /// Starts containers that a person has stopped with Docker, unless they are replaced anyway.
    fn start_stopped(&self, revision: &mut Revision) {
        let mine = revision.deployments.iter_mut().filter(|(name, _)| self.stopped.contains(*name));
        for (_, deployment) in mine {
            // An earlier request has a number.
            let is_asked = deployment.request.as_ref().is_some_and(|request| request.number == 0);
            if deployment.held.is_none() && !is_asked {
                let action = ContainerAction::Restart { timeout: None, only_stopped: true };
                deployment.request = Some(ContainerRequest { number: 0, action });
            }
        }
    }

    /// Applies the restart policies of a command in the foreground, or of Docker Compose.
    fn run_once(&self, translation: &Translation, revision: &mut Revision) {
        for (name, deployment) in &mut revision.deployments {
            let is_default = translation.foreground.without_policy.contains(name);
            let runs_once = |on_exit: OnExit| on_exit.runs_once(deployment.restart, is_default);
            if deployment.gang.is_none() && self.on_exit.is_some_and(runs_once) {
                deployment.restart = RestartPolicy::Never;
            }
            let is_endless = is_default && deployment.restart == RestartPolicy::Always;
            if self.may_complete && is_endless {
                deployment.restart = RestartPolicy::OnFailure { max_attempts: None };
            }
            if self.again.contains(name) && deployment.request.is_none() {
                let action = ContainerAction::restart(None);
                deployment.request = Some(ContainerRequest { number: 0, action });
            }
        }
    }
}

/// Returns the selected services and their dependencies.
///
/// # Errors
///
/// If a selected service does not exist.
pub fn dependency_closure(
    revision: &Revision,
    services: &[String],
    no_deps: bool,
) -> Result<BTreeSet<ServiceName>, ApiError> {
    let mut names = BTreeSet::new();
    let mut waiting: Vec<ServiceName> = services.iter().map(ServiceName::new).collect();
    while let Some(name) = waiting.pop() {
        let Some(deployment) = revision.deployments.get(&name) else {
            // An optional dependency can be missing, but a selected service cannot.
            if services.iter().any(|service| service == name.as_str()) {
                return Err(super::no_service(revision, name.as_str()));
            }
            continue;
        };
        if names.insert(name) && !no_deps {
            waiting.extend(deployment.depends_on.keys().cloned());
        }
    }
    Ok(names)
}

/// Adds the named services from `current` that a revision lacks, unless they need a service that is gone.
pub fn keep_services(revision: &mut Revision, current: &Revision, names: &BTreeSet<ServiceName>) {
    let mut kept = current.deployments.clone();
    kept.retain(|name, _| names.contains(name) && !revision.deployments.contains_key(name));
    for _ in 0..kept.len() {
        let known: BTreeSet<_> = kept.keys().chain(revision.deployments.keys()).cloned().collect();
        kept.retain(|_, deployment| {
            let needed = deployment.depends_on.iter().filter(|(_, it)| it.required);
            needed.map(|(name, _)| name).chain(&deployment.joins).all(|name| known.contains(name))
        });
    }
    for (name, deployment) in kept {
        revision.copy_objects(current, &deployment);
        revision.deployments.insert(name, deployment);
    }
}

/// Merges the selected services into the current revision.
fn overlay(current: Revision, new: Revision) -> Revision {
    let mut all = Revision { origin: new.origin, ..current };
    all.deployments.extend(new.deployments);
    all.networks.extend(new.networks);
    all.volumes.extend(new.volumes);
    all.data.choices.extend(new.data.choices);
    all
}
