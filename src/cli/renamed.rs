//! Commands under the names that earlier releases gave them. They work as before, but the help does not list them.
//! A command that only changed its own name has an alias instead.

use std::borrow::Cow;

use clap::error::{ContextKind, ContextValue};

use crate::Context;
use crate::args::ProjectArgs;
use crate::commands::access::{audit, people, roles, token};
use crate::commands::cluster::{self, ClusterCommand, ca, init, join, leave, log_sink, upgrade};
use crate::commands::host;
use crate::commands::image::registry;
use crate::errors::CliResult;

/// The old beginning of a command line, and the current one. The first match applies.
const SPELLINGS: [(&str, &str); 20] = [
    ("init", "cluster init"),
    ("join", "cluster join"),
    ("leave", "cluster leave"),
    ("upgrade", "cluster upgrade"),
    ("ca", "cluster ca"),
    ("log-sink", "cluster log-sink"),
    ("nodes", "host ls"),
    ("node rm", "host forget"),
    ("node", "host"),
    ("operator create", "access invite"),
    ("operator", "access"),
    ("project ls", "access apps"),
    ("project", "access"),
    ("token", "access token"),
    ("audit", "access audit"),
    ("registry", "image registry"),
    ("deploy git", "git add"),
    ("deploy", "git"),
    ("notify", "alert"),
    ("volume promote", "volume failover"),
];

/// Returns the current spelling of a command such as `node drain`.
pub(crate) fn current_path(path: &str) -> Cow<'_, str> {
    let renamed = SPELLINGS.iter().find_map(|(old, new)| {
        let rest =
            path.strip_prefix(old).filter(|rest| rest.is_empty() || rest.starts_with(' '))?;
        Some(format!("{new}{rest}"))
    });
    renamed.map_or(Cow::Borrowed(path), Cow::Owned)
}

/// Corrects what clap suggests for a misspelt top-level command, which includes old names and internal commands.
pub(crate) fn with_listed_suggestions(mut error: clap::Error, root: &clap::Command) -> clap::Error {
    let Some(ContextValue::Strings(similar)) = error.get(ContextKind::SuggestedSubcommand) else {
        return error;
    };
    // Names below the top level have a command in their usage line.
    let usage = error.get(ContextKind::Usage).map(ToString::to_string).unwrap_or_default();
    if root.get_subcommands().any(|one| usage.split(' ').any(|word| word == one.get_name())) {
        return error;
    }
    let mut listed: Vec<String> = Vec::new();
    for name in similar.iter().map(|name| current_path(name).into_owned()) {
        let is_hidden = root.find_subcommand(&name).is_some_and(clap::Command::is_hide_set);
        if !is_hidden && !listed.contains(&name) {
            listed.push(name);
        }
    }
    match listed.is_empty() {
        true => error.remove(ContextKind::SuggestedSubcommand),
        false => error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(listed)),
    };
    error
}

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
    /// Same as `muster host forget --yes`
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
        Renamed::Node(NodeCommand::Rm(args)) => host::forget::run(args.confirmed(), context).await,
        Renamed::Operator(command) => people::run(command, context).await,
        Renamed::Project(ProjectCommand::Ls) => roles::apps(context).await,
        Renamed::Project(ProjectCommand::Roles(command)) => roles::run(command, context).await,
        Renamed::Token(args) => token::run(args, project, context).await,
        Renamed::Audit(args) => audit::run(args, context).await,
        Renamed::Registry(args) => registry::run(args, context).await,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::{Command, CommandFactory};

    use super::*;
    use crate::Cli;

    /// Commands of Docker Compose 5.5 that muster lists.
    const COMPOSE: &str = "attach build config cp create down events exec export kill logs ls pause port ps pull push \
                           restart rm run scale start stats stop top unpause up version wait watch";

    fn find<'c>(root: &'c Command, path: &str) -> &'c Command {
        let below = |command: &'c Command, name| command.find_subcommand(name).expect(path);
        path.split(' ').fold(root, below)
    }

    fn options(command: &Command) -> BTreeSet<String> {
        command.get_arguments().map(|arg| arg.get_id().to_string()).collect()
    }

    #[test]
    fn at_most_62_commands_are_listed_and_about_half_are_from_compose() {
        let root = Cli::command();
        let listed = root.get_subcommands().filter(|command| !command.is_hide_set());
        let listed: BTreeSet<&str> = listed.map(Command::get_name).collect();
        assert!(listed.len() <= 62, "{listed:?}");
        let compose: BTreeSet<&str> = COMPOSE.split(' ').collect();
        assert!(compose.is_subset(&listed));
        assert!(listed.len() - compose.len() <= compose.len() + 1, "{listed:?}");
        assert!(SPELLINGS.iter().all(|(old, _)| !listed.contains(old)));
    }

    #[test]
    fn old_spellings_have_the_options_of_the_new_ones() {
        fn check(root: &Command, old: &str) {
            let command = find(root, old);
            assert_eq!(options(command), options(find(root, &current_path(old))), "{old}");
            for below in command.get_subcommands() {
                check(root, &format!("{old} {}", below.get_name()));
            }
        }
        let root = Cli::command();
        // `volume promote` also does the job of `volume recover`.
        for (old, _) in SPELLINGS.iter().filter(|(old, _)| *old != "volume promote") {
            check(&root, old);
        }
    }
}
