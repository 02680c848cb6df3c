//! `muster pause`.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::args::{ProjectArgs, ProjectArgsLong};
use crate::deploy::lifecycle::{
    Change, ServiceArgs, existing, manually_stopped, parse_grace, request_action, required,
};
use crate::errors::{CliError, Outcome};
use crate::{Context, args};
use muster_api::{AppDetail, edits};
use muster_model::{
    ContainerAction, ContainerRequest, Deployment, Held, Phase, ServiceName, signal,
};

/// Pause the processes of services
#[derive(Debug, clap::Args)]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    chosen: ServiceArgs,
}

pub(crate) async fn run(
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
