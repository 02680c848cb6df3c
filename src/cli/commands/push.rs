//! `muster push`.

use crate::args::ProjectArgs;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::errors::{CliError, CliResult, Outcome};
use crate::{Context, build};
use muster_api::PushImage;
use muster_api::client::Client;
use muster_translate::Translation;

/// Push the images that an app builds
///
/// Each image is pushed to the name in `image`. Log in with `muster image registry login`.
#[derive(Debug, clap::Args)]
pub(crate) struct PushArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Continue if an image cannot be pushed
    #[arg(long)]
    ignore_push_failures: bool,
    /// Also push images of dependencies
    #[arg(long)]
    include_deps: bool,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub(crate) async fn run(args: PushArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let selection = Selection::new(args.project, args.services, !args.include_deps);
    let mut wanted = DesiredApp::load(selection, global, "push", context).await?;
    let client = context.client();
    if wanted.translation.builds.is_empty() {
        context.printer.say("no service has `build`, so there is nothing to push");
        context.print_if_json(&serde_json::json!({ "pushed": [] }))?;
        return Ok(Outcome::Done);
    }
    let missing = build::name_images(&client, &mut wanted.translation).await?;
    if let Some(image) = missing.first() {
        let message = format!("image `{image}` has not been built");
        return Err(CliError::user(message).hint("run `muster build`"));
    }
    let pushed = push_all(&wanted.translation, &client, args.ignore_push_failures, context).await?;
    context.print_if_json(&serde_json::json!({ "pushed": pushed }))?;
    Ok(Outcome::Done)
}

/// Pushes the built images of a translated project, and returns their names in the registry.
pub(crate) async fn push_all(
    translation: &Translation,
    client: &Client,
    ignore_failures: bool,
    context: &Context,
) -> Result<Vec<String>, CliError> {
    let mut pushed = Vec::new();
    for build in &translation.builds {
        let deployment = translation.revision.deployment(&build.service.as_str().into());
        let Some(deployment) = deployment else { continue };
        let (image, target) = (deployment.container.image.clone(), build.reference.clone());
        context.printer.say(&format!("{target}: pushing"));
        match client.push_image(&PushImage { image, target: target.clone() }).await {
            Ok(()) => {
                context.printer.say(&format!("{target}: pushed"));
                pushed.push(target);
            }
            Err(error) if ignore_failures => {
                context.printer.warn(&format!("cannot push `{target}`: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(pushed)
}
