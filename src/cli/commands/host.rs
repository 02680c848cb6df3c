//! `muster host`.

mod add;
pub(crate) mod binaries;
mod change;
mod exposure;
pub(crate) mod facts;
pub(crate) mod forget;
pub(crate) mod ls;
pub(crate) mod provider;
pub(crate) mod provision;
mod reboot;
mod release;
pub(crate) mod rm;
pub(crate) mod ssh;
pub(crate) mod steps;
mod volumes;
mod whatif;

use crate::Context;
use crate::errors::CliResult;

/// Add, list, drain, label, reboot and remove hosts
#[derive(Debug, clap::Args)]
pub(crate) struct HostArgs {
    #[command(subcommand)]
    command: HostCommand,
}

#[derive(Debug, clap::Subcommand)]
enum HostCommand {
    Add(add::AddArgs),
    #[command(flatten)]
    Manage(ManageCommand),
    Rm(rm::RmArgs),
    Forget(forget::ForgetArgs),
}

/// The subcommands for hosts that stay in the cluster.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ManageCommand {
    Ls(ls::LsArgs),
    #[command(flatten)]
    Change(change::ChangeCommand),
    Reboot(reboot::RebootArgs),
    Whatif(whatif::WhatifArgs),
    Provider(provider::ProviderArgs),
}

pub(crate) async fn run(args: HostArgs, context: &Context) -> CliResult {
    match args.command {
        HostCommand::Add(args) => add::run(args, context).await,
        HostCommand::Manage(command) => manage(command, context).await,
        HostCommand::Rm(args) => rm::run(args, context).await,
        HostCommand::Forget(args) => forget::run(args, context).await,
    }
}

pub(crate) async fn manage(command: ManageCommand, context: &Context) -> CliResult {
    match command {
        ManageCommand::Ls(args) => ls::run(args, context).await,
        ManageCommand::Change(command) => change::run(command, context).await,
        ManageCommand::Reboot(args) => reboot::run(args, context).await,
        ManageCommand::Whatif(args) => whatif::run(args, context).await,
        ManageCommand::Provider(args) => provider::run(args, context).await,
    }
}
