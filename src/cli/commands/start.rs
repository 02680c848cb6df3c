//! `muster start`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{Change, ServiceArgs, request_action};
use crate::errors::CliResult;
use muster_api::AppDetail;
use muster_api::edits::{self, manually_stopped};
use muster_model::{ContainerAction, Phase, ServiceName};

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

pub(crate) async fn run(args: StartArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let chosen = ServiceArgs { until_ready: args.wait, ..args.chosen };
    let mut change = Change::begin(global.merge(args.project), &chosen, context).await?;
    let detail = context.client().app(&change.revision.app).await?;
    let stopped = manually_stopped(&detail);
    for (name, deployment) in change.selected() {
        let starts = edits::start(deployment, stopped.contains(name));
        // Docker Compose starts every container that is not running. Here, `start` without names must not repeat a
        // migration.
        if !starts && !chosen.services.is_empty() && has_ended(&detail, name) {
            request_action(deployment, ContainerAction::restart(None));
        }
    }
    change.submit("start", "started", chosen, context).await
}

/// Returns true if all replicas of a service have ended.
fn has_ended(detail: &AppDetail, service: &ServiceName) -> bool {
    let mut replicas =
        detail.replicas.iter().filter(|replica| replica.replica.service == *service).peekable();
    let has_ended = |phase| matches!(phase, Some(Phase::Completed | Phase::Failed));
    replicas.peek().is_some() && replicas.all(|replica| has_ended(replica.phase))
}
