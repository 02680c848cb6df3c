//! `muster volume recover`.

use std::collections::BTreeSet;

use super::rm::split_host;
use crate::Context;
use crate::commands::backup::with_progress;
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::{show, terminal};
use muster_api::{PromoteVolume, VolumePromoted};
use muster_logic::volumes::aside;
use muster_model::is_path_name;

/// Put a local copy back into its volume or folder
///
/// muster keeps a local copy of data that it replaces, such as in a restore or a failover. `muster volume ls` lists
/// these copies with their reason. This command stops the services, puts the copy back, and starts them again. The data
/// that it replaces becomes a local copy for 7 days.
#[derive(Debug, clap::Args)]
pub(super) struct RecoverArgs {
    /// Only show what would be replaced
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
    /// Name of the local copy, as `muster volume ls` shows it
    #[arg(value_name = "COPY", value_parser = copy_name)]
    pub(super) volume: String,
    /// Host with the local copy, if several hosts have one of that name
    pub(super) host: Option<String>,
}

/// Like [`super::data_name`], but leaves `HOST:/path` unchanged.
fn copy_name(text: &str) -> std::io::Result<String> {
    match split_host(text) {
        (Some(_), _) => Ok(text.to_owned()),
        (None, _) => super::data_name(text),
    }
}

pub(super) async fn run(args: RecoverArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let name = &args.volume;
    if let (Some(host), volume) = split_host(name) {
        let message = format!("cannot recover `{name}` while it has the name of its original");
        let hint = match is_path_name(volume) {
            true => format!("copy the files that you need from that folder on `{host}`"),
            false => format!(
                "run `muster volume mv --replace {volume} {host}`, which keeps it for 7 days as \
                 `{volume}.old-TIME`, and recover that"
            ),
        };
        return Err(CliError::user(message).hint(hint));
    }
    let Some(found) = find(name, args.host.clone(), context).await? else {
        let message =
            format!("cannot recover `{name}`: the name of a local copy ends in `.old-TIME`");
        return Err(CliError::user(message).hint(format!(
            "choose one from `muster volume ls`, or use a standby copy with `muster volume failover {name}`"
        )));
    };
    recover(&found, &args, context).await
}

/// Previews the recovery of a local copy. Returns `None` if the name is that of something else.
pub(super) async fn find(
    name: &str,
    host: Option<String>,
    context: &Context,
) -> Result<Option<VolumePromoted>, CliError> {
    if aside::split(name).is_none() {
        return Ok(None);
    }
    let preview = PromoteVolume { volume: name.to_owned(), host, dry_run: true };
    let found = context.client().promote_volume(&preview).await?;
    // The same request fails over a volume that is only named like a local copy.
    Ok((!found.volumes.contains(&found.volume)).then_some(found))
}

/// Puts back the local copy that [`find`] has returned.
pub(super) async fn recover(
    found: &VolumePromoted,
    args: &RecoverArgs,
    context: &Context,
) -> CliResult {
    warn_of_siblings(found, context).await?;
    let plan = format!(
        "{} will continue on host `{}` with the local copy that host `{}` made at {}",
        show::volumes_of(&found.app, &found.volumes),
        found.host,
        found.from,
        show::time(found.copied),
    );
    if args.dry_run {
        match context.json {
            true => context.printer.json(found)?,
            false => context.printer.prose(&plan)?,
        }
        return Ok(Outcome::Done);
    }
    context.printer.say(&plan);
    context.printer.say("the current data will be kept as a local copy for 7 days");
    terminal::confirm(args.yes, &context.printer).await?;
    context
        .set_interrupt_hint("the recovery is still running; `muster volume ls` shows its result");
    let (volume, host) = (found.volume.clone(), Some(found.from.clone()));
    let (client, request) = (context.client(), PromoteVolume { volume, host, dry_run: false });
    // The recovery may have to wait for a backup.
    let done = with_progress(context, client.promote_volume(&request)).await?;
    context.print_if_json(&done)?;
    context.printer.say(&format!("the volume is now active on host `{}`", done.host));
    let volumes = Vec::from_iter(done.volumes.iter().map(|volume| (volume, &done.host)));
    args.wait.until_all_running(&done.app, &volumes, context).await?;
    Ok(Outcome::Done)
}

/// Warns about other local copies from the same moment. Recovering only a part leaves the app inconsistent.
async fn warn_of_siblings(found: &VolumePromoted, context: &Context) -> Result<(), CliError> {
    let all = context.client().volumes().await?;
    let views = || all.hosts.iter().flat_map(|host| &host.volumes);
    let is_sibling = |name: &&String| {
        aside::split(name).is_some_and(|(original, at)| {
            at.0 == found.copied
                && !found.volumes.contains(original)
                && views().any(|it| it.volume.name == original && it.apps.contains(&found.app))
        })
    };
    let siblings = BTreeSet::from_iter(views().map(|view| &view.volume.name).filter(is_sibling));
    if !siblings.is_empty() {
        let (app, names) = (&found.app, show::quoted_list(siblings));
        context.printer.warn(&format!(
            "this leaves the other data of `{app}` as it is; to go back with all of it, run `muster stop -p {app}` \
             first, and also recover {names}"
        ));
    }
    Ok(())
}
