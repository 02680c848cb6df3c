//! Submits a revision and waits for the result. Shared by `up`, `down`, `scale` and others.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::failures::status_hint;
use super::follow::{Goal, Until, await_revision, follow};
use super::stored::report_copies;
use crate::Context;
use crate::compose_cli::drop_in::Dialect;
use crate::errors::{CliError, CliResult, ErrorMessage, Kind, Outcome};
use crate::ui::printer::{self, Paint};
use crate::ui::show;
use crate::ui::slow::explained;
use muster_api::client::Client;
use muster_api::{Advice, AppDetail, Change, PlanPreview, SubmitRequest, Submitted};
use muster_model::Intent;

/// How long a command waits for the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Until the app is in its desired state, or the time is over.
    Ready(Duration),
    /// Until all containers have been started, or the time is over.
    Started(Duration),
    /// Do not wait.
    No,
}

impl Wait {
    /// Returns the choice of `--detach` and `--timeout`.
    pub(crate) fn from_flags(detach: bool, timeout: Duration) -> Self {
        if detach { Self::No } else { Self::Ready(timeout) }
    }

    /// Returns the goal of a change that updates no service.
    pub(crate) fn until_settled(self) -> Option<(Until<'static>, Duration)> {
        match self {
            Self::Ready(limit) => Some((Until::Settled, limit)),
            Self::Started(limit) => Some((Until::Started, limit)),
            Self::No => None,
        }
    }

    /// Does not wait for ready replicas if the command is one of Docker Compose, which only starts containers.
    pub(crate) fn for_dialect(self, dialect: Dialect) -> Self {
        match (self, dialect) {
            (Self::Ready(limit), Dialect::Compose) => Self::Started(limit),
            (wait, _) => wait,
        }
    }
}

/// Output of `--json` for commands that change an app.
#[derive(Debug, Serialize)]
pub(crate) struct ApplyOutput {
    /// Response to the submission.
    pub(crate) submitted: Submitted,
    /// The app afterwards. `None` if it is gone or the command did not wait.
    pub(crate) app: Option<AppDetail>,
    #[serde(skip)]
    pub(crate) elapsed: Duration,
}

/// Prints the notes of a plan.
pub(crate) fn show_notes(preview: &PlanPreview, context: &Context) {
    preview.notes.iter().for_each(|advice| show_advice(advice, context));
}

/// Prints a note and its hint.
pub(crate) fn show_advice(Advice { message, hint }: &Advice, context: &Context) {
    context.printer.say(&format!("{} {message}", Paint::Cyan.on("note:")));
    if let Some(hint) = hint {
        context.printer.say(&format!("  {} {hint}", Paint::Cyan.on("hint:")));
    }
}

/// Prints a table of changes, if there are any.
pub(crate) fn show_changes(changes: &[Change], context: &Context) {
    if !changes.is_empty() {
        context.printer.say_lines(&show::plan(changes, printer::stderr_width()));
        context.printer.say("");
    }
}

/// Prints a plan to standard error.
///
/// # Errors
///
/// If the plan has refusals.
pub(crate) fn show_plan(preview: &PlanPreview, context: &Context) -> Result<(), CliError> {
    show_changes(&preview.changes, context);
    show_notes(preview, context);
    check_refusals(preview)
}

/// Prints the changes to standard output.
///
/// # Errors
///
/// If the plan has refusals.
pub(crate) fn print_plan(preview: &PlanPreview, context: &Context) -> CliResult {
    if context.json {
        context.printer.json(preview)?;
    } else if !preview.changes.is_empty() {
        context.printer.data(&show::plan(&preview.changes, printer::stdout_width()))?;
        let summary = show::plan_summary(&preview.changes);
        context.printer.say(&format!("app `{}`: {summary}", preview.app));
    } else if preview.refusals.is_empty() {
        context.printer.say(&format!("app `{}`: nothing would change", preview.app));
    }
    show_notes(preview, context);
    check_refusals(preview)?;
    Ok(if preview.changes.is_empty() { Outcome::Done } else { Outcome::ChangesPending })
}

