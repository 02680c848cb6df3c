//! `muster cp`.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::Context;
use crate::args::ProjectArgs;
use crate::copy::wire::Replicas;
use crate::copy::{CopyOptions, download, upload, warn_of_skipped};
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show;
use muster_api::StatResponse;
use muster_files::copy::rules::Direction;
use muster_files::copy::{CopyStats, Ownership};
use muster_model::{Phase, ServiceName};

/// Copy files between this machine and a container of a service
///
/// Works like `docker cp`, also for stopped containers: `FOLDER/.` copies only the content of a folder, and `-` is a
/// tar stream. Copied files belong to root in a container, and to you on this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct CpArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Keep the ids of owner and group; on this machine, only root can
    #[arg(short, long)]
    archive: bool,
    /// Follow a symbolic link at the source
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Number of the replica. By default, files go into all running replicas, and come from the one
    /// that `muster exec` would use
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Source: `SERVICE:PATH`, a path on this machine, or `-`
    #[arg(value_name = "FROM")]
    from: String,
    /// Target: `SERVICE:PATH`, a path on this machine, or `-`
    #[arg(value_name = "TO")]
    to: String,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct CopyOutput {
    from: String,
    to: String,
    replicas: Vec<Replica>,
    /// Number of files and links; `None` for a stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<usize>,
    /// Size of the files or the stream in bytes.
    bytes: u64,
}

#[derive(Debug, Serialize)]
struct Replica {
    index: u32,
    host: String,
}

pub(crate) async fn run(args: CpArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was copied");
    let cwd = std::env::current_dir()
        .map_err(|error| CliError::user(format!("cannot find the working directory: {error}")))?;
    let cwd =
        cwd.to_str().ok_or_else(|| CliError::user("the path of this folder is not valid UTF-8"))?;
    let direction = Direction::parse(&args.from, &args.to, cwd)?;
    let app = load::app_name(&global.merge(args.project))?;
    let owners = if args.archive { Ownership::Kept } else { Ownership::OfTheOtherSide };
    let options = CopyOptions { owners, follows: args.follow_link };
    let replicas_of = |service: &str| Replicas {
        client: context.client(),
        app: app.clone(),
        service: ServiceName::new(service),
    };
    let (stats, done, files) = match &direction {
        Direction::Download { service, from, to } => {
            download::run(context, &replicas_of(service), (args.index, from), to, options).await?
        }
        Direction::Upload { from, service, to } => {
            let replicas = replicas_of(service);
            let indices = match args.index {
                Some(_) => vec![args.index],
                // The same as in Docker Compose.
                None => running_replicas(&replicas).await?,
            };
            upload::run(context, &replicas, (&indices, to), from, options).await?
        }
    };
    finish(context, (args.from, args.to), stats, (&done, files))?;
    Ok(Outcome::Done)
}

/// Returns the numbers of all running replicas. If there are none, the agent selects a stopped one.
async fn running_replicas(replicas: &Replicas) -> Result<Vec<Option<u32>>, CliError> {
    let detail = replicas.client.app(&replicas.app).await?;
    let runs = detail.replicas.iter().filter(|replica| replica.phase == Some(Phase::Running));
    let runs = runs.filter(|replica| replica.replica.service == replicas.service);
    let found: BTreeSet<u32> = runs.map(|replica| replica.replica.index).collect();
    Ok(if found.is_empty() { vec![None] } else { found.into_iter().map(Some).collect() })
}

fn finish(
    context: &Context,
    (from, to): (String, String),
    stats: Vec<StatResponse>,
    (done, is_counted): (&CopyStats, bool),
) -> Result<(), CliError> {
    warn_of_skipped(done, context);
    if context.json {
        let replicas =
            stats.into_iter().map(|StatResponse { index, host, .. }| Replica { index, host });
        let (replicas, files) = (replicas.collect(), is_counted.then_some(done.files));
        return context.printer.json(&CopyOutput { from, to, replicas, files, bytes: done.bytes });
    }
    let summary = match is_counted {
        true => format!("{}, {}", show::count(done.files, "file"), show::bytes(done.bytes)),
        false => show::bytes(done.bytes),
    };
    let replicas = stats.iter().map(|stat| format!("replica {} on `{}`", stat.index, stat.host));
    let replicas = show::list(replicas);
    context.printer.say(&format!("copied {summary} from `{from}` to `{to}`: {replicas}"));
    Ok(())
}
