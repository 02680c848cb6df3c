//! Restores one file or folder in a volume of a running app.

use super::{Options, plan};
use crate::Context;
use crate::commands::backup::lookup::{browse, only_volume};
use crate::commands::backup::with_progress;
use crate::errors::{CliResult, Outcome};
use crate::ui::{show, terminal};
use muster_api::{FilesRestored, RestoreFiles, RestoreVolumes, VolumeContent};
use muster_model::AppName;

/// `preview` selects the volume and its snapshot.
pub(super) async fn run(
    preview: &RestoreVolumes,
    path: String,
    options: &Options,
    context: &Context,
) -> CliResult {
    let client = context.client();
    let planned = client.restore_volumes(preview).await?;
    let volume = only_volume(&planned, preview.volume.as_deref().unwrap_or_default())?;
    if options.dry_run && context.json {
        context.printer.json(&planned)?;
    } else {
        plan::print_volumes(&planned, options.dry_run, context)?;
    }
    plan::check(&planned.problems, options.force, context)?;
    let found = browse(volume.snapshot.clone(), path, None, &client).await?;
    let (path, name) = (&found.path, plan::name(volume));
    let what = match found.content {
        VolumeContent::File { size, .. } => {
            format!("file `{path}` ({})", show::decimal_bytes(size))
        }
        VolumeContent::Folder { .. } => format!("folder `{path}`"),
    };
    context.printer.say(&format!("only the {what} is restored"));
    if options.dry_run {
        return Ok(Outcome::Done);
    }
    context.printer.say(&format!("the services that use `{name}` will stop briefly"));
    context
        .printer
        .say("what is at this path now will be replaced, and kept as a local copy for 7 days");
    terminal::confirm(options.yes, &context.printer).await?;
    context
        .set_interrupt_hint("the restore is still running; `muster backup ls` shows its progress");
    let request = RestoreFiles { app: AppName::new(&preview.app), at: found.location() };
    let restored = with_progress(context, client.restore_files(&request)).await?;
    context.print_if_json(&restored)?;
    let FilesRestored { volume, host, set_aside } = &restored;
    context.printer.say(&format!("restored `{path}` in `{name}` on `{host}`"));
    if let Some(set_aside) = set_aside {
        context.printer.say(&format!("what it replaced is in the local copy `{set_aside}`"));
    }
    options.wait.until_all_running(&request.app, &[(volume, host)], context).await?;
    Ok(Outcome::Done)
}
