//! `muster cluster`.

mod app;
mod backup;
mod file;
pub(crate) mod passphrase;
mod restore;

use std::collections::BTreeSet;

use crate::Context;
use crate::errors::CliResult;
use muster_logic::state::backup::ExcludedData;

/// Back up and restore the cluster's state and keys
#[derive(Debug, clap::Args)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ClusterCommand {
    Backup(backup::BackupArgs),
    Restore(Box<restore::RestoreArgs>),
}

pub(crate) async fn run(args: ClusterArgs, context: &Context) -> CliResult {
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
