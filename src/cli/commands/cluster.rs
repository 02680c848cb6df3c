//! `muster cluster`.

mod app;
mod backup;
pub(crate) mod ca;
mod file;
pub(crate) mod init;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod log_sink;
pub(crate) mod passphrase;
mod restore;
pub(crate) mod upgrade;

use std::collections::BTreeSet;

use crate::Context;
use crate::errors::{CliError, CliResult};
use muster_logic::state::backup::ExcludedData;

/// Create, join, upgrade, back up and restore the cluster
#[derive(Debug, clap::Args)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    pub(crate) command: ClusterCommand,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ClusterCommand {
    Init(init::InitArgs),
    Join(join::JoinArgs),
    Leave(leave::LeaveArgs),
    Upgrade(upgrade::UpgradeArgs),
    Backup(backup::BackupArgs),
    Restore(Box<restore::RestoreArgs>),
    Ca(ca::CaArgs),
    LogSink(log_sink::LogSinkArgs),
}

pub(crate) async fn run(command: ClusterCommand, context: &Context) -> CliResult {
    match command {
        ClusterCommand::Init(_) | ClusterCommand::Join(_) if !muster_os::HAS_AGENT => {
            Err(CliError::host_only())
        }
        ClusterCommand::Init(args) => init::run(args, context).await,
        ClusterCommand::Join(args) => join::run(args, context).await,
        ClusterCommand::Leave(args) => leave::run(args, context).await,
        ClusterCommand::Upgrade(args) => upgrade::run(args, context).await,
        ClusterCommand::Backup(args) => backup::run(args, context).await,
        ClusterCommand::Restore(args) => restore::run(*args, context).await,
        ClusterCommand::Ca(args) => ca::run(args, context).await,
        ClusterCommand::LogSink(args) => log_sink::run(args, context).await,
    }
}

/// Lists app data that is stored on hosts and not in the backup.
fn report_excluded(left: &BTreeSet<ExcludedData>, context: &Context) {
    for ExcludedData { app, data, host, id: _ } in left {
        context.printer.say(&format!("  `{data}` of app `{app}`, on `{host}`"));
    }
}
