//! `muster create`.

use std::time::Duration;

use super::up::{self, CommonArgs};
use crate::Context;
use crate::args::{self, ProjectArgs};
use crate::errors::CliResult;
use crate::flags::dry_run::DryRun;

/// Prepare the services of a Compose file without starting them
///
/// Builds images and chooses hosts. `muster start` then creates and starts the containers. Unchanged services that are
/// already running continue.
#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    what: CommonArgs,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: CreateArgs, global: ProjectArgs, context: &Context) -> CliResult {
    up::without_starting(args.what, args.timeout, args.dry_run.is_set(), global, context).await
}
