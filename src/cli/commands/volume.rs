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
mod rm;
mod sync;
mod witness;

pub(crate) use self::names::data_name;
use self::names::resolve;
use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::CliResult;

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
    Rm(InApp<rm::RemoveArgs>),
    /// Remove all volumes that no container uses and no app needs
    ///
    /// Folders such as `./data`, and volumes that muster did not create, are kept.
    Prune(rm::Options),
    Forget(InApp<forget::ForgetArgs>),
    Mv(InApp<mv::MoveArgs>),
    Protect(protect::ProtectArgs),
    /// Add a path outside the project folder, or an external volume, to backups, standby copies and moves
    ///
    /// Volumes and the folders in a project folder are included by default. The choice also applies to later apps. It
    /// does not turn standby copies on: `muster volume protect` does that.
    Include(InApp<choose::ChooseArgs>),
    /// Leave a path out of backups, standby copies and moves
    ///
    /// Each host then has its own content at that path, and its standby copies are deleted. Excluding a volume turns off
    /// the standby copies for all data of its services.
    Exclude(InApp<choose::ChooseArgs>),
    Witness(witness::WitnessArgs),
    Failover(InApp<failover::FailoverArgs>),
    Recover(recover::RecoverArgs),
    /// Same as `muster volume failover`, or as `muster volume recover` for a local copy
    #[command(hide = true, long_about = None)]
    Promote(failover::FailoverArgs),
}

// The arguments of a command that takes the names of a Compose file. Others have no `-p`, which would not limit them.
// A doc comment would replace the command's help.
#[derive(Debug, clap::Args)]
struct InApp<A: clap::Args> {
    #[command(flatten)]
    args: A,
    /// App that uses these names [default: the one in this folder]
    #[arg(short = 'p', long = "project-name", value_name = "NAME")]
    app: Option<String>,
}

pub(crate) async fn run(args: VolumeArgs, project: ProjectArgs, context: &Context) -> CliResult {
    let select = |app: Option<String>| {
        let mut project = project.clone();
        project.rest.project_name = app.or(project.rest.project_name);
        project
    };
    match args.command {
        VolumeCommand::Ls => ls::run(context).await,
        VolumeCommand::Rm(InApp { args, app }) => rm::run(args, &select(app), context).await,
        VolumeCommand::Prune(options) => rm::prune(&options, context).await,
        VolumeCommand::Forget(InApp { args, app }) => {
            forget::run(args, &select(app), context).await
        }
        VolumeCommand::Mv(InApp { args, app }) => mv::run(args, &select(app), context).await,
        VolumeCommand::Protect(args) => protect::run(args, context).await,
        VolumeCommand::Include(InApp { args, app }) => {
            choose::run(args, true, &select(app), context).await
        }
        VolumeCommand::Exclude(InApp { args, app }) => {
            choose::run(args, false, &select(app), context).await
        }
        VolumeCommand::Witness(args) => witness::run(args, context).await,
        VolumeCommand::Failover(InApp { args, app }) => {
            failover::run(args, &select(app), context).await
        }
        VolumeCommand::Recover(args) => recover::run(args, context).await,
        VolumeCommand::Promote(args) => promote::run(args, &project, context).await,
    }
}
