//! `muster rollback`.

use std::time::Duration;

use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::deploy::submit::{self, Wait, apply};
use crate::errors::{CliResult, Outcome};
use crate::{Context, args};
use muster_api::{SubmitRequest, edits};

/// Restore an older revision of an app
///
/// Shows the changes, applies them, and waits until all replicas are running, as `up --wait` does.
/// The default is the previous revision, except for those that were rolled back automatically. Data in
/// volumes is not restored.
#[derive(Debug, clap::Args)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Number in `muster history`, or the start of its id
    #[arg(value_name = "REV", default_value = "previous", hide_default_value = true)]
    revision: String,
    /// Do not wait until all replicas are running
    #[arg(short, long)]
    detach: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
}

pub(crate) async fn run(args: RollbackArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    let old = client.revision_at(&app, &args.revision).await?;
    let command = format!("rollback to {}", old.sequence);
    let mut revision = load::with_origin(load::edit_revision(&old)?, &command);
    edits::start_all(&mut revision);
    let revision = revision.into();
    let preview = client.plan(&revision, true).await?;
    if args.dry_run {
        return submit::print_plan(&preview, context).map(|_| Outcome::Done);
    }
    context.printer.say(&format!("rolling back app `{app}` to revision {}", old.sequence));
    submit::show_plan(&preview, context)?;
    let request = SubmitRequest::new(revision, preview.from, command).retrying();
    let wait = Wait::from_flags(args.detach, args.timeout);
    let applied = apply(context, &client, request, wait).await?;
    if args.detach {
        context.printer.say(&crate::deploy::follow::status_hint(&app));
    }
    submit::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}
