//! `muster volume include` and `muster volume exclude`.

use super::protect::{self, PlanArgs};
use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::CliResult;
use muster_api::Protect;

#[derive(Debug, clap::Args)]
pub(super) struct ChooseArgs {
    #[command(flatten)]
    plan: PlanArgs,
    /// Paths or names of volumes. A path covers all mounts at or below it
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<String>,
}

pub(super) async fn run(
    args: ChooseArgs,
    is_included: bool,
    project: &ProjectArgs,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let mut request = Protect { copies: protect::kept_off(context).await?, ..Protect::default() };
    for path in args.paths {
        let mut name = super::data_name(&path)?;
        // An absolute path may be one that no app mounts yet, so it never stands for the `./data` of a file.
        if !path.starts_with('/') {
            name = super::resolve(name, project, context).await?;
        }
        request.choices.insert(name, is_included);
    }
    protect::change(request, None, None, &args.plan, context).await
}
