//! `muster restore`: its arguments, and which kind of restore they ask for.
//!
//! [`volumes`] replaces the data of a running app, and [`apps`] brings back apps that the cluster does not run. [`files`]
//! restores a file or folder in place, and [`download`] to this machine. [`plan`] shows what they would do.

mod apps;
mod download;
mod files;
mod plan;
mod volumes;

use std::path::PathBuf;

use super::backup::lookup::{Lookup, Wanted, running_revision, until};
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliError, CliResult};
use muster_api::{RestoreApps, RestoreVolumes};
use muster_model::AppName;

/// Restore files, an app, or all apps from a backup
///
/// For an app that is running, its data is restored beside the current data. The services are stopped only while both
/// are exchanged, and the replaced data is kept as a local copy for 7 days. An app that the cluster does not run is
/// restored with its definition, and its services start once it has its data. The command waits until they run.
///
/// After losing all hosts, add new ones, run `muster backup set` with the same repository, and then `muster restore
/// --all`. If that is interrupted, run it again.
///
/// An app is not restored if some of its data has no backup, or if the newest backup is doubtful, for example because
/// it has far fewer files than the one before. The plan lists earlier backups to choose with `--at`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// App, instead of that of the Compose file
    #[arg(value_name = "APP")]
    app: Option<String>,
    /// Restore all apps that the cluster does not run, and the cluster's settings
    #[arg(long, conflicts_with_all = ["app", "name", "volume", "host", "output"])]
    all: bool,
    /// Restore a copy of the app under this name, without its sites, ports and schedules
    #[arg(long = "as", value_name = "NAME", conflicts_with_all = ["volume", "host", "output"])]
    name: Option<AppName>,
    /// Id of the cluster that made the backups, if the repository has those of several
    #[arg(long, value_name = "CLUSTER", conflicts_with_all = ["volume", "host", "output"])]
    from: Option<String>,
    /// Last backups until this time, such as `2h` ago or `2026-12-22T19:48:30Z`, or an id from `muster backup ls`.
    /// Accepts doubtful backups [default: the newest]
    #[arg(long, value_name = "TIME|ID")]
    at: Option<String>,
    /// Only this volume or folder, or one file or folder in it, such as `data/photos/cat.jpg`
    #[arg(long, value_name = "VOLUME[/PATH]")]
    volume: Vec<String>,
    /// Only backups that this host has made
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Save what `--volume` names as a new file or folder on this machine, and leave the app as it is. `-` is standard
    /// output, where a folder becomes a tar stream
    #[arg(short, long, value_name = "PATH", requires = "volume")]
    output: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
}

/// Options for every kind of restore.
#[derive(Debug, clap::Args)]
struct Options {
    /// Restore even if a backup is doubtful, or some data has none
    #[arg(long)]
    force: bool,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(crate) async fn run(args: RestoreArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let RestoreArgs { project, app, all, name, from, at, mut volume, host, output, options } = args;
    let (client, until) = (context.client(), until(at.as_deref()));
    let (force, apps) = (options.force, Default::default());
    let mut whole = RestoreApps { apps, name, from, at: at.clone(), until, force, dry_run: true };
    if all {
        return apps::run(client.restore_apps(&whole).await?, whole, &options, context).await;
    }
    let app = match app {
        Some(app) => AppName::new(app),
        None => load::app_name(&global.merge(project))?,
    };
    if volume.len() > 1 {
        return Err(CliError::user("`--volume` takes a single volume or path")
            .hint("leave it out to restore all data of the app from one moment"));
    }
    let wanted = volume.pop().map(|volume| Wanted { volume, host: host.clone(), at: at.clone() });
    if let (Some(wanted), Some(output)) = (&wanted, &output) {
        return download::run(app, wanted, output, options.dry_run, context).await;
    }
    if whole.name.is_some() || running_revision(&app, &client).await?.is_none() {
        if wanted.is_some() || host.is_some() {
            return Err(not_running_error(&app));
        }
        whole.apps.insert(app.clone());
        match client.restore_apps(&whole).await {
            // An older agent only restores volumes, and says so itself if it lacks the app.
            Err(error) if error.is_unsupported() && whole.name.is_none() => {}
            plan => return apps::run(plan?, whole, &options, context).await,
        }
    } else if whole.from.is_some() {
        return Err(CliError::user(format!("`--from` does not apply to the running app `{app}`"))
            .hint("choose a backup with `--at`, or restore a copy with `--as NAME`"));
    }
    let (volume, path) = match wanted {
        Some(Wanted { volume, .. }) => {
            let (volume, path) = Lookup::new(Some(app.clone()), client).await?.split(&volume)?;
            (Some(volume), path)
        }
        None => (None, String::new()),
    };
    let preview = RestoreVolumes { app: app.to_string(), volume, host, at, until, dry_run: true };
    match path.is_empty() {
        true => volumes::run(preview, &options, context).await,
        false => files::run(&preview, path, &options, context).await,
    }
}

fn not_running_error(app: &AppName) -> CliError {
    let message = format!("no app `{app}` runs in this cluster, so it is only restored as a whole");
    CliError::user(message)
        .hint("leave out `--volume` and `--host`, or save files to this machine with `--output`")
}
