//! Replaces `muster agent` on macOS and Windows.

use crate::Context;
use crate::errors::{CliError, CliResult};

/// Run a host's agent (only on Linux)
#[derive(Debug, clap::Args)]
pub(crate) struct AgentArgs {
    #[arg(hide = true, allow_hyphen_values = true)]
    _ignored: Vec<String>,
}

impl AgentArgs {
    pub(crate) fn is_daemon(&self) -> bool {
        false
    }
}

/// There is no agent to enter.
#[derive(Debug, Clone, Copy)]
pub struct AgentEntry;

pub(crate) async fn run(_: AgentArgs, _: AgentEntry, _: &Context) -> CliResult {
    Err(CliError::host_only())
}
