//! `muster stop`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{ServiceArgs, existing, parse_grace};
use crate::errors::{CliResult, Outcome};
use muster_model::Held;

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

pub(crate) async fn run(args: StopArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let project = global.merge(args.project);
    let found = existing(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    change.hold(Held::Stopped, args.timeout);
    change.submit("stop", "stopped", args.chosen, context).await
}
