//! Restores apps that the cluster does not run: their definitions and their data.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::{Options, plan};
use crate::commands::backup::{size, with_progress};
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::show::Column;
use crate::ui::slow::explained;
use crate::ui::{printer, show, terminal};
use crate::{Context, args};
use muster_api::{AppsRestored, RestoreApps, RestoreState, RestoredApp, RestoredVolume};
use muster_model::{AppName, Snapshot, is_path_name};
use muster_volume_tasks::backups::restore_failure;

/// `planned` is the response to `preview`.
pub(super) async fn run(
    planned: AppsRestored,
    preview: RestoreApps,
    options: &Options,
    context: &Context,
) -> CliResult {
    let is_all = preview.apps.is_empty();
    refuse_present(&planned, is_all)?;
    let refusals = failures(&planned, &planned);
    let has_work =
        in_state(&planned, RestoreState::Planned).next().is_some() || !planned.settings.is_empty();
    let is_last_step = options.dry_run || !has_work && !refusals.is_empty();
    if is_last_step && context.json {
        context.printer.json(&planned)?;
    } else {
        if context.client().status().await?.cluster.as_ref() != Some(&planned.cluster) {
            context
                .printer
                .say(&format!("the backups are from another cluster, `{}`", planned.cluster));
        }
        print_plan(&planned, is_all, options.dry_run, context)?;
    }
    if is_last_step {
        planned.notes.iter().for_each(|note| plan::print_note(note, context));
        return outcome(refusals);
    }
    for refusal in refusals.iter().flat_map(|error| &error.complaints) {
        context.printer.warn(&refusal.message);
    }
    let volumes = in_state(&planned, RestoreState::Planned).flat_map(|app| &app.volumes);
    if plan::announce_replaced(volumes, context) || has_work && terminal::can_prompt() {
        terminal::confirm(options.yes, &context.printer).await?;
    }
    let hint = "run the same command again to continue the restore";
    context.set_interrupt_hint(hint);
    let request = RestoreApps {
        from: Some(planned.cluster.clone()).filter(|cluster| !cluster.is_empty()),
        until: preview.until.or(Some(planned.until).filter(|until| *until > 0)),
        dry_run: false,
        ..preview
    };
    let client = context.client();
    let restored = with_progress(context, client.restore_apps(&request)).await;
    let restored = restored.map_err(|error| error.hint(hint))?;
    context.print_if_json(&restored)?;
    refuse_present(&restored, is_all)?;
    let unready = await_services(&restored, options, context).await;
    print_summary(&restored, &unready, context)?;
    print_notes(&restored, &planned, context);
    let mut errors = failures(&restored, &planned);
    errors.extend(unready.into_values());
    outcome(errors)
}

fn in_state(all: &AppsRestored, state: RestoreState) -> impl Iterator<Item = &RestoredApp> {
    all.apps.iter().filter(move |app| app.state == state)
}

fn outcome(errors: Vec<CliError>) -> CliResult {
    if errors.is_empty() { Ok(Outcome::Done) } else { Err(CliError::all(errors)) }
}

/// Fails if the user has named an app that is left as it is, since it would not have the data of the backup.
fn refuse_present(all: &AppsRestored, is_all: bool) -> Result<(), CliError> {
    match in_state(all, RestoreState::Present).next().filter(|_| !is_all) {
        Some(RestoredApp { app, .. }) => Err(CliError::user(format!("app `{app}` already exists"))
            .hint(format!(
                "choose another name with `--as`, or remove it with `muster down -p {app}`"
            ))),
        None => Ok(()),
    }
}

/// Returns why apps are not restored. What the plan has refused already is for the user to fix.
fn failures(result: &AppsRestored, planned: &AppsRestored) -> Vec<CliError> {
    let mut all = Vec::new();
    for RestoredApp { app, volumes, problems, .. } in in_state(result, RestoreState::Failed) {
        let was_refused = in_state(planned, RestoreState::Failed).any(|other| other.app == *app);
        let kind = if was_refused { Kind::User } else { Kind::Cluster };
        let mut reasons: Vec<_> =
            problems.iter().map(|one| (one.message.clone(), one.hint.clone())).collect();
        let is_explained = |volume: &&RestoredVolume| {
            let failure = volume.failure.as_deref().unwrap_or_default();
            problems.iter().any(|problem| problem.message.contains(failure))
        };
        let others = volumes.iter().filter(|volume| !is_explained(volume));
        reasons.extend(others.filter_map(restore_failure).map(|reason| (reason, None)));
        if reasons.is_empty() {
            reasons.push(("the agent gave no reason".to_owned(), None));
        }
        all.extend(reasons.into_iter().map(|(reason, hint)| {
            CliError::new(kind, format!("app `{app}` is not restored: {reason}")).hint_if(hint)
        }));
    }
    let last = all.pop().map(|last| last.hint("fix the cause, and run the same command again"));
    all.into_iter().chain(last).collect()
}

