//! `muster restart`.

use std::collections::BTreeSet;

use data_encoding::BASE64;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{Change, ServiceArgs, parse_grace, request_action, required};
use crate::errors::{CliResult, Outcome};
use muster_api::{CURRENT_SOURCE, SourceView, edits};
use muster_model::{ContainerAction, relative_to};

/// Restart the containers of services
///
/// The replicas of a service restart one after another, as in an update: each one waits until the previous one is
/// ready. Stopped services are started.
#[derive(Debug, clap::Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Do not restart dependent services with `restart: true`
    #[arg(long)]
    no_deps: bool,
    /// Seconds until a process that does not stop is killed [default: `stop_grace_period`]
    #[arg(short, long, value_name = "SECONDS", value_parser = parse_grace)]
    timeout: Option<u32>,
    #[command(flatten)]
    chosen: ServiceArgs,
}

pub(crate) async fn run(args: RestartArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let project = global.merge(args.project);
    let found = required(&project, &args.chosen.services, context).await?;
    let Some(mut change) = found else { return Ok(Outcome::Done) };
    if !args.no_deps {
        change.names = edits::with_followers(&change.revision, change.names);
    }
    warn_about_edited_files(&mut change, context).await;
    for (_, deployment) in change.selected() {
        if deployment.held.take().is_none() {
            request_action(deployment, ContainerAction::restart(args.timeout));
        }
    }
    change.submit("restart", "restarted", args.chosen, context).await
}

/// Names the mounted files that were edited since the last `up`. With Docker Compose, a restart would read them.
async fn warn_about_edited_files(change: &mut Change, context: &Context) {
    let files = change.selected().flat_map(|(_, it)| &it.container.files);
    let deployed = files.filter(|file| file.mount.is_some()).map(|file| file.content.clone());
    let deployed: BTreeSet<String> = deployed.collect();
    if deployed.is_empty() {
        return;
    }
    // Git apps have no source, and a missing hint must not prevent a restart.
    let stored = context.client().source(&change.revision.app, CURRENT_SOURCE).await;
    let Ok(SourceView { source, .. }) = stored else { return };
    for (path, file) in &source.files {
        let is_mounted = file.access.is_some() && deployed.contains(&file.content);
        let is_edited = || std::fs::read(path).is_ok_and(|now| BASE64.encode(&now) != file.content);
        if is_mounted && is_edited() {
            let name = relative_to(path, &source.directory).unwrap_or(path);
            context.printer.warn(&format!(
                "`./{name}` has changed, but a restart keeps the deployed version; send it with `muster up`"
            ));
        }
    }
}
