//! Lists volumes with their sizes and containers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bollard::Docker;
use bollard::models::{ContainerSummary, MountPoint, Volume};
use bollard::query_parameters::{ListContainersOptions, ListVolumesOptions};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::error::not_found_as_none;
use super::hijack;
use super::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT, START_TIMEOUT};
use crate::EngineError;
use crate::label::{APP, KEY};
use muster_model::{LocalVolume, clean_path, is_path_name, is_within};

/// Filter for containers that are not stopped.
const ACTIVE_STATES: [&str; 3] = ["running", "paused", "restarting"];
/// Delay between attempts while the engine computes disk usage for another client.
const RETRY_DELAY: Duration = Duration::from_millis(100);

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
    let (all, containers) = tokio::try_join!(volumes(daemon), containers(daemon, HashMap::new()))?;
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
    let mut all: Vec<LocalVolume> = all.into_iter().map(one).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

pub(super) async fn users(daemon: &Daemon, volume: &str) -> Result<BTreeSet<String>, EngineError> {
    mounting(daemon, volume, &ACTIVE_STATES, |_| true).await
}

pub(super) async fn writers(
    daemon: &Daemon,
    volume: &str,
) -> Result<BTreeSet<String>, EngineError> {
    mounting(daemon, volume, &["running"], |mount| mount.rw != Some(false)).await
}

/// Returns the containers in these states that mount a volume, or something at or below a path.
async fn mounting(
    daemon: &Daemon,
    data: &str,
    states: &[&str],
    counts: fn(&MountPoint) -> bool,
) -> Result<BTreeSet<String>, EngineError> {
    let states = states.iter().map(|state| (*state).to_owned()).collect();
    let mut filters = HashMap::from([("status".to_owned(), states)]);
    let is_inside = |path: &str| is_path_name(data) && is_within(&clean_path(path), data);
    let mut names = BTreeSet::from([data.to_owned()]);
    if is_path_name(data) {
        let bound = volumes(daemon)
            .await?
            .into_iter()
            .filter(|volume| volume.options.get("device").is_some_and(|path| is_inside(path)));
        names.extend(bound.map(|volume| volume.name));
    } else {
        // The filter also matches paths in containers.
        filters.insert("volume".to_owned(), vec![data.to_owned()]);
    }
    let uses = |container: &&ContainerSummary| {
        container.mounts.iter().flatten().filter(|mount| counts(mount)).any(|mount| {
            mount.name.as_ref().is_some_and(|name| names.contains(name))
                || mount.source.as_deref().is_some_and(is_inside)
        })
    };
    Ok(containers(daemon, filters).await?.iter().filter(uses).filter_map(name).collect())
}

pub(super) async fn inspect_volume(
    daemon: &Daemon,
    name: &str,
) -> Result<Option<Volume>, EngineError> {
    let action = format!("inspect volume `{name}`");
    let inspect = |docker: Docker| async move { docker.inspect_volume(name).await };
    not_found_as_none(daemon.call(&action, QUERY_TIMEOUT, inspect).await)
}

async fn volumes(daemon: &Daemon) -> Result<Vec<Volume>, EngineError> {
    let list =
        |docker: Docker| async move { docker.list_volumes(None::<ListVolumesOptions>).await };
    Ok(daemon.call("list volumes", CREATE_TIMEOUT, list).await?.volumes.unwrap_or_default())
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

/// Returns the sizes of volumes. Older versions also compute the sizes of images, which takes longer.
async fn sizes(daemon: &Daemon) -> Result<BTreeMap<String, u64>, EngineError> {
    let action = "determine the sizes of volumes";
    let deadline = Instant::now() + START_TIMEOUT;
    let usage: DiskUsage = loop {
        match hijack::get_json(daemon, action, "/system/df?type=volume&verbose=1").await {
            // Docker 20.10 serves one such request at a time.
            Err(EngineError::Refused { detail, .. })
                if detail.contains("already running") && Instant::now() < deadline =>
            {
                sleep(RETRY_DELAY).await;
            }
            result => break result?,
        }
    };
    let volumes = usage.volume_usage.and_then(|usage| usage.items).or(usage.volumes);
    let sizes = volumes.unwrap_or_default().into_iter().filter_map(|volume| {
        // Negative if the driver does not provide the size.
        let size = u64::try_from(volume.usage_data?.size).ok()?;
        Some((volume.name, size))
    });
    Ok(sizes.collect())
}
