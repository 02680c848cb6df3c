//! `up --rehearse`: runs the new version on a clone of the data, and removes it again.

use std::time::{Duration, Instant};

use super::follow::{Goal, Until, follow};
use super::load;
use crate::Context;
use crate::errors::{CliError, ErrorMessage, if_found};
use crate::ui::progress_line::ProgressLine;
use crate::ui::show;
use muster_api::client::Client;
use muster_api::{Rehearsal, Rehearse, SubmitRequest};
use muster_model::{AppName, Intent, REHEARSAL_SUFFIX};
use muster_updates::rehearsal::empty;

/// Rehearses the revision of a request.
///
/// # Errors
///
/// If it cannot be rehearsed, or its services do not become ready in time.
pub(crate) async fn run(
    request: &SubmitRequest,
    timeout: Duration,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let (real, start) = (&request.revision.app, Instant::now());
    let current = if_found(client.revision(real).await)?;
    if current.is_none_or(|current| current.intent == Intent::RemoveWithVolumes) {
        context.printer.say(&format!("app `{real}` is new, so there is no data to rehearse with"));
        return Ok(());
    }
    context.set_interrupt_hint(format!(
        "app `{real}` was not changed; its rehearsal is removed within an hour, or with `muster down -v -p \
         {real}{REHEARSAL_SUFFIX}`"
    ));
    let line = ProgressLine::new(&context.printer, "clone");
    line.set_message("copying the data while the app runs");
    let rehearse = Rehearse { revision: request.revision.clone(), folder: request.folder.clone() };
    let started = client.rehearse(&rehearse).await.map_err(CliError::from);
    line.finish(&started.as_ref().map(drop).map_err(CliError::clone));
    let Rehearsal { app, submitted, notes } = started?;
    context.printer.say(&format!("rehearsing as app `{app}`, without ports or a way out"));
    for note in notes {
        context.printer.warn(&format!("in the rehearsal, {note}"));
    }
    let goal =
        Goal { app: &app, submitted: &submitted, until: Until::Ready, timeout: Some(timeout) };
    let result = follow(context, client, &goal).await;
    if let Err(error) = remove(&app, timeout, client, context).await {
        context
            .printer
            .warn(&format!("cannot remove the rehearsal: {error}; run `muster down -v -p {app}`"));
    }
    context.set_interrupt_hint("nothing was changed");
    result.map_err(|mut error| {
        // They are about an app that is gone.
        error.complaints.iter_mut().for_each(|complaint| complaint.hint = None);
        let message = format!("the rehearsal has failed, so app `{real}` was not changed");
        let hint = "fix the cause; if the new version needs the internet or other apps to start, use `--snapshot`";
        error.complaints.push(ErrorMessage { message, hint: Some(hint.to_owned()) });
        error
    })?;
    context.printer.say(&format!("the rehearsal passed after {}", show::elapsed(start.elapsed())));
    Ok(())
}

async fn remove(
    app: &AppName,
    timeout: Duration,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let current = client.revision(app).await?;
    let removal = load::with_origin(empty(app, Intent::RemoveWithVolumes, &current.origin), "down");
    let submitted =
        client.submit(&SubmitRequest::new(removal, Some(current.id().clone()), "down")).await?;
    let goal = Goal { app, submitted: &submitted, until: Until::Removed, timeout: Some(timeout) };
    follow(context, client, &goal).await.map(drop)
}
