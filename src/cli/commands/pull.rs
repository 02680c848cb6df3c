//! `muster pull`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::follow::POLL_INTERVAL;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show;
use crate::ui::slow::explained;
use muster_api::client::Client;
use muster_api::{CopyImage, PullImage, PulledImage};
use muster_model::{ContainerSpec, PullPolicy, Revision, normal_reference};
use muster_translate::Translation;

/// Maximum number of images to pull at the same time.
const CONCURRENT_PULLS_MAX: usize = 4;
/// Maximum time for gossip to announce a pulled image to all hosts.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Pull the latest versions of an app's images
///
/// One host pulls each image, and the others copy it. The next `muster up` replaces containers whose image has changed.
#[derive(Debug, clap::Args)]
pub(crate) struct PullArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Continue if an image cannot be pulled
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Accepted for compatibility; images with `build` are never pulled
    #[arg(long)]
    ignore_buildable: bool,
    /// Also pull images of dependencies
    #[arg(long)]
    include_deps: bool,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub(crate) async fn run(args: PullArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("running containers were not changed");
    let selection = Selection::new(args.project, args.services, !args.include_deps);
    let wanted = DesiredApp::load(selection, global, "pull", context).await?;
    let images = images(&wanted.translation, |_| true);
    if images.is_empty() {
        context.printer.say("there are no images to pull");
        return context.print_if_json(&images).map(|()| Outcome::Done);
    }
    let client = context.client();
    let (mut pulled, mut failed) = (Vec::new(), None);
    let answers = stream::iter(images).map(|image| pull(&client, image, context));
    let mut answers = std::pin::pin!(answers.buffer_unordered(CONCURRENT_PULLS_MAX));
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(image) => pulled.push(image),
            Err(error) if args.ignore_pull_failures => context.printer.warn(&error.to_string()),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
    if let Some(error) = failed {
        return Err(error);
    }
    context.print_if_json(&pulled)?;
    let new = pulled.iter().filter(|image| image.changed).count();
    context.printer.say(&match new {
        0 => "all images are up to date".to_owned(),
        new => format!("{} changed; run `muster up` to use them", show::count(new, "image")),
    });
    Ok(Outcome::Done)
}

/// Returns the images with one of these pull policies, except for images with `build`.
fn images(translation: &Translation, is_wanted: impl Fn(PullPolicy) -> bool) -> BTreeSet<String> {
    let Translation { revision, builds, .. } = translation;
    let built = builds.iter().filter_map(|build| {
        let deployment = revision.deployment(&build.service.as_str().into())?;
        Some(&deployment.container.image)
    });
    let built: BTreeSet<&String> = built.collect();
    let containers = revision.all_deployments().flat_map(|(_, one)| one.containers());
    let wanted = containers
        .filter(|container| is_wanted(container.pull_policy) && !built.contains(&container.image));
    wanted.map(|container| container.image.clone()).collect()
}

async fn pull(client: &Client, image: String, context: &Context) -> Result<PulledImage, CliError> {
    context.printer.say(&format!("{image}: pulling"));
    let pulled = client.pull_image(&PullImage { reference: image.clone() }).await?;
    let state = if pulled.changed { "new version" } else { "up to date" };
    context.printer.say(&format!("{image}: {state}"));
    context.printer.detail(&format!("{image}: {}", pulled.digest));
    Ok(pulled)
}

/// Pulls images for `up`: all images without `build`, or only those with `pull_policy: always`.
pub(crate) async fn for_up(
    translation: &Translation,
    all: bool,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let is_wanted = |policy| match policy {
        PullPolicy::Always => true,
        PullPolicy::Missing => all,
        PullPolicy::Never => false,
    };
    for image in images(translation, is_wanted) {
        pull(client, image, context).await?;
    }
    Ok(())
}

/// Brings new images to the hosts of their services, for an update that stops all services first.
pub(crate) async fn prefetch(
    revision: &Revision,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let all = client.images().await?;
    let present = all.hosts.iter().flat_map(|host| &host.images);
    let present = present.flat_map(|it| &it.image.references);
    // The reference under which a host has each image. A pull stores it by digest.
    let mut present: BTreeMap<String, String> =
        present.map(|it| (it.clone(), it.clone())).collect();
    let mut announced = Instant::now();
    for (service, deployment) in &revision.deployments {
        for ContainerSpec { image, pull_policy, .. } in deployment.containers() {
            let name = normal_reference(image);
            if *pull_policy != PullPolicy::Never && !present.contains_key(&name) {
                let digest = pull(client, image.clone(), context).await?.digest;
                let tag = image.split('@').next().unwrap_or(image);
                present.insert(name.clone(), format!("{tag}@{digest}"));
                announced = Instant::now() + ANNOUNCE_TIMEOUT;
            }
            let Some(stored) = present.get(&name).cloned() else { continue };
            let request = CopyImage { service: service.to_string(), image: stored };
            let copy = async {
                loop {
                    match client.copy_image(&revision.app, &request).await {
                        Err(error) if !error.is_not_found() && Instant::now() < announced => {
                            tokio::time::sleep(POLL_INTERVAL).await;
                        }
                        result => return result,
                    }
                }
            };
            let what = format!("the hosts of `{service}` to copy `{image}`");
            if let Err(error) = explained(&context.printer, &what, copy).await {
                context.printer.warn(&format!("cannot copy `{image}` in advance: {error}"));
            }
        }
    }
    Ok(())
}
