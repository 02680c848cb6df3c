//! Builds the images of a Compose file on the agent's host. Other hosts copy them from there.

mod builders;
mod git;
mod inputs;
mod progress;
mod ssh_agent;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use self::builders::{Builder, Builders};
use self::inputs::{BuildInputs, file_stream};
use self::progress::Progress;
use super::Context;
use super::errors::{CliError, Kind};
use crate::ui::show;
use muster_api::client::{Client, ClientError};
use muster_docker::{BuildEvent, BuildImage, BuildKitOptions};
use muster_files::context::pack::{PackedContext, Source, pack, tag};
use muster_model::platform_fits;
use muster_translate::{Build, BuildContext, Translation};

/// When to build an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// If no host has an image of the same content.
    Missing,
    /// Always.
    Always,
    /// Never. A missing image is an error.
    Never,
}

/// Builds the images and sets their references in the revision. The tag depends on the content:
/// unchanged files are not built again, and changed ones result in a new revision.
///
/// # Errors
///
/// If a build context cannot be packed, or a build fails.
pub(super) async fn build_images(
    context: &Context,
    client: &Client,
    translation: &mut Translation,
    mode: Mode,
) -> Result<(), CliError> {
    let builders = Builders::find(client, translation).await?;
    let mut built = BTreeMap::new();
    for build in translation.builds.clone() {
        let places = builders.for_platforms(&build.platforms);
        let prepared = prepare(&build, &built, builders.platform(), true).await?;
        let reference = prepared.image.reference.clone();
        let known = client.image_known(&reference).await?.hosts;
        let missing: Vec<&Builder> =
            places.iter().copied().filter(|builder| !builder.has_platform(&known)).collect();
        match mode {
            Mode::Missing | Mode::Never if missing.is_empty() => {
                let message =
                    format!("the image of service `{}` is unchanged: {reference}", build.service);
                context.printer.detail(&message);
            }
            Mode::Never => {
                let message =
                    format!("the image of service `{}` has not been built", build.service);
                return Err(CliError::user(message).hint("remove `--no-build`"));
            }
            Mode::Missing | Mode::Always => {
                let places = if mode == Mode::Always { places } else { missing };
                for builder in places {
                    build_one(context, client, &build, &prepared, builder).await?;
                }
            }
        }
        translation.set_built_image(&build.service, &reference);
        built.insert(build.service, reference);
    }
    Ok(())
}

/// Sets the references in the revision without building. Returns the images that would be built.
///
/// # Errors
///
/// If a build context cannot be packed.
pub(super) async fn name_images(
    client: &Client,
    translation: &mut Translation,
) -> Result<Vec<String>, CliError> {
    let builders = Builders::find(client, translation).await?;
    let (mut missing, mut built) = (Vec::new(), BTreeMap::new());
    for build in translation.builds.clone() {
        let reference = prepare(&build, &built, builders.platform(), false).await?.image.reference;
        let known = client.image_known(&reference).await?.hosts;
        let needed = builders.for_platforms(&build.platforms);
        if needed.iter().any(|builder| !builder.has_platform(&known)) {
            missing.push(reference.clone());
        }
        translation.set_built_image(&build.service, &reference);
        built.insert(build.service, reference);
    }
    Ok(missing)
}

/// A build whose contexts are packed.
struct PreparedBuild {
    image: BuildImage,
    /// `None` if the builder reads the context itself.
    packed: Option<PackedContext>,
    /// The context as tar, if files were kept.
    context_tar: Option<File>,
    /// Additional contexts, by name.
    extra_contexts: BTreeMap<String, File>,
}

