//! `muster start`, `stop`, `restart`, `kill`, `pause`, `unpause` and `rm`: control the containers of services without
//! changing the services' specs.

mod change;
mod existing;

use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) use self::change::Change;
pub(crate) use self::existing::existing;
use self::existing::required;
use crate::args::{ProjectArgs, ProjectArgsLong};
use crate::errors::{CliError, Outcome};
use crate::{Context, args};
use muster_api::{AppDetail, edits};
use muster_model::{
    ContainerAction, ContainerRequest, Deployment, Held, Phase, ServiceName, signal,
};

/// Arguments of all these commands.
#[derive(Debug, clap::Args)]
pub(crate) struct ServiceArgs {
    /// Do not wait until the change is complete
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    wait_timeout: Duration,
    /// Whether to wait until the replicas are ready, even in a command of Docker Compose.
    #[arg(skip)]
    until_ready: bool,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// Start stopped services
///
/// They start after their dependencies. Services that finished, such as migrations, only run again if you name them.
#[derive(Debug, clap::Args)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Wait until they are ready (default)
    #[arg(long, conflicts_with = "detach")]
    wait: bool,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Stop services without removing their containers
///
/// Services stop after their dependents. They stay stopped when an agent or a host restarts, until you run `muster
/// start`, `restart` or `up`.
#[derive(Debug, clap::Args)]
pub(crate) struct StopArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Seconds until a process that does not stop is killed [default: `stop_grace_period`]
    #[arg(short, long, value_name = "SECONDS", value_parser = parse_grace)]
    timeout: Option<u32>,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Restart the containers of services
///
/// The replicas of a service restart one after another, as in an update: each one waits until the previous one is
/// ready. Stopped services are started.
#[derive(Debug, clap::Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Do not restart dependent services with `restart: true`
    #[arg(long)]
    no_deps: bool,
    /// Seconds until a process that does not stop is killed [default: `stop_grace_period`]
    #[arg(short, long, value_name = "SECONDS", value_parser = parse_grace)]
    timeout: Option<u32>,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Kill services, or send a signal to them
///
/// After SIGKILL, services stay stopped as after `muster stop`. Other signals are only delivered: if a program exits
/// because of one, its restart policy applies.
#[derive(Debug, clap::Args)]
pub(crate) struct KillArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Signal to send
    #[arg(short, long, value_name = "SIGNAL", default_value = "SIGKILL")]
    signal: String,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Pause the processes of services
#[derive(Debug, clap::Args)]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Unpause paused services
#[derive(Debug, clap::Args)]
pub(crate) struct UnpauseArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Remove the containers of stopped services
///
/// Named volumes are kept. `muster start` and `muster up` create new containers.
#[derive(Debug, clap::Args)]
pub(crate) struct RmArgs {
    #[command(flatten)]
    project: ProjectArgsLong,
    /// Accepted for compatibility; this command never prompts
    #[arg(short, long)]
    force: bool,
    /// Stop the services first
    #[arg(short, long)]
    stop: bool,
    /// Remove anonymous volumes (always done)
    #[arg(short = 'v', long)]
    volumes: bool,
    /// Print more details
    // Uses the id of the global option, because `-v` has another meaning here.
    #[arg(id = "verbose", long = "verbose", help_heading = "Global options")]
    _verbose: bool,
    #[command(flatten)]
    chosen: ServiceArgs,
}

/// Parses a number of seconds.
pub(crate) fn parse_grace(text: &str) -> Result<u32, String> {
    let time = args::duration(text)?;
    u32::try_from(time.as_secs()).map_err(|_| format!("`{text}` is too long"))
}

pub(crate) async fn start(
    args: StartArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let chosen = ServiceArgs { until_ready: args.wait, ..args.chosen };
    let mut change = Change::begin(global.merge(args.project), &chosen, context).await?;
    let detail = context.client().app(&change.revision.app).await?;
    let stopped = manually_stopped(&detail);
    for (name, deployment) in change.selected() {
        let was_held = deployment.held.take().is_some();
        if !was_held && stopped.contains(name) {
            request_action(
                deployment,
                ContainerAction::Restart { timeout: None, only_stopped: true },
            );
            continue;
        }
        // Docker Compose starts every container that is not running. Here, `start` without names must not repeat a
        // migration.
        if !was_held && !chosen.services.is_empty() && has_ended(&detail, name) {
            request_action(deployment, ContainerAction::restart(None));
        }
    }
    change.submit("start", "started", chosen, context).await
}

/// Returns the services with containers that a person has stopped with Docker.
pub(crate) fn manually_stopped(detail: &AppDetail) -> BTreeSet<ServiceName> {
    let stopped = detail.replicas.iter().filter(|one| one.past.stopped_by_hand);
    stopped.map(|one| one.replica.service.clone()).collect()
}

/// Returns true if all replicas of a service have ended.
fn has_ended(detail: &AppDetail, service: &ServiceName) -> bool {
    let mut mine = detail.replicas.iter().filter(|one| one.replica.service == *service).peekable();
    let ended = |phase| matches!(phase, Some(Phase::Completed | Phase::Failed));
    mine.peek().is_some() && mine.all(|one| ended(one.phase))
}

pub(crate) async fn stop(
    args: StopArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let project = global.merge(args.project);
    let found = existing(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    change.hold(Held::Stopped, args.timeout);
    change.submit("stop", "stopped", args.chosen, context).await
}

pub(crate) async fn restart(
    args: RestartArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let project = global.merge(args.project);
    let found = required(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    if !args.no_deps {
        change.names = edits::with_followers(&change.revision, change.names);
    }
    for (_, deployment) in change.selected() {
        if deployment.held.take().is_none() {
            request_action(deployment, ContainerAction::restart(args.timeout));
        }
    }
    change.submit("restart", "restarted", args.chosen, context).await
}

pub(crate) async fn kill(
    args: KillArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let name = args.signal.to_ascii_uppercase();
    let kills = ["9", "KILL", "SIGKILL"].contains(&name.as_str());
    let signal = signal(&args.signal);
    if !kills && signal.is_none() {
        let message = format!("`{}` is not a signal that a program can receive", args.signal);
        return Err(CliError::user(message).hint("use a name such as `SIGHUP`, or `muster pause`"));
    }
    let project = global.merge(args.project);
    let found = existing(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    match signal.filter(|_| !kills) {
        None => change.hold(Held::Killed, None),
        Some(signal) => {
            for (_, deployment) in change.selected() {
                if deployment.held.is_none() {
                    request_action(deployment, ContainerAction::Signal(signal.clone()));
                }
            }
        }
    }
    let done = if kills { "killed" } else { "signalled" };
    change.submit("kill", done, args.chosen, context).await
}

pub(crate) async fn pause(
    args: PauseArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let project = global.merge(args.project);
    let found = required(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    change.hold(Held::Paused, None);
    change.submit("pause", "paused", args.chosen, context).await
}

pub(crate) async fn unpause(
    args: UnpauseArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let project = global.merge(args.project);
    let found = required(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    for (_, deployment) in change.selected() {
        deployment.held = deployment.held.filter(|hold| hold.state != Held::Paused);
    }
    change.submit("unpause", "continued", args.chosen, context).await
}

pub(crate) async fn rm(
    args: RmArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let project = global.merge(args.project);
    let found = existing(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    if !args.stop {
        let revision = &change.revision;
        let is_stopped =
            |name: &ServiceName| revision.hold(name).is_some_and(|hold| hold.state.is_stopped());
        change.names.retain(is_stopped);
        if change.names.is_empty() {
            context.printer.say("no stopped services; add `--stop` to stop and remove them");
            return Ok(Outcome::Done);
        }
    }
    change.remove(None);
    change.submit("rm", "removed", args.chosen, context).await
}

fn request_action(deployment: &mut Deployment, action: ContainerAction) {
    deployment.request = Some(ContainerRequest { number: 0, action });
}