fn print_plan(
    planned: &AppsRestored,
    is_all: bool,
    is_result: bool,
    context: &Context,
) -> Result<(), CliError> {
    let absent = || planned.apps.iter().filter(|app| app.state != RestoreState::Present);
    let mut rows: Vec<Vec<String>> = Vec::new();
    for RestoredApp { app, saved, volumes, .. } in absent() {
        rows.extend(volumes.iter().map(|one| {
            let cells = plan::snapshot_cells(&one.snapshot);
            [app.to_string(), plan::name(one)].into_iter().chain(cells).collect()
        }));
        if volumes.is_empty() {
            let saved = saved.map_or_else(|| "-".to_owned(), show::time);
            rows.push([app.as_str(), "-", &saved, "-", "-", "-"].map(str::to_owned).into());
        }
    }
    if !rows.is_empty() {
        let [time, snapshot, size, files] = plan::SNAPSHOT_COLUMNS;
        let (app, volume) = (Column::new("APP"), Column::new("VOLUME"));
        let columns = [app, volume, time, snapshot.optional(1), size, files];
        plan::print_table(&columns, &rows, is_result, context)?;
    }
    // With many apps, the alternatives to good backups would bury the rest.
    let volumes = absent().flat_map(|app| &app.volumes);
    let volumes: Vec<_> = volumes.filter(|one| !is_all || one.doubt.is_some()).collect();
    let problems = absent().flat_map(|app| &app.problems).map(|problem| &problem.message);
    let messages: Vec<_> = problems.chain(absent().flat_map(|app| &app.notes)).collect();
    plan::print_alternatives(&volumes, &messages, context);
    for RestoredApp { app, state, notes, .. } in &planned.apps {
        if *state == RestoreState::Present {
            context.printer.say(&format!("app `{app}` is in the cluster, and is left as it is"));
        }
        notes.iter().for_each(|note| plan::print_note(&format!("app `{app}`: {note}"), context));
    }
    if !planned.settings.is_empty() {
        plan::print_note(&format!("settings to restore: {}", planned.settings.join("; ")), context);
    }
    Ok(())
}

/// Waits for all restored apps at once. Returns the apps that do not become ready, with the reason.
async fn await_services<'r>(
    restored: &'r AppsRestored,
    options: &Options,
    context: &Context,
) -> BTreeMap<&'r AppName, CliError> {
    let apps: Vec<_> = in_state(restored, RestoreState::Restored).map(|one| &one.app).collect();
    if apps.is_empty() {
        return BTreeMap::new();
    }
    let hint = "the services start in the background; check with `muster ls`";
    if options.wait.is_detached() {
        context.printer.say(hint);
        return BTreeMap::new();
    }
    context.set_interrupt_hint(hint);
    if let [app] = apps[..] {
        let result = options.wait.until_restored(app, context).await;
        if result.is_ok() && is_stopped(app, context).await {
            context.printer.say(&format!("app `{app}` is stopped, as it was at its backup"));
        }
        return result.err().map(|error| (app, error)).into_iter().collect();
    }
    context.printer.say(&format!("starting {}", show::count(apps.len(), "app")));
    // The progress of replicas does not name their app.
    let silent = &context.silent();
    let waits = apps.into_iter().map(|app| async move {
        let (what, ready) = (format!("app `{app}`"), options.wait.until_restored(app, silent));
        let result = explained(&context.printer, &what, ready).await;
        let state = match result {
            Ok(()) if is_stopped(app, context).await => "stopped, as it was at its backup",
            Ok(()) => "running",
            Err(_) => "not ready",
        };
        context.printer.say(&format!("{what} is {state}"));
        result.err().map(|error| (app, error.within(app.as_str())))
    });
    join_all(waits).await.into_iter().flatten().collect()
}

/// Returns true if a user had stopped all services of an app.
async fn is_stopped(app: &AppName, context: &Context) -> bool {
    context.client().revision(app).await.is_ok_and(|revision| {
        let all = &revision.deployments;
        !all.is_empty() && all.values().all(|deployment| deployment.held.is_some())
    })
}

fn print_summary(
    restored: &AppsRestored,
    unready: &BTreeMap<&AppName, CliError>,
    context: &Context,
) -> Result<(), CliError> {
    let rows = restored.apps.iter().map(|one| {
        let state = match one.state {
            RestoreState::Restored if unready.contains_key(&one.app) => "not ready",
            RestoreState::Restored => "restored",
            RestoreState::Present => "present",
            RestoreState::Planned => "planned",
            RestoreState::Failed => "failed",
        };
        let data = || {
            let volumes = one.volumes.iter().filter(|_| one.state == RestoreState::Restored);
            volumes.map(|volume| &volume.snapshot).filter(|snapshot| !is_images(snapshot))
        };
        let bytes = data().filter_map(|snapshot| snapshot.size).reduce(u64::saturating_add);
        let age = data().map(|snapshot| args::now().0.saturating_sub(snapshot.at.0)).max();
        let age = age.map_or_else(|| "-".to_owned(), show::age);
        vec![one.app.to_string(), state.to_owned(), size(bytes), age]
    });
    let columns = ["APP", "STATE", "DATA", "AGE"].map(Column::new);
    let table = show::table_if_any(&columns, rows, printer::stdout_width());
    if let Some(table) = table.filter(|_| !context.json) {
        context.printer.data(&table)?;
    }
    Ok(())
}

/// Prints what the plan has not said about each app, and what is left for the user to do.
fn print_notes(restored: &AppsRestored, planned: &AppsRestored, context: &Context) {
    for RestoredApp { app, notes, .. } in &restored.apps {
        let shown = planned.apps.iter().find(|other| other.app == *app);
        for note in notes.iter().filter(|note| shown.is_none_or(|it| !it.notes.contains(note))) {
            plan::print_note(&format!("app `{app}`: {note}"), context);
        }
    }
    restored.notes.iter().for_each(|note| plan::print_note(note, context));
}

/// Returns true for a snapshot such as `shop/images-amd64`. Its age and size say nothing about the app's data.
fn is_images(snapshot: &Snapshot) -> bool {
    snapshot.volume.contains('/') && !is_path_name(&snapshot.volume)
}
