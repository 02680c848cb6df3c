//! Shared by `muster start`, `stop`, `restart`, `kill`, `pause`, `unpause` and `rm`, which control the containers of
//! services without changing the services' specs.

mod change;
mod existing;

use std::time::Duration;

pub(crate) use self::change::Change;
pub(crate) use self::existing::{existing, required};
use crate::args;
use crate::flags::dry_run::DryRun;
use muster_model::{ContainerAction, ContainerRequest, Deployment};

/// Arguments of all these commands.
#[derive(Debug, clap::Args)]
pub(crate) struct ServiceArgs {
    /// Do not wait until the change is complete
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    pub(crate) wait_timeout: Duration,
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
    /// Whether to wait until the replicas are ready, even in a command of Docker Compose.
    #[arg(skip)]
    pub(crate) until_ready: bool,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

/// Parses a number of seconds.
pub(crate) fn parse_grace(text: &str) -> Result<u32, String> {
    let time = args::duration(text)?;
    u32::try_from(time.as_secs()).map_err(|_| format!("`{text}` is too long"))
}

pub(crate) fn request_action(deployment: &mut Deployment, action: ContainerAction) {
    deployment.request = Some(ContainerRequest { number: 0, action });
}
