//! `muster rollback`.

use std::time::Duration;

use super::apply::{self, Wait, apply};
use super::args::ProjectArgs;
use super::errors::{CliError, Outcome};
use super::{Context, args, project};
use muster_api::{SubmitRequest, edits};

/// Restore an older revision of an app
///
/// Shows the changes, applies them, and waits until all replicas are running, as `up --wait` does.
/// The default is the previous revision, except for those that were rolled back automatically. Data in
/// volumes is not restored.
#[derive(Debug, clap::Args)]
pub(super) struct RollbackArgs {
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

pub(super) async fn run(
    args: RollbackArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    context.set_interrupt_hint("nothing was changed");
    let app = project::app_name(&global.merge(args.project))?;
    let client = context.client();
    let old = client.revision_at(&app, &args.revision).await?;
    let command = format!("rollback to {}", old.sequence);
    let mut revision = project::with_origin(project::edit_revision(&old)?, &command);
    edits::start_all(&mut revision);
    let revision = revision.into();
    let preview = client.plan(&revision, true).await?;
    if args.dry_run {
        return apply::print_plan(&preview, context).map(|_| Outcome::Done);
    }
    context.printer.say(&format!("rolling back app `{app}` to revision {}", old.sequence));
    apply::show_plan(&preview, context)?;
    let request = SubmitRequest::new(revision, preview.from, command).retrying();
    let wait = Wait::from_flags(args.detach, args.timeout);
    let applied = apply(context, &client, request, wait).await?;
    if args.detach {
        context.printer.say(&super::follow::status_hint(&app));
    }
    apply::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}
