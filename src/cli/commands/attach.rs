//! `muster attach`.

use super::ps;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult};
use crate::ui::logs::{self, Style};
use muster_api::LogsQuery;
use muster_model::ServiceName;

/// Follow the output of a running container
///
/// Input and signals are not forwarded. Use `muster exec` for another program in the container, or `muster run` for an
/// interactive one.
#[derive(Debug, clap::Args)]
pub(crate) struct AttachArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Number of the replica [default: the first running one]
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Accepted for compatibility; input is never forwarded
    #[arg(long)]
    no_stdin: bool,
    /// Service name
    #[arg(value_name = "SERVICE")]
    service: String,
}

pub(crate) async fn run(args: AttachArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let mut detail = context.client().app(&app).await?;
    ps::retain_services(&mut detail, std::slice::from_ref(&args.service))?;
    let mut running =
        detail.replicas.iter().filter(|replica| replica.ready).map(|replica| replica.replica.index);
    let index = args.index.or_else(|| running.next()).ok_or_else(|| {
        CliError::user(format!("service `{}` has no running replica", args.service))
            .hint("run `muster ps` to see why")
    })?;
    let query = LogsQuery {
        services: vec![ServiceName::new(&args.service)],
        follow: true,
        tail: Some(0),
        index: Some(index),
        ..LogsQuery::new(app)
    };
    let style = Style { prefixes: false, coloured: false };
    logs::print(query, None, &detail, style, context).await
}
