//! Reads the resource usage of containers. The first sample comes from the daemon, and later ones straight from the
//! kernel where possible: a stats request costs dockerd and containerd several milliseconds.

mod kernel;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bollard::models::{ContainerInspectResponse, ContainerMemoryStats, ContainerStatsResponse};
use bollard::query_parameters::StatsOptions;
use futures_util::TryStreamExt;

use self::kernel::{CounterFiles, Counters};
use super::{cgroup, inspect};
use crate::EngineError;
use crate::api::error::not_found_as_none;
use crate::api::session::{Daemon, QUERY_TIMEOUT};
use muster_model::{Container, Usage};

/// How long the daemon's description of a container is cached.
const CACHE_TTL: Duration = Duration::from_secs(3600);
/// Runtimes that report the counters of the host's kernel, unlike sandboxes such as gVisor.
const NATIVE_RUNTIMES: [&str; 3] = ["runc", "crun", "nvidia"];

#[derive(Debug, Default)]
pub(in crate::api) struct UsageReader {
    /// By container id.
    cache: Mutex<BTreeMap<String, Arc<Entry>>>,
}

#[derive(Debug)]
struct Entry {
    created: Instant,
    /// `None` if only the daemon can read the counters.
    source: Option<Source>,
}

/// Where a container's counters are, and how the daemon interprets them.
#[derive(Debug)]
struct Source {
    files: CounterFiles,
    baseline: Counters,
    /// The interfaces that Docker counts. That excludes the host's, and the container's own tunnels.
    interfaces: Vec<String>,
    memory_limit: u64,
}

impl Source {
    /// Returns `None` if the container has stopped, or its limit or its networks have changed.
    fn read(&self) -> Option<Usage> {
        let counters = self.files.read()?;
        let usage = counters.usage(&self.interfaces, self.memory_limit)?;
        counters.has_same_settings(&self.baseline).then_some(usage)
    }
}

impl UsageReader {
    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Entry>>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::api) async fn read(
        &self,
        daemon: &Daemon,
        id: &str,
    ) -> Result<Option<Usage>, EngineError> {
        let entry =
            self.cache().get(id).filter(|entry| entry.created.elapsed() < CACHE_TTL).cloned();
        if let Some(entry) = entry {
            let Some(source) = &entry.source else {
                return Ok(request_stats(daemon, id).await?.as_ref().and_then(usage));
            };
            if let Some(usage) = source.read() {
                return Ok(Some(usage));
            }
        }
        self.refresh(daemon, id).await
    }

    /// Closes the files of containers that no longer exist.
    pub(in crate::api) fn retain(&self, containers: &[Container]) {
        let ids: BTreeSet<&String> = containers.iter().map(|container| &container.id).collect();
        self.cache().retain(|id, _| ids.contains(id));
    }

    /// Asks the daemon, and caches what later samples need.
    async fn refresh(&self, daemon: &Daemon, id: &str) -> Result<Option<Usage>, EngineError> {
        self.cache().remove(id);
        let process = inspect(daemon, id).await?.and_then(native_process);
        let files =
            process.and_then(|process| CounterFiles::find(&process, Path::new(cgroup::ROOT), id));
        // Before the request, so that the next sample notices a change in between.
        let baseline = files.as_ref().and_then(CounterFiles::read);
        let Some(stats) = request_stats(daemon, id).await? else { return Ok(None) };
        let Some(usage) = usage(&stats) else { return Ok(None) };
        let interfaces = stats.networks.unwrap_or_default().into_keys().collect();
        let source = files.zip(baseline).map(|(files, baseline)| Source {
            files,
            baseline,
            interfaces,
            memory_limit: usage.memory_limit,
        });
        self.cache().insert(id.to_owned(), Arc::new(Entry { created: Instant::now(), source }));
        Ok(Some(usage))
    }
}

/// Returns the folder of the main process in `/proc`.
fn native_process(container: ContainerInspectResponse) -> Option<PathBuf> {
    container.host_config?.runtime.filter(|runtime| NATIVE_RUNTIMES.contains(&runtime.as_str()))?;
    Some(format!("/proc/{}", container.state?.pid?).into())
}

/// Requests one sample, without the additional second that the daemon takes to compute a rate.
async fn request_stats(
    daemon: &Daemon,
    id: &str,
) -> Result<Option<ContainerStatsResponse>, EngineError> {
    let options = StatsOptions { stream: false, one_shot: true };
    let action = format!("read the resource usage of container `{id}`");
    let answer = daemon.call(&action, QUERY_TIMEOUT, |docker| async move {
        std::pin::pin!(docker.stats(id, Some(options))).try_next().await
    });
    Ok(not_found_as_none(answer.await)?.flatten())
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
