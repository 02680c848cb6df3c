//! `muster image`.

mod outdated;
mod policy;
pub(crate) mod registry;

use std::collections::BTreeMap;

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::DryRun;
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show::{self, Column};
use crate::ui::terminal;
use muster_api::{ClusterImages, ImageView, ImagesRemoved, RemoveImages, RemovedImage, Unused};
use muster_model::LocalImage;

/// Manage images on all hosts
///
/// muster removes the images that it pulled, copied or built once no container uses them and no revision needs them.
/// See `muster agent --help`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImageArgs {
    #[command(subcommand)]
    command: ImageCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ImageCommand {
    /// List images and the apps that need them
    Ls,
    Outdated(outdated::OutdatedArgs),
    Policy(policy::PolicyArgs),
    Registry(registry::RegistryArgs),
    /// Remove images from all hosts
    Rm {
        /// Also remove images that an app needs for a rollback
        #[arg(short, long)]
        force: bool,
        /// References or ids
        #[arg(value_name = "IMAGE", required = true)]
        images: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Remove unused images and the build cache
    Prune {
        /// Remove all unused images, not only those without a tag
        #[arg(short, long)]
        all: bool,
        /// Only show what would be removed
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(short = 'y', long, visible_short_alias = 'f', visible_alias = "force")]
        yes: bool,
    },
}

pub(crate) async fn run(args: ImageArgs, context: &Context) -> CliResult {
    match args.command {
        ImageCommand::Ls => ls(context).await,
        ImageCommand::Outdated(args) => outdated::run(args, context).await,
        ImageCommand::Policy(args) => policy::run(args, context).await,
        ImageCommand::Registry(args) => registry::run(args, context).await,
        ImageCommand::Rm { force, images, dry_run } => {
            rm(images, force, dry_run.is_set(), context).await
        }
        ImageCommand::Prune { all, dry_run, yes } => prune(all, dry_run, yes, context).await,
    }
}

/// An image on one or more hosts.
#[derive(serde::Serialize)]
struct Row {
    image: ImageView,
    hosts: Vec<String>,
}

async fn ls(context: &Context) -> CliResult {
    let images = context.client().images().await?;
    if context.json {
        context.printer.json(&images)?;
    } else {
        let columns = ["IMAGE", "SIZE", "CREATED", "HOSTS", "NEEDED BY"].map(Column::new);
        let rows = by_name(&images);
        let row = |(name, row): &(String, Row)| {
            vec![
                name.clone(),
                show::decimal_bytes(row.image.image.size),
                show::time(row.image.image.created.0),
                row.hosts.join(", "),
                show::or_dash(&show::list(&row.image.apps)),
            ]
        };
        context.print_list(&rows, |(name, _)| name, &columns, row)?;
    }
    warn_unresponsive(&context.printer, &images.silent);
    Ok(Outcome::Done)
}

/// Groups the images of all hosts by reference, or by id if they have none. Each build of a tag has its own row.
fn by_name(images: &ClusterImages) -> Vec<(String, Row)> {
    let mut rows: BTreeMap<_, Row> = BTreeMap::new();
    for host in &images.hosts {
        for view in &host.images {
            for name in names(&view.image) {
                let new = || Row { image: view.clone(), hosts: Vec::new() };
                let row = rows.entry((name, view.image.created)).or_insert_with(new);
                row.hosts.push(host.host.clone());
                row.image.apps.extend(view.apps.iter().cloned());
            }
        }
    }
    rows.into_iter().map(|((name, _), row)| (name, row)).collect()
}

/// Returns the tags of an image, or else its digests, or else its id.
fn names(image: &LocalImage) -> Vec<String> {
    let (digests, tags): (Vec<_>, Vec<_>) =
        image.references.iter().cloned().partition(|name| name.contains('@'));
    match (tags.is_empty(), digests.is_empty()) {
        (false, _) => tags,
        (true, false) => digests,
        (true, true) => vec![short_id(&image.id)],
    }
}

/// Shortens an id as Docker does.
pub(super) fn short_id(id: &str) -> String {
    id.strip_prefix("sha256:").unwrap_or(id).chars().take(12).collect()
}

async fn rm(names: Vec<String>, force: bool, dry_run: bool, context: &Context) -> CliResult {
    context.set_interrupt_hint("some images may have been removed; run `muster image ls`");
    let request = RemoveImages { names: names.clone(), force, dry_run, ..RemoveImages::default() };
    let removed = context.client().remove_images(&request).await?;
    if removed.images.is_empty() {
        warn_unresponsive(&context.printer, &removed.silent);
        let message = format!("no host has image `{}`", names.join("`, `"));
        return Err(CliError::user(message).hint("run `muster image ls` to see all images"));
    }
    finish(&removed, context)?;
    let kept: Vec<&RemovedImage> =
        removed.images.iter().filter(|image| image.kept.is_some()).collect();
    let Some(first) = kept.first() else { return Ok(Outcome::Done) };
    let reason = first.kept.as_deref().unwrap_or_default();
    let message = format!("`{}` stays on host `{}`: {reason}", first.image, first.host);
    Err(CliError::user(message)
        .hint("`--force` also removes images that are only needed for a rollback"))
}

async fn prune(all: bool, dry_run: bool, yes: bool, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let unused = Some(if all { Unused::All } else { Unused::Untagged });
    let client = context.client();
    let preview = RemoveImages { unused, dry_run: true, ..RemoveImages::default() };
    let plan = client.remove_images(&preview).await?;
    if plan.images.is_empty() {
        warn_unresponsive(&context.printer, &plan.silent);
        let more = if all { "" } else { "; `--all` also removes those with a tag" };
        context.printer.say(&format!("there is nothing to remove{more}"));
        return context.print_if_json(&plan).map(|()| Outcome::Done);
    }
    if dry_run {
        return finish(&plan, context).map(|()| Outcome::Done);
    }
    for image in &plan.images {
        context.printer.say(&line(image));
    }
    context.printer.say(&format!("this frees {}", show::decimal_bytes(freed(&plan))));
    terminal::confirm(yes, &context.printer).await?;
    context.set_interrupt_hint("some images may have been removed; run `muster image ls`");
    let removed = client.remove_images(&RemoveImages { dry_run: false, ..preview }).await?;
    finish(&removed, context)?;
    for RemovedImage { host, image, kept, .. } in &removed.images {
        if let Some(reason) = kept {
            context.printer.warn(&format!("`{image}` stays on host `{host}`: {reason}"));
        }
    }
    Ok(Outcome::Done)
}

fn line(image: &RemovedImage) -> String {
    format!("{}: {} ({})", image.host, image.image, show::decimal_bytes(image.freed))
}

fn freed(removed: &ImagesRemoved) -> u64 {
    removed.images.iter().map(|image| image.freed).sum()
}

/// Prints what was removed.
fn finish(removed: &ImagesRemoved, context: &Context) -> Result<(), CliError> {
    if context.json {
        context.printer.json(removed)?;
    } else {
        let gone = removed.images.iter().filter(|image| image.kept.is_none());
        gone.clone().try_for_each(|image| context.printer.data(&line(image)))?;
        let images = gone.filter(|it| it.image != RemovedImage::BUILD_CACHE);
        let (count, freed) =
            (show::count(images.count(), "image"), show::decimal_bytes(freed(removed)));
        context.printer.say(&format!("{count}, {freed}"));
    }
    warn_unresponsive(&context.printer, &removed.silent);
    Ok(())
}
