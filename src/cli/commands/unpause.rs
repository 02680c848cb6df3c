//! `muster unpause`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{ServiceArgs, required};
use crate::errors::{CliResult, Outcome};
use muster_model::Held;

/// Unpause paused services
#[derive(Debug, clap::Args)]
pub(crate) struct UnpauseArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    chosen: ServiceArgs,
}

pub(crate) async fn run(args: UnpauseArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let project = global.merge(args.project);
    let found = required(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    for (_, deployment) in change.selected() {
        deployment.held = deployment.held.filter(|hold| hold.state != Held::Paused);
    }
    change.submit("unpause", "continued", args.chosen, context).await
}
