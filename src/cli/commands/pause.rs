//! `muster pause`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{ServiceArgs, required};
use crate::errors::{CliResult, Outcome};
use muster_model::Held;

/// Pause the processes of services
#[derive(Debug, clap::Args)]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    chosen: ServiceArgs,
}

pub(crate) async fn run(args: PauseArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let project = global.merge(args.project);
    let found = required(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    change.hold(Held::Paused, None);
    change.submit("pause", "paused", args.chosen, context).await
}
