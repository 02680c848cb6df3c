//! A change of some services of an app.

use std::collections::BTreeSet;

use super::ServiceArgs;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::submit::{Wait, apply_until};
use crate::deploy::{failures, load};
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run;
use crate::ui::show;
use muster_api::{SubmitRequest, edits};
use muster_model::{
    AppName, CommandKind, Deployment, Held, Hold, Revision, RevisionId, SealedRevision, ServiceName,
};

/// A change to the current revision of an app.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) revision: Revision,
    /// The id of that revision.
    pub(crate) expected: RevisionId,
    pub(crate) names: BTreeSet<ServiceName>,
}

impl Change {
    /// Loads the current revision and selects services.
    pub(crate) async fn begin(
        project: ProjectArgs,
        chosen: &ServiceArgs,
        context: &Context,
    ) -> Result<Self, CliError> {
        Self::of(&load::app_name(&project)?, &chosen.services, context).await
    }

    /// Loads the current revision and selects services, or all if there are none.
    ///
    /// # Errors
    ///
    /// If the app is not running, or does not have one of the services.
    pub(crate) async fn of(
        app: &AppName,
        services: &[String],
        context: &Context,
    ) -> Result<Self, CliError> {
        context.set_interrupt_hint("nothing was changed");
        Self::select(&context.client().revision(app).await?, services)
    }

    /// Selects services of the current revision, or all if there are none.
    ///
    /// # Errors
    ///
    /// If the app is not running, or does not have one of the services.
    pub(crate) fn select(current: &SealedRevision, services: &[String]) -> Result<Self, CliError> {
        let names = edits::select(current, services)?;
        let expected = current.id().clone();
        let revision = load::edit_revision(current)?;
        Ok(Self { revision, expected, names })
    }

    /// Returns the selected services.
    pub(crate) fn selected(&mut self) -> impl Iterator<Item = (&ServiceName, &mut Deployment)> {
        let names = &self.names;
        self.revision.deployments.iter_mut().filter(|(name, _)| names.contains(*name))
    }

    /// Stops or pauses the selected services.
    pub(crate) fn hold(&mut self, state: Held, timeout: Option<u32>) {
        for (_, deployment) in self.selected() {
            edits::hold(deployment, Hold { state, timeout });
        }
    }

    /// Returns the request to submit the change.
    pub(crate) fn request(self, command: &str) -> SubmitRequest {
        // The agent fills in the origin. Before that, it only checks for commands that may give up lost data.
        let origin = if CommandKind::of(command).may_discard_lost_data() { command } else { "" };
        SubmitRequest::new(load::with_origin(self.revision, origin), Some(self.expected), command)
    }

    /// Stops the selected services and removes their containers.
    pub(crate) fn remove(&mut self, timeout: Option<u32>) {
        for (_, deployment) in self.selected() {
            deployment.held = Some(Hold { state: Held::Removed, timeout });
        }
    }

    /// Restarts the selected services and their dependents with `restart: true`, except for stopped ones. Does not
    /// wait for them.
    ///
    /// # Errors
    ///
    /// If the agent returns an error.
    pub(crate) async fn restart(mut self, context: &Context) -> Result<(), CliError> {
        edits::restart(&mut self.revision, self.names.clone());
        context.client().submit(&self.request("restart")).await?;
        Ok(())
    }

    /// Submits the change, waits for it, and prints a summary with the verb `done`.
    pub(crate) async fn submit(
        self,
        command: &str,
        done: &str,
        chosen: ServiceArgs,
        context: &Context,
    ) -> CliResult {
        if chosen.dry_run.is_set() {
            return self.preview(command, context);
        }
        let wait = Wait::from_flags(chosen.detach, chosen.wait_timeout);
        let wait = if chosen.until_ready { wait } else { wait.for_dialect(context.dialect) };
        let command = match chosen.services.as_slice() {
            [] => command.to_owned(),
            some => format!("{command} {}", some.join(" ")),
        };
        self.apply(&command, done, wait, context).await
    }

    /// Ends a dry run of `command`.
    pub(crate) fn preview(&self, command: &str, context: &Context) -> CliResult {
        let verb = match command {
            "rm" | "down" => "remove the containers of",
            "kill" => "send the signal to",
            verb => verb,
        };
        let changes = self.names.iter().map(|name| format!("{verb} service `{name}`"));
        dry_run::finish(&Vec::from_iter(changes), context)
    }

    /// See [`Change::submit`].
    pub(crate) async fn apply(
        self,
        command: &str,
        done: &str,
        wait: Wait,
        context: &Context,
    ) -> CliResult {
        let app = self.revision.app.clone();
        let names = show::quoted_list(&self.names);
        let until = wait.until_settled();
        let applied = apply_until(context, &context.client(), self.request(command), until).await?;
        context.print_if_json(&applied)?;
        let time = show::elapsed(applied.elapsed);
        context.printer.say(&match (applied.submitted.changed, wait) {
            (false, _) => format!("nothing to do for {names}"),
            (true, Wait::No) => failures::status_hint(&app),
            (true, Wait::Ready(_) | Wait::Started(_)) => {
                format!("{done} {names} after {time}")
            }
        });
        Ok(Outcome::Done)
    }
}
