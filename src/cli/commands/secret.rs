//! `muster secret`.

use crate::Context;
use crate::deploy::rotate::{self, RotateArgs};
use crate::deploy::stored::{self, CreateArgs, RmArgs};
use crate::errors::CliResult;
use muster_model::StoredKind;

/// Manage secrets that several apps can use
///
/// Compose files use them by name, with `external: true` under `secrets`. Their content is never
/// shown.
#[derive(Debug, clap::Args)]
pub(crate) struct SecretArgs {
    #[command(subcommand)]
    command: SecretCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SecretCommand {
    /// Store a new secret in the cluster
    Create(CreateArgs),
    /// List secrets and the apps that use them
    Ls,
    /// Remove secrets that no app uses
    Rm(RmArgs),
    /// Change a secret and update the apps that use it
    Rotate(RotateArgs),
}

pub(crate) async fn run(args: SecretArgs, context: &Context) -> CliResult {
    let kind = StoredKind::Secret;
    match args.command {
        SecretCommand::Create(args) => stored::create(kind, args, context).await,
        SecretCommand::Ls => stored::ls(kind, context).await,
        SecretCommand::Rm(args) => stored::rm(kind, args, context).await,
        SecretCommand::Rotate(args) => rotate::run(kind, args, context).await,
    }
}
