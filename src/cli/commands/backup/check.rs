//! `muster backup check`.

use super::with_progress;
use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{BackUp, BackupsTested, SilentHost, TestedBackup};
use muster_model::{AppName, Snapshot};

/// Check the repository, or test the backups of apps
///
/// Without an app, checks the repository, reads the last backup of one volume, and compares its files with their
/// checksums. The volume changes daily. With apps, restores the last backups of all their data into temporary volumes
/// and compares the files. Their services keep running.
#[derive(Debug, clap::Args)]
pub(super) struct CheckArgs {
    /// Test all backups of these apps
    #[arg(value_name = "APP")]
    apps: Vec<AppName>,
}

pub(super) async fn run(args: CheckArgs, context: &Context) -> CliResult {
    match args.apps.is_empty() {
        true => check_repository(context).await,
        false => test_apps(&BackUp { apps: args.apps.into_iter().collect() }, context).await,
    }
}

async fn check_repository(context: &Context) -> CliResult {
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

async fn test_apps(request: &BackUp, context: &Context) -> CliResult {
    context.set_interrupt_hint("the test is still running; `muster backup ls` shows its result");
    let client = context.client();
    let tested = with_progress(context, client.test_backups(request)).await?;
    let rows = tested.tests.iter().map(|test| {
        let result = if test.failure.is_some() { "failed" } else { "passed" };
        vec![show::backed_up_volume(&test.volume, &test.apps), test.host.clone(), result.to_owned()]
    });
    let columns = ["BACKUP", "HOST", "RESULT"].map(Column::new);
    if context.json {
        context.printer.json(&tested)?;
    } else if let Some(table) = show::table_if_any(&columns, rows, printer::stdout_width()) {
        context.printer.data(&table)?;
    }
    let errors = failures(request, &tested);
    if !errors.is_empty() {
        return Err(CliError::all(errors));
    }
    let count = show::count(tested.tests.len(), "backup");
    context.printer.say(&format!("restored {count} as a test; all files match"));
    Ok(Outcome::Done)
}

/// Returns an error for each test that failed, and for everything that was not tested.
fn failures(request: &BackUp, tested: &BackupsTested) -> Vec<CliError> {
    let failed =
        tested.tests.iter().filter_map(|TestedBackup { volume, host, failure, .. }| {
            let reason = failure.as_ref()?;
            Some(CliError::cluster(format!(
                "the test of `{volume}` on host `{host}` failed: {reason}"
            )))
        });
    let silent = tested.silent.iter().map(|SilentHost { host, reason }| {
        CliError::cluster(format!("the backups of host `{host}` were not tested: {reason}"))
    });
    let is_untested = |app: &&AppName| {
        tested.silent.is_empty() && !tested.tests.iter().any(|test| test.apps.contains(*app))
    };
    let untested = request.apps.iter().filter(is_untested).map(|app| {
        CliError::user(format!("app `{app}` has no backup to test"))
            .hint(format!("make one with `muster backup run {app}`"))
    });
    failed.chain(silent).chain(untested).collect()
}
