//! `muster rollback`.

use std::time::Duration;

use crate::args::ProjectArgs;
use crate::deploy::submit::{self, Wait, apply};
use crate::deploy::{load, snapshot};
use crate::errors::{CliResult, Outcome};
use crate::{Context, args};
use muster_api::{SubmitRequest, edits};
use muster_model::SealedRevision;

const PREVIOUS: &str = "previous";
/// Start of the command in the revision of a rollback.
const COMMAND: &str = "rollback to";

/// Restore an older revision of an app
///
/// Shows the changes, applies them, and waits until all replicas are running, as `up --wait` does.
/// The default is the previous revision, except for those that were rolled back automatically. Data
/// stays as it is, unless you pass `--with-data`.
#[derive(Debug, clap::Args)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Number in `muster history`, or the start of its id
    #[arg(value_name = "REV", default_value = PREVIOUS, hide_default_value = true)]
    revision: String,
    /// Also put back the local copy that `up --snapshot` made, and keep the newer data as another one. Without REV, uses
    /// the newest such copy
    #[arg(long)]
    with_data: bool,
    /// Do not ask before data is replaced
    #[arg(short = 'y', long)]
    yes: bool,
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
    let (old, data) = match args.with_data {
        true if args.revision == PREVIOUS => {
            let (sequence, data) = snapshot::find(&app, None, &client).await?;
            (client.revision_at(&app, &sequence.to_string()).await?, Some(data))
        }
        true => {
            let old = client.revision_at(&app, &args.revision).await?;
            let (_, data) = snapshot::find(&app, Some(old.id()), &client).await?;
            (old, Some(data))
        }
        false => (client.revision_at(&app, &args.revision).await?, None),
    };
    let with_data = if args.with_data { " with data" } else { "" };
    let command = format!("{COMMAND} {}{with_data}", old.sequence);
    let mut revision = load::with_origin(load::edit_revision(&old)?, &command);
    edits::start_all(&mut revision);
    let revision = revision.into();
    let preview = client.plan(&revision, true).await?;
    if data.is_none() && snapshot::find(&app, Some(old.id()), &client).await.is_ok() {
        context.printer.warn(&format!(
            "the data stays as it is; to restore its local copy too, run `muster rollback --with-data {}`",
            old.sequence
        ));
    }
    if args.revision == PREVIOUS
        && !args.with_data
        && undoes_rollback(&client.revision(&app).await?, &old)
    {
        context.printer.warn(&format!(
            "this returns to revision {}, which the last rollback replaced; to go further back, give a number from \
             `muster history`",
            old.sequence
        ));
    }
    if args.dry_run {
        context.printer.say(&format!("would roll back app `{app}` to revision {}", old.sequence));
        submit::print_plan(&preview, context)?;
        data.inspect(|data| snapshot::show_restore(data, context));
        return Ok(Outcome::Done);
    }
    context.printer.say(&format!("rolling back app `{app}` to revision {}", old.sequence));
    submit::show_plan(&preview, context)?;
    let mut request = SubmitRequest::new(revision, preview.from, command).retrying();
    if let Some(data) = &data {
        request.snapshot = Some(snapshot::confirm_restore(data, args.yes, context).await?);
    }
    let wait = Wait::from_flags(args.detach, args.timeout);
    let applied = apply(context, &client, request, wait).await?;
    if args.detach {
        context.printer.say(&crate::deploy::failures::status_hint(&app));
    }
    submit::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}

/// Returns true if the current revision is a rollback from `old`.
fn undoes_rollback(current: &SealedRevision, old: &SealedRevision) -> bool {
    current.origin.command.starts_with(COMMAND) && current.sequence == old.sequence + 1
}
