//! Starts an agent and a cluster of one host if `muster up` finds no agent.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Context;
use crate::errors::{CliError, Kind};
use muster_api::client::{Client, ClientError};
use muster_api::{InitRequest, Status};
use muster_runtime::config::DEFAULT_DATA_DIR;

/// Maximum time for an agent to start. It inspects Docker and the kernel first.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts an agent and a cluster of this host unless an agent is running.
///
/// # Errors
///
/// If the agent cannot be started or exits immediately.
pub(crate) async fn ensure_agent(context: &Context, client: &Client) -> Result<(), CliError> {
    match client.status().await {
        Ok(_) => return Ok(()),
        Err(ClientError::NoAgent { .. }) if muster_os::HAS_AGENT => {}
        Err(error) => return Err(error.into()),
    }
    // A remote agent cannot be started from here.
    let Some(socket) = client.socket() else { return Ok(()) };
    if !muster_os::is_root() {
        let message = format!("no agent answers on `{}`", socket.display());
        return Err(CliError::user(format!("{message}, and only root can start one"))
            .hint("use `sudo muster up`; the agent needs root to set up networks"));
    }
    let log = data_dir().join("agent.log");
    let mut child = spawn(socket, &log)?;
    context.set_interrupt_hint(format!("an agent was started; its log is `{}`", log.display()));
    let status = wait_until_up(client, &mut child, &log).await?;
    if let Some(cluster) = &status.removed_from {
        return Err(CliError::user(format!("this host was removed from cluster `{cluster}`"))
            .hint(
                "join again with `muster cluster join TOKEN`, or create a new cluster with `muster cluster init`",
            ));
    }
    if let Some(error) = status.missing_state {
        return Err(error.into());
    }
    let created = status.cluster.is_none();
    let status = if created { client.init(&default_init()).await? } else { status };
    let outcome = if created { "created a cluster with this host" } else { "resumed its cluster" };
    context.printer.say(&format!(
        "started an agent, which {outcome}, `{}`; its log is `{}`",
        status.name,
        log.display()
    ));
    Ok(())
}

fn default_init() -> InitRequest {
    InitRequest {
        name: None,
        advertise: None,
        advertise_more: Vec::new(),
        pool: None,
        overlay: None,
        labels: Default::default(),
    }
}

/// Returns the state folder that `muster agent` uses.
fn data_dir() -> PathBuf {
    std::env::var_os("MUSTER_DATA_DIR").map_or_else(|| DEFAULT_DATA_DIR.into(), PathBuf::from)
}

/// Starts an agent that keeps running after this command and its terminal.
fn spawn(socket: &Path, log: &Path) -> Result<Child, CliError> {
    let failed = |error: io::Error| CliError::cluster(format!("cannot start an agent: {error}"));
    let folder = log.parent().unwrap_or(Path::new("/"));
    // The folder will contain keys.
    muster_os::private_folder().recursive(true).create(folder).map_err(failed)?;
    let output = File::options().create(true).append(true).open(log).map_err(failed)?;
    // The agent has another working directory.
    let absolute = |path: &Path| std::path::absolute(path).map_err(failed);
    Command::new(std::env::current_exe().map_err(failed)?)
        .args(["agent", "--detached", "--socket"])
        .arg(absolute(socket)?)
        .arg("--data-dir")
        .arg(absolute(folder)?)
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(output.try_clone().map_err(failed)?)
        .stderr(output)
        .spawn()
        .map_err(failed)
}

async fn wait_until_up(client: &Client, child: &mut Child, log: &Path) -> Result<Status, CliError> {
    let start = Instant::now();
    loop {
        let error = match client.status().await {
            Ok(status) => return Ok(status),
            Err(error) => error,
        };
        if let Ok(Some(_)) = child.try_wait() {
            let message = last_error(log).unwrap_or_else(|| "no message".to_owned());
            return Err(CliError::cluster(format!("the agent stopped immediately: {message}"))
                .hint(format!("check its log in `{}`", log.display())));
        }
        if start.elapsed() >= START_TIMEOUT {
            let error = CliError::from(error);
            return Err(CliError { kind: Kind::Cluster, ..error }
                .hint(format!("check its log in `{}`", log.display())));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the last error in the log, or the last line if there is no error.
fn last_error(log: &Path) -> Option<String> {
    let text = fs::read_to_string(log).ok()?;
    let error = text.lines().rev().find_map(|line| line.strip_prefix("error: "));
    let last = || text.lines().rev().find(|line| !line.trim().is_empty());
    error.or_else(last).map(str::to_owned)
}
