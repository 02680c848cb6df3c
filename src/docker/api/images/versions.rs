//! Versions of images, which are the same in every image store and with every version of Docker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use bollard::models::ImageInspect;

use super::{find_by_name, references_by_id};
use crate::api::session::Daemon;
use crate::{EngineError, ImageConfig};
use muster_model::{ImageVersion, ImageVersions};

/// Returns the version of an image.
pub(super) fn of(image: &ImageInspect) -> ImageVersion {
    let config = image.config.clone().unwrap_or_default();
    let check = config.healthcheck.and_then(|check| check.test);
    // Some engines omit empty values.
    let config = ImageConfig {
        created: ImageConfig::seconds(image.created.as_deref()),
        layers: image.root_fs.clone().and_then(|files| files.layers).unwrap_or_default(),
        env: config.env.unwrap_or_default(),
        labels: BTreeMap::from_iter(config.labels.unwrap_or_default()),
        history: Vec::new(),
        commands: [config.entrypoint, config.cmd, check].map(Option::unwrap_or_default),
        texts: [config.user, config.working_dir, config.stop_signal].map(Option::unwrap_or_default),
        sets: [config.exposed_ports, config.volumes]
            .map(|all| BTreeSet::from_iter(all.unwrap_or_default())),
    };
    config.version()
}

/// Returns the id, version and references of each complete image. Only inspects new images.
async fn all(
    daemon: &Daemon,
) -> Result<Vec<(String, ImageVersion, BTreeSet<String>)>, EngineError> {
    let cache = || daemon.image_versions.lock().unwrap_or_else(PoisonError::into_inner);
    let (listed, mut images) = (references_by_id(daemon).await?, Vec::new());
    cache().retain(|id, _| listed.contains_key(id));
    for (id, references) in listed {
        let mut version = cache().get(&id).cloned();
        if version.is_none() {
            version = match find_by_name(daemon, &id).await {
                // One damaged image must not hide the others.
                Err(EngineError::Refused { .. }) => None,
                found => found?.map(|(_, image)| of(&image)),
            };
            cache().extend(version.clone().map(|version| (id.clone(), version)));
        }
        images.extend(version.map(|version| (id, version, references)));
    }
    Ok(images)
}

pub(in crate::api) async fn list(daemon: &Daemon) -> Result<ImageVersions, EngineError> {
    let mut versions = ImageVersions::new();
    for (_, version, references) in all(daemon).await? {
        versions.entry(version).or_default().extend(references);
    }
    Ok(versions)
}

/// Returns the id and details of a complete image with a version.
pub(super) async fn find(
    daemon: &Daemon,
    tag: &str,
    version: &ImageVersion,
) -> Result<Option<(String, ImageInspect)>, EngineError> {
    // Try the tag first: it rarely moves, and listing all images is slow.
    if let Ok(Some((_, image))) = find_by_name(daemon, tag).await
        && of(&image) == *version
        && let Some(id) = image.id.clone()
    {
        return Ok(Some((id, image)));
    }
    for (id, ..) in all(daemon).await?.into_iter().filter(|(_, found, _)| found == version) {
        // The image may have lost layers since it was cached.
        if let Some(found) = find_by_name(daemon, &id).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
