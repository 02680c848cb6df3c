//! `muster volume promote`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::commands::backup::with_progress;
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliResult, Outcome};
use crate::ui::{show, terminal};
use muster_api::PromoteVolume;

/// Fail over to the standby copy of a volume, or recover data that was set aside
///
/// If the host or the disk of a volume has failed, its services start on the host with the standby copy. Changes since
/// the last update of the copy are only on the failed disk. If that returns, its volume is kept under another name.
///
/// Given the name of data that was set aside, such as `shop_data.old-20260621-143000`, it stops the services, puts
/// that data back into its volume, and starts them again. The replaced data is set aside for 7 days.
#[derive(Debug, clap::Args)]
pub(super) struct PromoteArgs {
    /// Only show what would be lost
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
    /// Name or path, as `muster volume ls` shows it
    #[arg(value_parser = super::data_name)]
    volume: String,
    /// Host with the copy [default: the one with the newest copy]
    host: Option<String>,
}

pub(super) async fn run(args: PromoteArgs, project: &ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let volume = super::resolve(args.volume, project, context).await?;
    let preview = PromoteVolume { volume, host: args.host, dry_run: true };
    let found = client.promote_volume(&preview).await?;
    if args.dry_run && context.json {
        return context.finish_with_json(&found);
    }
    let names = show::quoted_list(&found.volumes);
    let is_standby = found.volumes.contains(&found.volume);
    let (time, age) = (show::time(found.copied), show::age(found.age_seconds));
    let data = match is_standby {
        true => format!("the copy from {time}, which is {age} old"),
        false => format!("the data that host `{}` set aside at {time}", found.from),
    };
    let message = format!("{names} will continue on host `{}` with {data}", found.host);
    if args.dry_run {
        context.printer.data(&message)?;
        return Ok(Outcome::Done);
    }
    context.printer.say(&message);
    let from = &found.from;
    context.printer.say(&match is_standby {
        true => format!(
            "later changes are only on host `{from}`; make sure that it is off, or cut off from all clients"
        ),
        false => "its current data will be set aside for 7 days".to_owned(),
    });
    terminal::confirm(args.yes, &context.printer).await?;
    context.set_interrupt_hint(match is_standby {
        true => "the volume may already be active on the other host; run `muster ps`",
        false => "the recovery is still running; `muster volume ls` shows its result",
    });
    // Exactly what was shown, even if another copy is newer by now.
    let host = Some(if is_standby { found.host } else { found.from });
    let request = PromoteVolume { dry_run: false, host, ..preview };
    let promoted = match is_standby {
        true => client.promote_volume(&request).await?,
        // It may have to wait for a backup.
        false => with_progress(context, client.promote_volume(&request)).await?,
    };
    context.print_if_json(&promoted)?;
    let (app, host) = (&promoted.app, &promoted.host);
    context.printer.say(&format!("the volume is now active on host `{host}`"));
    let volumes = promoted.volumes.iter().map(|volume| (volume, host));
    let from = is_standby.then_some(promoted.from.as_str());
    args.wait.until_running(app, volumes, from, context).await?;
    Ok(Outcome::Done)
}
