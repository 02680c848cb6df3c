//! `muster agent install` and `uninstall`: runs the agent as a systemd service.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};
use tokio::net::UnixStream;

use super::unit::{absolute, unit};
use super::{AgentEntry, RunArgs};
use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use muster_runtime::config::DEFAULT_DATA_DIR;
use muster_runtime::telemetry::chain;

const UNIT_NAME: &str = "muster.service";
/// Folder for units of the administrator.
const UNIT_DIR: &str = "/etc/systemd/system";
/// Exists if systemd is running, see sd_booted(3).
const SYSTEMD_RUN_DIR: &str = "/run/systemd/system";

/// Maximum time for an agent to stop, the same as in the unit.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Run the agent as a systemd service
///
/// Writes /etc/systemd/system/muster.service, enables and starts it. Run this again after an update
/// of muster: it restarts the agent, while containers keep running. An agent that `muster up` started is
/// replaced.
#[derive(Debug, clap::Args)]
pub(crate) struct InstallArgs {
    #[command(flatten)]
    agent: RunArgs,
    /// Only print the unit
    #[arg(long)]
    print: bool,
}

/// Stop the agent and remove its systemd service
///
/// Containers keep running, and the state remains. If no container uses muster's network, this also stops the ingress,
/// and removes muster's interfaces, routes and packet filter rules.
#[derive(Debug, clap::Args)]
pub(crate) struct UninstallArgs {
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn install(args: &InstallArgs, context: &Context) -> CliResult {
    let program = std::env::current_exe()
        .map_err(|error| CliError::cluster(format!("cannot find this binary: {error}")))?;
    let unit = unit(&program, &args.agent, &context.socket)?;
    if args.print {
        context.printer.raw(&unit)?;
        return Ok(Outcome::Done);
    }
    require_systemd("`muster agent install --print` prints the unit as an example")?;
    let other = other_agent(&args.agent, &context.socket).await?;
    let path = Path::new(UNIT_DIR).join(UNIT_NAME);
    context.set_interrupt_hint(format!("see `systemctl status {UNIT_NAME}`"));
    write(&path, &unit).map_err(|error| io_error("write", &path, &error))?;
    systemctl(&["daemon-reload"])?;
    systemctl(&["enable", UNIT_NAME])?;
    if let Some(other) = other {
        stop_agent(other).await?;
        context
            .printer
            .say("stopped the agent that `muster up` had started; systemd will start a new one");
    }
    systemctl(&["restart", UNIT_NAME])?;
    context
        .printer
        .say(&format!("wrote `{}`; the agent is running and will start at boot", path.display()));
    context.printer.say("show its log with `journalctl -u muster`");
    Ok(Outcome::Done)
}

pub(crate) async fn uninstall(
    args: &UninstallArgs,
    entry: AgentEntry,
    context: &Context,
) -> CliResult {
    require_systemd("stop the agent the same way it was started")?;
    let path = Path::new(UNIT_DIR).join(UNIT_NAME);
    if !path.exists() {
        context.printer.say(&format!("`{}` does not exist; nothing to remove", path.display()));
        return Ok(Outcome::Done);
    }
    if args.dry_run.is_set() {
        let mut changes = vec![format!("stop the agent, and remove `{}`", path.display())];
        if !muster_network::has_containers().unwrap_or(true) {
            changes.push("stop the ingress, and remove muster's network settings".to_owned());
        }
        return dry_run::finish(&changes, context);
    }
    let data_dir = data_dir_of(&command_line(&main_pid()?)).unwrap_or(DEFAULT_DATA_DIR.into());
    systemctl(&["disable", "--now", UNIT_NAME])?;
    muster_network::overlay::Datapath::stop(&data_dir);
    // The rules keep the networks of containers apart.
    let is_in_use = muster_network::has_containers().unwrap_or(true);
    if !is_in_use {
        (entry.stop_ingress)(data_dir.clone()).await;
        muster_network::remove_all().await.map_err(|error| CliError::cluster(chain(&error)))?;
    }
    fs::remove_file(&path).map_err(|error| io_error("remove", &path, &error))?;
    systemctl(&["daemon-reload"])?;
    context.printer.say("stopped the agent and removed it from systemd");
    context.printer.say(match is_in_use {
        true => {
            "containers keep running, and the state remains; to remove apps, run `muster down` first"
        }
        false => "removed its network settings; the state remains",
    });
    Ok(Outcome::Done)
}

fn require_systemd(hint: &str) -> Result<(), CliError> {
    if !Path::new(SYSTEMD_RUN_DIR).exists() {
        return Err(CliError::user("this machine does not use systemd")
            .hint(format!("run `muster agent` as root with your service manager; {hint}")));
    }
    if !rustix::process::geteuid().is_root() {
        return Err(CliError::user("only root can manage system services").hint("use `sudo`"));
    }
    Ok(())
}

/// Writes a file atomically.
fn write(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("service.new");
    fs::write(&temporary, text)?;
    fs::rename(&temporary, path)
}

fn io_error(verb: &str, path: &Path, error: &io::Error) -> CliError {
    CliError::cluster(format!("cannot {verb} `{}`: {error}", path.display()))
}

/// Finds an agent that `muster up` started. It locks the state, so the service could not start.
///
/// # Errors
///
/// If something else started the agent, or it uses another state folder.
async fn other_agent(agent: &RunArgs, socket: &Path) -> Result<Option<Pid>, CliError> {
    let Ok(stream) = UnixStream::connect(socket).await else { return Ok(None) };
    let pid = stream.peer_cred().ok().and_then(|credentials| Pid::from_raw(credentials.pid()?));
    let Some(pid) = pid else { return Ok(None) };
    let number = pid.as_raw_nonzero().to_string();
    if main_pid()? == number {
        return Ok(None);
    }
    let args = command_line(&number);
    if !args.iter().any(|word| word == "--detached") {
        let message = format!(
            "another agent is already running as process {number}, and was not started by systemd"
        );
        return Err(
            CliError::user(message).hint("stop it the same way it was started, then try again")
        );
    }
    match data_dir_of(&args) {
        Some(folder) if folder != absolute(&agent.data_dir) => {
            let folder = folder.display();
            let message =
                format!("the agent that `muster up` started uses the state in `{folder}`");
            Err(CliError::user(message).hint(format!("add `--data-dir {folder}`")))
        }
        Some(_) | None => Ok(Some(pid)),
    }
}

/// Returns the process id of the service; 0 if it does not run.
fn main_pid() -> Result<String, CliError> {
    Ok(systemctl(&["show", "--value", "--property=MainPID", UNIT_NAME])?.trim().to_owned())
}

fn command_line(pid: &str) -> Vec<OsString> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split(|byte| *byte == 0).map(|word| OsStr::from_bytes(word).to_owned()).collect()
}

