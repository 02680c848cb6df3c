//! `muster version`.

use std::time::Duration;

use serde::Serialize;

use crate::Context;
use crate::compose_cli::drop_in::{self, Dialect};
use crate::errors::{CliResult, Outcome};
use muster_api::client::{Client, ClientError};
use muster_runtime::version::Version;

/// Maximum time to wait for the versions of the agents. People run this command when something hangs.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Print the version and commit of this binary, and of each agent
///
/// Agents are listed if one responds. Without one, the command still succeeds.
#[derive(Debug, clap::Args)]
pub(crate) struct VersionArgs {
    /// Print only the version number of this binary
    #[arg(long)]
    short: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "pretty",
          value_parser = ["pretty", "json"])]
    format: String,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct Versions {
    #[serde(flatten)]
    own: Version,
    agents: Vec<AgentVersion>,
}

#[derive(Debug, Serialize)]
struct AgentVersion {
    host: String,
    #[serde(flatten)]
    build: Version,
}

pub(crate) async fn run(args: VersionArgs, context: &Context) -> CliResult {
    let (printer, own) = (&context.printer, Version::own());
    let is_json = context.json || args.format == "json";
    match (context.dialect, args.short && !context.json, is_json) {
        (Dialect::Compose, true, _) => printer.data(drop_in::VERSION)?,
        (Dialect::Compose, false, true) => {
            printer.json(&serde_json::json!({ "version": drop_in::VERSION }))?;
        }
        (Dialect::Compose, false, false) => {
            printer.data(&format!("{} v{}", drop_in::VERSION_TITLE, drop_in::VERSION))?;
        }
        (Dialect::Muster, true, _) => printer.data(&own.version)?,
        (Dialect::Muster, false, true) => {
            printer.json(&Versions { own, agents: agents(context).await })?;
        }
        (Dialect::Muster, false, false) => {
            printer.data(&format!("muster {own}"))?;
            for AgentVersion { host, build } in agents(context).await {
                printer.data(&crate::ui::printer::line(&format!("agent on {host}: {build}")))?;
            }
        }
    }
    Ok(Outcome::Done)
}

/// Returns the agents of the cluster, or none if they cannot be listed.
async fn agents(context: &Context) -> Vec<AgentVersion> {
    let reason = match tokio::time::timeout(QUERY_TIMEOUT, list(&context.client())).await {
        Ok(Ok(agents)) => return agents,
        // This is normal on a laptop, and without `sudo`.
        Ok(Err(error @ (ClientError::NoAgent { .. } | ClientError::Denied { .. }))) => {
            context.printer.detail(&error.to_string());
            return Vec::new();
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response within {} s", QUERY_TIMEOUT.as_secs()),
    };
    context.printer.warn(&format!("cannot list the agents: {reason}"));
    Vec::new()
}

async fn list(client: &Client) -> Result<Vec<AgentVersion>, ClientError> {
    let status = client.status().await?;
    if status.cluster.is_none() {
        return Ok(vec![AgentVersion { build: status.build(), host: status.name }]);
    }
    let nodes = client.nodes().await?.into_iter();
    Ok(nodes.map(|node| AgentVersion { build: node.build(), host: node.name }).collect())
}
