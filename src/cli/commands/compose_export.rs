//! `docker-compose export`: writes all files of a container as a tar archive. `muster export` does something else.

use std::io;
use std::path::PathBuf;

use tokio::fs::File;

use crate::Context;
use crate::args::ProjectArgs;
use crate::copy::bar;
use crate::copy::download::{check_stream, to_output};
use crate::copy::wire::Replicas;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::console::dup_stdio;
use muster_model::ServiceName;

/// Write the files of a container as a tar archive
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Number of the replica [default: the one that `exec` would use]
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// File to write instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Service name
    #[arg(value_name = "SERVICE")]
    service: String,
}

pub(crate) async fn export(args: ExportArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let output = match &args.output {
        None => {
            check_stream(context)?;
            dup_stdio(io::stdout())?
        }
        Some(path) => File::create(path).await.map_err(|error| {
            CliError::user(format!("cannot write `{}`: {error}", path.display()))
        })?,
    };
    let service = ServiceName::new(&args.service);
    let replicas = Replicas { client: context.client(), app, service };
    // Replica numbers start at 1, but some scripts pass 0, the default of Docker Compose.
    let stat = replicas.stat(args.index.filter(|index| *index > 0), "/").await?;
    let (_held, frames) = replicas.read(stat.index, "/.".to_owned()).await?;
    context.set_interrupt_hint("the archive is incomplete");
    let bar = bar(context, &format!("copying the files of `{}`", args.service));
    let written = to_output(frames, output, &bar).await;
    bar.finish_and_clear();
    written.map(|_| Outcome::Done)
}
