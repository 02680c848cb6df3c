//! `muster backup`, and its subcommands `run` and `off`.

mod check;
pub(crate) mod lookup;
mod ls;
mod progress;
mod set;

use std::time::{Duration, Instant};

use crate::commands::volume::names::DataNames;
use crate::deploy::follow::POLL_INTERVAL;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show::Column;
use crate::ui::slow::explained;
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{AppSummary, BackUp, BackedUp, SavedVolume};
use muster_backups::history::recent_losses;
use muster_model::{AppName, Snapshot};
use muster_volume_tasks::backups::{backup_failures, left_out, saved_definitions};

pub(crate) use progress::with_progress;

/// Time that services get to be ready again after a backup has paused or stopped them.
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);
/// Number of digits of a backup's id that are shown.
const SHORT_ID_LEN: usize = 8;

/// Back up all apps with their data
///
/// Every host encrypts the data of its services and sends it to a repository outside the cluster. Each piece of data is
/// stored once. Services are paused briefly, so that all data of an app is from one moment; `x-backup` in the Compose
/// file changes that. A backup also has the definition of each app, including its secrets, and the cluster's settings.
/// `muster restore` brings back a file, an app, or all apps on new machines.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, clap::Subcommand)]
enum BackupCommand {
    Set(Box<set::SetArgs>),
    /// Back up apps now, and wait for the result
    ///
    /// Fails if any data that belongs in the backup is not in it. Data that you have excluded is listed.
    Run {
        /// Only these apps [default: all]
        #[arg(value_name = "APP")]
        apps: Vec<AppName>,
    },
    Ls(ls::LsArgs),
    Check(check::CheckArgs),
    /// Turn scheduled backups off and remove the settings; existing backups are kept
    #[command(alias = "rm")]
    Off {
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(crate) async fn run(args: BackupArgs, context: &Context) -> CliResult {
    match args.command {
        BackupCommand::Set(args) => set::run(*args, context).await,
        BackupCommand::Run { apps } => back_up(apps, context).await,
        BackupCommand::Ls(args) => ls::run(args, context).await,
        BackupCommand::Check(args) => check::run(args, context).await,
        BackupCommand::Off { dry_run } => turn_off(dry_run, context).await,
    }
}

async fn turn_off(dry_run: DryRun, context: &Context) -> CliResult {
    if !dry_run.is_set() {
        let changed = context.client().unset_backups().await?;
        let message = "the backup settings were removed; the repository is kept";
        return stored::finish(changed, message, context);
    }
    let settings = context.client().volume_backups().await?.settings;
    let change = settings.map(|it| format!("turn off the backups to `{}`", it.repository));
    dry_run::finish(change.as_slice(), context)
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
        report_result(&done, &DataNames::load(&client).await, context)?;
    }
    // The backup is complete even if the list cannot be read.
    let mut snapshots = client.snapshots().await.unwrap_or_default();
    snapshots.retain(|one| request.apps.is_empty() || !one.apps.is_disjoint(&request.apps));
    warn_of_losses(&snapshots, context);
    warn_unresponsive(&context.printer, &done.silent);
    let mut failures = backup_failures(&done);
    let Some(first) = failures.next() else {
        let restarted = await_restarts(&done, &before, &client);
        explained(&context.printer, "the services to be ready again", restarted).await?;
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

fn report_result(done: &BackedUp, names: &DataNames, context: &Context) -> Result<(), CliError> {
    let columns = ["APP", "VOLUME", "HOST", "SIZE", "NEW", "ID"].map(Column::new);
    let saved = |volume: &&SavedVolume| volume.failure.is_none();
    let rows = done.hosts.iter().flat_map(|host| {
        host.volumes.iter().filter(saved).map(|volume| {
            vec![
                show::or_dash(&show::list(&volume.apps)),
                names.in_backup(&volume.volume, &volume.apps),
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
    if let Some(saved) = saved_definitions(done) {
        context.printer.say(&saved);
    }
    let left_out = left_out(done);
    if !left_out.is_empty() {
        context.printer.say("not included:");
    }
    left_out.iter().for_each(|line| context.printer.say(&format!("  {line}")));
    Ok(())
}

/// Points out data that has recently been lost, while the backups from before still exist.
fn warn_of_losses(snapshots: &[Snapshot], context: &Context) {
    for (good, loss) in recent_losses(snapshots, args::now()) {
        let (name, at) = (show::backed_up_volume(&good.volume, &good.apps), show::time(good.at.0));
        let (loss, id) = (loss.describe(), short_id(&good.id));
        context.printer.warn(&format!("`{name}` {loss} after {at}; backup {id} has it as it was"));
    }
}

/// Formats a size that may be unknown.
pub(crate) fn size(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "-".to_owned(), show::decimal_bytes)
}

/// Returns the start of a backup's id.
pub(crate) fn short_id(id: &str) -> String {
    id.chars().take(SHORT_ID_LEN).collect()
}
