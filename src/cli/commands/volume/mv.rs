//! `muster volume mv`.

use std::time::{Duration, Instant};

use crate::args::ProjectArgs;
use crate::deploy::follow::Until;
use crate::deploy::submit::{self, ApplyOutput, apply_until};
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show;
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{MoveVolume, VolumeCopied};
use muster_model::AppName;
use muster_volume_tasks::moves::VolumeMove;
use muster_volume_tasks::{Api, preview_move};

/// Move a volume or folder and the services that mount it to another host
///
/// A volume that belongs to one replica, such as `data-2`, moves with that replica.
///
/// The services keep running while most of the data is copied. They are then stopped, the remaining
/// changes are copied, and they start on the new host. A local copy stays on the old host. To cancel a
/// move, press Ctrl-C before the services stop, or move the volume back afterwards.
#[derive(Debug, clap::Args)]
pub(crate) struct MoveArgs {
    /// Replace an unused copy of the volume on the new host, which becomes a local copy for 7 days
    #[arg(long)]
    pub(crate) replace: bool,
    /// Only show what would move
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Maximum time to wait until the services run on the new host
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = args::duration)]
    pub(crate) timeout: Duration,
    /// Name or path, as `muster volume ls` shows it
    #[arg(value_parser = super::data_name)]
    pub(crate) volume: String,
    /// Name or id of the new host
    pub(crate) host: String,
}

pub(super) async fn run(args: MoveArgs, project: &ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let args = MoveArgs { volume: super::resolve(args.volume, project, context).await?, ..args };
    if args.dry_run {
        return preview(args, context).await;
    }
    let (app, applied) = move_volume(&args, &context.client(), context).await?;
    submit::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}

async fn preview(MoveArgs { volume, host, .. }: MoveArgs, context: &Context) -> CliResult {
    let request = MoveVolume { volume, host };
    let preview = preview_move(Api::Client(&context.client()), &request).await?;
    if context.json {
        return context.finish_with_json(&preview);
    }
    let (names, from) = (show::quoted_list(&preview.scope.volumes), &preview.scope.from);
    submit::show_changes(&preview.plan.changes, context);
    context
        .printer
        .prose(&format!("{names} would move from host `{from}` to `{}`", request.host))?;
    Ok(Outcome::Done)
}

/// Moves a volume and the services that mount it. Returns their app and its update.
///
/// # Errors
///
/// If the volume or a service cannot move, or the services do not run on the new host in time.
pub(crate) async fn move_volume(
    args: &MoveArgs,
    client: &Client,
    context: &Context,
) -> Result<(AppName, ApplyOutput), CliError> {
    let printer = &context.printer;
    let mut moving = VolumeMove::find(Api::Client(client), &args.volume, &args.host).await?;
    let app = moving.revision.app.clone();
    moving.warnings().iter().for_each(|warning| printer.warn(warning));
    printer.say(&moving.describe_copy());
    let report = |VolumeCopied { size, sent }, time| {
        let [sent, size] = [sent, size].map(show::decimal_bytes);
        printer.say(&format!("copied {sent} of {size} in {}", show::elapsed(time)));
    };
    context.set_interrupt_hint(format!(
        "the services stay where they are; host `{}` keeps its partial copy until `muster volume prune`",
        moving.to.name
    ));
    moving.copy(args.replace, report).await?;
    let (request, preview) = moving.order().await?;
    submit::show_plan(&preview, context)?;
    let deadline = Instant::now() + args.timeout;
    let applied = apply_until(context, client, request, Some((Until::Settled, args.timeout))).await;
    if applied.is_err()
        && let Some(outcome) = moving.describe_outcome().await
    {
        printer.warn(&outcome);
    }
    let applied = applied?;
    // Without a running service, there was nothing else to wait for.
    moving.await_arrival(deadline).await?;
    let names = moving.names();
    for other in moving.apps.iter().filter(|other| **other != app && moving.changes_host()) {
        let arrived = names.iter().map(|name| (name, &moving.to.name));
        WaitArgs::for_at_most(args.timeout)
            .until_running(other, arrived, Some(&moving.from.name), context)
            .await?;
    }
    if let Some(message) = moving.old_copy().await? {
        printer.say(&message);
    }
    Ok((app, applied))
}
