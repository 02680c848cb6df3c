//! `muster host forget`.

use crate::Context;
use crate::deploy::stored::report_copies;
use crate::deploy::submit::show_changes;
use crate::errors::{CliResult, Outcome};
use crate::ui::terminal;
use muster_api::RemoveRequest;

/// Give up a host that has failed for good
///
/// To retire a machine that still works, use `muster host rm`.
///
/// Shows the plan and asks first. The replicas start elsewhere. With `--force`, data with a standby copy fails over to
/// it, and other data is given up. If the host comes back, it deletes its containers and keeps its volumes.
#[derive(Debug, clap::Args)]
pub(crate) struct ForgetArgs {
    /// Name or id of the host, as `muster host ls` shows it
    host: String,
    /// Remove it even if it is alive, or has data
    #[arg(long)]
    force: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
}

impl ForgetArgs {
    /// Returns the arguments with `--yes`.
    pub(crate) fn confirmed(self) -> Self {
        Self { yes: true, ..self }
    }
}

pub(crate) async fn run(args: ForgetArgs, context: &Context) -> CliResult {
    let ForgetArgs { host, force, dry_run, yes } = args;
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let preview = RemoveRequest { host, force, dry_run: true };
    let planned = client.remove_node(&preview).await?;
    show_changes(&planned.changes, context);
    let done = if dry_run {
        planned
    } else {
        if !yes {
            let name = &planned.name;
            context
                .printer
                .say(&format!("host `{name}` will be removed, with any data that only it has"));
        }
        terminal::confirm(yes, &context.printer).await?;
        context.set_interrupt_hint("it may have been removed; check with `muster host ls`");
        // Uses the id, because another host could get the name in the meantime.
        let host = planned.id.to_string();
        client.remove_node(&RemoveRequest { host, force, dry_run: false }).await?
    };
    context.print_if_json(&done)?;
    let name = &done.name;
    if !done.removed {
        context.printer.say(&format!("host `{name}` would be removed; nothing was changed"));
        return Ok(Outcome::Done);
    }
    context.printer.say(&format!("removed host `{name}`"));
    context.printer.say(
        "if someone may have copied its keys, run `muster cluster ca rotate` to invalidate them",
    );
    report_copies(done.stored, done.alive, context);
    Ok(Outcome::Done)
}