fn data_dir_of(command_line: &[OsString]) -> Option<PathBuf> {
    command_line.iter().skip_while(|word| *word != "--data-dir").nth(1).map(PathBuf::from)
}

/// Stops an agent and waits until it releases its state. Containers keep running.
async fn stop_agent(agent: Pid) -> Result<(), CliError> {
    let number = agent.as_raw_nonzero();
    // It may have stopped already.
    let _ = kill_process(agent, Signal::TERM);
    let start = Instant::now();
    // A zombie process has no `exe`.
    while fs::read_link(format!("/proc/{number}/exe")).is_ok() {
        if start.elapsed() >= STOP_TIMEOUT {
            let message =
                format!("the agent that `muster up` started is not stopping (process {number})");
            return Err(
                CliError::cluster(message).hint(format!("run `kill -9 {number}`, then repeat"))
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Runs systemctl and returns its output.
fn systemctl(arguments: &[&str]) -> Result<String, CliError> {
    let message = format!("systemctl {}", arguments.join(" "));
    let output = Command::new("systemctl").args(arguments).output();
    let output =
        output.map_err(|error| CliError::cluster(format!("cannot run `{message}`: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(CliError::cluster(format!("`{message}` failed: {}", stderr.trim()))
        .hint(format!("check the agent's log with `journalctl -u {UNIT_NAME}`")))
}
