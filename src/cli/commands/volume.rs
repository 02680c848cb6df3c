//! `muster volume`.

mod choose;
mod failover;
mod forget;
mod ls;
pub(crate) mod mv;
pub(crate) mod names;
pub(crate) mod power_cut;
mod promote;
mod protect;
mod recover;
mod sync;
mod witness;

pub(crate) use self::names::data_name;
use self::names::resolve;
use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show;
use crate::ui::{printer, terminal};
use muster_api::{RemoveVolumes, RemovedVolume, VolumesRemoved};
use muster_model::is_path_name;

/// Manage volumes and folders on all hosts
///
/// There are three kinds of copy. A backup is in a repository outside the cluster: see `muster backup`. A standby copy is
/// on another host, for a failover. A local copy is on the same host, and keeps data that was replaced or updated.
///
/// Name data as its Compose file does, such as `db` or `./data`, with `-p APP` if several apps use that name. Docker
/// names and absolute paths work too.
#[derive(Debug, clap::Args)]
pub(crate) struct VolumeArgs {
    #[command(subcommand)]
    command: VolumeCommand,
}

#[derive(Debug, clap::Subcommand)]
enum VolumeCommand {
    /// List the data of all apps with its standby copies and last backup, and the local copies
    ///
    /// `--quiet` and `--json` list what each host stores instead, including standby copies, by Docker name or path.
    Ls,
    /// Remove local copies, and volumes that no app needs
    Rm {
        /// Only remove the copy on this host
        #[arg(long)]
        host: Option<String>,
        /// Only show what would be removed
        #[arg(long)]
        dry_run: bool,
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
        VolumeCommand::Ls => ls::run(context).await,
        VolumeCommand::Rm { host, dry_run, yes, volumes } => {
            let mut names = Vec::new();
            for volume in volumes {
                names.push(resolve(volume, &project, context).await?);
            }
            let request = RemoveVolumes { names, host, dry_run, ..RemoveVolumes::default() };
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
        VolumeCommand::Recover(args) => recover::run(args, context).await,
        VolumeCommand::Promote(args) => promote::run(args, &project, context).await,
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
            context.print_if_json(&plan)?;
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
        gone.clone().try_for_each(|volume| context.printer.prose(&printer::line(&line(volume))))?;
        context.printer.say(&show::count(gone.count(), "volume"));
    }
    warn_unresponsive(&context.printer, &removed.silent);
    Ok(())
}
