//! The command line. [`Cli`] defines the arguments, and [`run_with`] runs one of the [`commands`]. [`errors`] contains
//! the exit codes.

pub mod commands;
pub mod compose_cli;
mod connection;
mod copy;
mod deploy;
pub mod errors;
pub mod help;
pub mod ui;

mod args;
mod build;
mod command;
mod deprecated;
mod flags;
mod renamed;
mod state;

use std::time::Duration;

use clap::Parser;
use futures_util::future::LocalBoxFuture;

use self::commands::agent;
pub use self::commands::agent::AgentEntry;
use self::compose_cli::drop_in::Dialect;
use self::compose_cli::unsupported;
use self::connection::remote;
use self::connection::remote::ConnectionOptions;
use self::ui::printer::{Level, Printer};
pub use crate::deprecated::root::*;
use args::{GlobalArgs, ProjectArgs};
use command::{Command, dispatch};
use errors::{CliError, Outcome};
// Public in the first release, where it had no public fields or methods either.
#[doc(hidden)]
pub use state::Context;

/// Runs a Docker Compose file on several machines
#[derive(Debug, Parser)]
#[command(name = "muster", version, max_term_width = 100, args_override_self = true)]
#[command(mut_subcommands = flags::add_missing)]
#[command(after_help = "\
Exit codes: 0 success, 1 user error, 2 wrong usage (`plan`: changes are pending),
            3 cluster error, 130 interrupted.")]
pub struct Cli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(subcommand)]
    command: Command,
    /// Given options of Docker Compose without an equivalent.
    #[arg(skip)]
    foreign: Vec<&'static unsupported::UnsupportedOption>,
    /// Which command-line conventions to follow.
    #[arg(skip)]
    dialect: Dialect,
    /// `--timeout` of a command that does not watch the time itself.
    #[arg(skip)]
    time_limit: Option<Duration>,
}

impl Cli {
    /// Returns the verbosity.
    pub fn level(&self) -> Level {
        match (self.global.quiet, self.global.verbose) {
            (true, _) => Level::Quiet,
            (false, false) => Level::Normal,
            (false, true) => Level::Verbose,
        }
    }

    /// Returns true for `up` without changes.
    #[cfg(test)]
    fn is_dry_up(&self) -> bool {
        matches!(&self.command, Command::Up(args) if args.is_dry_run())
    }

    /// Returns true for the agent itself, which has its own log and threads.
    pub fn is_agent(&self) -> bool {
        matches!(&self.command, Command::Agent(args) if args.is_daemon())
    }

    /// Returns true for the process that an agent starts to serve sites. It has its own threads.
    pub fn is_ingress(&self) -> bool {
        matches!(&self.command, Command::IngressProxy)
    }

    /// Returns true for the process that forwards container packets.
    pub fn is_datapath(&self) -> bool {
        matches!(&self.command, Command::Datapath)
    }

    /// Returns true for the process that answers DNS queries while the agent restarts.
    pub fn is_interim_resolver(&self) -> bool {
        matches!(&self.command, Command::InterimResolver)
    }

    /// Returns true for the process that serves Docker sockets.
    pub fn is_docker_api(&self) -> bool {
        matches!(&self.command, Command::DockerApiProxy)
    }
}

/// Runs a command. Ctrl-C ends it immediately. Returns the printer, and an error that is not printed yet.
///
/// The future is boxed, because an async function is compiled again in the crate that awaits it.
pub fn run_with(
    entry: AgentEntry,
    cli: Cli,
    printer: Printer,
) -> LocalBoxFuture<'static, (Printer, Result<Outcome, CliError>)> {
    Box::pin(execute(entry, cli, printer))
}

async fn execute(
    entry: AgentEntry,
    cli: Cli,
    printer: Printer,
) -> (Printer, Result<Outcome, CliError>) {
    let options = ConnectionOptions { socket: cli.global.socket, context: cli.global.context };
    let cluster = match remote::select_agent(options) {
        Ok(chosen) => chosen,
        Err(error) => return (printer, Err(error)),
    };
    let context = Context::new(printer, cluster, cli.global.json, cli.dialect);
    if let Err(error) = unsupported::check_options(&cli.foreign, &context) {
        return (context.printer, Err(error));
    }
    let result = match cli.command {
        // The agent handles signals itself.
        Command::Agent(args) if args.is_daemon() => agent::run(args, entry, &context).await,
        command => {
            // All branches can be dropped: the agent finishes what the command has started.
            tokio::select! {
                result = dispatch(command, entry, cli.project, &context) => result,
                () = context.interruption() => Err(context.interrupted()),
                error = context.timeout(cli.time_limit) => Err(error),
            }
        }
    };
    if result.is_err() {
        context.printer.clear();
    }
    if let Some(remote) = &context.elsewhere {
        if result.is_ok()
            && let Err(error) = remote.refresh().await
        {
            context.printer.detail(&format!("context `{}`: {error}", remote.name()));
        }
        remote.close().await;
    }
    (context.printer, result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cli_definition_is_valid() {
        <Cli as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn agent_needs_no_options() {
        let cli = <Cli as clap::Parser>::try_parse_from(["muster", "agent"]);
        assert!(cli.is_ok_and(|cli| cli.is_agent()));
    }
}
