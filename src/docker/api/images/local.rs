//! Lists images with their sizes and containers, removes them, and pushes them to registries.

use std::collections::BTreeSet;

use bollard::Docker;
use bollard::models::ImageSummary;
use bollard::query_parameters::{
    ListContainersOptions, ListImagesOptions, PushImageOptions, RemoveImageOptions,
};
use serde::Deserialize;

use super::{Progress, drain, no_image, registries};
use crate::EngineError;
use crate::api::error::not_found_as_none;
use crate::api::session::{ApiVersion, CREATE_TIMEOUT, Daemon};
use crate::api::{hijack, images};
use muster_model::{
    LocalImage, RegistryLogin, WallSeconds, normal_reference, of_digest_tag, split_tag,
};

/// The first API version that can include the size of shared layers when listing images.
const SHARED_SIZE_SINCE: ApiVersion = ApiVersion::minor(42);

/// Type of objects that `/system/df` returns, for older versions.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DiskUsage {
    images: Option<Vec<ImageSummary>>,
}

pub(in crate::api) async fn list(
    daemon: &Daemon,
    with_own_size: bool,
) -> Result<Vec<LocalImage>, EngineError> {
    let containers = daemon
        .call("list containers", CREATE_TIMEOUT, |docker| async move {
            let options = ListContainersOptions { all: true, ..ListContainersOptions::default() };
            docker.list_containers(Some(options)).await
        })
        .await?;
    let used = |image: &LocalImage| {
        let is_used =
            |name: &Option<String>| name.as_ref().is_some_and(|name| image.is_called(name));
        containers
            .iter()
            .filter(|container| is_used(&container.image_id) || is_used(&container.image))
            .count()
    };
    let images = summaries(daemon, with_own_size).await?.into_iter().map(local_image);
    let images = images.map(|image| {
        let containers = u32::try_from(used(&image)).unwrap_or(u32::MAX);
        LocalImage { containers, ..image }
    });
    Ok(images.collect())
}

async fn summaries(daemon: &Daemon, with_own_size: bool) -> Result<Vec<ImageSummary>, EngineError> {
    let action = "list images";
    if !with_own_size || daemon.session().await?.api >= SHARED_SIZE_SINCE {
        let options =
            ListImagesOptions { shared_size: with_own_size, ..ListImagesOptions::default() };
        let list = |docker: Docker| async move { docker.list_images(Some(options)).await };
        return daemon.call(action, CREATE_TIMEOUT, list).await;
    }
    let usage: DiskUsage = hijack::get_json(daemon, action, "/system/df").await?;
    Ok(usage.images.unwrap_or_default())
}

fn local_image(image: ImageSummary) -> LocalImage {
    let bytes = |size: i64| u64::try_from(size).unwrap_or_default();
    let tags = image.repo_tags.into_iter().map(|tag| of_digest_tag(&tag).unwrap_or(tag));
    let references: BTreeSet<String> =
        tags.chain(image.repo_digests).filter(|name| !name.starts_with("<none>")).collect();
    // The containerd image store lists an id as the only digest of an image without a name.
    let references = references.into_iter().filter(|name| *name != image.id).collect();
    LocalImage {
        references,
        size: bytes(image.size),
        own_size: bytes(image.size).saturating_sub(bytes(image.shared_size)),
        created: WallSeconds(bytes(image.created)),
        containers: 0,
        id: image.id,
    }
}

pub(in crate::api) async fn remove(daemon: &Daemon, name: &str) -> Result<(), EngineError> {
    // On this host, the image may only have the tag that replaces its digest.
    let known = match images::find_by_name(daemon, name).await? {
        Some((known, _)) => known,
        None => name.to_owned(),
    };
    let answer = daemon
        .call(&format!("remove image `{name}`"), CREATE_TIMEOUT, |docker| async move {
            docker.remove_image(&known, None::<RemoveImageOptions>, None).await
        })
        .await;
    not_found_as_none(answer).map(|_| ())
}

pub(in crate::api) async fn push(
    daemon: &Daemon,
    (image, target): (&str, &str),
    login: Option<&RegistryLogin>,
) -> Result<(), EngineError> {
    let Some((known, _)) = images::find(daemon, image).await? else { return Err(no_image(image)) };
    let target = normal_reference(target);
    let (repository, tag) = split_tag(&target);
    let action = format!("push image `{target}`");
    if normal_reference(&known) != target {
        images::add_tag(daemon, &known, &target).await?;
    }
    let options = PushImageOptions { tag: Some(tag.to_owned()), ..PushImageOptions::default() };
    // Docker requires the header, even if it contains nothing.
    let credentials = registries::credentials(&target, login).await.unwrap_or_default();
    let session = daemon.session().await?;
    let stream = session.docker.push_image(repository, Some(options), Some(credentials));
    let pushed = drain(daemon, &action, stream, &Progress::default()).await;
    pushed.map_err(|error| registries::or_denied(error, &target))
}
