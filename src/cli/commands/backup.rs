//! `muster backup`.

mod progress;
mod set;

use std::time::{Duration, Instant};

use serde::Serialize;

use crate::deploy::follow::POLL_INTERVAL;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::format::{self, Format};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show::Column;
use crate::ui::slow::explained;
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{AppSummary, BackUp, BackedUp, ClusterBackups, SavedVolume};
use muster_model::{AppName, Snapshot};
use muster_volume_tasks::backups::{backup_failures, left_out};

pub(crate) use progress::with_progress;

/// A host that starts its backup this much later than scheduled is probably down.
const OVERDUE_SECONDS: u64 = 3600;
/// Time that services get to be ready again after a backup has stopped them.
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);
/// Number of digits of a snapshot's id that are shown.
const SHORT_ID_LEN: usize = 8;

/// Back up the volumes of all hosts
///
/// Every host encrypts the volumes of its services and sends them to a repository outside the cluster. Each piece of
/// data is stored once. `muster restore` brings volumes back. The apps themselves are saved by `muster cluster backup`.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, clap::Subcommand)]
enum BackupCommand {
    Set(Box<set::SetArgs>),
    /// Back up volumes now, and wait for the result
    Run {
        /// Only volumes of these apps [default: all]
        #[arg(value_name = "APP")]
        apps: Vec<AppName>,
    },
    /// List all backups, oldest first, and problems
    Ls {
        /// Only backups of this app
        app: Option<AppName>,
        /// `table`, `json`, or a template such as `{{.Snapshot}}`
        #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
        format: Format,
    },
    /// Check the repository, and restore a volume as a test
    ///
    /// Reads the last backup of one volume, and compares its files with their checksums. The volume changes daily.
    Check,
    /// Remove the settings, which ends scheduled backups; the repository is kept
    Rm,
}

pub(crate) async fn run(args: BackupArgs, context: &Context) -> CliResult {
    match args.command {
        BackupCommand::Set(args) => set::run(*args, context).await,
        BackupCommand::Run { apps } => back_up(apps, context).await,
        BackupCommand::Ls { app, format } => ls(app.as_ref(), &format, context).await,
        BackupCommand::Check => check(context).await,
        BackupCommand::Rm => {
            let changed = context.client().unset_backups().await?;
            let message = "the backup settings were removed; the repository is kept";
            stored::finish(changed, message, context)
        }
    }
}

async fn back_up(apps: Vec<AppName>, context: &Context) -> CliResult {
    context
        .set_interrupt_hint("the backup is still running; `muster backup ls` shows its progress");
    let request = BackUp { apps: apps.into_iter().collect() };
    let client = context.client();
    let before = client.apps().await?;
    let done = with_progress(context, client.back_up(&request)).await?;
    if context.json {
        context.printer.json(&done)?;
    } else {
        report_result(&done, context)?;
    }
    warn_unresponsive(&context.printer, &done.silent);
    let mut failures = backup_failures(&done);
    let Some(first) = failures.next() else {
        let restarted = await_restarts(&done, &before, &client);
        explained(&context.printer, "the stopped services to be ready again", restarted).await?;
        return Ok(Outcome::Done);
    };
    failures.for_each(|other| context.printer.warn(&other));
    Err(CliError::cluster(first))
}

/// Waits until the saved apps have as many ready replicas as before their backup.
async fn await_restarts(
    done: &BackedUp,
    before: &[AppSummary],
    client: &Client,
) -> Result<(), CliError> {
    let saved = || done.hosts.iter().flat_map(|host| &host.volumes).flat_map(|volume| &volume.apps);
    let is_behind = |now: &AppSummary| {
        let was_better =
            |then: &AppSummary| then.app == now.app && now.ready < then.ready.min(now.wanted);
        saved().any(|app| *app == now.app) && before.iter().any(was_better)
    };
    let began = Instant::now();
    while let Some(AppSummary { app, .. }) = client.apps().await?.into_iter().find(is_behind) {
        if began.elapsed() >= RESTART_TIMEOUT {
            let message = format!("the backup is complete, but app `{app}` is not ready again");
            return Err(
                CliError::cluster(message).hint(format!("check it with `muster ps -p {app}`"))
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn report_result(done: &BackedUp, context: &Context) -> Result<(), CliError> {
    let columns = ["VOLUME", "HOST", "SIZE", "NEW", "SNAPSHOT"].map(Column::new);
    let saved = |volume: &&SavedVolume| volume.failure.is_none();
    let rows = done.hosts.iter().flat_map(|host| {
        host.volumes.iter().filter(saved).map(|volume| {
            vec![
                show::backed_up_volume(&volume.volume, &volume.apps),
                host.host.clone(),
                size(volume.size),
                size(volume.added),
                short_id(volume.snapshot.as_deref().unwrap_or_default()),
            ]
        })
    });
    if let Some(table) = show::table_if_any(&columns, rows, printer::stdout_width()) {
        context.printer.data(&table)?;
    } else if done.hosts.iter().all(|host| host.volumes.is_empty()) {
        context.printer.say("there are no volumes to back up");
    }
    let left_out = left_out(done);
    if !left_out.is_empty() {
        context.printer.say("not included:");
    }
    left_out.iter().for_each(|line| context.printer.say(&format!("  {line}")));
    Ok(())
}

fn size(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "-".to_owned(), show::decimal_bytes)
}

/// Returns the start of a snapshot's id.
pub(crate) fn short_id(id: &str) -> String {
    id.chars().take(SHORT_ID_LEN).collect()
}

/// Output of `backup ls --json`.
#[derive(Debug, Serialize)]
struct ListOutput<'l> {
    #[serde(flatten)]
    backups: &'l ClusterBackups,
    snapshots: &'l [Snapshot],
}

async fn ls(app: Option<&AppName>, format: &Format, context: &Context) -> CliResult {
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
    snapshots.retain(|snapshot| app.is_none_or(|app| snapshot.apps.contains(app)));
    if context.json {
        return context.finish_with_json(&ListOutput { backups: &backups, snapshots: &snapshots });
    }
    if !context.quiet() && *format != Format::Table {
        let rows: Vec<format::Row> = snapshots.iter().map(fields).collect();
        format::print_list(format, &rows, context)?;
        return Ok(Outcome::Done);
    }
    let columns = ["TIME", "APP", "VOLUME", "HOST", "SIZE", "SNAPSHOT"].map(Column::new);
    context.print_list(&snapshots, |snapshot| &snapshot.id, &columns, row)?;
    if snapshots.is_empty() {
        context.printer.say("no backups yet; make one with `muster backup run`");
    }
    report_state(&backups, app, context);
    Ok(Outcome::Done)
}

fn row(snapshot: &Snapshot) -> Vec<String> {
    vec![
        show::time(snapshot.at.0),
        show::or_dash(&show::list(&snapshot.apps)),
        show::backed_up_volume(&snapshot.volume, &snapshot.apps),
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
    if let Some(next) = backups.hosts.iter().filter_map(|host| host.next).max() {
        printer.say(&format!("next backup: {}", show::time(next)));
    }
}

async fn check(context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let checked = with_progress(context, client.check_backups()).await?;
    if context.json {
        return context.finish_with_json(&checked);
    }
    let count = show::count(checked.snapshots, "backup");
    context.printer.say(&format!("the repository is intact and has {count}"));
    if let Some(Snapshot { volume, host, at, .. }) = &checked.restored {
        let at = show::time(at.0);
        context.printer.say(&format!(
            "volume `{volume}` of host `{host}` from {at} was restored as a test; all files match"
        ));
    }
    Ok(Outcome::Done)
}
