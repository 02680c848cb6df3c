//! `muster volume`.

mod choose;
mod failover;
mod forget;
pub(crate) mod mv;
mod promote;
mod protect;
mod recover;
mod sync;
mod witness;

use std::collections::BTreeSet;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::{folder_owner, load};
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show::{self, Column};
use crate::ui::{printer, terminal};
use muster_api::{RemoveVolumes, RemovedVolume, VolumeView, VolumesRemoved};
use muster_model::{AppName, clean_path, is_path_name, relative_to};

/// Manage volumes and folders on all hosts
///
/// To list only the volumes of one app, as Docker Compose does, use `muster volumes`.
#[derive(Debug, clap::Args)]
pub(crate) struct VolumeArgs {
    #[command(subcommand)]
    command: VolumeCommand,
}

#[derive(Debug, clap::Subcommand)]
enum VolumeCommand {
    /// List volumes and managed folders with their size, and the apps that need them
    Ls,
    /// Remove volumes that no app needs
    Rm {
        /// Only remove the copy on this host
        #[arg(long)]
        host: Option<String>,
        /// Do not ask for confirmation
        #[arg(short = 'y', long, visible_short_alias = 'f', visible_alias = "force")]
        yes: bool,
        /// Names, as `muster volume ls` shows them
        #[arg(value_name = "VOLUME", required = true, value_parser = data_name)]
        volumes: Vec<String>,
    },
    /// Remove all volumes that no container uses and no app needs
    ///
    /// Folders such as `./data`, and volumes that muster did not create, are kept.
    Prune {
        /// Only show what would be removed
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(short = 'y', long, visible_short_alias = 'f', visible_alias = "force")]
        yes: bool,
    },
    Forget(forget::ForgetArgs),
    Mv(mv::MoveArgs),
    Protect(protect::ProtectArgs),
    /// Add a path outside the project folder, or an external volume, to backups, standby copies and moves
    ///
    /// Volumes and the folders in a project folder are included by default. The choice also applies to later apps. It
    /// does not turn standby copies on: `muster volume protect` does that.
    Include(choose::ChooseArgs),
    /// Leave a path out of backups, standby copies and moves
    ///
    /// Each host then has its own content at that path, and its standby copies are deleted. Excluding a volume turns off
    /// the standby copies for all data of its services.
    Exclude(choose::ChooseArgs),
    Witness(witness::WitnessArgs),
    Failover(failover::FailoverArgs),
    Recover(recover::RecoverArgs),
    /// Same as `muster volume failover`, or as `muster volume recover` for a local copy
    #[command(hide = true, long_about = None)]
    Promote(failover::FailoverArgs),
}

pub(crate) async fn run(args: VolumeArgs, project: ProjectArgs, context: &Context) -> CliResult {
    match args.command {
        VolumeCommand::Ls => ls(context).await,
        VolumeCommand::Rm { host, yes, volumes } => {
            let mut names = Vec::new();
            for volume in volumes {
                names.push(resolve(volume, &project, context).await?);
            }
            let request = RemoveVolumes { names, host, ..RemoveVolumes::default() };
            remove(request, yes, context).await
        }
        VolumeCommand::Prune { dry_run, yes } => {
            let request = RemoveVolumes { unused: true, dry_run, ..RemoveVolumes::default() };
            remove(request, yes, context).await
        }
        VolumeCommand::Forget(args) => forget::run(args, &project, context).await,
        VolumeCommand::Mv(args) => mv::run(args, &project, context).await,
        VolumeCommand::Protect(args) => protect::run(args, context).await,
        VolumeCommand::Include(args) => choose::run(args, true, &project, context).await,
        VolumeCommand::Exclude(args) => choose::run(args, false, &project, context).await,
        VolumeCommand::Witness(args) => witness::run(args, context).await,
        VolumeCommand::Failover(args) => failover::run(args, &project, context).await,
        VolumeCommand::Recover(args) => recover::run(args, &project, context).await,
        VolumeCommand::Promote(args) => promote::run(args, &project, context).await,
    }
}

/// Parses the name of a volume, or a path: anything with a slash, or `.`.
pub(crate) fn data_name(text: &str) -> std::io::Result<String> {
    if !text.contains('/') && !matches!(text, "" | ".") {
        return Ok(text.to_owned());
    }
    // Windows would add a drive to the path of a host.
    let path = if text.starts_with('/') { text.into() } else { std::path::absolute(text)? };
    Ok(clean_path(&path.to_string_lossy()))
}

/// Returns the name of the volume that stands in for a path such as `./data`. Any other result of [`data_name`] stays as
/// it is. If a project is selected, only its volumes count.
async fn resolve(
    name: String,
    project: &ProjectArgs,
    context: &Context,
) -> Result<String, CliError> {
    let here = std::env::current_dir()?;
    let folder = clean_path(&here.to_string_lossy());
    let Some(path) = relative_to(&name, &folder).filter(|_| is_path_name(&name)) else {
        return Ok(name);
    };
    let path = format!("./{path}");
    let all = context.client().volumes().await?;
    let all = || all.hosts.iter().flat_map(|host| &host.volumes);
    if all().any(|view| view.volume.name == name) {
        return Ok(name);
    }
    let mut found: Vec<&VolumeView> =
        all().filter(|it| it.folder.as_ref() == Some(&path)).collect();
    if !found.is_empty()
        && let Some(app) = load::selected_app(project)?
    {
        found.retain(|view| view.volume.app.as_ref() == Some(&app));
        let other = folder_owner::other_project(&app, &here, &context.client()).await?;
        if let Some((other, view)) = other.zip(found.first()) {
            let message = format!("the cluster's `{path}` belongs to the project in `{other}`");
            let name = &view.volume.name;
            return Err(CliError::user(message)
                .hint(format!("run the command there, or name the volume `{name}`")));
        }
    }
    let names = BTreeSet::from_iter(found.iter().map(|view| view.volume.name.clone()));
    if names.len() > 1 {
        return Err(CliError::user(format!("several apps have a folder `{path}`")).hint(format!(
            "run the command in the project folder, or name one of {}",
            show::quoted_list(&names)
        )));
    }
    Ok(names.into_iter().next().unwrap_or(name))
}

