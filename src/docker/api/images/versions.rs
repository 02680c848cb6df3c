//! Versions of images, which are the same in every image store and with every version of Docker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use bollard::models::ImageInspect;
use serde_json::json;

use super::{find_by_name, references_by_id};
use crate::EngineError;
use crate::api::session::Daemon;
use muster_model::{ImageVersion, ImageVersions};

/// Returns the version of an image. Hosts compare it, so the formula must never change.
pub(super) fn of(image: &ImageInspect) -> ImageVersion {
    let created = image.created.as_ref().and_then(|time| time.parse::<jiff::Timestamp>().ok());
    let created = created.and_then(|time| u64::try_from(time.as_second()).ok());
    let config = image.config.clone().unwrap_or_default();
    let layers = image.root_fs.clone().and_then(|files| files.layers);
    let check = config.healthcheck.and_then(|check| check.test);
    // Some engines omit empty values.
    let lists =
        [layers, config.env, config.entrypoint, config.cmd, check].map(Option::unwrap_or_default);
    let texts =
        [config.user, config.working_dir, config.stop_signal].map(Option::unwrap_or_default);
    let sets = [config.exposed_ports, config.volumes]
        .map(|all| BTreeSet::from_iter(all.unwrap_or_default()));
    let labels = BTreeMap::from_iter(config.labels.unwrap_or_default());
    ImageVersion::new(created.unwrap_or_default(), &json!([lists, texts, sets, labels]).to_string())
}

/// Returns the id, version and references of each complete image. Only inspects new ones.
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
        // It may have lost layers since it was cached.
        if let Some(found) = find_by_name(daemon, &id).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
