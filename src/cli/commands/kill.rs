//! `muster kill`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{ServiceArgs, existing, request_action};
use crate::errors::{CliError, CliResult, Outcome};
use muster_model::{ContainerAction, Held, signal};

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

pub(crate) async fn run(args: KillArgs, global: ProjectArgs, context: &Context) -> CliResult {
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
