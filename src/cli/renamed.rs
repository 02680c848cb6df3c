//! Commands under the names that earlier releases gave them. They work as before, but the help does not list them.
//! A command that only changed its own name has an alias instead.

use crate::Context;
use crate::args::ProjectArgs;
use crate::commands::access::{audit, people, roles, token};
use crate::commands::cluster::{self, ClusterCommand, ca, init, join, leave, log_sink, upgrade};
use crate::commands::host;
use crate::commands::image::registry;
use crate::errors::CliResult;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Renamed {
    #[command(hide = true)]
    Init(init::InitArgs),
    #[command(hide = true)]
    Join(join::JoinArgs),
    #[command(hide = true)]
    Leave(leave::LeaveArgs),
    #[command(hide = true)]
    Upgrade(upgrade::UpgradeArgs),
    #[command(hide = true)]
    Ca(ca::CaArgs),
    #[command(hide = true)]
    LogSink(log_sink::LogSinkArgs),
    #[command(hide = true)]
    Nodes(host::ls::LsArgs),
    /// Same as `muster host`, where `rm` is called `forget`
    #[command(hide = true, subcommand)]
    Node(NodeCommand),
    /// Same as `muster access`
    #[command(hide = true, subcommand)]
    Operator(people::PeopleCommand),
    /// Same as `muster access`, where `ls` is called `apps`
    #[command(hide = true, subcommand)]
    Project(ProjectCommand),
    #[command(hide = true)]
    Token(token::TokenArgs),
    #[command(hide = true)]
    Audit(audit::AuditArgs),
    #[command(hide = true)]
    Registry(registry::RegistryArgs),
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeCommand {
    #[command(flatten)]
    Manage(host::ManageCommand),
    Rm(host::forget::ForgetArgs),
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ProjectCommand {
    /// List the apps that you can see, with their usage and limits
    Ls,
    #[command(flatten)]
    Roles(roles::RolesCommand),
}

pub(crate) async fn run(command: Renamed, project: ProjectArgs, context: &Context) -> CliResult {
    let in_cluster = |command| cluster::run(command, context);
    match command {
        Renamed::Init(args) => in_cluster(ClusterCommand::Init(args)).await,
        Renamed::Join(args) => in_cluster(ClusterCommand::Join(args)).await,
        Renamed::Leave(args) => in_cluster(ClusterCommand::Leave(args)).await,
        Renamed::Upgrade(args) => in_cluster(ClusterCommand::Upgrade(args)).await,
        Renamed::Ca(args) => in_cluster(ClusterCommand::Ca(args)).await,
        Renamed::LogSink(args) => in_cluster(ClusterCommand::LogSink(args)).await,
        Renamed::Nodes(args) => host::ls::run(args, context).await,
        Renamed::Node(NodeCommand::Manage(command)) => host::manage(command, context).await,
        Renamed::Node(NodeCommand::Rm(args)) => host::forget::run(args, context).await,
        Renamed::Operator(command) => people::run(command, context).await,
        Renamed::Project(ProjectCommand::Ls) => roles::apps(context).await,
        Renamed::Project(ProjectCommand::Roles(command)) => roles::run(command, context).await,
        Renamed::Token(args) => token::run(args, project, context).await,
        Renamed::Audit(args) => audit::run(args, context).await,
        Renamed::Registry(args) => registry::run(args, context).await,
    }
}
