//! Selects services for commands such as `stop`, which have nothing to do if a service has no containers yet.

use super::Change;
use crate::Context;
use crate::args::ProjectArgs;
use crate::compose_cli::drop_in::Dialect;
use crate::deploy::load;
use crate::errors::CliError;
use muster_model::{Intent, ServiceName};

/// Selects the named services that the app has, or all if none are named. If only the Compose file has them, prints
/// that there is nothing to do and returns `None`.
///
/// # Errors
///
/// If neither the app nor the file has one of the services.
pub(crate) async fn existing(
    project: &ProjectArgs,
    services: &[String],
    context: &Context,
) -> Result<Option<Change>, CliError> {
    context.set_interrupt_hint("nothing was changed");
    let current = match context.client().revision(&load::app_name(project)?).await {
        Err(error) if !error.is_not_found() => return Err(error.into()),
        current => current,
    };
    let running = current.as_ref().ok().filter(|current| current.intent == Intent::Run);
    let is_there = |name: &String| {
        let name = ServiceName::new(name.as_str());
        running.is_some_and(|running| running.deployment(&name).is_some())
    };
    let (existing, missing): (Vec<String>, Vec<String>) =
        services.iter().cloned().partition(is_there);
    let is_complete = running.is_some() && missing.is_empty();
    // The file is only needed to tell a service without containers from a misspelt one.
    if is_complete || !has_all(project, &missing) {
        return Change::select(&current?, services).map(Some);
    }
    if existing.is_empty() {
        context.printer.say("nothing to do: there are no containers");
        return Ok(None);
    }
    Change::select(&current?, &existing).map(Some)
}

/// Like [`existing`], for commands that cannot achieve their goal without containers. Only Docker Compose succeeds
/// then.
///
/// # Errors
///
/// If the app is not running, or does not have one of the services.
pub(crate) async fn required(
    project: &ProjectArgs,
    services: &[String],
    context: &Context,
) -> Result<Option<Change>, CliError> {
    match context.dialect {
        Dialect::Compose => existing(project, services, context).await,
        Dialect::Muster => Change::of(&load::app_name(project)?, services, context).await.map(Some),
    }
}

/// Returns true if there is a Compose file with these services.
fn has_all(project: &ProjectArgs, services: &[String]) -> bool {
    load::load(project, &[], None).is_ok_and(|loaded| {
        services.iter().all(|name| loaded.project.all_services().any(|(known, _)| known == name))
    })
}
