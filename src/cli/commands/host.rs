//! `muster host`: makes machines members of a cluster over SSH.

mod add;
pub(super) mod rm;
pub(super) mod ssh;
pub(super) mod steps;
pub(super) mod survey;
pub(super) mod work;

use crate::Context;
use crate::errors::{CliError, Outcome};

pub(crate) use super::upgrade::{UpgradeArgs, run as upgrade};

/// Set up hosts over SSH, from any machine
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

pub(crate) async fn run(args: HostArgs, context: &Context) -> Result<Outcome, CliError> {
    match args.command {
        HostCommand::Add(args) => add::run(args, context).await,
        HostCommand::Rm(args) => rm::run(args, context).await,
    }
}
