//! `muster cluster`.

mod app;
mod backup;
mod file;
pub(super) mod passphrase;
mod restore;

use std::collections::BTreeSet;

use super::Context;
use super::errors::{CliError, Outcome};
use muster_logic::backup::ExcludedData;

/// Back up and restore the cluster's state and keys
#[derive(Debug, clap::Args)]
pub(super) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ClusterCommand {
    Backup(backup::BackupArgs),
    Restore(Box<restore::RestoreArgs>),
}

pub(super) async fn run(args: ClusterArgs, context: &Context) -> Result<Outcome, CliError> {
    match args.command {
        ClusterCommand::Backup(args) => backup::run(args, context).await,
        ClusterCommand::Restore(args) => restore::run(*args, context).await,
    }
}

/// Lists app data that is stored on hosts and not in the backup.
fn report_excluded(left: &BTreeSet<ExcludedData>, context: &Context) {
    for ExcludedData { app, data, host, id: _ } in left {
        context.printer.say(&format!("  `{data}` of app `{app}`, on `{host}`"));
    }
}
