//! The list of commands, and the function that runs each.

use clap::Subcommand;

use super::args::ProjectArgs;
use super::errors::{CliError, CliResult, Outcome};
use super::state::Context;
use crate::commands::{
    access, adopt, agent, alert, apply, attach, autoscale, backup, build, check, cluster,
    completion, compose_export, compose_top, config, configs, context, cp, create, dashboard, diff,
    doctor, down, events, exec, export, forward, git, history, host, image, images, ingress, job,
    kill, logs, ls, migrate, network, pause, plan, port, ps, pull, push, restart, restore, rm,
    rollback, rollout, run, scale, secret, start, stats, stop, top, unpause, up, version, volume,
    volumes, wait, watch,
};
use crate::compose_cli::{drop_in, unsupported};
use crate::renamed::{self, Renamed};

/// All commands, in the order of the help.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    Host(host::HostArgs),
    Network(network::NetworkArgs),
    Access(access::AccessArgs),
    Cluster(cluster::ClusterArgs),
    Context(context::ContextArgs),
    Up(up::UpArgs),
    Create(create::CreateArgs),
    Plan(plan::PlanArgs),
    #[command(alias = "deploy")]
    Git(git::GitArgs),
    Apply(apply::ApplyArgs),
    Down(down::DownArgs),
    Adopt(adopt::AdoptArgs),
    Start(start::StartArgs),
    Stop(stop::StopArgs),
    Restart(restart::RestartArgs),
    Kill(kill::KillArgs),
    Pause(pause::PauseArgs),
    Unpause(unpause::UnpauseArgs),
    Rm(rm::RmArgs),
    Wait(wait::WaitArgs),
    Ps(ps::PsArgs),
    Ls(ls::LsArgs),
    Port(port::PortArgs),
    Volume(volume::VolumeArgs),
    Backup(backup::BackupArgs),
    Restore(restore::RestoreArgs),
    Ingress(ingress::IngressArgs),
    Logs(logs::LogsArgs),
    Attach(attach::AttachArgs),
    Events(events::EventsArgs),
    #[command(alias = "notify")]
    Alert(alert::AlertArgs),
    Stats(stats::StatsArgs),
    Dashboard(dashboard::DashboardArgs),
    Top(top::TopArgs),
    Scale(scale::ScaleArgs),
    Autoscale(autoscale::AutoscaleArgs),
    Run(run::RunArgs),
    Exec(exec::ExecArgs),
    Cp(cp::CpArgs),
    Forward(forward::ForwardArgs),
    Watch(watch::WatchArgs),
    Job(job::JobArgs),
    History(history::HistoryArgs),
    Diff(diff::DiffArgs),
    Rollback(rollback::RollbackArgs),
    Rollout(rollout::RolloutArgs),
    Secret(secret::SecretArgs),
    Build(build::BuildArgs),
    Image(image::ImageArgs),
    Pull(pull::PullArgs),
    Push(push::PushArgs),
    Configs(configs::ConfigsArgs),
    Check(check::CheckArgs),
    Config(config::ConfigArgs),
    Export(export::ExportArgs),
    Migrate(migrate::MigrateArgs),
    Doctor(doctor::DoctorArgs),
    Agent(agent::AgentArgs),
    Version(version::VersionArgs),
    Completion(completion::CompletionArgs),
    #[command(flatten)]
    Renamed(Renamed),
    // Docker Compose has these two. They are not listed, because `volume ls` and `image ls` show more.
    #[command(hide = true)]
    Volumes(volumes::VolumesArgs),
    #[command(hide = true)]
    Images(images::ImagesArgs),
    #[command(hide = true)]
    Bridge(unsupported::IgnoredArgs),
    #[command(hide = true)]
    Commit(unsupported::IgnoredArgs),
    #[command(hide = true)]
    Publish(unsupported::IgnoredArgs),
    #[command(hide = true)]
    ComposeExport(compose_export::ExportArgs),
    #[command(hide = true)]
    ComposeTop(compose_top::ProcessesArgs),
    #[command(hide = true)]
    DockerCliPluginMetadata,
    #[command(hide = true)]
    IngressProxy,
    #[command(hide = true)]
    DockerApiProxy,
    #[command(hide = true)]
    Datapath,
    #[command(hide = true)]
    InterimResolver,
}

