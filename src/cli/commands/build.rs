//! `muster build`.

use std::collections::BTreeMap;

use super::push::push_all;
use crate::args::ProjectArgs;
use crate::build::{self, Mode};
use crate::deploy::autostart;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::errors::{CliResult, Outcome};
use crate::ui::show;
use crate::{Context, args};

/// Build the images of an app
///
/// `muster up` also builds images whose files have changed.
#[derive(Debug, clap::Args)]
pub(crate) struct BuildArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Set a build argument for all services
    ///
    /// `muster up` only uses the arguments in the Compose file, so it builds different images.
    #[arg(long = "build-arg", value_name = "KEY=VALUE", value_parser = args::label)]
    build_args: Vec<(String, String)>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Look for newer base images
    #[arg(long)]
    pull: bool,
    /// Push the images after the build
    #[arg(long)]
    push: bool,
    /// Also build the dependencies of these services
    #[arg(long)]
    with_dependencies: bool,
    /// Only build these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// Output of `--json`.
#[derive(Debug, Default, serde::Serialize)]
struct BuildOutput {
    /// Names of services.
    built: Vec<String>,
    /// Names of images.
    pushed: Vec<String>,
}

pub(crate) async fn run(args: BuildArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("running containers were not changed");
    let selection = Selection::new(args.project, args.services, !args.with_dependencies);
    let mut wanted = DesiredApp::load(selection, global, "build", context).await?;
    let build_args: BTreeMap<String, String> = args.build_args.into_iter().collect();
    for build in &mut wanted.translation.builds {
        build.args.extend(build_args.clone());
        build.no_cache |= args.no_cache;
        build.pull |= args.pull;
    }
    let count = wanted.translation.builds.len();
    if count == 0 {
        context.printer.say("no service has `build`, so there is nothing to build");
        context.print_if_json(&BuildOutput::default())?;
        return Ok(Outcome::Done);
    }
    let client = context.client();
    autostart::ensure_agent(context, &client).await?;
    build::build_images(context, &client, &mut wanted.translation, Mode::Always).await?;
    context.printer.say(&format!("built {}", show::count(count, "image")));
    if !build_args.is_empty() && !args.push {
        let message = "`muster up` does not use these images, because it does not support `--build-arg`; set \
                     the arguments in the Compose file, for example as `${VERSION}`";
        context.printer.warn(message);
    }
    let pushed = match args.push {
        true => push_all(&wanted.translation, &client, false, context).await?,
        false => Vec::new(),
    };
    let built = wanted.translation.builds.iter().map(|build| build.service.to_string()).collect();
    context.print_if_json(&BuildOutput { built, pushed })?;
    Ok(Outcome::Done)
}
