//! Stops and signals containers.

use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::{KillContainerOptions, StopContainerOptions};

use super::inspect;
use crate::EngineError;
use crate::api::error::not_found_as_none;
use crate::api::session::{Daemon, QUERY_TIMEOUT, STOP_EXTRA_TIMEOUT};

/// Docker's default grace period.
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(10);

pub(in crate::api) async fn stop(
    daemon: &Daemon,
    id: &str,
    timeout: Option<u32>,
) -> Result<(), EngineError> {
    let Some(info) = inspect(daemon, id).await? else { return Ok(()) };
    let of_spec = info.config.and_then(|config| config.stop_timeout);
    let grace = timeout.map(i64::from).or(of_spec);
    let grace = grace.and_then(|seconds| u64::try_from(seconds).ok()).map(Duration::from_secs);
    // The daemon enforces the grace period. The request timeout only has to be longer.
    let limit = grace.unwrap_or(DEFAULT_GRACE_PERIOD).saturating_add(STOP_EXTRA_TIMEOUT);
    let options = timeout.map(|seconds| StopContainerOptions {
        t: Some(i32::try_from(seconds).unwrap_or(i32::MAX)),
        ..StopContainerOptions::default()
    });
    let stop = |docker: Docker| async move { docker.stop_container(id, options).await };
    not_found_as_none(daemon.call(&format!("stop container `{id}`"), limit, stop).await).map(|_| ())
}

pub(in crate::api) async fn send(
    daemon: &Daemon,
    id: &str,
    signal: &str,
) -> Result<(), EngineError> {
    let options = KillContainerOptions { signal: signal.to_owned() };
    let action = format!("send `{signal}` to container `{id}`");
    let kill = |docker: Docker| async move { docker.kill_container(id, Some(options)).await };
    match daemon.call(&action, QUERY_TIMEOUT, kill).await {
        // The container is not running.
        Err(EngineError::Refused { status: 409, .. }) => Ok(()),
        answer => not_found_as_none(answer).map(|_| ()),
    }
}
