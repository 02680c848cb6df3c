//! The revision for `up` and `plan`, which can be limited to some services.

use std::collections::BTreeSet;

use super::failure_logs::failed_replicas;
use super::load::TranslatedProject;
use super::{folder_switch, folders, load, single_host};
use crate::args::ProjectArgs;
use crate::errors::{CliError, if_found};
use crate::{Context, build};
use muster_api::client::Client;
use muster_api::edits::ApplyOptions;
use muster_api::{Advice, PlanPreview, Refusal, edits};
use muster_model::{AppSource, Intent, SealedRevision, ServiceName};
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

/// A translated Compose file, limited to the selected services.
#[derive(Debug, Clone)]
pub(crate) struct DesiredApp {
    pub(crate) translation: Translation,
    /// See [`muster_api::SubmitRequest::folder`].
    pub(crate) folder: String,
    /// The selected services; empty means all.
    pub(crate) selected: Vec<String>,
    /// The only host for the app, see [`single_host`].
    pub(crate) host: Option<String>,
    /// See [`TranslatedProject::monitored`].
    pub(crate) monitored: BTreeSet<ServiceName>,
    /// See [`TranslatedProject::source`].
    pub(crate) source: Option<AppSource>,
    /// Whether the app was loaded while no agent was running, and so without stored variables.
    pub(crate) is_offline: bool,
    /// See [`TranslatedProject::inactive`].
    pub(crate) inactive: BTreeSet<ServiceName>,
    /// Whether [`Self::confirm_data`] has passed.
    pub(crate) is_data_confirmed: bool,
}

impl DesiredApp {
    /// Loads and translates the Compose file.
    ///
    /// # Errors
    ///
    /// If the file is invalid, or has no such service.
    pub(crate) async fn load(
        selection: Selection,
        global: ProjectArgs,
        command: &str,
        context: &Context,
    ) -> Result<Self, CliError> {
        let Selection { project, no_deps, services } = selection;
        let stored = load::stored_variables(&context.client()).await?;
        let (is_offline, stored) = (stored.is_none(), stored.unwrap_or_default());
        let TranslatedProject { mut translation, folder, host, monitored, inactive, source } =
            load::translate_project(&global.merge(project), &services, stored, command, context)?;
        if let Some(host) = &host {
            edits::pin_to(host, &mut translation.revision);
        }
        if !services.is_empty() {
            let names = edits::dependency_closure(&translation.revision, &services, no_deps)?;
            translation.revision.deployments.retain(|name, _| names.contains(name));
            // Jobs do not change either.
            translation.revision.jobs.clear();
            translation.builds.retain(|build| names.contains(&ServiceName::new(&build.service)));
        }
        Ok(Self {
            translation,
            folder,
            selected: services,
            host,
            monitored,
            source,
            is_offline,
            inactive,
            is_data_confirmed: false,
        })
    }

    /// Returns the plan without building images, and the images that `up` would build.
    ///
    /// # Errors
    ///
    /// If a build context cannot be packed, or the agent returns an error.
    pub(crate) async fn preview(
        &mut self,
        client: &Client,
        options: &ApplyOptions,
    ) -> Result<(PlanPreview, Vec<String>), CliError> {
        let missing = build::name_images(client, &mut self.translation).await?;
        let revision = self.revision(client, options).await?;
        let mut preview = client.plan_project(&revision, &self.folder).await?;
        // These images are not built yet, so no host or registry has them.
        let unbuilt =
            |refusal: &Refusal| refusal.image.as_ref().is_some_and(|i| missing.contains(i));
        preview.refusals.retain(|refusal| !unbuilt(refusal));
        preview.notes.extend(folders::notes(self, &revision, client).await?);
        let switches = folder_switch::describe(self, client).await?.into_iter();
        preview.notes.extend(switches.map(|message| Advice { message, hint: None }));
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
        options: &ApplyOptions,
    ) -> Result<SealedRevision, CliError> {
        if self.is_offline && load::stored_variables(client).await?.is_some_and(|it| !it.is_empty())
        {
            return Err(CliError::user("the agent was not running when the variables were read")
                .hint("run the command again, so that it uses the stored variables"));
        }
        if let Some(host) = &self.host {
            single_host::check(host, client).await?;
        }
        let is_partial = !self.selected.is_empty();
        let current = match is_partial || options.needs_current() || !self.inactive.is_empty() {
            false => None,
            true => if_found(client.revision(&self.translation.revision.app).await)?,
        };
        let current = current.filter(|current| current.intent == Intent::Run);
        let mut revision = options.revision(&self.translation, current.as_ref(), is_partial)?;
        let is_inactive = |name: &ServiceName| self.inactive.contains(name);
        if let Some(current) = current.filter(|it| it.deployments.keys().any(is_inactive)) {
            // Keeping a failing service would make this command fail too.
            let detail = client.app(&current.app).await?;
            let mut kept = self.inactive.clone();
            kept.retain(|name| failed_replicas(&detail).all(|it| it.replica.service != *name));
            edits::keep_services(&mut revision, &load::edit_revision(&current)?, &kept);
        }
        Ok(revision.into())
    }

    /// Runs [`folder_switch::confirm`] once.
    pub(crate) async fn confirm_data(
        &mut self,
        yes: bool,
        context: &Context,
    ) -> Result<(), CliError> {
        if !self.is_data_confirmed {
            folder_switch::confirm(self, yes, context).await?;
            self.is_data_confirmed = true;
        }
        Ok(())
    }
}
