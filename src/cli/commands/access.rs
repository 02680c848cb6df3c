//! `muster access`.

pub(crate) mod audit;
pub(crate) mod people;
pub(crate) mod roles;
pub(crate) mod token;

use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::CliResult;

/// Manage people, roles, limits, tokens and the audit log
///
/// An app can have members and limits before it is deployed.
#[derive(Debug, clap::Args)]
pub(crate) struct AccessArgs {
    #[command(subcommand)]
    command: AccessCommand,
}

#[derive(Debug, clap::Subcommand)]
enum AccessCommand {
    #[command(flatten)]
    People(people::PeopleCommand),
    /// List the apps that you can see, with their usage and limits
    Apps,
    #[command(flatten)]
    Roles(roles::RolesCommand),
    Token(token::TokenArgs),
    Audit(audit::AuditArgs),
}

pub(crate) async fn run(args: AccessArgs, project: ProjectArgs, context: &Context) -> CliResult {
    match args.command {
        AccessCommand::People(command) => people::run(command, context).await,
        AccessCommand::Apps => roles::apps(context).await,
        AccessCommand::Roles(command) => roles::run(command, context).await,
        AccessCommand::Token(args) => token::run(args, project, context).await,
        AccessCommand::Audit(args) => audit::run(args, context).await,
    }
}
