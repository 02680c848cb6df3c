//! `muster exec`.

use super::run::parse_variables;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::CliResult;
use crate::ui::interactive::{LocalIo, exit_outcome, input_channel, interact};
use crate::ui::terminal;
use muster_api::ExecRequest;
use muster_model::{Hook, ServiceName, TerminalSize};

const DEFAULT_TERMINAL_SIZE: TerminalSize = TerminalSize { columns: 80, rows: 24 };

/// Run a command in a running container of a service
///
/// Returns the exit code of the program: 126 if it cannot be run, 127 if it does not exist. The
/// program gets a terminal if this command has one. If this command ends first, the program's input
/// is closed, and a terminal hangs up.
#[derive(Debug, clap::Args)]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Run in the background: the input is closed, and the output is lost
    #[arg(short, long)]
    detach: bool,
    /// Do not allocate a terminal
    #[arg(short = 'T', long = "no-tty", visible_alias = "no-TTY")]
    no_tty: bool,
    /// Keep the input open (default); `--interactive=false` closes it
    #[arg(short, long, hide = true, num_args = 0..=1, require_equals = true,
          default_value_t = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    interactive: bool,
    /// Allocate a terminal (default if this command has one)
    #[arg(short, long, hide = true)]
    tty: bool,
    /// Set a variable; without a value, use that of this machine
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// User in the container
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "FOLDER")]
    workdir: Option<String>,
    /// Run with all privileges
    #[arg(long)]
    privileged: bool,
    /// Number of the replica. By default the lowest one that runs, on this host if possible
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Service, or `SERVICE-run` for containers of `muster run`
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Program with its arguments
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true,
        required = true
    )]
    command: Vec<String>,
}

pub(crate) async fn run(args: ExecArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was run");
    let app = load::app_name(&global.merge(args.project))?;
    let local_io = LocalIo::select(args.interactive && !args.detach, args.no_tty);
    let program = args.command.first().cloned().unwrap_or_default();
    let size =
        (local_io == LocalIo::Terminal).then(|| terminal::size().unwrap_or(DEFAULT_TERMINAL_SIZE));
    let request = ExecRequest {
        app,
        service: ServiceName::new(&args.service),
        index: args.index,
        hook: Hook {
            command: args.command,
            user: args.user,
            privileged: args.privileged,
            working_dir: args.workdir,
            environment: parse_variables(&args.env)?,
        },
        terminal: size,
        detach: args.detach,
    };
    let (input_tx, input) = input_channel();
    let output = context.client().exec(&request, input).await?;
    context.set_interrupt_hint(format!(
        "the input to `{program}` was closed, but it may still be running"
    ));
    Ok(exit_outcome(interact(local_io, input_tx, output).await?))
}
