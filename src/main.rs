//! The `muster` binary: parses the arguments, starts the log and the runtime, runs the command, and
//! sets the exit code.

use std::process::ExitCode;

use clap::CommandFactory;
use clap::error::ErrorKind;
use muster::cli::compose_cli::unsupported;
use muster::cli::errors::{CliError, Outcome};
use muster::cli::ui::printer::{Level, Printer, coloured, line};
use muster::cli::{self, Cli};
use muster::telemetry::{self, LogFormat};
use tokio::runtime::{Builder, Runtime};

#[cfg(target_os = "linux")]
#[cfg_attr(not(debug_assertions), global_allocator)]
#[cfg_attr(debug_assertions, expect(dead_code, reason = "it is slow unless it is optimised"))]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Threads of an agent. It mostly waits, and shares its host with the containers.
const AGENT_THREADS: usize = 2;
/// Additional threads of a command. They keep the connection to the cluster alive while the first
/// one waits for a pager.
const COMMAND_THREADS: usize = 1;
/// Stack of the main thread on Linux and macOS, in bytes. Windows gives it as little as 1 MiB.
const STACK_SIZE: usize = 8 << 20;

/// The commit of the source; empty without Git. `--exclude` keeps tags out of it.
const COMMIT: &str = git_version::git_version!(
    args = ["--always", "--abbrev=8", "--exclude=*", "--dirty"],
    fallback = ""
);

fn main() -> ExitCode {
    if cfg!(windows) {
        let thread = std::thread::Builder::new().stack_size(STACK_SIZE).spawn(run);
        let ended = thread.expect("a new process can start a thread").join();
        return ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    }
    run()
}

fn run() -> ExitCode {
    muster::version::set_commit(COMMIT);
    if cli::completion::complete(std::env::args_os()) {
        return ExitCode::SUCCESS;
    }
    let cli = match unsupported::parse_from(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => return explain(error),
    };
    let printer = Printer::new(cli.level());
    #[cfg(target_os = "linux")]
    if cli.is_ingress() {
        return end(&printer, serve("sites", muster::ingress::run));
    }
    #[cfg(target_os = "linux")]
    if cli.is_datapath() {
        return end(&printer, serve("tunnels", muster_network::overlay::run_datapath));
    }
    #[cfg(target_os = "linux")]
    if cli.is_interim_resolver() {
        return end(&printer, serve("DNS", muster::agent::run_interim_resolver));
    }
    #[cfg(target_os = "linux")]
    if cli.is_docker_api() {
        return end(&printer, serve("Docker sockets", muster_docker_api::run));
    }
    let runtime = match set_up(&cli) {
        Ok(runtime) => runtime,
        Err(error) => {
            printer.error(&error);
            return ExitCode::from(error.kind.code());
        }
    };
    let (printer, result) = cli::run_on(&runtime, cli, printer);
    // Remaining tasks belong to closed connections and files.
    runtime.shutdown_background();
    end(&printer, result)
}

/// Runs a server that outlives the agent.
#[cfg(target_os = "linux")]
fn serve<E: std::fmt::Display>(
    what: &str,
    run: fn() -> Result<(), E>,
) -> Result<Outcome, CliError> {
    let filter = telemetry::filter_from_environment();
    telemetry::init(LogFormat::Human { colours: false }, filter.as_deref())
        .map_err(|error| CliError::user(telemetry::chain(&error)))?;
    run()
        .map(|()| Outcome::Done)
        .map_err(|reason| CliError::cluster(format!("cannot serve {what}: {reason}")))
}

/// Prints what clap answers instead of a command: help, the version or a usage error.
fn explain(error: clap::Error) -> ExitCode {
    let code = ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
    if !error.use_stderr() {
        // Help for a closed pipe is not an error.
        let _ = error.print();
        return code;
    }
    // `muster` alone shows the help. It still fails, because it names no command.
    let is_bare = error.kind() == ErrorKind::MissingSubcommand && std::env::args_os().len() == 1;
    let text = if is_bare {
        muster_cli::help::overview(&Cli::command())
    } else {
        with_escaped(error).render()
    };
    Printer::new(Level::Normal).say_lines(&coloured(text.ansi().to_string().trim_end()));
    code
}

/// Returns a usage error whose text has the control characters of the arguments escaped. clap quotes arguments as
/// they are, in several places of a message, so it parses them again in their escaped form.
fn with_escaped(error: clap::Error) -> clap::Error {
    let arguments = std::env::args_os().map(|argument| line(&argument.to_string_lossy()));
    // Only arguments that are not UTF-8 can be wrong before and right after. That error does not quote them.
    unsupported::parse_from(arguments).err().unwrap_or(error)
}

fn set_up(cli: &Cli) -> Result<Runtime, CliError> {
    let threads = if cli.is_agent() {
        // Transparent huge pages inflate RSS. Child processes inherit the setting. Best effort.
        #[cfg(target_os = "linux")]
        let _ = rustix::thread::disable_transparent_huge_pages(true);
        AGENT_THREADS
    } else {
        start_log(cli)?;
        COMMAND_THREADS
    };
    Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(|error| CliError::cluster(format!("cannot start the runtime: {error}")))
}

/// Starts the log if requested. The agent sets up its own.
fn start_log(cli: &Cli) -> Result<(), CliError> {
    let filter = match (telemetry::filter_from_environment(), cli.level()) {
        (Some(filter), _) => filter,
        (None, Level::Verbose) => "muster=debug".to_owned(),
        (None, Level::Normal | Level::Quiet) => return Ok(()),
    };
    telemetry::init(LogFormat::Human { colours: false }, Some(&filter))
        .map_err(|error| CliError::user(telemetry::chain(&error)))
}

fn end(printer: &Printer, result: Result<Outcome, CliError>) -> ExitCode {
    match result {
        Ok(outcome) => outcome.into(),
        Err(error) => {
            printer.error(&error);
            ExitCode::from(error.kind.code())
        }
    }
}
