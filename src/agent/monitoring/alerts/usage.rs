//! Asks hosts for the usage of their machines. [`Breaches`] decides what is a problem.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::ApiError;
use muster_logic::alerts::OpenAlerts;
use muster_logic::core::Core;
use muster_model::{Channel, HostId, Liveness, Moment};
use muster_monitoring::alerts::thresholds::{Breaches, Readings};
use muster_monitoring::trends::history::Window;

/// The period over which hosts average their CPU usage.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct UsageWatch {
    pub(super) breaches: Breaches,
    due: Moment,
    /// The channels at the last check. Changes apply at once.
    channels: BTreeMap<String, Channel>,
}

impl UsageWatch {
    /// Returns an error when the agent is stopping.
    pub(super) async fn refresh(
        &mut self,
        cluster: &Cluster,
        channels: &BTreeMap<String, Channel>,
        open: &OpenAlerts,
    ) -> Result<(), ApiError> {
        let now = cluster.core.now().moment;
        if now >= self.due || *channels != self.channels {
            (self.due, self.channels) = (now + POLL_INTERVAL, channels.clone());
            let is_off = channels.values().all(|channel| channel.effective_thresholds().is_empty());
            let readings = if is_off { Readings::new() } else { read(cluster).await? };
            self.breaches.observe(now, &readings, channels, open);
        }
        Ok(())
    }
}

async fn read(cluster: &Cluster) -> Result<Readings, ApiError> {
    let request = &calls::Trends { app: None, window: Window::latest(cluster.core.now().wall) };
    let asked = cluster.core.query(hosts).await?.into_iter().map(|(name, id)| async move {
        let usage = match id {
            Some(id) if id == cluster.host => cluster.trends.machine(),
            Some(id) => {
                let answer = cluster.call(&id, request, RPC_TIMEOUT).await;
                answer.ok().and_then(|mut series| series.pop()?.machine)
            }
            None => None,
        };
        (name, usage)
    });
    let mut readings = join_all(asked).await;
    // A dead host must not hide its replacement with the same name.
    readings.sort_by_key(|(_, usage)| usage.is_some());
    Ok(readings.into_iter().collect())
}

/// Returns the name of each host, with its id if it can answer.
fn hosts(core: &Core) -> Vec<(String, Option<HostId>)> {
    let view = core.view();
    let hosts = view.hosts.iter().map(|(id, host)| {
        let answers = host.facts.reports_usage && host.liveness != Liveness::Dead;
        (host.facts.name.clone(), answers.then(|| (*id).clone()))
    });
    hosts.collect()
}
