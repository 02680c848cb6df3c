//! `muster restore`.

use super::backup::{short_id, with_progress};
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show, terminal};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{RestoreVolumes, VolumesRestored};
use muster_model::{AppName, folder_key};
use muster_volume_tasks::backups;

/// Restore the volumes of an app from a backup
///
/// The files are first restored beside the current ones. The services are stopped only while both are exchanged, and
/// the command waits until they run with the restored data. The replaced data is set aside for 7 days. On a new
/// cluster, restore the app first, with `muster cluster restore` or `muster up`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// App, instead of that of the Compose file
    #[arg(value_name = "APP")]
    app: Option<String>,
    /// Last backups until this time, such as `2h` ago or `2026-12-22T19:48:30Z`, or a snapshot from `muster backup ls`
    /// [default: the newest]
    #[arg(long, value_name = "TIME|SNAPSHOT")]
    at: Option<String>,
    /// Only this volume or path
    #[arg(long, value_name = "VOLUME")]
    volume: Vec<String>,
    /// Only backups that this host has made
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before existing data is replaced
    #[arg(short = 'y', long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(crate) async fn run(args: RestoreArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let app = match args.app {
        Some(app) => app,
        None => load::app_name(&global.merge(args.project))?.to_string(),
    };
    let client = context.client();
    if args.volume.len() > 1 {
        return Err(CliError::user("`--volume` takes a single volume or path")
            .hint("leave it out to restore all data of the app from one moment"));
    }
    let volume = match args.volume.into_iter().next() {
        Some(name) => Some(resolve(&app, name, &client).await?),
        None => None,
    };
    let preview = RestoreVolumes {
        app,
        volume,
        host: args.host,
        // The agent decides whether it is a time, because an id can look like one.
        until: args.at.as_deref().and_then(|at| args::parse_time(at).ok()),
        at: args.at,
        dry_run: true,
    };
    let plan = client.restore_volumes(&preview).await?;
    if args.dry_run && context.json {
        return context.finish_with_json(&plan);
    }
    let text = table(&plan);
    if args.dry_run {
        context.printer.data(&text)?;
    } else {
        context.printer.say_lines(&text);
    }
    for volume in &plan.without {
        context
            .printer
            .say(&format!("volume `{volume}` has no matching backup and is left unchanged"));
    }
    if let Some(warning) = partial_warning(&preview, &plan, &client).await {
        context.printer.warn(&warning);
    }
    if args.dry_run {
        return Ok(Outcome::Done);
    }
    let replaced = || plan.volumes.iter().filter(|volume| volume.replaces);
    for one in replaced().filter(|volume| !volume.sets_aside) {
        context.printer.say(&format!(
            "the current data of volume `{}` will be deleted, because host `{}` has an older version",
            one.volume, one.host
        ));
    }
    let n_kept = replaced().filter(|volume| volume.sets_aside).count();
    if n_kept > 0 {
        let volumes = show::count(n_kept, "volume");
        let message =
            format!("the current data of {volumes} will be replaced, and set aside for 7 days");
        context.printer.say(&message);
    }
    if replaced().next().is_some() {
        terminal::confirm(args.yes, &context.printer).await?;
    }
    context
        .set_interrupt_hint("the restore is still running; `muster backup ls` shows its progress");
    let request = backups::confirmed(preview, &plan);
    let restored = with_progress(context, client.restore_volumes(&request)).await?;
    context.print_if_json(&restored)?;
    let mut failures = backups::restore_failures(&restored);
    if let Some(first) = failures.next() {
        failures.for_each(|other| context.printer.warn(&other));
        return Err(CliError::cluster(first).hint(backups::RESTORE_HINT));
    }
    context.printer.say(&format!("restored {}", show::count(restored.volumes.len(), "volume")));
    let volumes = restored.volumes.iter().map(|volume| (&volume.volume, &volume.host));
    args.wait.until_running(&AppName::new(request.app), volumes, None, context).await?;
    Ok(Outcome::Done)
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

/// Resolves a folder such as `./data` to its name in backups. Other names are returned unchanged.
async fn resolve(app: &str, name: String, client: &Client) -> Result<String, CliError> {
    let Some(path) = name.strip_prefix("./") else { return Ok(name) };
    let stand_in = format!("{app}_{}", folder_key(path.trim_end_matches('/')));
    match client.snapshots().await?.iter().any(|snapshot| snapshot.volume == stand_in) {
        true => Ok(stand_in),
        false => Ok(super::volume::data_name(&name)?),
    }
}

fn table(plan: &VolumesRestored) -> String {
    let columns = ["VOLUME", "HOST", "BACKUP", "SNAPSHOT", "SIZE"].map(Column::new);
    let rows = plan.volumes.iter().map(|volume| {
        vec![
            show::backed_up_volume(&volume.volume, &volume.snapshot.apps),
            volume.host.clone(),
            show::time(volume.snapshot.at.0),
            short_id(&volume.snapshot.id),
            volume.snapshot.size.map_or_else(|| "-".to_owned(), show::decimal_bytes),
        ]
    });
    let rows: Vec<Vec<String>> = rows.collect();
    show::table(&columns, &rows, printer::stdout_width())
}
