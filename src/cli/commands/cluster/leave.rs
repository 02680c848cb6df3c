//! `muster cluster leave`.

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use muster_api::LeaveRequest;
use muster_model::Intent;

/// Delete this host's cluster so that it can join another one
///
/// This is for a host that is alone in its cluster. Remove other hosts with `muster host forget`. The
/// cluster's configs, secrets, people and history are deleted; volumes and images are kept.
#[derive(Debug, clap::Args)]
pub(crate) struct LeaveArgs {
    /// Also remove the containers of apps that are still running
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: LeaveArgs, context: &Context) -> CliResult {
    if args.dry_run.is_set() {
        return preview(args.force, context).await;
    }
    context.set_interrupt_hint("the agent may have left; check with `muster host ls`");
    let left = context.client().leave(&LeaveRequest { force: args.force }).await?;
    context.print_if_json(&left)?;
    for app in &left.apps {
        context
            .printer
            .say(&format!("removed the containers of app `{app}`; its volumes were kept"));
    }
    let message = format!("deleted cluster `{}`; this host can join another one", left.cluster);
    context.printer.say(&message);
    Ok(Outcome::Done)
}

async fn preview(force: bool, context: &Context) -> CliResult {
    let client = context.client();
    if client.nodes().await?.len() > 1 {
        return Err(CliError::user("this cluster has other hosts")
            .hint("to remove this one, run `muster host forget` on another host"));
    }
    let mut apps = client.apps().await?;
    apps.retain(|one| one.intent == Intent::Run);
    if let Some(running) = apps.first().filter(|_| !force) {
        return Err(CliError::user(format!("app `{}` is still running on this host", running.app))
            .hint("run `muster down` first, or use `--force`"));
    }
    let cluster = client.status().await?.cluster.unwrap_or_default();
    let apps = apps.iter().map(|one| format!("remove the containers of app `{}`", one.app));
    dry_run::finish(&Vec::from_iter(apps.chain([format!("delete cluster `{cluster}`")])), context)
}
