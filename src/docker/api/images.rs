//! Inspects, pulls, saves and loads images. Does not choose where an image comes from.

pub(super) mod build;
pub(super) mod buildkit;
pub(super) mod cache;
pub(super) mod layers;
pub(super) mod local;
pub(super) mod registries;
pub(super) mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bollard::Docker;
use bollard::errors::Error::JsonDataError;
use bollard::models::ImageInspect;
use bollard::query_parameters::{
    CreateImageOptions, ExportImageOptions, ImportImageOptions, InspectImageOptions,
    ListImagesOptions, TagImageOptions,
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use serde_json::Value;
use tokio::time::timeout;

use super::error::{not_found_as_none, or_no_image};
use super::hijack;
use super::session::{Daemon, QUERY_TIMEOUT, STALL_TIMEOUT};
use crate::stream::generate;
use crate::{BoxStream, EngineError, ImageInfo, RegistryImage};
use muster_model::{
    ImageVersion, RegistryLogin, digest_tag, normal_reference, of_digest_tag, split_reference,
    split_tag,
};

pub(super) async fn inspect(
    daemon: &Daemon,
    reference: &str,
) -> Result<Option<ImageInfo>, EngineError> {
    Ok(find(daemon, reference).await?.map(|(_, image)| ImageInfo {
        platform: platform(&image),
        volumes: image.config.and_then(|config| config.volumes).into_iter().flatten().collect(),
        id: image.id.unwrap_or_default(),
    }))
}

pub(super) fn platform(image: &ImageInspect) -> String {
    let part = |part: &Option<String>| part.clone().unwrap_or_default();
    format!("{}/{}", part(&image.os), part(&image.architecture))
}

/// Returns an image and its reference on this host. An image that was copied from another host may only have the tag of
/// [`digest_tag`]. An image that is referenced by version may only have an id.
pub(super) async fn find(
    daemon: &Daemon,
    reference: &str,
) -> Result<Option<(String, ImageInspect)>, EngineError> {
    let found = find_by_name(daemon, reference).await?;
    let Some((tag, version)) = ImageVersion::split(reference) else { return Ok(found) };
    // Anybody who may build images can choose their tags.
    if found.as_ref().is_some_and(|(_, image)| versions::of(image) == version) {
        return Ok(found);
    }
    versions::find(daemon, tag, &version).await
}

async fn find_by_name(
    daemon: &Daemon,
    reference: &str,
) -> Result<Option<(String, ImageInspect)>, EngineError> {
    for known in [Some(reference.to_owned()), digest_tag(reference)].into_iter().flatten() {
        let name = &known;
        let answer = daemon
            .call(&format!("inspect image `{reference}`"), QUERY_TIMEOUT, |docker| async move {
                match docker.inspect_image(name, None::<InspectImageOptions>).await {
                    // Docker 28 sends an empty `RootFS` for an incomplete image, which bollard rejects.
                    Err(JsonDataError { message, .. }) if message.contains("field `Type`") => {
                        Ok(ImageInspect::default())
                    }
                    answer => answer,
                }
            })
            .await;
        if let Some(image) = not_found_as_none(answer)?
            && is_complete(daemon, &image).await?
        {
            return Ok(Some((known, image)));
        }
    }
    Ok(None)
}

/// The containerd image store also lists images whose layers or configuration are missing.
async fn is_complete(daemon: &Daemon, image: &ImageInspect) -> Result<bool, EngineError> {
    let Some(architecture) = image.architecture.as_deref().filter(|name| !name.is_empty()) else {
        return Ok(false);
    };
    // Only the containerd image store has descriptors. Since Docker 29, it reports the architecture even without the
    // layers.
    let (Some(id), Some(_)) = (&image.id, &image.descriptor) else { return Ok(true) };
    let path = format!("/images/{id}/json?manifests=1");
    let details: Value = hijack::get_json(daemon, "inspect the layers of an image", &path).await?;
    let is_usable = |manifest: &Value| {
        let data = &manifest["ImageData"];
        // A pull skips the download of layers that are already unpacked.
        data["Platform"]["architecture"] == architecture
            && (manifest["Available"] == true || data["Size"]["Unpacked"].as_u64() > Some(0))
    };
    Ok(details["Manifests"].as_array().is_none_or(|all| all.iter().any(is_usable)))
}

pub(super) async fn list(daemon: &Daemon) -> Result<BTreeSet<String>, EngineError> {
    Ok(references_by_id(daemon).await?.into_values().flatten().collect())
}

async fn references_by_id(
    daemon: &Daemon,
) -> Result<BTreeMap<String, BTreeSet<String>>, EngineError> {
    let list = |docker: Docker| async move {
        docker.list_images(Some(ListImagesOptions::default())).await
    };
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for image in daemon.call("list images", QUERY_TIMEOUT, list).await? {
        let tags = image.repo_tags.into_iter().map(|tag| of_digest_tag(&tag).unwrap_or(tag));
        let references = tags.chain(image.repo_digests).filter(|name| !name.starts_with("<none>"));
        all.entry(image.id).or_default().extend(references);
    }
    Ok(all)
}

/// Returns a tag for saving the image. Without a tag, Docker would save all tags of that name, and archives cannot
/// contain digest references.
async fn tagged(daemon: &Daemon, reference: &str) -> Result<String, EngineError> {
    let by_version = ImageVersion::split(reference).map(|_| reference.to_owned());
    let Some(tag) = digest_tag(reference).or(by_version) else {
        return Ok(normal_reference(reference));
    };
    let (name, _) = find(daemon, reference).await?.ok_or_else(|| no_image(reference))?;
    if name != tag {
        add_tag(daemon, &name, &tag).await?;
    }
    Ok(tag)
}

/// Adds a reference to an image.
pub(super) async fn add_tag(
    daemon: &Daemon,
    name: &str,
    reference: &str,
) -> Result<(), EngineError> {
    let (repository, tag) = split_tag(reference);
    let options = TagImageOptions { repo: Some(repository.to_owned()), tag: Some(tag.to_owned()) };
    let action = format!("tag image `{name}` as `{reference}`");
    let tag = |docker: Docker| async move { docker.tag_image(name, Some(options)).await };
    daemon.call(&action, QUERY_TIMEOUT, tag).await
}

pub(super) fn no_image(reference: &str) -> EngineError {
    let detail = "this host does not have it".to_owned();
    EngineError::NoImage { reference: reference.to_owned(), detail }
}

pub(super) async fn pull(
    daemon: &Daemon,
    reference: &str,
    login: Option<&RegistryLogin>,
) -> Result<(), EngineError> {
    let action = format!("pull image `{reference}`");
    let (name, tag) = split_reference(reference);
    let options = CreateImageOptions {
        from_image: Some(name.to_owned()),
        tag: Some(tag.to_owned()),
        ..CreateImageOptions::default()
    };
    let credentials = registries::credentials(reference, login).await;
    let session = daemon.session().await?;
    let stream = session.docker.create_image(Some(options), None, credentials);
    drain(daemon, &action, stream, &Progress::default())
        .await
        .map_err(|error| or_no_image(registries::or_denied(error, reference), reference))
}

/// Asks the registry for the image's manifest without downloading the image.
pub(super) async fn registry_image(
    daemon: &Daemon,
    reference: &str,
    login: Option<&RegistryLogin>,
) -> Result<RegistryImage, EngineError> {
    let credentials = registries::credentials(reference, login).await;
    let inspect =
        |docker: Docker| async move { docker.inspect_registry_image(reference, credentials).await };
    let action = format!("look up `{reference}` in its registry");
    let answer = daemon.call(&action, QUERY_TIMEOUT, inspect).await;
    let info = answer.map_err(|error| match registries::or_denied(error, reference) {
        // An unreachable registry cannot provide the image.
        EngineError::Refused { detail, .. } => {
            EngineError::NoImage { reference: reference.to_owned(), detail }
        }
        other => other,
    })?;
    let platforms = info.platforms.into_iter().filter_map(|platform| {
        let (os, arch) = (platform.os?, platform.architecture?);
        // Attestations are listed with an unknown platform.
        let is_known = os != "unknown";
        let variant = platform.variant.filter(|variant| !variant.is_empty());
        let variant = variant.map(|variant| format!("/{variant}")).unwrap_or_default();
        is_known.then(|| format!("{os}/{arch}{variant}"))
    });
    let platforms = platforms.collect();
    Ok(RegistryImage { digest: info.descriptor.digest.unwrap_or_default(), platforms })
}

pub(super) fn save(
    daemon: Arc<Daemon>,
    reference: String,
) -> BoxStream<Result<Bytes, EngineError>> {
    generate(|sender| async move {
        let action = format!("save image `{reference}`");
        let session = match daemon.session().await {
            Ok(session) => session,
            Err(error) => return drop(sender.send(Err(error)).await),
        };
        let saved = match tagged(&daemon, &reference).await {
            Ok(saved) => saved,
            Err(error) => {
                let error = or_no_image(error, &reference);
                return drop(sender.send(Err(error)).await);
            }
        };
        let mut chunks = pin!(session.docker.export_image(&saved, None::<ExportImageOptions>));
        loop {
            let item = match timeout(STALL_TIMEOUT, chunks.next()).await {
                Err(_) => Err(stalled(&action)),
                Ok(None) => return,
                Ok(Some(Ok(bytes))) => Ok(bytes),
                Ok(Some(Err(error))) => {
                    Err(or_no_image(daemon.map_error(&action, error), &reference))
                }
            };
            let is_last = item.is_err();
            // The reader is gone, so stop.
            if sender.send(item).await.is_err() || is_last {
                return;
            }
        }
    })
}

pub(super) async fn load(daemon: &Daemon, tar: BoxStream<Bytes>) -> Result<(), EngineError> {
    let session = daemon.session().await?;
    let progress = Progress::default();
    let body = bollard::body_stream(progress.watch(tar));
    let stream = session.docker.import_image(ImportImageOptions::default(), body, None);
    drain(daemon, "load an image", stream, &progress).await
}

/// Reads a progress stream to its end.
pub(super) async fn drain<T>(
    daemon: &Daemon,
    action: &str,
    stream: impl Stream<Item = Result<T, bollard::errors::Error>>,
    progress: &Progress,
) -> Result<(), EngineError> {
    let mut stream = pin!(stream);
    while let Some(item) = progress.next(action, &mut stream).await? {
        item.map_err(|error| daemon.map_error(action, error))?;
    }
    Ok(())
}

pub(super) fn stalled(action: &str) -> EngineError {
    EngineError::TimedOut { action: action.to_owned(), limit: STALL_TIMEOUT }
}

/// Counts the bytes sent, so that a long upload without a response is not considered stalled.
#[derive(Debug, Clone, Default)]
pub(super) struct Progress(Arc<AtomicU64>);

impl Progress {
    pub(super) fn watch<T: 'static>(
        &self,
        sent: BoxStream<T>,
    ) -> impl Stream<Item = T> + Send + 'static {
        let count = Arc::clone(&self.0);
        sent.inspect(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
        })
    }

    /// Returns the next item, or an error if nothing was received or sent for [`STALL_TIMEOUT`].
    pub(super) async fn next<S: Stream + Unpin>(
        &self,
        action: &str,
        stream: &mut S,
    ) -> Result<Option<S::Item>, EngineError> {
        loop {
            let before = self.0.load(Ordering::Relaxed);
            match timeout(STALL_TIMEOUT, stream.next()).await {
                Ok(item) => return Ok(item),
                Err(_) if self.0.load(Ordering::Relaxed) == before => return Err(stalled(action)),
                Err(_) => {}
            }
        }
    }
}
