//! Replaces the volumes and folders of a running app with their backups.

use super::{Options, plan};
use crate::Context;
use crate::commands::backup::with_progress;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::{show, terminal};
use muster_api::client::Client;
use muster_api::{RestoreVolumes, RestoredVolume, VolumesRestored};
use muster_backups::history::timestamp;
use muster_model::AppName;
use muster_volume_tasks::backups;

pub(super) async fn run(
    preview: RestoreVolumes,
    options: &Options,
    context: &Context,
) -> CliResult {
    let client = context.client();
    let planned = client.restore_volumes(&preview).await?;
    if options.dry_run && context.json {
        context.printer.json(&planned)?;
    } else {
        plan::print_volumes(&planned, options.dry_run, context)?;
        report_unchanged(&preview, &planned, context);
        if let Some(warning) = partial_warning(&preview, &planned, &client).await {
            context.printer.warn(&warning);
        }
    }
    plan::check(&planned.problems, options.force, context)?;
    if options.dry_run {
        return Ok(Outcome::Done);
    }
    if plan::announce_replaced(planned.volumes.iter(), context) {
        terminal::confirm(options.yes, &context.printer).await?;
    }
    context
        .set_interrupt_hint("the restore is still running; `muster backup ls` shows its progress");
    let request = backups::confirmed(preview, &planned);
    // Only problems that the user has seen are forced. Older agents report none, and cannot force.
    let restored = match planned.problems.is_empty() {
        true => with_progress(context, client.restore_volumes(&request)).await?,
        false => with_progress(context, client.force_restore(&request)).await?,
    };
    context.print_if_json(&restored)?;
    let mut failures = backups::restore_failures(&restored);
    if let Some(first) = failures.next() {
        failures.for_each(|other| context.printer.warn(&other));
        return Err(CliError::cluster(first).hint(backups::RESTORE_HINT));
    }
    context.printer.say(&format!("restored {}", show::count(restored.volumes.len(), "volume")));
    let volumes = Vec::from_iter(restored.volumes.iter().map(|it| (&it.volume, &it.host)));
    options.wait.until_all_running(&AppName::new(request.app), &volumes, context).await?;
    Ok(Outcome::Done)
}

/// Lists the volumes that are not restored.
fn report_unchanged(request: &RestoreVolumes, plan: &VolumesRestored, context: &Context) {
    let is_named = |one: &&RestoredVolume| {
        request.at.as_ref().is_some_and(|at| one.snapshot.id.starts_with(at))
    };
    if let Some(named) = plan
        .volumes
        .iter()
        .find(is_named)
        .filter(|_| request.volume.is_none() && !plan.without.is_empty())
    {
        let (others, at) = (show::quoted_list(&plan.without), timestamp(named.snapshot.at));
        return context.printer.warn(&format!(
            "an id stands for the backup of one volume, so this leaves out {others}, which may not match; a time, such as \
             `--at {at}`, restores all data of the app"
        ));
    }
    for volume in &plan.without {
        context
            .printer
            .say(&format!("volume `{volume}` has no matching backup and is left unchanged"));
    }
    if !plan.without.is_empty() && plan.problems.is_empty() {
        context
            .printer
            .say("data that is excluded from backups now is only restored with `--volume`");
    }
}

/// Warns if `--volume` replaces only a part of an app's data, such as its database without the files that it lists.
async fn partial_warning(
    request: &RestoreVolumes,
    plan: &VolumesRestored,
    client: &Client,
) -> Option<String> {
    if request.volume.is_none() || !plan.volumes.iter().any(|volume| volume.replaces) {
        return None;
    }
    let whole = client.restore_volumes(&RestoreVolumes { volume: None, ..request.clone() }).await;
    let is_chosen = |name: &String| plan.volumes.iter().any(|chosen| chosen.volume == *name);
    let is_everything = whole.is_ok_and(|whole| {
        whole.without.is_empty() && whole.volumes.iter().all(|other| is_chosen(&other.volume))
    });
    (!is_everything).then(|| {
        format!(
            "the other data of app `{}` stays as it is now, and may not match; without `--volume`, all of it is \
             restored from one moment",
            request.app
        )
    })
}
