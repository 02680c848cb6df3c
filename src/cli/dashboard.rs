//! `muster dashboard`.

use super::Context;
use super::errors::{CliError, Outcome};

/// Open the dashboard in a browser
#[derive(Debug, clap::Args)]
pub(super) struct DashboardArgs {}

pub(super) async fn run(_: DashboardArgs, _: &Context) -> Result<Outcome, CliError> {
    Err(CliError::user("not available yet"))
}
