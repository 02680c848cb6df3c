//! `muster plan`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::submit;
use crate::errors::CliResult;
use muster_api::edits::ApplyOptions;

/// Show what `up` would change
///
/// Exit code 0 means no changes, 2 means that changes are pending.
#[derive(Debug, clap::Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    selection: Selection,
}

pub(crate) async fn run(args: PlanArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let mut wanted = DesiredApp::load(args.selection, global, "plan", context).await?;
    let (preview, missing) = wanted.preview(&context.client(), &ApplyOptions::default()).await?;
    for image in missing {
        context.printer.say(&format!("`muster up` would build {image} first"));
    }
    submit::print_plan(&preview, context)
}
