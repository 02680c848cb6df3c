//! `muster project`.

use super::Context;
use super::errors::{CliError, Outcome};

/// Manage members and limits of projects
#[derive(Debug, clap::Args)]
pub(super) struct ProjectArgs {}

pub(super) async fn run(_: ProjectArgs, _: &Context) -> Result<Outcome, CliError> {
    Err(CliError::user("not available yet"))
}
