//! `muster backup ls`.

use std::collections::BTreeSet;

use serde::Serialize;

use super::lookup::{Lookup, Wanted};
use super::{short_id, size, warn_of_losses};
use crate::commands::volume::names::DataNames;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::format::{self, Format};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{
    AppBackupsView, ClusterBackups, VolumeContent, VolumeEntry, VolumeEntryKind, did_you_mean,
};
use muster_model::{AppName, Snapshot};

/// A host that starts its backup this much later than scheduled is probably down.
const OVERDUE_SECONDS: u64 = 3600;

/// List all backups, oldest first, or the files in one
///
/// Also shows when the backups of each app last passed a test restore, and everything that has failed.
#[derive(Debug, clap::Args)]
pub(super) struct LsArgs {
    /// Only backups of this app
    app: Option<AppName>,
    /// List the files in a backup of this volume or folder, or of a path in it, such as `data/photos`
    #[arg(long, value_name = "VOLUME[/PATH]")]
    volume: Option<String>,
    /// Look into the last backup until this time, such as `2h` ago, or the one with this id [default: the newest]
    #[arg(long, value_name = "TIME|ID", requires = "volume")]
    at: Option<String>,
    /// Look into a backup that this host has made
    #[arg(long, value_name = "HOST", requires = "volume")]
    host: Option<String>,
    /// `table`, `json`, or a template such as `{{.Time}}`
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
    format: Format,
}

pub(super) async fn run(args: LsArgs, context: &Context) -> CliResult {
    let LsArgs { app, volume, at, host, format } = args;
    match volume {
        Some(volume) => list_files(app, &Wanted { volume, host, at }, &format, context).await,
        None => list_backups(app.as_ref(), &format, context).await,
    }
}

/// Output of `backup ls --json`.
#[derive(Debug, Serialize)]
struct ListOutput<'l> {
    #[serde(flatten)]
    backups: &'l ClusterBackups,
    snapshots: &'l [Snapshot],
}

async fn list_backups(app: Option<&AppName>, format: &Format, context: &Context) -> CliResult {
    let client = context.client();
    let backups = client.volume_backups().await?;
    let mut snapshots = match client.snapshots().await {
        Ok(snapshots) => snapshots,
        Err(error) => {
            // The problems of hosts may be the same.
            if !context.json && !context.quiet() {
                report_state(&backups, app, context);
            }
            return Err(error.into());
        }
    };
    let known: BTreeSet<AppName> = snapshots.iter().flat_map(|one| one.apps.clone()).collect();
    if let Some(app) = app.filter(|app| !known.contains(*app)) {
        check_exists(app, &known, &client).await?;
    }
    snapshots.retain(|snapshot| app.is_none_or(|app| snapshot.apps.contains(app)));
    if context.json {
        return context.finish_with_json(&ListOutput { backups: &backups, snapshots: &snapshots });
    }
    if !context.quiet() && *format != Format::Table {
        let rows: Vec<format::Row> = snapshots.iter().map(fields).collect();
        format::print_list(format, &rows, context)?;
        return Ok(Outcome::Done);
    }
    let columns = ["TIME", "APP", "VOLUME", "HOST", "SIZE", "ID"].map(Column::new);
    let names = DataNames::load(&client).await;
    context.print_list(&snapshots, |snapshot| &snapshot.id, &columns, |one| row(one, &names))?;
    match app.filter(|_| !known.is_empty()) {
        _ if !snapshots.is_empty() => warn_of_losses(&snapshots, context),
        Some(app) => {
            let others = show::quoted_list(&known);
            context.printer.say(&format!(
                "app `{app}` has no backups of data; the repository has those of {others}"
            ));
        }
        None => context.printer.say("no backups yet; make one with `muster backup run`"),
    }
    report_state(&backups, app, context);
    Ok(Outcome::Done)
}

/// Fails unless the cluster has an app that has no backups of data. `saved` are the apps that have some.
async fn check_exists(
    app: &AppName,
    saved: &BTreeSet<AppName>,
    client: &Client,
) -> Result<(), CliError> {
    let running = client.apps().await?;
    let known = BTreeSet::from_iter(running.iter().map(|summary| &summary.app).chain(saved));
    if known.contains(app) {
        return Ok(());
    }
    let message = format!("there is no app `{app}`, and the repository has no backup of its data");
    let otherwise = "run `muster backup ls` to see all backups";
    Err(CliError::user(message).hint(did_you_mean(
        app.as_str(),
        known.into_iter().map(AppName::as_str),
        otherwise,
    )))
}

fn row(snapshot: &Snapshot, names: &DataNames) -> Vec<String> {
    vec![
        show::time(snapshot.at.0),
        show::or_dash(&show::list(&snapshot.apps)),
        names.in_backup(&snapshot.volume, &snapshot.apps),
        snapshot.host.clone(),
        size(snapshot.size),
        short_id(&snapshot.id),
    ]
}

fn fields(snapshot: &Snapshot) -> format::Row {
    format::row([
        ("Time", show::time(snapshot.at.0).into()),
        ("App", show::list(&snapshot.apps).into()),
        ("Volume", snapshot.volume.clone().into()),
        ("Host", snapshot.host.clone().into()),
        ("Size", snapshot.size.into()),
        ("Snapshot", snapshot.id.clone().into()),
    ])
}

