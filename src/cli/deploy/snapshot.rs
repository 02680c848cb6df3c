//! The parts of `up --snapshot` and `rollback --with-data` that come before the submit.

use std::collections::BTreeMap;

use crate::Context;
use crate::commands::pull;
use crate::errors::{CliError, if_found};
use crate::ui::progress_line::ProgressLine;
use crate::ui::{show, terminal};
use muster_api::client::Client;
use muster_api::{PrepareSnapshot, RevisionSnapshot, SubmitRequest};
use muster_model::{AppName, Intent, RevisionId, SnapshotRequest};

/// Lists what a snapshot of an app would contain. Returns false if there is nothing to take one of.
pub(crate) async fn show_plan(
    app: &AppName,
    client: &Client,
    context: &Context,
) -> Result<bool, CliError> {
    let current = if_found(client.revision(app).await)?;
    if current.is_none_or(|current| current.intent == Intent::RemoveWithVolumes) {
        context.printer.say(&format!("app `{app}` is new, so there is no data to copy"));
        return Ok(false);
    }
    let plan = client.prepare_snapshot(app, &PrepareSnapshot { dry_run: true }).await?;
    for (name, reason) in &plan.left_out {
        context.printer.warn(&format!("the local copy leaves out `{name}`: {reason}"));
    }
    match plan.data.is_empty() {
        true => context.printer.say(&format!("app `{app}` has no data to copy")),
        false => context
            .printer
            .say(&format!("all services stop for a local copy of {}", list(&plan.data))),
    }
    Ok(!plan.data.is_empty())
}

/// Has the hosts pull new images and copy most of the data, and makes the request take the snapshot.
pub(crate) async fn prepare(
    request: &mut SubmitRequest,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let app = &request.revision.app;
    if !show_plan(app, client, context).await? {
        return Ok(());
    }
    pull::prefetch(&request.revision, client, context).await?;
    let line = ProgressLine::new(&context.printer, "local copy");
    line.set_message("copying the data while the app runs");
    let result = client.prepare_snapshot(app, &PrepareSnapshot::default()).await;
    let result = result.map(drop).map_err(CliError::from);
    line.finish(&result);
    request.snapshot = Some(SnapshotRequest::Take);
    result
}

/// Returns the sequence number and the snapshot of a revision, or of the newest one that has a snapshot.
pub(crate) async fn find(
    app: &AppName,
    revision: Option<&RevisionId>,
    client: &Client,
) -> Result<(u64, RevisionSnapshot), CliError> {
    let history = client.history(app).await?;
    let all =
        history.into_iter().filter_map(|one| Some((one.revision, one.sequence, one.snapshot?)));
    let all: Vec<_> = all.collect();
    let matching = all.iter().filter(|(id, ..)| revision.is_none_or(|wanted| wanted == id));
    let usable = all.iter().filter(|(.., snapshot)| snapshot.problem.is_none());
    let numbers = show::list(usable.map(|(_, sequence, _)| sequence));
    let choose = format!("choose a revision that has a local copy: {numbers}");
    let Some((_, sequence, snapshot)) = matching.max_by_key(|(.., snapshot)| snapshot.at) else {
        return Err(match numbers.is_empty() {
            true => CliError::user(format!("app `{app}` has no local copy")).hint(
                "roll back without `--with-data`; `muster up --snapshot` makes one before an update",
            ),
            false => CliError::user("that revision has no local copy").hint(choose),
        });
    };
    match &snapshot.problem {
        // Do not fall back to an older snapshot: a retried command would roll back twice.
        Some(problem) if !numbers.is_empty() => Err(CliError::user(&problem.message).hint(choose)),
        Some(problem) => {
            Err(CliError::user(&problem.message).hint(problem.hint.clone().unwrap_or_default()))
        }
        None => Ok((*sequence, snapshot.clone())),
    }
}

/// Says what a restore replaces.
pub(crate) fn show_restore(snapshot: &RevisionSnapshot, context: &Context) {
    let (time, data) = (show::time(snapshot.at), list(&snapshot.data));
    context
        .printer
        .say(&format!("all services stop, and the local copy from {time} replaces {data}"));
    context.printer.say("everything written since then is kept as a local copy for 7 days");
    if snapshot.is_shared {
        context
            .printer
            .warn("other apps use some of this data: they stop too, and lose their writes");
    }
}

/// Asks before a restore, and returns the request for it.
pub(crate) async fn confirm_restore(
    snapshot: &RevisionSnapshot,
    yes: bool,
    context: &Context,
) -> Result<SnapshotRequest, CliError> {
    show_restore(snapshot, context);
    terminal::confirm(yes, &context.printer).await.map(|()| SnapshotRequest::Restore(snapshot.at))
}

/// Formats names by host, like `` `shop_data` on h1 ``.
fn list(data: &BTreeMap<String, Vec<String>>) -> String {
    let hosts = data.iter().map(|(host, names)| format!("{} on {host}", show::quoted_list(names)));
    hosts.collect::<Vec<_>>().join("; ")
}
