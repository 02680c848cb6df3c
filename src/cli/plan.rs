//! `muster plan`.

use super::args::ProjectArgs;
use super::errors::{CliError, Outcome};
use super::wanted::{ApplyOptions, DesiredApp, Selection};
use super::{Context, apply};

/// Show what `up` would change
///
/// Exit code 0 means no changes, 2 means that changes are pending.
#[derive(Debug, clap::Args)]
pub(super) struct PlanArgs {
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(
    args: PlanArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let mut wanted = DesiredApp::load(args.selection, global, "plan", context)?;
    let (preview, missing) = wanted.preview(&context.client(), &ApplyOptions::default()).await?;
    for image in missing {
        context.printer.say(&format!("`muster up` would build {image} first"));
    }
    apply::print_plan(&preview, context)
}
