//! `muster volume promote`.

use crate::api::PromoteVolume;
use crate::cli::errors::{CliError, Outcome};
use crate::cli::users::WaitArgs;
use crate::cli::{Context, show, terminal};

/// Continue with the standby copy of a volume whose host has failed
///
/// The services that use the volume start on the host with the copy. What they have changed since the time of the copy
/// is only on the failed host. If that host returns, its volume is kept under another name.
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
    /// Name, as `muster volume ls` shows it
    volume: String,
    /// Host with the copy [default: the one with the newest copy]
    host: Option<String>,
}

pub(super) async fn run(args: PromoteArgs, context: &Context) -> Result<Outcome, CliError> {
    context.if_interrupted("nothing was changed");
    let client = context.client();
    let look = PromoteVolume { volume: args.volume, host: args.host, dry_run: true };
    let found = client.promote_volume(&look).await?;
    if args.dry_run && context.json {
        context.printer.json(&found)?;
        return Ok(Outcome::Done);
    }
    let names: Vec<String> = found.volumes.iter().map(|name| format!("`{name}`")).collect();
    let words = format!(
        "{} will continue on host `{}` with the copy from {}, which is {} old",
        names.join(", "),
        found.host,
        show::time(found.copied),
        show::age(found.age_seconds)
    );
    if args.dry_run {
        context.printer.data(&words)?;
        return Ok(Outcome::Done);
    }
    context.printer.say(&words);
    let from = &found.from;
    context.printer.say(&format!(
        "later changes are only on host `{from}`; make sure that it is off, or cut off from all clients"
    ));
    terminal::confirm(args.yes, &context.printer).await?;
    context.if_interrupted("the volume may already continue on the other host; run `muster ps`");
    // Exactly what was shown, even if another copy is newer by now.
    let request = PromoteVolume { dry_run: false, host: Some(found.host), ..look };
    let promoted = client.promote_volume(&request).await?;
    if context.json {
        context.printer.json(&promoted)?;
    }
    let (app, host) = (&promoted.app, &promoted.host);
    context.printer.say(&format!("starting the services on host `{host}`"));
    let volumes = promoted.volumes.iter().map(|volume| (volume, host));
    args.wait.until_running(app, volumes, Some(&promoted.from), context).await?;
    Ok(Outcome::Done)
}