async fn ls(context: &Context) -> CliResult {
    let all = context.client().volumes().await?;
    if context.json {
        context.printer.json(&all)?;
    } else {
        let rows: Vec<(&str, &VolumeView)> = all
            .hosts
            .iter()
            .flat_map(|host| host.volumes.iter().map(|volume| (host.host.as_str(), volume)))
            .collect();
        let columns = ["VOLUME", "HOST", "SIZE", "APPS", "STATE"].map(Column::new);
        let row = |(host, view): &(&str, &VolumeView)| {
            vec![
                printer::line(view.folder.as_ref().unwrap_or(&view.volume.name)),
                (*host).to_owned(),
                view.volume.size.map_or_else(|| "-".to_owned(), show::decimal_bytes),
                show::or_dash(&show::list(apps(view))),
                state(view),
            ]
        };
        context.print_list(&rows, |(_, view)| &view.volume.name, &columns, row)?;
        sync::list(&all.databases, context)?;
    }
    warn_unresponsive(&context.printer, &all.silent);
    Ok(Outcome::Done)
}

/// Returns the apps that need a volume. A folder such as `./data` always names its app, as many have one.
fn apps(view: &VolumeView) -> BTreeSet<&AppName> {
    view.apps.iter().chain(view.volume.app.iter().filter(|_| view.folder.is_some())).collect()
}

/// Describes how a volume is used.
fn state(view: &VolumeView) -> String {
    if let Some(description) = &view.about {
        return description.clone();
    }
    match (&view.used_on, view.volume.containers.is_empty(), view.apps.is_empty()) {
        (None, true, true) if view.spare => "kept for a replica that was removed".to_owned(),
        (Some(host), true, _) => format!("old copy; `{host}` has the current one"),
        (_, false, _) => "in use".to_owned(),
        (None, true, false) => "needed".to_owned(),
        (None, true, true) => "unused".to_owned(),
    }
}

async fn remove(request: RemoveVolumes, yes: bool, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let preview = RemoveVolumes { dry_run: true, ..request.clone() };
    let plan = client.remove_volumes(&preview).await?;
    if let Some(kept) = plan.volumes.iter().find(|volume| volume.kept.is_some()) {
        let reason = kept.kept.as_deref().unwrap_or_default();
        let message = format!("`{}` stays on host `{}`: {reason}", kept.volume, kept.host);
        let hint = match is_path_name(&kept.volume) {
            true => "if no service needs it, rename or delete it yourself on that host",
            false => "remove its app first with `muster down`",
        };
        return Err(CliError::user(message).hint(hint));
    }
    if plan.volumes.is_empty() {
        warn_unresponsive(&context.printer, &plan.silent);
        if request.unused {
            context.printer.say("there is nothing to remove");
            return Ok(Outcome::Done);
        }
        let message = format!("no host has volume `{}`", request.names.join("`, `"));
        return Err(CliError::user(message).hint("run `muster volume ls` to see all volumes"));
    }
    if request.dry_run {
        return finish(&plan, context).map(|()| Outcome::Done);
    }
    for volume in &plan.volumes {
        context.printer.say(&line(volume));
    }
    context.printer.say("their data will be deleted");
    terminal::confirm(yes, &context.printer).await?;
    context.set_interrupt_hint("some volumes may have been removed; run `muster volume ls`");
    let removed = client.remove_volumes(&request).await?;
    finish(&removed, context)?;
    match removed.volumes.iter().find(|volume| volume.kept.is_some()) {
        None => Ok(Outcome::Done),
        Some(kept) => {
            let reason = kept.kept.as_deref().unwrap_or_default();
            let message =
                format!("cannot remove `{}` on host `{}`: {reason}", kept.volume, kept.host);
            Err(CliError::user(message))
        }
    }
}

fn line(removed: &RemovedVolume) -> String {
    let size = removed.size.map(|size| format!(" ({})", show::decimal_bytes(size)));
    format!("{}: {}{}", removed.host, printer::line(&removed.volume), size.unwrap_or_default())
}

/// Prints what was removed.
fn finish(removed: &VolumesRemoved, context: &Context) -> Result<(), CliError> {
    if context.json {
        context.printer.json(removed)?;
    } else {
        let gone = removed.volumes.iter().filter(|volume| volume.kept.is_none());
        gone.clone().try_for_each(|volume| context.printer.data(&printer::line(&line(volume))))?;
        context.printer.say(&show::count(gone.count(), "volume"));
    }
    warn_unresponsive(&context.printer, &removed.silent);
    Ok(())
}
