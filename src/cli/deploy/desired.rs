//! The revision for `up` and `plan`, which can be limited to some services.

use std::collections::BTreeSet;

use super::exits::OnExit;
use super::load::TranslatedProject;
use super::{folders, load, one_host};
use crate::args::ProjectArgs;
use crate::errors::CliError;
use crate::{Context, build};
use muster_api::client::Client;
use muster_api::{PlanPreview, Refusal, edits};
use muster_model::{
    ContainerAction, ContainerRequest, Deployment, Held, Hold, Intent, RestartPolicy, Revision,
    SealedRevision, ServiceName,
};
use muster_translate::Translation;

/// Selects a project and its services.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Selection {
    #[command(flatten)]
    project: ProjectArgs,
    /// Do not change the dependencies of these services
    #[arg(long, requires = "services")]
    no_deps: bool,
    /// Only these services and their dependencies
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

impl Selection {
    pub(crate) fn new(project: ProjectArgs, services: Vec<String>, no_deps: bool) -> Self {
        Self { project, no_deps, services }
    }

    /// Returns the project, with the options before the command, and the selected services.
    pub(crate) fn parts(&self, global: &ProjectArgs) -> (ProjectArgs, &[String]) {
        (global.clone().merge(self.project.clone()), &self.services)
    }
}

/// Command-line options that change how a project is applied.
#[derive(Debug, Clone, Default)]
pub(crate) struct ApplyOptions {
    /// Numbers of replicas that override the file.
    pub(crate) scale: Vec<(String, u32)>,
    /// Do not change existing services.
    pub(crate) no_recreate: bool,
    /// Do not start services that are not running yet.
    pub(crate) no_start: bool,
    /// Which containers to replace.
    pub(crate) recreate: Recreate,
    /// The service of `docker-compose run`. If it is running, it does not change. Otherwise, it is deployed without
    /// being started.
    pub(crate) one_off: Option<ServiceName>,
    /// What happens when a container exits, for a command in the foreground.
    pub(crate) on_exit: Option<OnExit>,
    /// Services without a restart policy only restart after a failure, because Docker Compose never restarts them.
    pub(crate) may_complete: bool,
    /// Completed services that have to run again.
    pub(crate) again: BTreeSet<ServiceName>,
    /// Services with containers that a person has stopped with Docker.
    pub(crate) stopped: BTreeSet<ServiceName>,
}

/// Which existing containers to replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Recreate {
    /// Containers whose service has changed.
    #[default]
    Changed,
    /// Also containers of services that others depend on.
    Dependencies,
    /// All containers.
    All,
}

impl ApplyOptions {
    /// Returns true if the result depends on the current revision.
    fn needs_current(&self) -> bool {
        self.no_recreate || self.no_start || self.one_off.is_some()
    }

