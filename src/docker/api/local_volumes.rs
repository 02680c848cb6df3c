//! Lists volumes with their sizes and containers.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bollard::Docker;
use bollard::models::{ContainerSummary, Volume};
use bollard::query_parameters::{ListContainersOptions, ListVolumesOptions};
use serde::Deserialize;

use super::hijack;
use super::session::{CREATE_TIMEOUT, Daemon};
use crate::EngineError;
use crate::label::{APP, KEY};
use muster_model::LocalVolume;

/// Filter for containers that are not stopped.
const ACTIVE_STATES: [&str; 3] = ["running", "paused", "restarting"];

/// Response of `/system/df`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DiskUsage {
    /// Before API 1.52.
    volumes: Option<Vec<Volume>>,
    volume_usage: Option<VolumeUsage>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct VolumeUsage {
    items: Option<Vec<Volume>>,
}

pub(super) async fn list(
    daemon: &Daemon,
    with_size: bool,
) -> Result<Vec<LocalVolume>, EngineError> {
    let volumes = daemon.call("list volumes", CREATE_TIMEOUT, |docker| async move {
        docker.list_volumes(None::<ListVolumesOptions>).await
    });
    let (all, containers) = tokio::try_join!(volumes, containers(daemon, HashMap::new()))?;
    let sizes = if with_size { sizes(daemon).await? } else { BTreeMap::new() };
    let one = |volume: Volume| {
        let is_ours = volume.labels.contains_key(KEY);
        let app = volume.labels.get(APP).filter(|_| is_ours);
        let users = containers.iter().filter(|container| mounts(container, &volume.name));
        LocalVolume {
            app: app.map(|app| app.as_str().into()),
            size: sizes.get(&volume.name).copied(),
            containers: users.filter_map(name).collect(),
            driver: volume.driver,
            name: volume.name,
        }
    };
    let mut all: Vec<LocalVolume> = all.volumes.unwrap_or_default().into_iter().map(one).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

pub(super) async fn users(daemon: &Daemon, volume: &str) -> Result<BTreeSet<String>, EngineError> {
    let containers = containers(daemon, volume_filter(volume, &ACTIVE_STATES)).await?;
    // The filter also matches paths in containers.
    Ok(containers.iter().filter(|container| mounts(container, volume)).filter_map(name).collect())
}

pub(super) async fn writers(
    daemon: &Daemon,
    volume: &str,
) -> Result<BTreeSet<String>, EngineError> {
    let containers = containers(daemon, volume_filter(volume, &["running"])).await?;
    let writes = |container: &&ContainerSummary| {
        let mut mounts = container.mounts.iter().flatten();
        mounts.any(|mount| mount.name.as_deref() == Some(volume) && mount.rw != Some(false))
    };
    Ok(containers.iter().filter(writes).filter_map(name).collect())
}

/// Returns the filter for containers that mount a volume and have one of these states.
fn volume_filter(volume: &str, states: &[&str]) -> HashMap<String, Vec<String>> {
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    HashMap::from([("volume".to_owned(), texts(&[volume])), ("status".to_owned(), texts(states))])
}

async fn containers(
    daemon: &Daemon,
    filters: HashMap<String, Vec<String>>,
) -> Result<Vec<ContainerSummary>, EngineError> {
    let options = ListContainersOptions { all: true, filters: Some(filters), ..Default::default() };
    let list = |docker: Docker| async move { docker.list_containers(Some(options)).await };
    daemon.call("list containers", CREATE_TIMEOUT, list).await
}

fn mounts(container: &ContainerSummary, volume: &str) -> bool {
    container.mounts.iter().flatten().any(|mount| mount.name.as_deref() == Some(volume))
}

fn name(container: &ContainerSummary) -> Option<String> {
    let name = container.names.iter().flatten().next()?;
    Some(name.trim_start_matches('/').to_owned())
}

/// Returns the sizes of volumes. Older versions also compute those of images, which takes longer.
async fn sizes(daemon: &Daemon) -> Result<BTreeMap<String, u64>, EngineError> {
    let action = "determine the sizes of volumes";
    let usage: DiskUsage =
        hijack::get_json(daemon, action, "/system/df?type=volume&verbose=1").await?;
    let volumes = usage.volume_usage.and_then(|usage| usage.items).or(usage.volumes);
    let sizes = volumes.unwrap_or_default().into_iter().filter_map(|volume| {
        // Negative if the driver does not provide it.
        let size = u64::try_from(volume.usage_data?.size).ok()?;
        Some((volume.name, size))
    });
    Ok(sizes.collect())
}