/// Packs the contexts, and derives the image's tag from their content. `built` has the images of the services built so
/// far. Without `keep`, the files are read but not packed.
async fn prepare(
    build: &Build,
    built: &BTreeMap<String, String>,
    platform: &str,
    keep: bool,
) -> Result<PreparedBuild, CliError> {
    let dockerfile = build.dockerfile.clone();
    let (mut remote, mut packed, mut context_tar) = (None, None, None);
    let hash = match &build.context {
        BuildContext::Folder(folder) => {
            let source = Source {
                context: folder.clone(),
                dockerfile: Some(dockerfile.clone().into()),
                inline: build.dockerfile_inline.clone(),
            };
            let (result, file) = pack_to_file(&source, keep).await?;
            context_tar = file;
            packed.insert(result).hash.clone()
        }
        BuildContext::Address(address) => remote.insert(git::pin_to_commit(address).await?).clone(),
        BuildContext::Service(service) => {
            let message = format!("the context of `{}` is service `{service}`", build.service);
            return Err(CliError::user(message).hint("use `additional_contexts`"));
        }
    };
    let (mut contexts, mut hashes, mut extra_contexts) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (name, context) in &build.contexts {
        let address = match context {
            BuildContext::Folder(folder) => {
                let source = Source { context: folder.clone(), dockerfile: None, inline: None };
                let (packed, file) = pack_to_file(&source, keep).await?;
                hashes.insert(name.clone(), packed.hash);
                contexts.insert(name.clone(), None);
                extra_contexts.extend(file.map(|file| (name.clone(), file)));
                continue;
            }
            BuildContext::Address(address) if address.starts_with("docker-image:") => {
                address.clone()
            }
            BuildContext::Address(address) => git::pin_to_commit(address).await?,
            BuildContext::Service(service) => {
                let image = built.get(service).ok_or_else(|| {
                    CliError::user(format!("`{}` needs the image of `{service}`", build.service))
                        .hint(format!("start `{service}` as well"))
                })?;
                format!("docker-image://{image}")
            }
        };
        hashes.insert(name.clone(), address.clone());
        contexts.insert(name.clone(), Some(address));
    }
    let kit = BuildKitOptions {
        remote,
        contexts,
        cache_from: build.cache_from.clone(),
        cache_to: build.cache_to.clone(),
        no_cache_stages: build.no_cache_stages.clone(),
        extra_hosts: build.extra_hosts.clone(),
        entitlements: build.entitlements.clone(),
        platform: foreign_platform(&build.platforms, platform),
        tags: build.tags.clone(),
        ulimits: build.ulimits.clone(),
        secrets: build.secrets.keys().cloned().collect(),
        ssh: build.ssh.keys().cloned().collect(),
    };
    let mut image = BuildImage {
        reference: String::new(),
        dockerfile: packed.as_ref().map_or(dockerfile, |packed| packed.dockerfile.clone()),
        args: build.args.clone(),
        target: build.target.clone(),
        labels: build.labels.clone(),
        pull: build.pull,
        no_cache: build.no_cache,
        network: build.network.clone(),
        shm_size: build.shm_size,
        kit,
    };
    image.reference = format!("{}:{}", repository(&build.reference), tag(&image, &hash, &hashes));
    Ok(PreparedBuild { image, packed, context_tar, extra_contexts })
}

/// Returns the platform to build for, or `None` if the host's own platform is allowed.
fn foreign_platform(wanted: &[String], platform: &str) -> Option<String> {
    let is_own = wanted.iter().any(|wanted| platform_fits(wanted, platform));
    wanted.first().filter(|_| !is_own).cloned()
}

async fn pack_to_file(
    source: &Source,
    keep: bool,
) -> Result<(PackedContext, Option<File>), CliError> {
    if !keep {
        return Ok((pack(source, io::sink()).await?, None));
    }
    let scratch = scratch_file()?;
    let packed = pack(source, &scratch).await?;
    Ok((packed, Some(scratch)))
}

/// Returns the reference without tag and digest.
fn repository(reference: &str) -> &str {
    let name = reference.split('@').next().unwrap_or(reference);
    match name.rsplit_once(':') {
        // The colon belongs to the port of the registry.
        Some((repository, tag)) if !tag.contains('/') => repository,
        Some(_) | None => name,
    }
}