/// Returns the refusals of a plan as an error.
///
/// # Errors
///
/// If there are any.
pub(crate) fn check_refusals(preview: &PlanPreview) -> Result<(), CliError> {
    if preview.refusals.is_empty() {
        return Ok(());
    }
    let mut complaints: Vec<ErrorMessage> = Vec::new();
    for refusal in &preview.refusals {
        let complaint =
            ErrorMessage { message: refusal.message.clone(), hint: refusal.hint.clone() };
        // Several images can have the same problem, such as an unreachable Docker.
        if !complaints.contains(&complaint) {
            complaints.push(complaint);
        }
    }
    Err(CliError { kind: Kind::User, complaints, excerpt: None })
}

/// Submits a revision, and waits for the result if requested.
///
/// # Errors
///
/// If it is refused, a replica failed permanently, or the time is over.
pub(crate) async fn apply(
    context: &Context,
    client: &Client,
    request: SubmitRequest,
    wait: Wait,
) -> Result<ApplyOutput, CliError> {
    let until = match wait {
        Wait::No => None,
        Wait::Ready(limit) | Wait::Started(limit) if request.revision.intent != Intent::Run => {
            Some((Until::Removed, limit))
        }
        Wait::Ready(limit) => Some((Until::Ready, limit)),
        Wait::Started(limit) => Some((Until::Started, limit)),
    };
    apply_until(context, client, request, until).await
}

/// Like [`apply`], with the goal and the maximum time to wait for it.
///
/// # Errors
///
/// See [`apply`].
pub(crate) async fn apply_until(
    context: &Context,
    client: &Client,
    request: SubmitRequest,
    until: Option<(Until<'_>, Duration)>,
) -> Result<ApplyOutput, CliError> {
    let start = Instant::now();
    let app = request.revision.app.clone();
    let submitted = submit(context, client, &request).await?;
    let detail = match until {
        None if request.revision.intent != Intent::Run => None,
        None => {
            await_revision(client, &app, &submitted).await;
            None
        }
        Some((until, limit)) => {
            let goal = Goal { app: &app, submitted: &submitted, until, timeout: Some(limit) };
            follow(context, client, &goal).await?
        }
    };
    Ok(ApplyOutput { submitted, app: detail, elapsed: start.elapsed() })
}

/// Submits a revision. The agent may not have it yet.
///
/// # Errors
///
/// If the revision is refused.
pub(crate) async fn submit(
    context: &Context,
    client: &Client,
    request: &SubmitRequest,
) -> Result<Submitted, CliError> {
    let hint = status_hint(&request.revision.app);
    context.set_interrupt_hint(format!("it may have been submitted; {hint}"));
    let what = "the cluster to store the change";
    let submitted = explained(&context.printer, what, client.submit(request)).await?;
    context.set_interrupt_hint(hint);
    if submitted.changed {
        let Submitted { revision, sequence, stored, alive, .. } = &submitted;
        context.printer.detail(&format!("created revision {sequence} ({})", revision.short()));
        report_copies(*stored, *alive, context);
    }
    Ok(submitted)
}

/// Reports the result, and prints it as JSON with `--json`.
pub(crate) fn finish(applied: &ApplyOutput, app: &str, context: &Context) -> Result<(), CliError> {
    context.print_if_json(applied)?;
    report(applied, app, context);
    Ok(())
}

/// Reports the result of an update to the user.
pub(crate) fn report(applied: &ApplyOutput, app: &str, context: &Context) {
    let Some(detail) = &applied.app else { return };
    for service in detail.services.iter().filter(|one| !detail.watched.contains(&one.service)) {
        if let Some(message) = show::rollout(service) {
            context.printer.say(&message);
        }
    }
    let time = show::elapsed(applied.elapsed);
    if applied.submitted.changed {
        context.printer.say("");
        let table = if context.verbose() { show::services } else { show::service_summary };
        context.printer.say_lines(&table(&detail.services, printer::stderr_width()));
        context.printer.say("");
        context.printer.say(&format!("app `{app}` is up after {time}"));
    } else {
        context.printer.say(&format!("app `{app}` is up; nothing changed"));
    }
    if !detail.watched.is_empty() {
        let names = show::quoted_list(&detail.watched);
        context.printer.say(&format!(
            "the cluster is still watching {names} for crashes; check with `muster ps -p {app}`"
        ));
    }
}
