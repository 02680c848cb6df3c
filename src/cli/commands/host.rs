//! `muster host`: makes machines members of a cluster over SSH.

mod add;
pub(crate) mod binaries;
mod exposure;
pub(crate) mod facts;
pub(crate) mod provision;
mod release;
pub(crate) mod rm;
pub(crate) mod ssh;
pub(crate) mod steps;

use crate::Context;
use crate::errors::CliResult;

/// Set up hosts over SSH, from any machine
///
/// To list, drain, label or reboot hosts that are already in the cluster, use `muster node`.
#[derive(Debug, clap::Args)]
pub(crate) struct HostArgs {
    #[command(subcommand)]
    command: HostCommand,
}

#[derive(Debug, clap::Subcommand)]
enum HostCommand {
    Add(add::AddArgs),
    Rm(rm::RmArgs),
}

pub(crate) async fn run(args: HostArgs, context: &Context) -> CliResult {
    match args.command {
        HostCommand::Add(args) => add::run(args, context).await,
        HostCommand::Rm(args) => rm::run(args, context).await,
    }
}
