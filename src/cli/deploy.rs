//! `muster deploy`.

use super::Context;
use super::errors::{CliError, Outcome};

/// Keep an app at a Git branch
#[derive(Debug, clap::Args)]
pub(super) struct DeployArgs {}

pub(super) async fn run(_: DeployArgs, _: &Context) -> Result<Outcome, CliError> {
    Err(CliError::user("not available yet"))
}
