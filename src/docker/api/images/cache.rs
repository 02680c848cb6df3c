//! Measures and prunes BuildKit's cache. The classic builder's cache is removed with its images.

use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::PruneBuildOptions;
use serde_json::Value;

use crate::EngineError;
use crate::api::hijack;
use crate::api::session::{Daemon, STALL_TIMEOUT};

pub(in crate::api) async fn size(daemon: &Daemon) -> Result<u64, EngineError> {
    let path = "/system/df?type=build-cache";
    let usage: Value = hijack::get_json(daemon, "measure the build cache", path).await?;
    // API 1.52 has moved the list.
    let records = usage["BuildCacheUsage"]["Items"].as_array().or(usage["BuildCache"].as_array());
    let records = records.into_iter().flatten().filter(|record| record["InUse"] != true);
    Ok(records.filter_map(|record| record["Size"].as_u64()).sum())
}

pub(in crate::api) async fn prune(
    daemon: &Daemon,
    unused_for: Duration,
) -> Result<u64, EngineError> {
    let until = ("until".to_owned(), vec![format!("{}s", unused_for.as_secs())]);
    // Without `all`, the containerd image store keeps the stages that no image contains: the store counts them as
    // shared.
    let all = Some(true);
    // Docker 28 rounds the limit to a second, so `0s` would spare the last build.
    let filters = (!unused_for.is_zero()).then(|| [until].into());
    let options = PruneBuildOptions { filters, all, ..PruneBuildOptions::default() };
    let prune = |docker: Docker| async move { docker.prune_build(Some(options)).await };
    let pruned = daemon.call("prune the build cache", STALL_TIMEOUT, prune).await?;
    Ok(pruned.space_reclaimed.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or_default())
}
