//! `muster volume forget`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::{printer, show, terminal};
use muster_api::{DataForgotten, ForgetData, MissingData};

/// Give up data that is missing, so that its services can start without it
///
/// Services wait while a volume or folder that they have used is not on its disk, because the disk may only be late. After
/// this command, they start with whatever is in its place now, which is usually nothing. No file is deleted, and a standby
/// copy becomes a local copy for 7 days. A failover that is blocked by missing files goes ahead with the remaining ones.
#[derive(Debug, clap::Args)]
pub(super) struct ForgetArgs {
    /// Only on this host
    #[arg(long)]
    host: Option<String>,
    /// Only show what is missing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    /// Names or paths, as `muster ps` shows them. A path includes everything below it
    #[arg(value_name = "VOLUME", required = true, value_parser = super::data_name)]
    volumes: Vec<String>,
}

pub(super) async fn run(args: ForgetArgs, project: &ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let (client, mut names) = (context.client(), Vec::new());
    for volume in args.volumes {
        names.push(super::resolve(volume, project, context).await?);
    }
    let preview = ForgetData { names, host: args.host, dry_run: true };
    let plan = client.forget_data(&preview).await?;
    warn_unresponsive(&context.printer, &plan.silent);
    if let Some(name) = first_unlisted(&preview.names, &plan) {
        return Err(CliError::user(format!("no host is missing `{name}`"))
            .hint("run `muster doctor` to see what is missing"));
    }
    if args.dry_run && context.json {
        return context.finish_with_json(&plan);
    }
    for MissingData { host, name, reason } in &plan.data {
        let line = printer::line(&format!("{host}: `{name}` {reason}"));
        match args.dry_run {
            true => context.printer.prose(&line)?,
            false => context.printer.say(&line),
        }
    }
    if args.dry_run {
        return Ok(Outcome::Done);
    }
    context.printer.say("services will start with whatever is there now, which may be nothing");
    terminal::confirm(args.yes, &context.printer).await?;
    context.set_interrupt_hint("the services may already be starting; run `muster ps`");
    // Only what was shown, even if more is missing by now.
    let names = plan.data.into_iter().map(|data| data.name).collect();
    let request = ForgetData { names, dry_run: false, ..preview };
    let done = client.forget_data(&request).await?;
    context.print_if_json(&done)?;
    if let Some(name) = first_unlisted(&request.names, &done) {
        warn_unresponsive(&context.printer, &done.silent);
        return Err(CliError::cluster(format!("`{name}` was not given up"))
            .hint("it may be back; run `muster ps` to check"));
    }
    context.printer.say(&format!("gave up {}", show::quoted_list(&request.names)));
    Ok(Outcome::Done)
}

/// Returns a requested name that covers none of the missing data.
fn first_unlisted<'n>(names: &'n [String], found: &DataForgotten) -> Option<&'n String> {
    let covers =
        |name: &String| found.data.iter().any(|data| muster_model::is_within(&data.name, name));
    names.iter().find(|name| !covers(name))
}
