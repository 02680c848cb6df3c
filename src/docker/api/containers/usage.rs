//! Reads the resource usage of a container with a single request, without the additional second that the daemon takes
//! to compute a rate.

use bollard::models::{ContainerMemoryStats, ContainerStatsResponse};
use bollard::query_parameters::StatsOptions;
use futures_util::TryStreamExt;

use crate::EngineError;
use crate::api::error::not_found_as_none;
use crate::api::session::{Daemon, QUERY_TIMEOUT};
use muster_model::Usage;

pub(in crate::api) async fn read(daemon: &Daemon, id: &str) -> Result<Option<Usage>, EngineError> {
    let options = StatsOptions { stream: false, one_shot: true };
    let action = format!("read the resource usage of container `{id}`");
    let answer = daemon.call(&action, QUERY_TIMEOUT, |docker| async move {
        std::pin::pin!(docker.stats(id, Some(options))).try_next().await
    });
    let stats = not_found_as_none(answer.await)?.flatten();
    Ok(stats.as_ref().and_then(usage))
}

/// Returns `None` if the container is not running; the daemon then returns zeros.
pub(in crate::api) fn usage(stats: &ContainerStatsResponse) -> Option<Usage> {
    let cpu = stats.cpu_stats.as_ref()?.cpu_usage.as_ref()?.total_usage?;
    let memory = stats.memory_stats.as_ref().filter(|_| cpu > 0)?;
    let networks = || stats.networks.iter().flat_map(|networks| networks.values());
    Some(Usage {
        cpu_nanos: cpu,
        memory: working_set(memory),
        memory_limit: memory.limit.unwrap_or_default(),
        received: networks().filter_map(|network| network.rx_bytes).sum(),
        sent: networks().filter_map(|network| network.tx_bytes).sum(),
        pids: stats.pids_stats.as_ref().and_then(|pids| pids.current).unwrap_or_default(),
    })
}

/// Like `docker stats`, exclude inactive file cache.
fn working_set(memory: &ContainerMemoryStats) -> u64 {
    let parts = memory.stats.as_ref();
    // The field for control groups v1, then v2.
    let idle = ["total_inactive_file", "inactive_file"];
    let idle = idle.into_iter().find_map(|part| parts?.get(part));
    memory.usage.unwrap_or_default().saturating_sub(idle.copied().unwrap_or_default())
}