async fn build_one(
    context: &Context,
    client: &Client,
    build: &Build,
    PreparedBuild { image, packed, context_tar, extra_contexts }: &PreparedBuild,
    builder: &Builder,
) -> Result<(), CliError> {
    let source = match packed {
        Some(packed) => {
            format!("{}, {}", show::count(packed.files, "file"), show::bytes(packed.bytes))
        }
        None => format!("`{}`", image.kit.remote.as_deref().unwrap_or_default()),
    };
    let on =
        builder.host.as_ref().map(|_| format!(" for {}", builder.platform)).unwrap_or_default();
    let words = format!("building `{}`{on} from {source}: {}", build.service, image.reference);
    context.printer.say(&words);
    let mut progress = Progress::new(&context.printer);
    let result = match client.build(image.clone(), builder.host.clone()).await {
        Ok(mut events) => {
            let supplies =
                BuildInputs::new(build, image, context_tar.as_ref(), extra_contexts).await?;
            let mut answers = FuturesUnordered::new();
            loop {
                // Send answers while reading events, because the builder may wait for an answer before its next event.
                let event = tokio::select! {
                    event = events.next() => event,
                    Some(()) = answers.next() => continue,
                };
                match event {
                    Some(Ok(BuildEvent::Output(text))) => progress.print(&text),
                    Some(Ok(BuildEvent::Progress(message))) => progress.update(&message),
                    Some(Ok(BuildEvent::Ask(ask))) => answers.push(supplies.respond(ask)),
                    Some(Err(error)) => break Err(error),
                    None => break Ok(()),
                }
            }
        }
        // An older agent.
        Err(error) if error.is_not_found() => {
            build_legacy(client, image.clone(), context_tar.as_ref(), error, &mut progress).await?
        }
        Err(error) => return Err(error.into()),
    };
    let excerpt = progress.finish(result.is_err());
    result.map_err(|error| {
        let error = CliError::from(error);
        let what = format!("cannot build service `{}`: {error}", build.service);
        let hint = error.complaints.into_iter().find_map(|message| message.hint);
        CliError { excerpt, ..CliError::new(error.kind, what) }.hint_if(hint)
    })
}

/// Builds with an older agent, which can only receive a context. `error` is its response to [`Client::build`].
async fn build_legacy(
    client: &Client,
    image: BuildImage,
    scratch: Option<&File>,
    error: ClientError,
    progress: &mut Progress<'_>,
) -> Result<Result<(), muster_api::ApiError>, CliError> {
    let scratch = match (image.kit.indispensable(), scratch) {
        (None, Some(scratch)) => scratch,
        (key, _) => {
            let key = key.unwrap_or("context");
            let message = format!("the agent's version does not support `build.{key}`: {error}");
            return Err(CliError::user(message).hint("update muster on the agent's host"));
        }
    };
    let mut lines = client.build_plainly(image, file_stream(scratch)?).await?;
    while let Some(line) = lines.next().await {
        match line {
            Ok(line) => progress.print(&line),
            Err(error) => return Ok(Err(error)),
        }
    }
    Ok(Ok(()))
}

/// Creates an unnamed temporary file.
fn scratch_file() -> Result<File, CliError> {
    let make = |folder: &Path| -> io::Result<File> {
        let path = folder.join(format!("muster-context-{}", std::process::id()));
        let file = File::options().read(true).write(true).create_new(true).open(&path)?;
        std::fs::remove_file(&path)?;
        Ok(file)
    };
    make(&std::env::temp_dir()).map_err(|error| scratch_error(&error))
}

fn scratch_error(error: &io::Error) -> CliError {
    let folder = std::env::temp_dir();
    CliError::new(Kind::Cluster, format!("cannot write to `{}`: {error}", folder.display()))
        .hint("set `TMPDIR` to another folder")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_strips_the_tag_but_keeps_the_port() {
        assert_eq!(repository("shop-web"), "shop-web");
        assert_eq!(repository("shop-web:1.2"), "shop-web");
        assert_eq!(repository("host:5000/shop/web"), "host:5000/shop/web");
        assert_eq!(repository("host:5000/web:1@sha256:00"), "host:5000/web");
    }

    #[test]
    fn platform_is_requested_only_if_the_host_differs() {
        let wanted = ["linux/arm64".to_owned(), "linux/amd64".to_owned()];
        assert_eq!(foreign_platform(&[], "linux/amd64"), None);
        assert_eq!(foreign_platform(&wanted, "linux/amd64"), None);
        assert_eq!(foreign_platform(&wanted, "linux/riscv64").as_deref(), Some("linux/arm64"));
    }

    #[test]
    fn scratch_file_is_unlinked() {
        let (result, two) = (scratch_file(), scratch_file());
        assert!(result.is_ok() && two.is_ok());
        let name = format!("muster-context-{}", std::process::id());
        assert!(!std::env::temp_dir().join(name).exists());
    }
}
