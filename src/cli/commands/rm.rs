//! `muster rm`.

use crate::Context;
use crate::args::{ProjectArgs, ProjectArgsLong};
use crate::deploy::lifecycle::{ServiceArgs, existing};
use crate::errors::{CliResult, Outcome};
use muster_model::ServiceName;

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
    /// Accepted for compatibility; anonymous volumes always become local copies for 7 days
    #[arg(short = 'v', long)]
    volumes: bool,
    /// Print more details
    // Uses the id of the global option, because `-v` has another meaning here.
    #[arg(id = "verbose", long = "verbose", help_heading = "Global options")]
    _verbose: bool,
    #[command(flatten)]
    chosen: ServiceArgs,
}

pub(crate) async fn run(args: RmArgs, global: ProjectArgs, context: &Context) -> CliResult {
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