/// Runs a command.
pub(super) async fn dispatch(
    command: Command,
    entry: agent::AgentEntry,
    project: ProjectArgs,
    context: &Context,
) -> CliResult {
    match command {
        Command::IngressProxy
        | Command::DockerApiProxy
        | Command::Datapath
        | Command::InterimResolver
            if !muster_os::HAS_AGENT =>
        {
            Err(CliError::host_only())
        }
        // `migrate` cannot lock its journal on Windows.
        Command::Migrate(_) if cfg!(windows) => Err(CliError::not_on_windows("`muster migrate`")),
        Command::Host(args) => host::run(args, context).await,
        Command::Cluster(args) => cluster::run(args.command, context).await,
        Command::Network(args) => network::run(args, context).await,
        Command::Access(args) => access::run(args, project, context).await,
        Command::Context(args) => context::run(args, context).await,
        Command::Up(args) => up::run(args, project, context).await,
        Command::Create(args) => create::run(args, project, context).await,
        Command::Plan(args) => plan::run(args, project, context).await,
        Command::Git(args) => git::run(args, project, context).await,
        Command::Apply(args) => apply::run(args, context).await,
        Command::Down(args) => down::run(args, project, context).await,
        Command::Adopt(args) => adopt::run(args, project, context).await,
        Command::Start(args) => start::run(args, project, context).await,
        Command::Stop(args) => stop::run(args, project, context).await,
        Command::Restart(args) => restart::run(args, project, context).await,
        Command::Kill(args) => kill::run(args, project, context).await,
        Command::Pause(args) => pause::run(args, project, context).await,
        Command::Unpause(args) => unpause::run(args, project, context).await,
        Command::Rm(args) => rm::run(args, project, context).await,
        Command::Wait(args) => wait::run(args, project, context).await,
        Command::Port(args) => port::run(args, project, context).await,
        Command::Volumes(args) => volumes::run(args, project, context).await,
        Command::Volume(args) => volume::run(args, project, context).await,
        Command::Backup(args) => backup::run(args, context).await,
        Command::Restore(args) => restore::run(args, project, context).await,
        Command::Ingress(args) => ingress::run(args, context).await,
        Command::Attach(args) => attach::run(args, project, context).await,
        Command::Ps(args) => ps::run(args, project, context).await,
        Command::Ls(args) => ls::run(args, context).await,
        Command::Logs(args) => logs::run(args, project, context).await,
        Command::Alert(args) => alert::run(args, context).await,
        Command::Events(args) => events::run(args, context).await,
        Command::Stats(args) => stats::run(args, project, context).await,
        Command::Dashboard(args) => dashboard::run(args, context).await,
        Command::Top(args) => top::run(args, project, context).await,
        Command::Scale(args) => scale::run(args, project, context).await,
        Command::Autoscale(args) => autoscale::run(args, project, context).await,
        Command::Run(args) => run::run(args, project, context).await,
        Command::Exec(args) => exec::run(args, project, context).await,
        Command::Cp(args) => cp::run(args, project, context).await,
        Command::Forward(args) => forward::run(args, project, context).await,
        Command::Watch(args) => watch::run(args, project, context).await,
        Command::Job(args) => job::run(args, project, context).await,
        Command::History(args) => history::run(args, project, context).await,
        Command::Diff(args) => diff::run(args, project, context).await,
        Command::Rollback(args) => rollback::run(args, project, context).await,
        Command::Rollout(args) => rollout::run(args, project, context).await,
        Command::Secret(args) => secret::run(args, project, context).await,
        Command::Build(args) => build::run(args, project, context).await,
        Command::Image(args) => image::run(args, context).await,
        Command::Images(args) => images::run(args, project, context).await,
        Command::Pull(args) => pull::run(args, project, context).await,
        Command::Push(args) => push::run(args, project, context).await,
        Command::Configs(args) => configs::run(args, context).await,
        Command::Check(args) => check::run(args, project, context),
        Command::Config(args) => config::run(args, project, context).await,
        Command::Export(args) => export::run(args, project, context).await,
        Command::Migrate(args) => migrate::run(args, project, context).await,
        Command::Doctor(args) => doctor::run(args, context).await,
        Command::Agent(args) => agent::run(args, entry, context).await,
        Command::Version(args) => version::run(args, context).await,
        Command::Completion(args) => completion::run(args, context),
        Command::Renamed(command) => renamed::run(command, project, context).await,
        Command::Bridge(_) => Err(unsupported::refuse("bridge")),
        Command::Commit(_) => Err(unsupported::refuse("commit")),
        Command::Publish(_) => Err(unsupported::refuse("publish")),
        Command::ComposeExport(args) => compose_export::export(args, project, context).await,
        Command::ComposeTop(args) => compose_top::run(args, project, context).await,
        Command::DockerCliPluginMetadata => drop_in::describe(context),
        // `main` runs these helper processes without a runtime.
        Command::IngressProxy
        | Command::DockerApiProxy
        | Command::Datapath
        | Command::InterimResolver => Ok(Outcome::Done),
    }
}
