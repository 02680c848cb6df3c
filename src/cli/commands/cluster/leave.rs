//! `muster cluster leave`.

use crate::Context;
use crate::errors::{CliResult, Outcome};
use muster_api::LeaveRequest;

/// Delete this host's cluster so that it can join another one
///
/// This is for a host that is alone in its cluster. Remove other hosts with `muster host forget`. The
/// cluster's configs, secrets, operators and history are deleted; volumes and images are kept.
#[derive(Debug, clap::Args)]
pub(crate) struct LeaveArgs {
    /// Also remove the containers of apps that are still running
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(args: LeaveArgs, context: &Context) -> CliResult {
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