    /// Applies the options to the services of a revision. `current` is the running revision.
    fn apply(&self, revision: &mut Revision, current: Option<&SealedRevision>) {
        let hashes = revision.container_hashes();
        let dependencies = revision.deployments.values().flat_map(|one| one.depends_on.keys());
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
            let hash = current.and_then(|current| current.container_hash(name));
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

/// A translated Compose file, limited to the selected services.
#[derive(Debug)]
pub(crate) struct DesiredApp {
    pub(crate) translation: Translation,
    /// See [`muster_api::SubmitRequest::folder`].
    pub(crate) folder: String,
    /// The selected services; empty means all.
    pub(crate) selected: Vec<String>,
    /// The only host for the app, see [`one_host`].
    pub(crate) host: Option<String>,
    /// See [`TranslatedProject::monitored`].
    pub(crate) monitored: BTreeSet<ServiceName>,
}

impl DesiredApp {
    /// Loads and translates the Compose file.
    ///
    /// # Errors
    ///
    /// If the file is invalid, or has no such service.
    pub(crate) fn load(
        selection: Selection,
        global: ProjectArgs,
        command: &str,
        context: &Context,
    ) -> Result<Self, CliError> {
        let Selection { project, no_deps, services } = selection;
        let TranslatedProject { mut translation, folder, host, monitored } =
            load::translate_project(&global.merge(project), &services, command, context)?;
        if let Some(host) = &host {
            one_host::pin_to(host, &mut translation.revision);
        }
        if !services.is_empty() {
            let names = dependency_closure(&translation.revision, &services, no_deps)?;
            translation.revision.deployments.retain(|name, _| names.contains(name));
            // Jobs do not change either.
            translation.revision.jobs.clear();
            translation.builds.retain(|build| names.contains(&ServiceName::new(&build.service)));
        }
        Ok(Self { translation, folder, selected: services, host, monitored })
    }

    /// Returns the plan without building images, and the images that `up` would build.
    ///
    /// # Errors
    ///
    /// If a build context cannot be packed, or the agent returns an error.
    pub(crate) async fn preview(
        &mut self,
        client: &Client,
        manner: &ApplyOptions,
    ) -> Result<(PlanPreview, Vec<String>), CliError> {
        let missing = build::name_images(client, &mut self.translation).await?;
        let revision = self.revision(client, manner).await?;
        let mut preview = client.plan_project(&revision, &self.folder).await?;
        // These images are not built yet, so no host or registry has them.
        let unbuilt =
            |refusal: &Refusal| refusal.image.as_ref().is_some_and(|i| missing.contains(i));
        preview.refusals.retain(|refusal| !unbuilt(refusal));
        preview.notes.extend(folders::notes(self, &revision, client).await?);
        Ok((preview, missing))
    }

    /// Returns the revision to submit. Other services keep their current state.
    ///
    /// # Errors
    ///
    /// If the agent returns an error, or the selected host or a service to scale does not exist.
    pub(crate) async fn revision(
        &self,
        client: &Client,
        manner: &ApplyOptions,
    ) -> Result<SealedRevision, CliError> {
        if let Some(host) = &self.host {
            one_host::check(host, client).await?;
        }
        let mut revision = self.translation.revision.clone();
        let is_partial = !self.selected.is_empty();
        let current = match is_partial || manner.needs_current() {
            false => None,
            true => match client.revision(&revision.app).await {
                Ok(current) => Some(current).filter(|current| current.intent == Intent::Run),
                Err(error) if error.is_not_found() => None,
                Err(error) => return Err(error.into()),
            },
        };
        manner.apply(&mut revision, current.as_ref());
        manner.run_once(&self.translation, &mut revision);
        manner.start_stopped(&mut revision);
        for (service, count) in &manner.scale {
            let held = revision.hold(&ServiceName::new(service));
            edits::scale(&mut revision, service, *count)?;
            if let Some(deployment) = revision.deployments.get_mut(&ServiceName::new(service)) {
                deployment.held = held;
            }
        }
        match current.filter(|_| is_partial) {
            Some(current) => Ok(overlay(load::edit_revision(&current)?, revision).into()),
            None => Ok(revision.into()),
        }
    }
}

/// Returns the selected services and their dependencies.
fn dependency_closure(
    revision: &Revision,
    services: &[String],
    no_deps: bool,
) -> Result<BTreeSet<ServiceName>, CliError> {
    let mut names = BTreeSet::new();
    let mut waiting: Vec<ServiceName> = services.iter().map(ServiceName::new).collect();
    while let Some(name) = waiting.pop() {
        let Some(deployment) = revision.deployments.get(&name) else {
            // An optional dependency can be missing, but a selected service cannot.
            if services.iter().any(|service| service == name.as_str()) {
                return Err(edits::no_service(revision, name.as_str()).into());
            }
            continue;
        };
        if names.insert(name) && !no_deps {
            waiting.extend(deployment.depends_on.keys().cloned());
        }
    }
    Ok(names)
}

/// Merges the selected services into the current revision.
fn overlay(current: Revision, new: Revision) -> Revision {
    let mut all = Revision { origin: new.origin, ..current };
    all.deployments.extend(new.deployments);
    all.networks.extend(new.networks);
    all.volumes.extend(new.volumes);
    all
}
