//! `muster restart`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{ServiceArgs, parse_grace, request_action, required};
use crate::errors::{CliResult, Outcome};
use muster_api::edits;
use muster_model::ContainerAction;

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

pub(crate) async fn run(args: RestartArgs, global: ProjectArgs, context: &Context) -> CliResult {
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