/// Reports what is in progress, and everything that failed.
fn report_state(backups: &ClusterBackups, app: Option<&AppName>, context: &Context) {
    let printer = &context.printer;
    for host in &backups.hosts {
        let name = &host.host;
        if let Some(activity) = &host.doing {
            printer.say(&format!("{name}: {activity}"));
        }
        for backup in &host.volumes {
            let is_asked = app.is_none_or(|app| backup.apps.contains(app));
            if let (Some(reason), Some(at), true) = (&backup.failure, backup.failed, is_asked) {
                let (volume, at) = (&backup.volume, show::time(at));
                let message = format!("volume `{volume}` on `{name}` failed at {at}: {reason}");
                printer.warn(&format!("the last backup of {message}"));
            }
        }
        if let Some(problem) = &host.problem {
            printer.warn(&format!("`{name}` cannot remove old backups: {problem}"));
        }
        if let Some(next) = host.next.filter(|next| next + OVERDUE_SECONDS < args::now().0) {
            let next = show::time(next);
            printer.warn(&format!("`{name}` has not started its backup of {next}"));
        }
    }
    report_apps(backups, app, context);
    if let Some(next) = backups.hosts.iter().filter_map(|host| host.next).max() {
        printer.say(&format!("next backup: {}", show::time(next)));
    }
}

/// Reports the last test of each app, definitions that were not saved, and restores that have not ended.
fn report_apps(backups: &ClusterBackups, app: Option<&AppName>, context: &Context) {
    let printer = &context.printer;
    let apps = || backups.apps.iter().filter(|one| app.is_none_or(|app| one.app == *app));
    let time = |at: Option<u64>| at.map_or_else(|| "never".to_owned(), show::time);
    let rows = apps().map(|one| {
        let tested =
            if one.test_failure.is_some() { "failed".to_owned() } else { time(one.tested) };
        vec![one.app.to_string(), time(one.saved), tested]
    });
    let columns = ["APP", "DEFINITION SAVED", "LAST TEST"].map(Column::new);
    if let Some(table) = show::table_if_any(&columns, rows, printer::stderr_width()) {
        printer.say_lines(&format!("\n{table}"));
    }
    for AppBackupsView { app, failure, test_failure, unfinished_restore, .. } in apps() {
        if let Some(reason) = failure {
            printer.warn(&format!("the definition of app `{app}` was not saved: {reason}"));
        }
        if let Some(reason) = test_failure {
            printer.warn(&format!("the last test restore of app `{app}` failed: {reason}"));
        }
        if let Some(command) = unfinished_restore {
            printer
                .warn(&format!("app `{app}` is waiting for its data; continue with `{command}`"));
        }
    }
    if let Some(reason) = &backups.settings_failure {
        printer.warn(&format!("the cluster's settings were not saved: {reason}"));
    }
}

async fn list_files(
    app: Option<AppName>,
    wanted: &Wanted,
    format: &Format,
    context: &Context,
) -> CliResult {
    let found = Lookup::new(app, context.client()).await?.read(wanted).await?;
    found.announce(context);
    if context.json {
        return context.finish_with_json(&found.content);
    }
    let (entries, is_truncated) = match found.content {
        VolumeContent::Folder { entries, truncated } => (entries, truncated),
        VolumeContent::File { size, modified, .. } => {
            let name = wanted.volume.rsplit('/').next().unwrap_or_default().to_owned();
            (vec![VolumeEntry { name, kind: VolumeEntryKind::File, size, modified }], false)
        }
    };
    if !context.quiet() && *format != Format::Table {
        let rows: Vec<format::Row> = entries.iter().map(entry_fields).collect();
        format::print_list(format, &rows, context)?;
    } else {
        let columns = ["TYPE", "SIZE", "MODIFIED", "NAME"].map(Column::new);
        context.print_list(&entries, |entry| &entry.name, &columns, entry_row)?;
    }
    if is_truncated {
        context.printer.warn(&format!("only the first {} entries are listed", entries.len()));
    }
    Ok(Outcome::Done)
}

fn entry_row(entry: &VolumeEntry) -> Vec<String> {
    let bytes = (entry.kind == VolumeEntryKind::File).then_some(entry.size);
    vec![kind(entry).to_owned(), size(bytes), modified(entry), entry.name.clone()]
}

fn entry_fields(entry: &VolumeEntry) -> format::Row {
    format::row([
        ("Type", kind(entry).into()),
        ("Size", entry.size.into()),
        ("Modified", modified(entry).into()),
        ("Name", entry.name.clone().into()),
    ])
}

fn kind(entry: &VolumeEntry) -> &'static str {
    match entry.kind {
        VolumeEntryKind::Folder => "folder",
        VolumeEntryKind::File => "file",
        VolumeEntryKind::Link => "link",
        VolumeEntryKind::Special | VolumeEntryKind::InvalidName => "other",
    }
}

fn modified(entry: &VolumeEntry) -> String {
    show::time(u64::try_from(entry.modified).unwrap_or_default())
}
